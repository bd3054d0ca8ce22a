import { describe, expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { classifyJobOutcomes } from "../../../harness/lock/checks/job-fates.ts";
import { analyzeLockRound } from "../../../harness/lock/checks/round.ts";
import {
  arrival,
  attempt,
  checkNamed,
  event,
  execution,
  fault,
  milestone,
  planOf,
  ready,
  runOf,
  witnessed,
} from "./hand-written.ts";

const lostWork = checkNamed("lost work", "jobs");

const found = (events: HistoryEvent[], arm?: string) => lostWork.check(runOf(events, {}, arm));
const skip = (worker: number, outcome: string, atMs: number) =>
  event([atMs, "skip", "info", { worker, job: "j1", key: "k1", execution: `j1/1@${worker}.1`, outcome }]);

test("an enqueued job that never ran is reported as lost, even in the no-lock baseline", () => {
  const events = [
    ...arrival("j1", 0, 1),
    ...execution({ worker: 1, deliver: 5, acquire: [6, 7] }),
    milestone(9000, "gave-up"),
  ];
  for (const arm of ["set-nx", "none"]) {
    const [finding] = found(events, arm);
    expect(finding).toMatchObject({ check: "lost work", class: "never executed", arm, count: 1 });
    expect(finding?.evidence.map(({ op }) => op)).toEqual(["arrive", "deliver", "acquire", "round"]);
  }
});

test("a lost job's timeline starts with its enqueue, even if that was confirmed after the delivery", () => {
  const events = [...arrival("j1", 0, 120), ...execution({ worker: 1, deliver: 5, acquire: [6, 7] })];
  const [finding] = found([...events, milestone(9000, "gave-up")]);
  expect(finding?.evidence.map(({ op, phase }) => `${op} ${phase}`)).toEqual([
    "arrive invoke",
    "deliver ok",
    "acquire ok",
    "round info",
  ]);
});

test("a job that is acknowledged without its side effect is reported as 'acknowledged unexecuted'", () => {
  const events = [...arrival("j1", 0, 1), ...execution({ worker: 1, deliver: 5, acquire: [6, 7], ack: [8, 9] })];
  expect(found([...events, milestone(9000, "drained")])).toMatchObject([{ class: "acknowledged unexecuted" }]);
});

test("a job is not lost if any worker ran it or --on-skip dropped it, but is if it was only refused", () => {
  const offered = arrival("j1", 0, 1);
  const end = milestone(9000, "drained");
  expect(found([...offered, witnessed(5000, "j1/2@2.1"), end])).toEqual([]);
  expect(found([...offered, skip(1, "refused", 10), skip(1, "dropped", 10), end])).toEqual([]);
  expect(found([...offered, skip(1, "refused", 10), end])).toMatchObject([{ class: "never executed" }]);
});

test("a job whose enqueue was never confirmed does not count as submitted, unless it ran anyway", () => {
  const unconfirmed = arrival("j1", 0).filter(({ phase }) => phase === "invoke");
  const index = (events: HistoryEvent[]) =>
    classifyJobOutcomes(analyzeLockRound(runOf(events).armRounds[0]!, planOf()));
  expect(index([...unconfirmed, milestone(9000, "drained")])).toMatchObject({ offered: new Set(), lost: new Set() });
  expect(index([...unconfirmed, witnessed(5000, "j1/1@1.1")]).offered).toEqual(new Set(["j1"]));
});

describe("a job that was refused its lock until the round timed out", () => {
  const holder = execution({ worker: 1, job: "a", acquire: [100, 101], effect: [5000, 5001], release: [5002, 5003] });
  const held = [...holder, witnessed(5001, "a/1@1.1")];
  const doubts = (events: HistoryEvent[]) => lostWork.doubts?.(runOf(events, { ttlMs: 10_000 })) ?? [];
  const round = (lastTryMs: number, endMs = 9000) => [
    ...arrival("j1", 0, 1),
    ...held,
    ...attempt(2, [200, 201]),
    ...attempt(2, [lastTryMs, lastTryMs + 1], { attempt: 2 }),
    milestone(endMs, "gave-up"),
  ];

  test("a job that never got its lock is inconclusive, not lost, if another job held the lock at its last attempt", () => {
    expect(found(round(4000, 4500))).toEqual([]);
    expect(doubts(round(4000, 4500))).toEqual([
      expect.stringContaining("j1, were still waiting for locks held by other jobs"),
    ]);
  });

  test("a job that never got its lock is not lost if a slightly later acquire won the race for the key", () => {
    expect(
      found(round(99.5, 4500).filter(({ atNs, attempt: nth }) => nth !== 1 || atNs < 200e6 || atNs > 201e6)),
    ).toEqual([]);
  });

  test("a job that never got its lock is not lost if withLock threw, which may be how it refuses", () => {
    const threw = round(4000, 4500).map((each) => (each.outcome === "refused" ? { ...each, outcome: "failed" } : each));
    expect(found([ready(0, 2, { tellsLoss: false }), ...threw])).toEqual([]);
    expect(found(threw)).toMatchObject([{ class: "never executed" }]);
  });

  test("a job that never got its lock is lost if withLock throws from the start, and never runs any job", () => {
    const tries = [100, 200].flatMap((atMs, index) => {
      const who = { worker: 2, job: "j1", key: "k1", execution: `j1/${index + 1}@2.1` };
      return [
        event([atMs, "acquire", "invoke", who]),
        event([atMs + 1, "acquire", "fail", { ...who, outcome: "failed", error: "r.sett is not a function" }]),
      ];
    });
    const events = [ready(0, 2, { tellsLoss: false }), ...arrival("j1", 0), ...tries, milestone(300, "gave-up")];
    expect(found(events)).toMatchObject([{ message: expect.stringContaining("r.sett is not a function") }]);
    // With a fault, the first attempt may have left a key that blocks the later attempts.
    expect(found([...events, fault(50, "inject", { name: "redis-pause", target: "node:1" })])).toEqual([]);
  });

  test("a job that never got its lock is not lost if the queue did not redeliver it, as BullMQ may not after clock skew", () => {
    const clock = fault(1, "inject", { name: "worker-clock", target: "worker:2", params: { offset: 60_000 } });
    expect(found([...round(4000), clock])).toEqual([]);
    expect(doubts([...round(4000), clock])).toEqual([
      expect.stringMatching(
        /the queue did not redeliver them in the last 5 s of the round\. The queue's redelivery delay may depend on .* clocks/,
      ),
    ]);
  });

  test("a job that never got its lock is lost if the lock was free at its last attempt", () => {
    const because = round(8000).map((each) =>
      each.outcome === "refused" ? { ...each, detail: { reason: "not first" } } : each,
    );
    const message = expect.stringContaining(
      'the lock refused its last attempt although nobody held the key ("not first").',
    );
    expect(found(because)).toMatchObject([{ class: "never executed", count: 1, message }]);
    expect(doubts(round(8000))).toEqual([]);
  });
});

describe("a job that was not delivered before the round timed out", () => {
  const doubts = (events: HistoryEvent[]) => lostWork.doubts?.(runOf(events)) ?? [];
  const round = (lastMs: number) => [
    ...arrival("a", 0, 1),
    ...arrival("j1", 0, 1),
    witnessed(101, "a/1@1.1"),
    ...execution({
      worker: 1,
      job: "a",
      deliver: 5,
      acquire: [6, 7],
      effect: [100, 101],
      release: [lastMs - 1, lastMs],
    }),
    milestone(9000, "gave-up"),
  ];

  test("a job that was still undelivered when the round timed out is inconclusive, not lost, if the workers were busy until the end", () => {
    expect(found(round(8900))).toEqual([]);
    expect(doubts(round(8900))).toEqual([expect.stringContaining("j1, were still in the queue")]);
    // The job was delivered, but its worker exited while it waited for the lock.
    expect(found([...round(8900), ...execution({ worker: 2, deliver: 50 })])).toEqual([]);
  });

  test("a job that was still undelivered when the round timed out is lost if the workers were idle", () => {
    expect(found(round(200))).toMatchObject([{ class: "never executed", count: 1 }]);
    expect(doubts(round(200))).toEqual([]);
  });
});

test("unfinished jobs are not reported as lost if their round was interrupted", () => {
  expect(found([...arrival("j1", 0, 1), milestone(5000, "load-end")])).toEqual([]);
});

test("a job with a confirmed effect is not lost, even if the effect log is truncated", () => {
  const done = execution({ worker: 1, deliver: 5, acquire: [6, 7], effect: [8, 9], ack: [10, 11] });
  const log = witnessed(9100, "j2/1@1.1");
  expect(found([...arrival("j1", 0, 1), ...done, log, milestone(9000, "drained")])).toEqual([]);
});

test("a job counts as lost if its only write was rejected for its fencing token", () => {
  const fenced = witnessed(5000, "j1/1@1.1", { outcome: "fenced" });
  expect(found([...arrival("j1", 0, 1), fenced, milestone(9000, "gave-up")])).toMatchObject([
    { class: "never executed" },
  ]);
});

describe("lost updates", () => {
  const write = (atMs: number, id: string, version: number, readVersion?: number, outcome = "accepted") =>
    witnessed(atMs, id, {
      outcome,
      detail: { document: "d1", version, value: version, ...(readVersion === undefined ? {} : { readVersion }) },
    });

  test("a write over a version that its writer had not read is a lost update", () => {
    const events = [
      ...execution({ worker: 1, job: "a", acquire: [0, 10], effect: [100, 101] }),
      ...execution({ worker: 2, job: "b", acquire: [20, 30], effect: [200, 201] }),
      write(5000, "a/1@1.1", 1, 0),
      write(5001, "b/1@2.1", 2, 0),
    ];
    const [finding, ...more] = found(events);
    expect(more).toEqual([]);
    expect(finding).toMatchObject({ class: "lost update", count: 1 });
    expect(finding?.message).toContain("The write by a to d1 was lost: b had read version 0 and wrote version 2");
    expect(finding?.evidence.map(({ op }) => op)).toEqual(["acquire", "effect", "effect", "witness", "witness"]);
    expect(found(events, "none")).toEqual([]);
  });

  test("a write is not a lost update if it read the latest version, read nothing, or was rejected for its fencing token", () => {
    expect(found([write(1, "a/1@1.1", 1, 0), write(2, "b/1@1.1", 2, 1)])).toEqual([]);
    expect(found([write(1, "a/1@1.1", 1), write(2, "b/1@1.1", 2)])).toEqual([]);
    expect(found([write(1, "a/1@1.1", 1, 0), write(2, "b/1@1.1", 1, 0, "fenced")])).toEqual([]);
  });
});

test("a job counts as lost if it threw an error and its lock then refused the retry as already done", () => {
  const of = { worker: 1, job: "j1", key: "k1", execution: "j1/1@1.1" };
  const first = execution({ worker: 1, deliver: 5, acquire: [6, 7], release: [20, 21] });
  const threw = event([15, "skip", "info", { ...of, outcome: "failed", error: "template missing" }]);
  const again = attempt(2, [200, 201], { attempt: 2, reason: "done" });
  const events = [...arrival("j1", 0), ...first, threw, ...again, milestone(900, "drained")];
  expect(lostWork.check(runOf(events))[0]?.message).toMatch(/delivered 2 times.*done/);
});

test("a lost job's message says if its write was rejected for a stale fencing token", () => {
  const tried = execution({ worker: 1, deliver: 5, acquire: [6, 7], effect: [8, 9] }).map((each) =>
    each.outcome === "first" ? { ...each, outcome: "fenced", fencingToken: 7 } : each,
  );
  const [finding] = found([...arrival("j1", 0, 1), ...tried, milestone(9000, "gave-up")]);
  expect(finding?.message).toContain("its last write was refused, because its fencing token 7 was too low");
});
