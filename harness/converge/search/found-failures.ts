import { type ConvergeFailure, failureCauseKey } from "../../results/converge-schema.ts";
import { addCountsByName } from "../../statistics/sums.ts";
import { STALE_STATE } from "../oracles/registry.ts";
import type { BrokenThread } from "../world/heartbeat.ts";

export const FAILURES_PER_CAUSE = 5;

export interface FoundFailure {
  oracle: string;
  about?: string | undefined;
  /**
   * The application's actions and faults that did not occur in this schedule, and so cannot have caused the failure.
   */
  lacks?: readonly string[] | undefined;
  /** The failing schedule's index within the search. */
  index: number;
  /** The number of events up to the failure, before shrinking. */
  eventsBefore: number;
  /**
   * The encoded schedule. Stored only by the exhaustive search, because a random schedule can be regenerated from its
   * seed and index.
   */
  schedule?: readonly number[];
  /**
   * True if the last event hung or crashed its thread, with the reason in `about`. Such a schedule cannot be shrunk.
   */
  isBroken?: boolean;
}

/** Converts a hung or crashed worker thread into a CRASH failure of the schedule that it was running. */
export const crashOf = ({ index, event, message }: BrokenThread): FoundFailure => ({
  oracle: "CRASH",
  about: message,
  index,
  eventsBefore: event + 1,
  isBroken: true,
});

/** A CRDT's search stops after this many hangs or thread crashes. */
export const MAX_THREAD_CRASHES = 10;

/** The number of failed schedules per check (`counts`), and the shortest few failures of each cause (`best`). */
export interface FailureCounts {
  counts: Readonly<Record<string, number>>;
  best: readonly FoundFailure[];
}

export function countFailures(failures: readonly FoundFailure[]): FailureCounts {
  const counts: Record<string, number> = {};
  for (const { oracle } of failures) counts[oracle] = (counts[oracle] ?? 0) + 1;
  return addFailures([{ counts, best: failures }]);
}

/** Merges the failure counts of several batches of schedules. The result does not depend on their order. */
export function addFailures(parts: readonly FailureCounts[]): FailureCounts {
  return {
    counts: Object.fromEntries(Object.entries(addCountsByName(parts.map(({ counts }) => counts))).sort()),
    best: bestOfEachCause(parts.flatMap(({ best }) => best)).map(({ failure }) => failure),
  };
}

/**
 * Most broken merges also mishandle a stale state. That is reported only by itself, so that one mistake is one defect.
 */
export function withoutLesserFailures(found: FailureCounts): FailureCounts {
  const { [STALE_STATE]: _, ...counts } = found.counts;
  const best = found.best.filter(({ oracle }) => oracle !== STALE_STATE);
  return best.length > 0 ? { counts, best } : found;
}

/** Sorts failing schedules by length, shortest first, because short ones are faster to shrink. */
const byLength = (a: FoundFailure, b: FoundFailure): number => a.eventsBefore - b.eventsBefore || a.index - b.index;

/**
 * Keeps the shortest few failures of each cause, with `rank` 0 for the shortest. For each of an application's actions
 * and faults, it also keeps the shortest failure that occurred without that action or fault, which may be a different
 * bug. The function can be applied again to merged partial results.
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

/**
 * Sorts counterexamples for the report, shortest first. Duplicates, which have the same check and steps as an earlier
 * one, come last.
 */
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
