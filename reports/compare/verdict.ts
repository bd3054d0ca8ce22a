import { capital } from "../../harness/results/causes.ts";
import type { Status } from "../../harness/results/common-schema.ts";
import type { Calibration, ComparedMetric, CompareResult, Correctness } from "../../harness/results/compare-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { enumerate, formatNumber, plural } from "../format.ts";
import { NOT_TESTED } from "./findings.ts";
import { type CompareOptions, type Thresholds, thresholdOf, tooNoisy } from "./judge.ts";

interface Compared {
  metrics: readonly ComparedMetric[];
  correctness: readonly Correctness[];
  rounds: CompareResult["rounds"];
  of: RunResult["kind"];
  head: Pick<RunResult, "status">;
}

type Conclusion = Pick<CompareResult, "verdict" | "status" | "statusReason">;

/**
 * Judges correctness first, then the gated metrics. An inconclusive comparison passes, unless `strict` is set. It never passes if
 * the head was interrupted, or did not test what it must.
 */
export function conclude({ metrics, correctness, rounds, of, head }: Compared, options: CompareOptions): Conclusion {
  const having = (wanted: Correctness["change"]) => correctness.filter(({ change }) => change === wanted);
  const [broken, betterMargins] = [having("appeared"), having("improved")];
  const worsened = having("worsened").filter(({ blocks }) => !blocks);
  const gated = metrics.filter((metric) => metric.gated);
  const regressed = gated.filter(({ verdict }) => verdict === "regressed");
  const inconclusive = gated.filter(({ verdict }) => verdict === "inconclusive");
  const left = notJudged(metrics);
  if (broken.length > 0)
    return outcome(
      "broke",
      "failed",
      `The head shows ${plural(broken.length, "failure")} that the base did not ${broken.some(({ base }) => base === NOT_TESTED) ? "show, or did not test for" : "have"}. A new correctness failure always fails the comparison.`,
    );
  if (worsened.length > 0)
    return outcome(
      "regressed",
      "failed",
      of === "explore"
        ? `${plural(worsened.length, "margin")} became worse.`
        : `The head lost ${plural(worsened.length, "result")} that the base had.`,
    );
  if (regressed.length > 0)
    return outcome(
      "regressed",
      "failed",
      `${plural(regressed.length, "metric")} of ${gated.length} became worse by more than the threshold, and ${whyNotNoise(regressed)}.`,
    );
  if (head.status === "interrupted") return outcome("inconclusive", "unknown", "The head was interrupted.");
  const blocking = correctness.filter(({ blocks }) => blocks);
  // A lock run may lack only its control, and a comparison needs none. Its properties tell.
  if (blocking.some(({ change }) => change === "unknown") || (head.status === "unknown" && of !== "lock"))
    return outcome("inconclusive", "unknown", NO_VERDICT);
  if (blocking.length > 0)
    return outcome(
      "inconclusive",
      "unknown",
      "The head did not keep up with a load that the base held. `compare --run` shows whether the machine is the cause.",
    );
  if (head.status === "unknown" && !options.paired) return outcome("inconclusive", strictly(1, options), NO_VERDICT);
  const unknown = having("unknown").length;
  if (unknown > 0)
    return outcome(
      "inconclusive",
      strictly(unknown, options),
      "A finding is fixed only if its fault was injected on the other side, and broke nothing.",
    );
  if (betterMargins.length > 0)
    return outcome(
      "improved",
      "passed",
      `There is no new failure, and ${plural(betterMargins.length, "margin")} became better.`,
    );
  const worse = metrics.some(({ looksWorse }) => looksWorse);
  if (!worse && gated.some(({ verdict }) => verdict === "improved"))
    return outcome(
      "improved",
      strictly(inconclusive.length, options),
      sentences([improvement(gated, inconclusive.length), left]),
    );
  if (worse || inconclusive.length > 0)
    return outcome(
      "inconclusive",
      options.strict === true ? "unknown" : "passed",
      sentences([whyInconclusive(gated, rounds, options), left]),
    );
  if (gated.length === 0)
    return outcome("unchanged", "passed", sentences(["There was nothing to judge on performance.", left]));
  return outcome("unchanged", "passed", sentences([`Judged: ${enumerate(labelsOf(gated))}.`, left]));
}

function whyNotNoise(regressed: readonly ComparedMetric[]): string {
  if (regressed.every(({ judgedBy }) => judgedBy === undefined)) return "not by chance";
  return regressed.some(({ judgedBy }) => judgedBy === "factor")
    ? "no machine explains so much"
    : "the speed of the machines does not explain it";
}

const NO_VERDICT = "The head has no verdict on some properties, so it may have failures that it did not see.";

const sentences = (all: readonly string[]): string => all.filter((one) => one !== "").join(" ");

/** Metrics without their lock or data type, each once. */
const labelsOf = (metrics: readonly ComparedMetric[]): string[] => [
  ...new Set(metrics.map(({ name }) => name.slice(name.lastIndexOf(": ") + 1).trim())),
];

/** Says which percentiles had too few requests, and how many they need. */
function notJudged(metrics: readonly ComparedMetric[]): string {
  const tooFew = metrics.filter(({ gated, requests }) => !gated && requests !== undefined);
  const needs = [...new Set(tooFew.map(({ requests }) => requests?.needed ?? 0))].sort((a, b) => a - b);
  if (needs.length === 0) return "";
  const groups = needs.map((needed) => {
    const labels = labelsOf(tooFew.filter(({ requests }) => requests?.needed === needed));
    return `${enumerate(labels)} (it takes ${formatNumber(needed)} requests a round)`;
  });
  const had = Math.min(...tooFew.map(({ requests }) => requests?.perRound ?? 0));
  return `Not judged: ${enumerate(groups)}; these rounds had ${formatNumber(had)}, and longer ones have more.`;
}

function outcome(verdict: Conclusion["verdict"], status: Status, statusReason: string): Conclusion {
  return { verdict, status, statusReason };
}

function strictly(inconclusive: number, { strict = false }: CompareOptions): Status {
  return strict && inconclusive > 0 ? "unknown" : "passed";
}

function improvement(gated: readonly ComparedMetric[], inconclusive: number): string {
  const improved = gated.filter(({ verdict }) => verdict === "improved").length;
  const rest = inconclusive > 0 ? ` ${plural(inconclusive, "other")} gave no clear result.` : "";
  return `There is no new failure, and ${plural(improved, "metric")} of ${gated.length} became better.${rest}`;
}

function whyInconclusive(
  gated: readonly ComparedMetric[],
  { base, head, needed }: CompareResult["rounds"],
  { paired }: CompareOptions,
): string {
  const rounds = Math.min(base, head);
  if (rounds < needed && !gated.some(({ judgedBy }) => judgedBy === "reference")) {
    const had = paired ? `${plural(rounds, "pair")} besides the warm-up` : plural(rounds, "round");
    const next = paired ? ` Give --pairs ${needed + 1}.` : "";
    return `Not enough rounds: ${had}, and it takes ${needed} to find a change in ${plural(gated.length, "metric")}.${next}`;
  }
  const open = gated.filter(({ verdict }) => verdict === "inconclusive");
  const reasons = [...new Set(open.map(({ note }) => note ?? ""))].map((reason) => {
    const labels = labelsOf(open.filter(({ note }) => (note ?? "") === reason));
    return `${capital(reason)}: ${enumerate(labels)}.`;
  });
  const more =
    paired && open.some(({ note }) => note === tooNoisy) ? ["More pairs or longer rounds give a clearer result."] : [];
  return sentences([...reasons, ...more]);
}

/** Only a regression that the machine may have caused needs a second batch before it fails the comparison. */
export function needsConfirmation({ verdict, simulated, metrics }: CompareResult): boolean {
  const hasMoreCommands = metrics.some(({ metric, verdict }) => metric === "commands" && verdict === "regressed");
  return verdict === "regressed" && !simulated && !hasMoreCommands;
}

/** A regression counts only if the second batch repeats it. A correctness failure counts in either batch. */
export function confirmComparison(first: CompareResult, second: CompareResult, options: CompareOptions): CompareResult {
  const metrics = first.metrics.map((metric) => {
    const again = second.metrics.find(({ name, metric: kind }) => name === metric.name && kind === metric.metric);
    if (metric.verdict !== "regressed" || again?.verdict === "regressed") return metric;
    const note = "regressed in one batch, not in the second";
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
  const conclusion = conclude({ ...first, metrics, correctness }, options);
  return { ...first, metrics, correctness, ...conclusion, confirmed: conclusion.verdict === "regressed" };
}

/**
 * How small a change this machine can show, measured by comparing a configuration with itself. The noise of a metric is
 * the greatest change within its interval. The threshold is the default, or twice the noise if that is more, in whole
 * per cent.
 */
export function calibrationOf({ metrics }: CompareResult, own?: Thresholds): Calibration[] {
  return metrics
    .filter(({ gated, isRange, lo, hi }) => gated && !isRange && lo !== null && hi !== null)
    .map(({ name, metric, lo, hi }) => {
      const noise = Math.max(Math.abs(lo ?? 0), Math.abs(hi ?? 0));
      return { name, metric, noise, threshold: Math.max(thresholdOf(metric, own), Math.ceil(noise * 200) / 100) };
    });
}
