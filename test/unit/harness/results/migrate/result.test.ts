import { expect, test } from "vitest";
import { migrateResult } from "../../../../../harness/results/migrate/result.ts";
import { lockResult } from "../../../../fixtures/results/lock-result.ts";

const baseline = { arm: "none", jobsPerSecond: 900 };
const lock = { arm: "mine", jobsPerSecond: 500 };

test.each([
  ["was measured before there was a warm-up", [baseline, lock], true],
  ["was measured after a warm-up", [baseline, { ...lock, sliceMs: 60 }], undefined],
  ["was not measured", undefined, undefined],
])("the migration marks a peak throughput as cold only if it had no warm-up (it %s)", (_, fullLoad, isCold) => {
  expect(migrateResult({ ...lockResult(), fullLoad }).fullLoadIsCold).toBe(isCold);
});
