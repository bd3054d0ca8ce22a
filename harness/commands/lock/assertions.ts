// Refuses a limit of `--assert` on a figure that the run will not measure, before the run starts.
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { isPerformanceOnly } from "../../contracts/lock-plan.ts";
import { formatDurationMs, formatRate } from "../../core/config/units.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import { type Assertion, countNeededSamples, isWithinLimit } from "../../lock/assertions/assertion.ts";
import { benchmarkDurationFactor } from "../../lock/benchmark/phase.ts";
import { isFailover } from "../../lock/checks/failover.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import type { LockOptionValues } from "../../lock/options.ts";
import { lockMetrics } from "../../results/lock-metrics.ts";
import type { LockTest } from "../../results/lock-tests.ts";

interface PlannedRun {
  values: LockOptionValues;
  plan: LockPlan;
  tests: readonly LockTest[];
  locks: readonly MatrixLock[];
}

/** Returns why the figure will not be measured and what to do, or false if this rule sees no obstacle. */
type Rule = (assertion: Assertion, run: PlannedRun) => string | false;

const hasFault = ({ rounds }: LockPlan, names: readonly string[]): boolean =>
  rounds.some(({ faults }) => faults.some(({ name }) => names.includes(name)));

/** Rounds without faults measure acquire and release themselves, if no benchmark does. */
const isFromRounds = ({ metric }: Assertion, { plan, tests }: PlannedRun): boolean =>
  metric.phase === "rounds" ||
  ((metric === lockMetrics.acquire || metric === lockMetrics.release) &&
    isPerformanceOnly(plan) &&
    tests.some(({ name, skipped }) => name === "latency" && skipped !== undefined));

const RULES: readonly Rule[] = [
  ({ metric }, { values }) =>
    values.virtual &&
    (metric.kind === "latency" || !["rounds", "virtual time"].includes(metric.phase)) &&
    "it is a timing, and virtual time measures none. Remove --virtual, or limit a count such as acquire.roundTrips",
  ({ metric }, { values, locks }) =>
    metric.phase === "virtual time" &&
    (values.sweep
      ? "a sweep does not count commands. Check this limit in a run without --sweep"
      : locks.some(({ queue, isBridged }) => queue !== undefined || isBridged) &&
        "it is counted in virtual time, which needs a lock in JavaScript. Limit a latency instead"),
  ({ metric }, { tests }) => {
    const { skipped } = tests.find(({ name, skipped }) => name === "leaks" && skipped !== undefined) ?? {};
    return (
      metric.name.startsWith("leaks.") && skipped !== undefined && `the leak test is skipped (${skipped}). Change that`
    );
  },
  (assertion, run) => {
    const { phase } = assertion.metric;
    if (phase === "virtual time" || isFromRounds(assertion, run)) return false;
    const test = phase === "saturation" ? "throughput" : "latency";
    const { skipped } = run.tests.find(({ name, skipped }) => name === test && skipped !== undefined) ?? {};
    const instead = assertion.metric === lockMetrics.acquire ? ", or limit acquireOutsideFaults of the rounds" : "";
    return skipped !== undefined && `the ${test} benchmark is skipped (${skipped}). Change that${instead}`;
  },
  ({ metric }, { locks }) =>
    metric.phase === "long use" &&
    locks.some(({ module, isBridged }) => isBuiltInWorkload(module) || isBridged) &&
    "it is measured only for your own lock in JavaScript. Pass one with --lock FILE",
  ({ metric }, { plan }) =>
    metric.phase === "long use" &&
    benchmarkDurationFactor(plan) < 1 &&
    "a short run skips it. Use the default --duration, or a longer one",
  ({ metric }, { values }) =>
    ["best case", "long use"].includes(metric.phase) &&
    values.redis.length > 0 &&
    !values.allowSaturation &&
    "it would put your Redis under full load. Add --allow-saturation",
  ({ metric }, { locks }) =>
    metric.kind === "cpu" &&
    locks.some(({ isBridged }) => isBridged) &&
    "it is measured only for a lock in JavaScript. Limit a latency instead",
  ({ metric }, { plan }) =>
    (metric.phase === "pause" || metric === lockMetrics.acquireInBursts) &&
    !hasFault(plan, ["redis-pause", ...(plan.topology === "external" ? ["partition"] : [])]) &&
    "Redis never pauses in this run. Use the default faults",
  ({ metric }, { plan }) =>
    (metric === lockMetrics.downtime || metric === lockMetrics.lostLocks) &&
    !plan.rounds.some(({ faults }) => faults.some((fault) => isFailover(fault, plan))) &&
    "this run has no failover. Add --topology sentinel --faults failover",
  ({ metric }, { plan }) =>
    plan.load.kind === "max" &&
    metric.phase === "rounds" &&
    ![lockMetrics.acquireInRounds.name, ...(plan.load.hotKeys ? [lockMetrics.grant.name] : [])].includes(metric.name) &&
    "--rate max runs no jobs. Use a fixed --rate, or limit acquire",
  (assertion, { values: { rate, sweep } }) =>
    assertion.metric === lockMetrics.rate &&
    rate !== "max" &&
    sweep?.of !== "rate" &&
    !isWithinLimit(assertion, rate.perMinute) &&
    `only ${formatRate(rate)} are offered. Raise --rate`,
  (assertion, run) => {
    const { rate, duration, sweep } = run.values;
    if (assertion.metric.kind !== "latency" || !isFromRounds(assertion, run) || rate === "max") return false;
    if (assertion.metric === lockMetrics.downtime)
      return assertion.percentile !== 100 && "a run has too few failovers for a percentile. Limit downtime.max";
    // Under the default faults, about two calls in three fall into a pause or the burst after it.
    const jobsPerCall = assertion.metric === lockMetrics.acquireOutsideFaults && !isPerformanceOnly(run.plan) ? 3 : 1;
    const [needed, jobs] = [
      jobsPerCall * countNeededSamples(assertion),
      Math.floor((rate.perMinute * duration) / 60_000),
    ];
    const enoughMs = Math.ceil((60 * needed) / rate.perMinute) * 1_000;
    return (
      sweep?.of !== "rate" &&
      jobs < needed &&
      `it needs ${needed} jobs, and this run has ${jobs}. Use --duration ${formatDurationMs(enoughMs)}`
    );
  },
];

/** @throws UsageError that names the first limit that cannot be judged */
export function refuseUnmeasuredAssertions(run: PlannedRun): void {
  for (const assertion of run.values.assert)
    for (const rule of RULES) {
      const problem = rule(assertion, run);
      if (problem) throw invalidOptionsError(`--assert '${assertion.text}' cannot be judged: ${problem}.`);
    }
}
