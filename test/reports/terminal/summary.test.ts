// @module-tag gate

import { expect, test } from "vitest";
import { terminalReporter } from "../../../reports/terminal/reporter.ts";
import { compared, noisyLockResult, storedComparison } from "../../fixtures/results/compare-result.ts";
import { context } from "../../fixtures/results/context.ts";
import { convergeResult } from "../../fixtures/results/converge-result.ts";
import { referencedLockResult } from "../../fixtures/results/referenced-result.ts";

const converge = convergeResult();
const lock = (seed) => referencedLockResult({ seed, hasBenchmark: true, calls: 400 });
const atSpeed = (speed) => ({
  ...converge,
  crdts: [{ ...converge.crdts[0], schedulesPerSecond: speed, speeds: Array(10).fill(speed) }],
});

test.each(
  Object.entries({
    "one data type": () => converge,
    "60 data types": () => ({ ...converge, crdts: Array(60).fill(converge.crdts[0]) }),
    "two stored lock runs": () => compared(lock(1), lock(2), { paired: false }),
    "an inconclusive comparison": storedComparison,
    "interleaved lock runs": () => compared(noisyLockResult({ seed: 1 }), noisyLockResult({ seed: 2 })),
  }),
)("the terminal output of a passing %s run fits on one screen", (_, make) => {
  const result = make();
  expect(result.status).toBe("passed");
  expect(terminalReporter.onResult(result, context).stdout.trimEnd().split("\n").length).toBeLessThanOrEqual(
    result.kind === "compare" ? 24 : 20,
  );
});

test("a comparison of convergence searches shows their schedules per second, but fails on a drop only if a threshold is set for it", () => {
  const compare = (options) => compared(atSpeed(1_000), atSpeed(100), { strict: true, ...options });
  for (const paired of [true, false])
    expect(terminalReporter.onResult(compare({ paired }), context).stdout).toMatch(
      /only for information.*100 schedules\/s\n\nPASSED/s,
    );
  expect(compare({ thresholds: { schedules: 0.05 } }).status).toBe("failed");
});
