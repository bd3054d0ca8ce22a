import { expect, it } from "vitest";
import { changeChart } from "../../../reports/html/charts/changes.ts";

const row = (ratio: number, threshold: number, better = "lower") => ({
  name: "Acquire",
  word: "worse",
  ratio,
  metric: { threshold, better, lo: null, hi: null },
});

it("a thousandfold change does not squeeze the other dots and bands of the chart of changes", () => {
  const [wide] = changeChart([row(1_000, 0.3), row(1.3, 0.3), row(0.4, 1.5, "higher")] as never).text.split("narrow");
  const bands = [...wide.matchAll(/class="threshold" x="([\d.]+)"[^>]* width="([\d.]+)"/g)];
  const dots = [...wide.matchAll(/effect-dot" cx="([\d.]+)"/g)].map(([, x]) => Number(x));
  expect(bands.map(([, , width]) => Number(width) > 150)).toEqual([true, true, true]);
  // A figure that is exactly at its threshold lies on the band's edge, whichever direction is worse.
  const edge = Number(bands[0][1]) + Number(bands[0][2]);
  expect(dots).toEqual([edge, edge]);
  expect(wide).toContain('<path class="effect-dot"');
});
