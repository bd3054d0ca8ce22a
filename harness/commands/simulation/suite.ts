import { randomInt } from "node:crypto";
import { basename } from "node:path";
import { shellQuote } from "../../core/config/option.ts";
import { messageOf } from "../../core/errors.ts";
import { StorageError } from "../../core/storage-error.ts";
import type { Shard } from "../../results/shards.ts";
import type { SimulationResult, SuiteSimulationResult } from "../../results/simulation-schema.ts";
import { mergeSimulationResults } from "../../results/simulation-suite.ts";
import { makeRunSubfolder } from "../../results/store.ts";
import type { CommandIo } from "../io.ts";
import { type CommandRequestContext, type ResolvedCommandOptions, resolveCommandOptions } from "../request.ts";
import { type RecordedRun, type Run, recordRun } from "../run.ts";
import { listSimulations } from "./list.ts";
import {
  makeSimulationRequest,
  readShardOption,
  type SimulationOptions,
  type SimulationRequest,
  simulationOptionTable,
} from "./request.ts";
import { makeUnfinishedSimulationResult, recordSimulationRun } from "./run.ts";

/** The run's subfolder that contains one folder per simulation. */
export const SIMULATION_SUITE_FOLDER = "simulations";
const CAN_RUN = "the simulation can be run";

/** A request to search several simulations in one run, with a combined report. */
export interface SimulationSuiteRequest extends ResolvedCommandOptions {
  /** The suite's display name: the files, folders and globs as the user wrote them. */
  name: string;
  seed: number;
  shard: Shard | undefined;
  members: readonly SimulationRequest[];
}

/**
 * Builds the request for searching several simulations with one seed.
 * @param given files, folders and globs
 * @throws UsageError
 */
export async function makeSimulationSuiteRequest(
  given: readonly string[],
  options: SimulationOptions,
  context: CommandRequestContext,
): Promise<SimulationSuiteRequest> {
  const shard = readShardOption(options.values);
  const seed = options.values.seed ?? randomInt(2 ** 32);
  const seeded = { ...options, values: { ...options.values, seed } };
  const members: SimulationRequest[] = [];
  for (const name of await listSimulations(given, context.cwd))
    members.push(await makeSimulationRequest(name, seeded, context));
  const command = `explore ${given.map(shellQuote).join(" ")}`;
  return {
    ...(await resolveCommandOptions(command, simulationOptionTable, options, context, { seed })),
    name: given.join(" "),
    seed,
    shard,
    members,
  };
}

/** Runs one simulation or several on this machine. */
export const runSimulationsLocally = (
  request: SimulationRequest | SimulationSuiteRequest,
  io: CommandIo,
): Promise<RecordedRun<SimulationResult>> =>
  "members" in request ? recordSuite(request, io) : recordSimulationRun(request, io);

/** Searches the simulations one after another, each as if it ran alone. */
function recordSuite(request: SimulationSuiteRequest, io: CommandIo): Promise<RecordedRun<SimulationResult>> {
  const { name, seed, shard, config, replay, members } = request;
  return recordRun({ kind: "simulation", request, io }, async (run) => {
    const results = members.map(
      (member, index): SuiteSimulationResult => ({
        ...makeUnfinishedSimulationResult(
          { ...member, seed, shard, mode: "search" },
          run,
          "The search has not started.",
        ),
        folder: `${SIMULATION_SUITE_FOLDER}/${index + 1}-${basename(member.simulation.name)
          .replace(/[^\w.-]/g, "-")
          .slice(0, 80)}`,
      }),
    );
    const unite = (reason?: string) =>
      mergeSimulationResults({ ...results[0]!, ...run.envelope(), simulation: name, config, replay }, results, reason);
    run.begin(unite);
    for (const [index, member] of members.entries()) {
      if (run.interruption()) break;
      const { folder } = results[index]!;
      const label = `${member.simulation.name} (${index + 1} of ${members.length})`;
      results[index] = { ...(await searchMember(member, folder, run, labelProgress(io, label))), folder };
      run.save();
    }
    return unite(run.interruption());
  });
}

/** Searches one simulation of a suite. An error makes that simulation UNKNOWN instead of aborting the suite. */
async function searchMember(
  member: SimulationRequest,
  folderName: string,
  run: Run<"simulation">,
  io: CommandIo,
): Promise<SimulationResult> {
  const folder = makeRunSubfolder(run.folder, folderName);
  const { result, error } = await recordSimulationRun({ ...member, reporters: [] }, io, folder);
  if (error instanceof StorageError) run.breakOff(error);
  if (error === undefined || error instanceof StorageError) return result;
  const unknown: SimulationResult = {
    ...result,
    status: "unknown",
    statusReason: "The simulation could not be run.",
    properties: [{ name: CAN_RUN, state: "not tested", message: messageOf(error) }],
  };
  run.storing(() => folder.writeResult(unknown));
  return unknown;
}

const labelProgress = (io: CommandIo, label: string): CommandIo => ({
  ...io,
  setRunFolder() {},
  progress: {
    ...io.progress,
    update: (state) => io.progress.update({ ...state, phase: label }),
    announce: (text) => io.progress.announce(`${label}: ${text}`),
  },
});
