import { expect, test, vi } from "vitest";
import { loadSqlParser } from "../../../harness/postgres/parser.ts";
import { analyzeDataAccess } from "../../../harness/service/data/access.ts";
import { listKnownJobs } from "../../../harness/service/queues/known-jobs.ts";
import { QueueWaits } from "../../../harness/service/queues/queue-waits.ts";

const timeMs = Date.UTC(2027, 0, 1);
const at = (offsetMs) => new Date(timeMs + offsetMs).toISOString();
const delayed = (delayMs, state = "created") => ({
  id: `${state} ${delayMs}`,
  name: "mail",
  state,
  retry_limit: 2,
  retry_count: 0,
  output: null,
  created_on: at(0),
  start_after: at(delayMs),
  started_on: at(0),
});

/** Resolves with the new delay of each job that was moved. */
async function skip({ jobs, rows = [], ttlMs = -1, skipsBackoff = false, isPaused = false }) {
  const keys = new Map([["0 lock", { db: 0, key: Buffer.from("lock"), ttlMs, dump: Buffer.from("") }]]);
  const tables = { "pgboss.job": { source: "rows", rows: jobs }, orders: { source: "rows", rows } };
  const now = { timeMs, keys, tables };
  const delaysMs = [];
  for (const job of listKnownJobs(now)) job.setDueAt = async (_, dueAtMs) => void delaysMs.push(dueAtMs - timeMs);
  await new QueueWaits({ unblockClients: vi.fn() }, { hasPausedCommand: isPaused }, vi.fn()).skipDelay(
    now,
    skipsBackoff,
  );
  return delaysMs;
}

test.each([
  ["a follow-up job", { jobs: [delayed(2_000)] }, [0]],
  ["two jobs, which keep their distance", { jobs: [delayed(2_500), delayed(2_000)] }, [500, 0]],
  ["a job beside data without a time", { jobs: [delayed(2_000)], rows: [{ id: 7 }], ttlMs: 86_400_000 }, [0]],
  ["a backoff, if that is allowed", { jobs: [delayed(5_000, "retry")], skipsBackoff: true }, [0]],
  ["no other backoff", { jobs: [delayed(1_000, "retry")] }, []],
  ["no job that is not tested", { jobs: [delayed(2_000), delayed(4_000)] }, []],
  ["nothing while a job runs", { jobs: [delayed(2_000), delayed(0, "active")] }, []],
  ["nothing while a command is paused", { jobs: [delayed(2_000)], isPaused: true }, []],
  ["nothing while a key is about to expire", { jobs: [delayed(2_000)], ttlMs: 1_500 }, []],
  ["nothing if a row has a date", { jobs: [delayed(2_000)], rows: [{ locked_until: at(1_500) }] }, []],
  ["nothing if a row has a Unix time", { jobs: [delayed(2_000)], rows: [{ locked_until: timeMs }] }, []],
])("a queue skips the delay of %s", async (_, situation, delaysMs) => {
  expect(await skip(situation)).toEqual(delaysMs);
});

test("a WITH query is no table, so a queue's acknowledgement is no step of its job", async () => {
  await loadSqlParser();
  const sql = "WITH done AS (UPDATE pgboss.job SET state = 1 RETURNING *) SELECT count(*) FROM done";
  const read = (tables) => analyzeDataAccess({ sql }, { tables, opaque: [] }).reads;
  expect(new Set(read({}))).toEqual(new Set(["table:job"]));
  expect(read({ done: {} })).toContain("table:done");
});
