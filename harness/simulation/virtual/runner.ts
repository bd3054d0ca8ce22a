import { UnavailableError, UsageError } from "../../core/errors.ts";
import { readTextFile } from "../../core/text-file.ts";
import { backendCpu } from "../../postgres/backend.ts";
import { NEEDS_POSTGRES, type PostgresSetup } from "../../postgres/setup.ts";
import type { ScheduleRunRequest, ScheduleRunResult } from "../../search/observed.ts";
import { withCpuMs } from "../../search/pool.ts";
import { CallSiteTracker } from "../../traffic/places/calls.ts";
import { debuggee, stopAt } from "../node/debugger.ts";
import { Cluster } from "../postgres/cluster.ts";
import { neededAddons } from "../scene/addons.ts";
import { type CheckedOptions, loadDefinition, optionsOf, type SimulationRef } from "../scene/definition.ts";
import { filesLoaded } from "../scene/loader.ts";
import { perform } from "../scene/sim.ts";
import { EPOCH_MS } from "../time/virtual-time.ts";
import type { EventSize } from "./endless-event.ts";
import { hasKeptHttpAlive } from "./http-client.ts";
import { type Setup, SetupNeeded, VirtualStage } from "./stage.ts";

export interface VirtualRun extends ScheduleRunResult {
  cpuMs: number;
  /** The part of it that PostgreSQL used. */
  serverCpuMs?: number;
  /** Only a run that keeps more than usual has these three. */
  options?: CheckedOptions | undefined;
  files?: string[] | undefined;
  neededAddons?: string[] | undefined;
  /** True: the simulation injects faults itself. */
  injects: boolean;
  /** True: `closesHttp` may make another run of it. */
  hasKeptHttpAlive?: boolean | undefined;
  /** True: the violation is a busy loop that ends when the faults are healed. */
  hasLoopEnded?: boolean | undefined;
}

type Run = Omit<VirtualRun, "cpuMs">;
/** Is called before a stage runs, with a function that describes its run so far. */
type BeforeRunHook = (stage: VirtualStage, describeRun: () => Run) => void;

/** The longest event without faults. */
let usual: EventSize | undefined;
let cluster: Cluster | undefined;

/** The functions of a process that runs simulations. */
export const virtualRunner = {
  ...debuggee,

  run: (simulation: SimulationRef, order: ScheduleRunRequest): Promise<VirtualRun> =>
    withCpuMs(() => runWith({ cluster }, simulation, order)).then(addServerCpu),

  /** The same, for a schedule with an event that may never end. Then the process ends, and its last words are the run. */
  async examine(simulation: SimulationRef, order: ScheduleRunRequest): Promise<VirtualRun> {
    const { EventWatchdog, prepareEventWatchdog } = await import("./endless-event.ts");
    await prepareEventWatchdog();
    let watch: InstanceType<typeof EventWatchdog> | undefined;
    const runWatched = (wanted: ScheduleRunRequest, reference: EventSize) =>
      runWith({ cluster }, simulation, wanted, (stage, describeRun) => {
        watch = new EventWatchdog(stage, reference, () => ({ cpuMs: 0, ...describeRun() }));
      }).finally(() => watch?.stop());
    const { seed, faults } = order.schedule;
    if (!usual && faults.length > 0) {
      await runWatched({ ...order, schedule: { seed, faults: [] } }, WITHOUT_REFERENCE);
      usual = watch!.longest;
    }
    return await withCpuMs(() => runWatched(order, faults.length > 0 ? usual! : WITHOUT_REFERENCE));
  },

  /** Runs the option `postgres` on a new server if it is a function, as a schedule without faults. Gives the option for the parent to run. */
  async setUpPostgres(simulation: SimulationRef, folder: string): Promise<{ setup: PostgresSetup; startMs: number }> {
    const fresh = await Cluster.open(folder);
    const order: ScheduleRunRequest = { schedule: { seed: SETUP_SEED, faults: [] }, keeps: "commands" };
    const { violation, gap, options } = await runWith({ cluster: fresh, isSetup: true }, simulation, order).finally(
      () => fresh.close(),
    );
    const refuse = (message: string) => new UsageError(message, { code: "BAD_SIMULATION" });
    if (violation ?? gap)
      throw refuse(`The option postgres of ${simulation.file} failed: ${violation?.message ?? gap}`);
    if (!options?.postgres)
      throw refuse(`${simulation.file} needs PostgreSQL. Add { postgres: true } to the options of defineSimulation.`);
    return { setup: options.postgres, startMs: options.start?.getTime() ?? EPOCH_MS };
  },

  /** Each further schedule uses this server, which has what the setup left. */
  async usePostgres(folder: string): Promise<void> {
    cluster = await Cluster.open(folder);
  },
};

function addServerCpu(run: VirtualRun): VirtualRun {
  if (!cluster) return run;
  const serverCpuMs = backendCpu.take();
  return Object.assign(run, { serverCpuMs, cpuMs: run.cpuMs + serverCpuMs });
}

/** Unlike the seeds that users choose, so that a schedule does not draw the ids of the setup's rows again. */
const SETUP_SEED = 0x7f3d_19a5;
const needsPostgres = () => new UnavailableError("This run needs PostgreSQL", { code: NEEDS_POSTGRES });

/** Stands for the run without faults where that run itself is examined. */
const WITHOUT_REFERENCE: EventSize = { steps: 500_000, cpuMs: 1_500 };

function runWith(
  setup: Setup,
  simulation: SimulationRef,
  order: ScheduleRunRequest,
  watch?: BeforeRunHook,
): Promise<Run> {
  return attempt(setup, simulation, order, watch).catch((error: unknown) => {
    if (!(error instanceof SetupNeeded)) throw error;
    return runWith({ ...setup, ...error.setup }, simulation, order, watch);
  });
}

async function attempt(
  setup: Setup,
  simulation: SimulationRef,
  order: ScheduleRunRequest,
  watch?: BeforeRunHook,
): Promise<Run> {
  const { injects = false } = setup;
  const injection = injects ? await import("./injector.ts") : undefined;
  const hasReplicas = setup.redis?.servers.some(({ primary }) => primary !== undefined);
  const replicas = hasReplicas ? await import("./replicas.ts") : undefined;
  const stage = new VirtualStage(order, simulation.file, setup);
  const { scene } = stage;
  const calls = order.findsPlaces ? new CallSiteTracker(stage.time, stage.network) : undefined;
  if (order.stopsAt) stopAt(order.stopsAt, stage.time);
  let options: CheckedOptions | undefined;
  let isLoaded = false;
  const begin = async () => {
    await injection?.addInjector(stage);
    replicas?.addReplicas(stage);
    const definition = await loadDefinition(simulation, scene, stage.host);
    isLoaded = true;
    const given = optionsOf(definition, simulation);
    if (given.postgres && !setup.cluster) return scene.fail(needsPostgres());
    const { redis, start } = given;
    // The file may have read the clock or connected while it was loaded.
    if ((redis && !setup.redis) || (start && !setup.start)) return scene.fail(new SetupNeeded({ redis, start }));
    if (order.keeps) options = { ...given, start: setup.start };
    const { postgres } = definition;
    const setUp = () => typeof postgres === "function" && postgres();
    await perform(scene, simulation.file, setup.isSetup ? { simulate: setUp } : definition);
  };
  const describeRun = (): Run => ({
    files: order.keeps && filesLoaded(),
    neededAddons: order.keeps && [...neededAddons],
    options,
    injects,
    hasKeptHttpAlive: hasKeptHttpAlive(),
    events: stage.counter.events,
    hasLoopEnded: stage.counter.hasLoopEnded,
    isOutOfTime: stage.isOutOfTime,
    ...scene.observed(),
  });
  watch?.(stage, () => {
    calls?.finish();
    return describeRun();
  });
  stage.inTest(0, () => begin().catch((error: unknown) => scene.threw(error)));
  try {
    await stage.run();
  } finally {
    calls?.finish();
    await stage.lockstep?.end();
    if (!setup.isSetup) await setup.cluster?.reset();
  }
  // A file may need DATABASE_URL, or the server, before its options can be read.
  if (!isLoaded && !setup.cluster && /\bpostgres\s*[:,}]/.test(readTextFile(simulation.file))) throw needsPostgres();
  if (!scene.isOver)
    throw new UsageError(`${simulation.file} never finishes loading. Move its top-level await into the simulation.`);
  return describeRun();
}
