import { rmSync } from "node:fs";
import { join } from "node:path";
import type { AgentWork } from "../../agents/agent.ts";
import { UnavailableError } from "../../core/errors.ts";
import { makeOwnedFolder, type Supervisor } from "../../core/supervisor/parent.ts";
import { readTextFile } from "../../core/text-file.ts";
import type { CommandIo } from "../io.ts";
import { listFiles } from "../merge/simulations.ts";
import { hashOf } from "../other-machines.ts";
import { canRunOnAgents, findSimulation, isShipped, type NamedSimulation } from "./find.ts";
import { ORDER_SCHEMA, type SimulationAnswer, type SimulationOrder, simulationOrderSchema } from "./messages.ts";
import type { SimulationRequest } from "./request.ts";
import { recordOnThisMachine } from "./suite.ts";

interface Machine {
  cores: number;
  supervisor: Supervisor;
  io: CommandIo;
}

export const isSimulationOrder = (data: unknown): boolean => Object(data).schema === ORDER_SCHEMA;

/** Parses a queued simulation shard into the task that an agent runs. @throws ZodError if the message is invalid */
export function readSimulationOrder(data: unknown, { cores, supervisor, io }: Machine): AgentWork {
  const { campaign, shard, simulations, isSuite, search, accepted } = simulationOrderSchema.parse(data);
  return {
    campaign,
    shard,
    async run(signal, onProgress): Promise<Pick<SimulationAnswer, "schema" | "result" | "files">> {
      const found = simulations.map((one) => findOrdered(one, io.cwd));
      const outFolder = makeOwnedFolder(supervisor);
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
        const { result, folder, error } = await recordOnThisMachine(request, {
          ...io,
          signal,
          progress,
          setRunFolder() {},
        });
        if (error !== undefined) throw error;
        const files = listFiles(result).map((name) => [name, readTextFile(join(folder.path, name))]);
        return { schema: "harness.simulation-shard-answer/1", result, files: Object.fromEntries(files) };
      } finally {
        rmSync(outFolder, { recursive: true, force: true });
      }
    },
  };
}

/**
 * Resolves the simulation that the coordinator asked this agent to run.
 * @throws HarnessError unless the simulation is built in, or is a file with the expected hash inside the working directory
 */
function findOrdered({ name, sha256 }: SimulationOrder["simulations"][number], cwd: string): NamedSimulation {
  const simulation = findSimulation(name, cwd);
  if (isShipped(name) || (canRunOnAgents(simulation, cwd) && hashOf(simulation.file) === sha256)) return simulation;
  const problem = canRunOnAgents(simulation, cwd) ? "differs from the file that the search tests" : `is outside ${cwd}`;
  throw new UnavailableError(`${simulation.file} ${problem}: start every agent in the same checkout.`, {
    code: "OTHER_MODULE",
  });
}
