// Reads the jobs of Bull and BullMQ. Each job is a hash, and its id is in the list or sorted set of its state.
import { z } from "zod";
import { parseBody } from "../data/outcome.ts";
import { type BullQueue, listBullQueues } from "./bull-keys.ts";
import type { JobReader, KnownJob, QueueData } from "./known-job.ts";

const LISTS = { active: "running", wait: "ready", paused: "blocked" } as const;
const SORTED_SETS = {
  prioritized: "ready",
  delayed: "delayed",
  "waiting-children": "blocked",
  failed: "failed",
  completed: "completed",
} as const;

/** A delayed job's score is its time, shifted by 12 bits. */
const SCORE_PER_MS = 4_096;

/** The stack frame in which both libraries serialize a handler's result. */
const STORING_RESULT_FRAME = /tryCatch \([^)]*\/bull(mq)?\//;

/** A field that looks like JSON has been parsed. */
const textSchema = z.unknown().transform((value) => (typeof value === "string" ? value : JSON.stringify(value)));

const jobSchema = z.object({
  name: textSchema,
  timestamp: z.number(),
  failedReason: textSchema.optional(),
  stacktrace: textSchema.optional(),
});

function findState(values: ReadonlyMap<string, unknown>, keyStart: string, id: string) {
  const member = String(parseBody(id));
  const read = (role: string) => [values.get(keyStart + role) ?? []].flat().map(String);
  for (const [role, state] of Object.entries(LISTS)) if (read(role).includes(member)) return { state, score: 0 };
  for (const [role, state] of Object.entries(SORTED_SETS)) {
    const pairs = read(role);
    const at = pairs.findIndex((one, index) => index % 2 === 0 && one === member);
    if (at >= 0) return { state, score: Number(pairs[at + 1]) };
  }
  return undefined;
}

/**
 * One check for stalled jobs marks each active job, and a later one takes back the marked jobs whose locks have
 * expired. The check's key holds its start time, and expires after `stalledInterval`.
 */
function readClaim({ keys, timeMs }: QueueData, { db, keyStart }: BullQueue, id: string) {
  const [lock, check] = [`${id}:lock`, "stalled-check"].map((role) => keys.get(`${db} ${toLatin1(keyStart + role)}`));
  const checkedAtMs = Number(/\d{13}/.exec(check?.dump.toString("latin1") ?? "")?.[0] ?? timeMs);
  const intervalMs = check ? check.ttlMs + Math.max(0, timeMs - checkedAtMs) : 0;
  return { claim: lock?.dump.toString("latin1"), returnsAfterMs: Math.max(lock?.ttlMs ?? 0, intervalMs) };
}

const toLatin1 = (key: string): string => Buffer.from(key).toString("latin1");

function readQueue(data: QueueData, queue: BullQueue, values: ReadonlyMap<string, unknown>): KnownJob[] {
  const { db, keyStart } = queue;
  return [...values].flatMap(([key, value]): KnownJob | [] => {
    const id = key.slice(keyStart.length);
    const job = key.startsWith(keyStart) ? jobSchema.safeParse(value).data : undefined;
    const place = job && findState(values, keyStart, id);
    if (!job || !place) return [];
    const { state, score } = place;
    // A scheduler always has past jobs, and its next one.
    if (id.startsWith("repeat:") && state !== "ready" && state !== "running") return [];
    return {
      queue: queue.name,
      id,
      name: job.name,
      state,
      error: job.failedReason,
      hasFailedAfterHandler: STORING_RESULT_FRAME.test(job.stacktrace ?? ""),
      // A stalled job uses none of its attempts.
      isRedeliverable: true,
      addedAtMs: job.timestamp,
      dueAtMs: state === "delayed" ? score / SCORE_PER_MS : job.timestamp,
      ...(state === "running" && readClaim(data, queue, id)),
      async setDueAt({ redis }, dueAtMs) {
        await redis
          .multi()
          .select(db)
          .zadd(`${keyStart}delayed`, "XX", Math.round(dueAtMs * SCORE_PER_MS), id)
          .exec();
      },
      async markStalled({ redis }) {
        await redis.multi().select(db).sadd(`${keyStart}stalled`, id).del(`${keyStart}stalled-check`).exec();
      },
    };
  });
}

export const readBullJobs: JobReader = (data) => {
  const rows = Object.values(data.tables).flatMap(({ source, rows }) => (source === "reads" ? rows : []));
  const values = new Map(rows.map(({ key, value }) => [String(key), value]));
  return listBullQueues(data.keys).flatMap((queue) => readQueue(data, queue, values));
};
