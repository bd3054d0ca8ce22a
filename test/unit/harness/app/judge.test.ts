import { expect, test } from "vitest";
import { judgeApp } from "../../../../harness/app/judge.ts";
import type { AppPlan } from "../../../../harness/app/plan.ts";
import type { ArmRound } from "../../../../harness/contracts/check.ts";
import type { FaultEffects } from "../../../../harness/contracts/fault.ts";
import type { HistoryEvent } from "../../../../harness/contracts/history.ts";
import { plan } from "../../../fixtures/results/app-result.ts";

type Event = Omit<HistoryEvent, "round" | "arm" | "atNs" | "phase"> & { phase?: HistoryEvent["phase"] };
const at = (atMs: number, event: Event): HistoryEvent => ({
  phase: "ok",
  ...event,
  atNs: atMs * 1e6,
  round: 2,
  arm: "app",
});
const effect = (atMs: number, worker: number, job: string, more: Partial<Event> = {}) =>
  at(atMs, { op: "effect", worker, incarnation: 1, job, detail: { text: `sent ${job}` }, ...more });
const lock = (atMs: number, worker: number, key: string, leaseMs = 1_000) =>
  at(atMs, { op: "acquire", worker, incarnation: 1, key, token: `t${worker}`, detail: { leaseMs } });
const unlock = (atMs: number, worker: number, key: string) => at(atMs, { op: "release", worker, incarnation: 1, key });
const mark = (atMs: number, outcome: string, detail: HistoryEvent["detail"] = {}) =>
  at(atMs, { op: "round", phase: "info", worker: 0, outcome, detail });
const fault = (fromMs: number, toMs: number, target: string, effects: FaultEffects): HistoryEvent[] =>
  [fromMs, toMs].map((atMs, index) => {
    const action = index === 0 ? "inject" : "heal";
    const detail = { id: `f-${target}`, name: "fault", target, params: {}, effects, action, plannedAtMs: null };
    return at(atMs, { op: "fault", phase: "info", worker: 0, outcome: action, detail });
  });

const inOrder = (round: number, events: readonly HistoryEvent[]): ArmRound => ({
  arm: "app",
  round,
  events: events.map((event) => ({ ...event, round })).sort((a, b) => a.atNs - b.atNs),
});
const calm = (...jobs: string[]) =>
  inOrder(1, [
    mark(0, "load-start"),
    ...jobs.map((job, index) => effect(10 * index + 10, 1, job)),
    mark(900, "drained"),
  ]);
const judge = (jobs: readonly string[], events: readonly HistoryEvent[], end = "drained") =>
  judgeApp(plan, [calm(...jobs), inOrder(2, [mark(0, "load-start"), ...events, mark(9_000, end)])]);

test("more different effects than jobs: their names hold more than the job, and nothing is known", () => {
  const sent = (atMs: number, job: string) => effect(atMs, 1, `12:00:${atMs} sent ${job}`);
  const { doubts, jobs } = judge(["12:00:01 sent 1", "12:00:02 sent 2"], [sent(10, "3"), sent(20, "4"), sent(30, "4")]);
  expect(jobs).toMatchObject({ expected: 2, done: 3, twice: 0 });
  expect(doubts).toEqual([expect.stringMatching(/^3 different effects were seen of 2 jobs\..*"12:00:30 sent 4"/)]);
  expect(judge(["12:00:01 sent 1", "12:00:02 sent 2"], [sent(10, "3"), sent(20, "4")]).doubts).toEqual([]);
});

test("a copy that stood still did a job that another had taken over", () => {
  const { findings, jobs, takeOvers } = judge(
    ["7", "8"],
    [
      ...[lock(100, 1, "lock:7"), ...fault(110, 4_000, "worker:1", { worker: "stopped" })],
      ...[lock(1_200, 2, "lock:7"), effect(1_250, 2, "7"), unlock(1_260, 2, "lock:7")],
      ...[effect(4_010, 1, "7"), effect(1_300, 2, "8")],
    ],
  );
  expect(jobs).toMatchObject({ expected: 2, done: 2, twice: 1, most: 2, lost: 0 });
  expect(takeOvers).toBe(1);
  expect(findings).toMatchObject([
    {
      check: "duplicates",
      class: "worker stood still",
      count: 1,
      message:
        "The test paused worker 1 for 3.89 s. The lock lock:7 (1 s) of worker 1 ran out, and worker 2 did job 7 too.",
    },
  ]);
  expect(findings[0]?.evidence.map(({ op }) => op)).toEqual([
    ...["acquire", "fault", "acquire", "effect", "release", "fault", "effect"],
  ]);
});

test("a worker that was killed between effect and acknowledgement", () => {
  const { findings } = judge(
    ["7"],
    [
      ...[lock(100, 1, "lock:7"), effect(150, 1, "7"), ...fault(160, 160, "worker:1", { worker: "killed" })],
      ...[lock(1_200, 2, "lock:7"), effect(1_250, 2, "7"), unlock(1_260, 2, "lock:7")],
    ],
  );
  expect(findings).toMatchObject([
    {
      class: "worker ended",
      message: "The test killed worker 1 after it had done job 7 and before Redis knew of it. Worker 2 did it again.",
    },
  ]);
});

test("of several locks that both copies had, the one of the job is named, or else none", () => {
  const messageFor = (done: string) =>
    judge(
      ["7", "8"],
      [
        ...[lock(90, 1, "lock:6"), lock(100, 1, "lock:7")],
        ...fault(110, 4_000, "worker:1", { worker: "stopped" }),
        ...[lock(1_190, 2, "lock:6"), lock(1_200, 2, "lock:7"), effect(1_250, 2, done)],
        ...[unlock(1_260, 2, "lock:6"), unlock(1_260, 2, "lock:7"), effect(4_010, 1, done)],
      ],
    ).findings[0]?.message;
  expect(messageFor("7")).toContain("The lock lock:7 (1 s) of worker 1 ran out");
  expect(messageFor("8")).toContain("The lock lock:* (1 s) of worker 1 ran out");
});

test("a lock that another copy removed is named as such", () => {
  const { findings, help } = judge(
    ["7"],
    [
      ...[lock(100, 1, "lock:7"), effect(150, 1, "7"), unlock(160, 3, "lock:7")],
      ...[lock(170, 2, "lock:7"), effect(180, 2, "7"), unlock(190, 2, "lock:7")],
    ],
  );
  expect(findings).toMatchObject([{ class: "lock removed by another" }]);
  expect(help).toMatch(/only if it still has your token/);
});

test("a copy that deletes the lock of another fails the run, also if no job was done twice for it", () => {
  const events = (checked: boolean) => [
    ...[lock(100, 1, "lock:7"), ...fault(110, 3_000, "worker:1", { worker: "stopped" })],
    ...[lock(1_200, 2, "lock:7"), effect(1_250, 2, "7"), unlock(1_260, 2, "lock:7"), lock(2_900, 2, "lock:7")],
    at(3_010, { op: "release", worker: 1, incarnation: 1, key: "lock:7", detail: { checked } }),
  ];
  const { findings, help } = judge(["7"], events(false));
  expect(findings).toMatchObject([
    {
      class: "lock deleted",
      count: 1,
      message: "Worker 1 deleted the lock lock:7 (1 s) of worker 2. In this run, no job was done twice for it.",
    },
  ]);
  expect(help).toMatch(/only if it still has your token/);
  expect(judge(["7"], events(true)).findings).toEqual([]);
});

/** A command of a copy about a job. */
const command = (atMs: number, copy: string, job: string, text: string, more: object = {}) => {
  const [worker = 0, incarnation = 1] = copy.split(".").map(Number);
  const [name = "", ...args] = text.split(" ");
  const keys = args.filter((arg) => arg === "waiting" || arg === "active");
  const does = name === "LREM" ? "removes" : "moves";
  const told = { kind: "command", command: name, args, physicalKey: keys[0], keys, does, gets: false, atStart: false };
  return at(atMs, { op: "trace", phase: "info", worker, incarnation, job, detail: { ...told, ...more } });
};
const take = (atMs: number, copy: string, job: string) =>
  command(atMs, copy, job, "LMOVE waiting active RIGHT LEFT", { gets: true });
const restart = (atMs: number, worker: number) => [
  ...fault(atMs, atMs, `worker:${worker}`, { worker: "killed" }),
  at(atMs, { op: "worker", phase: "info", outcome: "killed", worker, incarnation: 1 }),
  at(atMs + 50, { op: "worker", phase: "info", outcome: "started", worker, incarnation: 2 }),
];
const back = (atMs: number, copy: string, job: string) =>
  command(atMs, copy, job, "RPOPLPUSH active waiting", { gets: true, atStart: true });

test("a copy that gets a job from Redis twice does it twice, however soon: --effect is not to blame", () => {
  const events = [take(90, "1.1", "7"), effect(100, 1, "7"), take(700, "1.1", "7"), effect(710, 1, "7")];
  const { findings, doubts } = judgeApp(plan, [inOrder(1, [mark(0, "load-start"), ...events])]);
  expect({ findings, doubts }).toMatchObject({ findings: [{ class: "without any fault" }], doubts: [] });
});

test("a copy that starts again takes back the jobs of others: the restart is the cause, and not a pause", () => {
  const { findings } = judge(
    ["7", "8"],
    [
      ...[take(100, "1.1", "7"), take(110, "3.1", "8"), ...fault(120, 5_000, "worker:1", { worker: "stopped" })],
      ...[...restart(200, 2), back(300, "2.2", "7"), back(301, "2.2", "8")],
      ...[take(310, "2.2", "8"), take(320, "3.1", "7"), effect(315, 3, "8"), effect(400, 2, "8", { incarnation: 2 })],
      ...[effect(410, 3, "7"), effect(5_010, 1, "7")],
    ],
  );
  expect(findings).toMatchObject([
    {
      class: "taken back at a start",
      count: 2,
      message:
        "Worker 2 was started again, and took back job 8 (RPOPLPUSH active waiting), although worker 3 still worked on it. So worker 3 and worker 2 both did it.",
    },
  ]);
  expect(findings[0]?.evidence.map(({ op, worker }) => `${op} ${worker}`)).toEqual([
    ...["trace 3", "worker 2", "trace 2", "trace 2", "effect 3", "effect 2"],
  ]);
});

test("a copy that ended is the cause if its job was not finished; the command that took the job back is named", () => {
  const done = [take(100, "2.1", "7"), effect(190, 2, "7"), ...restart(200, 2)];
  const again = [back(300, "2.2", "7"), take(310, "1.1", "7"), effect(400, 1, "7")];
  expect(judge(["7"], [...done, ...again]).findings).toMatchObject([
    {
      class: "worker ended",
      message:
        "The test killed worker 2 after it had done job 7 and before Redis knew of it. Worker 2, started again, took it back (RPOPLPUSH active waiting), and worker 1 did it again.",
    },
  ]);
});

test("a job that was added twice, or that its own copy put back, was not taken back by anybody else", () => {
  const add = (atMs: number) => command(atMs, "0", "7", "LPUSH waiting 7");
  const one = [take(100, "1.1", "7"), effect(190, 1, "7")];
  const other = [take(310, "2.1", "7"), effect(400, 2, "7")];
  const classOf = (events: HistoryEvent[]) => judge(["7"], events).findings.map((finding) => finding.class);
  expect(classOf([add(10), add(20), ...one, ...other])).toEqual(["added twice"]);
  expect(classOf([add(10), ...one, command(200, "1.1", "7", "LPUSH waiting 7"), ...other])).toEqual(["put back"]);
});

test("a copy that was told to end put its job back, and finished it anyway", () => {
  const told = at(150, { op: "worker", phase: "info", outcome: "stopping", worker: 2, incarnation: 1 });
  const first = [take(100, "2.1", "7"), told, command(160, "2.1", "7", "LPUSH waiting 7"), effect(190, 2, "7")];
  const trouble = [...first, take(310, "1.1", "7"), effect(400, 1, "7"), mark(9_000, "drained")];
  const usual = inOrder(1, [take(5, "1.1", "7"), effect(10, 1, "7"), mark(900, "drained")]);
  expect(judgeApp(plan, [usual, inOrder(2, trouble)]).findings).toMatchObject([
    {
      class: "given back",
      message:
        "The test told worker 2 to end. Then worker 2 put job 7 back (LPUSH waiting 7), but worker 2 did it anyway. Worker 1 did it again.",
    },
  ]);
});

test("a job that its copy finished in Redis may have been done, although the copy ended before it told of it", () => {
  const events = [effect(50, 1, "7"), take(100, "2.1", "8"), ...restart(200, 2)];
  const finished = command(190, "2.1", "8", "LREM active 1 8");
  expect(judge(["7", "8"], events).findings).toMatchObject([{ class: "never done" }]);
  expect(judge(["7", "8"], [...events, finished])).toMatchObject({
    findings: [],
    doubts: [expect.stringMatching(/^No effect was seen of job 8/)],
  });
});

test("a copy that is told to end still gets the job for which it waits", () => {
  const told = at(99, { op: "worker", phase: "info", outcome: "stopping", worker: 2, incarnation: 1 });
  const { findings } = judge(["7", "8"], [effect(50, 1, "7"), told, take(100, "2.1", "8")]);
  expect(findings).toMatchObject([
    {
      message:
        "Job 8 was never done. The test told worker 2 to end. After that, worker 2 still got job 8 from Redis (LMOVE waiting active RIGHT LEFT). No other copy got the job.",
      evidence: [{ op: "worker" }, { op: "trace" }],
    },
  ]);
});

test("a job whose reply came late is lost if its copy runs on, and the jobs of all others that ended were done", () => {
  const held = fault(250, 5_000, "client:1-node:1", { link: "interrupted", holdsReplies: true });
  const events = [effect(50, 1, "7"), ...restart(200, 2), ...held, take(300, "1.1", "8"), effect(5_100, 1, "6")];
  expect(judge(["6", "7", "8"], events, "gave-up")).toMatchObject({
    findings: [
      {
        class: "forgotten",
        count: 1,
        message: expect.stringMatching(
          /^Job 8 was never done\. Redis gave job 8 to worker 1 \(LMOVE waiting .*\), but the reply came late or never: the test held back replies .* for 4\.75 s\. .* Worker 1 runs on/,
        ),
      },
    ],
    jobs: { lost: 1, unfinished: 0 },
  });
  // Another job of a copy that ended still waits. So the queue may just take long.
  const late = judge(["6", "7", "8", "9"], [...events, take(150, "2.1", "9")], "gave-up");
  expect(late).toMatchObject({ findings: [], jobs: { lost: 0, unfinished: 2 } });
});

test("a job is lost if a copy noted it as done before its effect, but not if the copy had the time for this effect", () => {
  const calmRound = inOrder(1, [
    ...[mark(0, "load-start"), take(10, "1.1", "7"), effect(110, 1, "7"), take(120, "1.1", "8"), effect(240, 1, "8")],
    mark(900, "drained"),
  ]);
  const again = [effect(50, 1, "7"), take(2_000, "1.1", "8"), command(2_010, "1.1", "8", "LREM active 1 8")];
  const killedAfter = (ms: number) => {
    const before = [take(200 - ms, "2.1", "8"), command(201 - ms, "2.1", "8", "SET mailed:8 1"), ...restart(200, 2)];
    return judgeApp(plan, [calmRound, inOrder(2, [...before, ...again, mark(9_000, "drained")])]);
  };
  expect(killedAfter(50)).toMatchObject({
    findings: [
      {
        class: "taken for done",
        message:
          "Job 8 was never done. The test killed worker 2 before it had done job 8. Worker 2 had already noted something about it (SET mailed:8 1). Worker 1 got the job later, and finished it without doing it (LREM active 1 8).",
      },
    ],
    jobs: { lost: 1 },
  });
  expect(killedAfter(150)).toMatchObject({
    findings: [],
    doubts: [expect.stringMatching(/^No effect was seen of job 8/)],
  });
});

test("beside a job that was surely lost, the verdict names those that may have been done", () => {
  const jobs = ["7", "8", "9"].flatMap((job, index) => [
    take(10 + 150 * index, "1.1", job),
    effect(110 + 150 * index, 1, job),
  ]);
  const calmRound = inOrder(1, [mark(0, "load-start"), ...jobs, mark(900, "drained")]);
  const early = [take(150, "2.1", "8"), command(160, "2.1", "8", "SET mailed:8 1"), ...restart(200, 2)];
  const late = [take(50, "3.1", "9"), command(60, "3.1", "9", "SET mailed:9 1"), ...restart(200, 3)];
  const again = ["8", "9"].flatMap((job, index) => [
    take(2_000 + index, "1.1", job),
    command(2_010 + index, "1.1", job, `LREM active 1 ${job}`),
  ]);
  const trouble = inOrder(2, [effect(50, 1, "7"), ...early, ...late, ...again, mark(9_000, "drained")]);
  const { findings, jobs: counted } = judgeApp(plan, [calmRound, trouble]);
  expect(findings).toMatchObject([
    { count: 1, message: expect.stringMatching(/^Job 8 was .* No effect was seen of job 9 either/) },
  ]);
  expect(counted).toMatchObject({ expected: 3, done: 1, lost: 1 });
});

test("a job stays locked for a day if a copy claimed it and ended; a claim of some minutes only makes it late", () => {
  const claim = (leaseMs: number) => [
    command(100, "2.1", "8", "SMEMBERS open", { does: "reads", gets: true }),
    ...[lock(110, 2, "claim:8", leaseMs), ...restart(200, 2), effect(300, 1, "7")],
  ];
  const inVain = { ...lock(400, 1, "claim:8"), phase: "fail" } as const;
  expect(judge(["7", "8"], [...claim(86_400_000), inVain], "gave-up")).toMatchObject({
    findings: [
      {
        class: "locked for long",
        message:
          "Job 8 was never done. The test killed worker 2 while it had the lock claim:8. No copy does the job before this lock ends, 24 h after it was acquired.",
      },
    ],
    jobs: { lost: 1, unfinished: 0 },
  });
  const late = { findings: [], jobs: { unfinished: 1 } };
  expect(judge(["7", "8"], [...claim(600_000), inVain], "gave-up")).toMatchObject(late);
  // No copy asked for it. So it may be no lock at all.
  expect(judge(["7", "8"], claim(86_400_000), "gave-up")).toMatchObject(late);
});

test("without any fault: the copy that came too late did the job anyway, or did not look again", () => {
  const inCalm = (events: readonly HistoryEvent[]) =>
    judgeApp(plan, [inOrder(1, [mark(0, "load-start"), ...events])]).findings;
  const sees = (atMs: number, copy: string) =>
    command(atMs, copy, "7", "ZRANGEBYSCORE waiting", { does: "reads", gets: true });
  const both = [sees(10, "1.1"), sees(11, "2.1"), effect(50, 1, "7"), effect(51, 2, "7")];
  const claims = [
    command(20, "1.1", "7", "ZREM waiting 7", { does: "removes" }),
    command(21, "2.1", "7", "ZREM waiting 7", { does: "nothing" }),
  ];
  expect(inCalm([...both, ...claims])).toMatchObject([
    {
      class: "not claimed",
      message:
        "Worker 1 and worker 2 both saw job 7. Worker 2 came too late to take it (ZREM waiting 7 changed nothing), and did it anyway.",
    },
  ]);
  const inTurn = [lock(10, 1, "lock:7"), effect(50, 1, "7"), unlock(60, 1, "lock:7")];
  const again = [lock(700, 2, "lock:7"), effect(750, 2, "7"), unlock(760, 2, "lock:7")];
  expect(inCalm([...inTurn, ...again])).toMatchObject([
    {
      class: "not looked again",
      message:
        "Worker 1 did job 7 with the lock lock:7, and released it. Then worker 2 got this lock, and did job 7 again.",
    },
  ]);
});

test("a copy that gives a job up, and does it later anyway", () => {
  const gaveUp = [take(100, "1.1", "7"), command(2_100, "1.1", "7", "LPUSH waiting 7"), effect(2_600, 1, "7")];
  expect(judge(["7"], [...gaveUp, take(2_200, "2.1", "7"), effect(2_700, 2, "7")]).findings).toMatchObject([
    {
      class: "given up",
      message:
        "Worker 1 gave up job 7, and put it back into the queue (LPUSH waiting 7). But 500 ms later, it did the job anyway. Worker 2 did it again.",
    },
  ]);
});

test("two copies with one consumer name get the same entries", () => {
  const read = (atMs: number, copy: string, id: string) =>
    command(atMs, copy, "7", `XREADGROUP GROUP mail sender COUNT 1 STREAMS waiting ${id}`, { gets: true });
  const events = [...restart(50, 2), read(100, "1.1", ">"), read(150, "2.2", "0"), effect(200, 1, "7")];
  expect(judge(["7"], [...events, effect(250, 2, "7", { incarnation: 2 })]).findings).toMatchObject([
    {
      class: "same consumer",
      message:
        "Worker 1 and worker 2 are both the consumer sender of their group. So worker 2 also got job 7 (XREADGROUP GROUP mail sender COUNT 1 STREAMS waiting 0), which worker 1 had.",
    },
  ]);
});

test("a new key with each try is the cause, whatever led to the repetition", () => {
  const sent = (atMs: number, worker: number, key: string) =>
    effect(atMs, worker, "7", { detail: { text: "POST", key } });
  const events = [take(100, "2.1", "7"), sent(190, 2, "a1"), ...restart(200, 2), back(300, "2.2", "7")];
  expect(judge(["7"], [...events, take(310, "1.1", "7"), sent(400, 1, "b2")]).findings).toMatchObject([
    { class: "new key", message: expect.stringMatching(/^The test killed worker 2 .* was not the same \(a1 and b2\)/) },
  ]);
});

test("a copy that ended by itself is no victim of the test", () => {
  const events = [
    ...[lock(100, 2, "lock:7"), effect(150, 2, "7")],
    at(160, { op: "worker", phase: "info", outcome: "crashed", worker: 2, incarnation: 1, detail: { code: 1 } }),
    at(170, { op: "worker", phase: "info", outcome: "started", worker: 2, incarnation: 2 }),
    ...fault(400, 400, "worker:2", { worker: "killed" }),
    ...[lock(1_200, 3, "lock:7"), effect(1_250, 3, "7"), unlock(1_260, 3, "lock:7")],
  ];
  expect(judge(["7"], events).findings).toMatchObject([
    {
      class: "worker ended",
      message:
        "Worker 2 ended by itself (exit code 1) after it had done job 7 and before Redis knew of it. Worker 3 did it again.",
    },
  ]);
});

test("jobs that are still in Redis are lost if their lock never ends, or if nobody looks for them", () => {
  const killed = restart(200, 2);
  const forEver = { ...lock(100, 2, "lock:8"), detail: {} };
  const others = [lock(40, 1, "lock:7"), effect(50, 1, "7"), unlock(60, 1, "lock:7")];
  expect(judge(["7", "8"], [...others, forEver, ...killed], "gave-up")).toMatchObject({
    findings: [{ class: "locked for ever", message: expect.stringMatching(/^Job 8 was never done.* has no TTL/) }],
    jobs: { lost: 1, unfinished: 0 },
  });
  const left = (events: HistoryEvent[]) =>
    judgeApp(plan, [
      calm("7", "8"),
      inOrder(2, [
        ...[...events, effect(50, 1, "7"), ...killed, mark(9_000, "gave-up", { left: ["bq:mail:active"] })],
        // Bee-Queue has such jobs in a set, too.
        mark(9_100, "copies-ended", { open: [["8", "bq:mail:stalling *"]] }),
      ]),
    ]);
  // Each worker looks once when it starts.
  const looks = [1, 2].map((worker) => lock(10, worker, "bq:mail:stallBlock"));
  expect(left(looks)).toMatchObject({ findings: [{ class: "nobody looks" }], jobs: { lost: 1 } });
  expect(left([...looks, lock(20, 1, "bq:mail:stallBlock")])).toMatchObject({ findings: [], jobs: { unfinished: 1 } });
});

test("faults that hit no copy at work are worth another try, and the last try counts", () => {
  const done = [lock(100, 1, "lock:7"), effect(150, 1, "7"), unlock(160, 1, "lock:7")];
  const idle = [mark(0, "load-start"), ...done, ...fault(200, 4_000, "worker:1", { worker: "stopped" })];
  const missed = inOrder(2, [...idle, mark(9_000, "drained")]);
  expect(judgeApp(plan, [calm("7"), missed])).toMatchObject({
    findings: [],
    isWorthAnotherTry: true,
    doubts: [expect.stringMatching(/^No copy lost the lock of a job while it did the job/)],
  });
  const hit = inOrder(3, [
    ...[mark(0, "load-start"), lock(100, 1, "lock:7"), ...fault(110, 4_000, "worker:1", { worker: "stopped" })],
    ...[lock(1_200, 2, "lock:7"), effect(1_250, 2, "7"), unlock(1_260, 2, "lock:7"), mark(9_000, "drained")],
  ]);
  expect(judgeApp(plan, [calm("7"), missed, hit])).toMatchObject({
    takeOvers: 1,
    doubts: [],
    isWorthAnotherTry: false,
  });
  // A lease that outlasts the faults does so the next time, too.
  const long = { ...lock(100, 1, "lock:7"), detail: { leaseMs: 600_000 } };
  expect(judge(["7"], [long, ...done.slice(1)])).toMatchObject({ isWorthAnotherTry: false });
});

test("effects with a key that their receiver knows again do no harm", () => {
  const { findings, jobs, doubts } = judge(
    ["7"],
    [
      ...[lock(100, 1, "lock:7"), effect(150, 1, "7"), ...fault(160, 160, "worker:1", { worker: "killed" })],
      ...[lock(1_200, 2, "lock:7"), effect(1_250, 2, "7", { outcome: "fenced" }), unlock(1_260, 2, "lock:7")],
    ],
  );
  expect({ findings, doubts }).toEqual({ findings: [], doubts: [] });
  expect(jobs).toMatchObject({ twice: 0, harmless: 1 });
});

test("a job that the calm round had shown, and that nobody did, is lost where the queue is empty, and else late", () => {
  const events = [effect(100, 1, "7"), ...fault(160, 160, "worker:1", { worker: "killed" })];
  expect(judge(["7", "8"], events).findings).toMatchObject([{ check: "lost work", count: 1 }]);
  const late = judge(["7", "8"], events, "gave-up");
  expect(late.findings).toEqual([]);
  expect(late.jobs).toMatchObject({ lost: 0, unfinished: 1 });
  expect(late.doubts[0]).toMatch(/^1 of 2 jobs was not done/);
});

test("where effects have random names, jobs that are missing are counted", () => {
  const events = [effect(100, 1, "c"), effect(200, 1, "d"), ...fault(210, 210, "worker:1", { worker: "killed" })];
  const { findings, jobs } = judge(["a", "b", "x"], events);
  expect(jobs).toMatchObject({ expected: 3, done: 2, lost: 1 });
  expect(findings).toMatchObject([{ message: expect.stringMatching(/^1 job was never done, and waits in no queue/) }]);
});

test("most jobs can be lost", () => {
  const { jobs } = judge(["1", "2", "3", "4", "5"], [effect(100, 1, "1")]);
  expect(jobs).toMatchObject({ expected: 5, done: 1, lost: 4 });
});

test("a job that the queue has given up is lost, and the verdict says where it is", () => {
  const { findings } = judgeApp(plan, [
    calm("7", "8"),
    inOrder(2, [
      mark(0, "load-start"),
      effect(100, 1, "7"),
      mark(9_000, "drained", { givenUp: ["rq:failed:default"] }),
    ]),
  ]);
  expect(findings).toMatchObject([
    { class: "never done", message: expect.stringMatching(/Job 8 was never done.* are in rq:failed:default\.$/) },
  ]);
});

test("a job whose second worker finished it without an effect may have been done by the first, which was killed", () => {
  const events = [
    ...[lock(100, 1, "lock:7"), effect(150, 1, "7"), unlock(160, 1, "lock:7")],
    ...[lock(170, 1, "lock:8"), ...fault(180, 180, "worker:1", { worker: "killed" })],
    ...[lock(1_200, 2, "lock:8"), unlock(1_210, 2, "lock:8")],
  ];
  const { findings, jobs, doubts } = judge(["7", "8"], events);
  expect({ findings, lost: jobs.lost }).toEqual({ findings: [], lost: 0 });
  expect(doubts).toEqual([
    expect.stringMatching(/^No effect was seen of job 8, although copies took the work for done/),
  ]);
});

test("two lines of one copy about one job are no duplicate, two copies that do one job are, also when all is calm", () => {
  const only = (...effects: HistoryEvent[]) => judgeApp(plan, [inOrder(1, [mark(0, "load-start"), ...effects])]);
  const twoLines = only(effect(100, 1, "7"), effect(103, 1, "7"));
  expect(twoLines.findings).toEqual([]);
  expect(twoLines.doubts[0]).toMatch(/Make --effect match one line for each job/);
  expect(only(effect(100, 1, "7"), effect(103, 2, "7")).findings).toMatchObject([{ class: "without any fault" }]);
});

test("a lock that ran out on a calm day may have been the machine's fault", () => {
  const events = [lock(100, 1, "lock:7"), lock(1_200, 2, "lock:7"), effect(1_250, 2, "7"), effect(1_300, 1, "7")];
  const more = [unlock(1_310, 2, "lock:7")];
  const { findings, doubts } = judgeApp(plan, [inOrder(1, [mark(0, "load-start"), ...events, ...more])]);
  expect(findings).toEqual([]);
  expect(doubts[0]).toMatch(/or this machine was too busy/);
});

test("effects in a file, of which nobody knows whose they are, are explained by the lock that was lost", () => {
  const { findings } = judge(
    ["7", "8"],
    [
      ...[lock(50, 2, "lock:8"), effect(60, 0, "8"), unlock(70, 2, "lock:8")],
      ...[lock(100, 1, "lock:7"), ...fault(110, 4_000, "worker:1", { worker: "stopped" })],
      ...[lock(1_200, 2, "lock:7"), effect(1_250, 0, "7"), unlock(1_260, 2, "lock:7"), effect(4_010, 0, "7")],
    ],
  );
  expect(findings).toMatchObject([
    {
      message:
        "The test paused worker 1 for 3.89 s. The lock lock:7 (1 s) of worker 1 ran out, and worker 2 did job 7 too.",
    },
  ]);
});

test("a copy that stood still with nothing in hand proves nothing", () => {
  const killed = [lock(100, 3, "lock:7"), ...fault(110, 110, "worker:3", { worker: "killed" })];
  const redone = [lock(1_200, 2, "lock:7"), effect(1_210, 2, "7"), unlock(1_220, 2, "lock:7")];
  const stop = fault(1_300, 4_000, "worker:1", { worker: "stopped" });
  expect(judge(["7"], [...killed, ...redone, ...stop]).doubts).toEqual([expect.stringMatching(/^A copy stood still/)]);
  expect(judge(["7"], [...killed, ...redone]).doubts).toEqual([]);
});

test("a program that does nothing any more once things go wrong does not pass", () => {
  const ownWork: AppPlan = { ...plan, work: { from: "program" } };
  const { doubts } = judgeApp(ownWork, [calm("7"), inOrder(2, [mark(0, "load-start"), mark(9_000, "gave-up")])]);
  expect(doubts).toEqual(["No copy did any job after things had begun to go wrong."]);
});

test("where no lock was ever lost, the run could not have failed", () => {
  const { doubts } = judge(["7"], [lock(100, 1, "lock:7"), effect(150, 1, "7"), unlock(160, 1, "lock:7")]);
  expect(doubts).toHaveLength(1);
  expect(doubts[0]).toMatch(/could go wrong/);
});

test("a job that Redis still has as open is not lost; and one that was done may be done again", () => {
  const ended = mark(9_100, "copies-ended", { open: [["8", "reports * running"]] });
  const undone = judgeApp(plan, [calm("7", "8"), inOrder(2, [effect(50, 1, "7"), mark(9_000, "drained"), ended])]);
  expect(undone).toMatchObject({ findings: [], jobs: { lost: 0, unfinished: 1 } });
  expect(undone.doubts).toEqual([expect.stringMatching(/Redis still has work in reports \* running: the program may/)]);
  const all = [effect(50, 1, "7"), effect(60, 1, "8"), mark(9_000, "drained"), ended];
  expect(judgeApp(plan, [calm("7", "8"), inOrder(2, all)]).doubts).toEqual([
    "Job 8 was done, but Redis still has it as open (reports * running). The program may do such jobs again later than the run waited.",
  ]);
});

test("a job that Redis has like jobs that are done may be done, although its copy ended before it told of it", () => {
  const events = [effect(50, 1, "7"), take(100, "2.1", "8"), ...restart(120, 2), mark(9_000, "drained")];
  const { findings, doubts } = judgeApp(plan, [
    calm("7", "8"),
    inOrder(2, [...events, mark(9_100, "copies-ended", { notedAsDone: ["8"] })]),
  ]);
  expect({ findings, doubts }).toEqual({
    findings: [],
    doubts: [expect.stringMatching(/^No effect was seen of job 8/)],
  });
  expect(judgeApp(plan, [calm("7", "8"), inOrder(2, events)]).findings).toMatchObject([{ class: "never done" }]);
});

test("an empty Redis tells nothing about jobs that are kept elsewhere", () => {
  const calmRound = (messages: number) =>
    inOrder(1, [effect(10, 1, "7"), effect(20, 1, "8"), mark(900, "drained"), mark(910, "copies-ended", { messages })]);
  const trouble = inOrder(2, [effect(50, 1, "7"), mark(9_000, "drained")]);
  expect(judgeApp(plan, [calmRound(2), trouble]).jobs).toMatchObject({ lost: 1, unfinished: 0 });
  expect(judgeApp(plan, [calmRound(0), trouble])).toMatchObject({
    findings: [],
    jobs: { lost: 0, unfinished: 1 },
    doubts: [expect.stringMatching(/^1 of 2 jobs was not done .* probably not kept in Redis/)],
  });
});

test("jobs without an effect even when nothing goes wrong: the run cannot tell whether they should have one", () => {
  const events = [effect(10, 1, "7"), mark(900, "drained"), mark(910, "copies-ended", { undone: ["8"] })];
  const { findings, doubts } = judgeApp(plan, [
    inOrder(1, events),
    inOrder(2, [effect(50, 1, "7"), mark(9_000, "drained")]),
  ]);
  expect({ findings, doubts }).toEqual({
    findings: [],
    doubts: [expect.stringMatching(/^No effect was seen of job 8, even without faults, although Redis had it\./)],
  });
});

test("a job that the run added is known in the path of its request", () => {
  const added: AppPlan = {
    ...plan,
    work: { from: "command for each job", command: "add {id}", jobs: 2, perSecond: 10 },
  };
  const arrive = (job: string) => at(5, { op: "arrive", worker: 0, job });
  const trouble = inOrder(2, [arrive("17"), arrive("18"), effect(50, 1, "/letters/17"), mark(9_000, "drained")]);
  const { jobs, findings } = judgeApp(added, [calm("/letters/1"), trouble]);
  expect(jobs).toMatchObject({ expected: 2, done: 1, lost: 1 });
  expect(findings[0]?.message).toMatch(/^Job 18 was never done/);
});

test("what differs in more than its numbers is not one job done twice: the pattern is wrong", () => {
  const line = (atMs: number, worker: number, job: string, text: string) =>
    effect(atMs, worker, job, { detail: { text } });
  const inCalm = (...effects: HistoryEvent[]) => judgeApp(plan, [inOrder(1, [mark(0, "load-start"), ...effects])]);
  const isDoubted = (...effects: HistoryEvent[]) => {
    const { findings, doubts } = inCalm(...effects);
    return findings.length === 0 && /count as the same job/.test(`${doubts}`);
  };
  expect(isDoubted(line(10, 1, "1", "sent 12"), line(9_000, 2, "1", "sent 13"))).toBe(true);
  expect(isDoubted(line(10, 1, "invoice", "sent invoice 12"), line(20, 2, "invoice", "sent invoice 13"))).toBe(true);
  expect(isDoubted(line(10, 1, "7", "order 7 to customer"), line(20, 1, "7", "order 7 to warehouse"))).toBe(true);
  expect(isDoubted(line(10, 1, "7", "10:31 sent 7 in 8.1 ms"), line(9_000, 2, "7", "10:40 sent 7 in 12 ms"))).toBe(
    false,
  );
  expect(isDoubted(line(10, 1, "monday", "10:31 sent monday"), line(9_000, 2, "monday", "10:40 sent monday"))).toBe(
    false,
  );
});

test("names of which only the first number is the same may be one job, if the program finds its work by itself", () => {
  const alone: AppPlan = { ...plan, work: { from: "program" } };
  const events = [effect(50, 1, "7 in 8.1 ms"), effect(60, 2, "7 in 12 ms"), mark(9_000, "drained")];
  const doubtsOf = (...calmJobs: string[]) => judgeApp(alone, [calm(...calmJobs), inOrder(2, events)]).doubts;
  expect(doubtsOf("5 in 8 ms", "6 in 9 ms")).toEqual([
    expect.stringMatching(/^"7 in 8\.1 ms" and "7 in 12 ms" count as two jobs/),
  ]);
  // Here, this is so even without faults.
  expect(doubtsOf("5 item 1", "5 item 2")).toEqual([]);
});

test("a script that finishes a job may have had the effect, although its copy ended before it told of it", () => {
  const calmRound = inOrder(1, [
    mark(0, "load-start"),
    take(10, "1.1", "7"),
    effect(200, 1, "7"),
    mark(900, "drained"),
  ]);
  const finished = command(110, "2.1", "8", "EVALSHA 1f 2 waiting booked 8");
  const trouble = inOrder(2, [
    effect(50, 1, "7"),
    take(100, "2.1", "8"),
    finished,
    ...restart(120, 2),
    mark(9_000, "drained"),
  ]);
  const known = inOrder(1, [...calmRound.events, effect(300, 1, "8")]);
  expect(judgeApp(plan, [known, trouble])).toMatchObject({
    findings: [],
    doubts: [expect.stringMatching(/^No effect was seen of job 8/)],
  });
});
