// @module-tag long
// @module-tag build

// No option may remove a test silently: each keeps the tests of a default run, or names what it skips.

import { resolve } from "node:path";
import { describe, expect, test } from "vitest";
import { prepareAppRun } from "../../harness/commands/app/prepare.ts";
import { appOptionTable, convergeOptionTable, lockOptionTable } from "../../harness/commands/config/option-tables.ts";
import { makeConvergeRequest } from "../../harness/commands/converge/request.ts";
import { makeLockRequest } from "../../harness/commands/lock/request.ts";
import { flagName, optionSourceFromFlags, resolveOptions } from "../../harness/core/config/option.ts";
import { DEFAULT_FAULTS } from "../../harness/jobs/situations.ts";
import { listOptionSamples } from "../support/option-samples.ts";
import { folderForTest, runLock, startHarness } from "../support/run-harness.ts";
import { shareCommand } from "../support/shared-command.ts";

const entriesOf = (sample) => Object.entries({ seed: "1", ...sample }).filter(([, value]) => value !== "");
const optionsOf = (table, sample) =>
  resolveOptions(table, [
    optionSourceFromFlags(Object.fromEntries(entriesOf(sample).map(([key, value]) => [key, [value]]))),
  ]);
const contextIn = (cwd) => ({ cwd: resolve(cwd), argv: [], file: undefined });

describe("harness lock", () => {
  const BENCHMARK_OPTIONS = /"(sweep|control)"|"rate":"max"|"faults":"none"/;
  const MAY_SKIP = /"(skipTests|virtual|redis|toxiproxy|remoteWorkers|topology|lock)"/;

  test.each(listOptionSamples("lock", lockOptionTable))(
    "skips no default test silently with the options %j",
    async (sample) => {
      const request = await makeLockRequest(optionsOf(lockOptionTable, sample), contextIn("."));
      const { plan, searchedLocks, benchmarks, tests } = request;
      const planned = {
        // A sweep of the TTL compares its steps, and so needs no control.
        duplicates:
          (sample.sweep === "ttl" || plan.arms.some(({ role }) => role === "control")) &&
          plan.rounds[0].faults.length > 0,
        "plain-handler": plan.hasPlainHandler || sample.ack === "after",
        trials: plan.trials,
        search: searchedLocks.length > 0,
        leaks: request.simulatedLocks.some(({ testsLeaks }) => testsLeaks),
        latency: benchmarks.includes("latency"),
        throughput: benchmarks.includes("throughput"),
      };
      const missing = Object.keys(planned).filter((name) => !planned[name]);
      expect([...new Set(tests.filter(({ skipped }) => skipped).map(({ name }) => name))]).toEqual(missing);
      const text = JSON.stringify(sample);
      if (BENCHMARK_OPTIONS.test(text)) expect(missing).toEqual(expect.arrayContaining(["trials", "search"]));
      else if (!MAY_SKIP.test(text)) expect(missing).toEqual([]);
    },
  );

  const lock = ["--lock", resolve("examples/lock/lock.ts"), "--call", "withLock(name, ttlMs, work)"];
  const broken = [...lock, "--virtual", "--seed", "1", "--duration", "10s"];

  test("with --faults harsh, still detects a lock release that does not check the owner", async () => {
    const { result } = await runLock([...broken, "--faults", "harsh"]);
    expect(result.properties).toContainEqual(expect.objectContaining({ name: "ownership", state: "violated" }));
  });

  test("the verdict and --dry-run name the skipped tests, and ownership does not pass without them", async () => {
    const run = (...more) =>
      startHarness(["lock", ...broken, "--skip-tests", "trials,search", ...more], folderForTest());
    const { stdout } = await run();
    expect(stdout).toContain("UNKNOWN  Not tested: ownership.");
    expect(stdout.replaceAll(/\s+/g, " ")).toContain("Skipped: trials, search (--skip-tests)");
    expect((await run("--dry-run")).stdout).toMatch(
      /^tests +duplicates, plain-handler, leaks\nskipped +trials, search /m,
    );
  });
});

describe("harness app", () => {
  async function plan(sample) {
    const options = optionsOf(appOptionTable, { start: "node enqueue.mjs {id}", effect: "sent (\\S+)", ...sample });
    const { planText, request } = await prepareAppRun(
      options,
      ["node", "worker.mjs"],
      contextIn("test/fixtures/app/virtual"),
    );
    const { mode, possibleFaults, killsAtEachStep, workers, skippedTests } = JSON.parse(planText());
    const tests = [...possibleFaults, killsAtEachStep && "worker-kill", workers > 1 && "between workers"];
    return { mode, tests: tests.filter(Boolean), skippedTests, leftOut: request.leftOut };
  }

  test.each(listOptionSamples("app", appOptionTable))(
    "skips no default test silently with the options %j",
    async (sample) => {
      const { tests, skippedTests, leftOut } = await plan(sample);
      // These options choose what is under test, and with it another list of tests. Other options are compared within
      // that choice.
      const subject = Object.entries(sample).filter(
        ([key, value]) =>
          value === "" || /^(virtual|scenario|tests|due|request|http|bullmq|postgres|effect(Sql|Http))$/.test(key),
      );
      const usual = await plan({
        ...Object.fromEntries(subject),
        ...(sample.effectCommand && { effect: "sent (\\S+)" }),
      });
      const count = (list, name) => list.filter((one) => one === name).length;
      // --faults and --only-faults name the default faults that they remove as a group. Every other test is named by
      // itself.
      const group = sample.faults ? "the default faults" : sample.onlyFaults && "the other default faults";
      const isInGroup = (name) => group && DEFAULT_FAULTS.includes(name) && name !== sample.onlyFaults;
      for (const name of usual.tests.filter((one) => count(tests, one) < count(usual.tests, one)))
        expect(skippedTests, name).toContainEqual(expect.stringContaining(isInGroup(name) ? group : name));
      expect(leftOut).toEqual(expect.arrayContaining(skippedTests));
    },
  );

  test("only --network host skips the provider's faults", async () => {
    expect((await plan({})).tests).toContain("provider-error");
    const { skippedTests } = await plan({ network: "host" });
    expect(skippedTests).toContainEqual(expect.stringMatching(/^provider-error .*--network host/));
  });
});

describe("harness converge", () => {
  const command = shareCommand();
  const USUAL = { crdt: "document", schedules: "30" };
  const plan = async (sample) =>
    (await makeConvergeRequest(optionsOf(convergeOptionTable, { ...USUAL, ...sample }), contextIn(folderForTest())))
      .plan;

  async function run(sample) {
    const flags = entriesOf({ threads: "1", ...USUAL, ...sample }).map(([key, value]) =>
      convergeOptionTable[key].boolean
        ? `--${value === "true" ? "" : "no-"}${flagName(key)}`
        : `--${flagName(key)}=${value}`,
    );
    return JSON.parse((await command.run("converge", "--json", ...flags)).stdout);
  }
  let usual: Awaited<ReturnType<typeof run>> | undefined;

  // `--crdt` and `--zoo` choose what is under test.
  const samples = listOptionSamples("converge", convergeOptionTable).filter((sample) => !("crdt" in sample));
  test.each(samples)("skips no default check silently with the options %j", async (sample) => {
    if (sample.agents || sample.emitTest) return expect(await plan(sample)).toEqual(await plan({}));
    usual ??= await run({});
    const { properties, leftOut } = await run(sample);
    const named = [...properties.map(({ name }) => name), ...leftOut.map((line) => line.split(/[:,]/)[0])];
    expect(named).toEqual(expect.arrayContaining(usual.properties.map(({ name }) => name)));
  });

  test("lists the lost-update check as not tested if no writes were concurrent", async () => {
    const { properties, leftOut } = await run({ crdt: "row-lww", ops: "1", schedules: "20" });
    expect(properties.map(({ name }) => name)).not.toContain("right values");
    expect(leftOut).toContain("right values: no two replicas wrote the same data concurrently");
  });
});
