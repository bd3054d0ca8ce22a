// @module-tag gate
// @module-tag build

import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { latestRun, startHarness } from "../support/run-harness.ts";
import { counter, project } from "../support/simulations/project.ts";

test("a simulation search finds and shrinks a bug, and the generated regression test still fails if the bug moves to another Redis command", async () => {
  const cwd = project(counter(false));
  const { exitCode, stdout } = await startHarness(["explore", "count.sim.mjs", "--seed", "1", "--cores", "1"], cwd);
  expect(exitCode).toBe(1);
  expect(stdout).toMatch(/count-1 +INCR hits.*count.mjs:3\n.*FAULT +count-1 was killed before the reply came/);
  expect(stdout).toMatch(
    /1\) "assert\.notEqual\(await redis\.ttl\("hits"\), -1\)" is violated.*the counter never expires/s,
  );
  expect(readFileSync(join(latestRun(cwd), "timeline.txt"), "utf8")).toMatch(/0\.501 s +count-1 +INCR hits → 2/);

  copyFileSync(join(latestRun(cwd), "counterexample.regression.mjs"), join(cwd, "count.test.mjs"));
  // Rewrite the bug with another command, so that the stored fault no longer matches.
  writeFileSync(join(cwd, "count.mjs"), counter(false)["count.mjs"].replace('incr("hits")', 'incrby("hits", 1)'));
  const red = await execa(process.execPath, ["count.test.mjs"], { cwd, reject: false });
  expect([red.exitCode, red.stdout]).toEqual([1, expect.stringContaining("count-1  INCRBY hits")]);
});
