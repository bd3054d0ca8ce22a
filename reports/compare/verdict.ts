import { capitalizeFirstWord } from "../../harness/results/causes.ts";
import type { Status } from "../../harness/results/common-schema.ts";
import type {
  ComparedMetric,
  CompareResult,
  CorrectnessChange,
  MetricNoiseCalibration,
} from "../../harness/results/compare-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { formatNumber, joinWithAnd, plural } from "../format.ts";
import { NOT_TESTED, THRESHOLD_GROUP } from "./findings.ts";
import { type CompareOptions, type RegressionThresholds, regressionThresholdOf, TOO_NOISY_NOTE } from "./judge.ts";

interface Compared {
  metrics: readonly ComparedMetric[];
  correctness: readonly CorrectnessChange[];
  rounds: CompareResult["rounds"];
  of: RunResult["kind"];
  head: Pick<RunResult, "status">;
  /** True if a run fell back to virtual time. */
  lacksRedis?: boolean | undefined;
  settled?: CompareResult["settled"];
}

type Conclusion = Pick<CompareResult, "verdict" | "status" | "statusReason">;

/**
 * Decides a comparison's verdict from correctness first, and then from performance. An inconclusive comparison passes
 * only with `allowInconclusive`, and never if the head was interrupted, or did not test what it must.
 */
export function decideComparisonVerdict(
  { metrics, correctness, rounds, of, head, lacksRedis, settled }: Compared,
  options: CompareOptions,
): Conclusion {
  const having = (wanted: CorrectnessChange["change"]) => correctness.filter(({ change }) => change === wanted);
  const [broken, betterMargins] = [having("appeared"), having("improved")];
  const worsened = having("worsened").filter(({ blocks }) => !blocks);
  const gated = metrics.filter((metric) => metric.gated);
  const regressed = gated.filter(({ verdict }) => verdict === "regressed");
  const inconclusive = gated.filter(isOpen);
  const left = describeTooFewSamples(metrics);
  if (broken.length > 0)
    return outcome(
      "broke",
      "failed",
      `The head run has ${plural(broken.length, "failure")} that the base run did not ${broken.some(({ base }) => base === NOT_TESTED) ? "have or did not test for" : "have"}. A new correctness failure always fails the comparison.`,
    );
  if (worsened.length > 0)
    return outcome(
      "regressed",
      "failed",
      of === "explore"
        ? `${plural(worsened.length, "safety margin")} regressed.`
        : `${plural(worsened.length, "result")} got worse in the head run: a measurement is missing, or a load is no longer sustained.`,
    );
  if (regressed.length > 0)
    return outcome(
      "regressed",
      "failed",
      `${regressed.length} of ${plural(gated.length, "metric")} regressed beyond the threshold, and ${whyNotNoise(regressed)}.`,
    );
  if (head.status === "interrupted") return outcome("inconclusive", "unknown", "The head run was interrupted.");
  const blocking = correctness.filter(({ blocks }) => blocks);
  if (blocking.some(({ group }) => group === THRESHOLD_GROUP))
    return outcome(
      "inconclusive",
      "unknown",
      "These runs have no comparable measurement of that figure, or too few samples. Measure it in both, or remove the threshold.",
    );
  // Ignore a lock run's own UNKNOWN status, and use its properties instead. The status may only reflect a missing
  // no-lock baseline.
  if (blocking.some(({ change }) => change === "unknown") || (head.status === "unknown" && of !== "lock"))
    return outcome("inconclusive", "unknown", NO_VERDICT);
  if (blocking.length > 0)
    return outcome(
      "inconclusive",
      "unknown",
      "The head run did not keep up with a load that the base run sustained. `compare --run` shows whether the machine is the cause.",
    );
  if (head.status === "unknown" && !options.paired)
    return outcome("inconclusive", statusIfUnclear(1, options), NO_VERDICT);
  if (lacksRedis) return outcome("inconclusive", statusIfUnclear(1, options), SPEED_NOT_MEASURED);
  const unknown = having("unknown").length;
  if (unknown > 0)
    return outcome(
      "inconclusive",
      statusIfUnclear(unknown, options),
      "A finding counts as fixed only if the head run passed under the same fault.",
    );
  if (betterMargins.length > 0)
    return outcome(
      "improved",
      "passed",
      `There is no new failure, and ${plural(betterMargins.length, "safety margin")} improved.`,
    );
  const worse = metrics.some(({ looksWorse }) => looksWorse);
  if (!worse && gated.some(({ verdict }) => verdict === "improved"))
    return outcome(
      "improved",
      statusIfUnclear(inconclusive.length, options),
      sentences([improvement(gated, inconclusive.length), left]),
    );
  if (worse || inconclusive.length > 0)
    return outcome(
      "inconclusive",
      statusIfUnclear(1, options),
      sentences([whyInconclusive(gated, settled ? undefined : rounds, options), left]),
    );
  const performance = gated.filter(({ rule }) => rule !== "count");
  if (performance.length === 0) return outcome("unchanged", "passed", sentences(["Performance was not tested.", left]));
  const unclear = gated.filter(({ isImprecise }) => isImprecise);
  const tested =
    performance.length <= MAX_NAMED ? `Tested: ${listMetrics(performance)}.` : "The report lists the tested metrics.";
  const which = unclear.length <= MAX_NAMED ? listMetrics(unclear) : plural(unclear.length, "other metric");
  const reason = unclear.length === 0 ? tested : `Too imprecise to exclude a regression: ${which}.`;
  return outcome("unchanged", "passed", sentences([reason, left]));
}

/** The maximum number of metrics to name in the verdict. The table lists them all. */
const MAX_NAMED = 4;

const isOpen = ({ verdict, isImprecise }: ComparedMetric): boolean => verdict === "inconclusive" && !isImprecise;

/** Whether a figure keeps a comparison from passing, although it does not fail it. */
export const isUnclear = (metric: ComparedMetric): boolean =>
  metric.looksWorse === true || (metric.gated && isOpen(metric));

export const isAdjustedForMachineSpeed = ({ judgedBy, rule }: ComparedMetric): boolean =>
  judgedBy === "reference" || rule === "timing";

const isCounted = ({ metric, rule }: ComparedMetric): boolean => metric === "commands" || rule === "exact";

function whyNotNoise(regressed: readonly ComparedMetric[]): string {
  if (regressed.some((one) => isCounted(one) && one.p === null)) return "the cause does not depend on the machine";
  if (regressed.some(({ metric }) => metric === "growth" || metric === "stall"))
    return "a busy machine does not explain the change";
  if (regressed.every(({ judgedBy }) => judgedBy === undefined)) return "the change is statistically significant";
  return regressed.some(({ judgedBy }) => judgedBy === "factor")
    ? "the change is too large to be explained by different machines"
    : "machine speed does not explain the change";
}

const NO_VERDICT = "Some properties were not tested in the head run, so it may have undetected failures.";

const SPEED_NOT_MEASURED =
  "Speed was not compared, because a run found no Redis and used virtual time, in which computation takes no time. Install Redis, or give both runs --virtual to compare only round trips and sleeps.";

const sentences = (all: readonly string[]): string => all.filter((one) => one !== "").join(" ");

/** The distinct metric names, without their lock or data type prefix. */
const labelsOf = (metrics: readonly ComparedMetric[]): string[] => [
  ...new Set(metrics.map(({ name }) => name.slice(name.lastIndexOf(": ") + 1).trim())),
];

/** Names the metrics, with the percentiles of one call together: "acquire p50/p99 and throughput". */
export function listMetrics(metrics: readonly ComparedMetric[]): string {
  // Remove the sweep step from each metric's name, so that a metric measured at several steps is listed once.
  const labels = labelsOf(metrics.map((one) => ({ ...one, name: one.name.replace(` at ${one.step}`, "") })));
  const percentile = /\bP[\d.]+/i;
  const calls = [...Map.groupBy(labels, (label) => label.replace(percentile, "")).values()];
  return joinWithAnd(
    calls.map(([first = "", ...others]) =>
      first.replace(percentile, [first, ...others].map((label) => percentile.exec(label)?.[0].toLowerCase()).join("/")),
    ),
  );
}

/** Says which percentiles had too few requests, and how many they need. */
export function describeTooFewSamples(metrics: readonly ComparedMetric[]): string {
  const tooFew = metrics.filter(({ gated, requests }) => !gated && requests !== undefined);
  if (tooFew.length === 0) return "";
  const needed = Math.max(...tooFew.map(({ requests }) => requests?.needed ?? 0));
  const had = Math.min(...tooFew.map(({ requests }) => requests?.perRound ?? 0));
  return `Too few samples for ${listMetrics(tooFew)} (${formatNumber(had)} per round, ${formatNumber(needed)} needed).`;
}

function outcome(verdict: Conclusion["verdict"], status: Status, statusReason: string): Conclusion {
  return { verdict, status, statusReason };
}

function statusIfUnclear(inconclusive: number, { allowInconclusive = false }: CompareOptions): Status {
  return inconclusive > 0 && !allowInconclusive ? "unknown" : "passed";
}

function improvement(gated: readonly ComparedMetric[], inconclusive: number): string {
  const improved = gated.filter(({ verdict }) => verdict === "improved").length;
  const rest = inconclusive > 0 ? ` Inconclusive: ${plural(inconclusive, "other metric")}.` : "";
  return `There is no new failure, and ${improved} of ${plural(gated.length, "metric")} improved.${rest}`;
}

function whyInconclusive(
  gated: readonly ComparedMetric[],
  counted: CompareResult["rounds"] | undefined,
  { paired }: CompareOptions,
): string {
  const { base = 0, head = 0, needed = 0 } = counted ?? {};
  const rounds = Math.min(base, head);
  if (rounds < needed && !gated.some(isAdjustedForMachineSpeed)) {
    const had = paired ? `${plural(rounds, "pair")} after the warm-up` : plural(rounds, "round");
    const next = paired ? ` Use --pairs ${needed + 1}.` : "";
    return `Not enough rounds: ${had}. Detecting a change in ${plural(gated.length, "metric")} requires ${needed}.${next}`;
  }
  const open = gated.filter(isOpen);
  const reasons = [...new Set(open.map(({ note }) => note ?? ""))].map((reason) => {
    return `${capitalizeFirstWord(reason)}: ${listMetrics(open.filter(({ note }) => (note ?? "") === reason))}.`;
  });
  const more =
    paired && open.some(({ note }) => note === TOO_NOISY_NOTE)
      ? ["For a clearer result, use more --pairs or longer rounds."]
      : [];
  return sentences([...reasons, ...more]);
}

/**
 * Whether `compare --run` must repeat its rounds to confirm a regression. That is needed only if machine noise may have
 * caused it.
 */
export function regressionNeedsConfirmation({ verdict, simulated, metrics }: CompareResult): boolean {
  const hasMoreCommands = metrics.some((one) => isCounted(one) && one.verdict === "regressed");
  return verdict === "regressed" && !simulated && !hasMoreCommands;
}

/**
 * Combines a comparison with its confirmation run. A slowdown counts only if both show it, while a correctness failure
 * counts in either.
 */
export function confirmComparison(first: CompareResult, second: CompareResult, options: CompareOptions): CompareResult {
  const metrics = first.metrics.map((metric) => {
    const again = second.metrics.find(({ name, metric: kind }) => name === metric.name && kind === metric.metric);
    if (metric.verdict !== "regressed" || again?.verdict === "regressed") return metric;
    const note = "a second measurement did not confirm the regression";
    return { ...metric, verdict: "inconclusive" as const, note, looksWorse: again?.looksWorse ?? false };
  });
  const known = new Set(first.correctness.map(({ group, what }) => `${group}\n${what}`));
  const repeated = new Set(second.correctness.map(({ group, what }) => `${group}\n${what}`));
  const correctness = [
    ...first.correctness.filter(
      ({ change, group, what }) => change !== "worsened" || repeated.has(`${group}\n${what}`),
    ),
    ...second.correctness.filter(({ change, group, what }) => change !== "worsened" && !known.has(`${group}\n${what}`)),
  ];
  const conclusion = decideComparisonVerdict({ ...first, metrics, correctness }, options);
  return { ...first, metrics, correctness, ...conclusion, confirmed: conclusion.verdict === "regressed" };
}

/**
 * Suggests thresholds from a comparison of identical configurations. A metric's noise is the largest change within its
 * confidence interval. The suggested threshold is twice that noise, rounded up to a whole percent, and never below the
 * current threshold.
 */
export function suggestThresholdsFromNoise(
  { metrics }: CompareResult,
  own?: RegressionThresholds,
): MetricNoiseCalibration[] {
  return metrics
    .filter(({ gated, rule, isRange, lo, hi }) => gated && !rule && !isRange && lo !== null && hi !== null)
    .map(({ name, metric, lo, hi }) => {
      const noise = Math.max(Math.abs(lo ?? 0), Math.abs(hi ?? 0));
      return {
        name,
        metric,
        noise,
        threshold: Math.max(regressionThresholdOf(metric, own), Math.ceil(noise * 200) / 100),
      };
    });
}
