import { cpSync, existsSync, readdirSync, statSync } from "node:fs";
import { basename, join, relative, resolve } from "node:path";
import type { ConvergeRun } from "../../converge/crdt-run.ts";
import { campaignOf, mergeRuns, type ShardRun } from "../../converge/merge-shards.ts";
import { type ConvergePlan, parseConvergePlan } from "../../converge/plan.ts";
import { UsageError } from "../../core/errors.ts";
import { withStorageErrors } from "../../core/storage-error.ts";
import { assembleMatrixResult } from "../../lock/matrix/assemble-matrix.ts";
import type { LockScenarioCell, MatrixCellOutcome } from "../../lock/matrix/cells.ts";
import { MATRIX_CELLS_FOLDER, readMatrixCellOutcome } from "../../lock/matrix/stored-cells.ts";
import type { ConvergeResult } from "../../results/converge-schema.ts";
import { acceptedFindingsOfResult } from "../../results/known.ts";
import type { MatrixResult } from "../../results/matrix-schema.ts";
import type { SimulationResult } from "../../results/simulation-schema.ts";
import { PLAN_FILE, RESULT_FILE, readResult } from "../../results/store.ts";
import { parsePlan } from "../../results/stored-document.ts";
import { beginConvergeRun, buildConvergeResult, type ConvergeRequest } from "../converge/run.ts";
import type { CommandIo } from "../io.ts";
import {
  findMatrixScenarios,
  listPlannedMatrixCells,
  listSelfTestExpectations,
  type MatrixPlan,
  makeMatrixRerunFormatter,
  readFailOnOption,
  readMatrixPlan,
} from "../matrix/matrix.ts";
import { type RecordedRun, type RunRequest, recordRun } from "../run.ts";
import { findMatrixLocks } from "../workloads.ts";
import {
  type MergeInput,
  notAShardError,
  readShardFile,
  type ShardResult,
  summarizeShard,
  timeSpanOfShards,
  validateShards,
} from "./parts.ts";
import { mergeSimulations } from "./simulations.ts";

/** How deep runs are searched below a named folder: `artifacts/part-3/harness-results/converge-.../`. */
const DEEPEST = 4;

/**
 * Reads the results to merge, from run folders or folders that contain them, such as the artifacts of a CI.
 * @throws UsageError for a folder without results, and for results of different kinds
 */
export function readMergeInputs(named: readonly string[], cwd: string): MergeInput[] {
  const folders = named.flatMap((name) => {
    const found = runFoldersBelow(resolve(cwd, name), DEEPEST);
    if (found.length > 0) return found;
    throw new UsageError(`There is no result in ${resolve(cwd, name)} or its subfolders.`, {
      code: "NO_RUN",
    });
  });
  const inputs = eachOnce(
    folders.map((folder) => ({ source: relative(cwd, folder) || folder, folder, result: readResult(folder) })),
  );
  const [first] = inputs;
  const other = inputs.find(({ result }) => result.kind !== first?.result.kind);
  if (first && other) {
    throw new UsageError(
      `${first.source} is a run of kind ${first.result.kind}, but ${other.source} is of kind ${other.result.kind}. Only results of the same kind can be merged.`,
      { code: "BAD_SHARDS" },
    );
  }
  return inputs;
}

/**
 * Drops duplicate run folders, which arise when a CI upload turns the `latest` symlink into a copy. Compares entire
 * results, because run ids can collide across machines.
 */
function eachOnce(inputs: readonly MergeInput[]): MergeInput[] {
  const byResult = new Map<string, MergeInput>();
  for (const input of inputs) {
    const key = JSON.stringify(input.result);
    if (!byResult.has(key) || basename(input.folder) === input.result.id) byResult.set(key, input);
  }
  return [...byResult.values()];
}

/** Finds run folders. It does not follow links, because `latest` is a link to another run folder. */
function runFoldersBelow(folder: string, depth: number): string[] {
  if (!existsSync(folder) || !statSync(folder).isDirectory()) return [];
  if (existsSync(join(folder, RESULT_FILE))) return [folder];
  if (depth === 0) return [];
  return readdirSync(folder, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .flatMap((entry) => runFoldersBelow(join(folder, entry.name), depth - 1));
}

const INSTEAD_OF_LOCK =
  " To spread one run over several machines, use harness lock --remote-workers N with harness worker --join; to compare two runs, use harness compare BASE HEAD.";

/** Merges the shards of a run into one result, for `harness merge`. */
export async function mergeResults(
  inputs: readonly MergeInput[],
  output: RunRequest,
  io: CommandIo,
): Promise<RecordedRun<ConvergeResult | MatrixResult | SimulationResult>> {
  const options = { ...output, accepted: inputs[0] && acceptedFindingsOfResult(inputs[0].result) };
  const kind = inputs[0]?.result.kind;
  if (kind === "converge") return await mergeConverge(inputs as MergeInput<"converge">[], options, io);
  if (kind === "matrix") return await mergeMatrix(inputs as MergeInput<"matrix">[], options, io);
  if (kind === "simulation") return await mergeSimulations(inputs as MergeInput<"simulation">[], options, io);
  throw new UsageError(
    `Results of kind ${kind} cannot be merged: they are not shards. Only shards of converge, of matrix and of simulations can be merged.${kind === "lock" ? INSTEAD_OF_LOCK : ""}`,
    { code: "BAD_SHARDS" },
  );
}

/** Merges the shards of a `harness converge` run into one result. */
async function mergeConverge(
  inputs: readonly MergeInput<"converge">[],
  options: RunRequest,
  io: CommandIo,
): Promise<RecordedRun<ConvergeResult>> {
  const parts = validateShards(inputs.map(readConvergePart), ({ campaign }) => campaign);
  const [first] = parts as [ConvergePart];
  const { plan, result } = first;
  const run = mergeRuns(parts, {
    names: plan.crdts.map(({ name }) => name),
    schedules: plan.schedules,
    timeMs: plan.timeMs,
  });
  const { startedAt, durationMs } = timeSpanOfShards(parts);
  const request = requestOf(first, run, options);
  return await recordRun({ kind: "converge", request, io, startedAt }, async (merged) => {
    beginConvergeRun(request, merged, io);
    return {
      ...buildConvergeResult(request, run, merged, io),
      shards: parts.map(summarizeShard),
      durationMs,
      environment: result.environment,
      tool: result.tool,
    };
  });
}

interface ConvergePart extends ShardRun, ShardResult {
  result: ConvergeResult;
  plan: ConvergePlan;
  campaign: Readonly<Record<string, unknown>>;
}

function readConvergePart({ source, folder, result }: MergeInput<"converge">): ConvergePart {
  const file = join(folder, PLAN_FILE);
  const stored = parsePlan(readShardFile(file), { file, kind: "converge", parse: parseConvergePlan });
  const plan = { ...stored, generator: result.generator };
  if (plan.shard === undefined) throw notAShardError(source, "campaign");
  return {
    source,
    result,
    shard: plan.shard,
    plan,
    campaign: campaignOf(plan),
    run: runOf(folder, result, source),
  };
}

function runOf(folder: string, result: ConvergeResult, source: string): ConvergeRun {
  const { mode, seed, threads, status, statusReason, crdts, warnings, durationMs } = result;
  const names = crdts.flatMap(({ failures }) => failures.flatMap(({ file }) => (file === undefined ? [] : [file])));
  const files = names.map((name) => {
    const path = join(folder, name);
    if (existsSync(path)) return [name, readShardFile(path)] as const;
    throw new UsageError(
      `${source} refers to the counterexample ${name}, which is missing. Copy the shard's whole folder.`,
      {
        code: "NO_FILE",
      },
    );
  });
  return {
    mode: mode as ConvergeRun["mode"],
    seed,
    threads,
    status,
    statusReason,
    crdts,
    warnings,
    durationMs,
    files: Object.fromEntries(files),
  };
}

/** Rebuilds the options of an unsharded `harness converge` run from one shard, for the merged result. */
function requestOf({ plan, result }: ConvergePart, run: ConvergeRun, options: RunRequest): ConvergeRequest {
  const { shard: _, ...whole } = plan;
  const { shard: _shard, threads: _threads, ...config } = result.config as Record<string, string>;
  return {
    plan: { ...whole, threads: run.threads },
    config,
    replay: result.replay.replace(/ --shard \S+/, "").replace(/ --threads \S+/, ""),
    ...options,
  };
}

/**
 * Merges the shards of a `harness matrix` run, and copies the results of all their lock/scenario pairs into the new run
 * folder.
 */
async function mergeMatrix(
  inputs: readonly MergeInput<"matrix">[],
  options: RunRequest,
  io: CommandIo,
): Promise<RecordedRun<MatrixResult>> {
  const parts = validateShards(inputs.map(readMatrixPart), ({ plan: { shard: _, ...whole } }) => whole);
  const [first] = parts as [MatrixPart];
  const { shard: _, ...plan } = first.plan;
  const scenarios = findMatrixScenarios(plan.scenarios);
  const locks = await findMatrixLocks(plan.locks, io.cwd);
  const cells = listPlannedMatrixCells(plan, { locks, scenarios });
  const outcomes = unite(parts, cells);
  const expectations = listSelfTestExpectations(plan);
  const { startedAt, durationMs } = timeSpanOfShards(parts);
  return await recordRun({ kind: "matrix", request: options, io, startedAt }, async (run) => {
    const { folder } = run;
    folder.writePlan(plan);
    run.storing(() => {
      for (const part of parts) {
        const from = join(part.folder, MATRIX_CELLS_FOLDER);
        if (existsSync(from))
          withStorageErrors(from, () => cpSync(from, join(folder.path, MATRIX_CELLS_FOLDER), { recursive: true }));
      }
    });
    return {
      ...assembleMatrixResult({
        locks,
        scenarios,
        cells,
        outcomes,
        expectations,
        meta: { ...run.envelope(), ...metaOf(parts), durationMs, replayOf: makeMatrixRerunFormatter(plan) },
      }),
      shards: parts.map(summarizeShard),
    };
  });
}

interface MatrixPart extends ShardResult {
  folder: string;
  result: MatrixResult;
  plan: MatrixPlan;
}

function readMatrixPart({ source, folder, result }: MergeInput<"matrix">): MatrixPart {
  const plan = readMatrixPlan(folder);
  if (plan.shard === undefined) throw notAShardError(source, "matrix");
  return { source, folder, result, plan, shard: plan.shard };
}

/**
 * Collects the outcome of each lock/scenario pair from the matrix's shards.
 * @throws UsageError if a pair ran in two shards
 */
function unite(parts: readonly MatrixPart[], cells: readonly LockScenarioCell[]): Map<string, MatrixCellOutcome> {
  const outcomes = new Map<string, MatrixCellOutcome>();
  const ranIn = new Map<string, MatrixPart>();
  for (const cell of cells) {
    for (const part of parts) {
      const outcome = readMatrixCellOutcome(part.folder, cell);
      if (!outcome) continue;
      const other = ranIn.get(cell.id);
      if (other) {
        throw new UsageError(
          `The matrix cell ${cell.id} appears in two shards, ${other.source} and ${part.source}. Merge only the shards of one run.`,
          { code: "BAD_SHARDS" },
        );
      }
      ranIn.set(cell.id, part);
      outcomes.set(cell.id, outcome);
    }
  }
  return outcomes;
}

function metaOf(parts: readonly MatrixPart[]) {
  const [{ result }] = parts as [MatrixPart];
  const { shard: _, ...config } = result.config;
  const warnings = parts
    .flatMap((part) => part.result.warnings)
    .filter((text) => !/^This is part \d+ of \d+/.test(text));
  return {
    seed: result.seed,
    config,
    replay: result.replay.replace(/ --shard \S+/, ""),
    tool: result.tool,
    environment: result.environment,
    warnings: [...new Set(warnings)],
    failOn: readFailOnOption(config),
  };
}
