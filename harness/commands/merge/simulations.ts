import { existsSync } from "node:fs";
import { join } from "node:path";
import { plural } from "../../../reports/format.ts";
import { OUTPUT_OPTION_KEYS } from "../../core/config/rerun-command.ts";
import { type AcceptedFinding, applyAcceptedFindings } from "../../results/known.ts";
import { assertSameRun, formatShard } from "../../results/shards.ts";
import type { SimulationCounterexample, SimulationResult } from "../../results/simulation-schema.ts";
import { addRerunCommandToViolation, findWorstStatus, mergeSimulationResults } from "../../results/simulation-suite.ts";
import { makeRunSubfolder, PLAN_FILE, type RunFolder } from "../../results/store.ts";
import { mergeSearches } from "../../simulation/explore/merge-shards.ts";
import { describeFindingKey } from "../../verdict/finding-key.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import type { CommandIo } from "../io.ts";
import { type RecordedRun, type RunRequest, recordRun } from "../run.ts";
import { COUNTEREXAMPLE_FILE, TIMELINE_FILE } from "../simulation/counterexample.ts";
import { explainSimulationStatus, formatCounterexampleCommand } from "../simulation/run.ts";
import {
  type MergeInput,
  notAShardError,
  readShardFile,
  summarizeShard,
  timeSpanOfShards,
  validateShards,
} from "./parts.ts";

/** The result of one shard, from a folder or from an agent. */
export interface SearchedShard {
  result: SimulationResult;
  /** Reads a file from the shard's run folder. */
  read(name: string): string;
}

/**
 * The run metadata of a merged result, such as its id and start time, which the caller supplies instead of the shards.
 */
export type MergedRunFields = Pick<
  SimulationResult,
  "id" | "startedAt" | "durationMs" | "argv" | "config" | "replay" | "simulation" | "shards"
>;

/** Merges the shards of a run of one or more simulations, including `harness app --virtual`. */
export async function mergeSimulations(
  inputs: readonly MergeInput<"simulation">[],
  options: RunRequest,
  io: CommandIo,
): Promise<RecordedRun<SimulationResult>> {
  const read = inputs.map((input) => {
    if (!input.result.shard) throw notAShardError(input.source, "search");
    return { ...input, shard: input.result.shard, read: (name: string) => readShardFile(join(input.folder, name)) };
  });
  const parts = validateShards(read, ({ result }) => describeSearch(result));
  // Check that all shards tested the same commit. Skip shards that ran outside a Git checkout, which have none.
  assertSameRun(
    parts.filter(({ result }) => result.environment.code),
    ({ result }) => ({ "the commit of the code": result.environment.code?.commit }),
  );
  // Check that all shards used the same known findings. Skip interrupted shards, which have not recorded them.
  assertSameRun(
    parts.filter(({ result }) => result.status !== "interrupted"),
    ({ result }) => ({
      "the list of known findings": result.known?.map((one) => `${one.subject}: ${describeFindingKey(one)}`),
    }),
  );
  const first = parts[0]!;
  const { startedAt, durationMs } = timeSpanOfShards(parts);
  return await recordRun({ kind: "simulation", request: options, io, startedAt }, async (run) => {
    // Read every input file before writing, so that a read error leaves no output folder behind.
    for (const part of parts) for (const name of listCounterexampleFiles(part.result)) part.read(name);
    if (existsSync(join(first.folder, PLAN_FILE))) run.folder.writeFile(PLAN_FILE, first.read(PLAN_FILE));
    const { id, argv } = run.envelope();
    const whole = { id, argv, startedAt: startedAt.toISOString(), durationMs, shards: parts.map(summarizeShard) };
    const { simulation } = first.result;
    return joinShards(
      parts,
      { ...whole, simulation, ...withoutShard(first.result) },
      { folder: run.folder, cwd: io.cwd, accepted: options.accepted ?? [] },
    );
  });
}

/** The search settings that must be equal in all shards. */
function describeSearch({ simulation, simulations, seed, config }: SimulationResult): Record<string, unknown> {
  const options = Object.entries(config).filter(
    ([key]) => !OUTPUT_OPTION_KEYS.has(key) && !["config", "shard", "cores"].includes(key),
  );
  return {
    "the simulation": simulations?.map((member) => member.simulation) ?? simulation,
    seed,
    ...Object.fromEntries(options),
  };
}

function withoutShard({ config: { shard: _, ...config }, replay }: SimulationResult) {
  return { config, replay: replay.replace(/ --shard \S+/, "") };
}

/** The paths of a result's counterexample files, relative to its run folder. */
export function listCounterexampleFiles({
  counterexample,
  further = [],
  simulations = [],
}: SimulationResult): string[] {
  const listOwn = ({ test }: SimulationCounterexample) => [COUNTEREXAMPLE_FILE, TIMELINE_FILE, test ?? []].flat();
  const own = [
    ...(counterexample ? listOwn(counterexample) : []),
    ...further.flatMap((one) => listOwn(one).map((name) => `${one.folder}/${name}`)),
  ];
  return [
    ...own,
    ...simulations.flatMap((member) => listCounterexampleFiles(member).map((name) => `${member.folder}/${name}`)),
  ];
}

interface Target {
  /** The folder into which the counterexamples are copied. */
  folder: RunFolder;
  cwd: string;
  accepted: readonly AcceptedFinding[];
}

/** Merges the shards of one search or suite into a single result. @throws StorageError */
export function joinShards(
  parts: readonly SearchedShard[],
  whole: MergedRunFields,
  { folder, cwd, accepted }: Target,
): SimulationResult {
  const { result: first } = parts[0]!;
  if (!first.simulations) return joinSearch(parts, whole, folder, cwd);
  const members = first.simulations.map((member, index) => {
    const own = parts.map(({ result, read }) => ({
      result: result.simulations![index]!,
      read: (name: string) => read(`${member.folder}/${name}`),
    }));
    const inner = makeRunSubfolder(folder, member.folder);
    const result = joinSearch(own, { ...whole, simulation: member.simulation, ...withoutShard(member) }, inner, cwd);
    inner.writeResult(applyAcceptedFindings(result, accepted));
    return { ...result, folder: member.folder };
  });
  return mergeSimulationResults({ ...first, ...whole, shard: undefined }, members);
}

function joinSearch(
  parts: readonly SearchedShard[],
  whole: MergedRunFields,
  folder: RunFolder,
  cwd: string,
): SimulationResult {
  const countFaults = ({ result }: SearchedShard) => result.counterexample?.schedule.faults.length ?? 1_000;
  const simplestFirst = parts.toSorted((a, b) => countFaults(a) - countFaults(b));
  const results = simplestFirst.map((part, rank) => {
    const { counterexample, shard } = part.result;
    const earlier = simplestFirst.slice(0, rank).map(({ result }) => result.counterexample?.property);
    if (!counterexample || earlier.includes(counterexample.property)) return part.result;
    if (rank === 0) return copyCounterexample(part, folder, cwd);
    // A report details only one counterexample. Other violated properties get a replay command in their table rows.
    const copied = copyCounterexample(part, makeRunSubfolder(folder, `shard-${shard!.index + 1}`), cwd);
    return { ...copied, properties: addRerunCommandToViolation(copied) };
  });
  const first = results[0]!;
  const merged = mergeSearches(results);
  const unfinished = listUnfinished(results);
  // Count unfinished shards as interrupted, because they contribute no properties to the verdict.
  const status = findWorstStatus([{ status: verdictOf(merged.properties) }, ...unfinished.map(() => INTERRUPTED)]);
  return {
    ...first,
    ...whole,
    ...merged,
    shard: undefined,
    share: undefined,
    status,
    statusReason:
      status === "interrupted"
        ? `${plural(unfinished.length, "shard")} did not finish: ${unfinished.slice(0, 8).join(", ")}. Run them again.`
        : explainSimulationStatus(merged, "search"),
    replay: first.counterexample?.replay ?? whole.replay,
  };
}

const INTERRUPTED = { status: "interrupted" } as const;

/** The shards that were interrupted, or for which no agent has answered. */
function listUnfinished(results: readonly SimulationResult[]): string[] {
  const { count } = results[0]!.shard!;
  const ended = new Set(results.filter(({ status }) => status !== "interrupted").map(({ shard }) => shard!.index));
  return [...Array(count).keys()].filter((index) => !ended.has(index)).map((index) => formatShard({ index, count }));
}

function copyCounterexample({ result, read }: SearchedShard, to: RunFolder, cwd: string): SimulationResult {
  const further = result.further?.map((one) => ({
    ...one,
    replay: formatCounterexampleCommand(makeRunSubfolder(to, one.folder).path, cwd),
  }));
  for (const name of listCounterexampleFiles(result)) to.writeFile(name, read(name));
  return {
    ...result,
    ...(further && { further }),
    counterexample: { ...result.counterexample!, replay: formatCounterexampleCommand(to.path, cwd) },
  };
}
