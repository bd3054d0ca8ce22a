import { expect, test } from "vitest";
import { appendLongRunResult } from "../../../../harness/lock/virtual/long-run.ts";
import { mergeRoundMetrics } from "../../../../harness/results/add-figures.ts";
import { lockResult } from "../../../fixtures/results/lock-result.ts";

test("a long simulation that is split into parts keeps latency histograms only in the first and last part, without losing samples", () => {
  const all = [1, 2, 3, 4].map((seed) => lockResult({ seed, rounds: 1 }));
  const kept = [all[0]];
  for (const part of structuredClone(all.slice(1))) appendLongRunResult(kept, part);
  const sumOf = (parts) =>
    mergeRoundMetrics(
      parts.map(({ arms }) => arms[2]),
      1,
    );
  expect(sumOf(kept)).toEqual(sumOf(all));
  expect(kept.map(({ arms }) => arms[2].acquire.hdr !== "")).toEqual([true, false, false, true]);
});
