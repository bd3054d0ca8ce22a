// Finds what keeps timed trials without a violation from passing, because only the user can settle it. This module does
// no I/O.
import { assumeKeys, requireDeclarations, requireObservedEffects } from "../../service/assumptions.ts";
import type { AppPlan } from "../../service/plan.ts";
import { listAssumedRetries } from "../../service/queues/job-options.ts";
import type { Assumption, Property } from "../../verdict/property.ts";
import type { AppRecord, Failure } from "../judge/record.ts";
import { getSituation } from "../situations.ts";

/** No program can keep its jobs or data through this fault. It can still recover from it. */
const DATA_LOSS_FAULT = "redis-kill";

/**
 * A fault of only some setups cannot fail the run unless it is named. Harm that a program can prevent does not pass
 * there either.
 */
function listAssumedAbsentFaults(harms: readonly Failure[]): Assumption[] {
  return harms.flatMap(({ excuse, kind, property, trial: { fault } }) => {
    const isLostData = fault === DATA_LOSS_FAULT && (kind === "lost" || kind === "twice" || property === "check");
    if (excuse !== "tolerated" || isLostData || !fault) return [];
    const message = `it never happens in production that ${getSituation(fault).when}`;
    return { name: fault, message, override: `--skip-faults ${fault}` };
  });
}

export function listOpenQuestions(plan: AppPlan, { trials, ledger }: AppRecord, harms: readonly Failure[]): Property[] {
  if (!trials.some(({ fault }) => fault !== null)) return [];
  const { effects, guarantee } = plan;
  const hasDroppedRepeat = ledger.some((job) => job.effects.some(({ harmless }) => harmless));
  const assumedHost = effects?.in === "calls" && guarantee !== "at-least-once" && effects.assumedHost;
  return [
    ...requireObservedEffects(plan),
    ...requireDeclarations(plan, [
      ...listAssumedRetries(plan, "timed"),
      ...(assumedHost && hasDroppedRepeat ? [assumeKeys(assumedHost)] : []),
      ...listAssumedAbsentFaults(harms),
    ]),
  ];
}
