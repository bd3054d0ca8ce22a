import type { HistoryEvent } from "../contracts/history.ts";
import { wordsOf } from "./redis-commands.ts";

/** The jobs of a round. */
export interface Tally {
  /** The jobs that were added one by one, and confirmed. */
  added: ReadonlySet<string>;
  /** Those whose producer got no confirmation. They may have an effect, but they need not. */
  unconfirmed: ReadonlySet<string>;
  /** How often the command that adds all jobs has put them into Redis. */
  batches: number;
  /** The names of the effects. */
  done: ReadonlySet<string>;
}

export function tallyOf(events: readonly HistoryEvent[]): Tally {
  const jobs = (isOne: (event: HistoryEvent) => boolean) =>
    new Set(events.filter(isOne).flatMap(({ job }) => job ?? []));
  const added = jobs(({ op, phase }) => op === "arrive" && phase === "ok");
  return {
    added,
    unconfirmed: jobs(({ op, job = "" }) => op === "arrive" && !added.has(job)),
    batches: events.filter(({ outcome, detail }) => outcome === "load-end" && detail?.isBatch !== false).length,
    done: jobs(({ op }) => op === "effect"),
  };
}

export interface Count {
  /** How many jobs should have had an effect. */
  expected: number;
  missing: number;
  /** The names of the missing jobs, if they are known. */
  names: readonly string[];
  /** The number of distinct effects beyond the number of jobs. Above 0, the names of effects contain more than the job, which hides repeats. */
  surplus: number;
}

/**
 * Compares the jobs of a round with its effects. Jobs that were added one by one are known by their numbers, and a command adds as many jobs as
 * in the calm round. If the effects have other names, they are only counted. Undefined: it is not known how many jobs there are.
 * @param calm undefined: `round` is the calm round
 */
export function countJobs(round: Tally, calm: Tally | undefined): Count | undefined {
  const { added, unconfirmed, batches, done } = round;
  if (added.size + unconfirmed.size === 0) {
    if (!calm || calm.added.size > 0 || batches === 0) return undefined;
    const isSameNames = batches === 1 && [...done].every((job) => calm.done.has(job));
    return counted(
      calm.done.size * batches,
      0,
      done.size,
      isSameNames ? [...calm.done].filter((job) => !done.has(job)) : [],
    );
  }
  // A job needs an effect only if each job of the calm round had one.
  if (calm && calm.done.size < calm.added.size) return undefined;
  const isSent = (word: string) => added.has(word) || unconfirmed.has(word);
  // A request to `/letters/7` is the effect of the job 7.
  const named = [...done].map((effect) => (isSent(effect) ? [effect] : [...new Set(wordsOf(effect))].filter(isSent)));
  const seen = new Set(named.flat());
  if (named.some(({ length }) => length !== 1)) return counted(added.size, unconfirmed.size, done.size, []);
  const names = [...added].filter((job) => !seen.has(job));
  return { expected: added.size, missing: names.length, names, surplus: done.size - seen.size };
}

const counted = (expected: number, optional: number, done: number, names: readonly string[]): Count => ({
  expected,
  missing: Math.max(0, expected - done),
  names,
  surplus: Math.max(0, done - expected - optional),
});

const SHOWN_NAMES = 5;

/** `job 7`, `jobs 7, 8 and 2 more`, or `3 jobs` if the names are not known. */
export function whichJobs(count: number, names: readonly string[]): string {
  const jobs = count === 1 ? "job" : "jobs";
  const shown = names.slice(0, Math.min(count, SHOWN_NAMES));
  if (shown.length === 0) return `${count} ${jobs}`;
  return `${jobs} ${shown.join(", ")}${count > shown.length ? ` and ${count - shown.length} more` : ""}`;
}
