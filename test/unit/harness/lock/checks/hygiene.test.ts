import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../../../harness/contracts/history.ts";
import { hygiene } from "../../../../../harness/lock/checks/hygiene.ts";
import { attempt, command, event, execution, fault, ready, runOf, worker } from "./hand-written.ts";

const found = (events: HistoryEvent[]) => hygiene.check(runOf(events));
const classes = (events: HistoryEvent[]) => found(events).map((finding) => finding.class);
const sample = (atMs: number, detail: Record<string, unknown>) =>
  event([atMs, "sample", "info", { worker: 1, incarnation: 1, detail }]);

test("unhandled errors, unplanned exits, and what stays open", () => {
  expect(classes([sample(5, { unhandled: "boom" })])).toEqual(["unhandled error"]);
  expect(classes([sample(5, { leftOpen: ["Timeout", "TCPSocketWrap"] }), sample(6, { leftOpen: [] })])).toEqual([
    "leftovers",
  ]);
  expect(found([sample(5, { closeError: "close boom" })])[0]).toMatchObject({
    class: "unhandled error",
    message: "close() of the lock of worker 1 threw: close boom.",
  });
  expect(found([sample(5, { closingForMs: 5_000 })])[0]).toMatchObject({
    class: "leftovers",
    message: "close() of the lock of worker 1 had not come back after 5 s.",
  });
  const [finding] = found([
    worker(5, "crashed", {
      worker: 1,
      detail: { code: 1, stderr: "first\nError: last words\n    at lock.js:1\n\nNode.js v20.20.2" },
    }),
  ]);
  expect(finding).toMatchObject({ class: "unplanned exit" });
  expect(finding?.message).toBe("worker 1 ended with code 1, unplanned: Error: last words.");
  expect(classes([worker(5, "killed", { worker: 1 }), worker(6, "exited", { worker: 2 })])).toEqual([]);
});

test("memory that grows all through a round; a saw that comes down again does not", () => {
  const megabytes = 2 ** 20;
  const run = (heapOf: (second: number) => number) =>
    classes(
      Array.from({ length: 60 }, (_, second) => sample(second * 1000, { heapUsedBytes: heapOf(second) * megabytes })),
    );
  expect(run((second) => 30 + second * 3)).toEqual(["growth of memory"]);
  expect(run((second) => 30 + (second % 10) * 20)).toEqual([]);
  expect(run((second) => 30 + second)).toEqual([]);
});

test("commands with the token of a hold after its release returned, other than the release once more", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] });
  const set = command(5, "SET k1 t1 NX PX 1000");
  const script = (atMs: number, sha: string) => command(atMs, `EVALSHA ${sha} 1 k1 t1`);
  expect(classes([...hold, set, script(300, "renew"), script(505, "release")])).toEqual([]);
  expect(classes([...hold, set, script(300, "renew"), script(505, "release"), script(600, "renew")])).toEqual([
    "renewal after release",
  ]);
  expect(classes([...hold, set, script(505, "release"), script(600, "release")])).toEqual([]);
  // A slower server did not know the script of the release, and got it whole.
  const whole = (digest: string) => [script(505, "e4612211c9f8"), command(600, `EVAL local#${digest} 1 k1 t1`)];
  expect(classes([...hold, set, ...whole("e4612211")])).toEqual([]);
  expect(classes([...hold, set, ...whole("aed6f382")])).toEqual(["renewal after release"]);
  // The next acquire of a worker that always has the same token.
  const again = [...attempt(1, [595, 605], { job: "j2" }), command(600, "SET k1 t1 NX PX 1000")];
  expect(classes([...hold, set, script(505, "release"), ...again])).toEqual([]);
});

test("a call of extend that is still under way at the release may try again: the lock has no timer that it could stop", () => {
  const script = (atMs: number, sha: string) => command(atMs, `EVALSHA ${sha} 1 k1 t1`);
  const extendedUntil = (endMs: number) => [
    ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], extend: [[490, endMs]], release: [500, 510] }),
    command(5, "SET k1 t1 NX PX 1000"),
    ...[script(491, "renew"), script(505, "release"), script(700, "renew"), script(900, "renew")],
  ];
  expect(classes(extendedUntil(905))).toEqual([]);
  expect(classes(extendedUntil(705))).toEqual(["renewal after release"]);
});

test("a key that is written again after the release has reached its server", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] });
  const set = (atMs: number, node: number) => command(atMs, "SET k1 t1 NX PX 1000", { node });
  const release = (atMs: number, node: number) => command(atMs, "EVALSHA release 1 k1 t1", { node });
  const held = [...hold, set(5, 1), release(502, 1)];
  expect(classes([...held, release(502, 2), set(503, 2)])).toEqual(["renewal after release"]);
  // The SET of the acquire came late, and the release behind it failed.
  expect(classes([...held, set(503, 2)])).toEqual([]);
  // The server did not know the script, and got it whole.
  const whole = [release(504, 2), command(504, "DEL k1", { node: 2, by: "lua", scriptArgs: ["t1"] })];
  expect(classes([...held, release(502, 2), set(503, 2), ...whole])).toEqual([]);
});

test("a process that hands its key on to its next job goes on renewing it", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] });
  const script = (atMs: number, sha: string) => command(atMs, `EVALSHA ${sha} 1 k1 t1`);
  const commands = [ready(0, 1, { tellsLoss: false }), command(5, "SET k1 t1 NX PX 1000"), script(505, "look")];
  const renewed = [...hold, ...commands, script(300, "renew"), script(900, "renew")];
  const next = (worker: number) =>
    execution({ worker, job: "j2", acquire: [400, 520, { token: "t2" }], release: [990] });
  expect(classes([...renewed, ...next(1)])).toEqual([]);
  expect(classes([...renewed, ...next(2)])).toContain("renewal after release");
});

test("a token that is a number is not the number of keys of another's script", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "1" }], release: [100, 110] });
  const next = execution({ worker: 2, job: "j2", acquire: [200, 210, { token: "2" }], release: [900, 910] });
  const script = (atMs: number, sha: string, token: number) => command(atMs, `EVALSHA ${sha} 1 k1 ${token}`);
  const first = [command(5, "SET k1 1 PX 1000"), script(105, "release", 1)];
  const second = [command(205, "SET k1 2 PX 1000"), script(500, "renew", 2), script(905, "release", 2)];
  expect(classes([...hold, ...first, ...next, ...second])).toEqual([]);
});

test("a command counts from when the server carried it out, not from a late receipt; one overtaken by the release is none", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] });
  const set = command(5, "SET k1 t1 NX PX 1000");
  const script = (atMs: number, sha: string, over = {}) => command(atMs, `EVALSHA ${sha} 1 k1 t1`, over);
  const received = [script(505, "release"), script(700, "renew", { serverMs: 501 })];
  expect(classes([...hold, set, ...received])).toEqual([]);
  const other = { node: 2 };
  const overtaken = [script(505, "release"), script(600, "renew", other), script(601, "release", other)];
  expect(classes([...hold, set, ...overtaken])).toEqual([]);
  expect(classes([...hold, set, ...overtaken, script(900, "renew", other)])).toEqual(["renewal after release"]);
});

test("a renewal that a fault held up until after the release; only a second one shows a timer that still runs", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] });
  const set = command(5, "SET k1 t1 NX PX 1000");
  const script = (atMs: number, sha: string) => command(atMs, `EVALSHA ${sha} 1 k1 t1`);
  const late = { name: "delay-reply", target: "client:1", params: { base: 500 } };
  const commands = [set, script(505, "release"), script(900, "renew")];
  const held = [...hold, fault(400, "inject", late), ...commands];
  expect(classes([...held, fault(2_000, "heal", late)])).toEqual([]);
  // The server did not know the script, and got it whole.
  const whole = command(905, "EVAL renew-script 1 k1 t1");
  expect(classes([...held, whole, fault(2_000, "heal", late)])).toEqual([]);
  expect(classes([...held, script(1_200, "renew"), fault(2_000, "heal", late)])).toEqual(["renewal after release"]);
});

test("a step of the server's clock moves no command in time: what was received late still counts from when it was carried out", () => {
  const script = (atMs: number, sha: string, serverMs: number) => command(atMs, `EVALSHA ${sha} 1 k1 t1`, { serverMs });
  for (const offsetMs of [20_000, 3_000, -3_000]) {
    const clock = { name: "redis-faketime", target: "node:1" };
    const step = [fault(200, "inject", clock), fault(900, "heal", clock)];
    // One before the step, one under it, one after it; all other receipts are prompt.
    const prompt = [
      command(100, "SET k9 x NX PX 1000", { key: "k9", serverMs: 100 }),
      command(300, "SET k9 x NX PX 1000", { key: "k9", serverMs: 300 + offsetMs }),
      command(950, "SET k9 x NX PX 1000", { key: "k9", serverMs: 950 }),
    ];
    const before = execution({ worker: 1, acquire: [10, 20, { token: "t1" }], release: [60, 70] });
    const early = [command(15, "SET k1 t1 NX PX 1000"), script(185, "release", 65)];
    expect(classes([...step, ...prompt, ...before, ...early])).toEqual([]);
    const within = execution({ worker: 1, acquire: [310, 320, { token: "t1" }], release: [500, 510] });
    const set = command(315, "SET k1 t1 NX PX 1000", { serverMs: 315 + offsetMs });
    const received = [set, script(700, "release", 505 + offsetMs)];
    expect(classes([...step, ...prompt, ...within, ...received])).toEqual([]);
    const renewed = [...received, script(710, "renew", 710 + offsetMs)];
    expect(classes([...step, ...prompt, ...within, ...renewed])).toEqual(["renewal after release"]);
  }
});

test("where the trace shows nothing while the release was carried out, its times are off and say nothing", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] });
  const set = command(5, "SET k1 t1 NX PX 1000");
  const script = (atMs: number, serverMs: number) => command(atMs, "EVALSHA release 1 k1 t1", { serverMs });
  // A clock that stepped without a fault: nobody knows how late the receipt is.
  expect(classes([...hold, set, script(700, 30_000)])).toEqual([]);
  expect(classes([...hold, set, script(700, -9_000)])).toEqual([]);
});

test("a trace that is read seconds late accuses nobody; one that is later still, or under a clock of another speed, neither", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [220, 230] });
  const prompt = command(1, "SET k9 x NX PX 1000", { key: "k9" });
  for (const lagMs of [300, 4_000, 5_320, 30_000]) {
    const late = [
      command(5 + lagMs, "SET k1 t1 NX PX 15000", { serverMs: 5 }),
      command(225 + lagMs, "EVALSHA release 1 k1 t1", { serverMs: 225 }),
    ];
    expect(classes([prompt, ...hold, ...late])).toEqual([]);
  }
  const speed = { name: "redis-faketime", target: "node:1", params: { speed: 2 } };
  const fast = [
    fault(0, "inject", speed),
    command(5, "SET k1 t1 NX PX 15000"),
    command(228, "EVALSHA release 1 k1 t1"),
    command(600, "EVALSHA renew 1 k1 t1", { serverMs: 225 }),
  ];
  expect(classes([...hold, ...fast])).toEqual([]);
});

test("a renewal without a token, of a key that was released and that nobody asked for since", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] });
  const set = command(5, "SET k1 t1 NX PX 1000");
  const renew = (atMs: number) => command(atMs, "PEXPIRE k1 1000");
  const next = execution({ worker: 2, job: "j2", acquire: [640, 650, { token: "t2" }], release: [900] });
  const taken = command(645, "SET k1 t2 NX PX 1000");
  expect(classes([...hold, set, renew(300)])).toEqual([]);
  // On a busy machine nobody knows the time of a command to the millisecond.
  expect(classes([...hold, set, renew(530)])).toEqual([]);
  expect(classes([...hold, set, renew(600)])).toEqual(["renewal after release"]);
  expect(classes([...hold, set, ...next, taken, renew(660)])).toEqual([]);
  expect(classes([...hold, set, ...next, taken, renew(570), renew(660)])).toEqual(["renewal after release"]);
  // Some locks take a key with this command.
  expect(classes([...hold, set, ...next, taken, renew(639)])).toEqual([]);
  // A worker that stood still goes on, and renews what it takes for its own.
  const late = execution({ worker: 3, job: "j3", acquire: [0, 1, { token: "t3" }], release: [610, 620] });
  expect(classes([...late, ...hold, set, renew(600)])).toEqual([]);
});

test("more commands than 10 + 10 x hold / TTL; what a script calls inside does not count", () => {
  // A hold of half a TTL: 15 are allowed.
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [510, 520] });
  const calls = (n: number, by?: string) =>
    Array.from({ length: n }, (_, index) => command(11 + index, "EVALSHA renew 1 k1 t1", by ? { by } : {}));
  const set = command(5, "SET k1 t1 NX PX 1000");
  expect(classes([...hold, set, ...calls(14)])).toEqual([]);
  expect(classes([...hold, set, ...calls(15)])).toEqual(["too many commands"]);
  expect(classes([...hold, set, ...calls(40, "lua")])).toEqual([]);
  // Commands that have its token by mistake belong to the holds of their own keys.
  const ofOtherKey = calls(40).map((each) => ({ ...each, key: "k2" }));
  expect(classes([...hold, set, ...ofOtherKey])).toEqual([]);
  // A worker that calls extend often is answered as often.
  const extended = execution({
    worker: 1,
    acquire: [0, 10, { token: "t1" }],
    extend: [
      [100, 101],
      [140, 141],
    ],
    release: [510, 520],
  });
  expect(classes([...extended, set, ...calls(18)])).toEqual([]);
  expect(classes([...extended, set, ...calls(19)])).toEqual(["too many commands"]);
});

test("a release that is tried again and again, with pauses, is no flood", () => {
  // A hold of a tenth of a TTL: 11 are allowed for it.
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [110] });
  const set = command(5, "SET k1 t1 NX PX 1000");
  const releases = (everyMs: number) =>
    Array.from({ length: 12 }, (_, nth) => command(115 + nth * everyMs, "EVALSHA release 1 k1 t1"));
  expect(classes([...hold, set, ...releases(200)])).toEqual([]);
  expect(classes([...hold, set, ...releases(1)])).toEqual(["too many commands"]);
});

test("tries that found the key taken belong to the wait for it, and not to the hold", () => {
  const other = command(1, "SET k1 t0 NX PX 1000");
  const hold = execution({ worker: 1, acquire: [2, 410, { token: "t1" }], release: [510, 520] });
  const tries = Array.from({ length: 40 }, (_, nth) => command(5 + nth * 10, "SET k1 t1 NX PX 1000"));
  const freed = command(404, "EVALSHA release 1 k1 t0", { by: "127.0.0.1:9" });
  const inside = command(404.1, "DEL k1", { by: "lua", scriptArgs: ["k1", "t0"] });
  const taken = command(405, "SET k1 t1 NX PX 1000");
  const renewals = (n: number) => Array.from({ length: n }, (_, nth) => command(415 + nth, "EVALSHA renew 1 k1 t1"));
  const wait = [other, ...tries, freed, inside, taken];
  expect(classes([...hold, ...wait, ...renewals(5)])).toEqual([]);
  expect(found([...hold, ...wait, ...renewals(15)])[0]).toMatchObject({
    class: "too many commands",
    message:
      "One hold of k1 took 16 commands on node 1 in 100 ms under a TTL of 1 s: more than 11. Most of them: EVALSHA renew 1 k1 t1.",
  });
});

test("a lock that tells of a loss after its release has returned; not one that is told while the release is called", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] });
  const lost = (atMs: number) =>
    event([atMs, "lost", "info", { worker: 1, incarnation: 1, key: "k1", token: "t1", error: "Cannot extend" }]);
  expect(classes([...hold, lost(505)])).toEqual([]);
  // A renewal that was under way when the release was called may come back a little later.
  expect(classes([...hold, lost(530)])).toEqual([]);
  expect(found([...hold, lost(900)])[0]).toMatchObject({
    class: "lost after release",
    message:
      'worker 1 was told that its lock on k1 is lost 390 ms after its release had returned: "Cannot extend". Something of the lock, such as a renewal timer, still ran for a hold that was over.',
  });
  // A release that found nothing to release: the loss was true, and the signal only late.
  const notOwner = hold.map((each) =>
    each.op === "release" && each.phase === "ok" ? { ...each, phase: "fail" } : each,
  );
  expect(classes([...(notOwner as HistoryEvent[]), lost(900)])).toEqual([]);
  // What was sent before a stall is answered after it.
  const stall = { name: "redis-pause", target: "node:1" };
  expect(classes([...hold, fault(495, "inject", stall), fault(890, "heal", stall), lost(900)])).toEqual([]);
});

test("one token for two holds of a key", () => {
  const hold = (worker: number, fromMs: number, token: string, key = "k1") =>
    execution({
      worker,
      job: `j${fromMs}`,
      key,
      acquire: [fromMs, fromMs + 10, { token }],
      release: [fromMs + 50, fromMs + 60],
    });
  const twice = [...hold(1, 0, "host-1"), ...hold(1, 200, "host-1")];
  expect(classes([...hold(1, 0, "a"), ...hold(1, 200, "b")])).toEqual([]);
  // Of another key it is no danger: a release names both.
  expect(classes([...hold(1, 0, "host-1"), ...hold(1, 200, "host-1", "k2")])).toEqual([]);
  expect(found(twice)[0]).toMatchObject({
    class: "token used again",
    message:
      "Two holds of k1, both by worker 1, had the same token, host-1: a late release or renewal of the first meets the second.",
  });
  // A counter starts anew when its server has lost it.
  expect(classes([...twice, fault(100, "inject", { name: "redis-flush", target: "node:1", lasts: false })])).toEqual(
    [],
  );
});

test("two names that are one Redis key", () => {
  const sameKey = { names: ["holdfast-Key", "holdfast-key"], key: "lock:holdfast-key" };
  const is = (worker: number, detail: Record<string, unknown>) =>
    event([
      worker,
      "worker",
      "info",
      { outcome: "ready", worker, incarnation: 1, detail: { capabilities: {}, ...detail } },
    ]);
  expect(classes([is(1, {}), is(2, {})])).toEqual([]);
  expect(found([is(1, { sameKey }), is(2, { sameKey })])[0]).toMatchObject({
    count: 1,
    message:
      'By its redisKeys, the lock has one Redis key for the names "holdfast-Key" and "holdfast-key": "lock:holdfast-key". Whoever holds one of them keeps everybody out of the other, and a job that takes both waits for itself.',
  });
});

test("commands with a token that many holds have belong to none of them", () => {
  const holds = Array.from({ length: 20 }, (_, index) => {
    const [key, atMs] = [`k${index}`, index * 20];
    const hold = execution({
      worker: 1,
      job: `j${index}`,
      key,
      acquire: [atMs, atMs + 5, { token: "host" }],
      release: [500, 510],
    });
    return [
      ...hold,
      command(atMs + 2, `SET ${key} host NX PX 1000`, { key }),
      command(505, `EVALSHA release 1 ${key} host`, { key }),
    ];
  });
  expect(classes(holds.flat())).toEqual([]);
});

test("a script that Redis has forgotten, and that is not sent again", () => {
  const failing = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500] });
  const ended = event([510, "release", "info", { outcome: "unknown", error: "NOSCRIPT No matching script." }], {
    worker: 1,
    incarnation: 1,
    job: "j1",
    key: "k1",
    attempt: 1,
    execution: "j1/1@1.1",
    token: "t1",
  });
  expect(hygiene.check(runOf([...failing, ended]))).toMatchObject([
    {
      class: "forgotten script",
      message: 'The release of worker 1 on k1 ended with "NOSCRIPT No matching script.".',
    },
  ]);
  // A lock that sends its script again fails, too, if Redis forgets it once more before the next command.
  const flush = { name: "redis-script-flush", target: "node:1", lasts: false };
  expect(classes([...failing, fault(505, "inject", flush), ended])).toEqual([]);
  expect(classes([...failing, fault(300, "inject", flush), ended])).toEqual(["forgotten script"]);
  // A server that stands still carries out the flush only later.
  expect(classes([...failing, fault(300, "inject", { ...flush, doneAtNs: 505e6 }), ended])).toEqual([]);
});

test("the evidence names the error and what stays open, and a message has one full stop", () => {
  expect(found([sample(5, { unhandled: "No writes." })])).toMatchObject([
    {
      message: "worker 1 had an error that nobody handled: No writes.",
      evidence: [{ note: "nobody handled this error: No writes." }],
    },
  ]);
  expect(found([sample(5, { leftOpen: ["Timeout"] })])[0]?.evidence[0]?.note).toContain("stays open: Timeout");
});
