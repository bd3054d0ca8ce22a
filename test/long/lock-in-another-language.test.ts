import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { findPhpWithSymfonyLock, findPythonWithRedis, findRubyWithRedis } from "../e2e/interpreters.ts";
import { folderForTest, latestRun, startHarness } from "../e2e/run-harness.ts";

const python = findPythonWithRedis();

async function verdictsOf(file, options, scenarios) {
  const cwd = folderForTest();
  const cases = scenarios.flatMap((name) => ["--scenario", name]);
  await startHarness(["matrix", "--seed", "1", "--lock", `${resolve(file)}(${options})`, ...cases], cwd);
  const { cells } = JSON.parse(readFileSync(join(latestRun(cwd), "result.json"), "utf8"));
  return Object.fromEntries(cells.map(({ scenario, verdict }) => [scenario, verdict]));
}

for (const [needs, interpreter, file] of [
  ["python3 and redis-py", python, "python/redis-py-lock.py"],
  ["ruby and redis-rb", findRubyWithRedis(), "ruby/redis-rb-lock.rb"],
  ["php and symfony/lock", findPhpWithSymfonyLock(), "php/symfony-lock.php"],
])
  test.skipIf(interpreter === undefined)(`with ${needs}, the lock of init holds`, async () => {
    const expected = { "kill-holder": "held", "job-throws": "held", "client-clock-step": "not-applicable" };
    const lock = `workloads/bridges/${file}`;
    expect(await verdictsOf(lock, `interpreter=${interpreter}`, Object.keys(expected))).toEqual(expected);
  });

test.skipIf(python === undefined)("with python3 and redis-py, a lock without NX breaks", async () => {
  const verdicts = await verdictsOf("test/fixtures/locks/bridged/no-nx.py", `interpreter=${python}`, ["same-key"]);
  expect(verdicts).toEqual({ "same-key": "broke" });
});

test.skipIf(python === undefined)("with python3 and redis-py, a stop and a kill end the lock's renewals", async () => {
  const expected = { "slow-job": "held", "pause-after-grant": "broke", "kill-holder": "held" };
  const options = `interpreter=${python}, renews=true`;
  expect(await verdictsOf("test/fixtures/locks/bridged/renewing.py", options, Object.keys(expected))).toEqual(expected);
});
