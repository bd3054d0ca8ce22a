// @module-tag gate

import { expect, test } from "vitest";
import { headlineTable, metricTable } from "../../reports/documents/lock-metric-table.ts";
import { describeInjectedFaults } from "../../reports/summary/injected.ts";
import { explainBacklog } from "../../reports/summary/lock-figures.ts";
import { ROUNDS_ONLY, runLock } from "../support/run-harness.ts";

async function readScreen(...options) {
  const { result } = await runLock([
    "--virtual",
    "--seed",
    "1580686750",
    "--rounds",
    "1",
    ...(options.includes("--duration") ? [] : ["--duration", "5s"]),
    ...options,
  ]);
  const read = ({ rows }) =>
    Object.fromEntries(rows.filter((row) => row.length > 1).map((row) => [row[0].trim(), row.at(-1).text]));
  return { ...result, rows: read(headlineTable(result)), details: read(metricTable(result)) };
}

test("a lock summary shows the requested load, attributes duplicates to each pause, and times post-pause bursts separately", async () => {
  const { rows, arms } = await readScreen(ROUNDS_ONLY, "--faults", "article");
  expect(rows).toMatchObject({ "Duplicate jobs": "0 of 100", "Jobs/min": "1,200" });
  expect(Object.keys(rows).join()).not.toContain("Lock wait");
  const [literal, none, lock] = arms;
  expect(literal.jobs.duplicatesByCause["redis-pause"]).toBeGreaterThan(0);
  expect(none.jobs.duplicatesByCause["worker-stop"]).toBeGreaterThanOrEqual(5);
  // About 40 jobs arrive in a pause of 2 s.
  expect(lock.acquireInBursts.count).toBeGreaterThan(30);
  expect(lock.acquireOutsideFaults.count).toBeGreaterThan(30);
  // The other calls asked for a key that a stopped worker held.
  const others = lock.acquire.count - lock.acquireInBursts.count - lock.acquireOutsideFaults.count;
  expect(others).toBeGreaterThan(0);
  expect(others).toBeLessThanOrEqual(lock.jobs.skipped);
});

test("a lock summary shows reduced throughput and the lock wait time when workers contend for one key", async () => {
  const { rows } = await readScreen("--faults", "none", "--no-control", "--keys", "1", "--job-time", "100ms");
  expect(rows["Jobs/min"]).toMatch(/^[1-5]\d\d$/);
  expect(Object.keys(rows).join()).toContain("Lock wait");
});

test("a lock summary lists the requested fault sizes and the acquire latency during pauses", async () => {
  const sizes = [
    ROUNDS_ONLY,
    "--faults",
    "default",
    "--jitter",
    "50ms",
    "--pause",
    "1250ms",
    "--clock-offset",
    "-5s",
    "--ttl",
    "9s",
  ];
  const screen = await readScreen(...sizes, "--queue-on", "own");
  expect(describeInjectedFaults(screen)).toBe(
    "With 50 ms jitter (p99), 1.25 s Redis pause, 2.4 s worker pause, −5 s clock offset",
  );
  expect(screen.details["Acquire in or after pauses p50 / max"]).toMatch(/ [12][\d.]* s$/);
});

test("backlog advice suggests a sufficient --concurrency, unless a shared lock key is the bottleneck", async () => {
  const load = ["--faults", "none", "--no-control", "--job-time", "500ms"];
  const [advice] = explainBacklog(await readScreen(...load, "--concurrency", "1"));
  const [, concurrency] = /--concurrency (\d+)/.exec(advice);
  expect(explainBacklog(await readScreen(...load, "--concurrency", concurrency))).toEqual([]);
  expect(explainBacklog(await readScreen(...load, "--keys", "1"))).toEqual([
    expect.not.stringContaining("--concurrency"),
  ]);
});

test("four concurrent 1 s jobs are reported as 240 jobs/min, even though the last ones finish after the load ends", async () => {
  const load = ["--job-time", "1s", "--concurrency", "1", "--duration", "4s"];
  const { rows } = await readScreen("--faults", "none", "--no-control", ...load);
  expect(Number(rows["Jobs/min"])).toBeCloseTo(240, -1);
});

test("a lock run that ends before any job is redelivered suggests a longer --duration", async () => {
  const { statusReason } = await readScreen(
    ROUNDS_ONLY,
    "--faults",
    "default",
    "--duration",
    "2s",
    "--job-time",
    "10ms",
  );
  expect(statusReason).toContain("Use a longer --duration.");
});
