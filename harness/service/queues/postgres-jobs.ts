// Reads the jobs of pg-boss, graphile-worker and BullMQ's PostgreSQL backend.
// Their tables are recognized by their columns, because users can rename the schemas.
import pg from "pg";
import { z } from "zod";
import type { Databases } from "../data/data.ts";
import type { Row } from "../data/outcome.ts";
import type { JobReader, KnownJob, QueueData } from "./known-job.ts";

/** A regular expression of PostgreSQL that matches at least the tables of all readers in this file. */
export const JOB_TABLE_NAMES = 'jobs?"?$';

const timeSchema = z.string().transform(Date.parse);

/** Lists the changed rows of the tables with one of these names, in any schema but the default one. */
const listRows = ({ tables }: QueueData, names: RegExp): { table: string; row: Row }[] =>
  Object.entries(tables).flatMap(([table, { source, rows }]) =>
    source === "rows" && names.test(table) ? rows.map((row) => ({ table, row })) : [],
  );

/** Runs a statement in the database that has this table. @param toSql gets the table's quoted schema and name */
async function execute(
  data: Databases,
  table: string,
  toSql: (schema: string, name: string) => string,
  values: string[],
): Promise<void> {
  const [schema = "", name = ""] = table.split(".").slice(-2);
  await data.inEachDatabase(async (database) => {
    if (table === `${database.prefix}${schema}.${name}`)
      await database.execute(toSql(pg.escapeIdentifier(schema), pg.escapeIdentifier(name)), values);
  });
}

const setDueColumn =
  (table: string, column: string, id: string): KnownJob["setDueAt"] =>
  (data, dueAtMs) =>
    execute(data, table, (schema, name) => `update ${schema}.${name} set ${column} = $2 where id = $1`, [
      id,
      new Date(dueAtMs).toISOString(),
    ]);

const PG_BOSS_STATES = {
  created: "ready",
  retry: "ready",
  active: "running",
  completed: "completed",
  cancelled: "completed",
  expired: "failed",
  failed: "failed",
} as const;

/** The columns without their underscores, which pg-boss 10 added. */
const pgBossJobSchema = z.object({
  id: z.string(),
  name: z.string(),
  state: z.enum(Object.keys(PG_BOSS_STATES) as (keyof typeof PG_BOSS_STATES)[]),
  retrylimit: z.number(),
  retrycount: z.number(),
  createdon: timeSchema,
  startafter: timeSchema,
  startedon: timeSchema.nullable(),
  /** An interval such as `00:15:00`, which pg-boss 11 replaced with `expire_seconds`. */
  expirein: z.string().optional(),
  expireseconds: z.number().optional(),
  /** Since pg-boss 12.12, a job may also have a heartbeat. */
  heartbeatseconds: z.number().nullish(),
  heartbeaton: timeSchema.nullish(),
  output: z.unknown(),
});

function parseIntervalMs(interval = ""): number {
  const [, days = 0, hours = 0, minutes = 0, seconds = 0] =
    /^(?:(\d+) days? ?)?(?:(\d+):(\d+):([\d.]+))?$/.exec(interval) ?? [];
  return (((Number(days) * 24 + Number(hours)) * 60 + Number(minutes)) * 60 + Number(seconds)) * 1_000;
}

/** Whether a row is one of the jobs with which pg-boss schedules its own maintenance, or reports a job's end. */
export const isHousekeepingRow = ({ name }: Row): boolean => /^__(pgboss|state)__/.test(String(name));

/**
 * pg-boss takes back a job that has been active for `expireIn`, or whose heartbeat has stopped. That uses one of its
 * retries, of which pg-boss 9 gives none by default.
 */
export const readPgBossJobs: JobReader = (data) =>
  listRows(data, /\.job$/).flatMap(({ table, row }): KnownJob | [] => {
    const columns = Object.entries(row).map(([column, value]) => [column.replaceAll("_", ""), value]);
    const job = pgBossJobSchema.safeParse(Object.fromEntries(columns)).data;
    if (!job || isHousekeepingRow(row)) return [];
    const { id, name, startafter, startedon, expireseconds, expirein, output } = job;
    const state = PG_BOSS_STATES[job.state];
    const hasFailed = job.state === "retry" || state === "failed" || job.retrycount > 0;
    // A thrown value other than an Error is stored as `value`. A job that succeeds overwrites the output.
    const { message, value } = Object(state === "completed" ? undefined : output);
    const reason =
      message ?? value?.message ?? value ?? (job.state === "expired" ? "the job expired" : "unknown error");
    const expiresInMs = expireseconds === undefined ? parseIntervalMs(expirein) : expireseconds * 1_000;
    const silentAtMs =
      job.heartbeatseconds && job.heartbeaton ? job.heartbeaton + job.heartbeatseconds * 1_000 : Infinity;
    return {
      queue: name,
      id,
      name,
      addedAtMs: job.createdon,
      dueAtMs: startafter,
      state: state === "ready" && startafter > Math.max(data.timeMs, job.createdon) ? "delayed" : state,
      error: hasFailed ? String(reason) : undefined,
      isRedeliverable: job.retrycount + Number(job.state === "retry") < job.retrylimit,
      ...(state === "running" && {
        claim: `${id} ${startedon}`,
        returnsAfterMs: Math.max(0, Math.min(startedon! + expiresInMs, silentAtMs) - data.timeMs),
      }),
      setDueAt: setDueColumn(table, "start_after" in row ? "start_after" : "startafter", id),
    };
  });

const BULLMQ_STATES = {
  waiting: "ready",
  delayed: "delayed",
  "waiting-children": "blocked",
  active: "running",
  completed: "completed",
  failed: "failed",
} as const;

const bullmqJobSchema = z.object({
  queue: z.string(),
  id: z.string(),
  name: z.string(),
  state: z.enum(Object.keys(BULLMQ_STATES) as (keyof typeof BULLMQ_STATES)[]),
  failed_reason: z.string().nullable(),
  added_at_ms: z.coerce.number(),
  process_at_ms: z.coerce.number(),
  lock_token: z.string().nullable(),
  locked_until_ms: z.coerce.number(),
});

/**
 * As in Redis, one check for stalled jobs marks each active job, and a later one takes back the marked jobs whose locks
 * have expired.
 */
export const readBullmqRows: JobReader = (data) =>
  listRows(data, /\.job$/).flatMap(({ table, row }): KnownJob | [] => {
    const job = bullmqJobSchema.safeParse(row).data;
    if (!job) return [];
    const { queue, id, name, added_at_ms: addedAtMs } = job;
    const state = BULLMQ_STATES[job.state];
    // A scheduler always has past jobs, and its next one.
    if (row.scheduler_id && state !== "ready" && state !== "running") return [];
    const update = (databases: Databases, change: string) =>
      execute(databases, table, (schema) => `update ${schema}.job set ${change} where queue = $1 and id = $2`, [
        queue,
        id,
      ]);
    return {
      queue,
      id,
      name,
      state,
      addedAtMs,
      error: job.failed_reason ?? undefined,
      isRedeliverable: true,
      dueAtMs: state === "delayed" ? job.process_at_ms : addedAtMs,
      ...(state === "running" && {
        claim: job.lock_token ?? undefined,
        returnsAfterMs: Math.max(0, job.locked_until_ms - data.timeMs),
      }),
      setDueAt: (databases, dueAtMs) => update(databases, `process_at_ms = ${Math.round(dueAtMs)}`),
      async markStalled(databases) {
        await update(databases, "stalled_marked = true");
        await execute(
          databases,
          table,
          (schema) => `delete from ${schema}.meta where queue = $1 and field = 'stalled-check'`,
          [queue],
        );
      },
    };
  });

const graphileJobSchema = z.object({
  id: z.coerce.string(),
  /** Since graphile-worker 0.14, a job has only the number of its task. */
  task_identifier: z.string().optional(),
  task_id: z.number().optional(),
  attempts: z.number(),
  max_attempts: z.number(),
  last_error: z.string().nullable(),
  created_at: timeSchema,
  run_at: timeSchema,
  locked_at: timeSchema.nullable(),
});

/** graphile-worker unlocks a job after this time, which has no option. */
const GRAPHILE_LOCK_MS = 4 * 3_600_000;

/** graphile-worker counts an attempt when it locks the job, and deletes the job when it succeeds. */
export const readGraphileJobs: JobReader = (data) =>
  listRows(data, /\.(_private_)?jobs$/).flatMap(({ table, row }): KnownJob | [] => {
    const job = graphileJobSchema.safeParse(row).data;
    if (!job) return [];
    const { id, attempts, max_attempts: maxAttempts, run_at: dueAtMs, locked_at: lockedAtMs } = job;
    const name = job.task_identifier ?? `task ${job.task_id}`;
    const waiting = dueAtMs > Math.max(data.timeMs, job.created_at) ? "delayed" : "ready";
    return {
      queue: name,
      id,
      name,
      addedAtMs: job.created_at,
      dueAtMs,
      error: job.last_error ?? undefined,
      state: lockedAtMs !== null ? "running" : attempts < maxAttempts ? waiting : "failed",
      isRedeliverable: attempts + Number(lockedAtMs === null) < maxAttempts,
      ...(lockedAtMs !== null && {
        claim: `${id} ${lockedAtMs}`,
        returnsAfterMs: Math.max(0, lockedAtMs + GRAPHILE_LOCK_MS - data.timeMs),
      }),
      setDueAt: setDueColumn(table, "run_at", id),
    };
  });
