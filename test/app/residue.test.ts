import { expect, test } from "vitest";
import { describeInactivity, findLeaks } from "../../harness/jobs/virtual/residue.ts";

const inventory = (more = {}) => ({
  keys: [],
  expiring: new Set(),
  sessions: [],
  connections: [],
  opened: [],
  ...more,
});
const subjects = (before, now) => findLeaks(inventory(before), inventory(now)).map(({ subject }) => subject);

test("a Redis key without a TTL is reported as left over only if keys with its pattern always had a TTL before", () => {
  const [expiring, keys] = [new Set(["hits:*"]), [{ key: "hits:7", expires: false }]];
  expect(subjects({ expiring }, { keys })).toEqual(["key hits:*"]);
  expect(subjects({}, { keys })).toEqual([]);
  expect(subjects({ expiring, keys: [{ key: "hits:1", expires: false }] }, { keys })).toEqual([]);
});

test("an idle connection is reported as abandoned if a fault hit it, and its process then opened a replacement", () => {
  const last = { kind: "BEGIN", wasStruck: true };
  const old = { process: "api-1", server: "PostgreSQL", openedMs: 0, activeMs: 10, last, kinds: new Set(["BEGIN"]) };
  const beside = (next, own = old) => subjects({}, { connections: [own], opened: [own, { ...old, ...next }] });
  expect(beside({ openedMs: 11 })).toEqual(["connection PostgreSQL BEGIN"]);
  expect(beside({ openedMs: 9 })).toEqual([]);
  expect(beside({ openedMs: 11, process: "api-2" })).toEqual([]);
  expect(beside({ openedMs: 11 }, { ...old, last: { ...last, wasStruck: false } })).toEqual([]);
});

test("an open transaction or advisory lock is reported as left over, unless the fault-free run left as many", () => {
  const session = { process: "api-1", pid: 1, step: 1, sql: "BEGIN", isInTransaction: true };
  const sessions = [{ ...session, advisoryLockSql: "SELECT pg_advisory_lock(1)" }];
  expect(subjects({}, { sessions })).toEqual(["transaction", "advisory lock"]);
  expect(subjects({ sessions }, { sessions })).toEqual([]);
});

test("a process is reported as no longer polling if none of its connections to a server was used after the recovery check began", () => {
  const used = (process, activeMs) => ({ process, server: "Redis", activeMs, last: { kind: "GET user:*" } });
  const opened = [used("a-1", 500), used("a-1", 700), used("a-2", 500), used("a-2", 9_000), used("a-3", 600)];
  expect(describeInactivity({ opened, connections: [opened[4]] }, 9_000, () => true)).toEqual([
    "a-1 has not polled Redis since 700 ms. Its last command was GET user:*.",
    "a-3 has not polled Redis since 600 ms, though it has an open connection. Its last command was GET user:*.",
  ]);
  expect(describeInactivity({ opened, connections: [] }, 9_000, (process) => process === "a-2")).toEqual([]);
});
