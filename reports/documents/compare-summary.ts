// The first screen of a comparison, which the terminal, the HTML report and a pull request's summary share.

import type { CompareResult } from "../../harness/results/compare-schema.ts";
import { isBestCase } from "../compare/best-case.ts";
import { NOISY_MACHINE_NOTE } from "../compare/lock-rules.ts";
import { CROSS_MACHINE_SLOWDOWN_LIMIT } from "../compare/unreferenced.ts";
import { describeTooFewSamples, listMetrics } from "../compare/verdict.ts";
import { listComparedDefects } from "../defects/list.ts";
import type { ReportBlock, ReportTable, TableCell, TerminalSummary, TextTone } from "../document.ts";
import { escapeAndTruncate, formatNumber, lowerFigureName } from "../format.ts";
import { thresholdFlags } from "../summary/compare.ts";
import { type ComparisonRow, isFigureRow, listComparisonRows, type RowWord } from "../summary/compare-rows.ts";

/** The figures that keep their row if they are the same. The others that are the same share one sentence. */
const MAIN_FIGURES = [
  "downtime.max",
  "lostLocks",
  "duplicates",
  "lost",
  "acquire.roundTrips",
  "bestCase.p50",
  "bestCase.p99",
  "acquire.p50",
  "acquire.p99",
  "fullLoad",
  "cycles",
  "knee",
  "schedules",
  "benchmark",
];

/** Rows that are the same fill a table only up to this length. Rows that changed are always shown. */
const MAX_ROWS = 12;

/** How many figures that are the same a sentence names, before it only counts them. */
const MAX_NAMED = 24;

export function summariseComparison(result: CompareResult): TerminalSummary {
  const flags = thresholdFlags(result);
  const [defect, ...further] = result.status === "failed" ? listComparedDefects(result) : [];
  const { decisive, informative, legend } = layOutRows(result, { isBrief: defect !== undefined });
  return {
    isForEveryVerdict: true,
    figures: [],
    groups: [decisive, informative, legend, defect ? [{ defects: [defect] }] : []],
    notes: [
      ...(further.length > 0 ? [`The report explains all ${further.length + 1} new defects.`] : []),
      ...(flags.length > 0 ? [`Suggested thresholds: ${flags.join(" ")}`] : []),
      ...listComparisonNotes(result),
    ],
  };
}

/** The rows that decide, worst first, then a few figures for information, and what their terms mean. */
export const comparisonChangeTable = (result: CompareResult): ReportBlock[] =>
  Object.values(layOutRows(result, { isBrief: false })).flat();

/** @param isBrief true to show only the rows that are not the same, which leaves room for a defect */
function layOutRows(
  result: CompareResult,
  { isBrief }: { isBrief: boolean },
): Record<"decisive" | "informative" | "legend", ReportBlock[]> {
  const all = listComparisonRows(result);
  // After a failure, a figure that is merely noisy decides nothing.
  const isMoot = ({ word, metric }: ComparisonRow): boolean =>
    result.status === "failed" && word === "unclear" && metric !== undefined && !metric.looksWorse;
  const changed = all.filter((row) => row.word && row.word !== "same" && !isMoot(row));
  const place = ({ metric }: ComparisonRow): number => (metric ? MAIN_FIGURES.indexOf(metric.metric) : 0);
  const main = isBrief ? [] : all.filter((row) => place(row) >= 0).toSorted((a, b) => place(a) - place(b));
  const same = main.filter(({ word }) => word === "same").slice(0, Math.max(0, MAX_ROWS - changed.length));
  const informative = main
    .filter(({ word, metric }) => !word && metric?.base != null && metric.head !== null && !metric.step)
    .slice(0, MAX_ROWS / 2);
  const deciding = [...changed, ...same];
  const unlisted = isBrief ? [] : all.filter((row) => row.word === "same" && !same.includes(row));
  // A family of figures is not the same if one of them is unclear, even if that one has no row here.
  const notSame = all.filter(({ word }) => word && word !== "same");
  const ofDeciding: ReportTable = {
    head: ["", ...valueHeadings(result), "Verdict", deciding.some(({ change }) => change) ? "Change" : ""],
    align: ["text", "right", "right", "left", "left"],
    rows: deciding.map((row) => [row.name, ...valueCells(row), wordCell(row), changeCell(row)]),
  };
  const ofInformative: ReportTable = {
    head: ["Noisy, so only for information", ...valueHeadings(result)],
    align: ["text", "right", "right"],
    rows: informative.map((row) => [row.name, ...valueCells(row)]),
  };
  const asBlocks = (table: ReportTable): ReportBlock[] => (table.rows.length > 0 ? [{ table }] : []);
  return {
    decisive: [...asBlocks(ofDeciding), ...describeSame(unlisted, notSame)],
    informative: asBlocks(ofInformative),
    legend: explainRows([...deciding, ...informative], result),
  };
}

export const valueHeadings = ({ trend }: CompareResult): string[] => (trend ? ["Earlier", "Newest"] : ["Base", "Head"]);

export const valueCells = ({ base, head }: ComparisonRow): string[] => [base, head];

const changeCell = ({ change, correctedBase }: ComparisonRow): string =>
  correctedBase ? change.replace(/(?= \(allowed)|$/, "*") : change;

const WORD_TONES: Readonly<Record<RowWord, TextTone>> = {
  worse: "bad",
  unclear: "strong",
  better: "good",
  same: "plain",
};

export const wordCell = ({ word }: ComparisonRow): TableCell => (word ? { text: word, tone: WORD_TONES[word] } : "");

function describeSame(rows: readonly ComparisonRow[], changed: readonly ComparisonRow[]): string[] {
  if (rows.length === 0) return [];
  const isLong = rows.length > MAX_NAMED || rows.some(({ failure }) => failure);
  return [
    isLong
      ? `Also the same: ${formatNumber(rows.length)} more rows, which the report lists.`
      : `Also the same: ${summariseNames(rows, changed)}.`,
  ];
}

/** Figures that share a word in the sentence on what is the same, by the pattern of their names. */
const FAMILIES: readonly (readonly [RegExp, string])[] = [
  [/^leaks\./, "leaks"],
  [/^waiters\./, "waiters"],
  [/\.sleep$/, "sleeps"],
  [/commands$/, "Redis commands"],
  [/^(failedCalls|pause\.(errors|unfinished))$/, "failed calls"],
  [/^release\.p\d+$/, "release latency"],
  [/^response\.p\d+$/, "response time"],
];

function summariseNames(rows: readonly ComparisonRow[], changed: readonly ComparisonRow[]): string {
  const wholeFamilies = FAMILIES.filter(
    ([pattern]) => !changed.some(({ metric }) => pattern.test(metric?.metric ?? "")),
  );
  const names = rows.filter(isFigureRow).map(({ name, metric }) => {
    const family = wholeFamilies.find(([pattern]) => pattern.test(metric.metric));
    return (
      family?.[1] ??
      lowerFigureName(
        name
          .slice(name.lastIndexOf(": ") + 1)
          .trim()
          .replace(` at ${metric.step}`, ""),
      )
    );
  });
  return [...new Set(names)].join(", ");
}

/** Explains, once each, the terms and the marks of the shown rows. */
function explainRows(rows: readonly ComparisonRow[], { trend }: CompareResult): string[] {
  return [
    trend !== undefined &&
      rows.some(({ metric }) => metric) &&
      "Earlier: one of the best earlier runs if a row is worse, and otherwise a typical one.",
    rows.some(({ metric }) => metric && isBestCase(metric)) &&
      "Best-case cost: the time of one acquire and release, without the machine's noise.",
    rows.some(({ correctedBase }) => correctedBase) &&
      "* The change that the machine's speed cannot explain. Both values are as measured.",
  ].filter((line) => line !== false);
}

/** What a reader must know besides the rows: how the runs differ, and what the comparison could not have detected. */
export function listComparisonNotes(result: CompareResult): string[] {
  const { differences, base, head, metrics, status, verdict, leftOut = [] } = result;
  const forced = differences
    .filter(({ blocking }) => blocking)
    .map((one) => escapeAndTruncate(`${one.what} (${one.base} → ${one.head})`, 90));
  const simulated = base.simulated && head.simulated ? "All" : base.simulated ? "The base's" : "The head's";
  const caveats = [
    forced.length > 0 && `Compared with --force. The runs differ in: ${forced.join("; ")}.`,
    (base.simulated || head.simulated) && `${simulated} figures are simulated in virtual time.`,
  ];
  // After a failure, what else might have gone unnoticed is no news.
  if (status === "failed") return caveats.filter((line) => typeof line === "string");
  const hasBestCase = metrics.some(isBestCase);
  const imprecise = metrics.filter(
    ({ gated, isImprecise, rule, evidence }) =>
      gated && isImprecise && rule && !(hasBestCase && evidence === "benchmark"),
  );
  const { factor, ms } = CROSS_MACHINE_SLOWDOWN_LIMIT;
  return [
    ...caveats,
    imprecise.length > 0 && `Noise could hide a regression in: ${listMetrics(imprecise)}.`,
    !hasBestCase &&
      metrics.some(({ note }) => note === NOISY_MACHINE_NOTE) &&
      "The machine disturbed a latency benchmark, so its timings fail only on a large slowdown.",
    metrics.some(({ judgedBy }) => judgedBy === "factor") &&
      `There are no PING timings to adjust for machine speed, so a latency fails the comparison only if it grows ${factor}-fold and by ${ms} ms.`,
    verdict !== "inconclusive" && describeTooFewSamples(metrics),
    ...leftOut,
  ].filter((line): line is string => typeof line === "string" && line !== "");
}
