// Words what a lock costs in long use: its waiters, its scans, and the keys that it keeps on purpose.
import type { ExploreResult } from "../../harness/results/explore-schema.ts";
import type { WaiterFigures } from "../../harness/results/leak-schema.ts";
import { describeKeptKeys, describeScan } from "../../harness/results/leak-texts.ts";
import { escapeAndTruncate, formatMs, formatNumber, formatPercent } from "../format.ts";

type LongUse = Pick<ExploreResult, "leaks" | "waiters">;

export const listCostsInRedis = ({ leaks = [] }: LongUse): string[] =>
  leaks.flatMap(({ arm, scan, kept, callsPerMinute }) =>
    [...(scan ? [describeScan(scan)] : []), ...kept.map((keys) => describeKeptKeys(keys, callsPerMinute))].map((text) =>
      escapeAndTruncate(`${leaks.length > 1 ? `${arm}: ` : ""}${text}`, 400),
    ),
  );

/** A lock is called unfair if more of its grants than this overtake an earlier waiter. */
const UNFAIR_SHARE = 0.1;

/** The waiters' figures in words, for reports without the table of figures. */
export const listWaiterNotes = ({ waiters = [] }: LongUse): string[] =>
  waiters.map((figures) => `With ${escapeAndTruncate(figures.arm, 60)}, ${describeWaiters(figures)}`);

function describeWaiters({
  commandsPerSecond,
  overtakingShare,
  longestWaitMs,
  commandsPerGrant,
}: WaiterFigures): string {
  const polling = `a waiter sends ${formatNumber(commandsPerSecond, commandsPerSecond < 10 ? 1 : 0)} commands per second in virtual time.`;
  if (overtakingShare === undefined) return polling;
  const lead = overtakingShare > UNFAIR_SHARE ? "The lock is unfair: on" : "On";
  const rush = commandsPerGrant
    ? ` In a rush of callers, each grant took ${formatNumber(commandsPerGrant, 1)} commands.`
    : "";
  return `${polling} ${lead} a hot key, ${formatPercent(overtakingShare)} of the grants overtook an earlier waiter, and the longest wait was ${formatMs(longestWaitMs)}.${rush}`;
}
