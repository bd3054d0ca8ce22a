// Reads the tallies of `--rate max`. In a round that has any, the journaled cycles are only a sample, and the tallies
// cover all cycles.
import type { TallyDetail } from "../../contracts/history.ts";
import type { TimeSpan } from "../../history/fault-windows.ts";
import type { RoundIndex } from "../../history/round-index.ts";
import type { Latency } from "../../results/lock-schema.ts";
import { mergeLatencies } from "../../statistics/histogram.ts";
import { sum } from "../../statistics/sums.ts";

export interface Tally extends TimeSpan, Omit<TallyDetail, "sinceNs"> {}

export function readTallies({ tallies }: RoundIndex): Tally[] {
  return tallies.map(({ atNs, detail }) => {
    const { sinceNs, ...counts } = detail as unknown as TallyDetail;
    return { ...counts, startNs: sinceNs, endNs: atNs };
  });
}

/** Counts the cycles in a period. A tally that crosses the period's edge counts proportionally. */
export function countTalliedCycles(tallies: readonly Tally[], during: TimeSpan): number {
  return sum(tallies, ({ grants, startNs, endNs }) => {
    const overlapNs = Math.min(endNs, during.endNs) - Math.max(startNs, during.startNs);
    return overlapNs > 0 ? (grants * overlapNs) / (endNs - startNs) : 0;
  });
}

export const mergeTalliedLatencies = (tallies: readonly Tally[], call: "acquireHdr" | "releaseHdr"): Latency =>
  mergeLatencies(tallies.map((tally) => ({ hdr: tally[call] })));
