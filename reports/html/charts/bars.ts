import { scaleLinear } from "d3-scale";
import type { Benchmark } from "../../../harness/results/bench-schema.ts";
import type { ArmResult } from "../../../harness/results/lock-schema.ts";
import { formatFigure, formatNumber, formatShare } from "../../format.ts";
import { clip, html, type Markup, name } from "../markup.ts";
import { drawing, figure, type Size } from "./figure.ts";
import type { TimedArm } from "./over-time.ts";

/** Which share of the jobs ran twice without the lock, and with it. Each bar has the range of its rounds. */
export function duplicateBars(timed: readonly TimedArm<ArmResult>[]): Markup {
  const arms = timed.filter(({ arm }) => arm.jobs.offered > 0);
  if (arms.length < 2 || arms[0]?.arm.role !== "control") return html``;
  const most = Math.max(0.01, ...arms.map(({ arm }) => rangeOfRounds(arm)[1]));
  const bottom = arms.length * rowHeight;
  const { at, ticks } = axisUpTo(most, bottom, formatShare);
  const rows = arms.map(({ arm: whole, series }, index) => {
    const { name: arm, role, jobs } = whole;
    const y = index * rowHeight;
    const [low, high] = rangeOfRounds(whole);
    const who = role === "control" ? "Without the lock" : `With ${name(arm, 30)}`;
    return html`<text class="label strong halo" x="0" y="${y + 13}">${who}<tspan class="label" dx="8">${formatNumber(jobs.duplicated)} of ${formatNumber(jobs.offered)} jobs ran twice</tspan></text><rect class="bar ${series}" y="${y + 19}" width="${at(jobs.duplicateRate)}" height="12"/><line class="interval-line" x1="${at(low)}" x2="${at(high)}" y1="${y + 25}" y2="${y + 25}"/>`;
  });
  return html`<figure class="bars"><svg height="${bottom + 20}" role="img" aria-label="Jobs that ran twice, without and with the lock">${ticks}${rows}</svg><p class="small quiet">The thin lines go from the lowest round to the highest.</p></figure>`;
}

/** A long run keeps only some of its rounds, so the rate of the whole run may lie outside of them. */
function rangeOfRounds(arm: ArmResult): [low: number, high: number] {
  const rates = [arm, ...arm.rounds].map(({ jobs }) => jobs.duplicateRate);
  return [Math.min(...rates), Math.max(...rates)];
}

/** A horizontal axis from zero, with grid lines. `at` gives the place of a value as a percentage of the width. */
function axisUpTo(most: number, bottom: number, label: (value: number) => string) {
  const scale = scaleLinear().domain([0, most]).nice(4);
  const [, end = most] = scale.domain();
  const at = (value: number) => `${Math.round(10_000 * Math.min(1, value / end)) / 100}%`;
  const ticks = scale.ticks(4).map((value) => {
    const anchor = value === 0 ? "start" : value >= end * 0.97 ? "end" : "middle";
    return html`<line class="grid" x1="${at(value)}" x2="${at(value)}" y1="0" y2="${bottom}"/><text class="tick" x="${at(value)}" y="${bottom + 15}" text-anchor="${anchor}">${label(value)}</text>`;
  });
  return { at, ticks };
}

const maxRows = 60;
const rowHeight = 40;

/** Plots the benchmarks with the same unit and direction, the best first. Each has the range of its rounds. */
export function benchmarkDots(benchmarks: readonly Benchmark[]): Markup {
  const [first] = benchmarks;
  const alike = benchmarks
    .filter(({ unit, better }) => unit === first?.unit && better === first?.better)
    .toSorted((a, b) => (first?.better === "lower" ? a.p50 - b.p50 : b.p50 - a.p50))
    .slice(0, maxRows);
  if (first === undefined || alike.length < 2) return html``;
  return dotsWithRanges({
    title: `P50 in ${name(first.unit)}, ${first.better} is better`,
    label: `P50 of ${name(first.group)}`,
    note: "Dot: the middle of all rounds. Line: from the lowest round to the highest.",
    format: (value) => formatFigure(value, first.unit),
    formatTick: (value) => (value === 0 ? `0 ${name(first.unit, 20)}` : formatNumber(value, 3)),
    rows: alike.map(({ name, p50, range }) => ({ name, value: p50, range: range ?? undefined })),
  });
}

interface Dots {
  title: string;
  /** For screen readers. Default: the title. */
  label?: string;
  note: string;
  format(value: number): string;
  formatTick?(value: number): string;
  rows: readonly { name: string; value: number; range: readonly [number, number] | undefined }[];
}

/** A row for each value, with a line for its range. */
export function dotsWithRanges({ title, label = title, note, format, formatTick = format, rows }: Dots): Markup {
  // One disturbed round must not press all other dots together. So a line that reaches further than this is cut off
  // at the edge.
  const widest = Math.max(...rows.map(({ value, range }) => Math.max(value, range?.[1] ?? 0)));
  const most = Math.min(widest, 1.6 * Math.max(...rows.map(({ value }) => value)));
  const bottom = rows.length * rowHeight;
  const { at, ticks } = axisUpTo(most > 0 ? most : 1, bottom, formatTick);
  const drawn = rows.map(({ name, value, range: [low, high] = [value, value] }, index) => {
    const y = index * rowHeight;
    return html`<text class="label strong halo" x="0" y="${y + 14}">${clip(name, 40)}<tspan class="label" dx="8">${format(value)}</tspan></text><line class="interval-line" x1="${at(low)}" x2="${at(high)}" y1="${y + 27}" y2="${y + 27}"/><circle class="dot" cx="${at(value)}" cy="${y + 27}" r="5"/>`;
  });
  return html`<figure class="bars"><figcaption>${title}<small>${note}</small></figcaption><svg height="${bottom + 20}" role="img" aria-label="${label}">${ticks}<g class="s1">${drawn}</g></svg></figure>`;
}

/** Counts by name as bars. A zero is shown, too. */
export function countBars(
  id: string,
  title: string,
  note: string,
  counts: readonly (readonly [string, number])[],
): Markup {
  const shown = counts.slice(0, 40);
  const highest = Math.max(1, ...shown.map(([, count]) => count));
  const draw = (size: Size) => {
    const labelWidth = size.compact ? 4 : 380;
    const rowHeight = size.compact ? 38 : 20;
    const rows = shown.map(([label, count], index) => {
      const y = 4 + index * rowHeight + (size.compact ? 17 : 0);
      const width = (count / highest) * (size.width - labelWidth - 74);
      const bar =
        count > 0
          ? html`<rect class="bar" x="${labelWidth}" y="${y + 3}" width="${Math.max(1, width)}" height="13" rx="2"/>`
          : "";
      return html`${size.compact ? html`<text class="label" x="4" y="${y - 2}">${clip(label, 48)}</text>` : html`<text class="label" x="${labelWidth - 8}" y="${y + 14}" text-anchor="end">${clip(label, 58)}</text>`}${bar}<text class="label${count === 0 ? " never" : " strong"}" x="${labelWidth + Math.max(0, width) + 6}" y="${y + 14}">${count === 0 ? "never" : formatNumber(count)}</text>`;
    });
    return drawing(size, 8 + shown.length * rowHeight, title, html`<g class="s1">${rows}</g>`);
  };
  return figure({
    id,
    title,
    note,
    width: 1040,
    draw,
    table: {
      head: ["What", "Times"],
      rows: counts.slice(0, 200).map(([label, count]) => [name(label, 120), formatNumber(count)]),
    },
  });
}
