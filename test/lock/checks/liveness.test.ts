import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import {
  arrival,
  attempt,
  checkNamed,
  command,
  event,
  execution,
  fault,
  keyspace,
  milestone,
  ready,
  runOf,
  witnessed,
  worker,
} from "./hand-written.ts";

const liveness = checkNamed("liveness");

// With a TTL of 1 s and a claim interval of 100 ms, a free key must be granted within 1.1 s, plus the duration of any
// faults.
const found = (events: HistoryEvent[], plan = {}) =>
  liveness.check(runOf([milestone(0, "load-start"), ...events], plan));
const classes = (events: HistoryEvent[], plan = {}) => found(events, plan).map((finding) => finding.class);

describe("a free lock that is never granted", () => {
  const held = execution({ worker: 1, job: "a", acquire: [0, 10], release: [100, 110] });
  const refusedAt = (...times: number[]) =>
    times.flatMap((atMs, nth) => attempt(2, [atMs, atMs + 1], { attempt: nth + 1 }));

  test("refusals are not reported as a stuck lock while a withLock wrapper that uses a Redis hash may still be renewing or within its own TTL", () => {
    const wrapper = ready(0, 1, { renewal: "none", lease: "own" });
    const holder = execution({ worker: 1, job: "a", acquire: [0, 10], effect: [4_000, 4_001] });
    const hash = (ttlMs: number, ...refusedMs: number[]) =>
      classes([
        wrapper,
        ...holder,
        worker(4_100, "killed", { worker: 1 }),
        command(5, "HSET k1 t1 1"),
        command(6, `PEXPIRE k1 ${ttlMs}`),
        ...refusedAt(...refusedMs),
      ]);
    expect(hash(1_000, 1_500, 3_900)).toEqual([]);
    expect(hash(30_000, 6_000, 9_000)).toEqual([]);
    expect(hash(1_000, 6_000, 9_000)).toEqual(["no grant"]);
  });

  test("two acquires that fail during two separate faults do not prove that the lock was stuck between them", () => {
    const failed = (atMs: number) => attempt(2, [atMs, atMs + 1], { outcome: "failed", attempt: atMs });
    const refusing = (atMs: number) => {
      const oom = { id: `f${atMs}`, name: "redis-oom", target: "node:1" };
      return [fault(atMs - 100, "inject", oom), ...failed(atMs), fault(atMs + 100, "heal", oom)];
    };
    const before = [...held, command(5, "SET k1 t1 NX PX 1000"), command(105, "DEL k1"), ...refusing(700)];
    expect(classes([...before, ...refusing(4_000)])).toEqual([]);
    expect(classes([...before, ...failed(4_000), ...failed(5_300)])).toEqual(["no grant"]);
  });

  test("refusing a lock is not reported while an earlier acquire that got no reply may have taken its key", () => {
    const pause = { name: "redis-pause", target: "node:1" };
    const unanswered = attempt(3, [6_100, 6_150], { outcome: "indeterminate", job: "b" });
    const before = [...held, fault(6_000, "inject", pause), ...unanswered, fault(8_400, "heal", pause)];
    expect(classes([...before, ...refusedAt(9_000)])).toEqual([]);
    expect(classes([...before, ...refusedAt(9_900)])).toEqual([]);
    expect(classes([...before, ...refusedAt(12_000, 13_200)])).toEqual(["no grant"]);
  });

  test("a quorum lock that waits for one unreachable server and then refuses is reported, although it wrote keys on the others", () => {
    const hole = { name: "black-hole", target: "node:5" };
    const written = (worker: number) => [
      ready(0, 1, { nodes: 5 }),
      fault(0, "inject", hole),
      fault(7_000, "heal", hole),
      ...attempt(2, [100, 5_100]),
      ...[1, 2, 3, 4].map((node) => command(105, "SET k1 t2 NX PX 1000", { node, worker })),
    ];
    expect(classes(written(2))).toEqual(["no grant"]);
    expect(classes(written(3))).toEqual([]);
  });

  test("a free lock is reported as stuck once it is refused for longer than the queue's polling interval plus one second", () => {
    const [finding] = found([...held, ...refusedAt(700, 1900)]);
    expect(finding).toMatchObject({ class: "no grant", count: 1 });
    expect(finding?.evidence.map(({ op, phase }) => `${op} ${phase}`)).toEqual([
      "release ok",
      "acquire invoke",
      "acquire fail",
      "acquire invoke",
      "acquire fail",
    ]);
  });

  test("a withLock wrapper that refuses a free lock without sending a command for its key is not reported, because it may be waiting for another lock", () => {
    const given = [...held, command(5, "SET k1 t1 NX PX 1000"), command(105, "DEL k1"), ...refusedAt(700, 1900)];
    expect(classes([ready(0, 1, { tellsLoss: false }), ...given])).toEqual([]);
    expect(classes(given)).toEqual(["no grant"]);
  });

  test("a refused acquire is not blamed for leaving its key in Redis if the key had expired before the acquire returned", () => {
    const resent = [
      ...attempt(1, [400, 1550], { job: "c" }),
      command(410, "SET k1 t9 NX PX 1000"),
      keyspace(1411, "expired"),
    ];
    expect(classes([...held, ...resent, ...refusedAt(700, 1300)])).toEqual([]);
    // This acquire returned long before its key expired, so it is blamed.
    const early = [
      ...attempt(1, [400, 420], { job: "c" }),
      command(410, "SET k1 t9 NX PX 1000"),
      keyspace(1411, "expired"),
    ];
    expect(classes([...held, ...early, ...refusedAt(700, 1300)])).toEqual(["left by a refusal"]);
  });

  test("refusals of a free lock are not reported as a stuck lock within the allowed wait", () => {
    expect(classes([...held, ...refusedAt(700, 1208)])).toEqual([]);
  });

  test("a quorum lock may refuse a free key while a majority of its nodes is unreachable, but not while only a minority is", () => {
    const silent = (...nodes: number[]) =>
      nodes.flatMap((node) => [
        fault(0, "inject", { id: `f${node}`, name: "black-hole", target: `node:${node}` }),
        fault(9000, "heal", { id: `f${node}`, name: "black-hole", target: `node:${node}` }),
      ]);
    const quorum = ready(0, 2, { nodes: 5 });
    // A quorum vote that nobody won may leave keys on a minority of the nodes for one more TTL.
    const tries = refusedAt(200, 800, 1400, 2000, 2600);
    expect(found([quorum, ...silent(5), ...tries])[0]?.message).toBe(
      "No worker acquired k1 for 2.4 s, although it had never been held and it was requested 5 times. Faults hit only node 5, so a majority of the nodes was unaffected.",
    );
    expect(classes([quorum, ...silent(5), ...refusedAt(200, 800, 1400, 2000)])).toEqual([]);
    expect(classes([quorum, ...silent(3, 4, 5), ...tries])).toEqual([]);
    expect(classes([...silent(1), ...tries])).toEqual([]);
  });

  test("if a lock was never granted, the time that it is stuck counts from the first acquire call", () => {
    expect(classes(refusedAt(5000, 6098))).toEqual([]);
    expect(classes(refusedAt(5000, 6200))).toEqual(["no grant"]);
  });

  test("a successful acquire between refusals resets the time that a lock counts as stuck", () => {
    const granted = execution({ worker: 3, job: "c", acquire: [800, 810], release: [900, 910] });
    expect(classes([...held, ...refusedAt(700, 1300), ...granted])).toEqual([]);
  });

  test("an unreleased lock may be refused for one TTL after its acquire or last extend returned", () => {
    const unreleased = execution({ worker: 1, job: "a", acquire: [0, 10], extend: [[500, 510]] }).concat(
      worker(520, "crashed", { worker: 1 }),
    );
    expect(classes([...unreleased, ...refusedAt(1400, 2600)])).toEqual([]);
    expect(classes([...unreleased, ...refusedAt(1520, 2700)])).toEqual(["no grant"]);
  });

  test("a lock may be refused for one TTL after an acquire with an unknown outcome", () => {
    const unknown = attempt(1, [200, 400], { outcome: "indeterminate", job: "a" });
    expect(classes([...held, ...unknown, ...refusedAt(1500, 2490)])).toEqual([]);
    expect(classes([...held, ...unknown, ...refusedAt(1500, 2700)])).toEqual(["no grant"]);
  });

  test("refusals are tolerated while an acquire that a crash interrupted may still hold the key", () => {
    const cutOff = [...attempt(1, [200], { job: "a" }), worker(400, "crashed", { worker: 1 })];
    expect(classes([...held, ...cutOff, ...refusedAt(2490)])).toEqual([]);
    expect(classes([...held, ...cutOff, ...refusedAt(1500, 2700)])).toEqual(["no grant"]);
  });

  test("refusals are not reported as a stuck lock while another worker's unfinished acquire may hold a connection-scoped lock, even beyond the TTL", () => {
    const times = Array.from({ length: 30 }, (_, nth) => 400 + nth * 200);
    const pending = attempt(1, [300], { job: "a" });
    expect(classes([ready(0, 1, { lease: "connection" }), ...held, ...pending, ...refusedAt(...times)])).toEqual([]);
  });

  test("a Redis pause does not count toward the time that a free lock is stuck, but jitter does", () => {
    const pause = { name: "redis-pause", target: "node:1" };
    expect(classes([...held, ...refusedAt(150, 1500), fault(200, "inject", pause), fault(600, "heal", pause)])).toEqual(
      [],
    );
    const jitter = { name: "jitter", target: "node:1" };
    expect(
      classes([...held, ...refusedAt(150, 1500), fault(200, "inject", jitter), fault(600, "heal", jitter)]),
    ).toEqual(["no grant"]);
  });

  test("a free quorum lock is reported as stuck only if refusals continue for one TTL longer than a single-server lock is allowed", () => {
    const quorum = ready(0, 1, { nodes: 5 });
    expect(classes([quorum, ...held, ...refusedAt(5000)])).toEqual([]);
    expect(classes([quorum, ...held, ...refusedAt(500, 1500, 2500)])).toEqual([]);
    expect(classes([quorum, ...held, ...refusedAt(500, 1500, 2601)])).toEqual(["no grant"]);
  });

  test("refusing a free lock is not reported if the job that requests it is already done", () => {
    expect(classes([...held, ...attempt(2, [3000, 3001], { reason: "done" })])).toEqual([]);
    expect(classes([...held, ...refusedAt(3000), witnessed(2000, "j1/9@3.1")])).toEqual([]);
  });

  test("acquires of a free lock that keep throwing errors violate liveness, as refusals do", () => {
    const failing = [200, 800, 1400].flatMap((atMs, nth) =>
      attempt(2, [atMs, atMs + 1], { outcome: "failed", attempt: nth + 1 }),
    );
    expect(classes([...held, ...failing])).toEqual(["no grant"]);
  });
});

describe("a stuck worker", () => {
  const jobs = (...times: number[]) => times.flatMap((atMs, nth) => arrival(`j${nth}`, atMs));
  const taken = (number: number, nth: number, atMs: number, doneMs: number) =>
    execution({
      worker: number,
      job: `j${nth}`,
      key: `k-j${nth}`,
      deliver: atMs,
      acquire: [atMs + 1, atMs + 2],
      release: [doneMs - 1, doneMs],
    });

  test("a worker with free capacity that takes no waiting job is reported", () => {
    const events = [
      ready(0, 1),
      ready(0, 2),
      ...jobs(100, 101, 102),
      ...taken(1, 0, 110, 1000),
      ...taken(1, 1, 1001, 2000),
    ];
    const [finding] = found([...events, ...taken(1, 2, 2001, 2500), milestone(3000, "drained")]);
    expect(finding).toMatchObject({ class: "wedged worker", count: 1 });
    expect(finding?.message).toContain("Worker 2 took no job for 1.9 s");
  });

  test("workers that take no waiting job are not reported as stuck if all of them waited long for a CPU", () => {
    const sample = (number: number, loopDelayMaxMs: number) =>
      event([1500, "sample", "info", { worker: number, incarnation: 1, detail: { loopDelayMaxMs } }]);
    const late = [ready(0, 1), ready(0, 2), ...jobs(65, 208), ...taken(2, 0, 916, 3068), ...taken(1, 1, 1732, 1941)];
    expect(classes(late)).toEqual(["wedged worker"]);
    expect(classes([...late, sample(1, 554), sample(2, 373)])).toEqual([]);
    // A delay of 0 means that the machine was too busy to take a measurement, not that there was no delay.
    expect(classes([...late, sample(1, 0), sample(2, 554)])).toEqual([]);
    // If only one worker's event loop is slow, its lock may be the cause.
    expect(classes([...late, sample(1, 554), sample(2, 3)])).toEqual(["wedged worker"]);
  });

  test("a worker is not reported as stuck for the time that the kernel kept it alone waiting for a CPU", () => {
    const sample = (atMs: number, number: number, loopDelayMaxMs: number, cpuWaitMs: number) =>
      event([atMs, "sample", "info", { worker: number, incarnation: 1, detail: { loopDelayMaxMs, cpuWaitMs } }]);
    const late = [ready(0, 1), ready(0, 2), ...jobs(65, 208), ...taken(2, 0, 916, 3068), ...taken(1, 1, 1732, 1941)];
    const withWaits = (firstMs: number, secondMs: number, ofOtherMs: number) =>
      classes([...late, sample(900, 1, 300, firstMs), sample(1900, 1, 300, secondMs), sample(1500, 2, 3, ofOtherMs)]);
    expect(withWaits(400, 400, 0)).toEqual([]);
    // The worker had a CPU, so its lock blocked the event loop.
    expect(withWaits(2, 2, 0)).toEqual(["wedged worker"]);
    expect(withWaits(2, 2, 800)).toEqual(["wedged worker"]);
  });

  test("a remote worker is not reported as stuck while its free event loop waits for the network", () => {
    const sample = (atMs: number, loopIdleMs: number) =>
      event([atMs, "sample", "info", { worker: 1, incarnation: 1, detail: { loopDelayMaxMs: 14, loopIdleMs } }]);
    const isRemote = worker(3100, "clock", { worker: 1, detail: { boundNs: 1e6 } });
    const late = [ready(0, 1), ready(0, 2), ...jobs(65, 208), ...taken(2, 0, 916, 3068), ...taken(1, 1, 1732, 1941)];
    expect(classes([...late, isRemote, sample(900, 990), sample(1900, 990)])).toEqual([]);
    expect(classes([...late, isRemote, sample(900, 10), sample(1900, 10)])).toEqual(["wedged worker"]);
    // A local worker has no such path. It may have waited for a script of the lock that blocked Redis.
    expect(classes([...late, sample(900, 990), sample(1900, 990)])).toEqual(["wedged worker"]);
  });

  test("a worker does not count as stuck if it is busy, has no jobs, has exited or is delayed by a fault", () => {
    const busy = [ready(0, 1), ...jobs(100, 101), ...taken(1, 0, 110, 3000), ...taken(1, 1, 3001, 3100)];
    expect(classes(busy)).toEqual([]);
    const nothing = [
      ready(0, 1),
      ready(0, 2),
      ...jobs(100, 4000),
      ...taken(1, 0, 110, 200),
      ...taken(1, 1, 4010, 4100),
    ];
    expect(classes([...nothing, milestone(9000, "drained")])).toEqual([]);
    const gone = [ready(0, 1), ready(0, 2), worker(90, "crashed", { worker: 2 }), ...busy.slice(1)];
    expect(classes(gone)).toEqual([]);
    const killed = [
      ready(0, 1),
      ...jobs(100, 101),
      ...execution({ worker: 1, job: "j0", deliver: 110, acquire: [111, 112] }),
      worker(3000, "killed", { worker: 1 }),
    ];
    expect(classes(killed)).toEqual([]);
    const pause = { name: "redis-pause", target: "node:1" };
    const stalled = [
      ready(0, 1),
      ...jobs(100),
      fault(100, "inject", pause),
      fault(2000, "heal", pause),
      ...taken(1, 0, 3000, 3100),
    ];
    expect(classes(stalled)).toEqual([]);
  });

  test("when looking for stuck workers, a job that was delivered before the queue confirmed it does not count as waiting", () => {
    const early = [ready(0, 1), ready(0, 2), ...jobs(100), ...taken(1, 0, 99.9, 200)];
    expect(classes([...early, milestone(9000, "drained")])).toEqual([]);
  });

  test("when looking for stuck workers, a job that was delivered to a paused worker was not available to others", () => {
    const stop = { name: "worker-stop", target: "worker:1" };
    const late = (windows: HistoryEvent[]) => [
      ready(0, 1),
      ready(0, 2),
      ...jobs(100),
      ...windows,
      ...taken(1, 0, 2500, 2600),
      milestone(9000, "drained"),
    ];
    expect(classes(late([fault(50, "inject", stop), fault(2490, "heal", stop)]))).toEqual([]);
    expect(classes(late([]))).toEqual(["wedged worker"]);
  });

  test("when looking for stuck workers, a job whose first delivery went unrecorded was not available until its redelivery", () => {
    const again = [{ attempt: 2 }, { outcome: "redelivered" }].map((said) => [
      ready(0, 1),
      ready(0, 2),
      ...jobs(100),
      event([2200, "deliver", "ok", { worker: 2, job: "j0", key: "k-j0", execution: "j0/2@2.1", ...said }]),
      event([2300, "release", "ok", { worker: 2, job: "j0", key: "k-j0", execution: "j0/2@2.1", ...said }]),
      milestone(9000, "drained"),
    ]);
    for (const events of again) expect(classes(events)).toEqual([]);
  });

  test("when looking for stuck workers, a job without a recorded delivery counts as available only after the visibility timeout", () => {
    const never = (endMs: number) => classes([ready(0, 1), ...jobs(100), milestone(endMs, "gave-up")]);
    expect(never(1650)).toEqual([]);
    expect(never(1750)).toContain("wedged worker");
  });

  test("when looking for stuck workers, a call that never returns keeps its concurrency slot occupied", () => {
    const stuck = [event([110, "deliver", "ok", { worker: 1, job: "j0", key: "k-j0", execution: "j0/1@1.1" }])];
    const pending = attempt(1, [111], { job: "j0", key: "k-j0" });
    expect(classes([ready(0, 1), ...jobs(100, 101), ...stuck, ...pending, milestone(9000, "gave-up")])).toEqual([]);
  });
});
