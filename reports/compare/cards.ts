import type { ComparedLock, LockHeadlineMetrics } from "../../harness/results/compare-schema.ts";
import { hasPausedCalls } from "../../harness/results/figures/lock.ts";
import type { ArmResult, LatencyBenchmark, LockResult } from "../../harness/results/lock-schema.ts";
import { mainBaseline } from "../summary/lock.ts";
import { pairBaseAndHeadLocks } from "./losses.ts";
import { differInWarmUp, findBenchmarks } from "./round-timings.ts";

/**
 * Collects the duplicates, latency and throughput of each lock that both compared runs tested. Empty for sweeps, which
 * are plotted instead.
 */
export function listComparedLockMetrics(base: LockResult, head: LockResult): ComparedLock[] {
  return pairBaseAndHeadLocks(base, head).map(([{ arm }, { arm: other }]) => {
    const [before, after] = findBenchmarks([base, arm], [head, other]);
    const cards = { base: cardOf(withTimings(arm, before), base), head: cardOf(withTimings(other, after), head) };
    if (!differInWarmUp(base, head)) return cards;
    return { base: { ...cards.base, fullLoad: undefined }, head: { ...cards.head, fullLoad: undefined } };
  });
}

function withTimings(arm: ArmResult, benchmark: LatencyBenchmark | undefined): ArmResult {
  if (!benchmark) return arm;
  const { acquire, release, reference } = benchmark;
  return { ...arm, acquire, acquireOutsideFaults: acquire, acquireInBursts: undefined, release, reference };
}

function cardOf(arm: ArmResult, result: LockResult): LockHeadlineMetrics {
  const { name, acquireOutsideFaults, release, reference, throughputPerMin, cyclesPerSecond } = arm;
  const baseline = mainBaseline(result);
  const duplicatesOf = ({ jobs: { executed, duplicated } }: ArmResult) => ({ executed, duplicated });
  const fullLoadOf = (wanted: string | undefined) => result.fullLoad?.find((one) => one.arm === wanted);
  return {
    name,
    withLock: duplicatesOf(arm),
    withoutLock: baseline && duplicatesOf(baseline),
    acquireOutsideFaults,
    hasPausedCalls: hasPausedCalls(arm),
    release,
    reference,
    throughputPerMin,
    cyclesPerSecond,
    fullLoad: fullLoadOf(name),
    jobsPerSecondWithoutLock: fullLoadOf(baseline?.name)?.jobsPerSecond,
  };
}
