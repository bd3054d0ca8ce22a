// Words a comparison for a reviewer: whether the change is worse, what got worse, and what to do.

import { capitalizeFirstWord } from "../../harness/results/causes.ts";
import type { ComparedMetric, ComparedRunSummary, CompareResult } from "../../harness/results/compare-schema.ts";
import { isBestCase } from "../compare/best-case.ts";
import { EFFORT_GROUP } from "../compare/effort.ts";
import { NOT_TESTED, THRESHOLD_GROUP } from "../compare/findings.ts";
import { regressionThresholdOf } from "../compare/judge.ts";
import type { NextStep, VerdictWording } from "../document.ts";
import {
  escapeAndTruncate,
  formatDuration,
  formatPercent,
  joinWithAnd,
  lowerFigureName,
  lowerFirstWord,
  MISSING_VALUE_DASH,
  plural,
} from "../format.ts";
import { type ComparisonRow, isCause, listComparisonRows, type RowWord } from "./compare-rows.ts";
import { describeTrendBeginning, describeTrendRuns } from "./compare-trend.ts";

export function comparisonVerdict(result: CompareResult): VerdictWording {
  const reason = explainVerdict(result).filter(Boolean).join(" ");
  return {
    word: comparisonVerdictLabel(result),
    headline: compareHeadline(result),
    reason: reason === "" ? undefined : reason,
    next: result.calibration ? undefined : suggestNextStep(result),
  };
}

/** Replaces "passed" where it would mislead: with `--allow-inconclusive`, a comparison can pass and prove nothing. */
function comparisonVerdictLabel(result: CompareResult): string | undefined {
  if (result.calibration !== undefined) return "calibrated";
  return result.status === "passed" && result.verdict === "inconclusive" ? "inconclusive" : undefined;
}

const rowsThatAre = (word: RowWord, result: CompareResult): ComparisonRow[] =>
  listComparisonRows(result).filter((row) => row.word === word);

/** The comparison in one sentence. */
export function compareHeadline(result: CompareResult): string {
  if (result.calibration !== undefined) return capitalizeFirstWord(calibrationHeadline(result));
  if (nothingCompared(result)) return "Nothing was compared.";
  const subject = result.trend ? "The newest run" : "The change";
  const worse = rowsThatAre("worse", result);
  if (result.verdict === "broke") {
    const failures = worse.filter(({ failure }) => failure?.change === "appeared" && failure.fails);
    const count = failures.length === 1 ? "a new failure" : `${failures.length} new failures`;
    const names = shorten(
      failures.map(({ name }) => lowerFirstWord(name)),
      2,
    );
    return `${subject} ${result.trend ? "has" : "causes"} ${count}: ${names.join("; ")}.`;
  }
  if (result.verdict === "regressed")
    return `${subject} is ${isOfSpeed(worse) ? "slower" : "worse"}: ${describeRows(worse)}.`;
  if (result.verdict === "inconclusive" || result.status === "unknown") return describeDoubt(result, subject);
  const better = rowsThatAre("better", result);
  if (better.length > 0)
    return `Nothing got worse. ${subject} is ${isOfSpeed(better) ? "faster" : "better"}: ${describeRows(better)}.`;
  return rowsThatAre("same", result).some(({ metric }) => metric)
    ? "Nothing got worse: no new failure, and no slowdown beyond the thresholds."
    : "Nothing got worse: no new failure.";
}

/** Whether the leading row is about speed, and not about failures or leaks. */
const isOfSpeed = ([first]: readonly ComparisonRow[]): boolean =>
  first?.metric !== undefined &&
  (!["", "bytes"].includes(first.metric.unit) || /roundTrips|cycles/.test(first.metric.metric)) &&
  first.metric.rule !== "count";

/** Describes the leading row. The table has the others. */
const describeRows = ([first]: readonly ComparisonRow[]): string => (first ? describeRow(first) : "see the report");

/** What a leading cause, such as an extra round trip, does to the best-case cost. */
function describeConsequence([first, ...others]: readonly ComparisonRow[]): string | undefined {
  const cost = first?.metric && isCause(first.metric) && others.find(({ metric }) => metric && isBestCase(metric));
  return cost ? `${capitalizeFirstWord(describeRow(cost))}.` : undefined;
}

const BEST_CASE_SUBJECTS: Readonly<Record<string, string>> = {
  "bestCase.p50": "an acquire and release takes",
  "bestCase.p99": "the slowest 1% of lock calls take",
};

function describeRow({ name, base, correctedBase, head, metric, failure }: ComparisonRow): string {
  if (failure?.change === "vanished") return `it fixes this failure: ${name}`;
  if (!metric) return `${name} went from ${base} to ${head}`;
  const start = name.lastIndexOf(": ");
  const owner = start < 0 ? "" : `in ${name.slice(0, start)}, `;
  if (isCause(metric) && metric.note) return `${owner}${escapeAndTruncate(metric.note)}`;
  const rose = (metric.verdict === "regressed") === (metric.better === "lower");
  // On a faster machine, a slower lock can take less time than before.
  if (correctedBase && rose !== Number(metric.head) > Number(metric.base))
    return `${lowerFigureName(name)} is ${head}, and the base's ${base} would be ${correctedBase} on the same machine`;
  const subject = BEST_CASE_SUBJECTS[metric.metric];
  if (subject) return `${owner}${subject} ${head} instead of ${base}`;
  return `${lowerFigureName(name)} ${rose ? "rose" : "fell"} from ${base} to ${head}`;
}

function describeDoubt(result: CompareResult, subject: string): string {
  const unclear = rowsThatAre("unclear", result);
  const head = result.trend ? "The newest run" : "The head";
  const reduced = unclear.find(({ failure }) => failure?.group === EFFORT_GROUP);
  if (reduced)
    return `${head} tested much less than the base: ${reduced.head} ${reduced.name.toLowerCase()} instead of ${reduced.base}.`;
  const unjudged = unclear.flatMap(({ failure }) => (failure?.group === THRESHOLD_GROUP ? `"${failure.what}"` : []));
  if (unjudged.length > 0) return `Your threshold for ${joinWithAnd(shorten(unjudged))} could not be judged.`;
  const untested = unclear.filter(({ failure }) => failure?.change === "unknown");
  if (untested.length > 0) {
    const side = untested.every(({ failure }) => failure?.base === NOT_TESTED) ? "The base" : head;
    return `${side} did not test ${joinWithAnd(shorten(untested.map(({ name }) => `"${name}"`)))}.`;
  }
  if (unclear.length === 0) return `${subject} could not be judged.`;
  const suspects = unclear.filter(({ metric }) => metric?.looksWorse ?? true);
  const [first, ...others] = (suspects.length > 0 ? suspects : unclear).map(({ name }) => name);
  const list = (lead: string) => joinWithAnd(shorten([lead, ...others.map(lowerFigureName)]));
  return suspects.length > 0
    ? `${list(first!)} may be worse, but the runs are too noisy to tell.`
    : `The runs are too noisy to tell whether ${list(lowerFigureName(first!))} got worse.`;
}

/** Whether a comparison was interrupted before base and head had each completed a round. */
function nothingCompared({ status, rounds, metrics, correctness }: CompareResult): boolean {
  return status === "interrupted" && rounds.base + rounds.head + metrics.length + correctness.length === 0;
}

/** The sentences below the headline. */
function explainVerdict(result: CompareResult): (string | undefined | false)[] {
  const { status, verdict, statusReason, correctness, settleWith } = result;
  if (result.calibration !== undefined) return [];
  if (status === "interrupted") return [statusReason];
  if (status === "failed") {
    const figures = rowsThatAre("worse", result).filter(({ metric }) => metric);
    return [
      verdict === "broke" && figures.length > 0 && `Also, ${describeRows(figures)}.`,
      verdict === "regressed" && describeConsequence(rowsThatAre("worse", result)),
      describeTrendBeginning(result),
    ];
  }
  const old = correctness.filter(({ change, base }) => change === "remained" && base !== "accepted").length;
  const remaining = old > 0 && `${plural(old, "failure")} of the base ${old === 1 ? "remains" : "remain"}.`;
  if (status === "passed" && verdict !== "inconclusive")
    return [describeConsequence(rowsThatAre("better", result)), remaining];
  const outcome =
    status === "passed"
      ? "It passes (exit code 0) because of --allow-inconclusive."
      : "This blocks the CI job (exit code 2).";
  return [settleWith === undefined && statusReason, suggestMoreComparisonRounds(result), outcome];
}

function suggestNextStep(result: CompareResult): NextStep | undefined {
  const { status, settleWith, acceptWith, trend, correctness } = result;
  if (settleWith !== undefined)
    return {
      text: "Settle it by running both versions again, interleaved. Check out and install the base in ../base, and run:",
      command: settleWith,
    };
  if (status === "unknown" && correctness.some(({ group }) => group === EFFORT_GROUP))
    return { text: "Test the head with the base's options, or accept the shorter test with --force." };
  if (status !== "failed") return undefined;
  const diff = suggestGitDiff(result);
  const fix = `${trend ? "Find the cause" : "Fix this before you merge"}${diff ? ` (see \`${diff}\`)` : ""}.`;
  const isSlowdown = result.verdict === "regressed" && !trend && !correctness.some(({ fails }) => fails);
  if (acceptWith === undefined)
    return { text: isSlowdown ? `${fix} If it is intended, make the head the new base.` : fix };
  return { text: `${fix} If it is intended, add these thresholds, which are percentages:`, command: acceptWith };
}

/** Reports the noisiest metric of a calibration. */
function calibrationHeadline({ calibration = [] }: CompareResult): string {
  const worst = calibration.toSorted((a, b) => b.noise - a.noise)[0];
  if (worst === undefined) return "too few rounds to measure this machine's noise.";
  const wider = calibration.filter(({ metric, threshold }) => threshold > regressionThresholdOf(metric)).length;
  const consequence =
    wider === 0
      ? "the default thresholds are sufficient"
      : `${plural(wider, "metric")} of ${calibration.length} need a wider threshold`;
  return `noise reaches ±${formatPercent(worst.noise)} (${escapeAndTruncate(worst.name, 80)}); ${consequence}.`;
}

/**
 * Suggests `--threshold` flags from a calibration of the machine's noise. Metrics whose default threshold is wide
 * enough are omitted.
 */
export function thresholdFlags({ calibration = [] }: CompareResult): string[] {
  const widest = new Map<string, number>();
  for (const { metric, threshold } of calibration) widest.set(metric, Math.max(threshold, widest.get(metric) ?? 0));
  return [...widest]
    .filter(([metric, threshold]) => threshold > regressionThresholdOf(metric))
    .map(([metric, threshold]) => `--threshold ${metric}=${Math.round(threshold * 100)}`);
}

/** Describes the compared runs and the method: `old.html → new.html, 8 pairs of rounds interleaved on one machine.` */
export function describeComparisonSetup(result: CompareResult): string {
  const { paired, simulated, rounds, confirmed, settled, trend } = result;
  if (trend) return describeTrendRuns(trend);
  const [base, head] = baseAndHeadLabels(result);
  // Reports are often named after their role, which needs no repeating.
  const sides =
    base === "base" && head === "head" ? "Compared the head with the base" : `Base: ${base} → head: ${head}`;
  if (settled)
    return `${sides}. Their reports were unclear, so both ran again in ${plural(settled.pairs, "interleaved pair")}.`;
  if (!(paired || simulated) || rounds.base + rounds.head === 0) return `${sides}.`;
  const again =
    confirmed === null ? "" : confirmed ? ", confirmed by a second batch" : ", not confirmed by a second measurement";
  return `${sides}, ${plural(rounds.base, "pair")} of rounds ${simulated ? "in virtual time" : "interleaved on one machine"}${again}.`;
}

/**
 * The names that the user gave the base and head runs. If their commits differ, each has its branch and commit, too.
 */
export function baseAndHeadLabels({ base, head }: Pick<CompareResult, "base" | "head">): [string, string] {
  const differ = commitOf(base) !== commitOf(head);
  const nameOf = (side: ComparedRunSummary) => {
    const label = escapeAndTruncate(side.label, 80);
    const known = differ ? [side.environment.code?.branch, commitOf(side)?.slice(0, 7)] : [];
    const more = known.flatMap((word) => (word && !side.label.includes(word) ? escapeAndTruncate(word, 80) : []));
    return more.length === 0 ? label : `${label} (${more.join(" ")})`;
  };
  return [nameOf(base), nameOf(head)];
}

/** The `git diff` that contains the cause of a failed comparison, if the commits are known and differ. */
export function suggestGitDiff({ base, head, trend }: CompareResult): string | undefined {
  let [before, after] = [base, head].map(commitOf);
  if (trend) {
    const figure = trend.figures.find(({ beganAt }) => beganAt !== undefined);
    const began = trend.failuresBeganAt ?? figure?.beganAt ?? 0;
    const isGradual = trend.failuresBeganAt === undefined && figure?.isGradual;
    [before, after] = [trend.runs[began - 1]?.commit, isGradual ? after : trend.runs[began]?.commit];
  }
  if (!before || !after || before === after) return undefined;
  return `git diff ${escapeAndTruncate(before.slice(0, 7))} ${escapeAndTruncate(after.slice(0, 7))}`;
}

const commitOf = ({ environment: { code } }: ComparedRunSummary) => code?.commit;

/** The longest comparison that a report will suggest running. */
const LONGEST_MS = 6 * 3_600_000;

/**
 * Estimates how many pairs of base and head rounds would give a clear result. The interval shrinks with the square root
 * of their number.
 */
export function suggestMoreComparisonRounds({
  metrics,
  rounds,
  paired,
  durationMs,
}: CompareResult): string | undefined {
  const open = metrics.filter(
    ({ gated, verdict, lo, hi }) => gated && verdict === "inconclusive" && lo !== null && hi !== null,
  );
  if (!paired || open.length === 0 || rounds.base < rounds.needed) return undefined;
  const factors = open.map(({ lo, hi, threshold }) => {
    const half = (Math.log1p(hi ?? 0) - Math.log1p(lo ?? 0)) / 2;
    return (half / Math.log1p(threshold)) ** 2;
  });
  const factor = Math.max(...factors);
  if (factor <= 1 || !Number.isFinite(factor)) return undefined;
  const pairs = Math.ceil((rounds.base * factor) / 5) * 5;
  const threshold = Math.min(...open.map((metric) => metric.threshold));
  if (durationMs * factor > LONGEST_MS) return "This machine is too noisy for a clear result. Use a quieter one.";
  return `About ${plural(pairs, "pair")} (${formatDuration(Math.ceil((durationMs * factor) / 60_000) * 60_000)}) would detect a change of ${formatPercent(threshold)}.`;
}

export function formatPValue({ p, pAdjusted }: ComparedMetric): string {
  const shown = pAdjusted ?? p;
  if (shown === null) return MISSING_VALUE_DASH;
  return shown < 0.001 ? "< 0.001" : shown.toFixed(3);
}

function shorten(list: readonly string[], most = 3): string[] {
  return list.length > most ? [...list.slice(0, most), `${list.length - most} more`] : [...list];
}
