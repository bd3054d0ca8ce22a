import { expect, test } from "vitest";
import { applyPlanDefaults } from "../../../harness/converge/plan.ts";
import { warnOfOverrun } from "../../../harness/converge/threads/time-limit.ts";

test.each([
  [10_000, 3_000, []],
  [10_000, 9_000, [expect.stringMatching(/--time is 10 ?s, but the run took 20 ?s.* 9 ?s to shrink/)]],
  [undefined, 90_000, []],
])(
  "harness converge warns only if the run takes far longer than an explicit --time (--time %s ms, %i ms of shrinking)",
  (timeMs, afterMs, warnings) => {
    const plan = applyPlanDefaults({ crdts: [], seed: 1, timeMs });
    expect(warnOfOverrun(plan, { loadMs: 1_000, searchMs: 10_000, afterMs })).toEqual(warnings);
  },
);
