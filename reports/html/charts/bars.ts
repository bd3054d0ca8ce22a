import { scaleLinear } from "d3-scale";
import type { Benchmark } from "../../../harness/results/bench-schema.ts";
import { lockFigures } from "../../../harness/results/figures/lock.ts";
import { formatNumber, formatValueWithUnit } from "../../format.ts";
import { type DuplicateJobCounts, describeDuplicates, shareOfDuplicates } from "../../summary/lock-figures.ts";
import { describeThroughputChange, formatJobsPerSecond, type Throughput } from "../../summary/throughput.ts";
import { html, type Markup, sanitizeName, truncateChartLabel } from "../markup.ts";
import type { SeriesName } from "../style.ts";
import { type ChartSize, chartSvg, renderChartFigure } from "./figure.ts";

interface DuplicateBar extends Pick<ChartBar, "label" | "series" | "isBaseline" | "range"> {
  jobs: DuplicateJobCounts;
}

/** A bar chart of duplicate rates. Each range spans the lowest and highest round. */
export function duplicateRateBarChart(all: readonly DuplicateBar[]): Markup {
  return horizontalBarChart({
    title: lockFigures.duplicates.label,
    note: all.some(({ range }) => range) ? "Line: from the lowest round to the highest." : undefined,
    bars: all.map(({ jobs, ...bar }) => ({ ...bar, value: shareOfDuplicates(jobs), text: describeDuplicates(jobs) })),
    leastEnd: 0.04,
    formatTick: (share) => `${formatNumber(100 * share, 1)}%`,
  });
}

export interface ChartBar {
  label: string;
  /** The bar's formatted value, shown beside its label. */
  text: string;
  value: number;
  range?: readonly [low: number, high: number] | undefined;
  series: SeriesName;
  /** True for a baseline bar, which is drawn faintly below the bar that it is compared with. */
  isBaseline?: boolean;
}

interface Bars {
  title: string;
  note?: string | undefined;
  bars: readonly ChartBar[];
  /** The minimum upper end of the chart's value axis. */
  leastEnd: number;
  formatTick(value: number): string;
}

/** A horizontal bar chart that fills the available width. */
export function horizontalBarChart({ title, note, bars, leastEnd, formatTick }: Bars): Markup {
  const bottom = bars.length * rowHeight;
  const most = Math.max(leastEnd, ...bars.map(({ value, range }) => range?.[1] ?? value));
  const { at, ticks } = axisUpTo(most, bottom, formatTick);
  const rows = bars.map(({ label, text, value, range, series, isBaseline }, index) => {
    const y = index * rowHeight;
    const line =
      range &&
      html`<line class="interval-line" x1="${at(range[0])}" x2="${at(range[1])}" y1="${y + 25}" y2="${y + 25}"/>`;
    return html`<text class="label${!isBaseline && " strong"} halo" x="0" y="${y + 13}">${label}<tspan class="label" dx="8">${text}</tspan></text><rect class="bar ${series}${isBaseline && " faint"}" y="${y + 19}" width="${at(value)}" height="12"/>${line}`;
  });
  const spoken = bars.map(({ label, text }) => `${label} ${text}`).join("; ");
  return html`<figure class="bars"><figcaption>${title}${note !== undefined && html`<small>${note}</small>`}</figcaption><svg height="${bottom + 20}" role="img" aria-label="${title}: ${spoken}">${ticks}${rows}</svg></figure>`;
}

interface LockThroughput {
  label: string;
  series: SeriesName;
  /** Peak jobs per second with and without the lock. The confidence interval may be missing. */
  throughput: Throughput | { withLock: number; withoutLock: number | undefined };
}

/**
 * Charts peak throughput with and without each lock. The line on a bar is the confidence interval of the lock's effect.
 * @param baselineStyle the style of the no-lock bars. By default, they are faint and use their lock's colour
 */
export function throughputBars(
  locks: readonly LockThroughput[],
  baselineStyle: Pick<ChartBar, "label"> & Partial<ChartBar> = { label: "without the lock", isBaseline: true },
): Markup {
  const bars = locks.flatMap(({ label, series, throughput }): ChartBar[] => {
    const { withLock, withoutLock } = throughput;
    const bar = (value: number) => ({ value, text: formatJobsPerSecond(value), series });
    const baseline = withoutLock === undefined ? [] : [{ ...bar(withoutLock), ...baselineStyle }];
    if (!("change" in throughput)) return [{ ...bar(withLock), label }, ...baseline];
    const { interval } = throughput;
    const range =
      interval && ([(1 + interval[0]) * throughput.withoutLock, (1 + interval[1]) * throughput.withoutLock] as const);
    const text = `${formatJobsPerSecond(withLock)}, ${describeThroughputChange(throughput)}`;
    return [{ ...bar(withLock), label, text, range }, ...baseline];
  });
  const note = bars.some(({ range }) => range) ? "The line is the 95% confidence interval (CI)." : undefined;
  return horizontalBarChart({ title: lockFigures.fullLoad.label, note, bars, leastEnd: 4, formatTick: formatNumber });
}

/** A horizontal axis from zero, with grid lines. `at` gives the place of a value as a percentage of the width. */
function axisUpTo(most: number, bottom: number, label: (value: number) => string) {
  const scale = scaleLinear().domain([0, most]).nice(4);
  const [, end = most] = scale.domain();
  const at = (value: number) => `${Math.round(10_000 * Math.min(1, value / end)) / 100}%`;
  // More than six labels touch each other in a narrow card.
  const ticks = scale.ticks(scale.ticks(4).length > 6 ? 3 : 4).map((value) => {
    const anchor = value === 0 ? "start" : value >= end * 0.97 ? "end" : "middle";
    return html`<line class="grid" x1="${at(value)}" x2="${at(value)}" y1="0" y2="${bottom}"/><text class="tick" x="${at(value)}" y="${bottom + 15}" text-anchor="${anchor}">${label(value)}</text>`;
  });
  return { at, ticks };
}

const maxRows = 60;
const rowHeight = 40;

/** Plots the benchmarks with the same unit and direction, the best first. Each has the range of its rounds. */
export function benchmarkDotPlot(benchmarks: readonly Benchmark[]): Markup {
  const [first] = benchmarks;
  const alike = benchmarks
    .filter(({ unit, better }) => unit === first?.unit && better === first?.better)
    .toSorted((a, b) => (first?.better === "lower" ? a.p50 - b.p50 : b.p50 - a.p50))
    .slice(0, maxRows);
  if (first === undefined || alike.length < 2) return html``;
  return dotPlotWithRanges({
    title: `p50 in ${sanitizeName(first.unit)}, ${first.better} is better`,
    label: `p50 of ${sanitizeName(first.group)}`,
    note: "Dot: the median of all rounds. Line: from the lowest round to the highest.",
    format: (value) => formatValueWithUnit(value, first.unit),
    formatTick: (value) => (value === 0 ? `0 ${sanitizeName(first.unit, 20)}` : formatNumber(value, 3)),
    rows: alike.map(({ name, p50, range }) => ({ name, value: p50, range: range ?? undefined })),
  });
}

interface Dots {
  title: string;
  /** The chart's label for screen readers. Default: its title. */
  label?: string;
  note: string;
  format(value: number): string;
  formatTick?(value: number): string;
  rows: readonly { name: string; value: number; range: readonly [number, number] | undefined }[];
}

/** Draws a dot plot with one row per value, and a line for each value's range. */
export function dotPlotWithRanges({ title, label = title, note, format, formatTick = format, rows }: Dots): Markup {
  // Cap the axis, so that one outlier round cannot squeeze all the dots together. Longer range lines are clipped.
  const widest = Math.max(...rows.map(({ value, range }) => Math.max(value, range?.[1] ?? 0)));
  const most = Math.min(widest, 1.6 * Math.max(...rows.map(({ value }) => value)));
  const bottom = rows.length * rowHeight;
  const { at, ticks } = axisUpTo(most > 0 ? most : 1, bottom, formatTick);
  const drawn = rows.map(({ name, value, range: [low, high] = [value, value] }, index) => {
    const y = index * rowHeight;
    return html`<text class="label strong halo" x="0" y="${y + 14}">${truncateChartLabel(name, 40)}<tspan class="label" dx="8">${format(value)}</tspan></text><line class="interval-line" x1="${at(low)}" x2="${at(high)}" y1="${y + 27}" y2="${y + 27}"/><circle class="dot" cx="${at(value)}" cy="${y + 27}" r="5"/>`;
  });
  return html`<figure class="bars"><figcaption>${title}<small>${note}</small></figcaption><svg height="${bottom + 20}" role="img" aria-label="${label}">${ticks}<g class="s1">${drawn}</g></svg></figure>`;
}

/** Draws named counts as a bar chart, including counts of zero. */
export function countBarChart(
  id: string,
  title: string,
  note: string,
  counts: readonly (readonly [string, number])[],
): Markup {
  const shown = counts.slice(0, 40);
  const highest = Math.max(1, ...shown.map(([, count]) => count));
  const draw = (size: ChartSize) => {
    const labelWidth = size.compact ? 4 : 380;
    const rowHeight = size.compact ? 38 : 20;
    const rows = shown.map(([label, count], index) => {
      const y = 4 + index * rowHeight + (size.compact ? 17 : 0);
      const width = (count / highest) * (size.width - labelWidth - 74);
      const bar =
        count > 0
          ? html`<rect class="bar" x="${labelWidth}" y="${y + 3}" width="${Math.max(1, width)}" height="13" rx="2"/>`
          : "";
      return html`${size.compact ? html`<text class="label" x="4" y="${y - 2}">${truncateChartLabel(label, 48)}</text>` : html`<text class="label" x="${labelWidth - 8}" y="${y + 14}" text-anchor="end">${truncateChartLabel(label, 58)}</text>`}${bar}<text class="label${count === 0 ? " never" : " strong"}" x="${labelWidth + Math.max(0, width) + 6}" y="${y + 14}">${count === 0 ? "never" : formatNumber(count)}</text>`;
    });
    return chartSvg(size, 8 + shown.length * rowHeight, title, html`<g class="s1">${rows}</g>`);
  };
  return renderChartFigure({
    id,
    title,
    note,
    width: 1040,
    draw,
    table: {
      head: ["What", "Times"],
      rows: counts.slice(0, 200).map(([label, count]) => [sanitizeName(label, 120), formatNumber(count)]),
    },
  });
}
