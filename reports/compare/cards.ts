import type { ComparedLock, LockCard } from "../../harness/results/compare-schema.ts";
import type { ArmResult, LockResult } from "../../harness/results/lock-schema.ts";
import { mainControl } from "../summary/lock.ts";
import { findGroup } from "./losses.ts";
import { comparedArms } from "./series.ts";

/** The first figures of each lock that both sides ran. A sweep has its plots in their place. */
export function listLockCards(base: LockResult, head: LockResult): ComparedLock[] {
  if (base.sweep || head.sweep) return [];
  return comparedArms(base).flatMap((arm) => {
    const other = head.arms.find(({ name }) => name === findGroup(arm.name, base, head));
    return other ? { base: cardOf(arm, base), head: cardOf(other, head) } : [];
  });
}

function cardOf(arm: ArmResult, result: LockResult): LockCard {
  const { name, acquire, acquireOutsideFaults, release, reference, throughputPerMin, cyclesPerSecond } = arm;
  const baseline = mainControl(result);
  const duplicatesOf = ({ jobs: { executed, duplicated } }: ArmResult) => ({ executed, duplicated });
  const fullLoadOf = (wanted: string | undefined) => result.fullLoad?.find((one) => one.arm === wanted);
  return {
    name,
    withLock: duplicatesOf(arm),
    withoutLock: baseline && duplicatesOf(baseline),
    acquireOutsideFaults,
    hasPausedCalls: acquireOutsideFaults.count < acquire.count,
    release,
    reference,
    throughputPerMin,
    cyclesPerSecond,
    fullLoad: fullLoadOf(name),
    jobsPerSecondWithoutLock: fullLoadOf(baseline?.name)?.jobsPerSecond,
  };
}
