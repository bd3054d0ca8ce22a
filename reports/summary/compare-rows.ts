// The rows of a comparison as every report shows them: a name, two values, one of four words, and at most one change.
import { capitalizeFirstWord } from "../../harness/results/causes.ts";
import type { ComparedMetric, CompareResult, CorrectnessChange } from "../../harness/results/compare-schema.ts";
import { isBestCase } from "../compare/best-case.ts";
import { EFFORT_GROUP } from "../compare/effort.ts";
import { NOT_TESTED, THRESHOLD_GROUP } from "../compare/findings.ts";
import { isUnclear } from "../compare/verdict.ts";
import { escapeAndTruncate, formatDuration, formatNumber, MISSING_VALUE_DASH } from "../format.ts";
import { propertyStateLabel } from "./properties.ts";

/** `worse` fails a comparison, and `unclear` keeps it from passing. Rows are listed in this order. */
const ROW_WORDS = ["worse", "unclear", "better", "same"] as const;
export type RowWord = (typeof ROW_WORDS)[number];

export interface ComparisonRow {
  name: string;
  /** The values as measured, which are also in each run's own report. */
  base: string;
  head: string;
  /** Undefined if the row does not decide the verdict. */
  word: RowWord | undefined;
  /**
   * The change between the two values, with its threshold if that helps to read the word. Empty if the values say it
   * all.
   */
  change: string;
  /** The base's value on the head's machine, if `change` is computed from it and not from the measured `base`. */
  correctedBase?: string | undefined;
  /** The change as a factor, for a deciding figure whose change is shown in percent. */
  ratio?: number | undefined;
  metric?: ComparedMetric;
  failure?: CorrectnessChange;
}

export type FigureRow = ComparisonRow & { metric: ComparedMetric };

/** Every failure and figure of a comparison: the deciding ones first, and the worst of those first. */
export function listComparisonRows(result: CompareResult): ComparisonRow[] {
  const groups = new Set([...result.metrics, ...result.correctness].map(({ group }) => group));
  groups.delete(EFFORT_GROUP);
  groups.delete(THRESHOLD_GROUP);
  const rows = [
    ...result.correctness.map((failure) => failureRow(failure, groups.size > 1)),
    ...result.metrics.map((metric) => figureRow(metric, result, groups.size > 1)),
  ];
  const place = ({ word }: ComparisonRow): number => (word ? ROW_WORDS.indexOf(word) : ROW_WORDS.length);
  return rows.toSorted((a, b) => place(a) - place(b) || (place(a) < 3 ? weigh(b) - weigh(a) : 0));
}

export const isFigureRow = (row: ComparisonRow): row is FigureRow => row.metric !== undefined;

/** Whether a figure names a cause, such as a round trip or a leak, of which the timings only show the effect. */
export const isCause = ({ rule, metric }: ComparedMetric): boolean =>
  rule === "exact" || metric === "growth" || metric === "stall";

/** Failures come first, then counts of failed jobs, then causes, and then the timings by the size of their change. */
function weigh({ metric, ratio = 1 }: ComparisonRow): number {
  if (!metric) return 50;
  if (metric.rule === "count") return 40;
  if (isCause(metric)) return metric.metric.endsWith(".commands") ? 20 : 30;
  return (isBestCase(metric) ? 10 : 0) + Math.atan(Math.abs(Math.log(ratio)));
}

const FAILURE_CHANGES = {
  appeared: ["worse", "new failure"],
  worsened: ["worse", ""],
  unknown: ["unclear", ""],
  vanished: ["better", "fixed"],
  improved: ["better", ""],
  remained: ["same", "not new"],
} as const satisfies Record<CorrectnessChange["change"], readonly [RowWord, string]>;

function describeFailureValues({ change, base, head }: CorrectnessChange): string[] {
  // The stored value "not held" means that a job rate was not sustained. It has nothing to do with holding a lock.
  if (head === "not held") return ["sustained", "not sustained"];
  // How often a failure occurs is not compared, so two counts beside the word "same" would mislead.
  if (change === "remained" && base !== "accepted") return ["found", "found"];
  return [base, head].map((one) =>
    one === NOT_TESTED ? "not tested" : escapeAndTruncate(propertyStateLabel(one), 40),
  );
}

function failureRow(failure: CorrectnessChange, withGroup: boolean): ComparisonRow {
  const { group, what, base, blocks } = failure;
  const [word, change] = FAILURE_CHANGES[failure.change];
  const [before = "", after = ""] = describeFailureValues(failure);
  const title = escapeAndTruncate(what, 120);
  const hasOwner = withGroup && group !== EFFORT_GROUP && group !== what;
  return {
    name: hasOwner ? `${escapeAndTruncate(group, 60)}: ${title}` : title,
    base: before,
    head: after,
    word: blocks ? "unclear" : word,
    change: base === "accepted" ? "" : change,
    failure,
  };
}

function chooseWord(metric: ComparedMetric, { metrics }: CompareResult): RowWord | undefined {
  if (isUnclear(metric)) return "unclear";
  if (!metric.gated || metric.verdict === "inconclusive") return undefined;
  if (metric.verdict !== "unchanged") return metric.verdict === "regressed" ? "worse" : "better";
  // Beside a best-case cost, a timing of the benchmark or the rounds decides only if it clearly changed.
  const hasBestCase = metrics.some((other) => other.group === metric.group && isBestCase(other));
  return (metric.evidence === "benchmark" || metric.evidence === "rounds") && hasBestCase ? undefined : "same";
}

/** A smaller change of a figure that counts as the same needs no explanation. */
const UNREMARKABLE_CHANGE = 0.1;

function figureRow(metric: ComparedMetric, result: CompareResult, withGroup: boolean): FigureRow {
  const word = chooseWord(metric, result);
  const name = nameFigure(metric, result, withGroup);
  if (metric.rule === "count") {
    const [base = "", head = ""] = (["base", "head"] as const).map(
      (side) => `${formatNumber(metric[side])} of ${formatNumber(metric.divisors?.[side])}`,
    );
    return { name, base, head, word, change: "", metric };
  }
  const [base, head] = [formatFigure(metric, metric.base), formatFigure(metric, metric.head)];
  const expected = metric.expected ?? metric.base;
  if (!word || !expected || !metric.head || isCause(metric)) return { name, base, head, word, change: "", metric };
  const ratio = metric.head / expected;
  const isCorrected =
    formatFigure(metric, expected) !== base && formatRatio(ratio) !== formatRatio(metric.head / Number(metric.base));
  const correctedBase = isCorrected ? formatFigure(metric, expected) : undefined;
  return { name, base, head, word, change: describeChange(metric, word, ratio), correctedBase, ratio, metric };
}

function describeChange(metric: ComparedMetric, word: RowWord, ratio: number): string {
  const harm = (metric.better === "lower" ? ratio : 1 / ratio) - 1;
  const change = formatRatio(ratio);
  const explainsWord =
    word === "worse"
      ? harm > metric.threshold
      : word === "same" && harm > UNREMARKABLE_CHANGE && harm <= metric.threshold;
  return explainsWord ? `${change} (allowed: ${formatThreshold(metric)})` : change;
}

/** "+50%", "−8%", or from a factor of ten on, "12 times". */
export function formatRatio(ratio: number): string {
  if (ratio >= 10) return `${formatNumber(Number(ratio.toPrecision(2)))} times`;
  const percent = Math.round(100 * (ratio - 1));
  return percent === 0 ? "0%" : `${percent < 0 ? "−" : "+"}${Math.abs(percent)}%`;
}

type Threshold = Pick<ComparedMetric, "threshold" | "better">;

/** The largest allowed change, in the direction of harm. A throughput that may be 2.5 times worse may fall by 60%. */
const allowedPercent = ({ threshold, better }: Threshold): string =>
  `${formatNumber(100 * (better === "lower" ? threshold : threshold / (1 + threshold)))}%`;

export const formatThreshold = (figure: Threshold): string =>
  `${figure.better === "lower" ? "+" : "−"}${allowedPercent(figure)}`;

export const describeThreshold = (figure: Threshold): string =>
  `may ${figure.better === "lower" ? "rise" : "fall"} by ${allowedPercent(figure)}`;

/** A figure's value with three significant digits, so that a change of a few percent is visible. */
export function formatFigure({ unit, name }: Pick<ComparedMetric, "unit" | "name">, value: number | null): string {
  if (value === null) return MISSING_VALUE_DASH;
  if (unit === "ms" && value >= 1_000) return formatDuration(value);
  if (unit === "ms" && value >= 0.001 && value < 100) return `${value.toPrecision(3)} ms`;
  const number = formatNumber(Math.abs(value) >= 1_000 ? Math.round(value) : Number(value.toPrecision(3)), 6);
  const isUnitInName = unit.includes("/") && name.toLowerCase().endsWith(unit);
  return isUnitInName ? number : `${number} ${escapeAndTruncate(unit, 20)}`.trim();
}

/** The calls that both the rounds and the latency benchmark time. */
const TIMED_TWICE = /^(acquire|release) /;

function nameFigure(metric: ComparedMetric, { metrics }: CompareResult, withGroup: boolean): string {
  const start = metric.name.lastIndexOf(": ");
  const [owner, own] = start < 0 ? ["", metric.name] : [metric.name.slice(0, start), metric.name.slice(start + 2)];
  const hasBenchmark = metrics.some(({ group, evidence }) => group === metric.group && evidence === "benchmark");
  const label = hasBenchmark && !metric.rule ? own.replace(TIMED_TWICE, "$1 in the rounds ") : own;
  return escapeAndTruncate(withGroup && owner ? `${owner}: ${label}` : capitalizeFirstWord(label), 100);
}

/** A row in one line, for formats without tables. */
export const describeRowBriefly = ({ base, correctedBase, head, change }: ComparisonRow): string =>
  `base: ${base}${correctedBase ? ` (${correctedBase} at the speed of the head's machine)` : ""}, head: ${head}${change && `, ${change}`}`;
