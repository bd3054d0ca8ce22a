// A passing comparison on one screen: the main figures of both sides, and what was not tested.
import type { ComparedLock, ComparedMetric, CompareResult } from "../../harness/results/compare-schema.ts";
import type { Cell, TerminalSummary } from "../document.ts";
import { formatChange, visible } from "../format.ts";
import {
  describeSensitivity,
  effectText,
  failureWords,
  metricValue,
  shortNames,
  spreadName,
  thresholdFlags,
} from "../summary/compare.ts";
import { describeDuplicates } from "../summary/lock-figures.ts";

const MAX_ROWS = 6;

/** Among unchanged metrics, these are shown first. */
const MAIN_METRICS = ["acquire.p50", "acquire.p95", "acquire.p99", "fullLoad", "cycles", "knee", "commands"];

export function summariseComparison(result: CompareResult): TerminalSummary {
  const { locks = [], correctness, leftOut = [], differences } = result;
  const failures = correctness.map(({ change, group, what, base, head }) => [
    visible(`${group}: ${what}`, 120),
    visible(base, 40),
    visible(head, 40),
    failureWords[change],
  ]);
  const rows = [...failures, ...duplicateRows(locks), ...metricRows(result)];
  const isAdjusted = result.metrics.some(({ judgedBy }) => judgedBy === "reference");
  const hasSpread =
    result.metrics.some(({ gated, judgedBy, p }) => gated && judgedBy !== "reference" && p !== null) && !isAdjusted;
  const title = hasSpread ? `Change (${spreadName(result)})` : "Change";
  const table = { head: ["", "Base", "Head", title], align: "trrl", rows: rows.slice(0, MAX_ROWS) };
  const flags = thresholdFlags(result);
  const forced = differences.filter(({ blocking }) => blocking).map(({ what }) => what);
  return {
    figures: rows.length > 0 ? [{ table }] : [],
    notes: [
      ...(failures.length > MAX_ROWS ? [`The report lists all ${failures.length} findings.`] : []),
      ...(flags.length > 0 ? [`Suggested thresholds: ${flags.join(" ")}`] : []),
      ...(forced.length > 0 ? [`Compared with --force. The runs differ in: ${forced.join("; ")}.`] : []),
      ...describeSensitivity(result),
      ...leftOut,
    ],
  };
}

function duplicateRows([lock, ...others]: readonly ComparedLock[]): Cell[][] {
  if (!lock?.base.withLock.executed || others.length > 0) return [];
  return [["duplicate jobs", describeDuplicates(lock.base.withLock), describeDuplicates(lock.head.withLock), ""]];
}

function metricRows({ metrics }: CompareResult): Cell[][] {
  const shown = metrics
    .filter(({ gated, looksWorse, metric }) => gated || looksWorse || metric === "schedules")
    .toSorted((a, b) => rank(a) - rank(b));
  const names = shortNames(shown);
  return shown.map((metric, index) => [
    visible(names[index] ?? metric.name, 80),
    metricValue(metric, metric.base),
    metricValue(metric, metric.head),
    describeChange(metric),
  ]);
}

function rank({ looksWorse, verdict, metric }: ComparedMetric): number {
  if (looksWorse) return -2;
  if (verdict === "improved") return -1;
  return MAIN_METRICS.includes(metric) ? MAIN_METRICS.indexOf(metric) : MAIN_METRICS.length;
}

function describeChange(metric: ComparedMetric): string {
  if (!metric.gated && !metric.looksWorse) return "not tested";
  if (metric.judgedBy !== "reference") return effectText(metric);
  const { verdict, effect, base, head, threshold } = metric;
  if (verdict !== "unchanged") return `${formatChange(effect ?? 0)}, adjusted for machine`;
  const rawFactor = base && head ? Math.max(head / base, base / head) : 1;
  return rawFactor > 1 + threshold ? "within machine noise" : "within threshold";
}
