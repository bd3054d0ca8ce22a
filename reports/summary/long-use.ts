// Words what a lock costs in long use: its waiters, and the keys that it keeps on purpose.
import type { ExploreResult } from "../../harness/results/explore-schema.ts";
import type { WaiterFigures } from "../../harness/results/leak-schema.ts";
import { describeKeptKeys } from "../../harness/results/leak-texts.ts";
import { escapeAndTruncate, formatMs, formatNumber, formatPercent } from "../format.ts";

type LongUse = Pick<ExploreResult, "leaks" | "waiters">;

export const listKeptKeys = ({ leaks = [] }: LongUse): string[] =>
  leaks.flatMap(({ arm, kept, callsPerMinute }) =>
    kept.map((keys) =>
      escapeAndTruncate(`${leaks.length > 1 ? `${arm}: ` : ""}${describeKeptKeys(keys, callsPerMinute)}`, 400),
    ),
  );

export function describeWaiters({ commandsPerSecond, overtakingShare, longestWaitMs }: WaiterFigures): string[] {
  const polling = `A waiter sends ${formatNumber(commandsPerSecond, commandsPerSecond < 10 ? 1 : 0)} commands per second.`;
  if (overtakingShare === undefined) return [polling];
  return [
    polling,
    `On one busy key, ${formatPercent(overtakingShare)} of the grants overtook an earlier waiter, and the longest wait was ${formatMs(longestWaitMs)}.`,
  ];
}
