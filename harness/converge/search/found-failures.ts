import { type ConvergeFailure, failureCauseKey } from "../../results/converge-schema.ts";
import { addCountsByName } from "../../statistics/sums.ts";
import type { BrokenThread } from "../world/heartbeat.ts";

export const FAILURES_PER_CAUSE = 5;

export interface FoundFailure {
  oracle: string;
  about?: string | undefined;
  /** See `ConvergeFailure.lacks`. */
  lacks?: readonly string[] | undefined;
  /** Number of the schedule. */
  index: number;
  /** Events up to the failure. */
  eventsBefore: number;
  /** The schedule of an exhaustive search. Absent: the seed can make the schedule again. */
  schedule?: readonly number[];
  /** True: the last event hung or ended its thread, and `about` says how. Such a schedule cannot be shrunk. */
  isBroken?: boolean;
}

/** The failure of a schedule that hung or ended its thread. */
export const crashOf = ({ index, event, message }: BrokenThread): FoundFailure => ({
  oracle: "CRASH",
  about: message,
  index,
  eventsBefore: event + 1,
  isBroken: true,
});

/** After this many hangs or crashes, the campaign of a type stops. */
export const MAX_BROKEN = 10;

/** How many schedules failed by each oracle, and the shortest few of each cause. */
export interface FailureCounts {
  counts: Readonly<Record<string, number>>;
  best: readonly FoundFailure[];
}

export function countFailures(failures: readonly FoundFailure[]): FailureCounts {
  const counts: Record<string, number> = {};
  for (const { oracle } of failures) counts[oracle] = (counts[oracle] ?? 0) + 1;
  return addFailures([{ counts, best: failures }]);
}

/** The sum does not depend on the order of the parts. */
export function addFailures(parts: readonly FailureCounts[]): FailureCounts {
  return {
    counts: Object.fromEntries(Object.entries(addCountsByName(parts.map(({ counts }) => counts))).sort()),
    best: bestOfEachCause(parts.flatMap(({ best }) => best)).map(({ failure }) => failure),
  };
}

/** The failure with fewer events comes first, because there is less to shrink. */
const byLength = (a: FoundFailure, b: FoundFailure): number => a.eventsBefore - b.eventsBefore || a.index - b.index;

/**
 * The shortest failures of each cause. `rank` is the position within the cause, from 0. If a campaign runs in parts, this function chooses
 * again among the shortest failures of all parts. For each action and fault of an application, it also keeps the shortest failure
 * without it, which may have another cause.
 */
export function bestOfEachCause<Failure extends FoundFailure>(
  failures: readonly Failure[],
): { failure: Failure; rank: number }[] {
  const counts = new Map<string, number>();
  const lacked = new Set<string>();
  return failures.toSorted(byLength).flatMap((failure) => {
    const cause = failureCauseKey(failure);
    const rank = counts.get(cause) ?? 0;
    counts.set(cause, rank + 1);
    const before = lacked.size;
    for (const name of failure.lacks ?? []) lacked.add(`${cause}/${name}`);
    if (lacked.size > before) return { failure, rank: Math.min(rank, 1) };
    return rank < FAILURES_PER_CAUSE ? { failure, rank } : [];
  });
}

/** The order in the report: fewest steps first. Failures with the same steps as an earlier one come last. */
export function bestFirst<Failure extends Pick<ConvergeFailure, "oracle" | "eventsAfter" | "index" | "steps">>(
  failures: readonly Failure[],
): Failure[] {
  const sorted = failures.toSorted((a, b) => a.eventsAfter - b.eventsAfter || a.index - b.index);
  const seen = new Set<string>();
  const repeats = new Set<Failure>();
  for (const failure of sorted) {
    const steps = `${failure.oracle}: ${failure.steps.map(({ text }) => text).join("; ")}`;
    if (seen.has(steps)) repeats.add(failure);
    seen.add(steps);
  }
  return [...sorted.filter((failure) => !repeats.has(failure)), ...repeats];
}
