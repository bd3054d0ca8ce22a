// @module-tag long
// @module-tag build

import { chmodSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findRedis } from "../../harness/redis/find.ts";
import { folderForTest, latestRun, startHarness } from "../support/run-harness.ts";

const readResult = (cwd) => JSON.parse(readFileSync(join(latestRun(cwd), "result.json"), "utf8"));

test("a lock that fails on only one topology fails the sweep, and the table says on which", async () => {
  const cwd = folderForTest();
  // Sentinel answers the default pause with a failover, which loses locks.
  const args = ["lock", "--virtual", "--sweep", "topology=single,sentinel", "--seed", "1"];
  const { stdout, exitCode } = await startHarness(args, cwd);
  expect(exitCode).toBe(1);
  expect(stdout).toMatch(/ single +sentinel\nmutual exclusion +not failed +failed\n/);
  expect(stdout).toMatch(/Duplicate jobs +0 of 300 +[1-9]\d* of 300/);
  expect(readResult(cwd).topology).toBe("sentinel");
});

test("each step of a sweep of binaries starts its own, and a wrong path starts none", async () => {
  const cwd = folderForTest();
  const { server, env } = await findRedis();
  const variables = Object.entries(env).map(([name, value]) => `${name}='${value}'`);
  for (const name of ["a", "b"]) {
    const log = `[ "$1" = --version ] || echo ${name} >> '${cwd}/started'`;
    writeFileSync(join(cwd, name), `#!/bin/sh\n${log}\n${variables.join(" ")} exec '${server}' "$@"\n`);
    chmodSync(join(cwd, name), 0o755);
  }
  const sweep = (list) =>
    startHarness(
      ["lock", "--sweep", `redis-bin=${list}`, "--faults", "none", "--duration", "1s", "--rounds", "1"],
      cwd,
    );

  expect((await sweep("a,missing")).exitCode).toBe(64);
  expect([existsSync(join(cwd, "started")), existsSync(join(cwd, "harness-results"))]).toEqual([false, false]);

  const { stdout, stderr, exitCode } = await sweep("b,a");
  expect(exitCode, stderr).toBe(0);
  expect(readFileSync(join(cwd, "started"), "utf8")).toMatch(/^(b\n)+(a\n)+$/);
  expect(stdout).toMatch(/[\d.]+ \(1\) +\w+ [\d.]+ \(2\)\n/);
  const locks = readResult(cwd).sweep.points.filter(({ role }) => role === "lock");
  expect(locks.map(({ jobs }) => jobs.executed)).toEqual([20, 20]);
});
