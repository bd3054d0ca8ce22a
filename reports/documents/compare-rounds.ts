import { scaleLinear } from "d3-scale";
import type { ComparedMetric } from "../../harness/results/compare-schema.ts";
import { areaSwatch, type ChartSize, chartSvg, renderChartFigure } from "../html/charts/figure.ts";
import { html, type Markup, truncateChartLabel } from "../html/markup.ts";
import { type FigureRow, formatFigure } from "../summary/compare-rows.ts";
import { BASE_AND_HEAD_CHART_STYLES } from "./compare-cards.ts";

const maxMetrics = 12;
const maxRounds = 60;

/**
 * Plots each metric's value in every base and head round. Paired rounds are joined by a line, and unpaired ones form
 * two columns of dots.
 */
export function roundPairCharts(rows: readonly FigureRow[], paired: boolean): Markup {
  const shown = rows
    .filter(({ metric: { baseRounds, headRounds } }) => baseRounds.length > 1 && headRounds.length > 1)
    .slice(0, maxMetrics);
  const charts = shown.map(({ name, metric }, index) =>
    renderChartFigure({
      id: `rounds-${index}`,
      title: truncateChartLabel(name, 80),
      width: 320,
      legend: BASE_AND_HEAD_CHART_STYLES.map(({ label, series }) => ({ label, swatch: areaSwatch(`bar ${series}`) })),
      draw: (size) => drawRounds(size, metric, paired),
      table: {
        head: [paired ? "Pair" : "Round", ...BASE_AND_HEAD_CHART_STYLES.map(({ label }) => label)],
        rows: Array.from(
          { length: Math.min(maxRounds, Math.max(metric.baseRounds.length, metric.headRounds.length)) },
          (_, round) => [
            String(round + 1),
            formatFigure(metric, metric.baseRounds[round] ?? null),
            formatFigure(metric, metric.headRounds[round] ?? null),
          ],
        ),
      },
    }),
  );
  return charts.length === 0 ? html`` : html`<div class="triple">${charts}</div>`;
}

function drawRounds(size: ChartSize, metric: ComparedMetric, paired: boolean): Markup {
  const height = 150;
  const [left, right, top, bottom] = [88, size.width - 12, 12, height - 22];
  const [base, head] = [metric.baseRounds.slice(0, maxRounds), metric.headRounds.slice(0, maxRounds)];
  const all = [...base, ...head];
  const [low, high] = [Math.min(...all), Math.max(...all)];
  // Pad the axis to span at least 20% of the highest value. Otherwise neighbouring ticks would round to the same label.
  const margin = Math.max(0, 0.2 * high - (high - low)) / 2;
  const y = scaleLinear()
    .domain([Math.max(0, low - margin), high + margin || 1])
    .nice(3)
    .range([bottom, top]);
  const ticks = y
    .ticks(3)
    .filter(
      (tick, index, ticks) => index === 0 || formatFigure(metric, tick) !== formatFigure(metric, ticks[index - 1]!),
    )
    .map(
      (tick) =>
        html`<line class="grid" x1="${left}" x2="${right}" y1="${y(tick)}" y2="${y(tick)}"/><text class="tick" x="${left - 6}" y="${y(tick) + 4}" text-anchor="end">${formatFigure(metric, tick)}</text>`,
    );
  const columns = Math.max(base.length, head.length);
  const x = (round: number) => left + 8 + ((right - left - 16) * (round + 0.5)) / columns;
  const shift = paired ? 0 : Math.min(5, (right - left) / columns / 4);
  const links =
    paired &&
    base.map(
      (value, round) =>
        head[round] !== undefined &&
        html`<line class="pair-link" x1="${x(round)}" x2="${x(round)}" y1="${y(value)}" y2="${y(head[round] ?? value)}"/>`,
    );
  const dots = html`<g class="s-control">${base.map((value, round) => html`<circle class="ring" cx="${x(round) - shift}" cy="${y(value)}" r="3.5"/>`)}</g><g class="s1">${head.map((value, round) => html`<circle class="dot" cx="${x(round) + shift}" cy="${y(value)}" r="3.5"/>`)}</g>`;
  return chartSvg(
    size,
    height,
    `${truncateChartLabel(metric.name, 80)}, by round`,
    html`${ticks}${links}${dots}<text class="label" x="${(left + right) / 2}" y="${height - 4}" text-anchor="middle">${paired ? "pair of rounds" : metric.metric === "fullLoad" ? "slice" : "round"}</text>`,
  );
}
