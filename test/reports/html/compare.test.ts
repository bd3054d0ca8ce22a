// @module-tag gate

import { expect, test } from "vitest";
import { regressedComparison } from "../../fixtures/results/compare-result.ts";
import { reported } from "../../fixtures/results/context.ts";

const comparison = regressedComparison();
const worse = comparison.metrics.find(({ verdict, gated }) => gated && verdict === "regressed");
const figure = (metric, name, changes) => ({ ...worse, metric, name, expected: undefined, ...changes });
const pageOf = (changes) => reported("html", { ...comparison, ...changes });

test("a failed comparison does not call a latency the same if one of its percentiles is unclear", () => {
  const page = pageOf({
    metrics: [
      worse,
      figure("release.p50", "release p50", { verdict: "unchanged" }),
      figure("release.p90", "release p90", { verdict: "inconclusive" }),
    ],
  });
  expect(page).toContain("Also the same: release p50.");
});

test("a comparison shows p-values only where a test decides", () => {
  const [base, head] = [comparison.base, comparison.head].map((side) => ({ ...side, simulated: true }));
  expect([pageOf({}), pageOf({ base, head })].map((page) => page.includes(">p</th>"))).toEqual([true, false]);
});

test("the chart of changes has a row for an extra round trip", () => {
  const roundTrips = figure("acquire.roundTrips", "round trips", { rule: "exact", unit: "", base: 1, head: 2 });
  expect(pageOf({ metrics: [roundTrips] })).toContain(">worse, 1 → 2</text>");
});

test("a figure without a verdict is not listed among those that decide", () => {
  const noisy = figure("release.p90", "release p90", { verdict: "inconclusive", isImprecise: true });
  expect(pageOf({ metrics: [worse, noisy] })).toMatch(/What decides each figure \(1\).*Without a verdict \(1\)/s);
});

test("a command in a run's reason is shown as code", () => {
  expect(pageOf({ head: { ...comparison.head, statusReason: "Try `harness explore`." } })).toContain(
    "Try <code>harness explore</code>.",
  );
});
