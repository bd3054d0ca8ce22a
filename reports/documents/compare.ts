import type { ComparedRunSummary, CompareResult, FigureEvidence } from "../../harness/results/compare-schema.ts";
import { SIGNIFICANCE_LEVEL } from "../compare/judge.ts";
import { EVIDENCE_TEXTS } from "../compare/rules.ts";
import { describeFindings } from "../defects/history.ts";
import { listComparedDefects } from "../defects/list.ts";
import {
  type ReportBlock,
  type ReportDocument,
  type ReportSection,
  type ReportTable,
  repeatColumn,
  type TableCell,
} from "../document.ts";
import { escapeAndTruncate, formatChangeRange, formatInstant, formatPercent, plural } from "../format.ts";
import { changeChart } from "../html/charts/changes.ts";
import { percentileSpectrum } from "../html/charts/percentiles.ts";
import { html } from "../html/markup.ts";
import { baseAndHeadLabels, describeComparisonSetup, formatPValue, thresholdFlags } from "../summary/compare.ts";
import { describeThreshold, type FigureRow, isFigureRow, listComparisonRows } from "../summary/compare-rows.ts";
import { lockColumnHeading } from "../summary/lock-figures.ts";
import { listSweepSeries } from "../summary/sweep.ts";
import { BASE_AND_HEAD_CHART_STYLES, lockComparisonCharts } from "./compare-cards.ts";
import { roundPairCharts } from "./compare-rounds.ts";
import {
  comparisonChangeTable,
  listComparisonNotes,
  summariseComparison,
  valueCells,
  valueHeadings,
  wordCell,
} from "./compare-summary.ts";
import { trendSection } from "./compare-trend.ts";
import { sweepChartSection } from "./sweep.ts";

/** The report of `harness compare`: the rows that decide, worst first, and then the evidence for them. */
export function buildCompareReport(result: CompareResult): ReportDocument {
  const { base, head, trend, calibration = [] } = result;
  const figures = listComparisonRows(result).filter(isFigureRow);
  const deciding = figures.filter(({ word }) => word);
  const defects = listComparedDefects(result);
  return {
    kind: trend ? "trend" : "comparison",
    ...(!trend && { about: baseAndHeadLabels(result).join(" → ") }),
    setting: describeComparisonSetup(result),
    evidence: [...comparisonChangeTable(result), ...listComparisonNotes(result)],
    terminalSummary: summariseComparison(result),
    sections: [
      {
        id: "noise",
        title: "Machine noise",
        lead: "Both sides ran the same code, so every difference is noise.",
        blocks: calibration.length === 0 ? [] : noise(result),
      },
      { id: "failures", title: "Failures", blocks: [{ defects }, ...findingsOf(base), ...findingsOf(head)] },
      ...(trend ? [trendSection(trend, figures, isVirtual(result))] : []),
      { id: "metrics", title: "Figures", notInTerminal: true, blocks: figureBlocks(figures, result) },
      ...bothSweeps(result),
      {
        id: "spectra",
        title: "As measured",
        lead: "These charts are not corrected for the machine's speed.",
        blocks: [...lockComparisonCharts(result), { picture: () => spectra(result) }],
      },
      {
        id: "rounds",
        title: "Round by round",
        lead: hasPairs(result)
          ? "Each line connects a base round and a head round that ran the same jobs."
          : "The rounds of both runs, as measured.",
        blocks: trend ? [] : [{ picture: () => roundPairCharts(deciding, hasPairs(result)) }],
      },
      { id: "sides", title: "Both runs", notInTerminal: result.comparable, blocks: trend ? [] : sides(result) },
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
    formatPercent(threshold),
  ]);
  return [
    { table: { head: ["Metric", "Noise", "Suggested threshold"], align: ["left", "right", "right"], rows } },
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

/** The chart of the changes, and every figure with the rule that judges it. */
function figureBlocks(rows: readonly FigureRow[], result: CompareResult): ReportBlock[] {
  const judged = rows.filter(({ word }) => word);
  const others = rows.filter((row) => !judged.includes(row));
  const evidence = [...new Set(judged.flatMap(({ metric }) => metric.evidence ?? []))];
  const ofOthers: ReportTable = {
    head: ["", ...valueHeadings(result), "Why"],
    align: ["text", "right", "right", "text"],
    rows: others.map((row) => [row.name, ...valueCells(row), explainNoVerdict(row)]),
  };
  return [
    { picture: () => changeChart(judged) },
    ...(judged.length > 0
      ? [
          {
            details: `What decides each figure (${judged.length})`,
            blocks: [
              { table: ruleTable(judged, result) },
              { list: evidence.map((one) => `${one}: ${explainEvidence(one, result)}`) },
            ],
          },
        ]
      : []),
    ...(others.length > 0 ? [{ details: `Without a verdict (${others.length})`, blocks: [{ table: ofOthers }] }] : []),
  ];
}

const isVirtual = ({ base, head }: CompareResult): boolean => Boolean(base.simulated && head.simulated);

const explainEvidence = (evidence: FigureEvidence, result: CompareResult): string =>
  evidence === "round by round" && isVirtual(result)
    ? "Virtual time has no noise, so the typical round decides."
    : EVIDENCE_TEXTS[evidence];

const explainNoVerdict = ({ metric: { note, gated } }: FigureRow): string =>
  escapeAndTruncate(note ?? (gated ? "no clear change; the best-case cost decides" : ""), 120);

function ruleTable(rows: readonly FigureRow[], result: CompareResult): ReportTable {
  // No test decides in virtual time, or far beyond a threshold. There, a p-value would seem to contradict the verdict.
  const isTested = ({ metric }: FigureRow): boolean =>
    !isVirtual(result) &&
    metric.pAdjusted !== null &&
    metric.evidence === "round by round" &&
    (metric.verdict !== "regressed" || metric.pAdjusted < SIGNIFICANCE_LEVEL);
  const hasTests = rows.some(isTested);
  const hasCorrections = rows.some(({ correctedBase }) => correctedBase);
  const describeInterval = ({ lo, hi }: FigureRow["metric"]): string =>
    lo === null || hi === null || lo === hi ? "" : formatChangeRange(lo, hi);
  return {
    head: [
      "",
      "Verdict",
      ...valueHeadings(result),
      ...(hasCorrections ? [`${valueHeadings(result)[0]}, corrected`] : []),
      "Threshold",
      "Evidence",
      "Plausible change",
      ...(hasTests ? ["p"] : []),
    ],
    align: ["text", "left", ...repeatColumn("right", hasCorrections ? 3 : 2), "left", "left", "right", "right"],
    rows: rows.map((row) => [
      row.name,
      wordCell(row),
      ...valueCells(row),
      ...(hasCorrections ? [row.correctedBase ?? ""] : []),
      describeThreshold(row.metric),
      row.metric.evidence ?? "",
      describeInterval(row.metric),
      ...(hasTests ? [isTested(row) ? formatPValue(row.metric) : ""] : []),
    ]),
  };
}

function spectra(result: CompareResult) {
  const charts = result.spectra.slice(0, 8).map((spectrum, index) =>
    percentileSpectrum(
      { id: `spectrum-${index}`, title: escapeAndTruncate(spectrum.name, 80), width: 500 },
      BASE_AND_HEAD_CHART_STYLES.map(({ side, label, series }) => ({ label, series, latency: spectrum[side] })),
    ),
  );
  return charts.length === 0 ? html`` : html`<div class="pair">${charts}</div>`;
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
    row("Why", ({ statusReason }) => ({ text: escapeAndTruncate(statusReason, 400), isProse: true })),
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
    {
      table: {
        head: ["", ...BASE_AND_HEAD_CHART_STYLES.map(({ label }) => label)],
        align: ["left", "text", "text"],
        rows,
      },
    },
    { details: "Rerun either side", blocks: both.map(({ replay }) => ({ code: replay })) },
  ];
}
