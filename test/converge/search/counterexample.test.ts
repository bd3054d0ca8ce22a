// @module-tag gate

import { describe, expect, test } from "vitest";
import { POOL_COUNT } from "../../../harness/converge/schedule/key-pool.ts";
import { Generator, HEADER, KIND, STRIDE } from "../../../harness/converge/schedule/schedule.ts";
import {
  describeHungSchedule,
  describeRecording,
  shrinkAndDescribe,
} from "../../../harness/converge/search/counterexample.ts";
import { runTask } from "../../../harness/converge/task.ts";
import { possibleKinds } from "../../../harness/converge/world/events.ts";
import { Runner } from "../../../harness/converge/world/runner.ts";
import { convergeStepSchema } from "../../../harness/results/converge-schema.ts";
import { documentAdapter, type Mistake } from "../../fixtures/converge/document.ts";

function firstFailure(mistake: Mistake, oracle: string, where: "at an event" | "at the end" = "at an event") {
  const runner = new Runner(documentAdapter(mistake), { regions: 3, maxEvents: 60 });
  const generator = new Generator({
    seed: 5,
    minEvents: 60,
    maxEvents: 60,
    pools: POOL_COUNT,
    kinds: possibleKinds(runner.world),
    regions: [3],
  });
  for (let index = 0; index < 5_000; index++) {
    const schedule = generator.generate(index);
    const failure = runner.run(schedule, true);
    const isThere = failure?.oracle === oracle && (failure.event === 60) === (where === "at the end");
    if (isThere) return { runner, schedule: schedule.slice() };
  }
  throw new Error(`${oracle} was not found`);
}

describe("a shrunk CRDT counterexample", () => {
  const { runner, schedule } = firstFailure("receive-ignores-wall", "HLC-RECEIVE");
  const found = runTask(shrinkAndDescribe(runner, schedule, "HLC-RECEIVE", true));

  test("lists its steps with the expected and the actual result", () => {
    expect(found.steps.map(({ text }) => text)).toEqual(["fra sends m0 (state) to cai", "cai receives m0 from fra"]);
    expect(found).toMatchObject({ eventsAfter: 2, failedAt: 1, region: 1 });
    expect(found).toMatchObject({
      expected: "a timestamp above the remote (0, 0) and the local (0, 0), not below the wall clock 1771300000000",
      actual: "(0, 1)",
    });
    expect(found.values).toEqual(Array(2).fill("{counters: {}, fields: {}, sets: {}}"));
  });

  test("includes the message endpoints, clocks and values that a space-time diagram needs", () => {
    for (const step of found.steps) convergeStepSchema.parse(step);
    expect(found.steps[0]).toMatchObject({ kind: "send", region: 0, sent: [{ number: 0, from: 0, to: 1 }] });
    expect(found.steps[1]).toMatchObject({ kind: "deliver", region: 1, received: { number: 0, from: 0, to: 1 } });
    expect(found.steps[1]).toMatchObject({ clock: { wallMs: 1_771_300_000_000, l: 0, c: 1 } });
    expect(found.steps[0]).toMatchObject({ value: "{counters: {}, fields: {}, sets: {}}" });
  });

  test("is identical when a fresh runner produces it", () => {
    const fresh = firstFailure("receive-ignores-wall", "HLC-RECEIVE");
    const again = runTask(shrinkAndDescribe(fresh.runner, fresh.schedule, "HLC-RECEIVE", true));
    expect(JSON.stringify(again)).toBe(JSON.stringify(found));
  });

  test("reproduces the same failure when replayed", () => {
    const replayed = runTask(describeRecording(runner.withSize(found.recording!.regions), found.recording!));
    expect(replayed).toEqual({ ...found, eventsBefore: 2 });
  });

  test("names the check that its schedule really fails, even if the shrinker was told to reproduce a different check's failure", () => {
    expect(runTask(shrinkAndDescribe(runner, schedule, "CAUSALITY", true)).oracle).toBe("HLC-RECEIVE");
  });
});

test("a CRDT counterexample ends with the step that threw", () => {
  const { runner, schedule } = firstFailure("throws", "CRASH");
  const found = runTask(shrinkAndDescribe(runner, schedule, "CRASH", true));
  expect(found.steps).toHaveLength(7);
  expect(found).toMatchObject({
    failedAt: 6,
    expected: "no exception",
    actual: "apply() threw Error: more operations than expected",
  });
});

test("the counterexample of a hung CRDT adapter ends with the step that hung", () => {
  const { runner, schedule } = firstFailure("no-tombstone", "RESURRECTED");
  const told = runTask(describeHungSchedule(runner, schedule, false, 10, "did not return within 5000 ms"));
  expect(told.steps).toHaveLength(11);
  expect(told.steps.at(-1)?.text).toMatch(
    /^\w+ receives m\d+ from \w+$|^\w+ (adds|removes) "\w+" |^a step of \w+ runs \(\w+\)$/,
  );
  expect(told.actual).toBe("the adapter did not return within 5000 ms");
  expect(told).toMatchObject({ oracle: "CRASH", failedAt: 10, eventsBefore: 11, eventsAfter: 11 });
});

test("a CRDT adapter's hang is not reported if rerunning its schedule never reaches the step that hung", () => {
  const { runner, schedule } = firstFailure("no-tombstone", "RESURRECTED");
  const delivery = schedule.slice(0, HEADER + STRIDE);
  delivery.set([KIND.deliver, 0, 0, 0], HEADER);
  // The delivery cannot happen, because no message has been sent.
  expect(runTask(describeHungSchedule(runner, delivery, false, 0, "did not return within 2 ms")).oracle).toBe("");
});
