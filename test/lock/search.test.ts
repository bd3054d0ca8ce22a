// @module-tag long
// @module-tag build

import { readFileSync, realpathSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { exploreResultSchema } from "../../harness/results/explore-schema.ts";
import { folderForTest, latestRun, startHarness } from "../support/run-harness.ts";

const violated = ({ properties }) => properties.filter(({ state }) => state === "violated").map(({ name }) => name);

test("the lock search finds a release that does not check the lock's owner, and a replay gives the same verdict", async () => {
  const cwd = folderForTest();
  const args = ["explore", "--lock", "broken-get-then-del", "--schedules", "1", "--json"];
  const { exitCode, stdout, stderr } = await startHarness(args, cwd);
  expect(exitCode, stderr).toBe(1);
  const result = exploreResultSchema.parse(JSON.parse(stdout));
  expect(violated(result)).toContain("ownership");
  expect(result.defects[0].steps).toEqual(["Worker 1 sent its first DEL, and it reached Redis 1.3 s late."]);
  const again = await startHarness(["replay", join(latestRun(cwd), "defect-1.json"), "--virtual", "--json"], cwd);
  expect(violated(JSON.parse(again.stdout))).toContain("ownership");
});

const mendable = (mistake) => [
  "--lock",
  resolve("test/fixtures/locks/mendable.mjs"),
  "--seed",
  "1",
  "--call",
  `withLock(name, ttlMs, work, { mistake: "${mistake}" })`,
];

test("a lock whose key contains the host name fails across two hosts, in the search and in simulated and real replays", async () => {
  const cwd = folderForTest();
  const { stdout } = await startHarness(["explore", ...mendable("host in the key"), "--time", "1ms", "--json"], cwd);
  const { defects, findings, margins } = exploreResultSchema.parse(JSON.parse(stdout));
  expect([defects[0].steps, margins]).toEqual([["Each worker ran on a host of its own."], []]);
  expect(findings[0].diagnosis.cause).toContain("used different keys for the same lock name");
  const plan = join(realpathSync(latestRun(cwd)), "defect-1.json");
  const again = await startHarness(["replay", plan, "--virtual", "--json"], cwd);
  expect(violated(JSON.parse(again.stdout))).toEqual(["mutual exclusion"]);
  // Whether the two holders overlap depends on the machine's timing, so check only that the key contains the host name.
  await startHarness(["replay", plan, "--real"], cwd);
  expect(readFileSync(join(latestRun(cwd), "history.ndjson"), "utf8")).toMatch(/worker-host-\d\/\w+/);
});

test("a lock that runs its job after the last failed try fails, even if it tries for longer than a lease", async () => {
  const args = ["explore", ...mendable("grant after the last try"), "--time", "1ms", "--json"];
  expect(violated(JSON.parse((await startHarness(args, folderForTest())).stdout))).toContain("mutual exclusion");
});

test("a check-then-set lock is advised to use NX, even if its value is constant", async () => {
  const { stdout } = await startHarness(["explore", ...mendable("no NX, one value"), "--time", "1ms"], folderForTest());
  expect(stdout.replace(/\s+/g, " ")).toMatch(/1\) .* The SET lacks NX\. .*Fix: Take the key in one step.* FAILED/);
});

test("a defect omits the nearest run that passes if that only lacks the fault's error", async () => {
  const lock = ["--lock", resolve("test/fixtures/locks/from-applications.mjs"), "--seed", "1", "--time", "1ms"];
  const { stdout } = await startHarness(
    ["explore", ...lock, "--call", "renewing(name, ttlMs, work, true, 2)"],
    folderForTest(),
  );
  expect(stdout).toContain("1 defect in");
  expect(stdout).toContain("READONLY");
  expect(stdout).not.toContain("Passes:");
});
