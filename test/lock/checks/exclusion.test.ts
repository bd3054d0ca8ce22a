import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { reconstructKeyStates } from "../../../harness/history/keys.ts";
import type { TraceEvent } from "../../../harness/history/trace-events.ts";
import { blind, checkNamed, command, event, execution, fault, keyspace, ready, runOf, worker } from "./hand-written.ts";

const exclusion = checkNamed("exclusion", "mutual exclusion");

const found = (events: HistoryEvent[], plan = {}) => exclusion.check(runOf(events, plan));
const classes = (events: HistoryEvent[], plan = {}) => found(events, plan).map((finding) => finding.class);

describe("overlapping lock holders", () => {
  test("two holders with valid leases are a violation, with both grants and the first release as evidence", () => {
    const [finding, ...more] = found([
      ...execution({ worker: 1, acquire: [0, 10], release: [500, 510] }),
      ...execution({ worker: 2, attempt: 2, acquire: [90, 100], release: [300, 310] }),
    ]);
    expect(more).toEqual([]);
    expect(finding).toMatchObject({ check: "exclusion", class: "broken promise", arm: "set-nx", count: 1 });
    expect(finding?.message).toContain("worker 1 and worker 2 both held k1 for 200 ms");
    expect(finding?.evidence.map(({ op, phase, worker, atNs }) => [op, phase, worker, atNs / 1e6])).toEqual([
      ["acquire", "invoke", 1, 0],
      ["acquire", "ok", 1, 10],
      ["acquire", "ok", 2, 100],
      ["release", "invoke", 2, 300],
    ]);
    expect(finding?.evidence.every(({ note }) => note)).toBe(true);
  });

  test("a mutual exclusion finding shows the traced Redis commands that let the second worker in", () => {
    const [finding] = found([
      ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] }),
      ...execution({ worker: 2, attempt: 2, acquire: [90, 100, { token: "t2" }], release: [300, 310] }),
      command(5, "SET k1 t1 NX PX 1000"),
      command(60, "DEL k1", { by: "10.0.0.9:1" }),
      command(95, "SET k1 t2 NX PX 1000"),
    ]);
    const commands = finding?.evidence.flatMap(({ detail, note }) => (detail ? [[detail.command, note]] : []));
    expect(commands).toEqual([
      ["SET", undefined],
      ["DEL", "worker 1's key is deleted"],
      ["SET", "this gives the key to worker 2"],
    ]);
  });

  test("acquiring a lock exactly when its holder calls release does not violate mutual exclusion, but a nanosecond earlier does", () => {
    const first = execution({ worker: 1, acquire: [0, 10], release: [500, 510] });
    expect(classes([...first, ...execution({ worker: 2, acquire: [400, 500], release: [600, 610] })])).toEqual([]);
    expect(classes([...first, ...execution({ worker: 2, acquire: [400, 499.999999], release: [600] })])).toEqual([
      "broken promise",
    ]);
  });

  test("a worker stops counting as the lock's holder when it calls release, however slow its reply is", () => {
    const slow = execution({ worker: 1, acquire: [0, 10], release: [100, 900] });
    expect(classes([...slow, ...execution({ worker: 2, acquire: [110, 120], release: [130] })])).toEqual([]);
  });

  test("different keys, and refused or indeterminate acquires, do not violate mutual exclusion", () => {
    const holds = execution({ worker: 1, acquire: [0, 10], release: [500] });
    const other = execution({ worker: 2, key: "k2", acquire: [0, 10], release: [500] });
    const timedOut = execution({ worker: 3, attempt: 3, acquire: [20, 120, { outcome: "indeterminate" }] });
    const unknown = timedOut.map((event): HistoryEvent => (event.phase === "ok" ? { ...event, phase: "info" } : event));
    const refused = timedOut.map((event): HistoryEvent => (event.phase === "ok" ? { ...event, phase: "fail" } : event));
    expect(classes([...holds, ...other, ...unknown, ...refused])).toEqual([]);
  });

  test("two jobs that hold one lock in the same process violate mutual exclusion too", () => {
    const [finding] = found([
      ...execution({ worker: 1, attempt: 1, acquire: [0, 10], release: [500] }),
      ...execution({ worker: 1, attempt: 2, acquire: [90, 100], release: [300] }),
    ]);
    expect(finding?.class).toBe("broken promise");
    expect(finding?.message).toContain("2 jobs of worker 1 both held k1");
  });

  test("concurrent jobs in the no-lock baseline are not reported as a mutual exclusion violation", () => {
    const events = [
      ...execution({ worker: 1, acquire: [0, 10], release: [500] }),
      ...execution({ worker: 2, attempt: 2, acquire: [90, 100], release: [300] }),
    ];
    expect(exclusion.check(runOf(events, {}, "none"))).toEqual([]);
  });

  test("each simultaneous lock holder beyond the first counts as one mutual exclusion violation", () => {
    const [finding] = found([
      ...execution({ worker: 1, attempt: 1, acquire: [0, 10], release: [900] }),
      ...execution({ worker: 2, attempt: 2, acquire: [90, 100], release: [200] }),
      ...execution({ worker: 3, attempt: 3, acquire: [140, 150], release: [800] }),
    ]);
    expect(finding?.count).toBe(2);
  });
});

test("a lock renewal that an injected worker pause delayed is not blamed on a busy machine", () => {
  const stop = { name: "worker-stop", target: "worker:1" };
  const history = runOf([
    worker(0, "ready", { worker: 1, detail: { capabilities: { renewal: "auto", nodes: 1 } } }),
    ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], lost: 1_150 }),
    ...execution({ worker: 2, attempt: 2, acquire: [1_060, 1_070, { token: "t2" }], release: [1_300, 1_310] }),
    command(5, "SET k1 t1 NX PX 1000"),
    command(1_065, "SET k1 t2 NX PX 1000"),
    command(1_100, "EVALSHA renew 1 k1 t1"),
    fault(100, "inject", stop),
    fault(1_095, "heal", stop),
    event([1_098, "sample", "info", { worker: 1, incarnation: 1, detail: { loopDelayMaxMs: 1_000 } }]),
  ]);
  expect(exclusion.doubts?.(history)).toEqual([]);
  expect(exclusion.check(history)).toMatchObject([{ class: "expired hold" }]);
});

test("on a busy machine, a resumed worker is allowed more time to learn that it lost its lock during a pause", () => {
  const stop = { name: "worker-stop", target: "worker:1" };
  const history = (waitMs: number) =>
    runOf([
      worker(0, "ready", { worker: 1, detail: { capabilities: { renewal: "auto", nodes: 1 } } }),
      ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], lost: 2_190 }),
      ...execution({ worker: 2, attempt: 2, acquire: [2_110, 2_150, { token: "t2" }], release: [2_300, 2_310] }),
      command(5, "SET k1 t1 NX PX 1000"),
      command(2_120, "SET k1 t2 NX PX 1000"),
      fault(100, "inject", stop),
      fault(2_000, "heal", stop),
      ...[1, 2].map((number) =>
        event([2_500, "sample", "info", { worker: number, incarnation: 1, detail: { loopDelayMaxMs: waitMs } }]),
      ),
    ]);
  expect(exclusion.check(history(60))).toMatchObject([{ class: "expired hold" }]);
  expect(exclusion.check(history(5))).toMatchObject([{ class: "broken promise" }]);
});

test("a renewal delayed by a busy machine is inconclusive, not a violation", () => {
  const sample = (atMs: number, loopDelayMaxMs: number) =>
    event([atMs, "sample", "info", { worker: 1, incarnation: 1, detail: { loopDelayMaxMs } }]);
  const history = (delayMs: number, renewedAtMs: number) =>
    runOf([
      worker(0, "ready", { worker: 1, detail: { capabilities: { renewal: "auto", nodes: 1 } } }),
      ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], lost: 1_150 }),
      ...execution({ worker: 2, attempt: 2, acquire: [1_060, 1_070, { token: "t2" }], release: [1_300, 1_310] }),
      command(5, "SET k1 t1 NX PX 1000"),
      command(1_065, "SET k1 t2 NX PX 1000"),
      command(renewedAtMs, "EVALSHA renew 1 k1 t1"),
      sample(900, delayMs),
    ]);
  expect(exclusion.check(history(200, 1_100))).toEqual([]);
  expect(exclusion.doubts?.(history(200, 1_100))).toEqual([
    "The machine was too busy: worker 1 and worker 2 both held k1 for 80 ms, and worker 1 had to wait up to 200 ms for a CPU when its lock was due for renewal.",
  ]);
  // In these histories, the wait for a CPU is too short to explain the late renewal.
  for (const lock of [history(20, 1_100), history(50, 1_400)]) {
    expect(exclusion.check(lock)).toMatchObject([{ class: "broken promise" }]);
    expect(exclusion.doubts?.(lock)).toEqual([]);
  }
});

test("a crash after a failed renewal is inconclusive if the machine was busy", () => {
  const history = (loopDelayMaxMs: number) =>
    runOf([
      ready(0, 1, { renewal: "auto", nodes: 1 }),
      ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }] }),
      ...execution({ worker: 2, attempt: 2, acquire: [1_040, 1_050, { token: "t2" }], release: [1_300, 1_310] }),
      command(5, "SET k1 t1 NX PX 1000"),
      command(1_045, "SET k1 t2 NX PX 1000"),
      event([
        1_200,
        "sample",
        "info",
        { worker: 1, incarnation: 1, detail: { unhandled: "TRYAGAIN", loopDelayMaxMs } },
      ]),
      worker(1_500, "crashed", { worker: 1 }),
    ]);
  expect(exclusion.check(history(280))).toEqual([]);
  expect(exclusion.doubts?.(history(280))).toHaveLength(1);
  expect(exclusion.check(history(20))).toMatchObject([{ class: "broken promise" }]);
});

test("the mutual exclusion check uses the TTL that a lock chose itself as its lease, but at most the requested TTL", () => {
  const two = (leaseMs: number, grantedMs: number) => [
    ready(0, 1, { lease: "own", tellsLoss: false }),
    ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [1_500, 1_501] }),
    ...execution({ worker: 2, acquire: [grantedMs - 10, grantedMs, { token: "t2" }], release: [1_300, 1_301] }),
    command(5, `SET k1 t1 NX PX ${leaseMs}`),
    command(grantedMs - 5, "SET k1 t2 NX PX 1400"),
  ];
  expect(classes(two(800, 850))).toEqual(["expired hold"]);
  expect(classes(two(900, 850))).toEqual(["broken promise"]);
  expect(classes(two(1_400, 1_110))).toEqual(["expired hold"]);
});

test("a lock that sends its renewal only after the key has expired is blamed for the second holder that this lets in", () => {
  const history = (more: HistoryEvent[]) => [
    ready(0, 1, { lease: "own", tellsLoss: false }),
    ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [2_500, 2_501] }),
    ...execution({ worker: 2, acquire: [1_300, 1_310, { token: "t2" }], release: [1_400, 1_401] }),
    command(5, "SET k1 t1 NX PX 1000"),
    keyspace(1_006, "expired"),
    command(1_305, "SET k1 t2 NX PX 1000"),
    ...more,
  ];
  expect(classes(history([]))).toEqual(["expired hold"]);
  const releaseAt = (atMs) => command(atMs, "EVAL release 1 k1 t1");
  expect(classes(history([command(1_010, "EVAL renew 1 k1 t1 1000"), releaseAt(2_500.5)]))).toEqual(["broken promise"]);
  // A lock that abandons its job when the lease expires has not promised to renew.
  expect(classes(history([releaseAt(1_010)]))).toEqual(["expired hold"]);
});

test("two simultaneous lock holders are tolerated if the first is told within a few milliseconds that it lost the lock", () => {
  const history = (lostMs: number) => [
    ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], lost: lostMs }),
    ...execution({ worker: 2, acquire: [500, 510, { token: "t2" }], release: [700] }),
  ];
  expect(classes(history(530))).toEqual([]);
  expect(classes(history(560))).toEqual(["broken promise"]);
});

test("a simulated process holds its lock until the exact time of its crash", () => {
  const history = (simulated: boolean) => [
    worker(0, "ready", { worker: 1, detail: { simulated, capabilities: { renewal: "none", nodes: 1 } } }),
    ...execution({ worker: 1, acquire: [1, 10] }),
    ...execution({ worker: 2, acquire: [300, 310], release: [400, 401] }),
    worker(500, "crashed", { worker: 1 }),
  ];
  expect(classes(history(true))).toEqual(["broken promise"]);
  expect(classes(history(false))).toEqual([]);
});

test("a late release that deletes the key of another job in the same worker is no early release", () => {
  const findings = found([
    ...execution({ worker: 1, job: "j1", acquire: [0, 10, { token: "t1" }], release: [1500, 1510] }),
    ...execution({ worker: 1, job: "j2", acquire: [1300, 1310, { token: "t2" }], release: [1900, 1910] }),
    ...execution({ worker: 1, job: "j3", acquire: [1600, 1610, { token: "t3" }], release: [1700, 1710] }),
    command(5, "SET k1 t1 NX PX 1000"),
    command(1305, "SET k1 t2 NX PX 1000"),
    command(1505, "DEL k1", { by: "lua", scriptArgs: ["t2"] }),
    command(1605, "SET k1 t3 NX PX 1000"),
  ]);
  expect(findings.filter((one) => one.class !== "expired hold")).toMatchObject([
    { class: "broken promise", message: expect.stringContaining("the late release of job j1 in the same worker") },
  ]);
});

describe("an overlap after an expired lease", () => {
  const overrun = execution({ worker: 1, acquire: [0, 10], release: [1500] });

  test("without validUntil, a lease ends one TTL after the acquire call, less 1 ms for rounding", () => {
    expect(classes([...overrun, ...execution({ worker: 2, acquire: [990, 999], release: [1100] })])).toEqual([
      "expired hold",
    ]);
    expect(classes([...overrun, ...execution({ worker: 2, acquire: [990, 998.999999], release: [1100] })])).toEqual([
      "broken promise",
    ]);
  });

  test("a successful extend call moves the end of the lock's lease to one TTL after that call began", () => {
    const extended = execution({ worker: 1, acquire: [0, 10], extend: [[800, 850]], release: [2500] });
    expect(classes([...extended, ...execution({ worker: 2, acquire: [1700, 1798], release: [1900] })])).toEqual([
      "broken promise",
    ]);
    expect(classes([...extended, ...execution({ worker: 2, acquire: [1700, 1801], release: [1900] })])).toEqual([
      "expired hold",
    ]);
  });

  test("an extend that failed, or returned after a second worker got the lock, does not move the lease's end", () => {
    const failed = execution({ worker: 1, acquire: [0, 10], extend: [[800, 850]], release: [2500] }).map(
      (event): HistoryEvent => (event.op === "extend" && event.phase === "ok" ? { ...event, phase: "fail" } : event),
    );
    const late = execution({ worker: 1, acquire: [0, 10], extend: [[800, 1300]], release: [2500] });
    const other = execution({ worker: 2, acquire: [1100, 1200], release: [1900] });
    expect(classes([...failed, ...other])).toEqual(["expired hold"]);
    expect(classes([...late, ...other])).toEqual(["expired hold"]);
  });

  test("validUntil is converted to the monotonic clock when acquire returns, regardless of later clock jumps", () => {
    // Worker 1's clock is off by an hour, and has a resolution of 1 ms. Its library promises 400 ms from when acquire
    // returns.
    const claims = { wallMs: 3_600_000, validUntilMs: 3_600_400 };
    const holder = execution({ worker: 1, acquire: [0, 10, claims], release: [900] });
    expect(classes([...holder, ...execution({ worker: 2, acquire: [300, 408], release: [500] })])).toEqual([
      "broken promise",
    ]);
    expect(classes([...holder, ...execution({ worker: 2, acquire: [300, 409], release: [500] })])).toEqual([
      "expired hold",
    ]);
  });

  test("of two simultaneous holders, one whose acquire returned after its own lease had ended counts as the expired one", () => {
    const [finding] = found([
      ...execution({ worker: 1, acquire: [0, 1400], release: [1800] }),
      ...execution({ worker: 2, attempt: 2, acquire: [1100, 1150], release: [1700] }),
    ]);
    expect(finding?.class).toBe("expired hold");
    expect(finding?.message).toContain("worker 1's lease had expired 400 ms earlier");
  });

  test("a self-renewing lock is not blamed for a second holder if its worker was paused and could not renew", () => {
    const ready = worker(0, "ready", { worker: 1, detail: { capabilities: { renewal: "auto" } } });
    const first = execution({ worker: 1, acquire: [0, 10], release: [3000] });
    const second = (grantedMs: number) => execution({ worker: 2, acquire: [1200, grantedMs], release: [4000] });
    const still = (target: string, fromMs: number) => [
      fault(fromMs, "inject", { name: "worker-stop", target }),
      fault(2500, "heal", { name: "worker-stop", target }),
    ];
    const [finding] = found([ready, ...first, ...second(1300), ...still("worker:1", 100)]);
    expect(finding).toMatchObject({ class: "expired hold" });
    expect(finding?.message).toContain("worker-stop had begun 1.2 s earlier, and worker 1 could not renew its lease");
    expect(classes([ready, ...first, ...second(1300), ...still("worker:2", 100)])).toEqual(["broken promise"]);
    // Worker 1 acquires during an earlier, overlapping pause. This can happen if the end of a third pause resumed its
    // process.
    const earlier = { id: "f0", name: "worker-stop", target: "worker:1" };
    const overlapping = [fault(1, "inject", earlier), fault(2400, "heal", earlier), ...still("worker:1", 100)];
    expect(classes([ready, ...first, ...second(1300), ...overlapping])).toEqual(["expired hold"]);
    // Worker 1 resumed well before the second grant, and was not told that it had lost the lock.
    expect(classes([ready, ...first, ...second(2700), ...still("worker:1", 100)])).toEqual(["broken promise"]);
  });

  test("a withLock-style lock is not blamed for a second holder if Redis was paused until the lease expired", () => {
    const said = (tellsLoss: boolean) => worker(0, "ready", { worker: 1, detail: { capabilities: { tellsLoss } } });
    const held = [
      ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [3000] }),
      ...execution({ worker: 2, acquire: [1200, 1510, { token: "t2" }], release: [4000] }),
      command(5, "SET k1 t1 NX PX 1000"),
      command(300, "PEXPIRE k1 1000"),
      command(1505, "SET k1 t2 NX PX 1000"),
    ];
    const paused = (untilMs: number) => [
      fault(400, "inject", { name: "redis-pause", target: "node:1" }),
      fault(untilMs, "heal", { name: "redis-pause", target: "node:1" }),
      keyspace(1502, "expired"),
    ];
    const [finding] = found([said(false), ...held, ...paused(1500)]);
    expect(finding).toMatchObject({ class: "expired hold" });
    expect(finding?.message).toContain("redis-pause had begun 1.11 s earlier, and worker 1 could not renew its lease");
    expect(found([said(true), ...held, ...paused(1500)])).toMatchObject([{ class: "broken promise" }]);
    expect(found([said(false), ...held, ...paused(600)])).toMatchObject([{ class: "broken promise" }]);
  });

  test("two holders are still a violation after a single failed renewal, or after a network fault if the lock monitors its lease", () => {
    const overlap = (params: Record<string, number>, watchesLease = false) => [
      ready(0, 1, { tellsLoss: false }),
      ...execution({ worker: 1, acquire: [0, 10, { token: "t1", detail: { watchesLease } }], release: [3000] }),
      ...execution({ worker: 2, acquire: [1200, 1510, { token: "t2" }], release: [4000] }),
      command(5, "SET k1 t1 NX PX 1000"),
      command(300, "PEXPIRE k1 1000"),
      keyspace(1302, "expired"),
      command(1505, "SET k1 t2 NX PX 1000"),
      fault(200, "inject", { name: "error-reply", target: "client:1", params }),
      fault(2900, "heal", { name: "error-reply", target: "client:1", params }),
    ];
    const refusesAll = { name: "lose-request", target: "client:1" };
    const cutOff = (watches: boolean) => [
      ...overlap({}, watches).filter(({ op }) => op !== "fault"),
      fault(350, "inject", refusesAll),
      fault(2900, "heal", refusesAll),
    ];
    expect(classes(overlap({ nth: 2 }))).toEqual(["broken promise"]);
    expect(classes(cutOff(false))).toEqual(["expired hold"]);
    expect(classes(cutOff(true))).toEqual(["broken promise"]);
  });

  test("a self-renewing lock counts as held and valid until its lost-lock signal", () => {
    const ready = worker(0, "ready", { worker: 1, detail: { capabilities: { renewal: "auto" } } });
    const other = execution({ worker: 2, acquire: [1900, 2000], release: [2100] });
    const told = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [2500] });
    // The lost-lock signal comes from the library, so it carries a token but no execution id.
    told.push(event([1950, "lost", "info", { worker: 1, incarnation: 1, key: "k1", token: "t1" }]));
    const untold = execution({ worker: 1, acquire: [0, 10], release: [2500] });
    expect(classes([ready, ...told, ...other])).toEqual([]);
    expect(classes([ready, ...untold, ...other])).toEqual(["broken promise"]);
  });
});

describe("an overlap after Redis lost the key", () => {
  const pair = [
    ...execution({ worker: 1, acquire: [0, 10], release: [500] }),
    ...execution({ worker: 2, attempt: 2, acquire: [290, 300], release: [400] }),
  ];

  test.each([
    ["redis-clock", "server clock step"],
    ["redis-kill", "restart without data"],
    ["redis-failover", "failover"],
    ["redis-flush", "flush"],
    ["redis-eviction", "eviction"],
    ["redis-power-loss", "power loss"],
    ["failover", "failover"],
  ])("the fault %s between two holders' acquires is named as the reason that both held the lock: %s", (name, label) => {
    const [finding] = found([...pair, fault(100, "inject", { name, target: "node:1", lasts: false })]);
    expect(finding).toMatchObject({ class: "broken assumption" });
    expect(finding?.message).toContain(label);
    expect(finding?.evidence.some(({ op }) => op === "fault")).toBe(true);
  });

  test.each(["redis-kill", "redis-restart"])(
    "two simultaneous holders are still a violation after a %s that keeps the keys",
    (name) => {
      const kept = fault(100, "inject", { name, target: "node:1", params: { emptied: "no" }, lasts: false });
      expect(classes([...pair, kept])).toEqual(["broken promise"]);
    },
  );

  test("the mutual exclusion check judges a fault with an unknown name by its declared effects", () => {
    const unheard = { name: "disk-swap", target: "node:1", lasts: false, effects: { takesKeys: "amnesia" } };
    expect(classes([...pair, fault(100, "inject", unheard)])).toEqual(["broken assumption"]);
  });

  test("a Redis flush before the first acquire, or after the second, does not explain two simultaneous holders", () => {
    for (const atMs of [-5, 301]) {
      const flush = fault(atMs, "inject", { name: "redis-flush", target: "node:1", lasts: false });
      expect(classes([...pair, flush])).toEqual(["broken promise"]);
    }
  });

  test("a flush that was sent before the first acquire, but completed after it, explains two simultaneous lock holders", () => {
    const flush = { name: "redis-flush", target: "node:1", lasts: false };
    expect(classes([...pair, fault(-5, "inject", { ...flush, doneAtNs: 50e6 })])).toEqual(["broken assumption"]);
    expect(classes([...pair, fault(-5, "inject", { ...flush, doneAtNs: -1e6 })])).toEqual(["broken promise"]);
  });

  describe("with five servers", () => {
    const taking = (atMs: number, token: string, nodes: number[]) =>
      nodes.map((node) => command(atMs, `SET k1 ${token} PX 1000`, { node, by: `127.0.0.1:${atMs}` }));
    const held = (first: number[], second: number[]) => [
      ready(0, 1, { nodes: 5 }),
      ...execution({ worker: 1, acquire: [0, 10, { token: "token-one" }], release: [500] }),
      ...execution({ worker: 2, attempt: 2, acquire: [290, 300, { token: "token-two" }], release: [400] }),
      ...taking(5, "token-one", first),
      ...taking(295, "token-two", second),
    ];
    const planned = (node: number) =>
      fault(100, "inject", { id: `f${node}`, name: "redis-flush", target: `node:${node}`, lasts: false });
    const unplanned = (node: number) => command(100, "FLUSHALL", { node });
    const ALL = [1, 2, 3, 4, 5];

    test.each([planned, unplanned])(
      "a key lost on one server explains two holders of a quorum lock only if the second majority needed that server (%#)",
      (flush) => {
        const split = held([1, 2, 3], [3, 4, 5]);
        expect(classes([...split, flush(3)])).toEqual(["broken assumption"]);
        expect(classes([...split, flush(1)])).toEqual(["broken promise"]);
        expect(classes([...split, flush(5)])).toEqual(["broken promise"]);
        expect(classes([...held(ALL, ALL), flush(4), flush(5)])).toEqual(["broken promise"]);
        expect(classes([...held(ALL, ALL), flush(1), flush(2), flush(3)])).toEqual(["broken assumption"]);
      },
    );

    test("data loss on a server can explain two holders of a quorum lock if the command trace may have missed a key there", () => {
      expect(classes([...held([], []), planned(3)])).toEqual(["broken assumption"]);
      expect(classes([...held([1, 2, 4], [3, 4, 5]), blind(50, 50, 3), planned(3)])).toEqual(["broken assumption"]);
    });
  });

  test("a worker pause is not mistaken for Redis losing the lock's key", () => {
    const stop = { name: "worker-stop", target: "worker:1" };
    expect(classes([...pair, fault(100, "inject", stop), fault(200, "heal", stop)])).toEqual(["broken promise"]);
  });

  test("an expired lease takes precedence over a server fault as the cause of two simultaneous lock holders", () => {
    const flush = fault(100, "inject", { name: "redis-flush", target: "node:1", lasts: false });
    const overrun = execution({ worker: 1, acquire: [0, 10], release: [1500] });
    const other = execution({ worker: 2, attempt: 2, acquire: [1100, 1200], release: [1300] });
    expect(classes([...overrun, ...other, flush])).toEqual(["expired hold"]);
  });
});

describe("an overlap caused by a worker's clock", () => {
  const clock = (target: string, params = {}) => ({ name: "worker-clock", target, params });
  const start = 1_767_225_600_000;
  const pair = (first: Partial<HistoryEvent> = {}, second: Partial<HistoryEvent> = {}) => [
    ...execution({ worker: 1, acquire: [0, 10, { token: "t1", ...first }], release: [500] }),
    ...execution({ worker: 2, attempt: 2, acquire: [290, 300, { token: "t2", ...second }], release: [400] }),
  ];

  test("a clock jump is not blamed for two simultaneous holders if the lock does not use that clock", () => {
    const steps = [
      fault(100, "inject", clock("worker:1", { step: -5_000 })),
      fault(200, "heal", clock("worker:1")),
      fault(100, "inject", { ...clock("worker:2", { step: 60_000 }), id: "f2" }),
    ];
    expect(classes([...pair(), ...steps])).toEqual(["broken promise"]);
    // Many locks put a timestamp in their tokens. That alone does not make the worker's clock the cause.
    const made = { token: `${start}:a`, wallMs: start };
    expect(classes([...pair(made, { wallMs: start + 60_290 }), ...steps])).toEqual(["broken promise"]);
  });

  test("two lock holders are blamed on the clock if the first computed its expiry time from a clock that jumped back during acquire", () => {
    const other = execution({ worker: 2, attempt: 2, acquire: [1_100, 1_200], release: [1_300] });
    const reckoned = { wallMs: start - 5_000, validUntilMs: start + 1_000 };
    const first = execution({ worker: 1, acquire: [0, 10, reckoned], release: [1_500] });
    const [finding] = found([...first, ...other, fault(5, "inject", clock("worker:1", { step: -5_000 }))]);
    expect(finding).toMatchObject({ class: "worker's clock" });
    expect(finding?.diagnosis?.fix).toContain("monotonic clock");
  });

  test("a job that outlives its lease is not blamed on a clock jump", () => {
    const other = execution({ worker: 2, attempt: 2, acquire: [1_100, 1_200], release: [1_300] });
    const first = execution({ worker: 1, acquire: [0, 10, { wallMs: 0, validUntilMs: 990 }], release: [1_500] });
    const back = fault(500, "inject", clock("worker:1", { step: -5_000 }));
    expect(classes([...first, ...other, back])).toEqual(["expired hold"]);
  });

  test("two lock holders are blamed on the lock's use of the wall clock if its renewals stopped when that clock jumped", () => {
    const renewing = worker(0, "ready", { worker: 1, detail: { capabilities: { renewal: "auto" } } });
    const renewals = (untilMs: number) => {
      const at = [200, 400, 600].filter((ms) => ms <= untilMs);
      return [
        command(5, "SET k1 t1 NX PX 500"),
        ...at.map((ms) => command(ms, "PEXPIRE k1 500", { by: "lua", scriptArgs: ["t1"] })),
        keyspace((at.at(-1) ?? 5) + 501, "expired"),
      ];
    };
    const first = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [2_000] });
    const other = execution({ worker: 2, attempt: 2, acquire: [1_300, 1_310, { token: "t2" }], release: [1_500] });
    const events = [renewing, ...first, ...other, ...renewals(600)];
    const back = (atMs: number) => fault(atMs, "inject", clock("worker:1", { step: -5_000 }));
    const [finding] = found([...events, back(700)]);
    expect(finding).toMatchObject({ class: "worker's clock" });
    expect(finding?.message).toContain("did not renew its key after its wall clock had jumped");
    expect(classes(events)).toEqual(["broken promise"]);
    // The lock still renewed after this earlier clock jump, so the jump is not the cause.
    expect(classes([...events, back(500)])).toEqual(["broken promise"]);
  });
});

describe("when a worker stops holding its lock", () => {
  const next = execution({ worker: 2, attempt: 2, acquire: [390, 400], release: [500] });

  const kill = fault(300, "inject", { name: "worker-kill", target: "worker:1" });

  test("a worker stops counting as a lock holder when a kill fault is injected, even if it recorded later events", () => {
    const died = worker(450, "killed", { worker: 1 });
    const holder = execution({ worker: 1, acquire: [0, 10], effect: [350] });
    expect(classes([...holder, kill, died, ...next])).toEqual([]);
    const late = execution({ worker: 1, acquire: [0, 10], effect: [350], release: [430] });
    expect(classes([...late, kill, died, ...next])).toEqual([]);
    expect(classes([...late, died, ...next])).toEqual(["broken promise"]);
  });

  test("a forcibly terminated worker stops counting as a lock holder at its last recorded event", () => {
    const died = worker(450, "killed", { worker: 1 });
    expect(classes([...execution({ worker: 1, acquire: [0, 10], effect: [399] }), died, ...next])).toEqual([]);
    expect(classes([...execution({ worker: 1, acquire: [0, 10], effect: [401] }), died, ...next])).toEqual([
      "broken promise",
    ]);
  });

  test("a crashed worker stops counting as a lock holder at its last recorded event", () => {
    const crash = worker(600, "crashed", { worker: 1 });
    expect(classes([...execution({ worker: 1, acquire: [0, 10], effect: [350] }), crash, ...next])).toEqual([]);
    expect(classes([...execution({ worker: 1, acquire: [0, 10], effect: [401] }), crash, ...next])).toEqual([
      "broken promise",
    ]);
  });

  test("a job that gave up on its acknowledgement no longer counts as a lock holder, although it never released", () => {
    const gaveUp = execution({ worker: 1, acquire: [0, 10], ack: [100], ackUnknown: 1000 });
    expect(classes([...gaveUp, ...execution({ worker: 2, acquire: [1090, 1100], release: [1200] })])).toEqual([]);
  });

  test("a paused worker counts as a holder throughout its pause", () => {
    const stop = { name: "worker-stop", target: "worker:1" };
    const stopped = execution({ worker: 1, acquire: [0, 10], effect: [1600, 1601], release: [1610] });
    const other = execution({ worker: 2, attempt: 2, acquire: [1090, 1100], release: [1300] });
    expect(classes([...stopped, fault(20, "inject", stop), fault(1520, "heal", stop), ...other])).toEqual([
      "expired hold",
    ]);
  });

  test("a worker that never releases its lock counts as the holder until the round ends", () => {
    expect(classes([...execution({ worker: 1, acquire: [0, 10] }), ...next])).toEqual(["broken promise"]);
  });
});

test("a Lua script is diagnosed as trusting a worker's clock if it gets the time from the worker, but not if it asks Redis", () => {
  const start = 1_767_225_600_000;
  const history = (givesTime: boolean) => {
    const inScript = (atMs: number, text: string, clockMs = atMs) =>
      command(atMs, text, {
        by: "lua",
        serverMs: start + atMs,
        worker: atMs < 100 ? 1 : 2,
        scriptArgs: ["k1", "1000", "1", ...(givesTime ? [String(start + clockMs)] : [])],
      });
    // With a withLock-style lock, the tokens in the history are not the ones that the lock writes to Redis.
    return [
      ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500] }),
      ...execution({ worker: 2, attempt: 2, acquire: [290, 300, { token: "t2" }], release: [400] }),
      fault(0, "inject", { name: "worker-clock", target: "worker:2", params: { offset: 60_000 } }),
      inScript(5, `ZADD k1 NX ${start + 1_005} holder-one`),
      inScript(295, `ZREMRANGEBYSCORE k1 -inf ${start + 60_295}`, 60_295),
      inScript(295, `ZADD k1 NX ${start + 61_295} holder-two`, 60_295),
    ];
  };
  expect(classes(history(true))).toEqual(["worker's clock"]);
  expect(classes(history(false))).toEqual(["broken promise"]);
});

test("an early release is not misdiagnosed as a clock problem just because the owner token contains a timestamp", () => {
  const token = "1767225600005:one";
  const history = [
    ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500] }),
    ...execution({ worker: 2, attempt: 2, acquire: [290, 300, { token: "t2" }], release: [400] }),
    fault(0, "inject", { name: "worker-clock", target: "worker:1", params: { offset: 60_000 } }),
    command(5, `SET k1 ${token} NX PX 1000`, { worker: 1 }),
    command(20, `DELEX k1 IFEQ ${token}`, { worker: 1 }),
    command(295, "SET k1 1767225600295:two NX PX 1000", { worker: 2 }),
  ];
  expect(classes(history)).toEqual(["released early"]);
});

test("a mutual exclusion finding's message names the commands that moved the key between workers", () => {
  const [finding] = found([
    ...execution({ worker: 1, acquire: [0, 10, { token: "token-one" }], release: [500] }),
    ...execution({ worker: 2, attempt: 2, acquire: [290, 300, { token: "token-two" }], release: [400] }),
    command(5, "SET k1 token-one NX PX 1000", { by: "127.0.0.1:1" }),
    command(280, "DEL k1", { by: "127.0.0.1:2" }),
    command(295, "SET k1 token-two NX PX 1000", { by: "127.0.0.1:2" }),
  ]);
  expect(finding?.message).toContain("DEL k1 from worker 2 had deleted worker 1's key.");
});

test.for([
  { name: "an eviction", loss: keyspace(280, "evicted") },
  { name: "an eviction", loss: keyspace(20, "evicted") },
  { name: "a flush", loss: command(280, "FLUSHALL") },
])("$name explains two simultaneous lock holders even if no injected fault caused it", ({ name, loss }) => {
  const [finding] = found([
    ...execution({ worker: 1, acquire: [0, 10, { token: "token-one" }], release: [500] }),
    ...execution({ worker: 2, attempt: 2, acquire: [290, 300, { token: "token-two" }], release: [400] }),
    command(5, "SET k1 token-one NX PX 1000"),
    loss,
    command(295, "SET k1 token-two NX PX 1000"),
  ]);
  expect(finding).toMatchObject({ class: "broken assumption", message: expect.stringContaining(name) });
});

test("another worker's takeover command is not mistaken for the expired holder's renewal, although it contains that holder's token", () => {
  const events = [
    ...execution({ worker: 1, acquire: [0, 10, { token: "token-one" }], release: [1500] }),
    ...execution({ worker: 2, job: "j2", acquire: [1290, 1300, { token: "token-two" }], release: [1900] }),
    command(5, "SET k1 token-one NX PX 1000"),
    keyspace(1010, "expired"),
    command(1295, "EVAL takeover 1 k1 token-one token-two"),
    command(1295, "SET k1 token-two PX 1000", { by: "lua" }),
  ];
  expect(classes(events, { ttlMs: 1000 })).toEqual(["expired hold"]);
});

test("an early release is not reported if the deleted key may have been another worker's", () => {
  // The lock does not write its tokens, and acquires its key in a transaction, so the trace does not show who owns the
  // key.
  const overlap = [
    ...execution({ worker: 1, acquire: [0, 20, { token: "t1" }], release: [500, 505] }),
    command(10, "SET k1 first-value PX 1000"),
    command(30, "DEL k1", { by: "lua", scriptArgs: ["k1", "first-value"] }),
    ...execution({ worker: 2, job: "j2", acquire: [100, 120, { token: "t2" }], release: [300, 305] }),
    command(110, "SET k1 second-value PX 1000", { by: "127.0.0.1:5002" }),
  ];
  const classesOf = (events: HistoryEvent[]) => exclusion.check(runOf(events)).map((finding) => finding.class);
  expect(classesOf(overlap)).toEqual(["released early"]);
  const third = { worker: 3, job: "j3", key: "k1", execution: "j3/1@3.1" };
  const refused = [
    event([0, "acquire", "invoke", third]),
    event([35, "acquire", "fail", { ...third, outcome: "refused" }]),
  ];
  expect(classesOf([...overlap, ...refused])).toEqual(["broken promise"]);
});

test("two jobs that hold a lock together are not diagnosed as sharing an owner token because of a write that the second made while waiting", () => {
  const events = [
    ...execution({ worker: 1, job: "j1", acquire: [0, 30], release: [99] }),
    ...execution({ worker: 1, job: "j2", acquire: [10, 60], release: [99] }),
    command(15, "SADD k1 value-of-second-job"),
    command(50, "SET k1 value-of-second-job PX 1000"),
  ];
  expect(classes(events)).toEqual(["broken promise"]);
});

test("an acquire that returns after its lease has expired does not count as a second valid holder, even for a self-renewing lock", () => {
  const events = [
    ready(0, 1, { renewal: "auto", tellsLoss: false }),
    ...execution({ worker: 1, acquire: [0, 1_200, { token: "t1" }], release: [1_300, 1_301] }),
    ...execution({ worker: 2, job: "j2", acquire: [1_100, 1_110, { token: "t2" }], release: [1_400, 1_401] }),
    command(5, "SET k1 t1 NX PX 1000"),
    command(1_105, "SET k1 t2 NX PX 1000"),
  ];
  expect(found(events, { excusesLimits: true })).toMatchObject([{ class: "expired hold", kind: "limit" }]);
});

const EPOCH_MS = 1_767_225_600_000;
/**
 * Returns the commands of a script that removes old members from a sorted set, and adds one whose score is the time of
 * the call.
 */
const enter = (worker: number, atMs: number, calledMs: number) =>
  [
    `ZREMRANGEBYSCORE k1 -inf ${EPOCH_MS + calledMs - 1_000}`,
    `ZADD k1 ${EPOCH_MS + calledMs} m${calledMs}`,
    "PEXPIRE k1 1000",
  ].map((text) => command(atMs, text, { by: "lua", worker, serverMs: EPOCH_MS + atMs, scriptArgs: [`m${calledMs}`] }));

test("a lock entry in a sorted set counts as expired once its timestamp score is older than the key's TTL", () => {
  const endAt = (atMs: number, clockMs: number) =>
    reconstructKeyStates([...enter(1, 0, 0), ...enter(2, 900, 900), ...enter(3, atMs, clockMs)] as TraceEvent[])
      .entries[0]?.end?.how;
  expect([endAt(1_100, 1_100), endAt(950, 60_000)]).toEqual(["expired", "deleted"]);
});

describe("a lock that timestamps its entry at the acquire call", () => {
  const paused = (untilMs: number) =>
    [0, untilMs].map((atMs) => fault(atMs, atMs ? "heal" : "inject", { name: "redis-pause", target: "node:1" }));
  const kinds = (events: HistoryEvent[]) => found(events, { excusesLimits: true }).map(({ kind }) => kind);

  test("a lock that counts its lease from the acquire call is blamed for a second holder if it waited for the key, but not if a fault delayed the call", () => {
    const events = [
      ...execution({ worker: 1, acquire: [1, 910], release: [1_300, 1_301] }),
      ...execution({ worker: 2, job: "j2", acquire: [1_100, 1_110], release: [1_400, 1_401] }),
      ...enter(1, 905, 1),
      ...enter(2, 1_105, 1_100),
    ];
    expect(kinds([...paused(900), ...events])).toEqual(["limit"]);
    expect(kinds(events)).toEqual(["violation"]);
  });

  test("two jobs of one worker do not get each other's Redis entries attributed to them when their scripts run at the same instant", () => {
    const events = [
      ready(0, 1, { holders: 2 }),
      ...execution({ worker: 1, acquire: [1, 2_010], release: [2_300, 2_301] }),
      ...execution({ worker: 1, job: "j2", acquire: [1_900, 2_010], release: [2_300, 2_301] }),
      ...execution({ worker: 2, job: "j3", acquire: [2_050, 2_060], release: [2_300, 2_301] }),
      ...paused(2_000),
      ...enter(1, 2_005, 1),
      ...enter(1, 2_005.001, 1_900),
      ...enter(2, 2_055, 2_050),
    ];
    expect(kinds(events)).toEqual(["limit"]);
  });
});
