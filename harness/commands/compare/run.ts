import { readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import {
  type CompareMeta,
  compareResults,
  explainWhyNotComparable,
  listRunSettingDifferences,
} from "../../../reports/compare/compare.ts";
import type { CompareOptions } from "../../../reports/compare/judge.ts";
import {
  confirmComparison,
  regressionNeedsConfirmation,
  suggestThresholdsFromNoise,
} from "../../../reports/compare/verdict.ts";
import { formatDurationMs } from "../../core/config/units.ts";
import { HarnessError, UnavailableError, UsageError } from "../../core/errors.ts";
import { makeFolders, withStorageErrors } from "../../core/storage-error.ts";
import { type Supervisor, spawnSupervised, startSupervisor } from "../../core/supervisor/parent.ts";
import { HISTORY_FILE } from "../../history/journal.ts";
import type { CompareResult } from "../../results/compare-schema.ts";
import { collectLockMeasurements } from "../../results/lock-metrics.ts";
import { parseResult, type Result, type RunResult } from "../../results/result-schema.ts";
import { mergeRunsAsRounds } from "../../results/unite-rounds.ts";
import { roundsForComparison } from "../../statistics/significance.ts";
import type { CommandIo } from "../io.ts";
import type { ResolvedCommandOptions } from "../request.ts";
import { type RecordedRun, type Run, recordRun } from "../run.ts";
import type { LabelledStoredResult } from "../stored-run.ts";
import type { ProgressDisplay } from "../terminal.ts";
import { findComparedRuns } from "./stored-sides.ts";

/** The validated options of `harness compare`, whether it compares stored results or runs both versions with `--run`. */
export interface CompareRequest extends ResolvedCommandOptions {
  statistics: CompareOptions;
  sides: readonly string[];
}

export type ComparedCommandName = "lock" | "converge" | "matrix" | "bench";

/** The checked options of `harness compare --run`. */
export interface InterleavedCompareRequest extends CompareRequest {
  base: ComparisonSide;
  head: ComparisonSide;
  pairs: number;
  roundMs: number;
  seed: number;
  calibrate: boolean;
}

/** The base or head of `harness compare --run`: a build of Holdfast, and what it runs. */
export interface ComparisonSide {
  /** The name of the base or head in reports: the argument as the user wrote it. */
  label: string;
  kind: ComparedCommandName;
  /** The absolute path of the `harness` executable to run. */
  bin: string;
  /** The working directory of the base or head run. Default: that of `harness compare`. */
  cwd?: string | undefined;
  /** The command-line options of the base or head run, excluding those that `harness compare` sets itself. */
  args: readonly string[];
}

/**
 * Interleaves base and head, and compares them pair by pair. If there is a regression, a second batch of pairs must confirm it before the comparison
 * fails.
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
    const second = await playAll(batch(2), context);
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
  const supervisor = await startSupervisor({ runId: `compare-${process.pid}-planned` });
  try {
    await refuseUnplannable(request, { supervisor, cwd, environment, signal });
  } finally {
    await supervisor.close();
  }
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

/** Compares two stored results, and stores the comparison. */
export async function compareStoredResults(
  request: CompareRequest,
  io: CommandIo,
): Promise<RecordedRun<CompareResult>> {
  const [base, head] = findComparedRuns(request.sides, { cwd: io.cwd, out: request.outFolder }) as [
    LabelledStoredResult,
    LabelledStoredResult,
  ];
  const refused = explainWhyNotComparable(
    listRunSettingDifferences(base.result, head.result, request.statistics.sameOption),
  );
  if (refused !== undefined && request.statistics.force !== true)
    throw new UsageError(refused, { code: "NOT_COMPARABLE" });

  return await recordRun({ kind: "compare", request, io }, async (run) =>
    compareResults(base.result, head.result, request.statistics, {
      ...run.envelope(),
      config: request.config,
      replay: request.replay,
      labels: { base: base.label, head: head.label },
      warnings: [...warningsAbout("base", base), ...warningsAbout("head", head)],
    }),
  );
}

/** Warns if a compared run was interrupted or has no verdict, because its findings may then be incomplete. */
function warningsAbout(side: "base" | "head", { result }: LabelledStoredResult): string[] {
  if (result.status === "interrupted") return [`The ${side} was interrupted, so its findings may be incomplete.`];
  if (result.status === "unknown") return [`The ${side} has no verdict: ${result.statusReason}`];
  return [];
}

interface PairPlan {
  base: ComparisonSide;
  head: ComparisonSide;
  pairs: number;
  roundMs: number;
  /** The seed that the first pair of base and head rounds shares. Each later pair adds 1. */
  firstSeed: number;
  /** The 1-based number of the first pair of rounds, used in names and in the progress line. */
  firstNumber: number;
  /** The total number of base and head rounds, shown in the progress line. */
  totalRounds: number;
}

/** The results of one base round and one head round, which ran back to back with the same seed. */
interface PlayedPair {
  base: RunResult;
  head: RunResult;
}

interface PairContext extends ProcessContext {
  folder: string;
  progress: ProgressDisplay;
  startedMs: number;
}

/**
 * Interleaves base and head, in the order ABBA. So if the machine becomes slower over minutes, both sides become slower. Yields each pair when it is
 * complete.
 */
async function* playPairs(
  plan: PairPlan,
  { folder, progress, startedMs, ...context }: PairContext,
): AsyncGenerator<PlayedPair> {
  for (let index = 0; index < plan.pairs && !context.signal.aborted; index++) {
    const number = plan.firstNumber + index;
    const results: Partial<PlayedPair> = {};
    try {
      for (const name of baseHeadRunOrder(number)) {
        const done = 2 * (number - 1) + Object.keys(results).length;
        const elapsedMs = performance.now() - startedMs;
        progress.update({
          phase: `pair ${number} of ${plan.totalRounds / 2}, ${name}`,
          elapsedMs,
          totalMs: done > 0 ? (elapsedMs / done) * plan.totalRounds : undefined,
        });
        const side = plan[name];
        const result = await runSide(
          {
            side,
            seed: (plan.firstSeed + index) % 2 ** 32,
            roundMs: plan.roundMs,
            folder: join(folder, "rounds", `${String(number).padStart(2, "0")}-${name}`),
          },
          context,
        );
        if (result.kind === "compare" || result.kind === "explore" || result.kind === "simulation")
          throw new UsageError(`${side.label} is a run of kind ${result.kind}, which has no measurements to compare.`);
        results[name] = result;
      }
    } catch (error) {
      if (context.signal.aborted) return;
      throw error;
    }
    if (results.base !== undefined && results.head !== undefined) yield { base: results.base, head: results.head };
  }
}

/** Runs all pairs of base and head rounds, and returns their results as an array. */
async function playAll(plan: PairPlan, context: PairContext): Promise<PlayedPair[]> {
  const played: PlayedPair[] = [];
  for await (const pair of playPairs(plan, context)) played.push(pair);
  return played;
}

/** Whether base or head runs first in a pair of rounds. The order alternates (ABBA). */
export function baseHeadRunOrder(number: number): readonly ("base" | "head")[] {
  return number % 2 === 1 ? ["base", "head"] : ["head", "base"];
}

interface RoundOrder {
  side: ComparisonSide;
  seed: number;
  roundMs: number;
  /** The parent folder in which this round's run folder is created. */
  folder: string;
}

interface ProcessContext {
  supervisor: Supervisor;
  cwd: string;
  environment: Readonly<Record<string, string | undefined>>;
  signal: AbortSignal;
}

/** Runs one base or head round in a child process, using that version's Holdfast build, and returns its result. */
async function runSide(order: RoundOrder, context: ProcessContext): Promise<Result> {
  const { side, folder } = order;
  withStorageErrors(folder, () => makeFolders(folder));
  const { code, stdout, stderr } = await run(side, [...side.args, ...roundArgs(order)], context);
  context.signal.throwIfAborted();
  if (stdout.trim() === "") throw failureOf(side, code, stderr);
  const result = parseResult(stdout, `The result of ${side.label}`);
  if (result.status === "interrupted") throw new Error(`${side.label} was interrupted: ${result.statusReason}`);
  if (result.findings.length === 0) forgetHistory(folder);
  return result;
}

/** Validates the base's or head's options by running them with --dry-run. */
async function planRound(order: RoundOrder, context: ProcessContext): Promise<void> {
  const { side } = order;
  const ended = await run(side, [...side.args, ...roundArgs(order), "--dry-run"], context);
  context.signal.throwIfAborted();
  if (ended.code !== 0) throw failureOf(side, ended.code, ended.stderr);
}

function roundArgs({ side, seed, roundMs, folder }: RoundOrder): string[] {
  const each = ["--json", "--quiet", "--reporter", "terminal", "--out", folder];
  const length = formatDurationMs(roundMs);
  switch (side.kind) {
    case "lock":
      // The baselines without a lock take two thirds of the time, and are the same for base and head.
      return ["--no-control", "--rounds", "1", "--duration", length, "--seed", String(seed), ...each];
    case "converge": {
      const counted = side.args.some((word) => /^--(schedules|exhaustive|zoo|index)\b/.test(word));
      return [...(counted ? [] : ["--time", length]), "--seed", String(seed), ...each];
    }
    case "matrix":
      return ["--seed", String(seed), ...each];
    case "bench":
      return ["--rounds", "1", "--time", length, ...each];
  }
}

interface Ended {
  code: number | null;
  stdout: string;
  stderr: string;
}

async function run(
  side: ComparisonSide,
  args: readonly string[],
  { supervisor, cwd, environment, signal }: ProcessContext,
): Promise<Ended> {
  // Cancelling sends SIGTERM, so the child can heal its faults and store a partial result. The supervisor cleans up any leftovers.
  const options = {
    cwd: side.cwd ?? cwd,
    env: environment,
    stdin: "ignore",
    buffer: true,
    cancelSignal: signal,
  } as const;
  const {
    exitCode = null,
    stdout,
    stderr,
  } = await spawnSupervised(supervisor, process.execPath, [side.bin, side.kind, ...args], options);
  return { code: exitCode, stdout: String(stdout), stderr: String(stderr) };
}

function failureOf({ label, kind, args }: ComparisonSide, code: number | null, stderr: string): Error {
  const said = stderr.trim().split("\n").slice(-6).join("\n");
  if (code === 64) return new UsageError(labelErrorWithBaseOrHead(label, said), { code: "SIDE_REFUSED" });
  if (code === 69) return new UnavailableError(labelErrorWithBaseOrHead(label, said), { code: "SIDE_UNAVAILABLE" });
  const command = `harness ${[kind, ...args].join(" ")}`;
  return new Error(`${label}: ${command} ended with ${code ?? "a signal"} and no result. Output: ${said}`);
}

/** Prefixes a message with a label, without repeating an option that ends the label and also starts the message. */
export function labelErrorWithBaseOrHead(label: string, said: string): string {
  const option = /^(--.*?): /.exec(said)?.[1];
  return option !== undefined && label.endsWith(option) ? `${label}${said.slice(option.length)}` : `${label}: ${said}`;
}

/** Removes the history of a round without findings, because the histories of many rounds would fill the disk. */
function forgetHistory(folder: string): void {
  for (const name of readdirSync(folder)) rmSync(join(folder, name, HISTORY_FILE), { force: true });
}

const hasBenchmarks = ({ base, head }: Record<"base" | "head", RunResult>): boolean =>
  [base, head].every((side) => side.kind === "lock" && side.latency !== undefined);

/** Replaces each round's lock latencies with those of the latency benchmark, because rounds share the machine with other work. */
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
