// @module-tag long
// @module-tag build

import { fileURLToPath } from "node:url";
import { describe, expect, test } from "vitest";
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

describe("an exhaustive CRDT search that is too large to finish", () => {
  // This depth is so large that it is rejected unless a time limit is given.
  const large = { crdts: [ref()], exhaustive: { depth: 12 } };

  test("stops at its time limit as UNKNOWN, and reports its coverage", async () => {
    let result = await run({ ...large, timeMs: 400 });
    // On a busy machine, the time limit can expire before the first schedule runs.
    for (let timeMs = 800; result.crdts[0]!.schedules === 0; timeMs *= 2) result = await run({ ...large, timeMs });
    const { status, statusReason, crdts } = result;
    expect(status).toBe("unknown");
    expect(statusReason).toMatch(
      /^The search of correct to depth 12 did not finish: [\d,]+ schedules of about \d\.\de\+1\d \(less than 0\.1%\) ran, and the others are not covered\. Nothing failed\.$/,
    );
    const { exhaustive, schedules } = crdts[0]!;
    expect(exhaustive).toMatchObject({ exhausted: false, schedules, estimatedSchedules: expect.any(Number) });
    expect(exhaustive!.notes[0]).toMatch(/^0 of 48 parts/);
    expect(convergeCrdtSchema.parse(crdts[0])).toEqual(crdts[0]);
  });

  test("reports progress from the start, and stops when it is aborted", async () => {
    const controller = new AbortController();
    const counts = new Set<number>();
    const { status, statusReason, crdts } = await run({
      ...large,
      timeMs: 3_600_000,
      signal: controller.signal,
      onProgress: ({ schedules }) => void (counts.add(schedules).size > 1 && controller.abort()),
    });
    expect(crdts[0]!.exhaustive!.notes[0]).toMatch(/^0 of 48 parts/);
    expect(status).toBe("interrupted");
    expect(statusReason).toMatch(/^Interrupted after [\d,]+ schedules, none of which failed\. The search of correct/);
  });

  test("reports the failures found before its time limit", async () => {
    const mistaken = { ...large, crdts: [ref("clock-not-saved")] };
    // On a busy machine, the search needs more time to reach the first failure.
    let result = await run({ ...mistaken, timeMs: 500 });
    for (let timeMs = 2_000; result.status !== "failed" && timeMs < 60_000; timeMs *= 4)
      result = await run({ ...mistaken, timeMs });
    const { status, statusReason, crdts } = result;
    expect(status).toBe("failed");
    expect(statusReason).toContain("did not finish");
    expect(crdts[0]!.failures.length).toBeGreaterThan(0);
  });
});

describe("a CRDT search with both a time limit and a schedule count", () => {
  test("reports that it ran fewer schedules than requested, whether it passed or failed", async () => {
    const passed = await run({ crdts: [ref()], schedules: 1_000_000, timeMs: 500 });
    expect(passed.status, passed.statusReason).toBe("passed");
    expect(passed.statusReason).toMatch(/Of the 1,000,000 schedules of correct that were requested, [\d,]+ ran\.$/);
    expect(passed.crdts[0]).toMatchObject({ schedulesAsked: 1_000_000 });
    const failed = await run({ crdts: [ref("merge-by-sum")], schedules: 1_000_000, timeMs: 500 });
    expect(failed.statusReason).toMatch(/^merge-by-sum: .* that were requested/);
    expect((await run({ crdts: [ref()], schedules: 20 })).statusReason).not.toContain("requested");
  });
});

test("a CRDT search is deterministic for a seed, and a failure can be reproduced by its schedule index", async () => {
  const [one, other] = [
    await run({ crdts: [ref("no-tombstone")], schedules: 80 }),
    await run({ crdts: [ref("no-tombstone")], schedules: 80 }),
  ];
  expect(one.crdts[0]!.failures.length).toBeGreaterThan(0);
  expect(JSON.stringify(other.crdts[0]!.failures)).toBe(JSON.stringify(one.crdts[0]!.failures));
  expect(other.files).toEqual(one.files);
  // Without a time limit, shrinking runs to completion, so there is no warning.
  expect(one.warnings).toEqual([]);
  const last = one.crdts[0]!.failures.at(-1)!;
  const single = await run({ crdts: [ref("no-tombstone")], index: last.index });
  expect(single.crdts[0]!.failures).toEqual([last]);
});

test.each(["packed", "skips-same"])(
  "a last-writer-wins register with the bug '%s' fails reproducibly",
  async (mistake) => {
    const module = fileURLToPath(new URL("../fixtures/converge/last-writer.ts", import.meta.url));
    const { status, crdts } = await run({
      crdts: [{ name: mistake, path: module, options: { mistake } }],
      schedules: 200,
    });
    expect(status).toBe("failed");
    expect(Object.keys(crdts[0]!.failed)).not.toContain("NOT-REPEATABLE");
  },
);
