import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { FullLoad, FullLoadSlices } from "../../results/lock-schema.ts";
import { mean } from "../../statistics/quantiles.ts";

/** The throughput of the baseline and of each lock. That of the baseline is the mean of all slices without a lock. */
export function summariseFullLoad(
  byLock: ReadonlyMap<string, FullLoadSlices>,
  { arms }: Pick<LockPlan, "arms">,
): FullLoad[] {
  const baseline = arms.findLast(({ role }) => role === "control");
  const withoutLock = mean([...byLock.values()].flatMap((slices) => slices.withoutLock));
  return [
    ...(baseline && withoutLock !== null ? [{ arm: baseline.name, jobsPerSecond: withoutLock }] : []),
    ...[...byLock].map(([arm, slices]) => ({ arm, jobsPerSecond: mean(slices.withLock) ?? 0, slices })),
  ];
}
