import { expect, it } from "vitest";
import { forestPlot } from "../../../../reports/documents/compare.ts";
import { regressedComparison } from "../../../fixtures/results/compare-result.ts";

it("the chart of metric changes (forest plot) draws a hundredfold change to scale, instead of clamping it", () => {
  const [first, second] = regressedComparison().metrics;
  if (first === undefined || second === undefined) throw new Error("the fixture has metrics");
  const metrics = [
    { ...first, effect: 92.5, lo: 61, hi: 111 },
    { ...second, effect: 16.1, lo: 13, hi: 20 },
  ];
  const dots = [...forestPlot("f", "Effects", metrics).text.matchAll(/effect-dot" cx="([\d.]+)"/g)].map(([, x]) =>
    Number(x),
  );
  expect(dots).toHaveLength(4);
  expect(dots[0]).toBeGreaterThan((dots[1] ?? 0) + 50);
});
