// @module-tag build

import { readFileSync } from "node:fs";
import { join } from "node:path";
// One short, real run each of lock, converge and compare.
import { expect, test } from "vitest";
import { hasRedis } from "../needs-redis.ts";
import { armOf, folderForTest, runLock, startHarness } from "../support/run-harness.ts";

test.runIf(hasRedis)(
  "on real processes, a job that outlasts its visibility timeout runs twice without the lock, and not with it",
  async () => {
    const load = ["--workers", "2", "--duration", "500ms", "--rounds", "1", "--rate", "240", "--arrivals", "constant"];
    const jobs = ["--job-time", "constant(900ms)", "--visibility", "200ms", "--faults", "none"];
    const { result, exitCode } = await runLock([...load, ...jobs, "--seed", "1"]);
    expect(armOf(result, "none-literal").jobs.duplicated).toBeGreaterThan(0);
    expect(armOf(result, "set-nx").jobs).toMatchObject({ executed: 2, duplicated: 0, lost: 0 });
    expect(exitCode).toBe(0);
  },
);

test("harness converge passes a document CRDT and fails last-writer-wins rows, and harness compare reports that as a new failure", async () => {
  const cwd = folderForTest();
  const converge = (crdt) =>
    startHarness(
      ["converge", "--crdt", crdt, "--schedules", "30", "--threads", "1", "--seed", "1", "--out", crdt],
      cwd,
    );
  expect((await converge("document")).exitCode).toBe(0);
  expect((await converge("row-lww")).exitCode).toBe(1);
  const compared = await startHarness(["compare", "document/latest/report.html", "row-lww/latest/report.html"], cwd);
  expect(compared).toMatchObject({
    exitCode: 1,
    stdout: expect.stringMatching(/FAILED +The change causes .* new failure/),
  });
  const { correctness, defects } = JSON.parse(readFileSync(join(cwd, "harness-results/latest/result.json"), "utf8"));
  expect(correctness.filter(({ fails }) => fails)).toHaveLength(defects.length);
});
