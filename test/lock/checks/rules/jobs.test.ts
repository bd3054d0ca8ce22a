import { describe, expect, test } from "vitest";
import { CALLED_TWICE } from "../../../../harness/contracts/lock-adapter.ts";
import {
  answered,
  arrival,
  attempt,
  during,
  event,
  execution,
  hold,
  milestone,
  sample,
  witnessed,
  worker,
} from "../hand-written.ts";
import { about, has, row, rule } from "./rule.ts";

const excusing = { plan: { excusesLimits: true } };
const untraced = { nodes: [] };

rule(
  "a withLock wrapper that runs a successful job a second time is a violation, even for a semaphore or after Redis lost data",
  ([error, more, holders = 1]) =>
    about(/job called twice/, excusing).said(
      [answered(hold(1, 100, 200, untraced), "release", { phase: "info", outcome: "unknown", error }), more],
      { lock: { holders } },
    ),
  [[CALLED_TWICE, []], "job called twice"],
  [[CALLED_TWICE, [], 2], "job called twice"],
  [[CALLED_TWICE, during("redis-flush", "node:1", 150)], "job called twice"],
  [["Connection is closed", []], ""],
);

describe("a job that is done twice", () => {
  const { said, cause, story } = about(/^duplicates/, excusing);
  const first = (toMs, more = {}) => hold(1, 100, toMs, { effect: [110, 120], ack: [130, 140], ...more });
  const second = (fromMs, more = {}) =>
    hold(2, fromMs, fromMs + 100, { job: "j1", attempt: 2, effect: [fromMs + 10, fromMs + 20], ...more });
  rule(
    "a job that ran twice concurrently is tolerated if a lease expired or Redis lost the lock's key",
    (events) => said(events),
    [[first(600), second(300)], "concurrent"],
    [[first(1_600), second(1_300)], "outlived lease: concurrent"],
    [[first(600), second(300), during("redis-flush", "node:1", 200)], "lost writes: concurrent"],
    [[first(600, { lost: 200 }), second(300)], "outlived lease: concurrent"],
    [[first(600, { lost: 200 }), second(300), hold(3, 350, 360)], "outlived lease: concurrent"],
    [[first(300), second(300)], "sequential"],
  );
  rule(
    "a job that ran twice is not a violation for a semaphore",
    (holders) => said([first(600), second(300)], { lock: { holders } }),
    [1, "concurrent"],
    [2, ""],
  );
  const look = event([305, "look", "ok", { worker: 2, execution: "j1/2@2.1" }]);
  rule(
    "a job that ran twice sequentially is diagnosed as a release before the ack, or a missing redelivery check",
    ([ack, more]) => cause([first(200, { ack }), second(300), more]),
    [[[201, 210], look], has("proven: The worker released the lock before")],
    [[[200, 210], look], ""],
    [[[200, 210]], has("proven: After acquiring the lock, the second worker did not check")],
  );
  const unacknowledged = [first(200, { ack: [130], ackUnknown: 140 }), second(300)];
  test("the messages and timelines reported for duplicate jobs match the snapshot", () =>
    expect(
      [
        [first(600), second(300)],
        [first(200), second(300)],
        [first(200, { ack: [201, 210] }), second(300)],
        unacknowledged,
      ]
        .map((events) => story(events))
        .join("\n\n"),
    ).toMatchSnapshot());
});

describe("a job that is not done", () => {
  const { said, story, found } = about(/^lost work/, excusing);
  const NEVER = "never executed";
  const drained = [arrival("j1", 5), milestone(9_000, "drained")];
  const lasting = (durationUs) => ({
    plan: {
      excusesLimits: true,
      rounds: [{ round: 1, order: [], faults: [], arrivals: [{ job: "j1", key: "k1", atUs: 0, durationUs }] }],
    },
  });
  rule(
    "a job that never completed is tolerated if a non-renewing lock aborted it for outlasting the lease",
    ([durationUs, lost, lock]) =>
      said([drained, attempt(2, [10, 20]), hold(1, 100, 1_200, { lost })], { ...lasting(durationUs), lock }),
    [[1_000_001, 1_100], `outlived lease: ${NEVER}`],
    [[1e6, 1_100], NEVER],
    [[1_000_001], NEVER],
    [[1_000_001, 1_100, { renewal: "auto" }], NEVER],
  );
  test("a job that never ran is reported as lost under a semaphore too", () =>
    expect(said(drained, { lock: { holders: 2 } })).toBe(NEVER));
  const skip = (more) => event([150, "skip", "info", { worker: 1, job: "j1", execution: "j1/1@1.1", ...more }]);
  const threw = skip({ outcome: "failed", error: "boom" });
  const done = (reason) => attempt(2, [500, 510], { attempt: 2, reason });
  rule(
    "a job that never completed is reported with the outcome of its last attempt",
    (events) => found([drained, events])[0]!.message.replace("Job j1 was never executed: ", ""),
    [[], "it was never delivered."],
    [hold(1, 100, 200), "it was delivered 1 time."],
    [
      [hold(1, 100, 200), done(undefined)],
      "it was delivered 2 times, and the lock refused its last attempt although nobody held the key.",
    ],
    [
      answered(attempt(1, [100, 110], { outcome: "failed" }), "acquire", { error: "boom" }),
      "it was delivered 1 time, and its last acquire failed (boom).",
    ],
  );
  test("the messages and timelines reported for lost jobs match the snapshot", () =>
    expect(
      [[hold(1, 100, 200, { deliver: 90 }), threw, done("done")], [hold(1, 100, 200, { deliver: 90, ack: [150, 160] })]]
        .map((events) => story([drained, events]))
        .join("\n\n"),
    ).toMatchSnapshot());

  const gaveUp = (atMs) => [arrival("j1", 5), milestone(atMs, "gave-up")];
  const other = (fromMs, toMs) => hold(2, fromMs, toMs, { effect: [fromMs, fromMs] });
  const WAITS = has("not tested: 1 job of set-nx, such as j1, were still waiting for locks");
  const state = (events, lock = {}) => row("jobs", events, { lock });
  rule(
    "a job that never completed counts as still queued if it got no acquire result, and a worker was busy within 1.1 s of the end",
    ([toMs, more]) => state([gaveUp(9_000), other(7_000, toMs), more]),
    [[7_900], has("not tested: 1 job of set-nx, such as j1, were still in the queue")],
    [[7_899], "violated"],
    [[7_900, attempt(1, [100])], has("still in the queue")],
    [[7_900, attempt(1, [100, 110])], "violated"],
    [
      [
        7_900,
        [attempt(1, [100, 110]), event([111, "look", "ok", { worker: 1, execution: "j1/1@1.1", outcome: "stale" }])],
      ],
      has("still in the queue"),
    ],
    [[7_900, skip({})], "violated"],
    [[7_900, execution({ worker: 1, ack: [100] })], "violated"],
  );
  rule(
    "a job that never completed counts as waiting, not lost, if another job held the lock during its last acquire",
    ([fromMs, toMs, more]) => state([gaveUp(2_000), attempt(1, [500, 510]), other(fromMs, toMs), more]),
    [[510, 600], WAITS],
    [[511, 600], "violated"],
    [[400, 501], WAITS],
    [[400, 500], "violated"],
    [[400, 600, attempt(1, [700, 710], { attempt: 2 })], "violated"],
    [[400, 600, attempt(1, [100, 110], { attempt: 2 })], WAITS],
  );
  rule(
    "a job whose last acquire threw counts as waiting, not lost, only with a withLock wrapper",
    (tellsLoss) =>
      state([gaveUp(2_000), attempt(1, [500, 510], { outcome: "failed" }), other(400, 600)], { tellsLoss }),
    [false, WAITS],
    [true, "violated"],
  );
  rule(
    "a job that never completed is attributed to the queue after two visibility timeouts plus 1.1 s without a redelivery",
    ([atMs, more]) => state([gaveUp(atMs), attempt(1, [500, 510]), other(400, 600), more]),
    [[2_600], WAITS],
    [[2_601], expect.stringMatching(/in the last 2\.1 s of the round\.$/)],
    [[2_601, during("worker-clock", "worker:1", 5)], has("depend on the workers' clocks")],
    [[2_601, during("redis-clock", "node:1", 5)], expect.stringMatching(/round\.$/)],
  );
  rule(
    "the property that every job is done counts as tested once for each completed job",
    ([events, plan]) => row("jobs", events, { plan }),
    [[other(100, 200)], 1],
    [[other(100, 200), { load: { kind: "max" } }], "left out: --rate max has none"],
    [[arrival("j1", 5)], "not tested: No job was done."],
    [[[]], has("not tested: No job arrived")],
  );
});

describe("a lost update", () => {
  const { said, story } = about(/lost update/, excusing);
  const write = (atMs, id, version, readVersion) =>
    witnessed(atMs, id, { detail: { document: "d", version, readVersion } });
  const both = (fromMs, readVersion = 0) => [
    hold(1, 100, 1_600, { effect: [110, 120] }),
    hold(2, fromMs, 1_700, { effect: [1_650, 1_660] }),
    write(9_000, "j1/1@1.1", 1, 0),
    write(9_001, "j2/1@2.1", 2, readVersion),
  ];
  rule(
    "a lost update is tolerated only if no lock could have prevented its two simultaneous holders",
    (events) => said(events),
    [both(300), "lost update"],
    [both(1_300), "outlived lease: lost update"],
    [both(300, 1), ""],
  );
  rule(
    "a lost update is dated at the end of its writer's job, not when the log of side effects was read",
    (atMs) => said([both(300), during("redis-flush", "node:1", atMs)]),
    [1_700, "lost writes: lost update"],
    [1_701, "lost update"],
  );
  test("the messages and timelines reported for lost updates match the snapshot", () =>
    expect(story(both(300))).toMatchSnapshot());
});

describe("a worker process", () => {
  const { said, story } = about(/^no crash$/);
  const ends = (outcome, detail) => worker(500, outcome, { worker: 1, detail });
  rule(
    "a worker process may exit or be killed, but not crash",
    (outcome) => said([ends(outcome, { code: 1 })]),
    ["exited", ""],
    ["killed", ""],
    ["crashed", "unplanned exit"],
  );
  const MB = 2 ** 20;
  const heaps = (count, grownBytes) =>
    Array.from({ length: count }, (_, at) =>
      sample(100 * at, 1, {
        heapUsedBytes: MB + (at < 10 ? -at : at < count - 10 ? 999 * MB : grownBytes + count - 1 - at),
      }),
    );
  rule(
    "a worker process gets a warning if its heap grows by 50 MB between the first and last third of 30 samples",
    (samples) => said(samples),
    [heaps(30, 50 * MB), "warning: growth of memory"],
    [heaps(30, 50 * MB - 1), ""],
    [[heaps(29, 90 * MB), sample(5_000, 1, 5)], ""],
  );
  test("the messages and timelines reported for crashing or leaking worker processes match the snapshot", () => {
    const reports = [
      { closeError: "boom." },
      { unhandled: "wait..." },
      { closingForMs: 2_000 },
      { leftOpen: ["Timeout", "Timeout", "Socket"] },
      { leftOpen: ["Timeout"], leftBy: ["acquire", "extend"] },
    ].map((detail) => [sample(500, 1, detail)]);
    const exits = [
      { signal: "SIGSEGV", stderr: "" },
      { code: 1, stderr: "Error: boom" },
    ].map((detail) => [ends("crashed", detail)]);
    expect([...reports, ...exits, heaps(30, 60 * MB)].map((events) => story(events)).join("\n\n")).toMatchSnapshot();
  });
  test("the no-crash property reports the number of worker processes that it checked, counting each once", () =>
    expect([
      row("no crash", [hold(2, 5, 6, untraced)]),
      row("no crash", [hold(2, 5, 6)], { plan: { workers: 1 } }),
    ]).toEqual([3, 2]));
});
