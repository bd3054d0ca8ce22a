// Checks that `harness compare` distinguishes a slower lock from a slower machine. Records real runs on an idle machine, on a busy one and
// on a single core, and compares their HTML reports pairwise. Runs already in --out are reused, and --only limits which are added.

import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { isSameOptionValue } from "../../harness/commands/compare/request.ts";
import { findStoredResult } from "../../harness/commands/stored-run.ts";
import { groupBy } from "../../harness/core/collections.ts";
import type { CompareResult } from "../../harness/results/compare-schema.ts";
import { compareResults, explainWhyNotComparable } from "../../reports/compare/compare.ts";
import { formatMs, formatPercent } from "../../reports/format.ts";
import { describeThroughputChange, summariseThroughput } from "../../reports/summary/throughput.ts";
import { compareMeta } from "../fixtures/results/compare-result.ts";
import { type PlannedRun, readRuns, type StoredRun, storeRun } from "./compare-runs.ts";

const CHANGES =
  "round-trip sleep tail throughput retry spin-tail script-tail timer-leak compute throws growth stall".split(" ");
const TWO_OF_EACH = Object.fromEntries(CHANGES.map((change) => [change, 2]));
/** The number of runs for each machine state and change. Two changed runs and five unchanged ones give ten pairs. */
const RUNS = { idle: { none: 5, ...TWO_OF_EACH }, busy: { none: 5, ...TWO_OF_EACH }, "one-core": { none: 5 } };
const MIN_PASSED_SHARE = 0.95;
const MIN_FOUND_SHARE = 0.9;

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
  for (const run of planRuns(Number(values.seed))) {
    const isStored = readRuns(folder).some((one) => nameOf(one) === nameOf(run));
    if (!isStored && nameOf(run).match(values.only)) await storeRun(run, folder, values.bin, values.duration);
  }
  const runs = readRuns(folder).map(load);
  for (const run of runs) console.log(describeRun(run));
  const unchanged = runs.filter(({ change }) => change === "none");
  const same = unchanged.flatMap((base) =>
    unchanged.filter((head) => head !== base && head.lock === base.lock).map((head) => judge(base, head)),
  );
  console.log(`\nUnchanged code: ${describePairs(same)}`);
  for (const [group, own] of groupBy(unchanged, (run) => (run.lock === "own" ? run.machine : run.lock))) {
    const seeds = own.map(({ seed }) => seed);
    const pairs = same.filter(({ base, head }) => seeds.includes(base.seed) && seeds.includes(head.seed));
    console.log(`  both ${group}: ${describePairs(pairs)}`);
  }
  let isGood = same.length > 0 && !same.some(({ status }) => status === "failed");
  isGood &&= same.filter(isPassed).length >= MIN_PASSED_SHARE * same.length;
  const changed = runs.filter((run) => !unchanged.includes(run));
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

const isPassed = ({ status, verdict }: CompareResult): boolean => status === "passed" && verdict !== "inconclusive";

/** Whether a gated metric detected the change. A failed check alone does not count, because this soak tests the metrics. */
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
