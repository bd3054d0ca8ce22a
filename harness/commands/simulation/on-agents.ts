import { describeAnswered } from "../../agents/campaign.ts";
import { DEFAULT_SHARDS } from "../../agents/options.ts";
import { flagName } from "../../core/config/option.ts";
import { impossible, UnavailableError } from "../../core/errors.ts";
import type { SimulationResult } from "../../results/simulation-schema.ts";
import { type Agents, askAgents } from "../ask-agents.ts";
import type { CommandIo } from "../io.ts";
import { joinShards, type SearchedShard } from "../merge/simulations.ts";
import { hashOf, openAgentsQueue } from "../other-machines.ts";
import { type RecordedRun, recordRun } from "../run.ts";
import { canRunOnAgents, isShipped } from "./find.ts";
import { ORDER_SCHEMA, type SimulationAnswer, type SimulationOrder, simulationAnswerSchema } from "./messages.ts";
import type { SimulationOptions, SimulationRequest } from "./request.ts";
import { beginResult } from "./run.ts";
import type { SuiteRequest } from "./suite.ts";

/** Validates `--agents` and its related options. Undefined if the search runs locally. @throws UsageError */
export function readAgents({ values, origins }: SimulationOptions): Agents | undefined {
  const isAskedFor = (key: keyof typeof values) => /^(flag|code)$/.test(origins[key]?.kind ?? "");
  const { agents: address, shards = DEFAULT_SHARDS, agentQueue: queue, schedules } = values;
  if (!address) {
    const misplaced = (["shards", "agentQueue"] as const).find(isAskedFor);
    if (misplaced) throw impossible(`--${flagName(misplaced)} requires --agents.`);
    return undefined;
  }
  if (values.shard) throw impossible("--agents shards the run automatically: remove --shard.");
  if (isAskedFor("cores")) throw impossible("--agents: each agent has its own --threads: remove --cores.");
  return { address, queue, shards: Math.min(shards, schedules ?? shards) };
}

/**
 * Returns a function that runs the search on remote agents and merges their results.
 * @throws UsageError if a simulation file is outside the working directory
 */
export function prepareOnAgents(
  request: SimulationRequest | SuiteRequest,
  agents: Agents,
  cwd: string,
): (io: CommandIo) => Promise<RecordedRun<SimulationResult>> {
  const isSuite = "members" in request;
  const members = isSuite ? request.members : [request];
  const simulations = members.map(({ simulation }) => {
    const { name, file } = simulation;
    if (canRunOnAgents(simulation, cwd)) return { name, sha256: isShipped(name) ? undefined : hashOf(file) };
    throw impossible(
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
    const queue = await openAgentsQueue(agents.address);
    return await recordRun({ kind: "simulation", request, io }, async (run) => {
      const unfinished = (reason: string) => ({
        ...beginResult({ ...first, seed, mode: "search" }, run, reason),
        ...named,
      });
      run.begin(unfinished);
      const answered = await askAgents(run, io, {
        ...agents,
        ...queue,
        makeOrder: (shard): SimulationOrder => ({
          schema: ORDER_SCHEMA,
          campaign: run.folder.id,
          shard,
          simulations,
          isSuite,
          search: { seed, timeMs, isTimeGiven, schedules, faults },
          accepted,
        }),
        answerSchema: simulationAnswerSchema,
        count: ({ result }) => ({ schedules: result.schedules, failed: Number(result.status === "failed") }),
      });
      if (answered.length === 0) return unfinished("The run was interrupted before any agent had returned a result.");
      const shards = answered.map((one) => describeAnswered(one, one.answer.result.durationMs));
      const parts = answered.map(({ answer }) => readAnswer(answer, members));
      return joinShards(parts, { ...run.envelope(), ...named, shards }, { folder: run.folder, cwd, accepted });
    });
  };
}

function readAnswer({ result, files, agent }: SimulationAnswer, members: readonly SimulationRequest[]): SearchedShard {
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
