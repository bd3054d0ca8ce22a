// Refuses a limit of `--assert` on a figure that the run will not measure, before the run starts.
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { isPerformanceOnly } from "../../contracts/lock-plan.ts";
import { formatDurationMs, formatRate } from "../../core/config/units.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import type { LockAssertion } from "../../lock/assertions/assertion.ts";
import { benchmarkDurationFactor } from "../../lock/benchmark/phase.ts";
import { assumesDetectionTime, isFailover, STATE_DETECTION_TIME } from "../../lock/checks/failover.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import { hasHotKeys, type LockOptionValues } from "../../lock/options.ts";
import { findStages } from "../../lock/plan/stages.ts";
import { findBursts } from "../../lock/result/stages.ts";
import { hasOnlyWorkloadCommands } from "../../lock/run/server-counters.ts";
import { isWithinLimit } from "../../results/figures/assertion.ts";
import { countNeededSamples } from "../../results/figures/figure.ts";
import { lockFigures } from "../../results/figures/lock.ts";
import type { Condition, Load, LockFigure, MeasurementPhase } from "../../results/figures/lock-figure.ts";
import type { LockTest, LockTestName } from "../../results/lock-tests.ts";

interface PlannedRun {
  values: LockOptionValues;
  plan: LockPlan;
  tests: readonly LockTest[];
  locks: readonly MatrixLock[];
  /** True if the run is split into parts. */
  isSplit: boolean;
}

/** Returns what the run lacks and what to do, or false if it lacks nothing. */
type Obstacle = (run: PlannedRun) => string | false;

const hasFault = ({ rounds }: LockPlan, names: readonly string[]): boolean =>
  rounds.some(({ faults }) => faults.some(({ name }) => names.includes(name)));

const needsTest =
  (test: LockTestName): Obstacle =>
  ({ tests }) => {
    const { skipped } = tests.find(({ name, skipped }) => name === test && skipped !== undefined) ?? {};
    return skipped !== undefined && `the ${test} test is skipped (${skipped}). Change that`;
  };

const CONDITIONS: Readonly<Record<Condition, Obstacle>> = {
  "real time": ({ values }) => values.virtual && "virtual time does not measure it. Remove --virtual",
  JavaScript: ({ locks }) =>
    locks.some(({ isBridged }) => isBridged) && "it is measured only for a lock in JavaScript. Limit a latency instead",
  "own JavaScript": ({ locks }) =>
    locks.some(({ module, isBridged }) => isBuiltInWorkload(module) || isBridged) &&
    "it is measured only for your own lock in JavaScript. Pass one with --lock FILE",
  "full length": ({ plan }) =>
    benchmarkDurationFactor(plan) < 1 && "a short run skips it. Use the default --duration, or a longer one",
  saturation: ({ values }) =>
    values.redis.length > 0 &&
    !values.allowSaturation &&
    "it would put your Redis under full load. Add --allow-saturation",
  pause: ({ plan }) =>
    !hasFault(plan, ["redis-pause", ...(plan.topology === "external" ? ["partition"] : [])]) &&
    "Redis never pauses in this run. Use the default faults",
  failover: ({ plan }) =>
    !plan.rounds.some(({ faults }) => faults.some((fault) => isFailover(fault, plan))) &&
    "this run has no failover. Add --topology sentinel --faults failover",
  crash: ({ plan }) => !hasFault(plan, ["worker-kill"]) && "no worker crashes in this run. Add --faults crashes",
  burst: ({ values }) =>
    !findBursts(findStages(values.rate) ?? []).includes(true) &&
    "the load has no burst. Use stages, such as --rate '20/s for 10s, 200/s for 5s, 20/s for 10s'",
  "no faults": ({ plan }) => !isPerformanceOnly(plan) && "it is measured only without faults. Add --faults none",
  "counted commands": ({ values, plan }) =>
    !(values.virtual || plan.trace || hasOnlyWorkloadCommands(plan)) &&
    "the lock's commands cannot be told from others on these servers. Limit acquire.commands instead",
};

const PHASES: Readonly<Record<MeasurementPhase, readonly Obstacle[]>> = {
  rounds: [],
  latency: [CONDITIONS["real time"], needsTest("latency")],
  pause: [CONDITIONS["real time"], needsTest("latency"), CONDITIONS.pause],
  saturation: [CONDITIONS["real time"], needsTest("throughput")],
  "best case": [CONDITIONS["real time"], needsTest("latency")],
  "long use": [CONDITIONS["real time"], needsTest("latency")],
  "virtual time": [
    ({ values }) => values.sweep !== undefined && "a sweep does not count it. Check this limit without --sweep",
    ({ locks }) =>
      locks.some(({ queue, isBridged }) => queue !== undefined || isBridged) &&
      "it is counted in virtual time, which needs a lock in JavaScript. Limit a latency instead",
  ],
  leaks: [needsTest("leaks")],
  sweep: [({ values }) => values.sweep?.of !== "rate" && "only a rate sweep measures it. Add --sweep rate"],
};

const LOAD_OPTIONS: Readonly<Record<Load, string>> = {
  jobs: "a fixed --rate",
  max: "--rate max",
  "hot keys": "--rate max --keys 1",
};

const plannedLoad = (values: LockOptionValues): Load =>
  hasHotKeys(values) ? "hot keys" : values.rate === "max" ? "max" : "jobs";

function findTooFewSamples(assertion: LockAssertion, figure: LockFigure, { values, plan }: PlannedRun): string | false {
  const { rate, duration, sweep } = values;
  const [{ percentile }] = assertion.aggregates;
  if (figure.type !== "latency" || figure.phase !== "rounds" || rate === "max" || sweep?.of === "rate") return false;
  if (figure.showsMaximum)
    return percentile !== "max" && `the rounds have too few samples for a percentile. Limit ${figure.name}.max`;
  // Under the default faults, about two calls in three fall into a pause or the burst after it.
  const jobsPerCall = figure.covers && !isPerformanceOnly(plan) ? 3 : 1;
  const needed = jobsPerCall * countNeededSamples(percentile);
  const jobs = Math.floor((rate.perMinute * duration) / 60_000);
  const enoughMs = Math.ceil((60 * needed) / rate.perMinute) * 1_000;
  return (
    jobs < needed && `it needs ${needed} jobs, and this run has ${jobs}. Use --duration ${formatDurationMs(enoughMs)}`
  );
}

/** Returns why no entry with the limit's name will be measured, and what to do. */
function findObstacle(assertion: LockAssertion, run: PlannedRun): string | undefined {
  const { rate, sweep } = run.values;
  const named = assertion.aggregates.map(({ figure }) => figure);
  const figures = named.filter(({ loads }) => loads?.includes(plannedLoad(run.values)) ?? true);
  if (figures.length === 0) {
    const loads = named.flatMap(({ loads = [] }) => loads.map((load) => LOAD_OPTIONS[load]));
    return `this load does not measure it. Use ${loads.join(", or ")}`;
  }
  if (named.includes(lockFigures.rate) && rate !== "max" && sweep?.of !== "rate")
    return isWithinLimit(assertion, rate.perMinute) ? undefined : `only ${formatRate(rate)} are offered. Raise --rate`;
  const obstacles = figures.map((figure) => {
    const checks = [...PHASES[figure.phase], ...(figure.needs ?? []).map((condition) => CONDITIONS[condition])];
    return checks.map((check) => check(run)).find(Boolean) || findTooFewSamples(assertion, figure, run);
  });
  return obstacles.includes(false) ? undefined : obstacles[0] || undefined;
}

/** @throws UsageError that names the first limit that cannot be judged */
export function refuseUnmeasuredAssertions(run: PlannedRun): void {
  for (const assertion of run.values.assert) {
    const problem = findObstacle(assertion, run);
    if (problem) throw invalidOptionsError(`--assert '${assertion.text}' cannot be judged: ${problem}.`);
  }
}

/** Announces the limits that can fail but cannot pass, because they depend on an assumption of ours. */
export function listUnprovableAssertions({ values, plan }: Pick<PlannedRun, "values" | "plan">): string[] {
  const faults = plan.rounds.flatMap((round) => round.faults);
  if (!faults.some(({ name, parameters }) => assumesDetectionTime(name, parameters))) return [];
  return values.assert
    .filter(({ aggregates }) => aggregates.some(({ figure }) => figure === lockFigures.downtime))
    .map(({ text }) => `--assert '${text}' cannot pass with an assumed detection time. ${STATE_DETECTION_TIME}`);
}
