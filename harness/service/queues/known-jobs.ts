// Answers questions about the jobs of BullMQ, Bull, pg-boss and graphile-worker. With any other queue, no job is
// listed.

import { type KeyCopies, readWithKeyCopies } from "../../redis/key-copies.ts";
import { ANY_KEY } from "../data/access.ts";
import { readChangedKeys } from "../data/changed-keys.ts";
import type { Databases } from "../data/data.ts";
import { readBullJobs } from "./bull-jobs.ts";
import { BULL_QUEUE_MARKERS } from "./bull-keys.ts";
import type { JobReader, KnownJob, QueueData } from "./known-job.ts";
import { JOB_TABLE_NAMES, readBullmqRows, readGraphileJobs, readPgBossJobs } from "./postgres-jobs.ts";

const READERS: readonly JobReader[] = [readBullJobs, readBullmqRows, readPgBossJobs, readGraphileJobs];

/** A follow-up job with at most this delay is tested as a part of its origin. Later ones are only counted. */
const MAX_AWAITED_DELAY_MS = 3_000;
/**
 * A backoff up to this long is waited out, because a clock jump could carry the retry past a lock's expiry, which would
 * hide a loss.
 */
const MAX_AWAITED_BACKOFF_MS = 10_000;
/** A delayed job that is this late has nobody to start it. Bull's slowest timer for delayed jobs fires every 5 s. */
const MAX_LATENESS_MS = 6_000;

const jobsByData = new WeakMap<QueueData, KnownJob[]>();

export function listKnownJobs(data: QueueData): KnownJob[] {
  if (!jobsByData.has(data))
    jobsByData.set(
      data,
      READERS.flatMap((read) => read(data)),
    );
  return jobsByData.get(data)!;
}

/** Reads the keys that differ from `before`, and the rows that differ from the last checkpoint. */
export async function readQueueData(data: Databases, before: KeyCopies, timeMs = Date.now()): Promise<QueueData> {
  const { keys, values } = await readWithKeyCopies(data.redis, () => readChangedKeys(data.redis, before, [ANY_KEY], 0));
  return { timeMs, keys, tables: { ...values, ...(await data.readChanges()) } };
}

/**
 * Like `readQueueData`, but reads only the keys and tables that can hold jobs. A running job is polled, and reading
 * all that it has written each time would take quadratic time.
 */
export async function readJobData(data: Databases, before: KeyCopies, timeMs = Date.now()): Promise<QueueData> {
  const readValues = () => readChangedKeys(data.redis, before, [ANY_KEY], 0, BULL_QUEUE_MARKERS);
  const { keys, values } = await readWithKeyCopies(data.redis, readValues, BULL_QUEUE_MARKERS);
  return { timeMs, keys, tables: { ...values, ...(await data.readChanges(JOB_TABLE_NAMES)) } };
}

export const readKnownJobs = async (...args: Parameters<typeof readJobData>): Promise<KnownJob[]> =>
  listKnownJobs(await readJobData(...args));

export const isOpen = ({ state }: KnownJob): boolean => state !== "completed" && state !== "failed";

export const isRunning = ({ state }: KnownJob): boolean => state === "running";

const isDueWithin = ({ state, dueAtMs }: KnownJob, nowMs: number, withinMs: number): boolean =>
  state === "delayed" && dueAtMs - nowMs <= withinMs && nowMs - dueAtMs < MAX_LATENESS_MS;

/** Whether a job was added with a delay that the test waits out. */
export const isBrieflyDelayed = (job: KnownJob, nowMs: number): boolean =>
  job.error === undefined &&
  job.dueAtMs - job.addedAtMs < MAX_AWAITED_DELAY_MS + 1 &&
  isDueWithin(job, nowMs, Number.POSITIVE_INFINITY);

/** Whether a job was added with a delay that the test does not wait out. */
export const isLongDelayed = ({ state, error, dueAtMs, addedAtMs }: KnownJob): boolean =>
  state === "delayed" && error === undefined && dueAtMs - addedAtMs >= MAX_AWAITED_DELAY_MS + 1;

export const nameDelayedJob = ({ name }: KnownJob): string => `delayed job ${name}`;

/** Whether a waiting job is due soon, and not so late that nobody will start it. */
export const isAboutToRun = ({ state, dueAtMs }: KnownJob, nowMs: number): boolean =>
  (state === "ready" || state === "delayed") &&
  dueAtMs - nowMs <= MAX_AWAITED_DELAY_MS &&
  nowMs - dueAtMs < MAX_LATENESS_MS;

/** Whether a job has failed an attempt, and its next one is ready or due soon. */
export const isRetryDue = (job: KnownJob, nowMs: number): boolean =>
  job.error !== undefined && (job.state === "ready" || isDueWithin(job, nowMs, MAX_AWAITED_BACKOFF_MS));
