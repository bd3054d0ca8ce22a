// Fallback trials on real processes, for a JavaScript lock that cannot be searched in virtual time.
import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import { knownScenarios, trialScenarios } from "../../../workloads/matrix-cases/registry.ts";
import type { CheckedRun } from "../../contracts/check.ts";
import type { LockPlan, PlannedTrial } from "../../contracts/lock-plan.ts";
import { HarnessError, UsageError } from "../../core/errors.ts";
import { listJournalFiles } from "../../history/journal.ts";
import { readHistoryFiles } from "../../history/read.ts";
import { analyzeLockRound } from "../../lock/checks/round.ts";
import { type LockUnderSearch, planOfSchedule } from "../../lock/explore/play.ts";
import { findUncontendedFailure, UNCONTENDED_SCHEDULE } from "../../lock/explore/unsimulated.ts";
import { planFailureTrials } from "../../lock/matrix/cell-plan.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import { planInconclusiveTrialRetries } from "../../lock/run/repeat-trials.ts";
import { startServersAndWorkerPool } from "../../lock/run/resources.ts";
import { runRounds } from "../../lock/run/run.ts";
import { prepareServerEnvironment } from "../../lock/run/run-servers.ts";
import { WorkerModuleError } from "../../lock/run/worker-process.ts";
import { withFullStop } from "../../results/causes.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { matrixWorkloads } from "../workloads.ts";
import { nameOfRound } from "./progress.ts";

type AnyLockRun = Run<"lock"> | Run<"explore">;

/**
 * Plans extra failure scenarios on real processes, for a lock that cannot be searched in virtual time. Their rounds are
 * numbered after `lastRound`.
 */
export async function planFallbackLockTrials(
  lock: MatrixLock,
  { seed, trials = [] }: Pick<LockPlan, "seed" | "trials">,
  lastRound: number,
): Promise<PlannedTrial[]> {
  const planned = trials.filter(({ plan }) => plan.arms[0]?.name === lock.name).map(({ scenario }) => scenario);
  // Add the scenarios that are not planned yet, and repeat those that relied on the virtual-time search to cover a
  // failure case.
  const scenarios = trialScenarios.filter(
    ({ name, reach }) => !planned.includes(name) || reach.some(({ isCoveredBySearch }) => isCoveredBySearch),
  );
  const toPlan = { scenarios, locks: [{ ...lock, isUnsimulated: true }], seed, rounds: lastRound };
  return planFailureTrials(toPlan, await matrixWorkloads()).map((trial) => ({ ...trial, replacesSearch: true }));
}

export const planUncontendedLockRun = (subject: LockUnderSearch): LockPlan => ({
  ...planOfSchedule(UNCONTENDED_SCHEDULE, subject),
  proxied: true,
});

export const isRedisMissingError = (error: unknown): boolean =>
  error instanceof HarnessError && error.code === "NO_REDIS";

/** Whether an error means that the lock threw on first use in a real worker, which makes further tests pointless. */
export const isUnusableLockError = (error: unknown): error is UsageError =>
  error instanceof UsageError && error.code === "WORKER_REFUSED";

/**
 * Whether a plain acquire and release also fails on real processes. False if no Redis is available to check.
 * @throws UsageError with the lock's own error, if the lock throws on first use
 */
export async function failsOnRealProcesses(subject: LockUnderSearch, run: AnyLockRun, io: CommandIo): Promise<boolean> {
  try {
    const { plan, armRounds } = await runPlanOnRealProcesses(planUncontendedLockRun(subject), run, io);
    return findUncontendedFailure(analyzeLockRound(armRounds[0]!, plan)) !== undefined;
  } catch (error) {
    io.signal.throwIfAborted();
    if (isUnusableLockError(error)) throw error;
    return !isRedisMissingError(error);
  }
}

/**
 * Runs a lock plan on separate Redis servers, without adding to the main run's history. The returned plan includes any
 * failure scenarios that were retried.
 */
export async function runPlanOnRealProcesses(
  plan: LockPlan,
  run: AnyLockRun,
  { signal, progress }: CommandIo,
): Promise<CheckedRun> {
  const [redis, supervisor] = [await run.findRedis({}), await run.supervisor()];
  const folder = mkdtempSync(join(await run.temporaryFolder(), "real-"));
  const setup = { plan, runId: run.folder.id, folder, temporaryFolder: folder, supervisor, signal, hosts: undefined };
  const environment = await prepareServerEnvironment(plan, redis, { supervisor });
  const resources = await startServersAndWorkerPool({
    ...setup,
    redis,
    environment,
    externalServers: [],
    isSweep: false,
  });
  const trials = [...(plan.trials ?? [])];
  const startedMs = performance.now();
  await runRounds({
    ...setup,
    ...resources,
    startedAtMonotonicNs: String(process.hrtime.bigint()),
    triesLocksFirst: true,
    async repeatTrials(played) {
      const repeats = await planInconclusiveTrialRetries(played, folder, knownScenarios);
      trials.push(...repeats);
      return repeats;
    },
    onProgress({ armRound }) {
      if (armRound.trial)
        progress.update({ phase: nameOfRound(plan, armRound), elapsedMs: performance.now() - startedMs });
    },
  })
    .catch((error: unknown) => {
      throw error instanceof WorkerModuleError
        ? new UsageError(withFullStop(error.message), { code: "WORKER_REFUSED", cause: error })
        : error;
    })
    .finally(resources.close);
  signal.throwIfAborted();
  const { armRounds } = await readHistoryFiles(listJournalFiles(folder), false);
  return { plan: { ...plan, trials }, armRounds };
}
