import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { attempt, checkNamed, command, event, execution, fault, ready, runOf, worker } from "./hand-written.ts";

const hygiene = checkNamed("hygiene");

const found = (events: HistoryEvent[]) => hygiene.check(runOf(events));
const classes = (events: HistoryEvent[]) => found(events).map((finding) => finding.class);
const sample = (atMs: number, detail: Record<string, unknown>) =>
  event([atMs, "sample", "info", { worker: 1, incarnation: 1, detail }]);

test.each([
  [100, ["EVAL", undefined]],
  [10_000, [undefined]],
])(
  "an unhandled error's timeline includes an injected Redis error only if that came shortly before (%d ms earlier: commands %j)",
  (afterMs, commands) => {
    const reply = { name: "error-reply", target: "client:1" };
    const [{ evidence }] = found([
      fault(0, "inject", reply),
      fault(60, "heal", { ...reply, hits: [{ source: "client:1", atNs: 50e6, command: "EVAL" }] }),
      sample(50 + afterMs, { unhandled: "READONLY" }),
    ]);
    expect(evidence.map(({ detail }) => detail.command)).toEqual(commands);
  },
);

test("unhandled errors, unplanned exits and leaked handles are reported", () => {
  expect(classes([sample(5, { unhandled: "boom" })])).toEqual(["unhandled error"]);
  expect(classes([sample(5, { leftOpen: ["Timeout", "TCPSocketWrap"] }), sample(6, { leftOpen: [] })])).toEqual([
    "leftovers",
  ]);
  expect(found([sample(5, { closeError: "close boom" })])[0]).toMatchObject({
    class: "unhandled error",
    message: "In worker 1, the lock's close() threw: close boom.",
  });
  expect(found([sample(5, { closingForMs: 5_000 })])[0]).toMatchObject({
    class: "leftovers",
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

test("a worker's steady memory growth is reported, but a heap that repeatedly grows and shrinks is not", () => {
  const megabytes = 2 ** 20;
  const run = (heapOf: (second: number) => number) =>
    classes(
      Array.from({ length: 60 }, (_, second) => sample(second * 1000, { heapUsedBytes: heapOf(second) * megabytes })),
    );
  expect(run((second) => 30 + second * 3)).toEqual(["growth of memory"]);
  expect(run((second) => 30 + (second % 10) * 20)).toEqual([]);
  expect(run((second) => 30 + second)).toEqual([]);
});

test("commands for a key after its release are reported, unless a fault may have delayed them", () => {
  const released = [
    ready(0, 1, { renewal: "auto" }),
    ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] }),
    command(5, "SET k1 t1 NX PX 1000"),
    command(505, "DELEX k1 IFEQ t1"),
  ];
  const renewal = command(900, "EVALSHA renew 1 k1 t1");
  const late = fault(400, "inject", { name: "delay-request", target: "client:1", params: { delay: 500 } });
  expect(classes(released)).toEqual([]);
  expect(classes([...released, renewal])).toEqual(["renewal after release"]);
  expect(classes([...released, renewal, late])).toEqual([]);
  expect(classes([...released, renewal, ...attempt(1, [895, 905], { job: "j2" })])).toEqual([]);
});

test("a lock may send 10 Redis commands per acquisition, plus 10 for each TTL that it is held, without a warning", () => {
  const renewed = (times: number) => [
    ...execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [510, 520] }),
    command(5, "SET k1 t1 NX PX 1000"),
    ...Array.from({ length: times }, (_, nth) => command(200 + nth, "EVALSHA renew 1 k1 t1")),
  ];
  expect(classes(renewed(15))).toEqual([]);
  expect(classes(renewed(16))).toEqual(["too many commands"]);
});

test("a lost-lock signal is reported if it comes after release has returned, but not during the call", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] });
  const lost = (atMs: number) =>
    event([atMs, "lost", "info", { worker: 1, incarnation: 1, key: "k1", token: "t1", error: "Cannot extend" }]);
  expect(classes([...hold, lost(505)])).toEqual([]);
  // A renewal that was in flight when release was called may return slightly later.
  expect(classes([...hold, lost(530)])).toEqual([]);
  expect(found([...hold, lost(900)])[0]).toMatchObject({
    class: "lost after release",
  });
  // If the release found nothing to release, the lock really was lost, and the signal is merely late.
  const notOwner = hold.map((each) =>
    each.op === "release" && each.phase === "ok" ? { ...each, phase: "fail" } : each,
  );
  expect(classes([...(notOwner as HistoryEvent[]), lost(900)])).toEqual([]);
  // A renewal that was sent before a Redis pause gets its reply only after the pause.
  const stall = { name: "redis-pause", target: "node:1" };
  expect(classes([...hold, fault(495, "inject", stall), fault(890, "heal", stall), lost(900)])).toEqual([]);
});

test("an owner token that is reused for the same key is reported", () => {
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
  // Reusing a token for another key is safe, because a release names both the key and the token.
  expect(classes([...hold(1, 0, "host-1"), ...hold(1, 200, "host-1", "k2")])).toEqual([]);
  expect(found(twice)[0]).toMatchObject({
    class: "token used again",
  });
});

test("two lock names that map to one Redis key are reported", () => {
  const sameKey = { names: ["holdfast-Key", "holdfast-key"], key: "lock:holdfast-key" };
  const is = (worker: number, detail: Record<string, unknown>) =>
    event([
      worker,
      "worker",
      "info",
      { outcome: "ready", worker, incarnation: 1, detail: { capabilities: {}, ...detail } },
    ]);
  expect(classes([is(1, {}), is(2, {})])).toEqual([]);
  const member = [...execution({ worker: 1, acquire: [5, 10] }), command(7, `HSETNX ${sameKey.key} k1 t1`)];
  expect(classes([is(1, { sameKey }), ...member]), "each name has a field of its own").toEqual([]);
  expect(found([is(1, { sameKey }), is(2, { sameKey })])[0]).toMatchObject({
    count: 1,
    message:
      'The lock\'s redisKeys() returns the same Redis key for the names "holdfast-Key" and "holdfast-key": "lock:holdfast-key".',
  });
});

test("the warning about too many Redis commands per acquisition counts each lock key separately, even if the keys share a token", () => {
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

test("a lock that does not resend its script after NOSCRIPT is reported", () => {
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
      message: 'The release call by worker 1 on k1 failed with "NOSCRIPT No matching script.".',
    },
  ]);
  // Even a lock that resends its script fails if the script cache is flushed again before its next command.
  const flush = { name: "redis-script-flush", target: "node:1", lasts: false };
  expect(classes([...failing, fault(505, "inject", flush), ended])).toEqual([]);
  expect(classes([...failing, fault(300, "inject", flush), ended])).toEqual(["forgotten script"]);
  // A paused server runs the flush only after it resumes.
  expect(classes([...failing, fault(300, "inject", { ...flush, doneAtNs: 505e6 }), ended])).toEqual([]);
});

test("a renewal that recreates the key after its release is reported", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] });
  const released = [...hold, command(5, "SET k1 t1 NX PX 1000"), command(505, "DELIFEQ k1 t1")];
  const again = command(506, "SET k1 t1 NX PX 1000");
  expect(classes([...released, again])).toEqual(["renewal after release"]);
  expect(classes([...released, again, command(507, "DELIFEQ k1 t1")])).toEqual([]);
  expect(classes([...released, command(506, "SET k1 done PX 1000", { worker: 1 })])).toEqual([]);
});

test("a release that returns not-owner while its key still exists gets a warning", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [500, 510] }).map((each) =>
    each.outcome === "released" ? { ...each, phase: "fail", outcome: "not-owner" } : each,
  );
  const answers = (ttlMs: number) =>
    checkNamed("linearizability").check(runOf([...hold, command(5, `SET k1 t1 NX PX ${ttlMs}`)]));
  expect(answers(1_000)).toMatchObject([{ class: "owner told it is not", kind: "warning" }]);
  expect(answers(300)).toEqual([]);
});

test("the warning about too many Redis commands per acquisition also applies to a lock that is held only briefly", () => {
  const hold = execution({ worker: 1, acquire: [0, 10, { token: "t1" }], release: [90, 91] });
  const renewals = Array.from({ length: 20 }, (_, nth) => command(70 + nth, "EVALSHA renew 1 k1 t1"));
  const events = [ready(0, 1, { renewal: "auto" }), ...hold, command(5, "SET k1 t1 NX PX 1000"), ...renewals];
  expect(classes(events)).toEqual(["too many commands"]);
});
