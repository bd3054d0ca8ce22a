// Compares timestamps by their offset from the end of the run. Masking them as noise would hide an expiry date that was extended twice.
import type { Outcome } from "../outcome.ts";
import { type Difference, isIgnored, joinCells, type Masks, subtract } from "./compare.ts";
import { listValues, ROUNDING_MS, readTimeMs } from "./noise.ts";

/** If a timestamp varies between baselines (month lengths, jitter), the run under test may deviate by this multiple of that variation. */
const SPREAD_FACTOR = 4;
/** A timestamp that varies between baselines may also deviate by this fraction of its offset, since a few samples can underestimate the variation. */
const SPREAD_SHARE = 0.25;

interface Gap {
  ownMs: number;
  otherMs: number;
}

/** @param peers all baseline runs of the same order as `baseline` */
export function findTimeDifferences(
  seen: Outcome,
  baseline: Outcome,
  peers: readonly Outcome[],
  masks: Masks,
): Difference[] {
  const gaps = findGaps(seen, baseline, masks);
  if (gaps.size === 0) return [];
  const amongPeers = peers.map((peer) => findGaps(peer, baseline, masks));
  return [...gaps].flatMap(([field, gap]) => {
    const spreadMs = Math.max(0, ...amongPeers.map((found) => measure(found.get(field))));
    if (spreadMs > 0 && measure(gap) <= Math.max(SPREAD_FACTOR * spreadMs, SPREAD_SHARE * gap.otherMs)) return [];
    const owner = Object.entries({ ...seen.tables, ...baseline.tables }).find(([name]) => field.startsWith(`${name}.`));
    if (!owner || isIgnored(...owner, masks) || masks.ignored.some((entry) => `${field}.`.startsWith(`${entry}.`)))
      return [];
    const [table, { source, host, generated = [] }] = owner;
    const column = field.slice(table.length + 1);
    if (generated.includes(column)) return [];
    return [gap.otherMs, gap.ownMs].map((ms, index): Difference => {
      const cells = { [column]: ms === 0 ? "(past)" : `(now + ${formatDuration(ms)})` };
      return { table, source, host, cells, text: joinCells(cells), isExtra: index === 1 };
    });
  });
}

const measure = (gap: Gap | undefined): number => (gap ? Math.abs(gap.ownMs - gap.otherMs) : 0);

/** For each noisy field of times, the widest gap between two outcomes that the length of their runs does not explain. */
function findGaps(own: Outcome, other: Outcome, { noise }: Masks): Map<string, Gap> {
  const [ownValues, otherValues] = [listValues(own, other), listValues(other, own)];
  const slackMs = ROUNDING_MS + Math.max(...[own, other].map(({ clock }) => clock.untilMs - clock.fromMs));
  const gaps = new Map<string, Gap>();
  for (const field of noise) {
    const [ownTimes, otherTimes] = [readTimes(ownValues.get(field)), readTimes(otherValues.get(field))];
    if (ownTimes.length !== otherTimes.length) continue;
    const otherDistances = listDistances(subtract(otherTimes, ownTimes), other);
    for (const [index, ownMs] of listDistances(subtract(ownTimes, otherTimes), own).entries()) {
      const gap = { ownMs, otherMs: otherDistances[index]! };
      if (measure(gap) > Math.max(slackMs, measure(gaps.get(field)))) gaps.set(field, gap);
    }
  }
  return gaps;
}

/** Parses values as timestamps. Returns none unless all parse, because a random number can look like a Unix time. */
function readTimes(values: readonly unknown[] = []): { text: string; ms: number }[] {
  const times = values.filter(Boolean).map((value) => ({ text: String(value), ms: readTimeMs(value) ?? Number.NaN }));
  return times.some(({ ms }) => Number.isNaN(ms)) ? [] : times;
}

/** How far each timestamp lies in the future. Past ones count as 0, because a failed attempt may legitimately update a last-used time. */
const listDistances = (times: readonly { ms: number }[], { clock }: Outcome): number[] =>
  times.map(({ ms }) => Math.max(0, ms - clock.untilMs)).sort((a, b) => a - b);

const UNITS = Object.entries({ days: 86_400_000, h: 3_600_000, min: 60_000 });

export function formatDuration(ms: number): string {
  const [unit, unitMs] = UNITS.find(([, size]) => ms >= 2 * size) ?? ["s", 1_000];
  return `${Number((ms / unitMs).toFixed(1))} ${unit}`;
}
