// Finds out whether a program recovers after a fault has healed, and if not, what it takes. Each step records an
// attempt, from which `../judge/` derives the verdict. `wait-reasons.ts` decides how long each step waits.

import { SWEEPER_WAIT_MS } from "../../service/clock-jumps.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import type { ProgressTimeouts } from "./backlog.ts";
import { ageRedisDataByOneHour, waitForLateJobs } from "./late-jobs.ts";
import { findRecoveryBound } from "./recovery-bound.ts";
import { checkRecovery, type HealedTrial, type RecoveryStatus } from "./recovery-check.ts";
import type { RecoveryOptions } from "./recovery-options.ts";
import type { TimeControl, TrialTestbed } from "./trial-testbed.ts";
import { shouldWait } from "./wait-reasons.ts";

/** How long restarted workers may take to look for abandoned jobs. Celery first looks after 10 s. */
const RESTARTED_WORKER_WAIT_MS = 15_000;

/**
 * Checks whether the program recovers. Resolves with true if the original processes did.
 * 1. The original processes must finish older jobs, and then a probe.
 * 2. If they fail, restarted workers try. That distinguishes stuck processes from stuck data.
 * 3. If jobs are still missing, time is advanced. That distinguishes lost jobs from a long timeout.
 */
export async function testRecovery(testbed: TrialTestbed, options: RecoveryOptions): Promise<boolean> {
  const trial: HealedTrial = { testbed, options, healedNs: testbed.recorder.now() };

  const firstCheck = await checkOriginalWorkers(trial);
  await options.afterFirstAttempt?.(trial.healedNs, firstCheck.isHealthy);

  const keepsWorkers = firstCheck.isHealthy || shouldWait("without replacing the workers", { ...trial, firstCheck });
  const lastCheck = keepsWorkers ? firstCheck : await checkNewWorkers(trial, firstCheck);

  // Under a tolerated fault, it does not matter whether a missing job is lost or late.
  if (options.isTolerated) return firstCheck.isHealthy;
  const hasSkippedTime = testbed.timeControl
    ? await checkAfterAdvancingClocks(trial, testbed.timeControl, lastCheck)
    : await checkAfterAgingRedis(trial, lastCheck);
  return firstCheck.isHealthy && !hasSkippedTime;
}

function checkOriginalWorkers(trial: HealedTrial): Promise<RecoveryStatus> {
  const { testbed, options, healedNs } = trial;
  const bound = findRecoveryBound(testbed, shouldWait("for the program's timeouts", trial));
  if (shouldWait("for a sweeper", trial)) bound.boundMs += SWEEPER_WAIT_MS;
  testbed.recorder.mark("healing", { healedNs, ...bound });

  testbed.show("waiting for recovery");
  const laterMs = findRecoveryBound(testbed, !options.isTolerated).boundMs;
  return checkRecovery(trial, "healing", { firstMs: bound.boundMs, laterMs });
}

async function checkNewWorkers(trial: HealedTrial, firstCheck: RecoveryStatus): Promise<RecoveryStatus> {
  const { testbed } = trial;
  testbed.show("stuck: trying new workers");
  await testbed.restartWorkers();
  const waitsForLocks = shouldWait("for the old workers' locks", { ...trial, firstCheck });
  return await checkRecovery(trial, "new workers", newWorkerTimeouts(testbed, waitsForLocks));
}

/** Resolves with false if there was nothing to wait for. */
async function checkAfterAdvancingClocks(
  trial: HealedTrial,
  timeControl: TimeControl,
  lastCheck: RecoveryStatus,
): Promise<boolean> {
  const { testbed, options, healedNs } = trial;
  const mayRepeat = shouldWait("for a redelivery", trial);
  const isJobMissing = () => !options.allowsLoss && testbed.ledger().some(lacksEffect);
  if (isDrained(lastCheck) && !mayRepeat && !isJobMissing()) return false;
  await waitForLateJobs(testbed, timeControl, {
    healedNs,
    mayRepeat,
    isBlocked: !lastCheck.works,
    ageRedisData: () => ageRedisDataByOneHour(testbed, lastCheck.left),
  });
  if (!lastCheck.isHealthy) await checkRecovery(trial, "a longer wait", newWorkerTimeouts(testbed, false));
  return true;
}

/** The fallback for a program whose clocks Holdfast does not control. Resolves with false if no data had to age. */
async function checkAfterAgingRedis(trial: HealedTrial, lastCheck: RecoveryStatus): Promise<boolean> {
  const { testbed } = trial;
  if (isDrained(lastCheck) || !(await ageRedisDataByOneHour(testbed, lastCheck.left))) return false;
  await checkRecovery(trial, "an hour", newWorkerTimeouts(testbed, false));
  return true;
}

const isDrained = ({ works, left }: RecoveryStatus): boolean => works && left.length === 0;

function newWorkerTimeouts({ expected, clock }: TrialTestbed, waitsForTimeouts: boolean): ProgressTimeouts {
  const soonMs = (RESTARTED_WORKER_WAIT_MS + 2 * expected.paceMs) * clock.slowdown() + expected.startupMs;
  const limitMs = soonMs + (waitsForTimeouts ? expected.timeoutsMs : 0);
  return { firstMs: limitMs, laterMs: limitMs };
}
