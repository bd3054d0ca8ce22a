import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { blind, checkNamed, command, execution, fault, ready, runOf } from "./hand-written.ts";

const validity = checkNamed("validity");

const found = (events: HistoryEvent[]) => validity.check(runOf(events));
const set = (atMs: number, node = 1) => command(atMs, "SET k1 t1 NX PX 1000", { node });
const granted = (atMs: number) => execution({ worker: 1, acquire: [0, atMs, { token: "t1" }], release: [atMs + 100] });

describe("a late grant on one node", () => {
  test("an acquire is reported as returning an expired lease if it returns after the SET's time plus the TTL and the timestamp error", () => {
    expect(found([set(5), ...granted(1055)])).toEqual([]);
    const [finding] = found([set(5), ...granted(1056)]);
    expect(finding).toMatchObject({ class: "dead grant", count: 1 });
    expect(finding?.evidence.map(({ op, phase }) => `${op} ${phase}`)).toEqual([
      "acquire invoke",
      "trace info",
      "acquire ok",
    ]);
  });

  test("an acquire is not reported as returning an expired lease if the key was extended in time, or without a command trace", () => {
    const renew = command(900, "PEXPIRE k1 1000", { by: "lua", scriptArgs: ["t1"] });
    expect(found([set(5), renew, ...granted(1500)])).toEqual([]);
    expect(found(granted(5000))).toEqual([]);
  });

  test("a lock key that does not contain the owner token is attributed to the acquire during which it was written", () => {
    const classes = found([command(1, "SET k1 other NX PX 10"), ...granted(5000)]).map((finding) => finding.class);
    expect(classes).toEqual(["short lease", "dead grant"]);
    expect(found([command(1, "SET k1 other NX PX 9000"), ...granted(5000)])).toEqual([]);
  });

  test("an acquire is not reported as returning an expired lease if Redis renewed the key in time, even if the renewal was traced late", () => {
    const renew = command(4900, "PEXPIRE k1 1000", { by: "lua", scriptArgs: ["t1"], serverMs: 900 });
    expect(found([set(5), renew, ...granted(1500)])).toEqual([]);
    expect(found([set(5), renew, ...granted(800)])).toEqual([]);
  });

  test("if several acquisitions share a token, the most recently written key decides whether the lease had expired", () => {
    const next = execution({ worker: 2, job: "j2", acquire: [1500, 1510, { token: "t1" }], release: [1600] });
    expect(found([set(5), ...granted(10), command(1505, "SET k1 t1 NX PX 1000"), ...next])).toEqual([]);
  });

  test("an acquire is not reported as returning an expired lease during a gap in the command trace", () => {
    expect(found([set(5), blind(900, 100), ...granted(1500)])).toEqual([]);
    expect(found([set(5), ...granted(1500), blind(1700, 100)])).toHaveLength(1);
  });

  test("an acquire is not reported as returning an expired lease if a fault changed that server's clock", () => {
    const step = { name: "redis-clock", target: "node:1", lasts: false };
    expect(found([set(5), fault(100, "inject", step), ...granted(1500)])).toEqual([]);
    expect(found([set(5), fault(100, "inject", { ...step, target: "node:2" }), ...granted(1500)])).toHaveLength(1);
  });
});

describe("a late grant on five nodes", () => {
  const five = ready(0, 1, { nodes: 5 });
  const sets = (...times: number[]) => times.map((atMs, index) => set(atMs, index + 1));

  test("a quorum acquire is reported as returning an expired lease if its key expired on three of five nodes, but not on two", () => {
    expect(found([five, ...sets(5, 5, 5, 400, 400), ...granted(1200)])).toHaveLength(1);
    expect(found([five, ...sets(5, 5, 400, 400, 400), ...granted(1200)])).toEqual([]);
  });
});

test("an acquire that returns an expired lease is tolerated on one server, and a violation on several, unless the worker was paused after the last reply", () => {
  const stop = { name: "worker-stop", target: "worker:1" };
  const stopped = [fault(50, "inject", stop), fault(1400, "heal", stop)];
  const held = { id: "f2", name: "delay-reply", target: "client:1", params: { base: 500 } };
  const kinds = (...events: HistoryEvent[]) => found([...events, ...granted(1500)]).map(({ kind }) => kind);
  const three = [ready(0, 1, { nodes: 3 }), set(5, 1), set(5, 2), set(5, 3)];
  expect(kinds(set(5))).toEqual(["limit"]);
  expect(kinds(...three)).toEqual(["violation"]);
  expect(kinds(...three, ...stopped)).toEqual(["limit"]);
  expect(kinds(...three, ...stopped, fault(1, "inject", held), fault(1390, "heal", held))).toEqual(["violation"]);
});

describe("a TTL that differs from the requested one", () => {
  const grant = (extra: Partial<HistoryEvent> = {}) =>
    execution({ worker: 1, acquire: [0, 10, { token: "t1", ...extra }], release: [100] });
  const given = (text: string, over = {}) => command(5, `SET k1 t1 NX ${text}`, over);
  const shortened = (events: HistoryEvent[], plan = {}) =>
    validity.check(runOf(events, plan)).map((each) => each.class);

  test("a TTL that differs from the requested one is reported if rounded down to whole seconds, but not for a small safety margin", () => {
    const [finding] = validity.check(runOf([given("EX 1"), ...grant()], { ttlMs: 1500 }));
    expect(finding).toMatchObject({ class: "short lease", count: 1 });
    expect(finding?.message).toBe("worker 1 requested k1 for 1.5 s, but SET k1 t1 NX EX 1 set a TTL of 1 s.");
    expect(shortened([given("EX 2"), ...grant()], { ttlMs: 1500 })).toEqual([]);
    expect(shortened([given("PX 950"), ...grant()])).toEqual([]);
    expect(shortened([given("PX 800"), ...grant()])).toEqual(["short lease"]);
  });

  test("a TTL that differs from the requested one is reported if seconds and milliseconds are confused", () => {
    const [long] = validity.check(runOf([given("EX 15000"), ...grant()], { ttlMs: 15_000 }));
    expect(long).toMatchObject({ class: "long lease" });
    const [short] = validity.check(runOf([given("PX 15"), ...grant()], { ttlMs: 15_000 }));
    expect(short).toMatchObject({ class: "short lease" });
    // A library's minimum TTL is not a bug. Neither is a longer TTL that the library reports itself, unless it is very
    // long.
    expect(shortened([given("EX 30"), ...grant()])).toEqual([]);
    expect(shortened([given("EX 1000"), ...grant({ validUntilMs: 1000, wallMs: 10 })])).toEqual(["long lease"]);
  });

  test("a self-renewing lock is also reported if its TTL confuses seconds and milliseconds", () => {
    expect(shortened([ready(0, 1, { renewal: "auto" }), given("EX 1000"), ...grant()])).toEqual(["long lease"]);
  });

  test("a TTL that differs from the requested one is allowed if the lock reports its expiry, renews itself or sets an absolute time", () => {
    expect(shortened([given("PX 500"), ...grant({ validUntilMs: 500, wallMs: 10 })])).toEqual([]);
    expect(shortened([ready(0, 1, { renewal: "auto" }), given("PX 500"), ...grant()])).toEqual([]);
    expect(shortened([ready(0, 1, { renewal: "auto" }), given("EX 600"), ...grant()])).toEqual([]);
    expect(shortened([given("PXAT 505"), ...grant()])).toEqual([]);
  });

  test("a lock's actual TTL is read from the last command before acquire returns, and a quorum lock's from a majority of its nodes", () => {
    const later = command(8, "PEXPIRE k1 1000", { by: "lua", scriptArgs: ["t1"] });
    expect(shortened([given("PX 100"), later, ...grant()])).toEqual([]);
    const nodes = [given("PX 1000"), given("PX 500", { node: 2 }), given("PX 500", { node: 3 })];
    const quorum = ready(0, 1, { nodes: 3 });
    expect(shortened([quorum, ...nodes, ...grant()])).toEqual(["short lease"]);
  });
});

test("a lock is reported if the expiry time that it returns (validUntil) is later than its key's expiry in Redis", () => {
  const promised = (validUntilMs: number) =>
    execution({ worker: 1, acquire: [0, 10, { token: "t1", validUntilMs, wallMs: 10 }], release: [100] });
  const found = (validUntilMs: number) =>
    validity.check(runOf([set(5), ...promised(validUntilMs)], { ttlMs: 1000 })).map((finding) => finding.message);
  expect(found(1_055)).toEqual([]);
  expect(found(1_900)).toEqual(["The lock told worker 1 that k1 expires 895 ms later than its key does in Redis."]);
  // The promised expiry cannot be checked, because a fault has moved the worker's clock.
  const stepped = fault(0, "inject", { name: "worker-clock", target: "worker:1", params: { step: 1_000 } });
  expect(validity.check(runOf([stepped, set(5), ...promised(1_900)], { ttlMs: 1900 }))).toEqual([]);
});

test("an acquire is not reported as returning an expired lease because a slow worker clock gave its sorted-set entry an old timestamp", () => {
  const nowMs = 1_767_225_600_000;
  const sent = (atMs: number, text: string, worker: number) => command(atMs, text, { worker, serverMs: nowMs + atMs });
  const run = runOf([
    fault(0, "inject", { name: "worker-clock", target: "worker:1" }),
    ...execution({ worker: 1, acquire: [100, 110], release: [500, 510] }),
    sent(105, `ZADD k1 ${nowMs - 60_000} a`, 1),
    sent(105, "PEXPIRE k1 1000", 1),
    sent(200, `ZREMRANGEBYSCORE k1 -inf ${nowMs - 800}`, 2),
  ]);
  expect(validity.check(run)).toEqual([]);
});
