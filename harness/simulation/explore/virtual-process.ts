import { HarnessError } from "../../core/errors.ts";
import type { SimulationRef } from "../scene/definition.ts";
import type { RunOrder } from "../scene/observed.ts";
import { type ProcessOwner, startWatchedProcess } from "../simulation-process.ts";
import type { VirtualRun, virtualRunner } from "../virtual/runner.ts";

/** A process that runs one simulation in virtual time, as often as it is asked to. */
export interface SimulationProcess {
  run(order: RunOrder): Promise<VirtualRun>;
  end(): void;
}

export function startSimulationProcess(simulation: SimulationRef, owner: ProcessOwner): SimulationProcess {
  const child = startWatchedProcess<typeof virtualRunner>("harness/simulation/virtual/entry.js", "ignore", owner);
  return {
    async run(order) {
      try {
        return await child.call("run", simulation, order);
      } catch (error) {
        if (!(error instanceof HarnessError) || error.code !== "NEVER_YIELDS") throw error;
        const message = error.message
          .replace(/^.*?(?=kept|blocked)/, "The code under test ")
          .replace(/ `harness .*/, "");
        throw new HarnessError(message, error);
      }
    },
    end: child.end,
  };
}
