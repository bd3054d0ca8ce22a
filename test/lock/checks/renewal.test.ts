import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { checkNamed, command, event, execution, fault, ready, runOf } from "./hand-written.ts";

const renewal = checkNamed("renewal");

const found = (events: HistoryEvent[], ttlMs = 1_000) =>
  renewal.check(runOf([...awake, ready(0, 1, { renewal: "auto" }), ...events], { ttlMs }));
const classes = (events: HistoryEvent[], ttlMs?: number) => found(events, ttlMs).map((finding) => finding.class);
const awakeFor = (loopDelayMaxMs: number) =>
  Array.from({ length: 9 }, (_, second) =>
    event([1_000 * (second + 1), "sample", "info", { worker: 1, incarnation: 1, detail: { loopDelayMaxMs } }]),
  );
const awake = awakeFor(12);
const from = 2_000;
const hold = (forMs: number, more = {}) =>
  execution({
    worker: 1,
    acquire: [from, from + 5, { token: "t1" }],
    release: [from + forMs, from + forMs + 5],
    ...more,
  });
const set = (ttlMs = 1_000) => command(from + 2, `SET k1 t1 NX PX ${ttlMs}`);
/** Returns a renewal script's call, and the command that the script runs. */
const renew = (afterMs: number, inner: string) => [
  command(from + afterMs, "EVALSHA renew 1 k1 t1"),
  command(from + afterMs + 0.01, inner, { by: "lua", scriptArgs: ["k1", "t1"] }),
];

test("a renewal shortens the lease only if it sets less than the remaining TTL", () => {
  const whole = [333, 666, 999].flatMap((afterMs) => renew(afterMs, "PEXPIRE k1 1000"));
  expect(classes([...hold(1_100), set(), ...whole])).toEqual([]);
  // The lock rounds its TTL of 1.9 s down to whole seconds.
  const rounded = [633, 1_266].flatMap((afterMs) => renew(afterMs, "EXPIRE k1 1"));
  const [finding] = found([...hold(1_500), set(1_900), ...rounded], 1_900);
  expect(finding).toMatchObject({ class: "shortened lease", count: 1 });
  expect(finding?.message).toContain("EXPIRE k1 1 in a script gave the key only 1 s, instead of at least 1.27 s.");
  // A TTL of 0.6 s is rounded down to 0.
  expect(found([...hold(500), set(600), ...renew(200, "EXPIRE k1 0")], 600)[0]?.message).toContain(
    "gave the key no time, which deletes it",
  );
});

test("a shorter TTL is not reported as shortening the lease if it is set at release, before the grant or by another client", () => {
  expect(classes([...hold(500), set(), ...renew(501, "PEXPIRE k1 1")])).toEqual([]);
  expect(classes([...hold(500), set(9_000), command(from + 3, "PEXPIRE k1 1000")])).toEqual([]);
  expect(classes([...hold(500), set(), command(from + 100, "PEXPIRE k1 10", { by: "10.0.0.9:1" })])).toEqual([]);
});

test("a renewal that adds to the remaining TTL is reported as a growing lease", () => {
  const renewed = (ttlsMs: readonly number[]) =>
    classes([...hold(1_300), set(), ...ttlsMs.flatMap((ttlMs, at) => renew(300 * (at + 1), `PEXPIRE k1 ${ttlMs}`))]);
  expect(renewed([1_700, 2_400, 3_100])).toEqual(["growing lease"]);
  // Neither a TTL with jitter, nor a constant renewal TTL that is longer than the initial one, is a growing lease.
  expect(renewed([1_700, 1_500, 2_300])).toEqual([]);
  expect(renewed([3_000, 3_000, 3_000])).toEqual([]);
});

test("a renewal that passes milliseconds to EXPIRE is reported, but other longer TTLs are not", () => {
  expect(classes([...hold(900), set(), ...renew(300, "EXPIRE k1 1000")])).toEqual(["wrong unit"]);
  expect(classes([...hold(900), set(), ...renew(300, "EXPIRE k1 300")])).toEqual([]);
  // After the job, a lock may keep its key for as long as a day, to record that the job is done.
  expect(classes([...hold(900), set(), ...renew(902, "EXPIRE k1 1000")])).toEqual([]);
});

test("a lock's extend() is reported if it sets less than the requested TTL", () => {
  const manual = ready(0, 1, { renewal: "manual" });
  const extending = hold(900, { extend: [[from + 700, from + 710]] });
  const run = (inner: string) =>
    renewal.check(runOf([manual, ...extending, set(1_900), ...renew(705, inner)], { ttlMs: 1_900 })).length;
  expect(run("PEXPIRE k1 1900")).toBe(0);
  expect(run("EXPIRE k1 1")).toBe(1);
});

test("an extend that recreates an expired key is reported", () => {
  const manual = ready(0, 1, { renewal: "manual" });
  const run = (extendedAtMs: number, inner: string) => {
    const at = from + extendedAtMs;
    const extending = hold(2_500, { extend: [[at - 5, at + 5]] });
    return renewal.check(runOf([manual, ...extending, set(), ...renew(extendedAtMs, inner)], { ttlMs: 1_000 }));
  };
  expect(run(2_000, "SET k1 t1 PX 1000")).toMatchObject([{ class: "taken again", count: 1 }]);
  expect(run(500, "SET k1 t1 PX 1000")).toEqual([]);
  expect(run(2_000, "PEXPIRE k1 1000")).toEqual([]);
});

test("an extend that recreates an expired key on several servers is reported", () => {
  const onNodes = (...anew: number[]) => {
    const extending = hold(2_500, { extend: [[from + 1_995, from + 2_005]] });
    const keys = [1, 2, 3].map((node) => command(from + 2, "SET k1 t1 NX PX 1000", { node }));
    const written = anew.map((node) => command(from + 2_000, "SET k1 t1 PX 1000", { node }));
    const three = ready(0, 1, { renewal: "manual", nodes: 3 });
    return renewal.check(runOf([three, ...extending, ...keys, ...written], { ttlMs: 1_000 }));
  };
  expect(onNodes(1, 3)).toMatchObject([{ class: "taken again", count: 1 }]);
});

test("a self-renewing lock's key may expire during a fault if the job is told in time that it lost the lock", () => {
  const stop = { name: "redis-pause", target: "node:1" };
  const paused = [set(), fault(from + 300, "inject", stop), fault(from + 2_000, "heal", stop)];
  expect(classes([...hold(2_500, { lost: from + 990 }), ...paused])).toEqual([]);
  expect(found([...hold(2_500), ...paused])[0]?.message).toContain("without being notified");
});

test("a lock that declares automatic renewal, but never renews or stops, is reported", () => {
  expect(found([...hold(3_000), set()])[0]?.message).toBe(
    "The key for k1 expired on node 1 while worker 1 held it, although the server was available throughout.",
  );
  expect(classes([...hold(3_000), set(), ...renew(333, "PEXPIRE k1 1000")])).toEqual(["ran out"]);
  expect(classes([...hold(990), set()])).toEqual([]);
  expect(renewal.check(runOf([...awake, ready(0, 1), ...hold(3_000), set()]))).toEqual([]);
});

test("a lock that stops renewing without a fault, and then aborts its job, is reported", () => {
  const aborted = (afterMs: number) => [
    ...hold(afterMs + 1, { lost: from + afterMs }),
    set(),
    ...renew(300, "PEXPIRE k1 1000"),
    command(from + afterMs + 4, "DEL k1", { by: "lua", scriptArgs: ["k1", "t1"] }),
  ];
  expect(found(aborted(1_200))).toMatchObject([
    {
      class: "given up",
      message:
        "worker 1 was told that it had lost k1. The lock had sent no renewal for 900 ms, although node 1 was available throughout.",
    },
  ]);
  // In virtual time, the release has the same timestamp as the lost-lock signal.
  const atOnce = aborted(1_200).map((one) => (one.op === "release" ? { ...one, atNs: one.atNs - 1e6 } : one));
  expect(classes(atOnce)).toEqual(["given up"]);
  // The next renewal was not due yet.
  expect(classes(aborted(700))).toEqual([]);
  // The lock did send a renewal, but Redis ran it late.
  expect(classes([...aborted(1_200), ...renew(1_202, "PEXPIRE k1 1000")])).toEqual([]);
  const stop = { name: "redis-pause", target: "node:1" };
  expect(classes([...aborted(1_200), fault(from + 400, "inject", stop), fault(from + 990, "heal", stop)])).toEqual([]);
});

test("a lease that is counted from the acquire call and expires during a Redis pause is not reported as a renewal bug", () => {
  const start = 1_767_225_600_000;
  const sent = (atMs: number, text: string, worker = 1) => command(atMs, text, { worker, serverMs: start + atMs });
  const events = [
    ...execution({ worker: 1, acquire: [from, from + 910], release: [from + 1_200, from + 1_205] }),
    sent(from + 905, `ZADD k1 ${start + from} a`),
    sent(from + 905, "PEXPIRE k1 1000"),
    sent(from + 1_100, `ZREMRANGEBYSCORE k1 -inf ${start + from + 100}`, 2),
    event([
      1,
      "worker",
      "info",
      { worker: 1, outcome: "ready", detail: { simulated: true, capabilities: { renewal: "auto", tellsLoss: false } } },
    ]),
  ];
  const pause = { name: "redis-pause", target: "node:1" };
  const judged = (more: HistoryEvent[]) =>
    renewal.check(runOf([...awake, ...events, ...more], { ttlMs: 1_000 })).map((finding) => finding.class);
  expect(judged([])).toEqual(["ran out"]);
  expect(judged([fault(from, "inject", pause), fault(from + 900, "heal", pause)])).toEqual([]);
});

test("a self-renewing lock whose script recreates its expired key is reported", () => {
  const rival = [
    ...execution({
      worker: 2,
      acquire: [from + 1_200, from + 1_205, { token: "t2" }],
      release: [from + 1_300, from + 1_305],
    }),
    command(from + 1_202, "SET k1 t2 NX PX 1000", { by: 2 }),
    command(from + 1_302, "DEL k1", { by: 2 }),
  ];
  const taken = (events: HistoryEvent[]) =>
    renewal
      .check(runOf([...awake, ready(0, 1, { renewal: "auto", tellsLoss: true }), set(), ...events], { ttlMs: 1_000 }))
      .filter((finding) => finding.class === "taken again");
  const anew = renew(1_500, "SET k1 t1 PX 1000");
  expect(taken([...hold(2_000), ...anew])).toMatchObject([{ kind: "warning" }]);
  expect(taken([...hold(2_000), ...rival, ...anew])).toMatchObject([
    { kind: "violation", message: expect.stringContaining("worker 2 had held the lock in the meantime") },
  ]);
  // There is no finding if the job is told of the loss immediately, or if the renewal writes nothing.
  expect(taken([...hold(2_000, { lost: from + 1_505 }), ...rival, ...anew])).toEqual([]);
  expect(taken([...hold(2_000), ...rival, ...renew(1_500, "GET k1")])).toEqual([]);
});
