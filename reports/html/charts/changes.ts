// Draws how far each figure of a comparison moved, in units of its own threshold. A linear or logarithmic axis would
// let one hundredfold change squeeze every other dot and threshold into a few pixels.
import { scaleLinear } from "d3-scale";
import { type FigureRow, formatRatio, formatThreshold } from "../../summary/compare-rows.ts";
import { html, type Markup, truncateChartLabel } from "../markup.ts";
import { type ChartSize, chartSvg, renderChartFigure } from "./figure.ts";

const MAX_ROWS = 40;
/** The axis ends at this many thresholds from no change. A figure beyond that is drawn as an arrow. */
const REACH = 2.5;
/** A count, such as round trips or duplicates, has no ratio to a threshold. Its verdict decides where it is drawn. */
const PLACE_OF_COUNT = { worse: 2 * REACH, unclear: 1, same: 0, better: -2 * REACH } as const;

export function changeChart(rows: readonly FigureRow[]): Markup {
  const shown = rows.filter(({ ratio, word }) => ratio !== undefined || (word && word !== "same")).slice(0, MAX_ROWS);
  if (shown.length === 0) return html``;
  const title = "Changes and thresholds";
  return renderChartFigure({
    id: "changes",
    title,
    note: "Dot: the change. Line: the changes that the measurements allow. Band: the threshold. Arrow: far beyond it.",
    draw: (size) => draw(size, title, shown),
  });
}

function draw(size: ChartSize, title: string, rows: readonly FigureRow[]): Markup {
  const rowHeight = size.compact ? 46 : 28;
  const [left, right] = size.compact ? [12, size.width - 12] : [300, size.width - 230];
  const bottom = 6 + rows.length * rowHeight;
  const x = scaleLinear([-REACH, REACH], [left, right]).clamp(true);
  const drawn = rows.map(({ name, base, head, word, ratio, metric }, index) => {
    const y = 6 + index * rowHeight + rowHeight / 2 + (size.compact ? 9 : 0);
    const placeOf = (factor: number): number =>
      ((metric.better === "lower" ? 1 : -1) * Math.log(factor)) / Math.log1p(metric.threshold);
    const place = ratio === undefined ? PLACE_OF_COUNT[word ?? "same"] : placeOf(ratio);
    const change = ratio === undefined ? `${base} → ${head}` : formatRatio(ratio);
    const allowed = ratio === undefined ? "" : ` (allowed: ${formatThreshold(metric)})`;
    const { lo, hi } = metric;
    const interval =
      ratio !== undefined &&
      lo !== null &&
      hi !== null &&
      html`<path class="interval" d="M${x(placeOf(1 + lo))} ${y}H${x(placeOf(1 + hi))}"/>`;
    const mark =
      Math.abs(place) > REACH
        ? html`<path class="effect-dot" d="M${x(place)} ${y - 7}l${10 * Math.sign(place)} 7l${-10 * Math.sign(place)} 7z"/>`
        : html`<circle class="effect-dot" cx="${x(place)}" cy="${y}" r="5"/>`;
    const labels = size.compact
      ? html`<text class="label strong halo" x="0" y="${y - 15}">${truncateChartLabel(name, Math.min(32, 44 - change.length))}</text><text class="label halo" x="${size.width}" y="${y - 15}" text-anchor="end">${word}, ${change}</text>`
      : html`<text class="label strong" x="${left - 16}" y="${y + 4}" text-anchor="end">${truncateChartLabel(name, 40)}</text><text class="label" x="${right + 16}" y="${y + 4}">${word}, ${change}${allowed}</text>`;
    return html`<g class="m-${word}"><rect class="threshold" x="${x(-1)}" y="${y - 10}" width="${x(1) - x(-1)}" height="20"/>${interval}${mark}${labels}</g>`;
  });
  const ticks = (
    [
      [-2, "better"],
      [0, "no change"],
      [1, "threshold"],
      [2, "worse"],
    ] as const
  ).map(
    ([place, label]) =>
      html`<text class="tick" x="${x(place)}" y="${bottom + 18}" text-anchor="middle">${label}</text>`,
  );
  const zero = html`<line class="axis" x1="${x(0)}" x2="${x(0)}" y1="4" y2="${bottom}"/>`;
  return chartSvg(size, bottom + 26, title, html`${zero}${ticks}${drawn}`);
}
