// Decides whether `harness app` tests redelivery and worker crashes step by step on a single job, before it injects the other
// faults.
import type { DefaultFaultName } from "../../app/default-faults.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import type { AppPlan } from "../../program/plan.ts";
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
