// Compares a lock's speed in two stored results, which may come from different machines. It combines the timings that
// rules.ts judges with the figures of the single rounds.

import type { ComparedMetric } from "../../harness/results/compare-schema.ts";
import type { LockResult } from "../../harness/results/lock-schema.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { isBestCase } from "./best-case.ts";
import { type CompareOptions, userThresholdOfMetric } from "./judge.ts";
import { findCounterpartInHeadRun, pairBaseAndHeadLocks } from "./losses.ts";
import { applyLockRules } from "./rules.ts";
import { hasSameFaultsAndServers } from "./seeds.ts";
import { judgeByFactor } from "./unreferenced.ts";

/**
 * Compares the speed of two stored lock runs, relative to their reference timings if both have them. Otherwise, only a
 * slowdown too large for any machine difference fails.
 * @param metrics the metrics as judged by their raw values
 */
export function compareSpeedOfStoredRuns(
  metrics: readonly ComparedMetric[],
  base: LockResult,
  head: LockResult,
  options: CompareOptions,
): ComparedMetric[] {
  const locks = pairBaseAndHeadLocks(base, head).filter(([{ lock }]) => lock && canUseReference(base, head));
  const referenced = locks.flatMap((sides) => applyLockRules(sides, options.thresholds, { isTiming: true }));
  const isSame = (one: ComparedMetric, other: ComparedMetric) =>
    one.group === other.group && one.metric === other.metric;
  // Keep regressions found in the raw timings: with --gate-unpaired, the user asserts that the machines are comparable.
  const proven = metrics.filter(({ verdict }) => verdict === "regressed");
  const standing = referenced.filter(
    (one) => one.verdict === "regressed" || !proven.some((other) => isSame(other, one)),
  );
  const others = metrics
    .filter((one) => !standing.some((other) => isSame(one, other)))
    .map((one) =>
      referenced.some(({ group }) => group === one.group) && one.metric !== "grant.p50"
        ? besideReferences(one)
        : judgeByFactor(one),
    );
  const decided = new Set(referenced.filter(isBestCase).map(({ group }) => group));
  return [...standing, ...others.map((one) => allowForRedeliveries(one, base, head))].map((one) =>
    decided.has(one.group) ? tolerateNoise(one, options) : one,
  );
}

/**
 * Keeps an unclear raw metric out of the verdict, unless the user asked for that metric with `--threshold` or
 * `--strict`.
 */
function tolerateNoise(metric: ComparedMetric, { strict, thresholds }: CompareOptions): ComparedMetric {
  if (metric.verdict !== "inconclusive" || metric.rule === "count") return metric;
  if (strict || userThresholdOfMetric(metric.metric, thresholds) !== undefined) return metric;
  return isBestCase(metric) ? metric : { ...metric, looksWorse: false, isImprecise: true };
}

/**
 * Makes a rise in commands per job inconclusive if redelivered jobs can explain it. Their number and timing vary
 * between runs.
 */
function allowForRedeliveries(metric: ComparedMetric, base: LockResult, head: LockResult): ComparedMetric {
  if (metric.metric !== "commands" || metric.verdict !== "regressed" || base.sweep) return metric;
  const inconclusive = (note: string): ComparedMetric => ({
    ...metric,
    verdict: "inconclusive",
    looksWorse: true,
    note,
  });
  const before = countAcquires(base, metric.group);
  const after = countAcquires(head, findCounterpartInHeadRun(metric.group, base, head));
  const sendsMorePerAcquire = after.commandsEach / before.commandsEach - 1 > metric.threshold / 2;
  if (!sendsMorePerAcquire) return inconclusive("more acquires per job, but no more commands per acquire");
  // A polling lock's commands depend on how long redelivered jobs wait, so its rounds can agree by chance.
  const waitsForKeys = base.costs?.find(({ arm }) => arm === metric.group)?.busyKeyWaitMs !== undefined;
  const isRepeatable = base.simulated && base.seed === head.seed;
  return waitsForKeys && after.redelivered > 0 && !isRepeatable
    ? inconclusive("the lock waits for busy keys, so its commands depend on which jobs were redelivered")
    : metric;
}

function countAcquires({ arms }: LockResult, lock: string | undefined): { commandsEach: number; redelivered: number } {
  const { rounds = [] } = arms.find(({ name }) => name === lock) ?? {};
  const acquires = sum(rounds, ({ acquire }) => acquire.count);
  return {
    commandsEach: sum(rounds, ({ redisUsage }) => redisUsage?.commands ?? 0) / acquires,
    redelivered: acquires - sum(rounds, ({ jobs }) => jobs.offered),
  };
}

/**
 * Whether reference round trips can normalize both runs. Under `--rate max` or a sweep, saturated workers slow the
 * reference as much as the lock, which would hide a regression.
 */
function canUseReference(base: LockResult, head: LockResult): boolean {
  if (![base, head].every(hasSteadyLoad) || base.simulated !== head.simulated) return false;
  return !base.simulated || hasSameFaultsAndServers(base, head);
}

/** Whether jobs arrive at one fixed rate, which is required for comparing stored runs by their reference timings. */
export const hasSteadyLoad = ({ sweep, arms }: LockResult): boolean =>
  sweep === undefined && arms.every(({ cyclesPerSecond }) => cyclesPerSecond === null);

/** Judges a metric that cannot be normalized for machine speed, in a comparison where the lock's other metrics can. */
function besideReferences(metric: ComparedMetric): ComparedMetric {
  const { verdict, gated, effect, threshold, better } = metric;
  if (verdict === "regressed") return metric;
  // Command and job counts do not depend on machine speed. Faults make them vary slightly between rounds, so the median
  // decides whether they changed.
  if (metric.metric === "commands" || metric.metric === "achieved") {
    const harm = (better === "lower" ? 1 : -1) * Math.log1p(effect ?? 0);
    const hasStayed = gated && verdict === "inconclusive" && harm < Math.log1p(threshold);
    return hasStayed ? { ...metric, verdict: "unchanged", note: null } : metric;
  }
  const { requests: _, ...rest } = metric;
  return { ...rest, gated: false, verdict: "inconclusive", looksWorse: false, note: "not tested: no reference timing" };
}
