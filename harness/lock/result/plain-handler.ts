// Counts the duplicate jobs that occur without the "already done?" check, and picks one duplicate for the report to
// illustrate.
import type { ArmRound } from "../../contracts/check.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import {
  faultAffectsWorker,
  faultWindows,
  isInterruptingFault,
  overlapsInterval,
} from "../../history/fault-windows.ts";
import { indexRoundEvents, type RoundIndex } from "../../history/round-index.ts";
import type { DuplicateExample, LockResult } from "../../results/lock-schema.ts";
import { sum } from "../../statistics/sums.ts";
import { type DuplicateJob, findDuplicateJobs } from "../checks/duplicates.ts";
import { effectsByJob } from "../checks/effects.ts";
import { armNameWithoutDoneCheck } from "../plan/plain-handler.ts";

const roundsNamed = (name: string, armRounds: readonly ArmRound[]): RoundIndex[] =>
  armRounds.filter(({ arm }) => arm === name).map(indexRoundEvents);

export function countDuplicatesWithoutDoneCheck(
  plan: LockPlan,
  armRounds: readonly ArmRound[],
): LockResult["plainHandler"] {
  if (!plan.hasPlainHandler) return undefined;
  return plan.arms
    .filter(({ look }) => look)
    .map((arm) => {
      const rounds = roundsNamed(armNameWithoutDoneCheck(arm), armRounds);
      return {
        arm: arm.name,
        executed: sum(rounds, (index) => effectsByJob(index).size),
        duplicated: sum(rounds, (index) => findDuplicateJobs(index).length),
      };
    });
}

/**
 * Picks the duplicate job that the report illustrates. Prefers one that happened despite the lock, because that is what
 * surprises readers.
 */
export function chooseDuplicateExample(
  { arms }: LockPlan,
  armRounds: readonly ArmRound[],
): DuplicateExample | undefined {
  const baseline = arms.findLast(({ role }) => role === "control");
  for (const arm of [...arms.filter(({ role }) => role === "lock"), ...(baseline ? [baseline] : [])]) {
    const duplicates = roundsNamed(arm === baseline ? arm.name : armNameWithoutDoneCheck(arm), armRounds)
      .flatMap(findDuplicateJobs)
      .filter(({ pair }) => pair.every(({ steps }) => steps?.deliver));
    const chosen = duplicates.find(({ pair: [a, b] }) => a.steps?.worker !== b.steps?.worker) ?? duplicates[0];
    if (chosen) return { arm: arm.name, ...describeDuplicate(chosen) };
  }
  return undefined;
}

function describeDuplicate({ index, job, pair }: DuplicateJob): Omit<DuplicateExample, "arm"> {
  const executions = pair
    .flatMap(({ steps, startNs, atNs }) => (steps?.deliver ? { ...steps, deliver: steps.deliver, startNs, atNs } : []))
    .sort((a, b) => a.startNs - b.startNs);
  const firstNs = Math.min(...executions.map(({ deliver }) => deliver.atNs));
  const lastNs = Math.max(...executions.map(({ last }) => last.atNs));
  const toMs = (atNs: number): number => Math.round((Math.min(lastNs, Math.max(firstNs, atNs)) - firstNs) / 1e6);
  const pauses = faultWindows(index).filter(
    (window) =>
      isInterruptingFault(window) &&
      overlapsInterval(window, firstNs, lastNs) &&
      executions.some(({ worker }) => faultAffectsWorker(window, worker)),
  );
  return {
    job,
    executions: executions.map(({ worker, deliver, startNs, atNs, releases, last }) => ({
      worker,
      attempt: deliver.attempt ?? 1,
      startMs: toMs(startNs),
      effectMs: toMs(atNs),
      endMs: toMs((releases[0]?.end ?? last).atNs),
    })),
    faults: pauses.map(({ name, target, startNs, endNs }) => ({
      name,
      target,
      fromMs: toMs(startNs),
      toMs: toMs(endNs),
    })),
  };
}
