// Finds measurements and properties that the base run has and the head run lacks. Otherwise a head could pass by doing
// nothing.

import { COVERAGE_BESIDE_FINDINGS } from "../../harness/results/app-schema.ts";
import { hasGrowingBacklog } from "../../harness/results/backlog.ts";
import type { ComparedMetric, CorrectnessChange } from "../../harness/results/compare-schema.ts";
import { allLockFigures, hasFigure } from "../../harness/results/figures/lock.ts";
import { collectLockMeasurements, type LockMeasurements } from "../../harness/results/figures/lock-figure.ts";
import type { ArmResult, LockResult, SweepPoint } from "../../harness/results/lock-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { findSaturationPoint } from "../../harness/results/sweep.ts";
import { isMissingSituation } from "../../harness/verdict/needs.ts";
import type { Property } from "../../harness/verdict/property.ts";
import { isNewViolation } from "../../harness/verdict/verdict.ts";
import { plural } from "../format.ts";
import { formatSweepPoint } from "../summary/sweep.ts";
import { NOT_TESTED, THRESHOLD_GROUP } from "./findings.ts";
import {
  type BaseAndHeadMetric,
  type CompareOptions,
  canFailOnSlowdown,
  regressionThresholdOf,
  userThresholdOfMetric,
} from "./judge.ts";
import { extractMetricSeries, locksToCompare, type MetricSeries } from "./series.ts";

/** A result's locks, data types or benchmark groups, including those without measurements. */
function listGroups(result: RunResult): string[] {
  if (result.kind === "lock") return locksToCompare(result).map(({ name }) => name);
  if (result.kind === "converge") return result.crdts.map(({ name }) => name);
  if (result.kind === "bench") return [...new Set(result.benchmarks.map(({ group }) => group))];
  return [...new Set(result.properties?.map(({ arm = "" }) => arm))];
}

/**
 * Finds the head's counterpart of a base lock, data type or benchmark group. If each run has only one, they match
 * regardless of name.
 */
export function findCounterpartInHeadRun(group: string, base: RunResult, head: RunResult): string | undefined {
  const [before, after] = [listGroups(base), listGroups(head)];
  return before.length === 1 && after.length === 1 && before[0] === group
    ? after[0]
    : after.find((name) => name === group);
}

/**
 * Pairs each lock's measurements in the base run with those in the head run. Locks that the head did not run are
 * skipped.
 */
export function pairBaseAndHeadLocks(
  base: RunResult,
  head: RunResult,
): [base: LockMeasurements, head: LockMeasurements][] {
  if (base.kind !== "lock" || head.kind !== "lock" || base.sweep || head.sweep) return [];
  return locksToCompare(base).flatMap((arm) => {
    const other = head.arms.find(({ name }) => name === findCounterpartInHeadRun(arm.name, base, head));
    return other ? [[collectLockMeasurements(base, arm), collectLockMeasurements(head, other)]] : [];
  });
}

/**
 * Lists the benchmark metrics that the head run lacks. Empty if the head used an older Holdfast version, which may not
 * measure them.
 */
export function listBenchmarksMissingInHead(base: RunResult, head: RunResult): CorrectnessChange[] {
  if (head.tool.version.localeCompare(base.tool.version, "en", { numeric: true }) < 0) return [];
  const lost = { change: "unknown", base: "measured", head: NOT_TESTED, fails: false, blocks: true } as const;
  return pairBaseAndHeadLocks(base, head).flatMap(([before, after]) =>
    allLockFigures
      .filter(
        (metric) =>
          metric.phase !== "rounds" && !metric.isOptional && hasFigure(metric, before) && !hasFigure(metric, after),
      )
      .map(({ label }) => ({ ...lost, group: before.arm.name, what: label })),
  );
}

export const listSubjectsMissingInHead = (base: RunResult, head: RunResult): string[] =>
  listGroups(base).filter((group) => group !== "" && findCounterpartInHeadRun(group, base, head) === undefined);

/**
 * A blocking row for each lock or data type that only the base tested. A benchmark cannot hide a failure, so it may be
 * missing.
 */
export const listSubjectsNotTested = (base: RunResult, head: RunResult): CorrectnessChange[] =>
  (base.kind === "bench" ? [] : listSubjectsMissingInHead(base, head)).map((group) => ({
    change: "unknown",
    group,
    what: group,
    base: "tested",
    head: NOT_TESTED,
    fails: false,
    blocks: true,
  }));

interface Match {
  base: MetricSeries;
  head: MetricSeries | undefined;
}

/** Pairs each base metric with its head counterpart, skipping groups that the head did not run. */
export function matchBaseAndHeadMetrics(
  base: RunResult,
  head: RunResult,
  { thresholds = {} }: CompareOptions,
): Match[] {
  const asked = Object.keys(thresholds);
  const after = extractMetricSeries(head, "head", asked);
  return extractMetricSeries(base, "base", asked).flatMap((one) => {
    const group = findCounterpartInHeadRun(one.group, base, head);
    const same = after.find((other) => other.group === group && other.metric === one.metric && other.name === one.name);
    return group === undefined ? [] : { base: one, head: same };
  });
}

export const isMeasuredInBothRuns = (match: Match): match is BaseAndHeadMetric => match.head !== undefined;

/**
 * Metrics that any completed call, job or schedule produces. Others may be missing because a version or lock does not
 * record them.
 */
const ALWAYS_MEASURED = /^((acquire|response)\.p50|achieved|cycles|fairness|schedules|benchmark)$/;

/** Lists the metrics that the head measured in fewer rounds than the base. */
export function listMetricsMissingInHead(
  matches: readonly Match[],
  base: RunResult,
  head: RunResult,
): CorrectnessChange[] {
  if (head.status === "interrupted") return [];
  const hasSameRounds =
    base.kind === "lock" && head.kind === "lock" && base.arms[0]?.rounds.length === head.arms[0]?.rounds.length;
  // Check only the sweep steps that both runs measured. Two rate sweeps may try different rates while they search for
  // the highest sustainable one.
  const steps = new Set(matches.filter(isMeasuredInBothRuns).map(({ base: { group, step } }) => `${group}\n${step}`));
  return matches.flatMap(({ base: { group, step, metric, name, rounds }, head: other }) => {
    const kept = other?.rounds.size ?? 0;
    const isRun = step === undefined ? head.kind !== "bench" || other !== undefined : steps.has(`${group}\n${step}`);
    const isLost = kept < (hasSameRounds ? rounds.size : Math.min(1, rounds.size));
    if (!isRun || !isLost || !ALWAYS_MEASURED.test(metric)) return [];
    const [before, after] = [
      `in ${plural(rounds.size, "round")}`,
      kept === 0 ? "no value" : `in ${plural(kept, "round")}`,
    ];
    return { change: "worsened", group, what: name, base: before, head: after, fails: true };
  });
}

/** A blocking row for each of the user's thresholds that was applied to no figure. */
export function listThresholdsNotJudged(
  metrics: readonly ComparedMetric[],
  { thresholds = {} }: CompareOptions,
): CorrectnessChange[] {
  const judged = metrics.filter(({ gated, judgedBy }) => gated || judgedBy === "factor");
  const isApplied = (name: string) => judged.some(({ metric }) => userThresholdOfMetric(metric, { [name]: 0 }) === 0);
  const row = { change: "unknown", group: THRESHOLD_GROUP, base: NOT_TESTED, head: NOT_TESTED } as const;
  return Object.keys(thresholds)
    .filter((name) => !isApplied(name))
    .map((what) => ({ ...row, what, fails: false, blocks: true }));
}

/** The factor by which machine noise alone may change the highest sustained job rate between two real runs. */
const DRIFT_FACTOR = 2;

/** The loads that the base run sustained and the head run did not. */
export function listLoadsNoLongerSustained(
  base: LockResult,
  head: LockResult,
  options: CompareOptions,
): CorrectnessChange[] {
  const loadsOf = (result: LockResult): (ArmResult | SweepPoint)[] =>
    result.sweep?.points.filter(({ role }) => role === "lock") ?? locksToCompare(result);
  const readValue = (load: ArmResult | SweepPoint) => ("value" in load ? load.value : 0);
  const factor = options.simulated ? 1 + regressionThresholdOf("knee", options.thresholds) : DRIFT_FACTOR;
  const fails = canFailOnSlowdown(options);
  return loadsOf(base).flatMap((load): CorrectnessChange[] => {
    const value = readValue(load);
    const others = loadsOf(head).filter(({ name }) => name === findCounterpartInHeadRun(load.name, base, head));
    const { heldPerSecond, failedPerSecond } = findSaturationPoint(
      others.map((other) => ({ ...other, value: readValue(other) })),
    );
    const isLost =
      base.sweep?.of === "rate"
        ? (failedPerSecond ?? Number.POSITIVE_INFINITY) <= value && factor * (heldPerSecond ?? 0) < value
        : others.some((other) => readValue(other) === value && hasGrowingBacklog(other));
    if (!isLost || !wasHeld(load, base)) return [];
    const what = base.sweep && "value" in load ? `the load at ${formatSweepPoint(base.sweep.of, load)}` : "the load";
    return [{ change: "worsened", group: load.name, what, base: "held", head: "not held", fails, blocks: !fails }];
  });
}

/**
 * Whether the workers kept up with a load. In a rate sweep, a success above a rate that already failed counts as luck.
 */
function wasHeld(load: ArmResult | SweepPoint, { sweep }: LockResult): boolean {
  const knee = sweep?.knees?.find(({ arm }) => arm === load.name);
  if (knee && "value" in load) return load.value <= (knee.heldPerSecond ?? 0);
  return load.backlog !== undefined && !hasGrowingBacklog(load);
}

/**
 * The routes that were tested in the base run but not in the head run. A route that always fails is not even recorded.
 */
export function listRoutesNoLongerTested(base: RunResult, head: RunResult): CorrectnessChange[] {
  if (base.kind !== "simulation" || head.kind !== "simulation") return [];
  return (base.routes ?? []).flatMap(({ route, grade }): CorrectnessChange[] => {
    const now = head.routes?.find((row) => row.route === route)?.grade ?? "left out";
    if (grade === "left out" || now !== "left out") return [];
    return [{ change: "unknown", group: "route", what: route, base: grade, head: now, fails: false, blocks: true }];
  });
}

/**
 * Whether the `jobs` property is untested only because the baseline had too few duplicates. The options cause that, not
 * the lock.
 */
const lacksOnlyControl = (row: Property, result: RunResult): boolean =>
  result.kind === "lock" &&
  row.name === "jobs" &&
  result.power?.enough !== true &&
  result.arms.some(({ name, jobs }) => name === row.arm && jobs.executed > 0);

/**
 * Lists the properties that the head did not test, and those that passed only in the base.
 * @param found the compared findings. If one is new, it already reports the violation
 */
export function listPropertiesNotPassedInHead(
  base: RunResult,
  head: RunResult,
  found: readonly CorrectnessChange[],
  { paired }: CompareOptions,
): CorrectnessChange[] {
  if (found.some(({ change }) => change === "appeared")) return [];
  const [before = [], after = []] = [base.properties, head.properties];
  const isSame = (old: Property, row: Property) =>
    old.name === row.name && findCounterpartInHeadRun(old.arm ?? "", base, head) === (row.arm ?? "");
  const describe = ({ arm, name }: Property, old: Property | undefined) => ({
    group: arm ?? "property",
    what: name,
    base: old?.state ?? "none",
  });
  const untested = { change: "unknown", head: NOT_TESTED, fails: false, blocks: true } as const;
  const changed = after.flatMap((row): CorrectnessChange[] => {
    const old = before.find((one) => isSame(one, row));
    if (isNewViolation(row) && old?.state === "held")
      return [{ ...describe(row, old), change: "appeared", head: "violated", fails: true }];
    if (row.state !== "not tested" || lacksOnlyControl(row, head)) return [];
    // Tolerate an untested property after short interleaved rounds or an earlier failure, unless that property passed
    // in the base run.
    const isExcused = paired
      ? old?.state === "not tested" && row.name !== "progress" && head.kind === "lock"
      : head.status === "failed";
    return isExcused && old?.state !== "held" ? [] : [{ ...describe(row, old), ...untested }];
  });
  const gone = before.filter(
    (old) =>
      old.state === "held" &&
      keepsName(old, base, head) &&
      !wasTestedByChance(old, base, head) &&
      !after.some((row) => isSame(old, row)),
  );
  return [...changed, ...gone.map((old) => ({ ...describe(old, old), ...untested }))];
}

/**
 * Whether the head merely lacks a situation that occurred in the base by chance. A lock's trials and search always
 * create theirs.
 */
const wasTestedByChance = ({ name }: Property, base: RunResult, { leftOut = [] }: RunResult): boolean =>
  !(base.kind === "lock" && (base.trials ?? base.explored)) &&
  leftOut.some((line) => line.startsWith(`${name}: `) && isMissingSituation(line));

export const isSameHoldfastBuild = ({ tool: one }: RunResult, { tool: other }: RunResult): boolean =>
  one.version === other.version && one.commit === other.commit;

/**
 * Whether the head should have a property of the same name. Names change with the version, the lock, a fix or an
 * assertion's code.
 */
function keepsName({ name, arm = "" }: Property, base: RunResult, head: RunResult): boolean {
  if (name === COVERAGE_BESIDE_FINDINGS && head.status === "passed") return false;
  if (!isSameHoldfastBuild(base, head) || !listGroups(head).includes(arm)) return false;
  return head.kind !== "simulation" || head.isApp === true || head.status === "failed";
}
