import { expect, test } from "vitest";
import { summariseLatencies } from "../../../../harness/statistics/histogram.ts";
import { cellText } from "../../../../reports/document.ts";
import { lockDocument } from "../../../../reports/documents/lock.ts";
import { writeHistogram } from "../../../../reports/summary/histogram.ts";
import { describeConditions, describeTtl } from "../../../../reports/summary/injected.ts";
import { lockResult } from "../../../fixtures/results/lock-result.ts";

const labelsOf = (table) => table.rows.map(([label]) => label.trim());

function measured() {
  const slices = { withLock: [700, 900], withoutLock: [1_000, 1_000] };
  const fullLoad = [
    { arm: "none", jobsPerSecond: 1_000 },
    { arm: "set-nx", jobsPerSecond: 800, slices },
  ];
  return { ...lockResult(), fullLoad };
}

test("duplicates, a histogram and one throughput with its interval come first, without and with the lock", () => {
  const { figures } = lockDocument(measured());
  expect(figures.head).toEqual(["", "no lock", "set-nx"]);
  const rows = figures.rows.map((row) => row.map((cell) => cellText(cell).trim()));
  expect(rows[0]).toEqual([
    "Duplicate jobs",
    expect.stringMatching(/^\d+ of \d+ \(.*%\)$/),
    expect.stringMatching(/^0 of \d+$/),
  ]);
  expect(rows).toContainEqual([
    expect.stringMatching(/^histogram, [\d.]+ ms to [\d.]+ ms$/),
    "–",
    expect.stringMatching(/^[·▁-█]{16}$/),
  ]);
  expect(rows).toContainEqual(["Peak jobs/s", "1,000", "800"]);
  expect(rows).toContainEqual(["change with the lock", "–", "−20% (95% CI −100 to +107)"]);
});

test("the table of the page has no figure that its charts have", () => {
  const { picture, otherFigures } = lockDocument(measured()).charts;
  expect(picture().text).toMatch(/Duplicate jobs.*Acquire outside pauses.*p50.*p90.*Peak jobs\/s.*−20%/s);
  expect(labelsOf(otherFigures).join("\n")).not.toMatch(/Duplicate jobs|outside pauses|histogram|Peak|change/);
  expect(labelsOf(otherFigures)).toContain("Lost jobs");
});

test.each([
  ["lock", 17, "Acquire just after pauses p50 / max", true],
  ["lock", 2_010, "Acquire in and after pauses p50 / max", false],
  ["own", 17, "Acquire in and after pauses p50 / max", false],
])("with the queue on %s and a slowest call of %d ms, the row is: %s", (queueOn, slowestMs, label, saysSo) => {
  const result = lockResult();
  result.config = { ...result.config, queueOn };
  result.arms.at(-1).acquireInBursts = summariseLatencies([...Array(200).fill(5e6), slowestMs * 1e6]);
  const { figures, figureNotes } = lockDocument(result);
  expect(labelsOf(figures)).toContain(label);
  expect(figureNotes.some((note) => note.startsWith("No lock request overlapped a pause"))).toBe(saysSo);
});

test("a histogram in text shows a single call, and an empty bin", () => {
  expect(writeHistogram([0.666, 0.333, 0, 0.001])).toBe("█▄·▁");
});

test("the conditions have the faults that happened, each kind once, and the lease of each lock", () => {
  const result = lockResult();
  result.plan.ttlMs = 15_000;
  const fault = (name, more = {}) => ({ ...result.faults[0], name, params: {}, healedAtMs: null, ...more });
  const describe = (...faults) => describeConditions({ ...result, faults });
  expect(describeConditions(result)).toBe(
    "Faults: 1.5 ms jitter (p99), 2 s Redis pause, 2.2 s worker pause, +1 min clock offset",
  );
  expect(describe(fault("worker-kill", { injectedAtMs: null }), fault("failover"))).toBe("Faults: none");
  expect(
    describe(...[300, 100, 200].map((plannedForMs) => fault("partition", { plannedForMs })), fault("worker-kill")),
  ).toBe("Faults: 100 ms to 300 ms partition, worker-kill");
  expect(describe(...Array.from({ length: 60 }, (_, index) => fault(`f${index}`)))).toContain("f5 and 54 more");
  expect(describeTtl(result)).toBe("TTL 15 s");
  result.arms.at(-1).ttlMs = 2_000;
  expect(describeTtl(result)).toBe("TTL 2 s");
});

test.each([
  [99, "max"],
  [999, "p90"],
  [1_000, "p99"],
])("with %d acquires in the latency benchmark, the tail is the %s, and the rate is stated", (count, tail) => {
  const acquire = summariseLatencies(Array(count).fill(1e6));
  const { figures, figureNotes } = lockDocument({
    ...measured(),
    latency: [{ arm: "set-nx", acquire, perSecond: 300 }],
  });
  expect(labelsOf(figures)).toContain(`Acquire p50 / ${tail}`);
  expect(figureNotes[0]).toContain("at 300/s");
});
