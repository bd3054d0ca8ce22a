// @module-tag gate

import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
import { parseConvergePlan } from "../../harness/converge/plan.ts";
import { type ConvergeOptions, runConverge } from "../../harness/converge/run-converge.ts";
import { convergeCrdtSchema } from "../../harness/results/converge-schema.ts";
import type { Mistake } from "../fixtures/converge/document.ts";

const path = fileURLToPath(new URL("../fixtures/converge/mistaken-document.ts", import.meta.url));
const ref = (mistake?: Mistake) => ({
  name: mistake ?? "correct",
  path,
  argument: "./mistaken-document.ts",
  options: mistake === undefined ? {} : { mistake },
});
const run = (options: Partial<ConvergeOptions> & Pick<ConvergeOptions, "crdts">) =>
  runConverge({ seed: 7, threads: 0, ops: 20, ...options });

describe("a convergence search", () => {
  test("passes a correct CRDT and reports its schedules and regions", async () => {
    const { status, crdts, files } = await run({ crdts: [ref()], schedules: 40 });
    expect(status).toBe("passed");
    expect(crdts[0]).toMatchObject({
      name: "correct",
      schedules: 40,
      failures: [],
      failed: {},
      regionIds: ["fra", "cai", "iad", "gru", "syd"],
    });
    expect(convergeCrdtSchema.parse(crdts[0])).toEqual(crdts[0]);
    expect(files).toEqual({});
  });

  test("fails a buggy CRDT with shrunk counterexamples, replay commands and files", async () => {
    const { status, statusReason, crdts, files } = await run({ crdts: [ref("clock-not-saved")], schedules: 100 });
    expect(status).toBe("failed");
    expect(statusReason).toMatch(/^clock-not-saved: .*HLC-REGRESSED/);
    const failure = crdts[0]!.failures.find(({ oracle }) => oracle === "HLC-REGRESSED")!;
    expect(failure.eventsAfter).toBe(2);
    expect(failure.replay).toBe(
      `npx harness converge --crdt ./mistaken-document.ts --crdt-args '{"mistake":"clock-not-saved"}' --seed 7 --index ${failure.index} --ops 20`,
    );
    expect(Object.keys(files)).toContain(failure.file);
    const told = crdts[0]!.failures.map(({ oracle, steps }) => `${oracle} ${steps.map(({ text }) => text).join()}`);
    expect(new Set(told.slice(0, 2)).size).toBe(2);
    expect(crdts[0]!.failures[0]!.eventsAfter).toBe(Math.min(...crdts[0]!.failures.map((each) => each.eventsAfter)));
    expect(crdts[0]!.failed["HLC-REGRESSED"]).toBeGreaterThan(5);
  });

  test("stops at its time limit, and does not pass if no schedule ran", async () => {
    const { status, crdts } = await run({ crdts: [ref()], timeMs: 30 });
    // On a busy machine, the time limit can expire before the first schedule runs.
    expect(status).toBe(crdts[0]!.schedules > 0 ? "passed" : "unknown");
    const aborted = await run({ crdts: [ref()], timeMs: 1_000, signal: AbortSignal.abort() });
    expect(aborted.status).toBe("interrupted");
  });

  test("passes a correct CRDT with --oracles all", async () => {
    const { status, crdts } = await run({ crdts: [ref()], schedules: 5, oracles: "all" });
    expect(status).toBe("passed");
    expect(crdts[0]!.schedules).toBe(5);
  });

  test("reports its progress", async () => {
    const seen: number[] = [];
    await run({ crdts: [ref()], schedules: 40, onProgress: ({ schedules }) => void seen.push(schedules) });
    expect(seen.at(-1)).toBe(40);
  });
});

describe("a convergence search rejects", () => {
  test.each<[string, Partial<ConvergeOptions>, RegExp]>([
    ["one region", { regions: 1 }, /regions/],
    ["ten regions", { regions: 10 }, /regions/],
    ["half a schedule", { schedules: 0.5 }, /schedules/],
    ["no time", { timeMs: 0 }, /timeMs/],
    ["a shard beyond the last", { shard: { index: 3, count: 3 } }, /index must be less than count/],
    ["no CRDT", { crdts: [] }, /crdts/],
    ["no depth", { exhaustive: { depth: 0 } }, /depth/],
  ])("a plan with %s", (_, options, message) => {
    const plan = { schema: "harness.plan/1", kind: "converge", seed: 1, crdts: [ref()], ...options };
    expect(() => parseConvergePlan(plan)).toThrow(message);
  });

  test("an exhaustive depth that would take years, and estimates its number of schedules", async () => {
    const endless = run({ crdts: [ref()], exhaustive: { depth: 12 } });
    await expect(endless).rejects.toMatchObject({
      exitCode: 64,
      message: expect.stringMatching(/about \d\.\de\+1\d schedules.*years/),
    });
  });
});

test("an exhaustive CRDT search reports its depth and what it does not cover", async () => {
  const { status, crdts } = await run({ crdts: [ref()], exhaustive: { depth: 1 } });
  expect(status).toBe("passed");
  expect(crdts[0]!.exhaustive).toMatchObject({ depth: 1, exhausted: true, symmetry: true });
  expect(crdts[0]!.exhaustive!.notes.join()).toContain("depends on the order of ids is not covered");
});

test("a failure found by an exhaustive CRDT search has a counterexample file and a replay command", async () => {
  const { status, crdts, files } = await run({ crdts: [ref("clock-not-saved")], regions: 2, exhaustive: { depth: 2 } });
  expect(status).toBe("failed");
  const [failure] = crdts[0]!.failures;
  expect(failure).toMatchObject({
    oracle: "HLC-REGRESSED",
    eventsAfter: 2,
    replay: `npx harness replay ${failure!.file}`,
  });
  expect(Object.keys(files)).toContain(failure!.file);
});

test("a convergence search without worker threads can be aborted by a signal", async () => {
  const controller = new AbortController();
  setImmediate(() => controller.abort());
  const { status } = await run({ crdts: [ref()], timeMs: 3_600_000, signal: controller.signal });
  expect(status).toBe("interrupted");
});

test("a CRDT that rejects every operation of some kind is UNKNOWN, and the result names those kinds", async () => {
  const path = fileURLToPath(new URL("../fixtures/converge/only-increments.mjs", import.meta.url));
  expect(await run({ crdts: [{ name: "mine", path }], schedules: 50 })).toMatchObject({
    status: "unknown",
    statusReason: expect.stringContaining('refused every operation of the kind "decrement", "transfer"'),
  });
});
