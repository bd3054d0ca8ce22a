import { scaleLinear } from "d3-scale";
import type { ComparedMetric, ComparedRunSummary, CompareResult } from "../../harness/results/compare-schema.ts";
import { isAdjustedForMachineSpeed } from "../compare/verdict.ts";
import { describeFindings } from "../defects/history.ts";
import { listComparedDefects } from "../defects/list.ts";
import type { ReportBlock, ReportDocument, ReportSection, ReportTable, TableCell } from "../document.ts";
import { escapeAndTruncate, formatChange, formatInstant, formatNumber, formatPercent, plural } from "../format.ts";
import { areaSwatch, type ChartSize, chartSvg, renderChartFigure } from "../html/charts/figure.ts";
import { percentileSpectrum } from "../html/charts/percentiles.ts";
import { html, type Markup, truncateChartLabel } from "../html/markup.ts";
import {
  baseAndHeadLabels,
  describeComparisonSetup,
  describeDetectableSlowdowns,
  formatBaseOrHeadValue,
  formatChangeWithInterval,
  formatMetricValue,
  formatPValue,
  metricsToShow,
  metricTones,
  shortMetricNames,
  thresholdFlags,
  uncertaintyLabel,
} from "../summary/compare.ts";
import { lockColumnHeading } from "../summary/lock-figures.ts";
import { listSweepSeries } from "../summary/sweep.ts";
import { BASE_AND_HEAD_CHART_STYLES, lockComparisonCharts } from "./compare-cards.ts";
import { comparisonChangeTable, describeComparisonCaveats, summariseComparison } from "./compare-summary.ts";
import { sweepChartSection } from "./sweep.ts";

/** The report of `harness compare`: the headline figures of base and head, the changes (worst first), and then the details. */
export function buildCompareReport(result: CompareResult): ReportDocument {
  const { base, head, calibration = [] } = result;
  return {
    kind: "comparison",
    about: baseAndHeadLabels(result)
      .map((side, index) => `${BASE_AND_HEAD_CHART_STYLES[index]!.label}: ${side}`)
      .join(" · "),
    setting: describeComparisonSetup(result),
    evidence: [
      ...describeComparisonCaveats(result),
      ...lockComparisonCharts(result),
      ...comparisonChangeTable(result),
      ...describeDetectableSlowdowns(result),
      ...(result.leftOut ?? []),
    ],
    terminalSummary: summariseComparison(result),
    sections: [
      {
        id: "noise",
        title: "Machine noise",
        lead: "Both sides ran the same code, so every difference is noise.",
        blocks: calibration.length === 0 ? [] : noise(result),
      },
      {
        id: "failures",
        title: "Failures",
        blocks: [{ defects: listComparedDefects(result) }, ...findingsOf(base), ...findingsOf(head)],
      },
      {
        id: "metrics",
        title: "Metrics",
        blocks: metrics(result),
      },
      ...bothSweeps(result),
      {
        id: "spectra",
        title: "Latency by percentile",
        lead: "Both runs, all rounds together.",
        blocks: [{ picture: () => spectra(result) }],
      },
      {
        id: "rounds",
        title: "Round by round",
        lead: hasPairs(result)
          ? "Each line connects a base round and a head round that ran the same jobs."
          : "The rounds of both runs, which were measured at different times.",
        blocks: [{ picture: () => rounds(result) }],
      },
      { id: "sides", title: "Both runs", notInTerminal: result.comparable, blocks: sides(result) },
    ],
  };
}

/** Plots the base and head sweeps together, with one line per lock and run. */
function bothSweeps(result: CompareResult): ReportSection[] {
  if (!result.sweeps) return [];
  const locks = [result.sweeps.base, result.sweeps.head].flatMap((sweep, side) =>
    listSweepSeries(sweep)
      .filter(([first]) => first?.role === "lock")
      .map((points) => ({
        points,
        label: `${BASE_AND_HEAD_CHART_STYLES[side]!.label}: ${lockColumnHeading(points[0]!)}`,
      })),
  );
  return [sweepChartSection(result.sweeps.base.of, locks)];
}

const hasPairs = ({ paired, simulated }: CompareResult): boolean => paired || simulated === true;

/** The result of a calibration: the noise of each metric, and the thresholds to use. */
function noise(result: CompareResult): ReportBlock[] {
  const { calibration = [] } = result;
  const flags = thresholdFlags(result);
  const rows = calibration.map(({ name, noise: reaches, threshold }) => [
    escapeAndTruncate(name, 100),
    `±${formatPercent(reaches)}`,
    `±${formatPercent(threshold)}`,
  ]);
  return [
    { table: { head: ["Metric", "Noise", "Suggested threshold"], align: "lrr", rows } },
    ...(flags.length === 0
      ? ["The default thresholds are sufficient on this machine."]
      : ["Suggested thresholds for this machine:", { code: flags.join(" ") }]),
  ];
}

function findingsOf({ label, findings }: ComparedRunSummary): ReportBlock[] {
  const defects = describeFindings(findings);
  const details = `All findings of ${escapeAndTruncate(label, 80)} (${defects.length})`;
  return defects.length === 0 ? [] : [{ details, blocks: [{ defects }] }];
}

function metrics(result: CompareResult): ReportBlock[] {
  const { metrics: all, rounds, simulated } = result;
  const paired = hasPairs(result);
  const shown = metricsToShow(all);
  const others = all.filter((metric) => !shown.includes(metric));
  const judged = all.filter(({ gated, pAdjusted }) => gated && pAdjusted !== null).length;
  const method = [
    paired
      ? "Paired: each head round is compared with a base round that ran the same jobs (exact signed-rank test, Hodges-Lehmann interval)."
      : all.some(isAdjustedForMachineSpeed)
        ? "Not paired: the base's timings are adjusted to the head's machine, using the PING round trips that both runs recorded."
        : "Not paired (exact rank-sum test). A slowdown may be caused by the machine, so it fails the comparison only if it is very large, or with --gate-unpaired.",
    ...(simulated
      ? [
          "Virtual time: if there are too few pairs of rounds for a significance test, the verdict uses the confidence interval. Below six pairs, it uses the minimum and maximum.",
        ]
      : []),
    ...(judged > 0 && !simulated && !all.some(isAdjustedForMachineSpeed)
      ? [
          `p-values are Holm-adjusted over ${plural(judged, "metric")}. Detecting a change requires ${rounds.needed} ${paired ? "pairs" : "rounds per side"}.`,
        ]
      : []),
  ];
  const plotted = shown.length > 0 ? shown : others;
  return [
    { picture: () => forestPlot("forest", "Effects and thresholds", plotted, uncertaintyLabel(result)) },
    ...(shown.length > 0
      ? [{ details: "Thresholds and p-values", blocks: [{ table: metricTable(shown, result) }, { list: method }] }]
      : []),
    ...(others.length > 0
      ? [{ details: `Not tested (${others.length})`, blocks: [{ table: metricTable(others, result) }] }]
      : []),
  ];
}

const metricTable = (metrics: readonly ComparedMetric[], result: CompareResult): ReportTable => ({
  head: [
    "Metric",
    ...BASE_AND_HEAD_CHART_STYLES.map(({ label }) => label),
    `Effect (${uncertaintyLabel(result)})`,
    "Threshold",
    "p",
    "Verdict",
    "Note",
  ],
  align: "lrrrrrlt",
  rows: metrics.map((metric) => [
    escapeAndTruncate(metric.name, 100),
    formatBaseOrHeadValue(metric, "base"),
    formatBaseOrHeadValue(metric, "head"),
    formatChangeWithInterval(metric),
    `±${formatPercent(metric.threshold)}`,
    formatPValue(metric),
    { text: metric.verdict, tone: metricTones[metric.verdict] },
    escapeAndTruncate(metric.note ?? "", 120),
  ]),
});

function spectra(result: CompareResult) {
  const charts = result.spectra.slice(0, 8).map((spectrum, index) =>
    percentileSpectrum(
      { id: `spectrum-${index}`, title: escapeAndTruncate(spectrum.name, 80), width: 500 },
      BASE_AND_HEAD_CHART_STYLES.map(({ side, label, series }) => ({ label, series, latency: spectrum[side] })),
    ),
  );
  return charts.length === 0 ? html`` : html`<div class="pair">${charts}</div>`;
}

function rounds(result: CompareResult) {
  const shown = metricsToShow(result.metrics);
  return roundPairs(shown.length > 0 ? shown : result.metrics, hasPairs(result));
}

/** Describes the base and head runs side by side, and lists their differences. */
function sides(result: CompareResult): ReportBlock[] {
  const both = [result.base, result.head];
  const row = (what: string, of: (side: ComparedRunSummary) => TableCell): TableCell[] => [what, ...both.map(of)];
  const names = baseAndHeadLabels(result);
  const rows = [
    ["Name", ...names],
    row("Verdict", ({ status }) => ({
      text: status,
      tone: status === "passed" ? "good" : status === "failed" ? "bad" : "plain",
    })),
    row("Why", ({ statusReason }) => escapeAndTruncate(statusReason, 400)),
    row(
      "Run",
      ({ id, startedAt }) => `${escapeAndTruncate(id, 60)}, ${formatInstant(escapeAndTruncate(startedAt, 60))}`,
    ),
    row("Holdfast", ({ tool: { version, commit } }) =>
      [version, commit?.slice(0, 12)]
        .map((one = "") => escapeAndTruncate(one, 40))
        .join(" ")
        .trim(),
    ),
    row("Machine", ({ environment: { cpu, cores } }) => `${escapeAndTruncate(cpu, 60)}, ${plural(cores, "core")}`),
    ...result.differences.map(({ what, base, head, blocking }): TableCell[] => [
      blocking ? { text: `${escapeAndTruncate(what, 60)}: not comparable`, tone: "bad" } : escapeAndTruncate(what, 60),
      escapeAndTruncate(base, 300),
      escapeAndTruncate(head, 300),
    ]),
  ];
  return [
    { table: { head: ["", ...BASE_AND_HEAD_CHART_STYLES.map(({ label }) => label)], align: "ltt", rows } },
    { details: "Rerun either side", blocks: both.map(({ replay }) => ({ code: replay })) },
  ];
}

const maxEffects = 40;

/**
 * Draws each metric's change from base to head with its interval, one metric in each row. Right is always worse. The band around
 * zero is the threshold.
 */
export function forestPlot(id: string, title: string, metrics: readonly ComparedMetric[], spread = "95% CI"): Markup {
  const shown = metrics.filter(({ effect }) => effect !== null).slice(0, maxEffects);
  if (shown.length === 0) return html``;
  return renderChartFigure({
    id,
    title,
    note: `Dot: the change. Line: its spread (${spread}). Band: the threshold. Further right is worse.`,
    draw: (size) => drawForest(size, title, shown),
  });
}

function drawForest(size: ChartSize, title: string, metrics: readonly ComparedMetric[]): Markup {
  const rowHeight = size.compact ? 44 : 28;
  const left = size.compact ? 8 : 340;
  const right = size.width - (size.compact ? 8 : 190);
  const bottom = 10 + metrics.length * rowHeight;
  const harm = (metric: ComparedMetric, ratio: number) => (metric.better === "lower" ? 1 : -1) * Math.log1p(ratio);
  const values = metrics.flatMap((metric) =>
    [metric.effect, metric.lo, metric.hi, metric.threshold].flatMap((ratio) =>
      ratio === null ? [] : [Math.abs(harm(metric, ratio))],
    ),
  );
  // Cap the log scale at a factor of 10,000, because a rate of zero would make it infinite.
  const reach = Math.min(Math.max(...values, 0.02) * 1.15, Math.log(10_000));
  const scale = scaleLinear().domain([-reach, reach]).range([left, right]).clamp(true);
  const ticks = percentTicks(reach, scale);
  const names = shortMetricNames(metrics);
  const rows = metrics.map((metric, index) => {
    const shown = names[index] ?? metric.name;
    const y = 10 + index * rowHeight + rowHeight / 2 + (size.compact ? 9 : 0);
    const band = Math.log1p(metric.threshold);
    const tone = metric.gated ? metric.verdict : "ungated";
    const interval =
      metric.lo === null || metric.hi === null
        ? html`<path class="interval open" d="M${left} ${y}H${right}"/>`
        : html`<path class="interval" d="M${scale(harm(metric, metric.lo))} ${y}H${scale(harm(metric, metric.hi))}M${scale(harm(metric, metric.lo))} ${y - 5}v10M${scale(harm(metric, metric.hi))} ${y - 5}v10"/>`;
    const label = size.compact
      ? html`<text class="label" x="8" y="${y - 14}">${truncateChartLabel(shown, 34)}</text>`
      : html`<text class="label strong" x="${left - 12}" y="${y + 4}" text-anchor="end">${truncateChartLabel(shown, 40)}</text><text class="label" x="${right + 12}" y="${y + 4}">${metric.effect === null ? "" : formatChange(metric.effect)} ${metric.verdict}</text>`;
    return html`<g class="m-${tone}"><rect class="threshold" x="${scale(-band)}" y="${y - 11}" width="${scale(band) - scale(-band)}" height="22"/>${interval}<circle class="effect-dot" cx="${scale(harm(metric, metric.effect ?? 0))}" cy="${y}" r="5"><title>${metric.name}: ${formatChangeWithInterval(metric)}, ${metric.verdict}</title></circle>${label}</g>`;
  });
  const axis = ticks.map(
    ({ harm: at, label }) =>
      html`<line class="grid" x1="${scale(at)}" x2="${scale(at)}" y1="4" y2="${bottom}"/><text class="tick" x="${scale(at)}" y="${bottom + 18}" text-anchor="${anchorAt(scale(at), size.width)}">${label}</text>`,
  );
  const zero = html`<line class="axis" x1="${scale(0)}" x2="${scale(0)}" y1="4" y2="${bottom}"/>`;
  return chartSvg(size, bottom + 26, title, html`${axis}${zero}${rows}`);
}

/** Chooses a label's SVG text anchor, so that a label near the edge stays inside the chart. */
function anchorAt(x: number, width: number): string {
  if (x < 24) return "start";
  return x > width - 24 ? "end" : "middle";
}

const worse = [0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 4, 9, 29, 99, 999];
const better = [0.01, 0.02, 0.05, 0.1, 0.2, 0.33, 0.5, 0.75, 0.9, 0.99];
const ticksApartPx = 52;

/** Ticks at round percentages on both sides of zero. If labels would overlap, the outer tick stays. */
function percentTicks(reach: number, scale: (harm: number) => number): { harm: number; label: string }[] {
  const candidates = [
    { harm: 0, label: "0" },
    ...worse.toReversed().map((share) => ({
      harm: Math.log1p(share),
      label: share >= 9 ? `${formatNumber(share + 1)} times` : `+${formatNumber(share * 100)}%`,
    })),
    ...better.toReversed().map((share) => ({ harm: Math.log1p(-share), label: `−${Math.round(share * 100)}%` })),
  ];
  const ticks: typeof candidates = [];
  for (const one of candidates) {
    const free = ticks.every((tick) => Math.abs(scale(tick.harm) - scale(one.harm)) >= ticksApartPx);
    if (Math.abs(one.harm) <= reach && free) ticks.push(one);
  }
  return ticks;
}

const maxMetrics = 12;
const maxRounds = 60;

/**
 * Plots each metric's value in every base and head round. Paired rounds are joined by a line, and unpaired ones form two columns of
 * dots.
 */
function roundPairs(metrics: readonly ComparedMetric[], paired: boolean): Markup {
  const shown = metrics
    .filter(({ baseRounds, headRounds }) => baseRounds.length > 1 && headRounds.length > 1)
    .slice(0, maxMetrics);
  const names = shortMetricNames(shown);
  const charts = shown.map((metric, index) =>
    renderChartFigure({
      id: `rounds-${index}`,
      title: truncateChartLabel(names[index] ?? metric.name, 80),
      width: 320,
      legend: BASE_AND_HEAD_CHART_STYLES.map(({ label, series }) => ({ label, swatch: areaSwatch(`bar ${series}`) })),
      draw: (size) => drawRounds(size, metric, paired),
      table: {
        head: [paired ? "Pair" : "Round", ...BASE_AND_HEAD_CHART_STYLES.map(({ label }) => label)],
        rows: Array.from(
          { length: Math.min(maxRounds, Math.max(metric.baseRounds.length, metric.headRounds.length)) },
          (_, round) => [
            String(round + 1),
            formatMetricValue(metric, metric.baseRounds[round] ?? null),
            formatMetricValue(metric, metric.headRounds[round] ?? null),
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
      (tick, index, ticks) =>
        index === 0 || formatMetricValue(metric, tick) !== formatMetricValue(metric, ticks[index - 1]!),
    )
    .map(
      (tick) =>
        html`<line class="grid" x1="${left}" x2="${right}" y1="${y(tick)}" y2="${y(tick)}"/><text class="tick" x="${left - 6}" y="${y(tick) + 4}" text-anchor="end">${formatMetricValue(metric, tick)}</text>`,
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
