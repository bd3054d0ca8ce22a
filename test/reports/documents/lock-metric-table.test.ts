// @module-tag gate

import { expect, test } from "vitest";
import { histogramLog } from "../../../harness/results/histogram-log.ts";
import { summariseLatencies } from "../../../harness/statistics/histogram.ts";
import { cellText } from "../../../reports/document.ts";
import { buildLockReport } from "../../../reports/documents/lock.ts";
import { formatTextHistogram } from "../../../reports/summary/histogram.ts";
import { describeInjectedFaults, describeTtl } from "../../../reports/summary/injected.ts";
import { explainMeasurementMethods } from "../../../reports/summary/lock-figures.ts";
import { reported } from "../../fixtures/results/context.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";
import { meteredResult } from "../../fixtures/results/metered-result.ts";

const labelsOf = (table) => table.rows.map(([label]) => cellText(label).trim());

function measured() {
  const slices = { withLock: [700, 900], withoutLock: [1_000, 1_000] };
  const fullLoad = [
    { arm: "none", jobsPerSecond: 1_000 },
    { arm: "set-nx", jobsPerSecond: 800, slices },
  ];
  return { ...lockResult(), fullLoad };
}

test("a lock report starts with duplicates, a latency histogram and throughput, without and with the lock", () => {
  const { figures } = buildLockReport(measured());
  expect(figures.head).toEqual(["", "no lock", "lock set-nx"]);
  const rows = figures.rows.map((row) => row.map((cell) => cellText(cell).trim()));
  expect(rows[1]).toEqual([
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

test("a lock report lists each metric under the conditions in which it was measured", () => {
  expect(labelsOf(buildLockReport(meteredResult()).figures).filter((label) => !label.startsWith("histogram"))).toEqual([
    expect.stringMatching(/^With 1.5 ms jitter.*Redis pause/),
    "Duplicate jobs",
    "Lost jobs",
    "Jobs/min",
    expect.stringMatching(/^Without contention, .*5.0% of calls set aside/),
    "Acquire p50 / p99",
    "Cost per job",
    "at 1,236 jobs/min",
    "Without contention, with a 2 s Redis pause (including time in the backlog)",
    "Acquire across the pause p50 / max",
    "At saturation, with empty jobs and no faults",
    "Peak jobs/s",
    "change with the lock",
    "In virtual time, the same on any machine",
    "Commands/s of one waiter",
    "Grants that overtake a waiter",
    "Longest wait for a hot key",
  ]);
  expect(labelsOf(buildLockReport(meteredResult({ pauseErrors: 3 })).figures)).toContain("Failed acquires");
});

test("a report gives one value for acquire p50, and the histogram log exports the same distribution", () => {
  const result = meteredResult();
  expect(new Set(reported("markdown", result).match(/^\|\s*Acquire p50.*/gm)).size).toBe(1);
  const line = histogramLog.write(result).match(/^Tag=set-nx\/acquire_benchmark,.*/m)[0];
  expect(line.split(",").at(-1)).toBe(result.latency[0].acquire.hdr);
});

test("a lock report warns if machine stalls affected its latencies, and names the option that measures a missing peak throughput", () => {
  expect(buildLockReport(meteredResult()).warnings).toEqual([]);
  expect(buildLockReport(meteredResult({ disturbedShare: 0.5 })).warnings).toEqual([
    expect.stringContaining("unreliable"),
  ]);
  expect(buildLockReport(meteredResult({ disturbedShare: 0.9 })).warnings).toEqual([expect.stringContaining("90.0%")]);
  expect(reported("terminal", meteredResult({ disturbedShare: 0.9 }))).toContain("(including machine stalls)");
  expect(reported("terminal", { ...meteredResult(), topology: "external", fullLoad: undefined })).toContain(
    "--allow-saturation",
  );
});

test.each([
  ["lock", 17, true],
  ["lock", 2_010, false],
  ["own", 17, false],
])(
  "a lock report notes when no lock call overlapped a Redis pause (--queue-on %s, slowest acquire %d ms, note shown: %s)",
  (queueOn, slowestMs, saysSo) => {
    const result = lockResult();
    result.config = { ...result.config, queueOn };
    result.arms.at(-1).acquireInBursts = summariseLatencies([...Array(200).fill(5e6), slowestMs * 1e6]);
    expect(
      explainMeasurementMethods(result).some((note) => note.startsWith("No lock request overlapped a pause")),
    ).toBe(saysSo);
  },
);

test("a text histogram distinguishes a nearly empty bin from an empty one", () => {
  expect(formatTextHistogram([0.666, 0.333, 0, 0.001])).toBe("█▄·▁");
});

test("a lock report lists each injected kind of fault once, and each lock's TTL", () => {
  const result = lockResult();
  result.plan.ttlMs = 15_000;
  const fault = (name, more = {}) => ({ ...result.faults[0], name, params: {}, healedAtMs: null, ...more });
  const describe = (...faults) => describeInjectedFaults({ ...result, faults });
  expect(describeInjectedFaults(result)).toBe(
    "With 1.5 ms jitter (p99), 2 s Redis pause, 2.2 s worker pause, +1 min clock offset",
  );
  expect(describe(fault("worker-kill", { injectedAtMs: null }), fault("failover"))).toBe("With no faults");
  expect(
    describe(...[300, 100, 200].map((plannedForMs) => fault("partition", { plannedForMs })), fault("worker-kill")),
  ).toBe("With 100 ms to 300 ms partition, worker-kill");
  expect(describe(...Array.from({ length: 60 }, (_, index) => fault(`f${index}`)))).toContain("f5 and 54 more");
  expect(describeTtl(result)).toBe("TTL 15 s");
  result.arms.at(-1).ttlMs = 2_000;
  expect(describeTtl(result)).toBe("TTL 2 s");
  result.arms.at(-1).givenTtlMs = 250;
  expect(describeTtl(result)).toBe("TTL 250 ms");
  result.arms.at(-1).givenTtlMs = null;
  expect(describeTtl(result)).toBeUndefined();
});

test.each([
  [99, "max"],
  [999, "p90"],
  [1_000, "p99"],
])(
  "with %d acquires in the latency benchmark, the report shows the %s as the tail latency, and states the rate",
  (count, tail) => {
    const acquire = summariseLatencies(Array(count).fill(1e6));
    const { figures, sections } = buildLockReport({
      ...measured(),
      latency: [{ arm: "set-nx", acquire, perSecond: 300 }],
    });
    expect(labelsOf(figures)).toContain(`Acquire p50 / ${tail}`);
    expect(JSON.stringify(sections)).toContain("at 300/s");
  },
);

test("the terminal summary shows lock calls that failed without a fault, with the first error", () => {
  const result = meteredResult();
  result.latency[0].failures = { count: 375, cycles: 1_500, first: "acquire failed: busy" };
  expect(reported("terminal", result)).toMatch(/Failed or refused calls +\S +375\n/);
  expect(buildLockReport(result).warnings).toEqual([expect.stringMatching(/375 of 1,500 .* acquire failed: busy/)]);
});

test("the screen says what the lock costs per job, and at the run's rate", () => {
  const result = meteredResult();
  const call = (roundTrips) => ({ commands: 1, roundTrips, sleepMs: 0 });
  result.costs = [{ arm: "set-nx", acquire: call(2), release: call(1) }];
  result.latency[0].cpu = { cycleMs: 0.5, referenceMs: 0.1, interval: [4, 6] };
  const lock = result.arms.find(({ role }) => role === "lock");
  lock.jobs.offered = (1_200 * result.plan.roundMs * result.plan.rounds) / 60_000;
  const rows = buildLockReport(result).figures.rows.map((row) => row.map((cell) => cellText(cell).trim()));
  expect(rows).toContainEqual(["Cost per job", "–", "3 round trips, 0.50 ms CPU"]);
  expect(rows).toContainEqual(["at 1,200 jobs/min", "–", "60/s, 1.0% of a core"]);
});
