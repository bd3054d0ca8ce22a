// @module-tag gate
// @module-tag build

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, latestRun, startHarness } from "../support/run-harness.ts";

const SHORT = ["lock", "--virtual", "--duration", "5s", "--skip-tests", "search,trials,plain-handler", "--seed", "1"];

test("a limit in the configuration file fails the run, in every report, and still does when the run is checked again", async () => {
  const cwd = folderForTest();
  const assert = ["acquire.roundTrips<=1", "release.commands<2"];
  writeFileSync(join(cwd, "harness.config.json"), JSON.stringify({ lock: { assert } }));
  const { stdout, exitCode } = await startHarness([...SHORT, "--reporter", "terminal,junit,html"], cwd);
  expect(stdout).toMatch(/✓ acquire\.roundTrips +1 +at most 1\n✗ release\.commands +3 +below 2/);
  expect(stdout).toContain("FAILED  Commands per release is 3, above your limit of 2.");
  expect(exitCode).toBe(1);
  const read = (name) => readFileSync(join(latestRun(cwd), name), "utf8");
  expect(read("junit.xml")).toMatch(/<testcase[^>]*release\.commands&lt;2[^>]*>\s*<failure/);
  expect(read("report.html")).toContain("above your limit of 2");
  expect((await startHarness(["check"], cwd)).exitCode).toBe(1);
});

test("a run that keeps its limits passes", async () => {
  const { stdout, exitCode } = await startHarness([...SHORT, "--assert", "duplicates<=0"], folderForTest());
  expect(stdout).toMatch(/✓ duplicates +0 +at most 0/);
  expect(exitCode).toBe(0);
});

test("a rate sweep that sustains no step does not pass", async () => {
  const args = [
    "lock",
    "--virtual",
    "--sweep",
    "rate=200/s,400/s",
    "--job-time",
    "1s",
    "--rounds",
    "1",
    "--no-control",
  ];
  const { stdout, exitCode } = await startHarness(args, folderForTest());
  expect(stdout).toContain("The backlog of set-nx grew even at 200/s");
  expect(exitCode).toBe(2);
});

test("a lock that keeps a limit over the whole load, but not in a burst, fails in that stage", async () => {
  const load = ["--rate", "10/s for 20s, 100/s for 1s", "--keys", "1", "--job-time", "20ms", "--faults", "none"];
  const cwd = folderForTest();
  const args = ["lock", "--virtual", ...load, "--no-control", "--seed", "1", "--assert", "grant.p50<50ms"];
  const { stdout, exitCode } = await startHarness(args, cwd);
  expect(stdout).toMatch(/FAILED {2}Lock wait p50 is .+ in stage 2 \(100\/s for 1s\)/);
  expect(exitCode).toBe(1);
  const [{ grant, stages }] = JSON.parse(readFileSync(join(latestRun(cwd), "result.json"), "utf8")).arms;
  expect(grant.p50Ms).toBeLessThan(50);
  expect(stages.map(({ offered }) => offered)).toEqual([200, 100]);
});
