// The table of a comparison, and the single screen that a passing comparison prints.
import type { ComparedMetric, CompareResult, CorrectnessChange } from "../../harness/results/compare-schema.ts";
import type { ReportBlock, TableCell, TerminalSummary, TextTone } from "../document.ts";
import { escapeAndTruncate, formatChange } from "../format.ts";
import {
  byLargestChangeFirst,
  describeAdjustment,
  describeDetectableSlowdowns,
  FAILURE_CHANGE_LABELS,
  formatBaseOrHeadValue,
  formatChangeWithInterval,
  mediansContradictEffect,
  metricTones,
  shortMetricNames,
  thresholdFlags,
  uncertaintyLabel,
} from "../summary/compare.ts";
import { propertyStateLabel } from "../summary/properties.ts";

/** The row limit up to which a comparison's terminal table also lists unchanged metrics. */
const MAX_ROWS = 9;

/** Among unchanged metrics, these are shown first. */
const MAIN_METRICS = [
  "duplicates",
  "lost",
  "bestCase.p50",
  "bestCase.p99",
  "rate",
  "acquire.p50",
  "acquire.p95",
  "acquire.p99",
  "pause.p50",
  "fullLoad",
  "cpu",
  "busyKeyWait",
  "acquire.roundTrips",
  "cycles",
  "knee",
  "commands",
];

export function summariseComparison(result: CompareResult): TerminalSummary {
  const { correctness, leftOut = [] } = result;
  const flags = thresholdFlags(result);
  return {
    figures: comparisonChangeTable(result, MAX_ROWS),
    notes: [
      ...(correctness.length > MAX_ROWS ? [`The report lists all ${correctness.length} findings.`] : []),
      ...(flags.length > 0 ? [`Suggested thresholds: ${flags.join(" ")}`] : []),
      ...describeComparisonCaveats(result),
      ...describeDetectableSlowdowns(result),
      ...leftOut,
    ],
  };
}

/** What a reader must know before any figure: that the runs differ in their settings, or were simulated. */
export function describeComparisonCaveats({ differences, base, head }: CompareResult): string[] {
  const forced = differences
    .filter(({ blocking }) => blocking)
    .map((one) => escapeAndTruncate(`${one.what} (${one.base} → ${one.head})`, 90));
  const simulated = base.simulated && head.simulated ? "All" : base.simulated ? "The base's" : "The head's";
  return [
    ...(forced.length > 0 ? [`Compared with --force. The runs differ in: ${forced.join("; ")}.`] : []),
    ...(base.simulated || head.simulated ? [`${simulated} figures are simulated in virtual time.`] : []),
  ];
}

/** Base, head, change and verdict for each failure and metric, the worst first. */
export function comparisonChangeTable(result: CompareResult, maxRows?: number): ReportBlock[] {
  const failures = result.correctness.toSorted((a, b) => Number(b.fails) - Number(a.fails));
  const deciding = failures.filter(({ fails, blocks }) => fails || blocks);
  const metrics = result.metrics
    .filter(({ gated, looksWorse, metric }) => gated || looksWorse || metric === "schedules")
    .toSorted((a, b) => rank(a) - rank(b) || (rank(a) < 0 ? byLargestChangeFirst(a, b) : 0))
    .filter((metric, index) => rank(metric) < 0 || index < MAX_ROWS);
  const names = shortMetricNames(metrics);
  const worse = metrics.filter((metric) => metric.verdict === "regressed" || metric.looksWorse);
  // What decides the verdict comes first. A failure that both runs have is no news, so it follows the regressions.
  const entries = [
    ...deciding,
    ...worse,
    ...failures.filter((failure) => !deciding.includes(failure)),
    ...metrics.slice(worse.length),
  ].slice(0, maxRows);
  const rows = entries.map((one) => ("metric" in one ? metricRow(one, names[metrics.indexOf(one)]) : failureRow(one)));
  const isAdjusted = metrics.some(({ judgedBy }) => judgedBy === "reference");
  const change = isAdjusted
    ? "Change"
    : metrics.some(({ gated }) => gated)
      ? `${result.paired || result.simulated ? "Change per pair" : "Change"} (${uncertaintyLabel(result)})`
      : "";
  if (rows.length === 0) return [];
  return [
    { table: { head: ["", "Base", "Head", change, "Verdict"], align: "trrrl", rows } },
    ...explainRatios(metrics.filter((metric) => entries.includes(metric))),
  ];
}

const RATIOS: Readonly<Record<string, string>> = {
  fullLoad: "peak to peak without the lock",
  cpu: "time to that of two PINGs",
  "bestCase.p50": "time to that of two PINGs",
  "bestCase.p99": "time to that of two PINGs",
};

function explainRatios(shown: readonly ComparedMetric[]): string[] {
  const ratios = new Set(shown.flatMap(({ metric, divisors }) => (divisors && RATIOS[metric]) || []));
  return ratios.size === 0 ? [] : [`The change compares the ratios in brackets: ${[...ratios].join(", and ")}.`];
}

function failureRow({ change, group, what, base, head, fails, blocks }: CorrectnessChange): TableCell[] {
  const isGood = change === "vanished" || change === "improved";
  const tone: TextTone = fails ? "bad" : blocks ? "strong" : isGood ? "good" : "plain";
  // Reword the stored value "not held", which means that a job rate was not sustained and has nothing to do with holding a lock.
  const values =
    head === "not held"
      ? ["sustained", "not sustained"]
      : [base, head].map((one) => escapeAndTruncate(propertyStateLabel(one), 40));
  return [
    `${escapeAndTruncate(group, 60)}: ${escapeAndTruncate(what, 120)}`,
    ...values,
    "",
    { text: FAILURE_CHANGE_LABELS[change], tone },
  ];
}

const METRIC_WORDS = { regressed: "Worse", improved: "Better", unchanged: "Same", inconclusive: "Unclear" } as const;

/** A larger change is not called "Same", even if its threshold allows it. */
const SAME_WITHIN = 0.1;

function describeVerdict({ looksWorse, verdict, effect, better }: ComparedMetric): string {
  if (looksWorse) return "Looks worse";
  if (verdict !== "unchanged" || effect === null || Math.abs(effect) <= SAME_WITHIN) return METRIC_WORDS[verdict];
  return effect > 0 === (better === "lower") ? "Within threshold" : "Not worse";
}

function metricRow(metric: ComparedMetric, name = metric.name): TableCell[] {
  const { gated, looksWorse, verdict, judgedBy, effect, base, head } = metric;
  const isTested = gated || looksWorse;
  const values = (["base", "head"] as const).map((side) =>
    isTested && mediansContradictEffect(metric) ? "" : formatBaseOrHeadValue(metric, side),
  );
  if (!isTested) return [escapeAndTruncate(name, 80), ...values, "", "Not tested"];
  const plain = base && head !== null ? `${formatChange(head / base - 1)} ` : "";
  // If the machine's speed changed too, the raw change and the judged one differ, so the row shows both.
  const isAdjusted = judgedBy === "reference" || describeAdjustment(metric) !== "";
  const change = isAdjusted ? `${plain}(${formatChange(effect ?? 0)} adjusted)` : formatChangeWithInterval(metric);
  return [
    escapeAndTruncate(name, 80),
    ...values,
    change,
    { text: describeVerdict(metric), tone: metricTones[verdict] },
  ];
}

function rank({ looksWorse, verdict, metric }: ComparedMetric): number {
  if (verdict === "regressed") return -3;
  if (looksWorse) return -2;
  if (verdict === "improved") return -1;
  return MAIN_METRICS.includes(metric) ? MAIN_METRICS.indexOf(metric) : MAIN_METRICS.length;
}
