import type { SimulationOptions } from "../../contracts/simulation.ts";
import { UsageError } from "../../core/errors.ts";
import { loadDefinition, optionsOf, type SimulationRef } from "../scene/definition.ts";
import { filesLoaded } from "../scene/loader.ts";
import type { Observed, RunOrder } from "../scene/observed.ts";
import { perform } from "../scene/sim.ts";
import { withCpuMs } from "../search/pool.ts";
import { hasKeptHttpAlive } from "./http-client.ts";
import { NEEDS_INJECTOR, VirtualStage } from "./stage.ts";

export interface VirtualRun extends Observed {
  cpuMs: number;
  /** Only a run that keeps more than usual has these two. */
  options?: SimulationOptions | undefined;
  files?: string[] | undefined;
  /** True: the simulation injects faults itself. */
  injects: boolean;
  /** True: `closesHttp` may make another run of it. */
  hasKeptHttpAlive?: boolean | undefined;
}

/** The functions of a process that runs simulations. */
export const virtualRunner = {
  run: (simulation: SimulationRef, order: RunOrder): Promise<VirtualRun> =>
    withCpuMs(async () => {
      const run = await attempt(simulation, order, false).catch((error: unknown) => {
        if (error !== NEEDS_INJECTOR) throw error;
        return attempt(simulation, order, true);
      });
      return { files: order.keeps && filesLoaded(), ...run };
    }),
};

/** @param injects true: the simulation injects faults itself. Few do, and the proxy makes a run slower */
async function attempt(
  simulation: SimulationRef,
  order: RunOrder,
  injects: boolean,
): Promise<Omit<VirtualRun, "cpuMs">> {
  const injection = injects ? await import("./injector.ts") : undefined;
  const stage = new VirtualStage(order, simulation.file, injects);
  const { scene } = stage;
  let options: SimulationOptions | undefined;
  const begin = async () => {
    await injection?.addInjector(stage);
    const definition = await loadDefinition(simulation, scene, stage.host);
    if (order.keeps) options = optionsOf(definition, simulation);
    await perform(scene, simulation.file, definition);
  };
  stage.inTest(0, () => begin().catch((error: unknown) => scene.threw(error)));
  await stage.run();
  if (!scene.isOver)
    throw new UsageError(`${simulation.file} never finishes loading. Move its top-level await into the simulation.`);
  return { options, injects, hasKeptHttpAlive: hasKeptHttpAlive(), ...scene.observed() };
}
