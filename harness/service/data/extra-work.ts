// Counts the work of a job whose repeat may or may not do harm: its delayed jobs, and its counters that expire within a
// day.
import type { KeyCopies } from "../../redis/key-copies.ts";
import { isLongDelayed, nameDelayedJob, readKnownJobs } from "../queues/known-jobs.ts";
import { toKeyId } from "./access.ts";
import type { Checkpoint, Databases } from "./data.ts";

/** A counter that expires sooner is taken for a rate limiter, which rightly counts each attempt. */
const MIN_COUNTER_TTL_MS = 50 * 60_000;
const COUNTING_COMMAND = /^H?(INCR|DECR)/i;

/** An amount for each kind of work, by its name in `--assume harmless=`. */
export type ExtraWork = Record<string, number>;

/** What the job's first run has shown to be worth counting. */
export interface ExtraWorkSources {
  hasDelayedJobs: boolean;
  counters: readonly string[];
}

/** @param sent the words of the job's own Redis commands */
export async function findExtraWorkSources(
  data: Databases,
  before: KeyCopies,
  sent: readonly (readonly string[])[],
): Promise<ExtraWorkSources> {
  return {
    hasDelayedJobs: (await readKnownJobs(data, before)).some(isLongDelayed),
    counters: [...new Set(sent.flatMap(([verb = "", key = ""]) => (COUNTING_COMMAND.test(verb) ? toKeyId(key) : [])))],
  };
}

function sumNumbers(value: unknown): number {
  if (typeof value !== "object" || value === null) return typeof value === "number" ? Math.abs(value) : 0;
  return Object.values(value).reduce((sum: number, inner) => sum + sumNumbers(inner), 0);
}

export async function countExtraWork(
  data: Databases,
  checkpoint: Checkpoint,
  { hasDelayedJobs, counters }: ExtraWorkSources,
): Promise<ExtraWork> {
  const jobs = hasDelayedJobs ? (await readKnownJobs(data, checkpoint.keys)).filter(isLongDelayed) : [];
  const tables = counters.length > 0 ? await data.readChangedKeys(checkpoint, counters, MIN_COUNTER_TTL_MS) : {};
  return Object.fromEntries([
    ...[...Map.groupBy(jobs, nameDelayedJob)].map(([name, same]) => [name, same.length]),
    ...Object.entries(tables).map(([table, { rows }]) => [`write to ${table}`, sumNumbers(rows)]),
  ]);
}
