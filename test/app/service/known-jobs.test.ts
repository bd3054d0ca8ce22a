import { expect, test } from "vitest";
import { isBrieflyDelayed, listKnownJobs } from "../../../harness/service/queues/known-jobs.ts";

const timeMs = Date.UTC(2027, 0, 1);
const at = (offsetMs) => new Date(timeMs + offsetMs).toISOString();
const readRow = (table, row) =>
  listKnownJobs({ timeMs, keys: new Map(), tables: { [table]: { source: "rows", rows: [row] } } });

const boss9 = {
  id: "a",
  name: "mail",
  state: "created",
  retrylimit: 0,
  retrycount: 0,
  expirein: "00:15:00",
  output: null,
  createdon: at(0),
  startafter: at(0),
  startedon: null,
};
const boss11 = {
  id: "a",
  name: "mail",
  state: "active",
  retry_limit: 2,
  retry_count: 0,
  expire_seconds: 90,
  output: null,
  created_on: at(0),
  start_after: at(0),
  started_on: at(-10_000),
};
const bullmq = {
  queue: "mail",
  id: "1",
  name: "send",
  state: "active",
  failed_reason: null,
  lock_token: "t",
  added_at_ms: timeMs,
  process_at_ms: null,
  locked_until_ms: timeMs + 30_000,
};
const graphile = {
  id: 1,
  task_id: 1,
  attempts: 0,
  max_attempts: 25,
  last_error: null,
  created_at: at(0),
  run_at: at(0),
  locked_at: null,
};

test.each([
  ["pgboss.job", boss9, { state: "ready", isRedeliverable: false }],
  ["pgboss.job", { ...boss9, retrylimit: 1 }, { isRedeliverable: true }],
  ["pgboss.job", { ...boss9, startafter: at(5_000) }, { state: "delayed" }],
  ["pgboss.job", { ...boss9, state: "active", startedon: at(0) }, { returnsAfterMs: 900_000 }],
  ["pgboss.job", { ...boss9, state: "active", startedon: at(0), expirein: "1 day" }, { returnsAfterMs: 86_400_000 }],
  [
    "pgboss.job",
    { ...boss9, state: "failed", output: { message: "no token" } },
    { state: "failed", error: "no token" },
  ],
  ["pgboss.job", { ...boss9, state: "expired" }, { state: "failed", error: "the job expired" }],
  ["renamed.job", boss11, { state: "running", returnsAfterMs: 80_000, isRedeliverable: true }],
  ["pgboss.job", { ...boss11, heartbeat_seconds: 30, heartbeat_on: at(-10_000) }, { returnsAfterMs: 20_000 }],
  ["bullmq.job", bullmq, { queue: "mail", state: "running", returnsAfterMs: 30_000 }],
  ["graphile_worker._private_jobs", graphile, { state: "ready", isRedeliverable: true }],
  ["graphile_worker._private_jobs", { ...graphile, max_attempts: 1 }, { isRedeliverable: false }],
  ["graphile_worker.jobs", { ...graphile, attempts: 1, locked_at: at(0) }, { returnsAfterMs: 14_400_000 }],
  ["graphile_worker.jobs", { ...graphile, attempts: 25, last_error: "503" }, { state: "failed", error: "503" }],
])("a row of %s is read as a job (%#)", (table, row, expected) => {
  expect(readRow(table, row)).toMatchObject([expected]);
});

test("pg-boss's maintenance and the user's own tables hold no jobs", () => {
  expect(readRow("pgboss.job", { ...boss9, name: "__pgboss__maintenance" })).toEqual([]);
  expect(readRow("shop.jobs", { id: 1, attempts: 0 })).toEqual([]);
});

function readBull(values, keys = {}) {
  const copies = Object.entries({ id: [-1, ""], ...keys }).map(([role, [ttlMs, dump]]) => [
    `0 bull:mail:${role}`,
    { db: 0, key: Buffer.from(`bull:mail:${role}`), ttlMs, dump: Buffer.from(dump) },
  ]);
  const rows = Object.entries(values).map(([role, value]) => ({ key: `bull:mail:${role}`, value }));
  return listKnownJobs({ timeMs, keys: new Map(copies), tables: { keys: { source: "reads", rows } } });
}
const hash = { name: "mail", timestamp: timeMs };

test.each([
  [3_000, 30_000, 30_000],
  [29_000, 3_000, 29_000],
  [29_000, 300_000, 300_000],
])("a Bull job with a lock of %i ms and a check every %i ms returns after %i ms", (lockMs, intervalMs, expected) => {
  const keys = { "1:lock": [lockMs, "token"], "stalled-check": [intervalMs - 1_000, `\0\r${timeMs - 1_000}\v\0`] };
  expect(readBull({ 1: hash, active: [1] }, keys)).toMatchObject([{ state: "running", returnsAfterMs: expected }]);
});

test.each([
  [300, true],
  [3_000, true],
  [30_000, false],
])("a Bull job that is delayed by %i ms is awaited: %s", (delayMs, expected) => {
  const [job] = readBull({ next: hash, delayed: ["next", (timeMs + delayMs) * 4_096] });
  expect(isBrieflyDelayed(job, timeMs)).toBe(expected);
});

test("a Bull scheduler's next job is not listed", () => {
  expect(readBull({ "repeat:ping:1": hash, delayed: ["repeat:ping:1", timeMs * 4_096] })).toEqual([]);
});
