// Implements `harness compare --settle`: repeats two stored runs, interleaved, until their unclear figures are clear.
import { realpathSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { parse } from "shell-quote";
import { type CompareMeta, compareResults } from "../../../reports/compare/compare.ts";
import type { CompareOptions } from "../../../reports/compare/judge.ts";
import { MAX_SETTLING_PAIRS, needsMorePairs, settleComparison } from "../../../reports/compare/settle.ts";
import { isUnclear, listMetrics } from "../../../reports/compare/verdict.ts";
import { formatDurationMs } from "../../core/config/units.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import type { CompareResult } from "../../results/compare-schema.ts";
import type { RunResult } from "../../results/result-schema.ts";
import type { CommandIo } from "../io.ts";
import type { Run } from "../run.ts";
import { type ComparedCommandName, type ComparisonSide, playPairs } from "./pairs.ts";

type Sides = Record<"base" | "head", ComparisonSide>;

/**
 * Each side repeats its stored command in its own folder.
 * @throws UsageError if both would run the same code
 */
export function planSettlingRuns(
  unclear: CompareResult,
  [baseRun, headRun]: readonly [RunResult, RunResult],
  folders: Record<"base" | "head", string>,
  { environment }: CommandIo,
): Sides {
  const planSide = (name: "base" | "head", stored: RunResult): ComparisonSide => {
    // A stored command has a variable in place of each secret. An absolute path would make the base load the head's
    // code.
    const words = parse(stored.replay.replaceAll(`${folders.head}/`, "./"), environment as Record<string, string>);
    const [, , kind, ...options] = words.map((word) => (typeof word === "string" ? word : ""));
    if (kind !== stored.kind)
      throw invalidOptionsError(
        `--settle cannot repeat ${unclear[name].label}, because it is a replay or a merged run.`,
      );
    return {
      label: `The ${name} in ${folders[name]}`,
      kind: kind as ComparedCommandName,
      bin: resolveDistFile("harness/cli/bin.js"),
      cwd: folders[name],
      args: shorten(withoutOptions(options, ["--seed", "--assert"]), stored, unclear),
      setsOwnLength: true,
    };
  };
  const [base, head] = [planSide("base", baseRun), planSide("head", headRun)];
  if (realpathSync(folders.base) === realpathSync(folders.head) && isDeepStrictEqual(base.args, head.args))
    throw invalidOptionsError(
      "--settle names this folder, so the head would be compared with itself. Name the base's checkout.",
    );
  return { base, head };
}

const withoutOptions = (words: readonly string[], flags: readonly string[]): string[] =>
  words.filter((word, index) => !flags.includes(word) && !flags.includes(words[index - 1] ?? ""));

/** Cuts a lock run to one round, and skips the tests that measure none of the unclear figures. */
function shorten(options: readonly string[], stored: RunResult, { metrics }: CompareResult): string[] {
  // A pure benchmark loses its latency and throughput phases if it is shortened, and a sweep sets its own lengths.
  const testsJobs =
    stored.kind === "lock" && stored.tests?.some(({ name, skipped }) => name === "duplicates" && !skipped);
  if (!testsJobs || stored.sweep) return [...options];
  // A limit from the configuration file may need the throughput too.
  const needsThroughput =
    [stored.config.assert ?? []].flat().length > 0 ||
    metrics.some((figure) => figure.metric === "fullLoad" && isUnclear(figure));
  return [
    ...withoutOptions(options, ["--rounds", "--duration"]),
    "--rounds",
    "1",
    "--duration",
    formatDurationMs(stored.plan.roundMs),
    "--skip-tests",
    `plain-handler,trials,search${needsThroughput ? "" : ",throughput"}`,
  ];
}

interface SettlingContext {
  statistics: CompareOptions;
  meta: Omit<CompareMeta, "labels">;
  run: Run<"compare">;
  io: CommandIo;
}

export async function settleByRunning(
  unclear: CompareResult,
  sides: Sides,
  { statistics, meta, run, io }: SettlingContext,
): Promise<CompareResult> {
  const { cwd, environment, signal, progress } = io;
  progress.note(
    `Unclear: ${listMetrics(unclear.metrics.filter(isUnclear))}. Running base and head again, interleaved.`,
  );
  const cutShort = (statusReason: string): CompareResult => ({ ...unclear, status: "interrupted", statusReason });
  run.begin(cutShort);
  const plan = {
    ...sides,
    pairs: MAX_SETTLING_PAIRS,
    roundMs: 0,
    firstSeed: unclear.seed,
    firstNumber: 1,
    totalRounds: 2 * MAX_SETTLING_PAIRS,
  };
  const context = {
    supervisor: await run.supervisor(),
    cwd,
    environment,
    signal,
    progress,
    folder: run.folder.path,
    startedMs: performance.now(),
  };
  const labels = { base: unclear.base.label, head: unclear.head.label };
  const pairs: CompareResult[] = [];
  let result = unclear;
  for await (const { base, head } of playPairs(plan, context)) {
    pairs.push(compareResults(base, head, statistics, { ...meta, labels }));
    result = settleComparison(unclear, pairs, statistics);
    if (!needsMorePairs(result)) break;
  }
  const reason = run.interruption();
  return reason === undefined ? { ...result, ...run.envelope() } : cutShort(reason);
}
