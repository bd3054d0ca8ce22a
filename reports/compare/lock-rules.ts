// Applies the comparison rule of each metric in harness/results/lock-metrics.ts.

import type { ComparedMetric } from "../../harness/results/compare-schema.ts";
import {
  allLockMetrics,
  type CountMetric,
  comparedPercentiles,
  type ExactMetric,
  type LatencyMetric,
  type Measurements,
  type RateMetric,
} from "../../harness/results/lock-metrics.ts";
import { COUNT_THRESHOLD, rateRatio95 } from "../../harness/statistics/intervals.ts";
import { formatNumber } from "../format.ts";
import { findSaturation } from "../summary/bottleneck.ts";
import { isDisturbed } from "../summary/lock-benchmarks.ts";
import { summariseThroughput } from "../summary/throughput.ts";
import { ownThresholdOf, type Thresholds } from "./judge.ts";
import { hasSameNetwork } from "./seeds.ts";
import { compareQuantile, listBenchmarkSlices } from "./stored-tail.ts";

export const DEFAULT_THRESHOLD = 0.15;
/** The limit of a timing is multiplied by one of these. */
export const MARGINS = { otherMachine: 1.5, disturbed: 2.5 } as const;
export const DISTURBED = "the machine disturbed a run";

export type Sides = readonly [base: Measurements, head: Measurements];
export type LockRow = Omit<ComparedMetric, "group">;

/** Whether both runs recorded the stalls of their machines. Runs from before 0.7 did not. */
export const areMetered = (sides: Sides): boolean => sides.every(({ latency }) => latency?.stalls !== undefined);

export const judgeCounts = (sides: Sides, thresholds: Thresholds = {}): LockRow[] =>
  allLockMetrics.flatMap((metric) => {
    if (metric.kind === "exact") return judgeExact(metric, sides, thresholds);
    return metric.kind === "count" ? judgeCount(metric, sides, thresholds) : [];
  });

export const judgeTimings = (sides: Sides, thresholds: Thresholds = {}): LockRow[] =>
  allLockMetrics
    .flatMap((metric) => {
      if (metric.kind === "latency") return compareLatency(metric, sides);
      return metric.kind === "rate" ? compareRate(metric, sides) : [];
    })
    .map((change) => judgeTiming(change, sides, thresholds));

export function nameRows(rows: readonly LockRow[], sides: Sides): ComparedMetric[] {
  const locks = [...new Set(sides.map(({ arm }) => arm.name))].join(" → ");
  return rows.map((row) => ({ ...row, group: sides[0].arm.name, name: `${locks}: ${row.name}` }));
}

interface Change extends Pick<LockRow, "metric" | "name" | "unit"> {
  better?: "higher";
  threshold?: number | undefined;
  base: number;
  head: number;
  /** head / base, if the change is measured in another way than that. */
  ratio?: number;
  /** The lowest and the highest ratio that the measurements allow. */
  interval: readonly [number, number];
  /** True: nothing recorded whether the machine disturbed it. */
  isUnmetered?: boolean;
}

/** A metric has changed only if its whole interval lies beyond the threshold. */
function judgeChange(change: Change, threshold: number): LockRow {
  const {
    metric,
    name,
    unit,
    better = "lower",
    base,
    head,
    ratio = head === base ? 1 : head / base,
    interval: [low, high],
  } = change;
  const [least, likely, most] = better === "lower" ? [low, ratio, high] : [1 / high, 1 / ratio, 1 / low];
  const limit = 1 + threshold;
  const looksWorse = least > 1 && least <= limit && likely > limit;
  const clearVerdict = least > limit ? "regressed" : most < 1 / limit ? "improved" : "unchanged";
  const relative = (value: number): number | null => (Number.isFinite(value) ? value - 1 : null);
  const values = {
    base,
    head,
    baseRounds: [base],
    headRounds: [head],
    effect: relative(ratio),
    lo: relative(low),
    hi: relative(high),
  };
  const row: LockRow = {
    metric,
    name,
    unit,
    better,
    ...values,
    gated: true,
    p: null,
    pAdjusted: null,
    threshold,
    verdict: clearVerdict,
    note: null,
  };
  return looksWorse ? { ...inconclusive(row, "worse, but perhaps within the threshold"), looksWorse } : row;
}

const inconclusive = (row: LockRow, note: string): LockRow => ({
  ...row,
  verdict: "inconclusive",
  looksWorse: false,
  note,
});

function judgeExact(metric: ExactMetric, sides: Sides, thresholds: Thresholds): LockRow[] {
  const { name, label, unit, floor, explains = "" } = metric;
  const [base, head] = sides.map(metric.read);
  if (base === undefined || head === undefined) return [];
  const ratio = Math.abs(head - base) < floor ? 1 : Math.max(head, floor) / Math.max(base, floor);
  const own = ownThresholdOf(name, thresholds);
  const row = judgeChange(
    { metric: name, name: label, unit, base, head, interval: [ratio, ratio] },
    own ?? metric.threshold ?? DEFAULT_THRESHOLD,
  );
  const note = row.verdict === "unchanged" ? null : metric.describeChange(formatNumber(head, 2), formatNumber(base, 2));
  const gated = own !== undefined || (ownThresholdOf(explains, thresholds) ?? 0) <= DEFAULT_THRESHOLD;
  return [{ ...row, gated, note, rule: "exact" }];
}

function judgeCount({ name, label, phase, read }: CountMetric, sides: Sides, thresholds: Thresholds): LockRow[] {
  const [base, head] = sides.map(read);
  if (!base || !head || (base.seen + head.seen === 0 && !(phase === "rounds" && areMetered(sides)))) return [];
  const ratio = base.seen + head.seen === 0 ? 1 : head.seen / head.n / (base.seen / base.n);
  const change = {
    metric: name,
    name: label,
    unit: "",
    base: base.seen,
    head: head.seen,
    ratio,
    interval: rateRatio95(base, head),
  };
  const row: LockRow = { ...judgeChange(change, ownThresholdOf(name, thresholds) ?? COUNT_THRESHOLD), rule: "count" };
  if (row.verdict === "unchanged") return [row];
  if (!hasSameNetwork(sides[0].result, sides[1].result)) return [inconclusive(row, "the runs had different faults")];
  // A benchmark's calls time out more often on a busy machine.
  return [phase !== "rounds" && sides.some(isDisturbed) ? inconclusive(row, DISTURBED) : row];
}

function judgeTiming(change: Change, sides: Sides, thresholds: Thresholds): LockRow {
  const [before, after] = sides.map(({ result: { environment } }) => `${environment.cpu} ${environment.cores}`);
  const wasDisturbed = sides.some(isDisturbed);
  const margin = wasDisturbed || change.isUnmetered ? MARGINS.disturbed : before === after ? 1 : MARGINS.otherMachine;
  // A slowdown that the user allows for the median also moves the tail.
  const inherited = Math.max(
    change.threshold ?? DEFAULT_THRESHOLD,
    ownThresholdOf(change.metric.replace(/p9\d$/, "p50"), thresholds) ?? 0,
  );
  const row: LockRow = {
    ...judgeChange(change, margin * (1 + (ownThresholdOf(change.metric, thresholds) ?? inherited)) - 1),
    rule: "timing",
  };
  return wasDisturbed && !change.isUnmetered && row.verdict !== "regressed" ? inconclusive(row, DISTURBED) : row;
}

function compareLatency(metric: LatencyMetric, sides: Sides): Change[] {
  const { name, label, rule, phase, read } = metric;
  if (rule === undefined) return [];
  const [base = [], head = []] = sides.map((side) => {
    if (rule !== "median") return listBenchmarkSlices(side.latency, rule);
    const calls = read(side);
    return calls ? [{ calls, reference: undefined }] : [];
  });
  return comparedPercentiles(metric).flatMap((percentile) => {
    const compared = compareQuantile(base, head, percentile / 100, sides.some(isDisturbed));
    return compared
      ? {
          ...compared,
          metric: `${name}.p${percentile}`,
          name: `${label} p${percentile}`,
          unit: "ms",
          isUnmetered: phase !== "latency",
        }
      : [];
  });
}

/** Peak throughput is compared as a share of the throughput without the lock, which the same workers measured at the same time. */
function compareRate({ name, label, unit, phase, threshold, read }: RateMetric, sides: Sides): Change[] {
  const [base, head] = sides.map(read);
  if (!base || head === undefined) return [];
  const change = { metric: name, name: label, unit, better: "higher", threshold, base, head } as const;
  const [before, after] = sides.map(({ fullLoad }) => {
    const { change: cost = 0, interval } = (fullLoad?.slices && summariseThroughput(fullLoad.slices)) ?? {};
    return interval && { share: 1 + cost, error: (interval[1] - cost) / (1 + cost) || 0 };
  });
  if (phase !== "saturation" || !before || !after)
    return [{ ...change, interval: [head / base, head / base], isUnmetered: true }];
  const [ratio, error] = [after.share / before.share, 1 + Math.hypot(before.error, after.error)];
  // A lock that mostly waits does not get faster with the machine, so its own rate must have changed too.
  const { machine } = sides[0].fullLoad ?? {};
  const ends = machine && findSaturation(machine) ? [ratio] : [ratio, head / base];
  return [{ ...change, ratio, interval: [Math.min(...ends) / error, Math.max(...ends) * error] }];
}
