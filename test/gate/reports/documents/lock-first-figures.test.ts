import { expect, test } from "vitest";
import { summariseLatencies } from "../../../../harness/statistics/histogram.ts";
import { cellText } from "../../../../reports/document.ts";
import { lockDocument } from "../../../../reports/documents/lock.ts";
import { writeHistogram } from "../../../../reports/summary/histogram.ts";
import { describeConditions } from "../../../../reports/summary/injected.ts";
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
  expect(figures.head).toEqual(["", "without a lock", "with set-nx"]);
  const rows = figures.rows.map((row) => row.map((cell) => cellText(cell).trim()));
  expect(rows[0]).toEqual([
    "Jobs that ran twice",
    expect.stringMatching(/^\d+ of \d+ \(.* %\)$/),
    expect.stringMatching(/^0 of \d+$/),
  ]);
  expect(rows).toContainEqual([
    expect.stringMatching(/^log histogram, [\d.]+ ms to [\d.]+ ms$/),
    "–",
    expect.stringMatching(/^[·▁-█]{16}$/),
  ]);
  expect(rows).toContainEqual(["Jobs/s at full load", "1,000", "800"]);
  expect(rows).toContainEqual(["change (95 % interval)", "–", "−20 % (−100 to +107 %)"]);
});

test("the table of the page has no figure that its charts have", () => {
  const { picture, otherFigures } = lockDocument(measured()).charts;
  expect(picture().text).toMatch(/Jobs that ran twice.*Acquire outside pauses.*P50.*P99.*Jobs\/s at full load.*−20 %/s);
  expect(labelsOf(otherFigures).join("\n")).not.toMatch(/that ran twice|outside pauses|histogram|full load|change/);
  expect(labelsOf(otherFigures)).toContain("Jobs lost");
});

test.each([
  ["lock", 17, "Acquire just after pauses P50 / max", true],
  ["lock", 2_010, "Acquire in and after pauses P50 / max", false],
  ["own", 17, "Acquire in and after pauses P50 / max", false],
])("with the queue on %s and a slowest call of %d ms, the row is: %s", (queueOn, slowestMs, label, saysSo) => {
  const result = lockResult();
  result.config = { ...result.config, queueOn };
  result.arms.at(-1).acquireInBursts = summariseLatencies([...Array(200).fill(5e6), slowestMs * 1e6]);
  const { figures, figureNotes } = lockDocument(result);
  expect(labelsOf(figures)).toContain(label);
  expect(figureNotes.some((note) => note.startsWith("No acquire met a pause"))).toBe(saysSo);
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
    "Injected: jitter 1.5 ms (P99), Redis pause 2 s, worker pause 2.2 s, clock offset +1 min. TTL 15 s.",
  );
  expect(describe(fault("worker-kill", { injectedAtMs: null }), fault("failover"))).toBe(
    "No fault was injected. TTL 15 s.",
  );
  expect(
    describe(...[300, 100, 200].map((plannedForMs) => fault("partition", { plannedForMs })), fault("worker-kill")),
  ).toBe("Injected: partition for 100 ms to 300 ms, worker-kill. TTL 15 s.");
  expect(describe(...Array.from({ length: 60 }, (_, index) => fault(`f${index}`)))).toContain("f5 and 54 more.");
  result.arms.at(-1).ttlMs = 2_000;
  expect(describe()).toMatch(/TTL 2 s\.$/);
});
