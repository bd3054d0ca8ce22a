import { expect, test } from "vitest";
import { jobOutcomeTable } from "../../../reports/documents/lock-tables.ts";
import { htmlReporter } from "../../../reports/html/page.ts";
import { binLatencies } from "../../../reports/summary/histogram.ts";
import { describeThroughputChange, summariseThroughput } from "../../../reports/summary/throughput.ts";
import { compared } from "../../fixtures/results/compare-result.ts";
import { latency } from "../../fixtures/results/lock-result.ts";
import { referencedLockResult } from "../../fixtures/results/referenced-result.ts";

const slower = compared(referencedLockResult(), referencedLockResult({ sleepMs: 2 }), { paired: false });
const withPaths = {
  ...slower,
  base: { ...slower.base, label: "a/report.html" },
  head: { ...slower.head, label: "b/report.html" },
};
const page = htmlReporter.onResult(withPaths, {}).files["report.html"];

test("a comparison page shows the table of changes first, and then the histograms", () => {
  const places = [">worse<", 'class="histogram s-control" d=', 'class="histogram s1" d='].map((text) =>
    page.indexOf(text),
  );
  expect(places[0]).toBeGreaterThan(0);
  expect(places).toEqual(places.toSorted((a, b) => a - b));
});

test("a comparison's HTML report has no file paths in legends, and no repeated axis labels", () => {
  const legends = page.match(/<ul class="legend">.*?<\/ul>/g);
  expect(legends.filter((legend) => !legend.includes("Base") || legend.includes("report.html"))).toEqual([]);
  for (const drawing of page.match(/<svg viewBox="0 0 \d{3,}.*?<\/svg>/gs)) {
    const ticks = [...drawing.matchAll(/class="tick"[^>]*>([^<]*)/g)].map(([, label]) => label);
    expect(ticks).toEqual([...new Set(ticks)]);
  }
});

test("a lock report shows acquire and release as multiples of a plain Redis round trip, if that was measured", () => {
  const cellOf = (hasReference) =>
    jobOutcomeTable(referencedLockResult({ hasReference }))
      .rows.find(([label]) => label.text.includes("as multiples"))
      ?.at(-1);
  expect([cellOf(true)?.text, cellOf(false)]).toEqual(["1.1 × / 1.3 ×", undefined]);
});

test("binLatencies gives all histograms the same bins, and each histogram's shares add up to one", () => {
  const { edgesMs, shares } = binLatencies([latency([1, 1, 1, 20]), latency(Array(20_000).fill(100))], 2);
  expect(edgesMs.map(Math.round)).toEqual([1, 10, 100]);
  expect(shares).toEqual([
    [0.75, 0.25],
    [0, 1],
  ]);
  expect(binLatencies([{ ...latency([1]), hdr: "damaged" }], 2)).toBeUndefined();
});

test("a change in machine speed during the benchmark does not widen the interval of the lock's throughput cost", () => {
  const drifting = summariseThroughput({ withLock: [50, 500, 200], withoutLock: [100, 1_000, 400] });
  expect(drifting).toEqual({ withLock: 250, withoutLock: 500, change: -0.5, interval: [-0.5, -0.5] });
  // The residuals are ±10, so the standard error is 5.77%. The critical value of t is 3.18.
  const noisy = summariseThroughput({ withLock: [70, 90, 70, 90], withoutLock: [100, 100, 100, 100] });
  expect(describeThroughputChange(noisy)).toBe("−20% (95% CI −38 to −2)");
  expect(summariseThroughput({ withLock: [1], withoutLock: [0] })).toBeUndefined();
});
