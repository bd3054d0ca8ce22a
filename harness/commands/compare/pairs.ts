// Runs base and head alternately, each run in a process of its own.
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { formatDurationMs } from "../../core/config/units.ts";
import { UnavailableError, UsageError } from "../../core/errors.ts";
import { makeFolders, withStorageErrors } from "../../core/storage-error.ts";
import { type Supervisor, spawnSupervised } from "../../core/supervisor/parent.ts";
import { HISTORY_FILE } from "../../history/journal.ts";
import { parseResult, type Result, type RunResult } from "../../results/result-schema.ts";
import type { ProgressDisplay } from "../terminal.ts";

export type ComparedCommandName = "lock" | "converge" | "matrix" | "bench";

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
  /** True if `args` say how long a run takes and what it includes. */
  setsOwnLength?: boolean;
}

export interface PairPlan {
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
export interface PlayedPair {
  base: RunResult;
  head: RunResult;
}

interface PairContext extends ProcessContext {
  folder: string;
  progress: ProgressDisplay;
  startedMs: number;
}

/**
 * Interleaves base and head, in the order ABBA. So if the machine becomes slower over minutes, both sides become
 * slower. Yields each pair when it is complete.
 */
export async function* playPairs(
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

export interface ProcessContext {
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
export async function planRound(order: RoundOrder, context: ProcessContext): Promise<void> {
  const { side } = order;
  const ended = await run(side, [...side.args, ...roundArgs(order), "--dry-run"], context);
  context.signal.throwIfAborted();
  if (ended.code !== 0) throw failureOf(side, ended.code, ended.stderr);
}

function roundArgs({ side, seed, roundMs, folder }: RoundOrder): string[] {
  const each = ["--json", "--quiet", "--reporter", "terminal", "--out", folder];
  if (side.setsOwnLength) return [...(side.kind === "bench" ? [] : ["--seed", String(seed)]), ...each];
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
  // Cancelling sends SIGTERM, so the child can heal its faults and store a partial result. The supervisor cleans up any
  // leftovers.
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
