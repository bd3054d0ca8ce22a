import type { AppRequest } from "../app/request.ts";
import type { QueueSearchRequest } from "../app/suggest-queue.ts";
import type { CommandIo } from "../io.ts";
import type { ReplayRequest } from "../simulation/replay.ts";
import type { SimulationRequest } from "../simulation/request.ts";

/**
 * The kinds of run that support a private network. Requests are sent to another process, so every field but `reporters` must be
 * serializable.
 */
export const privateNetworkRunners = {
  app: async (request: AppRequest, io: CommandIo) => (await import("../app/run.ts")).recordAppRun(request, io),
  simulation: async (request: SimulationRequest, io: CommandIo) =>
    (await import("../simulation/run.ts")).recordSimulationRun(request, io),
  queues: async (request: QueueSearchRequest, io: CommandIo) =>
    (await import("../app/suggest-queue.ts")).suggestQueue(request, io),
  counterexample: async (request: ReplayRequest, io: CommandIo) =>
    (await import("../simulation/replay.ts")).prepareSimulationReplay(request, io.cwd).record(io),
};

export type PrivateNetworkRunners = typeof privateNetworkRunners;
