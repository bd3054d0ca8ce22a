import { UnavailableError, UsageError } from "../../core/errors.ts";
import { readModuleSource } from "../../core/text-file.ts";
import { backendCpu } from "../../postgres/backend.ts";
import { NEEDS_POSTGRES, type PostgresSetup } from "../../postgres/setup.ts";
import type { ScheduleRunRequest, ScheduleRunResult } from "../../search/observed.ts";
import { withCpuMs } from "../../search/pool.ts";
import { CallSiteTracker } from "../../traffic/places/calls.ts";
import { debuggee, stopAt } from "../node/debugger.ts";
import { Cluster } from "../postgres/cluster.ts";
import { neededAddons } from "../scene/addons.ts";
import { type CheckedOptions, checkOptions, loadDefinition, type SimulationRef } from "../scene/definition.ts";
import { filesLoaded } from "../scene/loader.ts";
import { runSimulationFunction } from "../scene/sim.ts";
import { EPOCH_MS } from "../time/virtual-time.ts";
import type { EventSize } from "./endless-event.ts";
import { hasKeptHttpAlive } from "./http-client.ts";
import { type Setup, SetupNeeded, VirtualStage } from "./stage.ts";

export interface VirtualRun extends ScheduleRunResult {
  cpuMs: number;
  /** The part of the run's CPU time that PostgreSQL used. */
  serverCpuMs?: number;
  /** `options`, `files` and `neededAddons` are returned only if the run request sets `keeps`. */
  options?: CheckedOptions | undefined;
  files?: string[] | undefined;
  neededAddons?: string[] | undefined;
  /** Whether the simulation calls `sim.inject`. */
  injects: boolean;
  /** Whether the run used HTTP with keep-alive, so that it might behave differently with `closesHttp`. */
  hasKeptHttpAlive?: boolean | undefined;
  /** Whether the violation is a busy loop that stopped once the faults were healed. */
  hasLoopEnded?: boolean | undefined;
}

type Run = Omit<VirtualRun, "cpuMs">;
/** Called just before a virtual run starts. `describeRun` returns the run's result so far. */
type BeforeRunHook = (stage: VirtualStage, describeRun: () => Run) => void;

/** The size of the fault-free run's longest event, which is the baseline for detecting endless events. */
let usual: EventSize | undefined;
let cluster: Cluster | undefined;

/** The RPC methods that a simulation child process offers to its parent. */
export const virtualRunner = {
  ...debuggee,

  run: (simulation: SimulationRef, order: ScheduleRunRequest): Promise<VirtualRun> =>
    withCpuMs(() => runWith({ cluster }, simulation, order)).then(addServerCpu),

  /**
   * Like `run`, but counts steps to detect an event that never ends. In that case the process writes the result to
   * `EXIT_REPORT_FD` and exits.
   */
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

  /**
   * Reads the simulation's `postgres` setup option. A function runs here, without faults, against the new server. Any
   * other setup is returned for the parent to run.
   */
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

  /** Connects to a PostgreSQL server that is already set up, and uses it for all later schedules. */
  async usePostgres(folder: string): Promise<void> {
    cluster = await Cluster.open(folder);
  },
};

function addServerCpu(run: VirtualRun): VirtualRun {
  if (!cluster) return run;
  const serverCpuMs = backendCpu.take();
  return Object.assign(run, { serverCpuMs, cpuMs: run.cpuMs + serverCpuMs });
}

/**
 * The seed of the database setup. Users are unlikely to choose it, so schedules do not regenerate the random ids of the
 * setup's rows.
 */
const SETUP_SEED = 0x7f3d_19a5;
const needsPostgres = () => new UnavailableError("This run needs PostgreSQL", { code: NEEDS_POSTGRES });

/** The default baseline for detecting endless events, used while the fault-free run itself is being measured. */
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
    const given = checkOptions(definition, simulation);
    if (given.postgres && !setup.cluster) return scene.fail(needsPostgres());
    const { redis, start } = given;
    // Restart the run with the declared Redis layout and start time, because the file may already have connected or
    // read the clock while loading.
    if ((redis && !setup.redis) || (start && !setup.start)) return scene.fail(new SetupNeeded({ redis, start }));
    if (order.keeps) options = { ...given, start: setup.start };
    const { postgres } = definition;
    const setUp = () => typeof postgres === "function" && postgres();
    await runSimulationFunction(scene, simulation.file, setup.isSetup ? { simulate: setUp } : definition);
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
  // If a file with a `postgres` option failed to load, retry with a server. Its top-level code may need DATABASE_URL or
  // a connection.
  if (!isLoaded && !setup.cluster && /\bpostgres\s*[:,}]/.test(readModuleSource(simulation.file)))
    throw needsPostgres();
  if (!scene.isOver)
    throw new UsageError(`${simulation.file} never finishes loading. Move its top-level await into the simulation.`);
  return describeRun();
}
