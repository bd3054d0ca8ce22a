// Decides whether `harness app` tests redelivery and worker crashes step by step on a single job, before it injects the other
// faults.

import { invalidOptionsError } from "../../core/errors.ts";
import type { DefaultFaultName } from "../../jobs/default-faults.ts";
import { type AppPlan, PROVIDER_FAULTS, WORKER_FAULTS } from "../../service/plan.ts";
import type { AppOptionValues } from "./contradictions.ts";
import type { AppRunMode } from "./modes.ts";

export const REDELIVER_FAULT = "redeliver";

/** Listing these faults with `redeliver` makes duplicates after a worker pause or crash fail the run. By default they are tolerated. */
const STRICT_REDELIVERY_FAULTS = ["worker-stop", "worker-kill"];

export function isRedeliveryTestRequested(values: AppOptionValues): boolean {
  return isFaultRequested(values, REDELIVER_FAULT);
}

export const isFaultRequested = (
  { faults, onlyFaults, skipFaults }: AppOptionValues,
  fault: DefaultFaultName,
): boolean =>
  faults.length === 0 && !skipFaults.includes(fault) && (onlyFaults.length === 0 || onlyFaults.includes(fault));

/** Explains why the options rule out injecting a fault at each step of a single job. Undefined if it is possible. */
export function explainWhyNoPerStepFaults(values: AppOptionValues, fault: DefaultFaultName): string | undefined {
  const { start, bullmq, http, topology, redis, effectCommand, onlyFaults } = values;
  if ((start ?? bullmq) === undefined) return "it needs jobs from --start or --bullmq";
  if (http) return "with --http, the --start command sends requests instead of adding jobs";
  if (topology !== "single" || redis) return "it needs a single Redis server that Holdfast starts itself";
  // A --start command without {id} enqueues all jobs in one batch, which may leave none for the later trials.
  const isBatch = start !== undefined && !start.includes("{id}");
  if (effectCommand !== undefined && fault === REDELIVER_FAULT)
    return "it cannot restore the data that --effect-command reads";
  if (effectCommand !== undefined && isBatch) return "with --effect-command, --start needs {id}";
  return isBatch && !onlyFaults.includes(fault)
    ? "--start has no {id}, so this fault is tested only if you list it in --only-faults"
    : undefined;
}

/**
 * Plans the test that delivers a job twice. Undefined if that test is skipped.
 * @throws UsageError if `--only-faults` requests redelivery, but other options make it impossible
 */
export function planRedelivery(values: AppOptionValues, mode: AppRunMode): AppPlan["redelivery"] {
  if (mode.runner !== "trials" || !isRedeliveryTestRequested(values)) return undefined;
  const { onlyFaults, effect, effectFile, effectSql, effectHttp, check, never, recoverWithin } = values;
  const isNamed = onlyFaults.includes(REDELIVER_FAULT);
  const obstacle = explainWhyNoPerStepFaults(values, REDELIVER_FAULT);
  if (obstacle && isNamed)
    throw invalidOptionsError(
      `--only-faults ${REDELIVER_FAULT}: ${obstacle}. Change these options, or choose another fault.`,
    );
  if (obstacle) return undefined;
  const hasProperty = [effect, effectFile, effectSql, effectHttp, check, never[0], recoverWithin].some(
    (value) => value !== undefined,
  );
  const needsTrial = (fault: string) =>
    fault !== REDELIVER_FAULT && (hasProperty || !STRICT_REDELIVERY_FAULTS.includes(fault));
  return isNamed && !onlyFaults.some(needsTrial) ? "alone" : "first";
}

export const SKIP_PER_STEP_KILLS_ASSUMPTION = "no-restorable-state";

export function shouldKillAtEachJobStep(values: AppOptionValues): boolean {
  const { effect, effectFile, effectCommand, effectSql, effectHttp } = values;
  const hasEffects = (effect ?? effectFile ?? effectCommand ?? effectSql ?? effectHttp) !== undefined;
  const isWanted = isFaultRequested(values, "worker-kill") && !values.assume.includes(SKIP_PER_STEP_KILLS_ASSUMPTION);
  return hasEffects && isWanted && !explainWhyNoPerStepFaults(values, "worker-kill");
}

/**
 * Plans the worker test, which runs if the user gave jobs but nothing to check. Undefined for any other run.
 * @throws UsageError if `--only-faults` names a fault that only the worker test has, but other options rule that test out
 */
export function planWorkerTest(values: AppOptionValues, mode: AppRunMode): AppPlan["workerFaults"] {
  if (mode.runner !== "trials") return undefined;
  const { effect, effectFile, effectCommand, effectSql, effectHttp, check, never, recoverWithin, onlyFaults } = values;
  const named = PROVIDER_FAULTS.find((fault) => onlyFaults.includes(fault));
  // `--recover-within` is a check of its own in the timed trials, so it needs a fault that they lack to select the worker test.
  const hasCheck =
    (effect ??
      effectFile ??
      effectCommand ??
      effectSql ??
      effectHttp ??
      check ??
      never[0] ??
      (named ? undefined : recoverWithin)) !== undefined;
  const faults = WORKER_FAULTS.filter((fault) => isFaultRequested(values, fault));
  const isPossible =
    !hasCheck &&
    !explainWhyNoPerStepFaults({ ...values, onlyFaults: ["worker-kill"] }, "worker-kill") &&
    faults.length >= Math.max(1, new Set(onlyFaults).size);
  if (named && !isPossible)
    throw invalidOptionsError(
      `--only-faults ${named} works only in the worker test, which takes its jobs from --start or --bullmq, has no effect option or other check, and has only the faults ${WORKER_FAULTS.join(", ")}. Change these options, or choose another fault.`,
    );
  return isPossible && planRedelivery(values, mode) !== "alone" ? faults : undefined;
}
