// The headline charts of a lock comparison: duplicates, acquire latency and throughput, for base and head.

import type { ComparedLock, CompareResult, LockHeadlineMetrics } from "../../harness/results/compare-schema.ts";
import { lockMetrics } from "../../harness/results/lock-metrics.ts";
import type { ReportBlock, ReportTable } from "../document.ts";
import { escapeAndTruncate, formatMs, formatNumber, MISSING_VALUE_DASH } from "../format.ts";
import { duplicateRateBarChart, horizontalBarChart, throughputBars } from "../html/charts/bars.ts";
import { CARD_WIDTH, latencyHistogram } from "../html/charts/histogram.ts";
import { html, type Markup } from "../html/markup.ts";
import { type DuplicateJobCounts, describeDuplicates } from "../summary/lock-figures.ts";
import { formatMultiplier, type LockCall, latencyInRoundTrips } from "../summary/reference.ts";
import { formatJobsPerSecond, summariseThroughput } from "../summary/throughput.ts";

/** The labels and colours of the base and head runs in every chart. */
export const BASE_AND_HEAD_CHART_STYLES = [
  { side: "base", label: "Base", series: "s-control" },
  { side: "head", label: "Head", series: "s1" },
] as const;

export function lockComparisonCharts({ locks = [] }: CompareResult): ReportBlock[] {
  return locks.map((lock, index) => {
    const title = locks.length > 1 ? escapeAndTruncate(lock.head.name, 60) : "";
    return {
      picture: () =>
        html`${title !== "" && html`<h2 class="card-title">${title}</h2>`}<div class="cards">${duplicates(lock)}${histogram(lock, index)}${throughput(lock)}</div>`,
      instead: { details: "With and without the lock", blocks: [{ table: cardTable(lock, title) }] },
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
  base.hasPausedCalls || head.hasPausedCalls ? lockMetrics.acquireOutsideFaults.label : lockMetrics.acquire.label;

function histogram(lock: ComparedLock, index: number): Markup {
  const [before, after] = BASE_AND_HEAD_CHART_STYLES.map(({ side }) => latencyInRoundTrips(lock[side], "acquire"));
  const note =
    before && after ? `p50 in PING round trips: ${formatMultiplier(before)} → ${formatMultiplier(after)}` : undefined;
  return latencyHistogram(
    { id: `histogram-${index}`, title: acquireTitle(lock), note, width: CARD_WIDTH },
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

function describeCall(card: LockHeadlineMetrics, call: LockCall): string {
  const latency = call === "acquire" ? card.acquireOutsideFaults : card.release;
  const multiple = latencyInRoundTrips(card, call);
  return `${formatMs(latency?.p50Ms)}${multiple === undefined ? "" : ` (${formatMultiplier(multiple)})`}`;
}

/** The headline charts' figures as a table, for Markdown. */
function cardTable(lock: ComparedLock, title: string): ReportTable {
  const cards = [lock.base, lock.head];
  const row = (label: string, cell: (card: LockHeadlineMetrics) => string | undefined): string[][] => {
    const cells = cards.map(cell);
    return cells.every((one) => one === undefined) ? [] : [[label, ...cells.map((one) => one ?? MISSING_VALUE_DASH)]];
  };
  const ifJobs = (jobs: DuplicateJobCounts | undefined) => (jobs?.executed ? describeDuplicates(jobs) : undefined);
  const WITHOUT = "\u00a0\u00a0without the lock";
  const rates = hasFullLoad(lock)
    ? [
        ...row(lockMetrics.fullLoad.label, (card) => formatJobsPerSecond(readFullLoad(card).withLock)),
        ...row(WITHOUT, (card) => formatJobsPerSecond(readFullLoad(card).withoutLock)),
      ]
    : row(ownRate(lock).title, (card) => formatNumber(ownRate(lock).read(card)));
  return {
    head: [title, ...BASE_AND_HEAD_CHART_STYLES.map(({ label }) => label)],
    align: "lrr",
    rows: [
      ...row(lockMetrics.duplicates.label, ({ withLock }) => ifJobs(withLock)),
      ...row(WITHOUT, ({ withoutLock }) => ifJobs(withoutLock)),
      ...row("PING round trip p50", ({ reference }) => reference && formatMs(reference.besideAcquire.p50Ms)),
      ...row(`${acquireTitle(lock)} p50`, (card) => describeCall(card, "acquire")),
      ...row("Release p50", (card) => card.release && describeCall(card, "release")),
      ...rates,
    ],
  };
}
