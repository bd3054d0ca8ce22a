// @module-tag long
// @module-tag build

import { appendFileSync, readdirSync, writeFileSync } from "node:fs";
import { join, parse, resolve } from "node:path";
import { describe, expect, test } from "vitest";
import { hasRedis } from "../needs-redis.ts";
import { findPhpWithSymfonyLock, findPythonWithRedis, findRubyWithRedis } from "../support/interpreters.ts";
import { armOf, folderForTest, runLock, startHarness } from "../support/run-harness.ts";

const python = findPythonWithRedis();
const REDIS_PY = resolve("workloads/bridges/python/redis-py-lock.py");

async function refusalOf(args, files = {}) {
  const cwd = folderForTest();
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
  const { exitCode, stderr } = await startHarness([...args, "--dry-run"], cwd);
  expect(exitCode, stderr).toBe(64);
  return stderr.replaceAll(/\s+/g, " ");
}

test.each([
  [["explore", "--lock", REDIS_PY], {}, "virtual time, which supports only JavaScript"],
  [
    ["lock", "--lock", REDIS_PY, "--faults", "worker-clock(offset=+1s)"],
    {},
    "worker-clock needs code inside the worker",
  ],
  [["lock", "--lock", "lock.go"], { "lock.go": "" }, "(bridge=true)"],
  [["lock", "--lock", "lock.py"], { "lock.py": "" }, "does not mention REDIS_URL"],
])("the invalid command %j for a lock in another language is rejected with advice", async (args, files, said) => {
  expect(await refusalOf(args, files)).toContain(said);
});

for (const [interpreter, file] of [
  [python, "python/redis-py-lock.py"],
  [findRubyWithRedis(), "ruby/redis-rb-lock.rb"],
  [findPhpWithSymfonyLock(), "php/symfony-lock.php"],
])
  test.runIf(hasRedis && interpreter)(
    `the lock ${file} runs every job, and the result lists what was not tested`,
    async () => {
      const load = ["--faults", "none", "--duration", "1s", "--rounds", "1", "--workers", "1", "--no-control"];
      const lock = [
        "--lock",
        `${resolve("workloads/bridges", file)}(interpreter=${interpreter})`,
        "--job-time",
        "constant(20ms)",
      ];
      const { result } = await runLock([...lock, ...load]);
      const { jobs, acquire } = armOf(result, parse(file).name);
      expect(jobs).toMatchObject({ offered: 20, executed: 20 });
      expect(acquire.p50Ms).toBeGreaterThan(0);
      expect(result.leftOut).toContainEqual(expect.stringContaining("clock offsets"));
    },
  );

describe.skipIf(python === undefined)("with python3 and redis-py", () => {
  test.each([
    ["# REDIS_URL", "it must define with_lock"],
    ["# REDIS_URL\ndef with_lock(name, ttl_ms, work): work()", "did not connect to the Redis that it was given"],
  ])("a Python lock file with the unusable source %j is rejected with the reason", async (text, said) => {
    expect(await refusalOf(["lock", "--lock", `lock.py(interpreter=${python})`], { "lock.py": text })).toContain(said);
  });

  test("harness init python writes a lock and the bridge script that calls it, and a run uses that copy of the script", async () => {
    const cwd = folderForTest();
    expect((await startHarness(["init", "python"], cwd)).stdout).toContain("--lock ./redis-py-lock.py");
    expect(readdirSync(cwd).sort()).toEqual(["holdfast-bridge.py", "redis-py-lock.py"]);
    const args = ["lock", "--lock", `redis-py-lock.py(interpreter=${python})`, "--dry-run"];
    const { stdout, stderr } = await startHarness(args, cwd);
    expect(stdout, stderr).toContain("worker-stop");
    expect(stdout).not.toContain("worker-clock");
    appendFileSync(join(cwd, "holdfast-bridge.py"), "(");
    expect((await startHarness(args, cwd)).stderr).toContain("SyntaxError");
  });
});
