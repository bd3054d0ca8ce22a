import { rmSync } from "node:fs";
import { join } from "node:path";
import type { AgentWork } from "../../agents/agent.ts";
import { UnavailableError } from "../../core/errors.ts";
import { makeSupervisedTempFolder, type Supervisor } from "../../core/supervisor/parent.ts";
import { readTextFile } from "../../core/text-file.ts";
import type { CommandIo } from "../io.ts";
import { listCounterexampleFiles } from "../merge/simulations.ts";
import { sha256OfFile } from "../other-machines.ts";
import { canRunOnRemoteAgents, findSimulation, isBuiltInSimulation, type NamedSimulation } from "./find.ts";
import {
  SHARD_TASK_SCHEMA_ID,
  type SimulationShardReply,
  type SimulationShardTask,
  simulationShardTaskSchema,
} from "./messages.ts";
import type { SimulationRequest } from "./request.ts";
import { runSimulationsLocally } from "./suite.ts";

interface Machine {
  cores: number;
  supervisor: Supervisor;
  io: CommandIo;
}

export const isSimulationShardTask = (data: unknown): boolean => Object(data).schema === SHARD_TASK_SCHEMA_ID;

/** Parses a queued simulation shard into the task that an agent runs. @throws ZodError if the message is invalid */
export function parseSimulationShardTask(data: unknown, { cores, supervisor, io }: Machine): AgentWork {
  const { campaign, shard, simulations, isSuite, search, accepted } = simulationShardTaskSchema.parse(data);
  return {
    campaign,
    shard,
    async run(signal, onProgress): Promise<Pick<SimulationShardReply, "schema" | "result" | "files">> {
      const found = simulations.map((one) => findOrdered(one, io.cwd));
      const outFolder = makeSupervisedTempFolder(supervisor);
      // Leave `config` and `replay` empty. The coordinator fills them in when it merges the shards.
      const output = { argv: [], outFolder, reporters: [], json: false, config: {}, replay: "", accepted };
      const members = found.map(
        (simulation): SimulationRequest => ({ ...output, simulation, search: { ...search, shard, cores } }),
      );
      const request = isSuite ? { ...output, name: campaign, seed: search.seed, shard, members } : members[0]!;
      const progress: CommandIo["progress"] = {
        ...io.progress,
        announce() {},
        update: ({ schedules = 0, elapsedMs }) =>
          onProgress({ schedules, schedulesPerSecond: (1_000 * schedules) / Math.max(1, elapsedMs), failed: 0 }),
      };
      try {
        const { result, folder, error } = await runSimulationsLocally(request, {
          ...io,
          signal,
          progress,
          setRunFolder() {},
        });
        if (error !== undefined) throw error;
        const files = listCounterexampleFiles(result).map((name) => [name, readTextFile(join(folder.path, name))]);
        return { schema: "harness.simulation-shard-answer/1", result, files: Object.fromEntries(files) };
      } finally {
        rmSync(outFolder, { recursive: true, force: true });
      }
    },
  };
}

/**
 * Resolves the simulation that the coordinator asked this agent to run.
 * @throws HarnessError unless the simulation is built in, or is a file with the expected hash inside the working
 * directory
 */
function findOrdered({ name, sha256 }: SimulationShardTask["simulations"][number], cwd: string): NamedSimulation {
  const simulation = findSimulation(name, cwd);
  if (isBuiltInSimulation(name) || (canRunOnRemoteAgents(simulation, cwd) && sha256OfFile(simulation.file) === sha256))
    return simulation;
  const problem = canRunOnRemoteAgents(simulation, cwd)
    ? "differs from the file that the search tests"
    : `is outside ${cwd}`;
  throw new UnavailableError(`${simulation.file} ${problem}: start every agent in the same checkout.`, {
    code: "OTHER_MODULE",
  });
}
