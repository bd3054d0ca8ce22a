// The charts of duplicates, acquire latency and throughput, without and with the lock.

import { lockFigures } from "../../harness/results/figures/lock.ts";
import {
  collectLockMeasurements,
  type LockLatency,
  labelWithScope,
} from "../../harness/results/figures/lock-figure.ts";
import type { ArmResult, LockResult } from "../../harness/results/lock-schema.ts";
import type { ReportDocument } from "../document.ts";
import { formatMs, formatNumber } from "../format.ts";
import { type ChartBar, horizontalBarChart, throughputBars } from "../html/charts/bars.ts";
import { CARD_WIDTH, type HistogramSeries, latencyHistogram } from "../html/charts/histogram.ts";
import type { LockChartSeries } from "../html/charts/over-time.ts";
import { html, type Markup } from "../html/markup.ts";
import { listChartLimits } from "../summary/assertions.ts";
import { describeMeasurementPhase, describeRedisPauseBenchmark } from "../summary/lock-benchmarks.ts";
import { locksAndMainBaseline } from "../summary/lock-figures.ts";
import { summariseThroughput } from "../summary/throughput.ts";
import { drawDuplicateExample, drawDuplicateJobsTable } from "./lock-duplicates.ts";
import {
  chooseAcquireLatencyMetric,
  chooseTailPercentile,
  lockOrBaselineLabel,
  TAIL_PERCENTILE_LABELS,
} from "./lock-metric-table.ts";

type DrawnArms = readonly LockChartSeries<ArmResult>[];

/**
 * The charts at the top of a lock report, or undefined if the run had no jobs. A failed run shows its finding instead
 * of the example duplicate.
 */
export function headlineCharts(result: LockResult, timed: DrawnArms): ReportDocument["charts"] {
  const arms = timed.filter(({ arm }) => locksAndMainBaseline(result).includes(arm));
  const locks = arms.filter(({ arm }) => arm.role === "lock");
  if (!arms.some(({ arm }) => arm.jobs.offered > 0)) return undefined;
  // Order the locks before the no-lock baseline, to match the throughput chart.
  const compared = [...locks, ...arms.filter((one) => !locks.includes(one))];
  const acquire = chooseAcquireLatencyMetric(result);
  const card = {
    id: "histogram",
    title: labelWithScope(acquire, collectLockMeasurements(result, compared[0]!.arm)),
    note: `${describeMeasurementPhase(acquire.phase, result)}.`,
    width: CARD_WIDTH,
  };
  const draw = (): Markup[] => [
    drawDuplicateJobsTable(result),
    latencyHistogram(card, histogramSeries(acquire, result, locks), listChartLimits(result, acquire.name)),
    result.fullLoad ? drawFullLoad(result, locks) : drawRate(result, compared),
  ];
  return () => html`<div class="cards">${draw()}</div>${result.status !== "failed" && drawDuplicateExample(result)}`;
}

/**
 * Draws two acquire latency histograms: one with the Redis pause, and one including machine stalls. Empty without a
 * latency benchmark.
 */
export function drawPauseAndStallHistograms(result: LockResult, arms: DrawnArms): Markup {
  const { pause, acquire } = lockFigures;
  const pauseNote = result.latency?.map(describeRedisPauseBenchmark).find(Boolean);
  const withPause = latencyHistogram(
    { id: "histogram-pause", title: pause.label, note: pauseNote },
    histogramSeries(pause, result, arms),
    listChartLimits(result, pause.name),
  );
  const read: LockLatency["read"] = ({ latency }) =>
    latency?.stalls?.isFiltered ? latency.stalls.unfiltered : undefined;
  const note = "Every call of the latency benchmark, including those that were set aside because the machine stalled.";
  const withStalls = latencyHistogram(
    { id: "histogram-stalls", title: "Acquire with the machine's stalls", note },
    histogramSeries({ read }, result, arms),
    listChartLimits(result, acquire.name),
  );
  return html`${withPause}${withStalls}`;
}

function histogramSeries({ read }: Pick<LockLatency, "read">, result: LockResult, arms: DrawnArms): HistogramSeries[] {
  return arms.flatMap(({ arm, label, series }) => {
    const latency = read(collectLockMeasurements(result, arm));
    if (!latency) return [];
    const tail = chooseTailPercentile([latency]);
    return { label, series, latency, more: `${TAIL_PERCENTILE_LABELS[tail]} ${formatMs(latency[tail])}` };
  });
}

function drawFullLoad(result: LockResult, locks: DrawnArms): Markup {
  const baseline = locksAndMainBaseline(result).find(({ role }) => role === "control");
  const withoutLock = baseline && lockFigures.fullLoad.read(collectLockMeasurements(result, baseline));
  const bars = locks.flatMap(({ arm, series }) => {
    const { fullLoad } = collectLockMeasurements(result, arm);
    if (!fullLoad) return [];
    const throughput = fullLoad.slices && summariseThroughput(fullLoad.slices);
    return {
      label: lockOrBaselineLabel(arm),
      series,
      throughput: throughput ?? { withLock: fullLoad.jobsPerSecond, withoutLock },
    };
  });
  return throughputBars(bars, { label: "no lock", series: "s-control" });
}

/** Charts the sustained job rate, for runs that did not measure peak throughput. */
function drawRate(result: LockResult, arms: DrawnArms): Markup {
  const { label: title, read } = lockFigures.rate;
  const bars = arms.map(({ arm, series }): ChartBar => {
    const value = read(collectLockMeasurements(result, arm)) ?? 0;
    return { label: lockOrBaselineLabel(arm), series, value, text: formatNumber(value) };
  });
  const note = "At the requested rate. This run did not measure peak throughput.";
  return horizontalBarChart({ title, note, bars, leastEnd: 4, formatTick: formatNumber });
}
