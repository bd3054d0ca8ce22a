import { tmpdir } from "node:os";
import { join } from "node:path";
import { type CompareMeta, compareResults } from "../../../reports/compare/compare.ts";
import type { CompareOptions } from "../../../reports/compare/judge.ts";
import {
  confirmComparison,
  regressionNeedsConfirmation,
  suggestThresholdsFromNoise,
} from "../../../reports/compare/verdict.ts";
import { HarnessError } from "../../core/errors.ts";
import { startSupervisor } from "../../core/supervisor/parent.ts";
import type { CompareResult } from "../../results/compare-schema.ts";
import { collectLockMeasurements } from "../../results/figures/lock-figure.ts";
import type { RunResult } from "../../results/result-schema.ts";
import { mergeRunsAsRounds } from "../../results/unite-rounds.ts";
import { roundsForComparison } from "../../statistics/significance.ts";
import type { CommandIo } from "../io.ts";
import type { ResolvedCommandOptions } from "../request.ts";
import { type RecordedRun, type Run, recordRun } from "../run.ts";
import {
  type ComparisonSide,
  type PairPlan,
  type PlayedPair,
  type ProcessContext,
  planRound,
  playPairs,
} from "./pairs.ts";

/**
 * The validated options of `harness compare`, whether it compares stored results or runs both versions with `--run`.
 */
export interface CompareRequest extends ResolvedCommandOptions {
  statistics: CompareOptions;
  sides: readonly string[];
  /** The base's checkout, in which an unclear comparison of stored results runs the base again. */
  settleIn: string | undefined;
}

/** The checked options of `harness compare --run`. */
export interface InterleavedCompareRequest extends CompareRequest {
  base: ComparisonSide;
  head: ComparisonSide;
  pairs: number;
  roundMs: number;
  seed: number;
  calibrate: boolean;
}

/**
 * Interleaves base and head, and compares them pair by pair. If there is a regression, a second batch of pairs must
 * confirm it before the comparison fails.
 */
export async function runInterleavedComparison(
  request: InterleavedCompareRequest,
  io: CommandIo,
): Promise<RecordedRun<CompareResult>> {
  const startedMs = performance.now();
  const { seed, pairs } = request;
  return await recordRun({ kind: "compare", request, io }, async (run) => {
    const around = {
      supervisor: await run.supervisor(),
      cwd: io.cwd,
      environment: io.environment,
      signal: io.signal,
    };
    await refuseUnplannable(request, around);
    const needed = roundsForComparison(1) + warmupOf(pairs);
    // Warn if there are too few pairs of rounds to detect a slowdown. Virtual time has no noise, so it is exempt.
    if (pairs < needed && !request.head.args.includes("--virtual")) {
      io.progress.note(
        `${pairs} ${pairs === 1 ? "pair of rounds shows" : "pairs of rounds show"} only new failures and changed counts. To detect a change in speed, use --pairs ${needed} or more.`,
      );
    }
    const { folder } = run;
    folder.writePlan(buildComparisonPlan(request));
    const judge = (played: readonly PlayedPair[]) => judged(request, played, metaOf(request, run));
    const cutShort = (played: readonly PlayedPair[], reason: string): CompareResult => ({
      ...(played.length > 0 ? judge(played) : noPair(request, metaOf(request, run))),
      ...interruption(reason, played.length, pairs),
    });
    const first: PlayedPair[] = [];
    run.begin((reason) => cutShort(first, reason));
    const context = { ...around, startedMs, folder: folder.path, progress: io.progress };
    const batch = (number: 1 | 2): PairPlan => ({
      base: request.base,
      head: request.head,
      pairs,
      roundMs: request.roundMs,
      firstSeed: seed + (number - 1) * pairs,
      firstNumber: 1 + (number - 1) * pairs,
      totalRounds: 2 * pairs * number,
    });
    try {
      for await (const pair of playPairs(batch(1), context)) {
        first.push(pair);
        run.save();
      }
    } catch (error) {
      if (error instanceof HarnessError && first.length === 0 && !io.signal.aborted) {
        folder.discard();
        throw error;
      }
      run.breakOff(error);
    }
    const reason = run.interruption();
    if (reason !== undefined) return cutShort(first, reason);
    const result = judge(first);
    if (!regressionNeedsConfirmation(result) || request.calibrate) return result;
    io.progress.note("Possible regression. Running a second batch of rounds to confirm it.");
    const second = await Array.fromAsync(playPairs(batch(2), context));
    const confirmed = second.length === pairs ? confirmComparison(result, judge(second), request.statistics) : result;
    const interrupted = run.interruption();
    if (interrupted === undefined) return confirmed;
    return { ...confirmed, ...interruption(interrupted, pairs + second.length, 2 * pairs) };
  });
}

/** Implements `harness compare --run --dry-run`: checks that the options of both base and head are valid. */
export async function validateBaseAndHeadPlans(
  request: InterleavedCompareRequest,
  { cwd, environment, signal }: CommandIo,
): Promise<void> {
  await using supervisor = await startSupervisor({ runId: `compare-${process.pid}-planned` });
  await refuseUnplannable(request, { supervisor, cwd, environment, signal });
}

/**
 * Dry-runs base and head, so that an invalid option or unknown lock is rejected before any round starts.
 * @throws UsageError or UnavailableError, with the failed dry run's message
 */
async function refuseUnplannable(
  { base, head, roundMs }: { base: ComparisonSide; head: ComparisonSide; roundMs: number },
  context: ProcessContext,
): Promise<void> {
  // This folder is never made, because --dry-run writes nothing.
  const folder = join(tmpdir(), "holdfast-planned");
  const plan = (side: ComparisonSide) => planRound({ side, seed: 1, roundMs, folder }, context);
  const planned = await Promise.allSettled([plan(base), plan(head)]);
  for (const each of planned) if (each.status === "rejected") throw each.reason;
}

/** Builds the plan of `harness compare --run`, which --dry-run prints and plan.json stores. */
export function buildComparisonPlan({ base, head, roundMs, calibrate, seed, pairs }: InterleavedCompareRequest) {
  const side = ({ label, kind, bin, cwd, args }: ComparisonSide) => ({ label, kind, bin, cwd, args: [...args] });
  return {
    schema: "harness.plan/1",
    kind: "compare",
    calibrate,
    seed,
    pairs,
    warmupPairs: warmupOf(pairs),
    roundMs,
    base: side(base),
    head: side(head),
  };
}

/** How many pairs of base and head rounds to discard as warm-up: the first, unless it is the only one. */
const warmupOf = (pairs: number): number => (pairs > 1 ? 1 : 0);

function judged(request: InterleavedCompareRequest, played: readonly PlayedPair[], meta: CompareMeta): CompareResult {
  const [base, head] = [unite(played, "base"), unite(played, "head")];
  const options: CompareOptions = { ...request.statistics, paired: true, warmupRounds: warmupOf(played.length) };
  const result = compareResults(base, head, options, meta);
  if (!request.calibrate) return result;
  const calibration = suggestThresholdsFromNoise(result, options.thresholds);
  const own = Object.fromEntries(calibration.map(({ metric, threshold }) => [metric, threshold]));
  // Compare again with the calibrated thresholds, so that a calibration does not report noise as a regression.
  return {
    ...compareResults(base, head, { ...options, thresholds: { ...options.thresholds, ...own } }, meta),
    calibration,
  };
}

function unite(played: readonly PlayedPair[], side: "base" | "head"): RunResult {
  return mergeRunsAsRounds(
    played.map((pair) => (played.every(hasBenchmarks) ? withBenchmarkTimings(pair[side]) : pair[side])) as [
      RunResult,
      ...RunResult[],
    ],
  );
}

function metaOf(request: InterleavedCompareRequest, run: Run<"compare">): CompareMeta {
  const { base, head, calibrate } = request;
  return {
    ...run.envelope(),
    config: request.config,
    replay: request.replay,
    labels: { base: base.label, head: calibrate ? `${head.label} again` : head.label },
  };
}

function interruption(reason: string, played: number, pairs: number): Pick<CompareResult, "status" | "statusReason"> {
  const compared =
    played === 0
      ? " No round finished on both base and head, so nothing is compared."
      : " The completed pairs were compared.";
  return {
    status: "interrupted",
    statusReason: `Interrupted after ${played} of ${pairs} pairs (${reason.replace(/\.$/, "")}).${compared}`,
  };
}

/** The placeholder result of a comparison that ended before base and head had each completed a round. */
function noPair(
  { base, head, statistics }: InterleavedCompareRequest,
  { labels, ...meta }: CompareMeta,
): Omit<CompareResult, "status" | "statusReason"> {
  const side = ({ kind, args }: ComparisonSide, label: string): CompareResult["base"] => ({
    id: meta.id,
    label,
    startedAt: meta.startedAt,
    status: "interrupted",
    statusReason: "The run ended before base and head had each completed a round.",
    seed: Number(meta.config.seed),
    argv: [kind, ...args],
    replay: meta.replay,
    tool: meta.tool,
    environment: meta.environment,
    findings: [],
  });
  return {
    schema: "harness.result/1",
    kind: "compare",
    ...meta,
    warnings: [],
    seed: Number(meta.config.seed),
    of: base.kind,
    base: side(base, labels.base),
    head: side(head, labels.head),
    comparable: true,
    differences: [],
    paired: statistics.paired,
    confirmed: null,
    rounds: { base: 0, head: 0, needed: 0 },
    metrics: [],
    correctness: [],
    spectra: [],
    findings: [],
    verdict: "inconclusive",
  };
}

const hasBenchmarks = ({ base, head }: Record<"base" | "head", RunResult>): boolean =>
  [base, head].every((side) => side.kind === "lock" && side.latency !== undefined);

/**
 * Replaces each round's lock latencies with those of the latency benchmark, because rounds share the machine with other
 * work.
 */
function withBenchmarkTimings(result: RunResult): RunResult {
  if (result.kind !== "lock") return result;
  const arms = result.arms.map((arm) => {
    const { latency } = collectLockMeasurements(result, arm);
    if (!latency) return arm;
    const { acquire, release, reference } = latency;
    return {
      ...arm,
      rounds: arm.rounds.map((round) => ({ ...round, acquire, acquireOutsideFaults: acquire, release, reference })),
    };
  });
  return { ...result, arms };
}
