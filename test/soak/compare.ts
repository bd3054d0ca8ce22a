// Does `harness compare` tell a slower lock from a slower machine? Makes real runs with the default options and different seeds,
// every second one beside busy processes, and compares their HTML reports in all pairs. Runs that --out has already are used again.
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { sameOption } from "../../harness/commands/compare/request.ts";
import { findResult } from "../../harness/commands/stored-run.ts";
import { groupBy } from "../../harness/core/collections.ts";
import type { CompareResult } from "../../harness/results/compare-schema.ts";
import { medianOf } from "../../harness/statistics/significance.ts";
import { compareResults, refusal } from "../../reports/compare/compare.ts";
import { formatChange, formatMs } from "../../reports/format.ts";
import { inRoundTrips } from "../../reports/summary/reference.ts";
import { compareMeta } from "../fixtures/results/compare-result.ts";
import { type PlannedRun, readRuns, type StoredRun, storeRun } from "./compare-runs.ts";

/** Of the pairs of unchanged code this share must pass, and of those with a slower head this share must fail. */
const GOALS = { passed: 0.9, found: 0.95 };

export async function soakCompare(args: string[]): Promise<number> {
  const { values } = parseArgs({
    args,
    options: {
      unchanged: { type: "string", default: "9" },
      slower: { type: "string", default: "5" },
      sleep: { type: "string", default: "2" },
      seed: { type: "string", default: "1" },
      out: { type: "string", default: "harness-results/soak-compare" },
      bin: { type: "string", default: "bin/harness.js" },
    },
  });
  const folder = resolve(values.out);
  const sleepMs = Number(values.sleep);
  for (const run of planRuns(Number(values.unchanged), Number(values.slower), sleepMs, Number(values.seed))) {
    const isStored = readRuns(folder).some((one) => one.seed === run.seed && one.sleepMs === run.sleepMs);
    if (!isStored) await storeRun(run, folder, values.bin);
  }
  const runs = readRuns(folder).map(load);
  for (const run of runs) console.log(describeRun(run));
  const unchanged = runs.filter((run) => run.sleepMs === 0);
  const same = unchanged.flatMap((base) => unchanged.filter((head) => head !== base).map((head) => judge(base, head)));
  const passed = same.filter(({ status, verdict }) => status === "passed" && verdict !== "inconclusive").length;
  const alarms = same.filter(({ status }) => status === "failed").length;
  console.log(`\nUnchanged code: ${same.length} pairs, ${passed} PASSED, ${alarms} FAILED.\n${describeNoise(same)}`);
  let isGood = alarms === 0 && passed >= GOALS.passed * same.length;
  for (const [slept, heads] of groupBy(runs, (run) => run.sleepMs)) {
    if (slept === 0) continue;
    const slower = unchanged.flatMap((base) => heads.map((head) => judge(base, head)));
    const found = slower.filter(({ metrics }) => metrics.some(({ verdict }) => verdict === "regressed")).length;
    console.log(`A sleep of ${slept} ms: ${slower.length} pairs, ${found} FAILED for their speed.`);
    if (slept === sleepMs) isGood &&= found >= GOALS.found * slower.length;
  }
  return isGood ? 0 : 1;
}

/** The slower runs stand between the others, so that a drift of the machine meets both kinds. */
function planRuns(unchanged: number, slower: number, sleepMs: number, firstSeed: number): PlannedRun[] {
  return Array.from({ length: Math.max(unchanged, slower) }, (_, index) => [
    ...(index < unchanged ? [{ seed: firstSeed + index, sleepMs: 0, isBusy: index % 2 === 1 }] : []),
    ...(index < slower ? [{ seed: firstSeed + unchanged + index, sleepMs, isBusy: index % 2 === 0 }] : []),
  ]).flat();
}

const load = (run: StoredRun) => ({ ...run, result: findResult(run.report, { cwd: ".", out: "." }).result });

type LoadedRun = ReturnType<typeof load>;

function judge(base: LoadedRun, head: LoadedRun): CompareResult {
  const result = compareResults(base.result, head.result, { paired: false, sameOption }, compareMeta);
  const refused = refusal(result.differences);
  if (refused !== undefined) throw new Error(refused);
  return result;
}

function describeRun({ seed, sleepMs, exitCode, meanRunnable, loadAverage, result }: LoadedRun): string {
  const arm = result.kind === "lock" ? result.arms.at(-1) : undefined;
  const acquire =
    arm && `${formatMs(arm.acquireOutsideFaults.p50Ms)}, ${inRoundTrips(arm, "acquire")?.toFixed(2)} round trips`;
  return `seed ${seed}, sleep ${sleepMs} ms: exit ${exitCode}, ${meanRunnable.toFixed(1)} runnable, load average ${loadAverage.toFixed(1)}, acquire p50 ${acquire}`;
}

/** For each metric: the greatest harm that unchanged code showed, and the smallest slowdown that could have been seen. */
function describeNoise(results: readonly CompareResult[]): string {
  const judged = results.flatMap(({ metrics }) => metrics.filter(({ judgedBy }) => judgedBy === "reference"));
  const lines = [...groupBy(judged, ({ metric }) => metric)].map(([metric, all]) => {
    const worst = Math.max(
      ...all.map(({ effect, better }) => (1 + (effect ?? 0)) ** (better === "lower" ? 1 : -1) - 1),
    );
    const seenMs = all.flatMap(({ smallestSeen: seen, unit }) => (seen && unit === "ms" ? seen.to - seen.from : []));
    const sizes = [Math.min(...seenMs), medianOf(seenMs), Math.max(...seenMs)].map(formatMs).join(" / ");
    const seen = seenMs.length === 0 ? "" : `; sees from ${sizes} (least / median / most)`;
    return `  ${metric}: at worst ${formatChange(worst)}, threshold ${formatChange(all[0]!.threshold)}${seen}`;
  });
  return lines.join("\n");
}
