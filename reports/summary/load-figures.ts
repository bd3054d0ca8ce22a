import { averagePerJob, commandsPerJob } from "../../harness/results/add-figures.ts";
import type { ArmFigures, ArmResult, Latency } from "../../harness/results/lock-schema.ts";
import { countPreventableDuplicates } from "../../harness/results/ttl.ts";
import { hasEnoughSamples } from "../../harness/statistics/quantiles.ts";
import { formatMs, formatNumber, formatPercent, MISSING_VALUE_DASH } from "../format.ts";

/** The definition of one load-test metric, shared by tables, plots and comparisons. */
export interface LoadMetric {
  /** The metric's name in `--threshold`. */
  metric: string;
  /** The metric's label, split into two lines for a table heading. */
  name: readonly [string, string];
  unit: "ms" | "share" | "index" | "count";
  better: "lower" | "higher";
  /** True if the metric does not apply to the no-lock baseline. */
  needsLock?: boolean;
  /** Returns the metric's value, or undefined or null if it was not measured or has too few samples. */
  read(figures: ArmFigures): number | null | undefined;
}

export const loadMetricLabel = ({ name }: LoadMetric): string => name.join(" ").trim();

export function formatValue({ unit }: Pick<LoadMetric, "unit">, value: number | null | undefined): string {
  if (value === null || value === undefined) return MISSING_VALUE_DASH;
  if (unit === "ms") return formatMs(value);
  if (unit === "share") return formatPercent(value);
  if (unit === "index") return value.toFixed(3);
  return formatNumber(value, value >= 100 ? 0 : value >= 10 ? 1 : 2);
}

export const formatLoadMetric = (figure: LoadMetric, figures: ArmFigures): string =>
  formatValue(figure, figure.read(figures));

/**
 * The minimum samples for one round's p99. It is lower than for a reported p99, because per-round values only feed
 * ranges and comparisons.
 */
const MIN_COUNT_FOR_ROUND_P99 = 100;

function percentiles(metric: string, name: string, pick: (figures: ArmFigures) => Latency | undefined) {
  const of = (key: "p50" | "p99" | "max", label: string): LoadMetric => ({
    metric: `${metric}.${key}`,
    name: [name, label],
    unit: "ms",
    better: "lower",
    read(figures) {
      const latency = pick(figures);
      if (!latency?.count) return undefined;
      const hasTail =
        "round" in figures ? latency.count >= MIN_COUNT_FOR_ROUND_P99 : hasEnoughSamples(latency.count, 0.99);
      return key !== "p99" || hasTail ? latency[`${key}Ms`] : undefined;
    },
  });
  return { p50: of("p50", "p50"), p99: of("p99", "p99"), max: of("max", "max") };
}

const grant = percentiles("grant", "Lock wait", ({ grant }) => grant);

const commands = (each: string): LoadMetric => ({
  metric: "commands",
  name: ["Commands", `per ${each}`],
  unit: "count",
  better: "lower",
  read: commandsPerJob,
});

const redisCpu = (each: string): LoadMetric => ({
  metric: "redisCpu",
  name: ["Redis CPU", `per ${each}`],
  unit: "ms",
  better: "lower",
  read: (figures) => averagePerJob(figures.redisUsage?.cpuMs, figures),
});

const cycles = (name: string): LoadMetric => ({
  metric: "cycles",
  name: ["", name],
  unit: "count",
  better: "higher",
  read: ({ cyclesPerSecond }) => cyclesPerSecond,
});

/** The metrics for workers that compete for a few hot keys. */
export const hotKeyMetrics = {
  grants: cycles("Grants/s"),
  share: {
    metric: "share",
    name: ["Share of", "ceiling"],
    unit: "share",
    better: "higher",
    read: ({ hotKeys }) => hotKeys?.shareOfCeiling,
  },
  grantP50: grant.p50,
  grantP99: grant.p99,
  grantMax: grant.max,
  handOver: percentiles("handOver", "Hand-over", ({ hotKeys }) => hotKeys?.handOver).p50,
  fairness: {
    metric: "fairness",
    name: ["Fairness", "(Jain)"],
    unit: "index",
    better: "higher",
    read: ({ hotKeys }) => hotKeys?.fairness,
  },
  starvation: {
    metric: "starvation",
    name: ["Longest", "starvation"],
    unit: "ms",
    better: "lower",
    read: ({ hotKeys }) => hotKeys?.longestStarvationMs,
  },
  retries: {
    metric: "retries",
    name: ["Retries", "per grant"],
    unit: "count",
    better: "lower",
    read: (figures) => averagePerJob(figures.hotKeys?.retries, figures),
  },
  commands: commands("grant"),
  redisCpu: redisCpu("grant"),
} as const satisfies Record<string, LoadMetric>;

const acquire = percentiles("acquire", "Acquire", ({ acquire }) => acquire);

/** The metrics for `--rate max` with a separate key for each acquire/release cycle. */
export const acquireReleaseMetrics = {
  cycles: cycles("Cycles/s"),
  acquireP50: acquire.p50,
  acquireP99: acquire.p99,
  commands: commands("cycle"),
  redisCpu: redisCpu("cycle"),
  workerCpu: {
    metric: "workerCpu",
    name: ["Worker CPU", "per cycle"],
    unit: "ms",
    better: "lower",
    read: (figures) => averagePerJob(figures.machine?.workerCpuMs, figures),
  },
} as const satisfies Record<string, LoadMetric>;

const response = percentiles("response", "Response", ({ response }) => response);

/** The metrics for jobs that arrive at a fixed rate. */
export const fixedRateJobMetrics = {
  responseP50: response.p50,
  responseP99: response.p99,
  // Measure backlog growth directly. A count of completed jobs would miss those still running at the end of a short
  // round.
  backlog: {
    metric: "backlog",
    name: ["Backlog", "growth"],
    unit: "share",
    better: "lower",
    read: ({ backlog }) => (backlog?.arrived ? Math.max(0, backlog.grewBy) / backlog.arrived : undefined),
  },
  grantP50: { ...grant.p50, needsLock: true },
  grantP99: { ...grant.p99, needsLock: true },
  commands: { ...commands("job"), needsLock: true },
} as const satisfies Record<string, LoadMetric>;

/** The metrics of a sweep under faults. */
export const faultMetrics = {
  duplicates: {
    metric: "duplicates",
    name: ["Duplicate", "jobs"],
    unit: "share",
    better: "lower",
    read: (figures) => averagePerJob(countPreventableDuplicates(figures), figures),
  },
  crashWait: percentiles("crashWait", "Wait after a crash", ({ leases }) => leases?.crashWait).max,
  lost: { metric: "lost", name: ["Lost", "jobs"], unit: "count", better: "lower", read: ({ jobs }) => jobs.lost },
  unrenewed: {
    metric: "unrenewed",
    name: ["Longest time", "without renewal"],
    unit: "ms",
    better: "lower",
    needsLock: true,
    read: ({ leases }) => leases?.longestUnrenewedMs,
  },
  responseP50: response.p50,
  grantMax: { ...grant.max, needsLock: true },
} as const satisfies Record<string, LoadMetric>;

/**
 * Selects the metrics for this kind of load (hot keys, `--rate max` or a fixed rate), omitting those that were never
 * measured.
 */
export function chooseLoadMetrics(arms: readonly ArmFigures[], hasFaults = false): LoadMetric[] {
  const all = arms.some(({ hotKeys }) => hotKeys)
    ? hotKeyMetrics
    : isClosedLoop({ arms })
      ? acquireReleaseMetrics
      : hasFaults
        ? faultMetrics
        : fixedRateJobMetrics;
  return Object.values<LoadMetric>(all).filter(({ read }) => arms.some((arm) => typeof read(arm) === "number"));
}

/** The metrics that a sweep's report shows. If no job waited for its lock, that wait is only the acquire call. */
export function chooseSweepMetrics(points: readonly ArmFigures[], hasFaults: boolean): LoadMetric[] {
  const metrics = chooseLoadMetrics(points, hasFaults);
  if (points.some(({ jobs }) => jobs.skipped > 0)) return metrics;
  const instead = new Map<LoadMetric, LoadMetric>([
    [fixedRateJobMetrics.grantP50, { ...acquire.p50, needsLock: true }],
    [fixedRateJobMetrics.grantP99, { ...acquire.p99, needsLock: true }],
  ]);
  return metrics.map((metric) => instead.get(metric) ?? metric);
}

export const isMetricApplicable = ({ needsLock }: LoadMetric, { role }: Pick<ArmResult, "role">): boolean =>
  role === "lock" || !needsLock;

/** The lowest and the highest value of the rounds. Undefined: no round has the figure. */
export function spreadOverRounds({ read }: LoadMetric, rounds: readonly ArmFigures[]): [number, number] | undefined {
  const values = rounds.flatMap((round) => read(round) ?? []);
  return values.length === 0 ? undefined : [Math.min(...values), Math.max(...values)];
}

/** Whether the run had `--rate max`. */
export const isClosedLoop = ({ arms }: { arms: readonly ArmFigures[] }): boolean =>
  arms.some(({ cyclesPerSecond }) => cyclesPerSecond !== null);
