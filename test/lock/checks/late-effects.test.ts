import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { checkNamed, command, execution, fault, ready, runOf, witnessed } from "./hand-written.ts";

const lateEffects = checkNamed("late effects");

const found = (events: HistoryEvent[]) => lateEffects.check(runOf([...events, witnessed(9000, "j1/1@1.1")]));
const classes = (events: HistoryEvent[]) => found(events).map((finding) => finding.class);
const effectAt = (atMs: number) =>
  execution({ worker: 1, acquire: [0, 10], effect: [atMs, atMs + 1], release: [atMs + 5] });

test("a job's write counts as unprotected from the exact end of its lease, but not a nanosecond earlier", () => {
  expect(classes(effectAt(999.999999))).toEqual([]);
  const [finding] = found(effectAt(1000));
  expect(finding).toMatchObject({ class: "after the promise", count: 1 });
  expect(finding?.evidence.map(({ op, phase }) => `${op} ${phase}`)).toEqual([
    "acquire invoke",
    "acquire ok",
    "effect invoke",
  ]);
});

test("the time that withLock waits for the lock does not count against its lease", () => {
  const waited = execution({ worker: 1, acquire: [0, 1500], effect: [1600, 1601], release: [1605] });
  expect(classes(waited)).toEqual(["after the promise"]);
  expect(classes([ready(0, 1, { tellsLoss: false }), ...waited])).toEqual([]);
});

test("a job's write is not reported as outside its lease if an extend returned before it", () => {
  const extended = execution({
    worker: 1,
    acquire: [0, 10],
    extend: [[800, 810]],
    effect: [1500, 1501],
    release: [1510],
  });
  expect(classes(extended)).toEqual([]);
});

test("a job's write after its lock signaled a loss is reported, even within the lease", () => {
  expect(classes(execution({ worker: 1, acquire: [0, 10], lost: 100, effect: [200, 201] }))).toEqual([
    "after a lost signal",
  ]);
  expect(classes(execution({ worker: 1, acquire: [0, 10], effect: [90, 91], lost: 100 }))).toEqual([]);
});

test("a write after a pause longer than the TTL is reported as outside its lease, even with a self-renewing lock", () => {
  const stop = { name: "worker-stop", target: "worker:1" };
  const stopped = (forMs: number) => [
    ready(0, 1, { renewal: "auto" }),
    ...execution({ worker: 1, acquire: [0, 10], effect: [2000, 2001], release: [2010] }),
    fault(100, "inject", stop),
    fault(100 + forMs, "heal", stop),
  ];
  expect(classes(stopped(1001))).toEqual(["after a long stop"]);
  expect(classes(stopped(1000))).toEqual([]);
});

test("a write is not reported as outside its lease after another worker's pause, or a pause of less than a TTL while holding the lock", () => {
  const events = (target: string, fromMs: number) => [
    ready(0, 1, { renewal: "auto" }),
    ...execution({ worker: 1, acquire: [0, 500], effect: [1700, 1701] }),
    fault(fromMs, "inject", { name: "worker-stop", target }),
    fault(1450, "heal", { name: "worker-stop", target }),
  ];
  expect(classes(events("worker:2", 510))).toEqual([]);
  expect(classes(events("worker:1", 100))).toEqual([]);
});

test("a write after the lease has expired is not reported if its fencing token was rejected", () => {
  const late = execution({ worker: 1, acquire: [0, 10], effect: [2000, 2001] });
  expect(lateEffects.check(runOf([...late, witnessed(9000, "j1/1@1.1", { outcome: "fenced" })]))).toEqual([]);
});

test("a connection-scoped lock stays valid through any worker pause", () => {
  const stop = { name: "worker-stop", target: "worker:1" };
  const events = [
    ready(0, 1, { renewal: "auto", lease: "connection" }),
    ...execution({ worker: 1, acquire: [0, 10], effect: [9000, 9001], release: [9010] }),
    fault(100, "inject", stop),
    fault(8900, "heal", stop),
  ];
  expect(classes(events)).toEqual([]);
});

test("a write is not reported as outside its lease while the key still exists, because a slow server set its TTL later", () => {
  const hold = (atMs: number) =>
    execution({ worker: 1, acquire: [0, 800, { token: "t1" }], effect: [atMs, atMs + 1], release: [atMs + 5] });
  const set = command(790, "SET k1 t1 NX PX 1000");
  expect(classes([...hold(1700), set])).toEqual([]);
  expect(classes([...hold(1845), set])).toEqual(["after the promise"]);
  const promised = execution({
    worker: 1,
    acquire: [0, 800, { token: "t1", validUntilMs: 1000, wallMs: 800 }],
    effect: [1700, 1701],
    release: [1705],
  });
  expect(classes([...promised, set])).toEqual(["after the promise"]);
  const minority = [ready(0, 1, { nodes: 3 }), command(10, "SET k1 t1 NX PX 1000", { node: 2 })];
  expect(classes([...minority, ...hold(1700), set])).toEqual(["after the promise"]);
});

test("a lease that appears to end before its acquire call indicates a clock jump, not a late write", () => {
  const promised = (validUntilMs: number) =>
    execution({ worker: 1, acquire: [0, 10, { wallMs: 60_010, validUntilMs }], effect: [50, 51], release: [55] });
  expect(classes(promised(1_000))).toEqual([]);
  expect(classes(promised(60_040))).toEqual(["after the promise"]);
});
