// Checks that `harness compare` distinguishes a slower lock from a slower machine. Records real runs on an idle
// machine, on a busy one and on a single core, and compares their HTML reports pairwise. Runs already in --out are
// reused, and --only limits which are added. Unclear pairs of unchanged code then get the workflow's second step, and
// the runs are also judged as trends.

import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { isSameOptionValue } from "../../harness/commands/compare/request.ts";
import { findStoredResult } from "../../harness/commands/stored-run.ts";
import { groupBy } from "../../harness/core/collections.ts";
import type { CompareResult } from "../../harness/results/compare-schema.ts";
import { compareResults, explainWhyNotComparable } from "../../reports/compare/compare.ts";
import { canBeSettled } from "../../reports/compare/settle.ts";
import { compareWithHistory } from "../../reports/compare/trend.ts";
import { formatMs, formatPercent } from "../../reports/format.ts";
import { describeThroughputChange, summariseThroughput } from "../../reports/summary/throughput.ts";
import { compareMeta } from "../fixtures/results/compare-result.ts";
import { type PlannedRun, readRuns, type StoredRun, settlePair, storeRun } from "./compare-runs.ts";

const CHANGES =
  "round-trip sleep tail throughput retry spin-tail script-tail timer-leak compute throws growth stall".split(" ");
const TWO_OF_EACH = Object.fromEntries(CHANGES.map((change) => [change, 2]));
/** The number of runs for each machine state and change. Ten unchanged runs make a trend. */
const RUNS = { idle: { none: 10, ...TWO_OF_EACH }, busy: { none: 5, ...TWO_OF_EACH }, "one-core": { none: 5 } };
const MIN_PASSED_SHARE = 0.95;
const MIN_FOUND_SHARE = 0.9;
const MIN_GREEN_SHARE_AFTER_SETTLING = 0.99;
const TREND_LENGTH = 10;
/** Each run of the drifting lock costs this many times as much as the one before. */
const DRIFT_FACTOR = 1.08;
const FIRST_DRIFT_SEED = 201;

export async function soakCompare(args: string[]): Promise<number> {
  const { values } = parseArgs({
    args,
    options: {
      only: { type: "string", default: "" },
      duration: { type: "string", default: "15s" },
      seed: { type: "string", default: "1" },
      out: { type: "string", default: "harness-results/soak-compare" },
      bin: { type: "string", default: "bin/harness.js" },
    },
  });
  const folder = resolve(values.out);
  async function storeMissing(planned: readonly PlannedRun[]): Promise<void> {
    for (const run of planned) {
      const isStored = readRuns(folder).some((one) => nameOf(one) === nameOf(run));
      if (!isStored && nameOf(run).match(values.only)) await storeRun(run, folder, values.bin, values.duration);
    }
  }
  await storeMissing(planRuns(Number(values.seed)));
  await storeMissing(planDrift(readRuns(folder).find(({ change }) => change === "none")));
  const runs = readRuns(folder).map(load);
  for (const run of runs) console.log(describeRun(run));
  const unchanged = runs.filter(({ change }) => change === "none");
  const same = unchanged.flatMap((base) =>
    unchanged.filter((head) => head !== base && head.lock === base.lock).map((head) => judge(base, head)),
  );
  console.log(`\nUnchanged code, from ${unchanged.length} independent runs: ${describePairs(same)}`);
  for (const [group, own] of groupBy(unchanged, (run) => (run.lock === "own" ? run.machine : run.lock))) {
    const seeds = own.map(({ seed }) => seed);
    const pairs = same.filter(({ base, head }) => seeds.includes(base.seed) && seeds.includes(head.seed));
    console.log(`  both ${group}: ${describePairs(pairs)}`);
  }
  let isGood = same.length > 0 && !same.some(({ status }) => status === "failed");
  isGood &&= same.filter(isPassed).length >= MIN_PASSED_SHARE * same.length;
  isGood = (await checkSecondStep(unchanged, folder, values.bin)) && isGood;
  isGood = checkTrends(runs.filter(({ lock }) => lock === "own")) && isGood;
  const changed = runs.filter(({ change }) => change !== "none" && change !== "drift");
  for (const [name, heads] of groupBy(changed, ({ machine, change }) => `${machine} ${change}`)) {
    const pairs = heads.flatMap((head) =>
      unchanged
        .filter(({ machine, lock }) => machine === head.machine && lock === head.lock)
        .map((base) => judge(base, head)),
    );
    console.log(`${name}: ${describePairs(pairs)}`);
    isGood &&= pairs.length > 0 && pairs.filter(isRegressed).length >= MIN_FOUND_SHARE * pairs.length;
  }
  return isGood ? 0 : 1;
}

/** Whether unchanged code is green once each unclear pair has been settled with further real runs. */
async function checkSecondStep(unchanged: readonly LoadedRun[], folder: string, bin: string): Promise<boolean> {
  const pairs = unchanged.flatMap((base) =>
    unchanged.filter((head) => head !== base && head.lock === base.lock).map((head) => [base, head] as const),
  );
  let [green, settled] = [0, 0];
  for (const [base, head] of pairs) {
    const first = judge(base, head);
    if (first.status === "passed") green += 1;
    if (!canBeSettled(first)) continue;
    const exitCode = await settlePair(base, head, folder, bin);
    console.log(`  settled ${nameOf(base)} → ${nameOf(head)}: exit ${exitCode}`);
    settled += 1;
    if (exitCode === 0) green += 1;
  }
  const busy = pairs.filter((pair) => pair.some(({ machine }) => machine === "busy")).length;
  console.log(
    `With the second step: ${green} of ${pairs.length} pairs are green. ${busy} have a busy run, and ${settled} were settled.`,
  );
  return green >= MIN_GREEN_SHARE_AFTER_SETTLING * pairs.length;
}

/**
 * Whether the drifting lock fails as a trend, and the unchanged one passes with each run as the newest, even with a
 * busy run in its history.
 */
function checkTrends(runs: readonly LoadedRun[]): boolean {
  const on = (wanted: string) => runs.filter(({ change, machine }) => change === "none" && machine === wanted);
  const idle = on("idle").slice(0, TREND_LENGTH);
  const drift = [...idle.slice(0, 1), ...runs.filter(({ change }) => change === "drift")];
  const rotations = idle.map((newest) => [...idle.filter((run) => run !== newest), newest]);
  const trends = [
    { name: "drift", expected: "failed", histories: [drift] },
    { name: "unchanged", expected: "passed", histories: rotations },
    {
      name: "unchanged, one busy run",
      expected: "passed",
      histories: on("busy").flatMap((busy) => rotations.map((history) => history.with(0, busy))),
    },
  ];
  const outcomes = trends.map(({ name, expected, histories }) => {
    const whole = histories.filter(({ length }) => length === TREND_LENGTH);
    const right = whole.filter((history) => judgeTrend(history).status === expected).length;
    console.log(
      `Trend, ${name}: ${right} of ${whole.length} ${expected}, from ${new Set(whole.flat()).size} independent runs.`,
    );
    return whole.length > 0 && right === whole.length;
  });
  return outcomes.every(Boolean);
}

function judgeTrend(history: readonly LoadedRun[]): CompareResult {
  const runs = history.map((run) => ({ result: run.result, label: nameOf(run) }));
  return compareWithHistory(
    runs.slice(0, -1),
    runs.at(-1)!,
    { paired: false, sameOption: isSameOptionValue },
    compareMeta,
  );
}

/** The runs that follow an unchanged one in the drifting trend. */
function planDrift(first: StoredRun | undefined): PlannedRun[] {
  const costMs = first && load(first).result.latency?.[0]?.bestCase?.p50Ms;
  return Array.from({ length: costMs ? TREND_LENGTH - 1 : 0 }, (_, index) => ({
    lock: "own",
    machine: "idle",
    change: "drift",
    seed: FIRST_DRIFT_SEED + index,
    spinMs: costMs * (DRIFT_FACTOR ** (index + 1) - 1),
  }));
}

const isPassed = ({ status, verdict }: CompareResult): boolean => status === "passed" && verdict !== "inconclusive";

/**
 * Whether a gated metric detected the change. A failed check alone does not count, because this soak tests the metrics.
 */
const isRegressed = ({ status, metrics }: CompareResult): boolean =>
  status === "failed" && metrics.some(({ gated, verdict }) => gated && verdict === "regressed");

function planRuns(firstSeed: number): PlannedRun[] {
  const own = Object.entries(RUNS).flatMap(([machine, changes]) =>
    Object.entries(changes).flatMap(([change, count]) => Array(count).fill({ lock: "own", machine, change })),
  );
  const libraries = ["redlock", "python"].flatMap((lock) =>
    ["idle", "idle", "busy", "busy"].map((machine) => ({ lock, machine, change: "none" })),
  );
  return [...own, ...libraries].map((run, index) => ({ ...run, seed: firstSeed + index }));
}

const nameOf = ({ machine, change, lock, seed }: PlannedRun): string => `${machine} ${change} ${lock} ${seed}`;

const load = (run: StoredRun) => ({ ...run, result: findStoredResult(run.report, { cwd: ".", out: "." }).result });

type LoadedRun = ReturnType<typeof load>;

function judge(base: LoadedRun, head: LoadedRun): CompareResult {
  const result = compareResults(
    base.result,
    head.result,
    { paired: false, sameOption: isSameOptionValue },
    compareMeta,
  );
  const refused = explainWhyNotComparable(result.differences);
  if (refused !== undefined) throw new Error(refused);
  return result;
}

function describeRun(run: LoadedRun): string {
  const { acquire, stalls, cpu, bestCase, longUse } = run.result.latency?.[0] ?? {};
  const slices = run.result.fullLoad?.at(-1)?.slices;
  return [
    `${nameOf(run)}: exit ${run.exitCode}`,
    `${run.meanRunnable.toFixed(1)} runnable`,
    `acquire ${formatMs(acquire?.p50Ms)} / ${formatMs(acquire?.p99Ms)}`,
    `${formatPercent(stalls?.disturbedShare)} disturbed`,
    `best case ${formatMs(bestCase?.p50Ms)} / ${formatMs(bestCase?.p99Ms)} against ${formatMs(bestCase?.referenceMs)}`,
    `stall ${formatMs(longUse?.stallMs)}, costs ${longUse?.costs.map((cost) => cost.toFixed(1)).join(" ")}`,
    `CPU ${formatMs(cpu?.cycleMs)} against ${formatMs(cpu?.referenceMs)}`,
    `throughput ${slices && describeThroughputChange(summariseThroughput(slices))}`,
  ].join(", ");
}

function describePairs(pairs: readonly CompareResult[]): string {
  const tally = (names: string[]) =>
    [...groupBy(names, String)].map(([name, { length }]) => `${length} ${name}`).join(", ");
  const regressed = pairs.flatMap(({ metrics }) =>
    metrics.filter(({ verdict }) => verdict === "regressed").map(({ metric }) => metric),
  );
  const outcomes = pairs.map(({ status, verdict }) =>
    status === "passed" && verdict === "inconclusive" ? verdict : status,
  );
  return `${pairs.length} pairs: ${tally(outcomes)}. Regressed: ${tally(regressed) || "nothing"}.`;
}
