import { describeAnswered } from "../../agents/campaign.ts";
import { DEFAULT_SHARDS } from "../../agents/options.ts";
import { flagName } from "../../core/config/option.ts";
import { invalidOptionsError, UnavailableError } from "../../core/errors.ts";
import type { SimulationResult } from "../../results/simulation-schema.ts";
import { distributeShardsToRemoteAgents, type RemoteAgentOptions } from "../ask-agents.ts";
import type { CommandIo } from "../io.ts";
import { joinShards, type SearchedShard } from "../merge/simulations.ts";
import { openRemoteAgentQueue, sha256OfFile } from "../other-machines.ts";
import { type RecordedRun, recordRun } from "../run.ts";
import { canRunOnRemoteAgents, isBuiltInSimulation } from "./find.ts";
import {
  SHARD_TASK_SCHEMA_ID,
  type SimulationShardReply,
  type SimulationShardTask,
  simulationShardReplySchema,
} from "./messages.ts";
import type { SimulationOptions, SimulationRequest } from "./request.ts";
import { makeUnfinishedSimulationResult } from "./run.ts";
import type { SimulationSuiteRequest } from "./suite.ts";

/** Validates `--agents` and its related options. Undefined if the search runs locally. @throws UsageError */
export function readRemoteAgentOptions({ values, origins }: SimulationOptions): RemoteAgentOptions | undefined {
  const isAskedFor = (key: keyof typeof values) => /^(flag|code)$/.test(origins[key]?.kind ?? "");
  const { agents: address, shards = DEFAULT_SHARDS, agentQueue: queue, schedules } = values;
  if (!address) {
    const misplaced = (["shards", "agentQueue"] as const).find(isAskedFor);
    if (misplaced) throw invalidOptionsError(`--${flagName(misplaced)} requires --agents.`);
    return undefined;
  }
  if (values.shard) throw invalidOptionsError("--agents shards the run automatically: remove --shard.");
  if (isAskedFor("cores")) throw invalidOptionsError("--agents: each agent has its own --threads: remove --cores.");
  return { address, queue, shards: Math.min(shards, schedules ?? shards) };
}

/**
 * Returns a function that runs the search on remote agents and merges their results.
 * @throws UsageError if a simulation file is outside the working directory
 */
export function prepareDistributedSearch(
  request: SimulationRequest | SimulationSuiteRequest,
  agents: RemoteAgentOptions,
  cwd: string,
): (io: CommandIo) => Promise<RecordedRun<SimulationResult>> {
  const isSuite = "members" in request;
  const members = isSuite ? request.members : [request];
  const simulations = members.map(({ simulation }) => {
    const { name, file } = simulation;
    if (canRunOnRemoteAgents(simulation, cwd))
      return { name, sha256: isBuiltInSimulation(name) ? undefined : sha256OfFile(file) };
    throw invalidOptionsError(
      `Agents can run only files inside the working folder, but ${file} is outside ${cwd}. Run the command from a folder that contains the file.`,
    );
  });
  const first = members[0]!;
  const { seed, timeMs, isTimeGiven, schedules, faults } = first.search;
  const accepted = (request.accepted ?? []).flatMap((entry) =>
    entry.command === "explore" ? [{ ...entry, command: entry.command }] : [],
  );
  const named = {
    simulation: isSuite ? request.name : first.simulation.name,
    config: request.config,
    replay: request.replay,
  };
  return async (io) => {
    const queue = await openRemoteAgentQueue(agents.address);
    return await recordRun({ kind: "simulation", request, io }, async (run) => {
      const unfinished = (reason: string) => ({
        ...makeUnfinishedSimulationResult({ ...first, seed, mode: "search" }, run, reason),
        ...named,
      });
      run.begin(unfinished);
      const answered = await distributeShardsToRemoteAgents(run, io, {
        ...agents,
        ...queue,
        makeOrder: (shard): SimulationShardTask => ({
          schema: SHARD_TASK_SCHEMA_ID,
          campaign: run.folder.id,
          shard,
          simulations,
          isSuite,
          search: { seed, timeMs, isTimeGiven, schedules, faults },
          accepted,
        }),
        answerSchema: simulationShardReplySchema,
        count: ({ result }) => ({ schedules: result.schedules, failed: Number(result.status === "failed") }),
      });
      if (answered.length === 0) return unfinished("The run was interrupted before any agent had returned a result.");
      const shards = answered.map((one) => describeAnswered(one, one.answer.result.durationMs));
      const parts = answered.map(({ answer }) => readAnswer(answer, members));
      return joinShards(parts, { ...run.envelope(), ...named, shards }, { folder: run.folder, cwd, accepted });
    });
  };
}

function readAnswer(
  { result, files, agent }: SimulationShardReply,
  members: readonly SimulationRequest[],
): SearchedShard {
  const simulations = result.simulations?.map((one, index) => {
    const { config, replay } = members[index]!;
    return { ...one, config, replay };
  });
  return {
    result: { ...result, simulations },
    read(name) {
      if (Object.hasOwn(files, name)) return files[name]!;
      throw new UnavailableError(
        `The result from agent ${agent.name} is missing the file ${name}. Run the search again.`,
      );
    },
  };
}
