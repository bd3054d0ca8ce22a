// The charts of a lock comparison: duplicates, acquire latency and throughput, for base and head.

import type { ComparedLock, CompareResult, LockHeadlineMetrics } from "../../harness/results/compare-schema.ts";
import { lockFigures } from "../../harness/results/figures/lock.ts";
import type { ReportBlock } from "../document.ts";
import { escapeAndTruncate, formatNumber } from "../format.ts";
import { duplicateRateBarChart, horizontalBarChart, throughputBars } from "../html/charts/bars.ts";
import { CARD_WIDTH, latencyHistogram } from "../html/charts/histogram.ts";
import { html, type Markup } from "../html/markup.ts";
import { summariseThroughput } from "../summary/throughput.ts";

/** The labels and colours of the base and head runs in every chart. */
export const BASE_AND_HEAD_CHART_STYLES = [
  { side: "base", label: "Base", series: "s-control" },
  { side: "head", label: "Head", series: "s1" },
] as const;

export function lockComparisonCharts({ locks = [] }: CompareResult): ReportBlock[] {
  return locks.map((lock, index) => {
    const title = locks.length > 1 && html`<h3>${escapeAndTruncate(lock.head.name, 60)}</h3>`;
    return {
      picture: () =>
        html`${title}<div class="cards">${duplicates(lock)}${histogram(lock, index)}${throughput(lock)}</div>`,
    };
  });
}

function duplicates(lock: ComparedLock): Markup {
  if (lock.base.withLock.executed + lock.head.withLock.executed === 0) return html``;
  return duplicateRateBarChart(
    BASE_AND_HEAD_CHART_STYLES.flatMap(({ side, label, series }) => {
      const { withLock, withoutLock } = lock[side];
      const baseline = withoutLock ? [{ jobs: withoutLock, series, label: "without the lock", isBaseline: true }] : [];
      return [{ jobs: withLock, series, label }, ...baseline];
    }),
  );
}

const acquireTitle = ({ base, head }: ComparedLock): string =>
  `${lockFigures.acquire.label}${base.hasPausedCalls || head.hasPausedCalls ? " outside pauses" : ""}`;

function histogram(lock: ComparedLock, index: number): Markup {
  return latencyHistogram(
    { id: `histogram-${index}`, title: acquireTitle(lock), width: CARD_WIDTH },
    BASE_AND_HEAD_CHART_STYLES.map(({ side, label, series }) => ({
      label,
      series,
      latency: lock[side].acquireOutsideFaults,
      hidesMedian: true,
    })),
  );
}

const hasFullLoad = ({ base, head }: ComparedLock): boolean =>
  base.fullLoad !== undefined && head.fullLoad !== undefined;

/** The throughput at the configured load, shown if a run did not measure peak throughput. */
function ownRate({ base }: ComparedLock): { title: string; read(card: LockHeadlineMetrics): number } {
  return base.cyclesPerSecond === null
    ? { title: "Done during the load, jobs/min", read: ({ throughputPerMin }) => throughputPerMin }
    : { title: "Cycles/s of acquire and release", read: ({ cyclesPerSecond }) => cyclesPerSecond ?? 0 };
}

function readFullLoad({ fullLoad, jobsPerSecondWithoutLock }: LockHeadlineMetrics) {
  const measured = fullLoad?.slices && summariseThroughput(fullLoad.slices);
  return measured ?? { withLock: fullLoad?.jobsPerSecond ?? 0, withoutLock: jobsPerSecondWithoutLock };
}

function throughput(lock: ComparedLock): Markup {
  if (hasFullLoad(lock))
    return throughputBars(
      BASE_AND_HEAD_CHART_STYLES.map(({ side, label, series }) => ({
        label,
        series,
        throughput: readFullLoad(lock[side]),
      })),
    );
  const { title, read } = ownRate(lock);
  const bars = BASE_AND_HEAD_CHART_STYLES.map(({ side, label, series }) => {
    const value = read(lock[side]);
    return { label, series, value, text: formatNumber(value) };
  });
  return horizontalBarChart({ title, bars, leastEnd: 4, formatTick: formatNumber });
}
