// @module-tag long
// @module-tag build

import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { findPhpWithSymfonyLock, findPythonWithRedis, findRubyWithRedis } from "../support/interpreters.ts";
import { folderForTest, latestRun, runLock, startHarness } from "../support/run-harness.ts";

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
  test.skipIf(interpreter === undefined)(
    `the lock template for ${needs} survives a killed holder and a job that throws`,
    async () => {
      const expected = { "kill-holder": "held", "job-throws": "held", "client-clock-step": "not-applicable" };
      const lock = `workloads/bridges/${file}`;
      expect(await verdictsOf(lock, `interpreter=${interpreter}`, Object.keys(expected))).toEqual(expected);
    },
  );

test.skipIf(python === undefined)(
  "a Python lock that omits NX fails when two workers request the same key",
  async () => {
    const verdicts = await verdictsOf("test/fixtures/locks/bridged/no-nx.py", `interpreter=${python}`, ["same-key"]);
    expect(verdicts).toEqual({ "same-key": "broke" });
  },
);

test.skipIf(python === undefined)("pausing or killing a worker also stops its Python lock's renewals", async () => {
  const expected = { "slow-job": "held", "pause-after-grant": "broke", "kill-holder": "held" };
  const options = `interpreter=${python}, renews=true`;
  expect(await verdictsOf("test/fixtures/locks/bridged/renewing.py", options, Object.keys(expected))).toEqual(expected);
});

test.skipIf(python === undefined).each([
  [{ MISTAKE: "plain-del", START_SECONDS: "3" }, "ownership", ["two-step-release"]],
  [{ MISTAKE: "del-after-error" }, "ownership", ["failed-release"]],
  [{ MISTAKE: "open-on-error" }, "mutual exclusion", ["connection-refused", "connection-reset", "lost-reply"]],
  [{ MISTAKE: "open-on-timeout", TIMEOUT_SECONDS: "9" }, "mutual exclusion", ["reply-timeout"]],
  [{ MISTAKE: "renews-after-error" }, "release", ["recovery-after-outage"]],
  [{ MISTAKE: "rewrites-after-error" }, "mutual exclusion", ["renewal-after-takeover"]],
  [{ MISTAKE: "renewer-dies" }, "renewal", ["renewal-after-outage"]],
  [{ DOWN_SECONDS: "inf" }, "progress", ["recovery-after-outage"]],
  [{ DOWN_SECONDS: "6" }, undefined, []],
  [{ TIMEOUT_SECONDS: "0.9" }, undefined, []],
  [{ READ_TIMEOUT_SECONDS: "60" }, undefined, []],
])(
  "harness lock reports the expected violation, or none, for a Python lock with the settings %o (expected: %s)",
  async (env, property, trials) => {
    for (const [name, value] of Object.entries(env)) vi.stubEnv(name, value);
    onTestFinished(() => void vi.unstubAllEnvs());
    const renews = /^re(new|writes)/.test(env.MISTAKE);
    const lock = `${resolve("test/fixtures/locks/bridged/mistakes.py")}(interpreter=${python}, renews=${renews})`;
    const { result } = await runLock(["--lock", lock, "--duration", "5s", "--rounds", "1", "--seed", "1"]);
    const violated = result.properties.filter(({ state }) => state === "violated").map(({ name }) => name);
    expect(violated).toEqual(property ? expect.arrayContaining([property]) : []);
    const broken = result.trials.filter(({ verdict }) => verdict === "broke").map(({ scenario }) => scenario);
    expect(broken).toEqual(expect.arrayContaining(trials));
  },
);

test.skipIf(python === undefined).each([
  ["", "broke"],
  ["1", "held"],
])(
  "a Python lock needs thread-local tokens when an acquire overlaps a release (LOCAL_TOKEN=%j, verdict %s)",
  async (isLocal, verdict) => {
    vi.stubEnv("LOCAL_TOKEN", isLocal);
    onTestFinished(() => void vi.unstubAllEnvs());
    const lock = `${resolve("test/fixtures/locks/bridged/shared-token.py")}(interpreter=${python})`;
    const { result } = await runLock(["--lock", lock, "--duration", "5s", "--skip-tests", "benchmarks", "--seed", "1"]);
    expect(result.trials.findLast(({ scenario }) => scenario === "interleaved-release").verdict).toBe(verdict);
  },
);
