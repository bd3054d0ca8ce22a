import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { attempt, checkNamed, command, execution, fault, milestone, polled, ready, runOf } from "./hand-written.ts";

const orphanLock = checkNamed("orphan lock");

// The TTL is 1 s, and the check allows one more second for delays on the servers.
const found = (events: HistoryEvent[]) => orphanLock.check(runOf([...events, milestone(20_000, "drained")]));
const classes = (events: HistoryEvent[]) => found(events).map((finding) => finding.class);
const set = command(5, "SET k1 t1 NX PX 1000");
const renew = (atMs: number) => command(atMs, "PEXPIRE k1 1000", { by: "lua", scriptArgs: ["t1"] });
const holder = (releaseMs: number) =>
  execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [releaseMs, releaseMs + 1] });

test("a key that never got its TTL is reported as an orphan", () => {
  const [finding] = found([command(5, "SETNX k1 t1"), polled(3000, "t1", -1)]);
  expect(finding).toMatchObject({ class: "no TTL", count: 1 });
  expect(finding?.message).toContain("although nobody held the lock. It has no TTL");
});

test("the finding for an orphaned lock key names the renewal command that removed its TTL", () => {
  const [finding] = found([set, command(300, "SET k1 t1 XX"), polled(3000, "t1", -1)]);
  expect(finding?.message).toContain("It has no TTL after SET k1 t1 XX");
});

test("a key that is still renewed after a failed release is reported", () => {
  const renewals = [renew(900), renew(1700), renew(2600)];
  expect(found([set, ...holder(500), ...renewals])).toMatchObject([
    { class: "renewed after a failed release", message: expect.stringContaining("renewed the key 3 times") },
  ]);
  // Here the key is renewed by the attempts to acquire it.
  const asking = [900, 1700, 2600].flatMap((atMs, number) => [
    ...attempt(2, [atMs - 5, atMs + 5], { job: `j${number + 2}` }),
    command(atMs, "PEXPIRE k1 1000", { by: "127.0.0.1:5002" }),
  ]);
  expect(classes([set, ...holder(500), ...asking])).toEqual(["kept alive"]);
});

test("a lock key that is renewed while a worker holds the lock is not reported as orphaned", () => {
  expect(classes([set, ...holder(5000), renew(900), renew(1800), renew(2700), renew(3600), renew(4500)])).toEqual([]);
});

test("a lock key is reported as orphaned if it still exists one TTL plus one second after its last holder released it", () => {
  expect(classes([set, ...holder(500), renew(600), polled(2400, "t1", 1)])).toEqual([]);
  expect(classes([set, ...holder(500), renew(600), polled(2501, "t1", 1)])).toEqual(["kept alive"]);
});

test("a lock key that is deleted in time, or expires, is not reported as orphaned", () => {
  expect(classes([set, ...holder(500), command(500, "DEL k1", { by: "lua", scriptArgs: ["t1"] })])).toEqual([]);
  expect(classes([set, ...execution({ worker: 1, acquire: [0, 10] }), polled(3000, null, -2)])).toEqual([]);
});

test("the time for which its Redis server is paused does not count toward reporting a lock key as orphaned", () => {
  const pause = { name: "redis-pause", target: "node:1" };
  const events = [set, ...holder(500), polled(3000, "t1", 1)];
  expect(classes(events)).toEqual(["kept alive"]);
  expect(classes([...events, fault(600, "inject", pause), fault(2900, "heal", pause)])).toEqual([]);
  const other = { name: "redis-pause", target: "node:2" };
  expect(classes([...events, fault(600, "inject", other), fault(2900, "heal", other)])).toEqual(["kept alive"]);
});

test("a key that outlives its TTL because the server's clock jumped back is not reported as orphaned", () => {
  const events = [set, ...holder(500), polled(3000, "t1", 7000)];
  const stepOf = (node: number) => fault(600, "inject", { name: "redis-clock", target: `node:${node}`, lasts: false });
  expect(classes(events)).toEqual(["kept alive"]);
  expect(classes([...events, stepOf(1)])).toEqual([]);
  expect(classes([...events, stepOf(2)])).toEqual(["kept alive"]);
  expect(classes([command(5, "SETNX k1 t1"), polled(3000, "t1", -1), stepOf(1)])).toEqual(["no TTL"]);
});

test("an acquire that returns a refusal, but keeps retrying in the background and later takes the key, is reported", () => {
  const holder = execution({ worker: 1, job: "a", acquire: [0, 5, { token: "t1" }], release: [1_500, 1_505] });
  const waits = attempt(2, [100, 400], { job: "b" });
  const tries = Array.from({ length: 28 }, (_, nth) => command(105 + nth * 50, "SET k1 t2 NX PX 5000", { worker: 2 }));
  const freed = [
    command(1_502, "EVALSHA release 1 k1 t1"),
    command(1_502.1, "DEL k1", { by: "lua", scriptArgs: ["k1", "t1"] }),
  ];
  const taken = command(1_610, "SET k1 t2 NX PX 5000", { worker: 2 });
  const before = [...holder, command(2, "SET k1 t1 NX PX 5000"), ...waits, ...tries, ...freed];
  const judged = (...events: HistoryEvent[]) => orphanLock.check(runOf([...before, ...events], { ttlMs: 5_000 }));
  expect(judged(taken)[0]?.class).toBe("taken after giving up");
  // The lock notices that it acquired the key too late, and deletes it.
  expect(judged(taken, command(1_620, "DEL k1 t2"))).toEqual([]);
  // While the server's clock runs fast, the time at which the key was written is unknown.
  const fastClock = { name: "redis-faketime", target: "node:1", params: { speed: 2 } };
  expect(judged(taken, fault(1_000, "inject", fastClock))).toEqual([]);
  // A release may write a marker value to the key, which is not an acquisition.
  expect(judged(command(1_504, "SET k1 free PX 5000"))).toEqual([]);
  // Another acquire is still in progress, and may have written the key.
  expect(judged(taken, ...attempt(2, [1_400, 1_700], { job: "c" }))).toEqual([]);
});

test("a lock key is not reported as orphaned if a busy Redis runs a single SET after its acquire has already failed", () => {
  const failed = attempt(2, [100, 200], { job: "b", outcome: "failed" });
  expect(orphanLock.check(runOf([...failed, command(800, "SET k1 t2 NX PX 1000")]))).toEqual([]);
});

test("a quorum lock whose refused acquires never delete their keys is reported", () => {
  const quorum = ready(0, 1, { nodes: 5 });
  const winner = [...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] }), set];
  const gone = command(505, "DEL k1", { by: "lua", scriptArgs: ["t1"] });
  const refusals = [1, 2, 3].flatMap((nth) => {
    const [atMs, key] = [nth * 100, `r${nth}`];
    return [
      ...attempt(2, [atMs, atMs + 10], { key, job: key }),
      command(atMs + 5, `SET ${key} x${nth} NX PX 1000`, { key, worker: 2 }),
      polled(atMs + 1500, null, -2, { key }),
    ];
  });
  const [finding] = found([quorum, ...winner, gone, ...refusals]);
  expect(finding).toMatchObject({ class: "left after a refusal", count: 3 });
});

test("a quorum lock's refused acquire is not blamed for leftover keys that a concurrent, slower acquire wrote", () => {
  const winner = [...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [50, 60] }), set];
  const gone = command(55, "DEL k1", { by: "lua", scriptArgs: ["t1"] });
  const refusals = ["r1", "r2", "r3"].flatMap((key) => [
    ...attempt(1, [100, 1_800], { key, job: `slow-${key}` }),
    ...attempt(2, [101, 400], { key, job: key }),
    command(105, `SET ${key} x${key} NX PX 1000`, { key }),
    polled(1_600, null, -2, { key }),
  ]);
  expect(classes([ready(0, 1, { nodes: 5 }), ...winner, gone, ...refusals])).toEqual([]);
});

test("a refused quorum acquire that never deletes its key on a server is reported, even if that server answered late", () => {
  const events = [
    ready(0, 1, { nodes: 5 }),
    ...holder(50),
    set,
    command(50.5, "DEL k1", { by: "lua", scriptArgs: ["t1"] }),
    ...attempt(2, [100, 400], { job: "b" }),
    command(105, "SET k1 t2 NX PX 1000", { worker: 2, by: "2" }),
  ];
  const during = (name: string, target: string) => [
    ...events,
    fault(90, "inject", { name, target }),
    fault(900, "heal", { name, target }),
  ];
  expect(classes(during("redis-pause", "node:1"))).toEqual(["left after a refusal"]);
  // The lock's cleanup command may be lost, or may arrive after the key has expired.
  expect(classes(during("partition", "client:2-node:1"))).toEqual([]);
  const tooLate = command(1_500, "DELIFEQ k1 t2", { worker: 2, by: "2" });
  expect(classes([...during("redis-pause", "node:1"), tooLate])).toEqual([]);
});
