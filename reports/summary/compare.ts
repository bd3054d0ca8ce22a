import { capitalizeFirstWord } from "../../harness/results/causes.ts";
import type { ComparedMetric, ComparedRunSummary, CompareResult } from "../../harness/results/compare-schema.ts";
import { isBestCase } from "../compare/best-case.ts";
import { regressionThresholdOf } from "../compare/judge.ts";
import { NOISY_MACHINE_NOTE, THRESHOLD_WIDENING_FACTORS } from "../compare/lock-rules.ts";
import { CROSS_MACHINE_SLOWDOWN_LIMIT } from "../compare/without-best-case.ts";
import {
  escapeAndTruncate,
  formatChange,
  formatChangeRange,
  formatDuration,
  formatMs,
  formatNumber,
  formatPercent,
  joinWithAnd,
  MISSING_VALUE_DASH,
  plural,
} from "../format.ts";

export const metricTones = { regressed: "bad", improved: "good", unchanged: "plain", inconclusive: "quiet" } as const;

/**
 * The comparison in one line. `withWord`: begin with the verdict, such as "Slower". Leave it out where the verdict
 * stands in front already.
 */
export function compareHeadline(result: CompareResult, withWord = true): string {
  if (result.calibration !== undefined) return begin("Calibrated", calibrationHeadline(result), withWord);
  const of = (verdict: ComparedMetric["verdict"]) =>
    result.metrics.filter((metric) => metric.gated && metric.verdict === verdict);
  switch (result.verdict) {
    case "broke": {
      const worse = of("regressed").length > 0 ? ` Also worse: ${describeRegression(of("regressed"))}.` : "";
      return `New failures: ${joinWithAnd(shorten(brokenByGroup(result)))}.${worse}`;
    }
    case "regressed":
      if (result.correctness.some(({ change, fails }) => change === "worsened" && fails))
        return `Worse: ${margins(result, "worsened")}.`;
      return `${of("regressed").every(({ unit }) => unit === "ms") ? "Slower" : "Worse"}: ${describeRegression(of("regressed"))}.`;
    case "improved":
      if (result.of === "explore") return `Better: ${margins(result, "improved")}.`;
      return `Better: ${inBrief(of("improved"))}.`;
    case "unchanged":
      if (listExcludedSlowdowns(result).length > 0)
        return `No new failure. Any rise in the best-case cost is at most ${joinWithAnd(listExcludedSlowdowns(result))}.`;
      return of("unchanged").length > 0
        ? `No new failure, and no regression beyond the threshold in ${plural(of("unchanged").length, "metric")}.`
        : "No new failure.";
    case "inconclusive":
      if (result.correctness.some(({ blocks }) => blocks))
        return begin("Inconclusive", describeBlocking(result), withWord);
      if (looksWorse(result).length > 0)
        return `${withWord ? "Inconclusive: " : ""}${inBrief(looksWorse(result))}. ${result.paired || (result.base.simulated && result.head.simulated) ? "This may be noise" : "The machine may be the cause; use --run to find out"}.`;
      if (nothingCompared(result)) return "Nothing was compared.";
      return begin("Inconclusive", `${failuresNow(result)}${unclearMetrics(result)}.`, withWord);
  }
}

/** The largest rises in best-case cost that a passing comparison leaves possible, such as "0.05 ms (p50)", over all its locks. */
function listExcludedSlowdowns({ metrics }: CompareResult): string[] {
  const rows = metrics.filter((metric) => metric.gated && isBestCase(metric));
  return ["p50", "p99"].flatMap((percentile) => {
    const limits = rows.flatMap(({ metric, smallestSeen }) => (metric.endsWith(percentile) && smallestSeen) || []);
    return limits.length === 0
      ? []
      : `${formatMs(Math.max(...limits.map(({ from, to }) => to - from)))} (${percentile})`;
  });
}

/** Describes a comparison's worst regression, and the costs that explain it, such as extra round trips or CPU time. */
function describeRegression(regressed: readonly ComparedMetric[]): string {
  const isCause = ({ rule, metric }: ComparedMetric): boolean =>
    rule === "exact" || /^(cpu|growth|stall)$/.test(metric);
  const causes = joinWithAnd(shorten(regressed.flatMap((one) => (isCause(one) && one.note) || [])));
  const [worst] = regressed.filter((one) => !isCause(one)).sort(byLargestChangeFirst);
  if (causes === "") return inBrief(regressed);
  return worst ? `${inBrief([worst])}. ${capitalizeFirstWord(causes)}` : causes;
}

/** What broke, each lock or data type once: `set-nx (exclusion, duplicates)`. */
function brokenByGroup({ correctness }: CompareResult): string[] {
  const groups = new Map<string, string[]>();
  for (const { group, what, change, fails } of correctness) {
    if (fails && change !== "worsened") groups.set(group, [...(groups.get(group) ?? []), escapeAndTruncate(what, 80)]);
  }
  return [...groups].map(([group, whats]) => `${escapeAndTruncate(group, 60)} (${joinWithAnd(shorten(whats))})`);
}

function margins({ correctness }: CompareResult, wanted: "worsened" | "improved"): string {
  const changed = correctness.filter(({ change }) => change === wanted);
  return joinWithAnd(
    shorten(changed.map(({ what, base, head }) => escapeAndTruncate(`${what} ${base} → ${head}`, 120))),
  );
}

function describeBlocking(result: CompareResult): string {
  const untested = result.correctness.filter(({ blocks, change }) => blocks && change === "unknown");
  if (untested.length === 0) return `${margins(result, "worsened")}.`;
  const names = new Set(untested.map(({ what }) => `"${escapeAndTruncate(what, 80)}"`));
  return `the head did not test ${joinWithAnd(shorten([...names]))}.`;
}

function begin(word: string, sentence: string, withWord: boolean): string {
  return withWord ? `${word}: ${sentence}` : capitalizeFirstWord(sentence);
}

/** Whether a comparison was interrupted before base and head had each completed a round. */
function nothingCompared({ status, rounds, metrics, correctness }: CompareResult): boolean {
  return status === "interrupted" && rounds.base + rounds.head + metrics.length + correctness.length === 0;
}

/** A headline suffix about inconclusive metrics. Empty if every metric has a clear result. */
function unclearMetrics({ metrics }: CompareResult): string {
  const gated = metrics.filter((metric) => metric.gated);
  if (gated.length === 0) return ", and no metric could be tested";
  const open = gated.filter(({ verdict }) => verdict === "inconclusive");
  if (open.length === 0) return "";
  const what =
    open.length === 1 ? escapeAndTruncate(open[0]!.name, 80) : `${open.length} of ${plural(gated.length, "metric")}`;
  return `, and ${what} gave no clear result`;
}

/** A headline phrase that counts the results tested in only one run, or else the base failures that did not recur. */
function failuresNow({ correctness }: CompareResult): string {
  const unknown = correctness.filter(({ change }) => change === "unknown").length;
  if (unknown > 0)
    return `${plural(unknown, "result")} from one run ${unknown === 1 ? "was" : "were"} not tested in the other`;
  const fixed = correctness.filter(({ change }) => change === "vanished").length;
  return fixed === 0 ? "no new failure" : `${plural(fixed, "failure")} from the base run did not recur`;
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
 * Suggests `--threshold` flags from a calibration of the machine's noise. Metrics whose default threshold is wide enough are
 * omitted.
 */
export function thresholdFlags({ calibration = [] }: CompareResult): string[] {
  const widest = new Map<string, number>();
  for (const { metric, threshold } of calibration) widest.set(metric, Math.max(threshold, widest.get(metric) ?? 0));
  return [...widest]
    .filter(([metric, threshold]) => threshold > regressionThresholdOf(metric))
    .map(([metric, threshold]) => `--threshold ${metric}=${Math.round(threshold * 100)}`);
}

/** Describes the two compared runs and the method: `old.html → new.html, 8 pairs of rounds interleaved on one machine.` */
export function describeComparisonSetup(result: CompareResult): string {
  const { paired, simulated, rounds, confirmed } = result;
  const [base, head] = baseAndHeadLabels(result);
  if (rounds.base + rounds.head === 0) return `${base} → ${head}.`;
  const how =
    paired || simulated
      ? `${plural(rounds.base, "pair")} of rounds ${simulated ? "in virtual time" : "interleaved on one machine"}`
      : `run at different times${result.metrics.some(({ rule }) => rule === "timing") ? "" : ` (measurement rounds: base ${rounds.base}, head ${rounds.head})`}`;
  const again =
    confirmed === null ? "" : confirmed ? ", confirmed by a second batch" : ", not confirmed by a second measurement";
  return `${base} → ${head}, ${how}${again}.`;
}

/** The names that the user gave the base and head runs. If their commits differ, each has its branch and commit, too. */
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

/** Suggests a `git diff` between the two runs' commits, if they are known and differ. */
export function suggestGitDiff({ base, head }: Pick<CompareResult, "base" | "head">): string | undefined {
  const [before, after] = [base, head].map(commitOf);
  if (before == null || after == null || before === after) return undefined;
  return `Review the changes: git diff ${escapeAndTruncate(before.slice(0, 7))} ${escapeAndTruncate(after.slice(0, 7))}`;
}

const commitOf = ({ environment: { code } }: ComparedRunSummary) => code?.commit;

export const FAILURE_CHANGE_LABELS = {
  appeared: "New failure",
  vanished: "Fixed",
  unknown: "Not tested",
  remained: "In both",
  worsened: "Worse",
  improved: "Better",
} as const;

/**
 * The metrics for which a comparison's summary states the smallest detectable slowdown. The table of metrics has the other
 * thresholds.
 */
const LIMITS_SHOWN = ["acquire.p10", "acquire.p95", "acquire.p99", "fullLoad"];

/** The smallest slowdowns that a comparison of stored runs could have detected. With several locks, the least sensitive one counts. */
export function describeDetectableSlowdowns({ metrics, differences }: CompareResult): string[] {
  if (metrics.some(isBestCase))
    return ["Best-case cost: an acquire and release at its fastest, which a busy machine barely changes."];
  const timing = metrics.find(({ rule, metric }) => rule === "timing" && metric === "acquire.p50");
  if (timing) {
    const wasDisturbed = metrics.some(({ note }) => note === NOISY_MACHINE_NOTE);
    const isOther = !wasDisturbed && differences.some(({ what }) => what === "CPU" || what === "cores");
    const margin = isOther
      ? `, which includes a margin of ${THRESHOLD_WIDENING_FACTORS.otherMachine} times for different machines`
      : "";
    return [
      ...(wasDisturbed
        ? ["The machine disturbed a latency benchmark, so its timings fail only on a large slowdown."]
        : []),
      `Acquire p50 fails if its whole interval exceeds ${formatChange(timing.threshold)}${margin}. The report lists every threshold.`,
    ];
  }
  const referenced = metrics.filter(({ judgedBy }) => judgedBy === "reference");
  const sizes = LIMITS_SHOWN.flatMap((name) => {
    const limits = referenced.flatMap(({ metric, smallestSeen }) => (metric === name && smallestSeen) || []);
    if (limits.length === 0) return [];
    return name === "fullLoad"
      ? `throughput −${formatNumber(100 * Math.max(...limits.map(({ from, to }) => 1 - to / from)))}%`
      : `${name.replace("acquire.", "")} +${formatMs(Math.max(...limits.map(({ from, to }) => to - from)))}`;
  });
  const { factor, ms } = CROSS_MACHINE_SLOWDOWN_LIMIT;
  return [
    ...(sizes.length > 0 ? [`Failure thresholds: acquire ${sizes.join(", ")}.`] : []),
    ...(metrics.some(({ judgedBy }) => judgedBy === "factor")
      ? [
          `There are no PING timings to adjust for machine speed, so a latency fails the comparison only if it grows ${factor}-fold and by ${ms} ms.`,
        ]
      : []),
  ];
}

/** The size of a metric's change, for sorting. A change in the number of failed jobs or calls outranks any slowdown. */
const sizeOf = ({ effect, rule }: ComparedMetric): number =>
  rule === "count" ? Number.MAX_VALUE : Math.abs(Math.log1p(effect ?? 0));
export const byLargestChangeFirst = (a: ComparedMetric, b: ComparedMetric): number => sizeOf(b) - sizeOf(a);

/** The label for the spread shown after each change: "95% CI" or "range". */
export const uncertaintyLabel = ({ paired, simulated, metrics }: CompareResult): string =>
  metrics.some(({ rule }) => rule === "timing") ||
  !metrics.some(({ isRange, metric }) => isRange && (metric !== "commands" || !(paired || simulated)))
    ? "95% CI"
    : "range";

/** Whether the overall medians move in the opposite direction to the paired effect, in which case showing them would mislead. */
export const mediansContradictEffect = ({ base, head, effect, judgedBy, rule }: ComparedMetric): boolean =>
  !rule && judgedBy !== "reference" && base !== null && head !== null && effect !== null && (head - base) * effect < 0;

/** The longest comparison that a report will suggest running. */
const LONGEST_MS = 6 * 3_600_000;

/**
 * Estimates how many pairs of base and head rounds would give a clear result. The interval shrinks with the square root of their
 * number.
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
  return `About ${plural(pairs, "pair")} (${formatDuration(Math.ceil((durationMs * factor) / 60_000) * 60_000)}) would detect a change of ±${formatPercent(threshold)}.`;
}

/** Signs that something became worse, although they are too weak for a verdict. */
function looksWorse({ metrics }: CompareResult): ComparedMetric[] {
  return metrics.filter((metric) => metric.looksWorse);
}

/** The metrics to display: those that can fail the comparison, and any others that look worse. */
export function metricsToShow(metrics: readonly ComparedMetric[]): ComparedMetric[] {
  return metrics.filter(({ gated, looksWorse: worse }) => gated || worse);
}

/** Replaces "passed" where it would mislead: with `--allow-inconclusive`, a comparison can pass and prove nothing. */
export function comparisonVerdictLabel(result: CompareResult): string | undefined {
  if (result.calibration !== undefined) return "calibrated";
  return result.status === "passed" && result.verdict === "inconclusive" ? "inconclusive" : undefined;
}

/** The metrics with their changes, worst first. If all belong to one lock or data type, its name stands only once. */
function inBrief(metrics: readonly ComparedMetric[]): string {
  const ordered = metrics.toSorted(byLargestChangeFirst);
  const owners = new Set(ordered.map(({ name }) => ownerOf(name)));
  const [owner = ""] = owners;
  const sole = owners.size === 1 && owner !== "";
  const list = ordered.map((metric) => {
    const { name, effect, rule, base, head } = metric;
    const shown = escapeAndTruncate(sole ? name.slice(owner.length + 2) : name, 80);
    if (rule === "count") return `${shown} ${formatNumber(base)} → ${formatNumber(head)}`;
    return effect === null ? shown : `${shown} ${formatChange(effect)}${describeAdjustment(metric)}`;
  });
  return `${sole ? `${escapeAndTruncate(owner, 80)}, ` : ""}${joinWithAnd(shorten(list))}`;
}

/** Says what a change is relative to, if the base and head values alone would suggest another change. */
export function describeAdjustment({ divisors, unit, rule }: ComparedMetric): string {
  if (!divisors || rule === "count" || Math.abs(Math.log(divisors.head / divisors.base)) < Math.log(1.1)) return "";
  return unit === "ms" ? " relative to PINGs" : " relative to no lock";
}

/** The names of the metrics, without the lock or data type if all share it: "acquire P50". */
export function shortMetricNames(metrics: readonly ComparedMetric[]): string[] {
  const owners = new Set(metrics.map(({ name }) => ownerOf(name)));
  const [owner = ""] = owners;
  return metrics.map(({ name }) => (owners.size === 1 && owner !== "" ? name.slice(owner.length + 2) : name));
}

const ownerOf = (name: string): string => name.slice(0, Math.max(0, name.lastIndexOf(": ")));

/** Formats a metric's name with its change and interval, such as "set-nx: acquire p50 +21.0% (+15.2% to +28.1%)". */
export function formatMetricWithChange(metric: ComparedMetric): string {
  return `${escapeAndTruncate(metric.name, 80)} ${formatChangeWithInterval(metric)}`;
}

/** Formats a metric's relative change from base to head, with its confidence interval or its range over the rounds. */
export function formatChangeWithInterval({ metric, effect, lo, hi, isRange, rule }: ComparedMetric): string {
  if (effect === null) return MISSING_VALUE_DASH;
  if (rule === "exact") return `${formatChange(effect)} (exact)`;
  if (rule && (lo === hi || hi === null)) return formatChange(effect);
  if (lo === null || hi === null) return `${formatChange(effect)} (no interval: too few rounds)`;
  // A command count needs no confidence interval.
  if (isRange && metric === "commands")
    return lo === hi ? `${formatChange(effect)} (exact count)` : formatChange(effect);
  return `${formatChange(effect)} (${formatChangeRange(lo, hi)})`;
}

/** A value of a metric in its unit. */
export function formatMetricValue({ unit }: Pick<ComparedMetric, "unit">, value: number | null): string {
  if (value === null) return MISSING_VALUE_DASH;
  if (unit === "ms") return formatMs(value);
  const size = Math.abs(value);
  return `${formatNumber(value, size >= 100 ? 0 : size >= 1 ? 2 : 4)} ${escapeAndTruncate(unit, 20)}`.trim();
}

/** Formats a metric's base or head value, with the ratio from which the change is computed: "2,800 (70.0%)". */
export function formatBaseOrHeadValue(metric: ComparedMetric, side: "base" | "head"): string {
  const [value, divisor] = [metric[side], metric.divisors?.[side]];
  if (value === null || divisor === undefined) return formatMetricValue(metric, value);
  if (metric.rule === "count") return `${formatNumber(value)} of ${formatNumber(divisor)}`;
  if (metric.unit === "ms") return `${formatMs(value)} (${formatNumber(value / divisor, 2)}×)`;
  return `${formatNumber(value)} (${formatPercent(value / divisor)})`;
}

export function formatPValue({ p, pAdjusted }: ComparedMetric): string {
  const shown = pAdjusted ?? p;
  if (shown === null) return MISSING_VALUE_DASH;
  return shown < 0.001 ? "< 0.001" : shown.toFixed(3);
}

function shorten(list: readonly string[]): string[] {
  return list.length > 3 ? [...list.slice(0, 3), `${list.length - 3} more`] : [...list];
}
