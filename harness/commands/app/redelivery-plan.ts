// Decides whether `harness app` tests redelivery and worker crashes step by step on a single job, before it injects the other
// faults.
import type { DefaultFaultName } from "../../app/default-faults.ts";
import { impossible } from "../../core/errors.ts";
import type { AppPlan } from "../../program/plan.ts";
import type { AppValues } from "./contradictions.ts";
import type { Mode } from "./modes.ts";

export const REDELIVER = "redeliver";

/** Listing these faults with `redeliver` makes duplicates after a worker pause or crash fail the run. By default they are tolerated. */
const STRICT_REDELIVERY_FAULTS = ["worker-stop", "worker-kill"];

export function wantsRedelivery(values: AppValues): boolean {
  return wantsFault(values, REDELIVER);
}

export const wantsFault = ({ faults, onlyFaults, skipFaults }: AppValues, fault: DefaultFaultName): boolean =>
  faults.length === 0 && !skipFaults.includes(fault) && (onlyFaults.length === 0 || onlyFaults.includes(fault));

/** Explains why the options rule out injecting a fault at each step of a single job. Undefined if it is possible. */
export function findSteppingObstacle(values: AppValues, fault: DefaultFaultName): string | undefined {
  const { start, bullmq, http, topology, redis, effectCommand, onlyFaults } = values;
  if ((start ?? bullmq) === undefined) return "it needs jobs from --start or --bullmq";
  if (http) return "with --http, the --start command sends requests instead of adding jobs";
  if (topology !== "single" || redis) return "it needs a single Redis server that Holdfast starts itself";
  // A --start command without {id} enqueues all jobs in one batch, which may leave none for the later trials.
  const isBatch = start !== undefined && !start.includes("{id}");
  if (effectCommand !== undefined && fault === REDELIVER)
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
export function planRedelivery(values: AppValues, mode: Mode): AppPlan["redelivery"] {
  if (mode.runner !== "trials" || !wantsRedelivery(values)) return undefined;
  const { onlyFaults, effect, effectFile, effectSql, effectHttp, check, never, recoverWithin } = values;
  const isNamed = onlyFaults.includes(REDELIVER);
  const obstacle = findSteppingObstacle(values, REDELIVER);
  if (obstacle && isNamed)
    throw impossible(`--only-faults ${REDELIVER}: ${obstacle}. Change these options, or choose another fault.`);
  if (obstacle) return undefined;
  const hasProperty = [effect, effectFile, effectSql, effectHttp, check, never[0], recoverWithin].some(
    (value) => value !== undefined,
  );
  const needsTrial = (fault: string) =>
    fault !== REDELIVER && (hasProperty || !STRICT_REDELIVERY_FAULTS.includes(fault));
  return isNamed && !onlyFaults.some(needsTrial) ? "alone" : "first";
}

export const NO_STEPPED_KILLS = "no-restorable-state";

export function planSteppedKills(values: AppValues): boolean {
  const { effect, effectFile, effectCommand, effectSql, effectHttp } = values;
  const hasEffects = (effect ?? effectFile ?? effectCommand ?? effectSql ?? effectHttp) !== undefined;
  const isWanted = wantsFault(values, "worker-kill") && !values.assume.includes(NO_STEPPED_KILLS);
  return hasEffects && isWanted && !findSteppingObstacle(values, "worker-kill");
}
