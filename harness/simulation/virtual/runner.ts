import { UsageError } from "../../core/errors.ts";
import { type CheckedOptions, loadDefinition, optionsOf, type SimulationRef } from "../scene/definition.ts";
import { filesLoaded } from "../scene/loader.ts";
import type { Observed, RunOrder } from "../scene/observed.ts";
import { perform } from "../scene/sim.ts";
import { withCpuMs } from "../search/pool.ts";
import { hasKeptHttpAlive } from "./http-client.ts";
import { type Setup, SetupNeeded, VirtualStage } from "./stage.ts";

export interface VirtualRun extends Observed {
  cpuMs: number;
  /** Only a run that keeps more than usual has these two. */
  options?: CheckedOptions | undefined;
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
      const run = await runWith({}, simulation, order);
      return { files: order.keeps && filesLoaded(), ...run };
    }),
};

function runWith(setup: Setup, simulation: SimulationRef, order: RunOrder): Promise<Omit<VirtualRun, "cpuMs">> {
  return attempt(setup, simulation, order).catch((error: unknown) => {
    if (!(error instanceof SetupNeeded)) throw error;
    return runWith({ ...setup, ...error.setup }, simulation, order);
  });
}

async function attempt(setup: Setup, simulation: SimulationRef, order: RunOrder): Promise<Omit<VirtualRun, "cpuMs">> {
  const { injects = false } = setup;
  const injection = injects ? await import("./injector.ts") : undefined;
  const hasReplicas = setup.redis?.servers.some(({ primary }) => primary !== undefined);
  const replicas = hasReplicas ? await import("./replicas.ts") : undefined;
  const stage = new VirtualStage(order, simulation.file, setup);
  const { scene } = stage;
  let options: CheckedOptions | undefined;
  const begin = async () => {
    replicas?.addReplicas(stage);
    await injection?.addInjector(stage);
    const definition = await loadDefinition(simulation, scene, stage.host);
    const given = optionsOf(definition, simulation);
    const { redis, start } = given;
    // The file may have read the clock or connected while it was loaded.
    if ((redis && !setup.redis) || (start && !setup.start)) return scene.fail(new SetupNeeded({ redis, start }));
    if (order.keeps) options = { ...given, start: setup.start };
    await perform(scene, simulation.file, definition);
  };
  stage.inTest(0, () => begin().catch((error: unknown) => scene.threw(error)));
  await stage.run();
  if (!scene.isOver)
    throw new UsageError(`${simulation.file} never finishes loading. Move its top-level await into the simulation.`);
  return { options, injects, hasKeptHttpAlive: hasKeptHttpAlive(), ...scene.observed() };
}
