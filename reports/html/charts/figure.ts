import { scaleLinear, scaleLog } from "d3-scale";
import { formatMs } from "../../format.ts";
import { type HtmlFragment, html, type Markup, validatedSvgPathData } from "../markup.ts";
import type { SeriesName } from "../style.ts";
import { drawTimelineEventShapes } from "./timeline.ts";

export interface ChartSize {
  width: number;
  /** True to draw the chart for a phone: with fewer ticks, and labels above the rows instead of beside them. */
  compact: boolean;
}

interface ChartTable {
  head: readonly string[];
  rows: readonly (readonly string[])[];
  /** For a timeline: the time of each row, in ms from the start. */
  atMs?: readonly number[];
}

export interface LegendEntry {
  label: string;
  swatch: Markup;
}

export interface ChartFigure {
  id: string;
  title: string;
  note?: string | undefined;
  legend?: readonly LegendEntry[];
  /** The width of the drawing on a desktop, in SVG units. */
  width?: number;
  draw(size: ChartSize): Markup;
  /** The chart's data, shown as a collapsible table. */
  table?: ChartTable;
}

/** A chart drawn twice, for desktop and phone, with its legend and a table of its numbers. */
export function renderChartFigure({ id, title, note, legend = [], width = 1040, draw, table }: ChartFigure): Markup {
  return html`<figure${table === undefined ? "" : html` data-rows="${id}-numbers"`}><figcaption>${title}${note ? html`<small>${note}</small>` : ""}</figcaption>${legendList(legend)}
<div class="wide">${draw({ width, compact: false })}</div><div class="narrow">${draw({ width: 343, compact: true })}</div>${
    table === undefined
      ? ""
      : html`<p class="readout" aria-hidden="true"></p>
${chartDataTable(id, title, table)}`
  }</figure>`;
}

export function legendList(legend: readonly LegendEntry[]): Markup {
  if (legend.length === 0) return html``;
  return html`<ul class="legend">${legend.map(({ label, swatch }) => html`<li>${swatch}${label}</li>`)}</ul>`;
}

/** A chart's data as a collapsible table. */
export function chartDataTable(id: string, title: string, { head, rows, atMs }: ChartTable): Markup {
  return html`<details><summary>Numbers<span class="sr"> of ${title}</span></summary><div class="scroll" tabindex="0" role="region" aria-label="Numbers of ${title}"><table class="dense" id="${id}-numbers"><thead><tr>${head.map((cell, index) => html`<th scope="col"${index > 0 && html` class="num"`}>${cell}</th>`)}</tr></thead><tbody>${rows.map((row, place) => html`<tr${atMs !== undefined && html` data-ms="${atMs[place]}"`}>${row.map((cell, index) => (index === 0 ? html`<th scope="row">${cell}</th>` : html`<td class="num">${cell}</td>`))}</tr>`)}</tbody></table></div></details>`;
}

/** A chart's SVG element. `xs` gives the x position of each data row, for the hover readout. */
export function chartSvg(
  { width }: ChartSize,
  height: number,
  label: string,
  content: HtmlFragment,
  xs: readonly number[] = [],
): Markup {
  const places = xs.length === 0 ? "" : html` data-x="${validatedSvgPathData(xs.map((x) => x.toFixed(1)).join(" "))}"`;
  const cursor = xs.length === 0 ? "" : html`<line class="cursor" x1="0" x2="0" y1="8" y2="${height - 24}"/>`;
  return html`<svg viewBox="0 0 ${width} ${height}" role="img" aria-label="${label}"${places}>${content}${cursor}</svg>`;
}

export function lineSwatch(series: SeriesName): Markup {
  return html`<svg viewBox="0 0 26 12" aria-hidden="true"><path class="line ${series}" d="M1 6H25"/></svg>`;
}

export function areaSwatch(className: string, fill?: string): Markup {
  return html`<svg viewBox="0 0 26 12" aria-hidden="true"><rect class="${className}" width="26" height="12"${fill === undefined ? "" : html` fill="${fill}"`}/></svg>`;
}

export interface PlotArea {
  left: number;
  right: number;
  top: number;
  bottom: number;
}

export interface ValueScale {
  at(value: number): number;
  ticks: { value: number; label: string }[];
}

/** Latencies span from microseconds to seconds: a logarithmic scale whose ticks are whole decades, or finer where
 * they lie close together. */
export function latencyScale(valuesMs: readonly number[], { top, bottom }: PlotArea): ValueScale {
  const positive = valuesMs.filter((value) => value > 0 && Number.isFinite(value));
  const low = positive.length > 0 ? positive.reduce((a, b) => Math.min(a, b)) : 1;
  const high = positive.reduce((a, b) => Math.max(a, b), low * 2);
  const from = low / 1.3;
  const to = high * 1.3;
  const scale = scaleLog().domain([from, to]).range([bottom, top]);
  const finer = [[1], [1, 2, 5], [1, 1.5, 2, 3, 4, 5, 6, 8]].map((steps) => tickValues(from, to, steps));
  const values = finer.find((ticks) => ticks.length >= 3) ?? finer.at(-1) ?? [];
  return {
    at: (value) => scale(Math.min(to, Math.max(from, value))),
    ticks: values.map((value) => ({ value, label: shortMs(value) })),
  };
}

/** A linear scale from zero, for counts and rates. */
export function countAxisScale(highest: number, { top, bottom }: PlotArea, ticks = 4): ValueScale {
  const scale = scaleLinear()
    .domain([0, Math.max(1, highest)])
    .nice(ticks)
    .range([bottom, top]);
  const values = scale.ticks(ticks).filter((value) => Number.isInteger(value));
  return { at: scale, ticks: values.map((value) => ({ value, label: String(value) })) };
}

/** Draws a chart's horizontal grid lines, with their value labels on the left. */
export function valueAxis(scale: ValueScale, { left, right }: PlotArea): Markup[] {
  return scale.ticks.map(({ value, label }) => {
    const y = scale.at(value);
    return html`<line class="grid" x1="${left}" x2="${right}" y1="${y}" y2="${y}"/><text class="tick" x="${left - 6}" y="${y + 4}" text-anchor="end">${label}</text>`;
  });
}

/** A limit of `--assert`, in the unit of the chart that draws it. */
export interface ChartLimit {
  value: number;
  label: string;
}

/** Draws each limit as a dashed line across a chart. The scale must include the limits. */
export function limitLines(limits: readonly ChartLimit[], scale: ValueScale, { left, right }: PlotArea): Markup[] {
  return limits.map(({ value, label }) => {
    const y = scale.at(value);
    return html`<line class="limit" x1="${left}" x2="${right}" y1="${y}" y2="${y}"/><text class="label" x="${left + 4}" y="${y + 14}">${label}</text>`;
  });
}

function tickValues(from: number, to: number, steps: readonly number[]): number[] {
  const values: number[] = [];
  for (let power = Math.floor(Math.log10(from)); power <= Math.ceil(Math.log10(to)); power++) {
    for (const step of steps) {
      const value = step * 10 ** power;
      if (value >= from && value <= to) values.push(value);
    }
  }
  return values;
}

function shortMs(value: number): string {
  if (value < 0.1) return formatMs(value);
  if (value >= 1000) return `${value / 1000} s`;
  return `${Number(value.toPrecision(3))} ms`;
}

const colours = ["network", "redis", "worker", "clock"] as const;
const shapes = ["solid", "hatch", "cross", "dots"] as const;
type Colour = (typeof colours)[number];
type Shape = (typeof shapes)[number];

interface FaultStyle {
  colour: string;
  pattern: string;
}

/**
 * The CSS class and SVG fill that shade a fault's time span in a chart. An unknown style is drawn as a hatched network
 * fault.
 */
export function faultFillStyle(style: FaultStyle): { className: string; fill: string } {
  const colour = colours.find((known) => known === style.colour) ?? "network";
  const shape = shapes.find((known) => known === style.pattern) ?? "hatch";
  return { className: `f-${colour}`, fill: `url(#p-${colour}-${shape})` };
}

/** The SVG definitions that a page uses: the shapes of events, and the fill patterns of fault windows. */
export function svgDefinitionsForPage(page: string): Markup {
  const fills = colours
    .flatMap((colour) => shapes.map((shape) => ({ colour, shape })))
    .filter(({ colour, shape }) => page.includes(`#p-${colour}-${shape}`));
  return html`<svg width="0" height="0" class="skip" aria-hidden="true" focusable="false"><defs>${page.includes("#shape-") && drawTimelineEventShapes}${fills.map(({ colour, shape }) => pattern(colour, shape))}</defs></svg>`;
}

function pattern(colour: Colour, shape: Shape): Markup {
  return html`<pattern id="p-${colour}-${shape}" class="f-${colour}" patternUnits="userSpaceOnUse" width="8" height="8"${shape === "hatch" ? html` patternTransform="rotate(45)"` : ""}><rect width="8" height="8" class="pattern-ground"/>${ink(shape)}</pattern>`;
}

function ink(shape: Shape): Markup | string {
  if (shape === "hatch") return html`<path d="M0 0V8" class="pattern-ink"/>`;
  if (shape === "cross") return html`<path d="M0 0L8 8M8 0L0 8" class="pattern-ink"/>`;
  if (shape === "dots") return html`<circle cx="4" cy="4" r="1.2" class="pattern-dot"/>`;
  return "";
}
