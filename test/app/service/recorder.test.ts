import { expect, onTestFinished, test, vi } from "vitest";
import { Activity } from "../../../harness/service/record/activity.ts";
import { Recorder } from "../../../harness/service/record/recorder.ts";

const makeRecorder = () => new Recorder({ plan: {}, round: 1, now: () => 1, activity: new Activity(() => 1) });

test("a request with a reused Idempotency-Key is a harmless retry if it comes from the same job, and a lost side effect if it comes from another", () => {
  const recorder = makeRecorder();
  for (const [identity, key] of [
    ["1", "a"],
    ["1", "a"],
    ["2", "a"],
    ["1", "b"],
    ["3", undefined],
    ["3", undefined],
  ])
    recorder.noteEffect({ identity, key, text: "" }, 1);
  expect(recorder.events.map(({ outcome }) => outcome).join()).toBe("first,fenced,shared-key,repeated,first,repeated");
  expect(recorder.formatEffects()).not.toContain('"job":"2"');
});

test("a worker's death by a signal is recorded as a crash, unless Holdfast asked it to stop", () => {
  const recorder = makeRecorder();
  recorder.noteEnd(1, 1, { code: undefined, signal: "SIGABRT", wasAsked: false, lastLines: ["TypeError: no", "}"] });
  recorder.noteEnd(1, 2, { code: 143, signal: undefined, wasAsked: true, lastLines: [] });
  expect(recorder.events).toMatchObject([
    { outcome: "crashed", detail: { signal: "SIGABRT", lastError: "TypeError: no" } },
    { outcome: "exited", incarnation: 2 },
  ]);
});

test("each event of a program under test is stored immediately, with its time, round and process", () => {
  const stored = [];
  const activity = new Activity(() => 1);
  const recorder = new Recorder({ plan: {}, round: 3, now: () => 5e6, activity, store: (one) => stored.push(one) });
  recorder.noteStart(2, 4, 99);
  recorder.noteStart(1, 1);
  recorder.mark("drained", {});
  recorder.noteOffer("7", "u");
  recorder.noteOfferEnd("7", true);
  recorder.noteOfferEnd("8", false);
  recorder.noteRefusal("7");
  recorder.noteEffect({ identity: "7", text: "t", key: "k" }, 2);
  recorder.noteEffect({ identity: "8", text: "t", key: "k" }, 2);
  recorder.noteEnd(2, 4, { code: 1, signal: null, error: "Error: own", wasAsked: false, lastLines: ["Error: other"] });
  const at = { atNs: 5e6, round: 3, arm: "app", worker: 0 };
  const ofWorker = { ...at, op: "worker", phase: "info", worker: 2, incarnation: 4 };
  expect(stored).toEqual([
    { ...ofWorker, outcome: "started", detail: { pid: 99 } },
    { ...ofWorker, outcome: "started", worker: 1, incarnation: 1, detail: { pid: null } },
    { ...at, op: "round", phase: "info", outcome: "drained", detail: {} },
    { ...at, op: "arrive", phase: "invoke", job: "7", detail: { uuid: "u" } },
    { ...at, op: "arrive", phase: "ok", job: "7", detail: {} },
    { ...at, op: "arrive", phase: "info", job: "8", detail: {} },
    { ...at, op: "arrive", phase: "fail", job: "7", detail: {} },
    { ...ofWorker, op: "effect", phase: "ok", outcome: "first", job: "7", detail: { text: "t", key: "k" } },
    { ...ofWorker, outcome: "shared-key", detail: { job: "8", firstJob: "7", key: "k", text: "t" } },
    { ...ofWorker, outcome: "crashed", detail: { code: 1, signal: null, lastError: "Error: own" } },
  ]);
});

test.each([
  [0, "fail", false],
  [200, "ok", true],
  [399, "ok", true],
  [400, "fail", true],
  [499, "fail", true],
  [500, "fail", false],
])("an HTTP response with status %d is recorded as %s, and marks its worker as ready: %s", (status, phase, isReady) => {
  const activity = { noteReady: vi.fn(), noteWork: vi.fn() };
  const recorder = new Recorder({ plan: {}, round: 1, now: () => 1, activity } as never);
  recorder.noteAnswer({ worker: 2, request: "GET /", status, tookMs: 1 } as never);
  expect(recorder.events).toMatchObject([{ op: "deliver", phase, worker: 2, incarnation: 1, detail: { status } }]);
  expect([activity.noteReady.mock.calls, activity.noteWork.mock.calls]).toEqual([
    isReady ? [[2]] : [],
    phase === "ok" ? [[2]] : [],
  ]);
});

test("at most a thousand output lines that match --never are recorded", () => {
  const recorder = new Recorder({ plan: { never: ["^a"] }, round: 1, now: () => 1, activity: new Activity(() => 1) });
  for (const line of ["b", ...Array(1_001).fill("ab")]) recorder.noteLine(1, line);
  expect(recorder.events).toHaveLength(1_000);
  expect(recorder.events[0]).toMatchObject({ outcome: "never", detail: { pattern: "^a", text: "ab" } });
  const lenient = makeRecorder();
  lenient.noteLine(1, "anything");
  expect(lenient.events).toEqual([]);
});

test("the --check command gets each side effect as a line of JSON, with its wall-clock time", () => {
  const clock = vi.spyOn(Date, "now").mockReturnValue(1_000);
  onTestFinished(() => clock.mockRestore());
  let nowNs = 0;
  const recorder = new Recorder({ plan: {}, round: 1, now: () => nowNs, activity: new Activity(() => 1) });
  for (nowNs of [2e6, 9e6]) recorder.noteEffect({ identity: "7", text: "t", key: "k" }, 1);
  const line = (timeMs, harmless) => JSON.stringify({ job: "7", timeMs, worker: 1, text: "t", key: "k", harmless });
  expect(recorder.formatEffects()).toBe(`${line(993, false)}\n${line(1_000, true)}\n`);
});
