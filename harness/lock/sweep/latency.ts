import { invalidOptionsError } from "../../core/errors.ts";
import type { FaultPlan } from "../../faults/plan-language/fault-plan.ts";

/**
 * A rate sweep's rounds differ in length, so only latency that lasts for the whole round gives each the same network.
 * @throws UsageError for any other fault
 */
export function refuseFaultsInRateSweep({ specs }: FaultPlan): void {
  const isSteadyLatency = (spec: FaultPlan["specs"][number]): boolean =>
    "timing" in spec &&
    spec.fault.name === "latency" &&
    spec.timing.kind === "at" &&
    spec.timing.atMs === 0 &&
    spec.forMs === undefined;
  if (specs.every(isSteadyLatency)) return;
  throw invalidOptionsError(
    "--sweep rate measures only performance: remove --faults, or add only latency that lasts for the whole run, " +
      "as in --faults 'latency(base=1ms)'.",
  );
}
