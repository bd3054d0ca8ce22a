import type {
  ComparedMetric,
  ComparedRunSummary,
  CompareResult,
  RunSettingDifference,
} from "../../harness/results/compare-schema.ts";
import { isSweepOfServers, type LockResult } from "../../harness/results/lock-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { appFindingKey } from "../../harness/results/tested.ts";
import { coversFinding } from "../../harness/verdict/finding-key.ts";
import { escapeAndTruncate, joinWithAnd, plural } from "../format.ts";
import { listComparedLockMetrics } from "./cards.ts";
import { compareCorrectness, indexLockSearchFailures, listFailuresNotRetested } from "./correctness.ts";
import { listReducedEffort } from "./effort.ts";
import { listNewDefects } from "./findings.ts";
import {
  type BaseAndHeadMetric,
  type CompareOptions,
  judgeMetrics,
  type OptionEqualityCheck,
  userThresholdOfMetric,
} from "./judge.ts";
import {
  isMeasuredInBothRuns,
  isSameHoldfastBuild,
  listBenchmarksMissingInHead,
  listLoadsNoLongerSustained,
  listMetricsMissingInHead,
  listPropertiesNotPassedInHead,
  listRoutesNoLongerTested,
  listSubjectsMissingInHead,
  listSubjectsNotTested,
  listThresholdsNotJudged,
  matchBaseAndHeadMetrics,
  pairBaseAndHeadLocks,
} from "./losses.ts";
import { compareReplicaCosts, listCostsNotCompared } from "./replica-costs.ts";
import { differInWarmUp } from "./round-timings.ts";
import { applyLockRules } from "./rules.ts";
import { warnOfUnequalSearchCoverage } from "./searches.ts";
import { excludeSeedDependentMetrics, faultsDifferOnlyBySeed, listNotComparableAcrossSeeds } from "./seeds.ts";
import { compareSpeedOfStoredRuns } from "./stored-speed.ts";
import { decideComparisonVerdict, isAdjustedForMachineSpeed } from "./verdict.ts";

/** The run metadata that `harness compare` supplies for a comparison's result, such as its id and start time. */
export type CompareMeta = Pick<
  CompareResult,
  "id" | "startedAt" | "durationMs" | "argv" | "config" | "replay" | "tool" | "environment"
> & {
  labels: { base: string; head: string };
  warnings?: readonly string[];
};

/**
 * Compares two results of one kind. The caller decides with `refusal(differences)` whether they are comparable. Throws
 * a TypeError if the kinds differ.
 */
export function compareResults(
  base: RunResult,
  head: RunResult,
  options: CompareOptions,
  meta: CompareMeta,
): CompareResult {
  if (base.kind !== head.kind)
    throw new TypeError(`A ${base.kind} result cannot be compared with a ${head.kind} result.`);
  const { labels, warnings = [], ...envelope } = meta;
  const differences = listRunSettingDifferences(base, head, options.sameOption);
  const simulated =
    [base, head].every((side) => side.kind === "lock" && side.simulated) &&
    base.seed === head.seed &&
    !options.ignoresSeeds &&
    base.config.queueOn === head.config.queueOn &&
    !isPlannedAnew(base, head);
  const matches = matchBaseAndHeadMetrics(base, head, options);
  const pairs = matches.filter(isMeasuredInBothRuns).map((pair) => ungateFuzzerSpeed(pair, options));
  const { metrics: byValue, rounds } = judgeMetrics(pairs, { ...options, simulated });
  const lacksRedis = [base, head].some((side) => side.kind === "lock" && side.lacksRedis);
  const timings = options.paired || simulated ? byValue : judgeUnpaired(byValue, base, head, options);
  const metrics = [
    ...pairBaseAndHeadLocks(base, head).flatMap((sides) =>
      applyLockRules(sides, options.thresholds, { isTiming: false }),
    ),
    ...compareReplicaCosts(base, head, options.thresholds),
    // Virtual time can show that a lock waits longer, but not that it is as fast as before.
    ...timings.filter(({ verdict }) => !lacksRedis || (simulated && verdict === "regressed")),
  ];
  const leftOut = options.paired ? [] : describeUntested(base, head, metrics);
  const found = compareCorrectness(base, head);
  const correctness = [
    ...found,
    ...listPropertiesNotPassedInHead(base, head, found, options),
    ...listRoutesNoLongerTested(base, head),
    ...(options.paired || options.force
      ? []
      : [...listReducedEffort(base, head), ...listSubjectsNotTested(base, head)]),
    ...listBenchmarksMissingInHead(base, head),
    ...(options.force ? [] : listCostsNotCompared(base, head)),
    ...listThresholdsNotJudged(metrics, options),
    ...listMetricsMissingInHead(matches, base, head),
    ...(base.kind === "lock" && head.kind === "lock"
      ? listLoadsNoLongerSustained(base, head, { ...options, simulated })
      : []),
  ];
  const notRun = listSubjectsMissingInHead(base, head);
  const hasNewFailure = correctness.some(({ fails }) => fails);
  const conclusion = decideComparisonVerdict(
    { metrics, correctness, rounds, of: head.kind, head, lacksRedis },
    options,
  );
  return {
    schema: "harness.result/1",
    kind: "compare",
    ...envelope,
    seed: head.seed,
    ...conclusion,
    findings: appearedFindings(base, head),
    defects: hasNewFailure ? listNewDefects(base, head) : [],
    of: head.kind,
    base: sideOf(base, labels.base),
    head: sideOf(head, labels.head),
    comparable: options.paired || !differences.some(({ blocking }) => blocking),
    differences: options.paired ? differences.map((difference) => ({ ...difference, blocking: false })) : differences,
    paired: options.paired,
    simulated: simulated || undefined,
    rounds,
    confirmed: null,
    metrics: metrics.toSorted(byWeight),
    correctness,
    lacksRedis: lacksRedis || undefined,
    leftOut: leftOut.length > 0 ? leftOut : undefined,
    locks: base.kind === "lock" && head.kind === "lock" ? listComparedLockMetrics(base, head) : undefined,
    spectra: base.kind === "lock" && head.kind === "lock" ? spectraOf(base, head) : [],
    sweeps: base.kind === "lock" && head.kind === "lock" ? sweepsOf(base, head) : undefined,
    warnings: [
      ...warnings,
      ...versionWarnings(differences),
      ...thresholdWarnings(metrics, options),
      ...(notRun.length > 0 ? [`Not compared: the head run did not include ${joinWithAnd(notRun)}.`] : []),
      ...notRunWarning(listFailuresNotRetested(base, head)),
      ...(base.kind === "explore" && head.kind === "explore"
        ? warnOfUnequalSearchCoverage(base, head)
        : machineWarnings(simulated || metrics.some(isAdjustedForMachineSpeed) ? [] : differences)),
    ],
  };
}

/**
 * Schedules per second mostly measure the fuzzer and the machine, so they affect the verdict only if the user asks for
 * that.
 */
function ungateFuzzerSpeed(pair: BaseAndHeadMetric, { thresholds, gateUnpaired }: CompareOptions): BaseAndHeadMetric {
  if (pair.base.metric !== "schedules" || thresholds?.schedules !== undefined || gateUnpaired) return pair;
  return { ...pair, base: { ...pair.base, gated: false, isInformational: true } };
}

/** One sentence on what a comparison of stored results could not test, and why. */
function describeUntested(base: RunResult, head: RunResult, metrics: readonly ComparedMetric[]): string[] {
  const referenced = metrics.filter(isAdjustedForMachineSpeed);
  const count = (name: string) => referenced.filter(({ metric }) => metric === name).length;
  const missingTails = ["p90", "p99"].filter((tail) => count(`acquire.${tail}`) < count("acquire.p50"));
  const hasOtherMethod = base.kind === "lock" && head.kind === "lock" && differInWarmUp(base, head);
  const untested = [
    ...(missingTails.length > 0 ? [`${missingTails.join("/")} (too few samples)`] : []),
    ...(hasOtherMethod ? ["peak throughput (only one run warmed up its workers)"] : []),
    ...listNotComparableAcrossSeeds(base, head),
  ];
  return untested.length > 0 ? [`Not tested: ${untested.join("; ")}.`] : [];
}

function judgeUnpaired(
  metrics: ComparedMetric[],
  base: RunResult,
  head: RunResult,
  options: CompareOptions,
): ComparedMetric[] {
  if (base.kind !== "lock" || head.kind !== "lock") return metrics;
  const judged = compareSpeedOfStoredRuns(metrics, base, head, options);
  return base.seed === head.seed ? judged : excludeSeedDependentMetrics(judged);
}

/**
 * Whether two Holdfast versions generated different jobs or faults from the same seed and profile. Such rounds cannot
 * be paired.
 */
function isPlannedAnew(base: RunResult, head: RunResult): boolean {
  if (base.kind !== "lock" || head.kind !== "lock" || isSameHoldfastBuild(base, head)) return false;
  if (base.plan.faultsText !== head.plan.faultsText)
    return base.plan.profile !== null && base.plan.profile === head.plan.profile;
  const [before, after] = [base, head].map(({ arms }) => arms[0]?.rounds[0]?.backlog?.arrived);
  return before !== after || base.arms[0]?.rounds[0]?.jobs.offered !== head.arms[0]?.rounds[0]?.jobs.offered;
}

const maxFindings = 40;

function sideOf(result: RunResult, label: string): ComparedRunSummary {
  const { id, startedAt, status, statusReason, seed, argv, replay, tool, environment, findings } = result;
  return {
    id,
    label,
    startedAt,
    status,
    statusReason,
    seed,
    argv,
    replay,
    tool,
    environment,
    findings: findings.slice(0, maxFindings),
    ...(result.kind === "lock" && result.simulated && { simulated: true }),
  };
}

/** The sweeps that one chart can show. Servers have no order, so they make no axis. */
const sweepsOf = ({ sweep: base }: LockResult, { sweep: head }: LockResult): CompareResult["sweeps"] =>
  base && head && base.of === head.of && !isSweepOfServers(base.of) ? { base, head } : undefined;

function spectraOf(base: LockResult, head: LockResult): CompareResult["spectra"] {
  return pairBaseAndHeadLocks(base, head)
    .flatMap(([{ arm }, { arm: other }]) => [
      { name: `${arm.name}: acquire in the rounds`, base: arm.acquire, head: other.acquire },
      { name: `${arm.name}: response`, base: arm.response, head: other.response },
    ])
    .filter((spectrum) => spectrum.base.count > 0 && spectrum.head.count > 0);
}

function appearedFindings(base: RunResult, head: RunResult): CompareResult["findings"] {
  if (base.kind === "explore" && head.kind === "explore") {
    const known = indexLockSearchFailures(base);
    const places = head.defects.flatMap(({ tag, inherent, findings }) => (inherent || known.has(tag) ? [] : findings));
    return head.findings.filter((_, place) => places.includes(place)).slice(0, maxFindings);
  }
  if (base.kind === "app" && head.kind === "app" && base.trials && head.trials) {
    const known = base.findings.map(appFindingKey);
    return head.findings
      .filter((one) => !known.some((key) => coversFinding(key, appFindingKey(one))))
      .slice(0, maxFindings);
  }
  // Match convergence findings by data type and oracle only, regardless of how they were found.
  const key = ({ arm, check, class: kind }: RunResult["findings"][number]) =>
    head.kind === "converge" ? `${arm}\n${check}` : `${arm}\n${check}\n${kind}`;
  const known = new Set(base.findings.map(key));
  return head.findings.filter((finding) => finding.inherent !== true && !known.has(key(finding))).slice(0, maxFindings);
}

function notRunWarning(cells: readonly string[]): string[] {
  if (cells.length === 0) return [];
  const some = cells.slice(0, 5).join(", ");
  const more = cells.length > 5 ? `, and ${cells.length - 5} more` : "";
  return [
    `The head run did not include ${plural(cells.length, "matrix cell")} that failed in the base run: ${some}${more}.`,
  ];
}

const shortenCommit = (version: string): string => version.replace(/(?<= [\da-f]{8})[\da-f]+/, "");

const versionWarnings = (differences: readonly RunSettingDifference[]): string[] =>
  differences
    .filter(({ what }) => what === "Holdfast")
    .map(
      ({ base, head }) =>
        `Holdfast versions differ (${shortenCommit(base)} vs. ${shortenCommit(head)}), which can affect results.`,
    );

function machineWarnings(differences: readonly RunSettingDifference[]): string[] {
  return differences
    .filter(({ what }) => what === "CPU" || what === "cores")
    .map(
      ({ what, base, head }) =>
        `The machines differ (${what}: ${base} vs. ${head}), so their timings are not comparable.`,
    );
}

const weights = { regressed: 0, improved: 1, inconclusive: 2, unchanged: 3 };

function byWeight(a: ComparedMetric, b: ComparedMetric): number {
  return Number(b.gated) - Number(a.gated) || weights[a.verdict] - weights[b.verdict];
}

/**
 * Options to skip when comparing two runs' configurations. They either affect only the output, or are compared through
 * their resolved values (the preset, the seed and the faults).
 */
const notCompared = new Set(
  "out json reporter quiet color noColor printConfig dryRun config label preset seed generator faults known".split(" "),
);

/** Options that may differ between comparable runs, such as the code under test and the run's length. */
const mayDiffer = new Set(
  "assert bail program env start effect effectFile effectHttp lock control sideBySide resume crdt scenario rounds duration time schedules repeat redisBin redis allowSaturation skipTests emitTest journal failOn shard network sandbox allowPort allowWrite".split(
    " ",
  ),
);

const TOPOLOGY_OF_RUN = "topology of the run";

/** What keeps two results from being compared, and what else differs between them. */
export function listRunSettingDifferences(
  base: RunResult,
  head: RunResult,
  sameOption: OptionEqualityCheck = () => false,
): RunSettingDifference[] {
  const list: RunSettingDifference[] = [];
  const note = (what: string, a: unknown, b: unknown, blocking: boolean) => {
    const [left, right] = [text(a), text(b)];
    if (left !== right) list.push({ what, base: left, head: right, blocking });
  };
  note("kind", base.kind, head.kind, true);
  note("seed", base.seed, head.seed, false);
  for (const key of new Set([...Object.keys(base.config), ...Object.keys(head.config)])) {
    const [ours, theirs] = [base.config[key], head.config[key]];
    if (notCompared.has(key) || sameOption(base.kind, key, ours, theirs)) continue;
    // Ignore differences in the option that `--sweep` varies, because its configured value is not used.
    if ([base, head].some((result) => result.kind === "lock" && result.sweep?.of === key)) continue;
    // Different shards of a fuzzing campaign run different schedules, so they are not comparable.
    const isOfSchedules = key === "shard" && base.kind === "converge";
    const isOldDefault =
      (key === "regions" && [base, head].every(hasDefaultRegions)) ||
      (key === "queueOn" && [base, head].every(hasDefaultQueuePlace));
    // App and simulation runs may select different faults, because their findings are compared per fault.
    const isChoiceOfFaults = /^(onlyFaults|skipFaults)$/.test(key) && ["app", "simulation"].includes(base.kind);
    note(key, ours, theirs, isOfSchedules || !(mayDiffer.has(key) || isOldDefault || isChoiceOfFaults));
  }
  if (base.kind === "lock" && head.kind === "lock") {
    // Runs must have equal round lengths to be comparable, except with `--sweep`, which chooses each round's length
    // itself.
    if (!base.sweep) note("length of a round, ms", base.plan.roundMs, head.plan.roundMs, true);
    if (!faultsDifferOnlyBySeed(base, head))
      note("faults as planned", base.plan.faultsText, head.plan.faultsText, !isPlannedAnew(base, head));
    note(TOPOLOGY_OF_RUN, base.topology, head.topology, true);
  }
  if (base.kind === "converge" && head.kind === "converge") {
    note("threads used", base.threads, head.threads, true);
    note("schedule generator", base.generator, head.generator, false);
  }
  note("Node, major version", major(base.environment.node), major(head.environment.node), true);
  note("Redis, major version", major(base.environment.redis?.version), major(head.environment.redis?.version), true);
  note("CPU", base.environment.cpu, head.environment.cpu, false);
  note("cores", base.environment.cores, head.environment.cores, false);
  note(
    "Holdfast",
    `${base.tool.version} ${base.tool.commit ?? ""}`.trim(),
    `${head.tool.version} ${head.tool.commit ?? ""}`.trim(),
    false,
  );
  return list;
}

/**
 * Whether a convergence run used the default `--regions`. Results of generator 1 store their default of 3 as if the
 * user had set it.
 */
function hasDefaultRegions(result: RunResult): boolean {
  if (result.kind !== "converge") return false;
  return result.config.regions === undefined || (result.generator === 1 && !result.replay.includes("--regions"));
}

/** Whether a run used the default `--queue-on`. Two such runs are comparable even if their defaults differ. */
const hasDefaultQueuePlace = ({ replay }: RunResult): boolean => !replay.includes("--queue-on");

/** The message that says why two results are not comparable. Undefined: they are comparable. */
export function explainWhyNotComparable(differences: readonly RunSettingDifference[]): string | undefined {
  const blocking = differences.filter((difference) => difference.blocking);
  if (blocking.length === 0) return undefined;
  const list = blocking.map(
    ({ what, base, head }) =>
      `${escapeAndTruncate(what, 60)}: ${escapeAndTruncate(base, 120)} vs. ${escapeAndTruncate(head, 120)}`,
  );
  const topology = blocking.find(({ what }) => what === TOPOLOGY_OF_RUN);
  const advice = topology ? " To choose a topology, use `harness lock --sweep topology=LIST`." : "";
  return `These results are not comparable. They differ in ${list.join("; ")}. Use --force to compare them anyway.${advice}`;
}

function text(value: unknown): string {
  if (value === undefined || value === null) return "none";
  return typeof value === "string" ? value : (JSON.stringify(value) ?? "none");
}

function major(version: string | undefined): string | undefined {
  return /\d+/.exec(version ?? "")?.[0];
}

/**
 * Warns if the user's `--threshold` was raised because separate runs are too noisy for it. Otherwise a pass would
 * suggest that it was met.
 */
function thresholdWarnings(metrics: CompareResult["metrics"], { thresholds }: CompareOptions): string[] {
  const raised = metrics.filter(
    ({ metric, judgedBy, threshold }) =>
      judgedBy === "reference" && (userThresholdOfMetric(metric, thresholds) ?? threshold) < threshold,
  );
  if (raised.length === 0) return [];
  const names = joinWithAnd([...new Set(raised.map(({ metric }) => metric))]);
  return [
    `--threshold was not applied to ${names}, because stored reports are too noisy for such a small limit. Use \`harness compare --run\` to test it.`,
  ];
}
