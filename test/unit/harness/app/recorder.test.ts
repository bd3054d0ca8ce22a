import { expect, test } from "vitest";
import { Recorder } from "../../../../harness/app/record/recorder.ts";
import { Activity } from "../../../../harness/app/trial/activity.ts";

const makeRecorder = () => new Recorder({ plan: {}, round: 1, now: () => 1, activity: new Activity(() => 1) });

test("an Idempotency-Key makes a repeat of its own job harmless, and the request of another job no effect", () => {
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

test("an end by a signal is a crash, unless the run has sent one", () => {
  const recorder = makeRecorder();
  recorder.noteEnd(1, 1, { code: undefined, signal: "SIGABRT", wasAsked: false, lastLines: ["TypeError: no", "}"] });
  recorder.noteEnd(1, 2, { code: 143, signal: undefined, wasAsked: true, lastLines: [] });
  expect(recorder.events).toMatchObject([
    { outcome: "crashed", detail: { signal: "SIGABRT", lastError: "TypeError: no" } },
    { outcome: "exited", incarnation: 2 },
  ]);
});
