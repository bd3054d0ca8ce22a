// @module-tag gate
// @module-tag build

import { resolve } from "node:path";
import { expect, test } from "vitest";
import { judgeFailureTrials } from "../../harness/lock/judge-trials.ts";
import { readStoredRun } from "../../harness/lock/result/recheck.ts";
import { holdWindowsOf, windowsOf } from "../../workloads/matrix-cases/reach.ts";
import { knownScenarios } from "../../workloads/matrix-cases/registry.ts";
import { folderForTest, runLock, startHarness } from "../support/run-harness.ts";

test("harness lock applies --concurrency to its fault scenarios, and counts a late release as tested only if another worker held the lock by then", async () => {
  const { folder } = await runLock([
    "--virtual",
    "--seed",
    "1",
    "--rounds",
    "1",
    "--duration",
    "4s",
    "--concurrency",
    "1",
  ]);
  const { plan, armRounds } = await readStoredRun(folder);
  expect(plan.trials.map((trial) => trial.plan.concurrency)).toEqual([1, 1, 1]);

  const trial = plan.trials.find(({ scenario }) => scenario === "short-lease");
  const reached = armRounds.find(({ round }) => round === trial.plan.rounds[0].round);
  const holds = holdWindowsOf(reached);
  const { key } = holds.find(({ worker }) => worker === 2);
  const rival = holds.find((hold) => hold.key === key && hold.worker !== 2);
  expect((windowsOf(reached, "worker-stop")[0].endNs - rival.startNs) / 1e6).toBeCloseTo(0, 0);

  const withoutRival = reached.events.filter(
    (event) => event.op !== "acquire" || event.key !== key || event.worker === 2,
  );
  function isUntested(path, ...attempts) {
    const arms = [{ ...trial.plan.arms[0], lock: { name: "set-nx", path, options: {} } }];
    const trials = attempts.map((_, at) => ({
      ...trial,
      plan: { ...trial.plan, arms, rounds: [{ ...trial.plan.rounds[0], round: at + 1 }] },
    }));
    const rounds = attempts.map((events, at) => ({ ...reached, round: at + 1, events }));
    const judged = judgeFailureTrials(trials, rounds, { scenarios: knownScenarios });
    return judged.map(({ doubts }) => doubts.some(({ message }) => message.includes("released its expired lock")));
  }
  expect(isUntested("lock.py", withoutRival, withoutRival)).toEqual([false, true]);
  expect(isUntested("lock.py", withoutRival, reached.events)).toEqual([false, false]);
  // A JavaScript lock is not reported as untested, because the search in virtual time covers this situation.
  expect(isUntested("lock.js", withoutRival)).toEqual([false]);
});

test("the scenario in which locks expire mid-job (short-lease) raises no false alarm for the correct locks set-nx-fenced and mutex-server", async () => {
  const args =
    "matrix --virtual --lock set-nx-fenced --lock mutex-server --scenario short-lease --seed 2569473789 --json";
  const { cells } = JSON.parse((await startHarness(args.split(" "), folderForTest())).stdout);
  expect(cells).toMatchObject(Array(2).fill({ verdict: "held", checks: [] }));
});

test("short-lease has a verdict for a lock whose whole acquire fails with its PEXPIRE", async () => {
  const lock = [
    "--lock",
    resolve("test/fixtures/locks/acquires-in-multi.mjs"),
    "--call",
    "withLock(name, ttlMs, work)",
  ];
  const args = ["matrix", "--virtual", ...lock, "--scenario", "short-lease", "--seed", "1", "--json"];
  const { cells } = JSON.parse((await startHarness(args, folderForTest())).stdout);
  expect(cells).toMatchObject([{ verdict: "held" }]);
});
