// Names the tests that the options of `harness app` remove from a run, for `--dry-run` and for the result.
// Tests that turn out not to apply to the program are added during the run.

import { ORDINARY_EVENTS_TEST } from "../../contracts/command-fault.ts";
import type { DefaultFaultName } from "../../jobs/default-faults.ts";
import type { AppPlan } from "../../service/plan.ts";
import type { AppOptionValues } from "./contradictions.ts";
import type { AppRunMode } from "./modes.ts";
import {
  explainWhyNoPerStepFaults,
  isFaultRequested,
  REDELIVER_FAULT,
  SKIP_PER_STEP_KILLS_ASSUMPTION,
} from "./redelivery-plan.ts";

const KILL_AT_EVERY_STEP = "worker-kill at every step";

const hasQueue = ({ start, bullmq, http }: AppOptionValues): boolean => (start ?? bullmq) !== undefined && !http;

/** Lists the skipped tests, each followed by its reason in parentheses. */
export function listSkippedAppTests(values: AppOptionValues, mode: AppRunMode, plan: AppPlan): string[] {
  const { faults, skipFaults, onlyFaults, workers } = values;
  return [
    faults.length > 0 && `the default faults (--faults${faults.join() === "none" ? " none" : ""})`,
    skipFaults.length > 0 && `${skipFaults.join(", ")} (--skip-faults)`,
    onlyFaults.length > 0 && "the other default faults (--only-faults)",
    workers === 1 && "races and takeovers between workers (--workers 1)",
    ...(mode.runner === "trials" && !plan.workerFaults ? listSkippedTrials(values) : []),
    hasQueue(values) &&
      !(mode.isVirtual && plan.effects) &&
      isFaultRequested(values, "delay-request") &&
      `${ORDINARY_EVENTS_TEST} (use --virtual with an effect option)`,
  ].filter((line) => line !== false);
}

function listSkippedTrials(values: AppOptionValues): (string | false)[] {
  const { redis, assume } = values;
  const describe = (fault: DefaultFaultName, name: string, reason: string | false | undefined): string | false =>
    Boolean(reason) && isFaultRequested(values, fault) && `${name} (${reason})`;
  const assumption = assume.includes(SKIP_PER_STEP_KILLS_ASSUMPTION) && `--assume ${SKIP_PER_STEP_KILLS_ASSUMPTION}`;
  return [
    hasQueue(values) && describe(REDELIVER_FAULT, REDELIVER_FAULT, explainWhyNoPerStepFaults(values, REDELIVER_FAULT)),
    hasQueue(values) &&
      describe("worker-kill", KILL_AT_EVERY_STEP, explainWhyNoPerStepFaults(values, "worker-kill") ?? assumption),
    hasQueue(values) &&
      describe("provider-error", "provider faults", "they run only without an effect option or check"),
    describe("redis-restart", "redis-restart, redis-kill", redis && "--redis"),
  ];
}
