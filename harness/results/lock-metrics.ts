// Every metric of a lock run at a fixed rate. The terminal, the page, Markdown, the exports and `harness compare` all
// read this table.

import type { Proportion } from "../statistics/intervals.ts";
import { sum } from "../statistics/sums.ts";
import { hasGrowingBacklog } from "./backlog.ts";
import { capitalizeFirstWord } from "./causes.ts";
import { readLeakPerCall } from "./leak-schema.ts";
import type { ArmResult, Latency, LatencyBenchmark, LockCosts, LockResult, PeakThroughput } from "./lock-schema.ts";

/** The measurement phases of a lock run. Reports group the metrics by phase, in this order. */
export const MEASUREMENT_PHASES = [
  "rounds",
  "latency",
  "pause",
  "saturation",
  "best case",
  "long use",
  "virtual time",
] as const;
export type MeasurementPhase = (typeof MEASUREMENT_PHASES)[number];

/** All measurements of one lock or no-lock baseline: its job rounds, benchmarks and command counts. */
export interface LockMeasurements {
  result: LockResult;
  arm: ArmResult;
  /** The lock's results from the job rounds. Undefined for a no-lock baseline. */
  lock: ArmResult | undefined;
  latency: LatencyBenchmark | undefined;
  fullLoad: PeakThroughput | undefined;
  costs: LockCosts | undefined;
}

export function collectLockMeasurements(result: LockResult, arm: ArmResult): LockMeasurements {
  const isOwn = (entry: { arm: string }): boolean => entry.arm === arm.name;
  return {
    result,
    arm,
    lock: arm.role === "lock" ? arm : undefined,
    latency: result.latency?.find(isOwn),
    fullLoad: result.fullLoad?.find(isOwn),
    costs: result.costs?.find(isOwn),
  };
}

interface Metric<Value> {
  /** The metric's name in `--threshold` and in stored comparisons. Latencies append a percentile: `acquire.p99`. */
  name: string;
  label: string;
  phase: MeasurementPhase;
  /** Returns the metric's value, or undefined if it was not measured. */
  read(from: LockMeasurements): Value | undefined;
  /** Overrides the default relative change at which this metric fails a comparison. */
  threshold?: number;
  /** True if even a complete run may lack this metric, so that a comparison can pass without it. */
  isOptional?: boolean;
  /** Whether a passing run prints this metric in the terminal. The report always includes it. */
  isOnScreen?(from: LockMeasurements): boolean;
}

/** A metric that counts failed jobs or calls. A statistically significant rise fails a comparison. */
export interface CountMetric extends Metric<Proportion> {
  kind: "count";
  /** The number of failures that a machine stall can explain. */
  readStalled?(from: LockMeasurements): number | undefined;
}

export interface LatencyMetric extends Metric<Latency> {
  kind: "latency";
  /**
   * How to compare this latency across stored runs: relative to the PINGs sent after each `acquire` or `release`, or by
   * its raw `median`. If absent, only `compare --run` tests the metric.
   */
  rule?: "acquire" | "release" | "median";
  /** True if this latency should have one sample for every job. */
  isPerJob?: boolean;
  /** True to report the maximum latency instead of a percentile, because a single slow call can matter. */
  showsMaximum?: boolean;
  /**
   * The metric's name in `benchmark.json` and histogram logs. Absent for the rounds' latencies, which are exported per
   * round.
   */
  exportName?: string;
}

/** A throughput metric, for which higher is better. */
export interface RateMetric extends Metric<number> {
  kind: "rate";
  unit: string;
}

/**
 * A machine-independent metric, such as Redis commands per acquire. A comparison needs no statistical test to detect a
 * rise.
 */
export interface MachineIndependentMetric extends Metric<number> {
  kind: "exact";
  unit: "ms" | "";
  /** The smallest increase that counts as a regression, in the metric's unit. */
  floor: number;
  /**
   * The timing metric that this machine-independent cost affects. Raising that metric's `--threshold` also tolerates a
   * rise in this cost.
   */
  explains?: string;
  describeChange(head: string, base: string): string;
}

/**
 * A CPU time metric, which excludes time spent waiting for a busy machine. It is compared as a multiple of the CPU time
 * of plain PINGs.
 */
export interface CpuMetric extends Metric<number> {
  kind: "cpu";
  unit: "ms";
}

/** A percentile of the lock's best-case cost. It is compared after allowing for the best-case time of plain PINGs. */
export interface BestCaseMetric extends Metric<number> {
  kind: "best case";
  unit: "ms";
  threshold: number;
}

/** A cost that shows only when one instance of a lock stays in use. */
interface LongUseMetric extends Metric<number> {
  kind: "long use";
  unit: "ms" | "times";
  threshold: number;
}

export type LockMetric =
  LongUseMetric | BestCaseMetric | CpuMetric | CountMetric | LatencyMetric | RateMetric | MachineIndependentMetric;

export const isMetricMeasured = (metric: LockMetric, from: LockMeasurements): boolean =>
  metric.kind === "latency" ? Boolean(metric.read(from)?.count) : metric.read(from) !== undefined;

const always = (): boolean => true;

/** The length of each lock's load. The timeline has it for a long run, whose last part may have been cut short. */
export const loadDurationMinutes = ({ plan, parts }: LockResult): number =>
  (sum(parts?.timeline ?? [], ({ loadMs }) => loadMs) || plan.roundMs * plan.rounds * (parts?.done ?? 1)) / 60_000;

/**
 * The rate that the workers sustained. A count of the jobs finished during the load would be too low, because it omits
 * those that are still running. That count is used only if the backlog was not measured.
 */
function sustainedPerMin({ result, arm }: LockMeasurements): number {
  const { backlog, jobs } = arm;
  if (!backlog || (result.status === "interrupted" && !result.parts)) return arm.throughputPerMin;
  // If the backlog grew, estimate the started jobs from it. Double the count, because the backlog covers only the
  // middle half of each round.
  const begun = hasGrowingBacklog(arm) ? 2 * Math.max(0, backlog.arrived - backlog.grewBy) : jobs.executed;
  return Math.min(begun, jobs.executed) / loadDurationMinutes(result);
}

const hasPausedCalls = ({ lock }: LockMeasurements): boolean =>
  lock !== undefined && lock.acquireOutsideFaults.count < lock.acquire.count;

function failedInPause(name: "errors" | "unfinished", label: string): CountMetric {
  return {
    kind: "count",
    name: `pause.${name}`,
    label,
    phase: "pause",
    read({ latency }) {
      const { acquire, errors, unfinished } = latency?.underPause ?? {};
      if (!acquire || errors === undefined || unfinished === undefined) return undefined;
      return { seen: { errors, unfinished }[name], n: acquire.count + errors + unfinished };
    },
    readStalled: ({ latency }) => latency?.stalledCalls?.[name],
    isOnScreen: ({ latency }) => Boolean(latency?.underPause?.[name]),
  };
}

function costsOf(call: "acquire" | "release"): MachineIndependentMetric[] {
  const common = { kind: "exact", phase: "virtual time", unit: "", floor: 0.15 } as const;
  return [
    {
      ...common,
      name: `${call}.roundTrips`,
      label: `Round trips per ${call}`,
      explains: `${call}.p50`,
      read: ({ costs }) => costs?.[call].roundTrips,
      describeChange: (head, base) =>
        `${call} now takes ${head} round trip${head === "1" ? "" : "s"} instead of ${base}`,
    },
    {
      ...common,
      name: `${call}.sleep`,
      label: `Sleep per ${call}`,
      unit: "ms",
      explains: `${call}.p50`,
      read: ({ costs }) => costs?.[call].sleepMs,
      describeChange: (head, base) => `${call} now sleeps ${head} ms on average instead of ${base} ms`,
    },
    {
      ...common,
      name: `${call}.commands`,
      label: `Commands per ${call}`,
      read: ({ costs }) => costs?.[call].commands,
      describeChange: (head, base) =>
        `${call} now runs ${head} Redis command${head === "1" ? "" : "s"} instead of ${base}`,
    },
  ];
}

function leakOf(resource: "timer" | "listener" | "connection", state: string): MachineIndependentMetric {
  const read = ({ result, arm }: LockMeasurements): number | undefined =>
    readLeakPerCall(
      result?.leaks?.find((test) => test.arm === arm.name),
      `${resource}s`,
    );
  const floor = 0.001;
  return {
    kind: "exact",
    name: `leaks.${resource}s`,
    label: `${capitalizeFirstWord(resource)}s left per acquire`,
    phase: "virtual time",
    unit: "",
    floor,
    threshold: 0.5,
    isOptional: true,
    read,
    isOnScreen: (from) => (read(from) ?? 0) > floor,
    describeChange: (head, base) =>
      `each acquire now leaves ${head === "1" ? `one ${resource}` : `${head} ${resource}s`} ${state}${base === "0" ? "" : ` instead of ${base}`}`,
  };
}

const bestCaseOf = (percentile: "p50" | "p99", threshold: number): BestCaseMetric => ({
  kind: "best case",
  name: `bestCase.${percentile}`,
  label: `Best-case cost ${percentile}`,
  unit: "ms",
  phase: "best case",
  threshold,
  isOptional: true,
  read: ({ latency }) => latency?.bestCase?.[`${percentile}Ms`],
});

/**
 * The factor by which a call's cost grew from the first checkpoints to the last. Undefined if there are too few. It is
 * the smallest factor that two checkpoints at each end agree on, so that one disturbed checkpoint cannot raise it.
 */
export function estimateCostGrowth(costs: readonly number[]): number | undefined {
  // A cost that grows fast uses up the time after few checkpoints, and must not escape that way.
  const atEachEnd = Math.min(2, Math.floor(costs.length / 2));
  return atEachEnd === 0 ? undefined : Math.min(...costs.slice(-atEachEnd)) / Math.max(...costs.slice(0, atEachEnd));
}

export const lockMetrics = {
  downtime: {
    kind: "latency",
    name: "downtime",
    label: "Time without locks",
    phase: "rounds",
    read: ({ lock }) => lock?.failover?.downtime,
    showsMaximum: true,
    isOptional: true,
    isOnScreen: always,
  },
  lostLocks: {
    kind: "count",
    name: "lostLocks",
    label: "Held locks that were lost",
    phase: "rounds",
    read: ({ lock }) => lock?.failover && { seen: lock.failover.lostLocks, n: lock.failover.heldLocks },
    isOptional: true,
    isOnScreen: always,
  },
  duplicates: {
    kind: "count",
    name: "duplicates",
    label: "Duplicate jobs",
    phase: "rounds",
    read: ({ arm: { jobs } }) => (jobs.offered > 0 ? { seen: jobs.duplicated, n: jobs.executed } : undefined),
    isOnScreen: always,
  },
  lost: {
    kind: "count",
    name: "lost",
    label: "Lost jobs",
    phase: "rounds",
    read: ({ arm: { jobs } }) => (jobs.offered > 0 ? { seen: jobs.lost, n: jobs.offered } : undefined),
    isOnScreen: always,
  },
  rate: {
    kind: "rate",
    name: "rate",
    label: "Jobs/min",
    unit: "jobs/min",
    phase: "rounds",
    read: (from) => (from.arm.jobs.offered > 0 ? sustainedPerMin(from) : undefined),
    isOnScreen: always,
  },
  acquireInRounds: {
    kind: "latency",
    name: "acquireInRounds",
    label: "Acquire in the rounds",
    phase: "rounds",
    read: ({ lock }) => lock?.acquire,
    isOnScreen: (from) => !from.latency && !hasPausedCalls(from),
  },
  acquireOutsideFaults: {
    kind: "latency",
    name: "acquireOutsideFaults",
    label: "Acquire outside pauses",
    phase: "rounds",
    read: (from) => (hasPausedCalls(from) ? from.arm.acquireOutsideFaults : undefined),
    isOnScreen: ({ latency }) => !latency,
  },
  acquireInBursts: {
    kind: "latency",
    name: "acquireInBursts",
    label: "Acquire in or after pauses",
    phase: "rounds",
    read: ({ lock }) => lock?.acquireInBursts,
    showsMaximum: true,
  },
  grant: {
    kind: "latency",
    name: "grant",
    label: "Wait for the lock",
    phase: "rounds",
    read: ({ lock }) => lock?.grant,
    isPerJob: true,
    isOnScreen: ({ result }) => (result.config.keys ?? "per-job") !== "per-job",
  },
  response: {
    kind: "latency",
    name: "response",
    label: "Response",
    phase: "rounds",
    read: ({ arm }) => arm.response,
    isPerJob: true,
  },
  acquire: {
    kind: "latency",
    name: "acquire",
    label: "Acquire",
    phase: "latency",
    read: ({ latency }) => latency?.acquire,
    isOnScreen: always,
    rule: "acquire",
    exportName: "acquire benchmark",
  },
  unfilteredAcquire: {
    kind: "latency",
    name: "unfilteredAcquire",
    label: "Unfiltered acquire",
    phase: "latency",
    read: ({ latency }) => (latency?.stalls?.isFiltered ? latency.stalls.unfiltered : undefined),
    isOptional: true,
    exportName: "unfiltered acquire benchmark",
  },
  release: {
    kind: "latency",
    name: "release",
    label: "Release",
    phase: "latency",
    read: ({ latency }) => latency?.release,
    rule: "release",
    exportName: "release benchmark",
  },
  failedCalls: {
    kind: "count",
    name: "failedCalls",
    label: "Failed or refused calls",
    phase: "latency",
    read: ({ latency }) => latency?.failures && { seen: latency.failures.count, n: latency.failures.cycles },
    readStalled: ({ latency }) => latency?.stalledCalls?.failures,
    isOptional: true,
    isOnScreen: ({ latency }) => Boolean(latency?.failures?.count),
  },
  cpu: {
    kind: "cpu",
    name: "cpu",
    label: "CPU time per lock",
    unit: "ms",
    phase: "latency",
    // Allow for noise: on a loaded machine, the CPU time ratio varies by about 10% even for unchanged code.
    threshold: 0.3,
    isOptional: true,
    read: ({ latency }) => latency?.cpu?.cycleMs,
  },
  leakedTimers: leakOf("timer", "running"),
  leakedListeners: leakOf("listener", "attached"),
  leakedConnections: leakOf("connection", "open"),
  pause: {
    kind: "latency",
    name: "pause",
    label: "Acquire across the pause",
    phase: "pause",
    read: ({ latency }) => latency?.underPause?.acquire,
    isOnScreen: always,
    rule: "median",
    showsMaximum: true,
    exportName: "acquire across the pause",
  },
  pauseErrors: failedInPause("errors", "Failed acquires"),
  pauseUnfinished: failedInPause("unfinished", "Unfinished acquires"),
  fullLoad: {
    kind: "rate",
    name: "fullLoad",
    label: "Peak jobs/s",
    unit: "jobs/s",
    phase: "saturation",
    // The no-lock reference cancels machine drift, but the lock's share of it still varies by about 5% from run to run,
    // which a single run's confidence interval does not fully show.
    threshold: 0.1,
    read: ({ fullLoad }) => fullLoad?.jobsPerSecond,
    isOnScreen: always,
  },
  // A busy machine has colder caches, which slows a lock library's code more than it slows a PING. These thresholds
  // allow for that.
  bestCaseMedian: bestCaseOf("p50", 0.3),
  bestCaseTail: bestCaseOf("p99", 1.5),
  growth: {
    kind: "long use",
    name: "growth",
    label: "Growth of a call's cost",
    unit: "times",
    phase: "long use",
    threshold: 0.5,
    isOptional: true,
    read: ({ latency }) => estimateCostGrowth(latency?.longUse?.costs ?? []),
  },
  stall: {
    kind: "long use",
    name: "stall",
    label: "Recurring event loop stall",
    unit: "ms",
    phase: "long use",
    threshold: 2,
    isOptional: true,
    read: ({ latency }) => latency?.longUse?.stallMs,
  },
  busyKeyWait: {
    kind: "exact",
    name: "busyKeyWait",
    label: "Extra wait for a busy key",
    unit: "ms",
    phase: "virtual time",
    floor: 1,
    // Use a wide regression threshold: many locks add random jitter to their retries, and an unrelated change can shift
    // those random numbers.
    threshold: 0.75,
    isOptional: true,
    read: ({ costs }) => costs?.busyKeyWaitMs,
    describeChange: (head, base) =>
      `the wait for a busy key now ends ${head} ms after its release instead of ${base} ms`,
  },
} satisfies Record<string, LockMetric>;

export const allLockMetrics: readonly LockMetric[] = [
  ...Object.values(lockMetrics),
  ...costsOf("acquire"),
  ...costsOf("release"),
];

export const comparedPercentiles = ({ rule }: LatencyMetric): number[] =>
  rule === undefined ? [] : rule === "median" ? [50] : [50, 90, 99];

export const lockThresholdNames: readonly string[] = allLockMetrics.flatMap((metric) =>
  metric.kind === "latency"
    ? comparedPercentiles(metric).map((percentile) => `${metric.name}.p${percentile}`)
    : metric.name,
);

/** The benchmark latency distributions, which are exported in addition to the per-round ones. */
export function listExportedLatencies(result: LockResult): { arm: string; name: string; latency: Latency }[] {
  return result.arms.flatMap((arm) =>
    allLockMetrics.flatMap((metric) => {
      if (metric.kind !== "latency" || metric.exportName === undefined) return [];
      const latency = metric.read(collectLockMeasurements(result, arm));
      return latency ? { arm: arm.name, name: metric.exportName, latency } : [];
    }),
  );
}
