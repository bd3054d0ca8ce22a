// @module-tag gate

import { expect, test } from "vitest";
import { explainWhyNotComparable } from "../../reports/compare/compare.ts";
import { compared } from "../fixtures/results/compare-result.ts";
import { convergeResult, failedConvergeResult } from "../fixtures/results/converge-result.ts";
import { exploreResult } from "../fixtures/results/explore-result.ts";
import { referencedLockResult } from "../fixtures/results/referenced-result.ts";

const stored = { paired: false };

function run(seed, faults, faultsText, options = {}) {
  const result = referencedLockResult({ seed, ...options });
  return { ...result, config: { ...result.config, faults: [faults] }, plan: { ...result.plan, faultsText } };
}

const stop = (worker, length = "2s") => `worker-stop(at=1s, for=${length}, target=worker:${worker})`;

test.each([
  ["a profile with other targets", run(1, "article", stop(1)), run(2, "article", stop(3)), false],
  ["random faults", run(1, "random(count=1)", stop(1)), run(2, "random(count=1)", "redis-pause(at=1s)"), false],
  ["a file with other targets", run(1, "./f.yaml", stop(1)), run(2, "./f.yaml", stop(2)), false],
  ["a file that has changed", run(1, "./f.yaml", stop(1)), run(2, "./f.yaml", stop(1, "3s")), true],
  ["other faults", run(1, "article", stop(1)), run(2, "none", "none"), true],
  ["targets that the user chose", run(1, stop(1), stop(1)), run(2, stop(2), stop(2)), true],
])(
  "harness compare accepts runs with different seeds only if their faults differ by nothing but random choices (case: %s)",
  (_, base, head, isRefused) => {
    expect(explainWhyNotComparable(compared(base, head, stored).differences) !== undefined).toBe(isRefused);
  },
);

test("seed-dependent metrics are listed as not tested only if the seeds differ", () => {
  const older = { hasReference: false };
  const [same, other] = [1, 2].map((seed) => compared(run(1, "none", "", older), run(seed, "none", "", older), stored));
  const isJudged = ({ metrics }) => metrics.find(({ metric }) => metric === "response.p50").gated;
  expect([isJudged(same), isJudged(other)]).toEqual([true, false]);
  expect(same.leftOut).toBeUndefined();
  expect(other.leftOut).toEqual([
    expect.stringMatching(
      /^Not tested: job response and wait times, which depend on the random jobs \(the seeds differ\)/,
    ),
  ]);
});

test("in virtual time, a slower lock fails a comparison of runs with different seeds, unless the seeds produced different faults", () => {
  const virtual = (seed, faultsText, sleepMs) => ({
    ...run(seed, "random(count=1)", faultsText, { sleepMs, hasReference: false }),
    simulated: true,
  });
  const statusOf = (head) => compared(virtual(1, stop(1), 0), head, stored).status;
  const heads = [virtual(2, stop(2), 0), virtual(2, stop(2), 2), virtual(2, "latency(base=2ms)", 2)];
  expect(heads.map(statusOf)).toEqual(["passed", "failed", "unknown"]);
});

test("in a comparison across seeds, a missing divergence does not count as fixed, and a new one fails", () => {
  const broken = failedConvergeResult();
  const crdts = broken.crdts.map((crdt) => ({ ...crdt, failures: [], failed: {}, schedules: 1e6 }));
  const sound = { ...convergeResult(), crdts };
  const changes = (base, head) => [...new Set(compared(base, head, stored).correctness.map(({ change }) => change))];
  expect(changes(broken, { ...sound, seed: broken.seed })).toContain("vanished");
  expect(changes(broken, { ...sound, seed: broken.seed + 1 })).toEqual(["unknown"]);
  expect(compared({ ...sound, seed: broken.seed + 1 }, broken, stored).status).toBe("failed");
});

test("a comparison of two lock searches checks whether the lock survives only shorter faults than before, but only if their seeds match", () => {
  const base = exploreResult();
  const head = { ...base, margins: base.margins.map((margin) => ({ ...margin, standsMs: margin.standsMs / 10 })) };
  const worsened = (seed) =>
    compared(base, { ...head, seed }, stored).correctness.some(({ change }) => change === "worsened");
  expect([worsened(base.seed), worsened(base.seed + 1)]).toEqual([true, false]);
});
