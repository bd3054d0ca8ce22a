// Judges the calls that a job makes only after a provider's fault, such as an alert or a failover. This module does no
// I/O.
import { type CrashStep, isCrashFailure } from "../../results/app-schema.ts";
import { assumeFallback, assumeHarmless, isDeclared } from "../../service/assumptions.ts";
import type { AppPlan } from "../../service/plan.ts";

export interface FaultedCall {
  /** Whether the provider carried the call out, although the job got no reply. */
  wasAccepted: boolean;
  /** Whether the job ended without sending the call again. */
  wasGivenUp: boolean;
  /** The job's calls to routes that it does not use without a fault. */
  unusualCalls: readonly string[];
}

/**
 * A job that gives a call up and makes another may be failing over. That is right after a refusal, and does the work
 * twice after a lost reply. Beside a retry, the other call is more likely an alert. The run cannot tell what a call
 * means, so the user declares it.
 */
export function judgeExtraCalls(
  step: CrashStep,
  { wasAccepted, wasGivenUp, unusualCalls }: FaultedCall,
  plan: Pick<AppPlan, "assume" | "guarantee">,
): CrashStep {
  const extraCalls = [...new Set([...unusualCalls, ...(step.extraCalls ?? [])])].filter(
    (call) => !isDeclared(plan, assumeHarmless(call)),
  );
  if (extraCalls.length === 0) return step;
  const { outcome, after, changed, affected = [], ending, assumptions = [] } = step;
  const fallbacks = extraCalls.filter((call) => isDeclared(plan, assumeFallback(call)));
  // The data may rightly name the other provider.
  const missingCalls = affected.filter((subject) => subject.startsWith("the effect"));
  const lacksOnlyTheCall =
    /^(lost|half-done)$/.test(outcome) && missingCalls.length === 1 && ending?.state !== "failed";
  if (lacksOnlyTheCall && !wasAccepted && wasGivenUp) {
    const others = extraCalls.filter((call) => !fallbacks.includes(call));
    const assumed = others.map(fallbacks.length > 0 ? assumeHarmless : assumeFallback);
    return { after, changed, outcome: "safe", extraCalls, assumptions: [...assumptions, ...assumed] };
  }
  if (isCrashFailure(step)) return step;
  const doubling = outcome === "safe" && wasAccepted && wasGivenUp ? extraCalls : fallbacks;
  if (doubling.length === 0 || outcome === "unknown")
    return { ...step, extraCalls, assumptions: [...assumptions, ...extraCalls.map(assumeHarmless)] };
  const excuse = plan.guarantee === "at-least-once" ? "guarantee" : undefined;
  return { after, changed, outcome: "repeated", extraCalls: doubling, hasFallenBack: true, excuse };
}
