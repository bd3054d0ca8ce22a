import { createRequire } from "node:module";
import { describeFault } from "../../contracts/command-fault.ts";
import { Random } from "../../core/random-stream.ts";
import type { ByteConnection, ConnectionAcceptor } from "../../core/wire.ts";
import { sourceAddress } from "../../faults/proxy/sources.ts";
import { enterTunnel, leaveTunnel } from "../../postgres/tunnel.ts";
import type { ScheduleRunRequest } from "../../search/observed.ts";
import { withLuaScriptTitles } from "../../traffic/timeline.ts";
import { type Listener, type VirtualEndpoint, VirtualNetwork } from "../net/network.ts";
import type { Cluster } from "../postgres/cluster.ts";
import { Lockstep } from "../postgres/lockstep.ts";
import { describePulsesWith } from "../process/pulse-text.ts";
import { NotSimulatedError, type RedisErrorState } from "../redis/commands/server.ts";
import type { CommandTable } from "../redis/commands/table.ts";
import { neededAddons, takeBlockedAddon } from "../scene/addons.ts";
import { type CheckedOptions, LIBRARY } from "../scene/definition.ts";
import { Loader, type LoaderHost, SLOW_TO_LOAD } from "../scene/loader.ts";
import { ONE_SERVER, type RedisLayout } from "../scene/redis-layout.ts";
import { Scene } from "../scene/scene.ts";
import { listVariables } from "../scene/sim.ts";
import type {
  InjectedWorker,
  Launch,
  ProcessEvents,
  SimulationStage,
  StagedPostgres,
  StoredKey,
} from "../scene/stage.ts";
import { TEST } from "../scene/traffic.ts";
import { withTransports } from "../scene/transports.ts";
import type { ReplicatingNode } from "../servers/replication.ts";
import { SimulatedServer } from "../servers/servers.ts";
import { type Simulation, setSimulation } from "../time/current-simulation.ts";
import { VirtualProcess, VirtualTime } from "../time/virtual-time.ts";
import { describeBusiest, EventCounter } from "./busy-loop.ts";
import { refuseChangedModule, resetFiles } from "./files.ts";
import { resetHttpClients } from "./http-client.ts";
import { resetInstrumentation } from "./instrumentation.ts";
import { ownGlobals } from "./own-globals.ts";
import { currentProgram } from "./process-globals.ts";
import { Program } from "./program.ts";

const { cache } = createRequire(import.meta.url);

/** The factor by which packet delays are stretched to resemble a real run, so that a packet takes up to 1.4 ms. */
const REAL_LATENCY_FACTOR = 20;
const EVENTS_PER_POLL = 1_000;

/**
 * A virtual network that routes the programs' connections through the run's `Switchboard`, rather than by port alone.
 */
class StageNetwork extends VirtualNetwork {
  stage: VirtualStage | undefined;

  override listenerAt(host: string, port: number, from: VirtualProcess, speaksHttp = false): Listener | undefined {
    return from instanceof Program
      ? this.stage!.route(from, host, port, speaksHttp)
      : super.listenerAt(host, port, from);
  }

  override listen(port: number, listener: Listener): () => void {
    const { process } = listener;
    return process instanceof Program ? this.stage!.listen(process, port, listener) : super.listen(port, listener);
  }
}

/** The simulated fault proxy that implements `sim.inject`. */
export interface Injector {
  /** For each server, its port at the fault proxy. */
  ports: readonly number[];
  /**
   * Connects a process to a server through the fault proxy, or returns undefined if the proxy refuses. PostgreSQL has
   * the last `server` index.
   */
  accept(client: VirtualEndpoint, from: number, server: number): VirtualEndpoint | undefined;
  inject(faults: string, workers: readonly InjectedWorker[]): Promise<() => Promise<void>>;
}

/** The settings of a virtual run that must be fixed before the simulation's file is loaded. */
export interface Setup extends Pick<CheckedOptions, "redis" | "start"> {
  /**
   * Whether to add the fault proxy for `sim.inject`. It is off by default, because it slows runs down and few
   * simulations need it.
   */
  injects?: boolean;
  cluster?: Cluster | undefined;
  /** Whether to run the `postgres` setup function instead of the simulation. */
  isSetup?: boolean;
}

/**
 * Signals that a run must restart with additional settings, which were discovered only after the simulation's file was
 * loaded.
 */
export class SetupNeeded extends Error {
  readonly setup: Setup;

  constructor(setup: Setup) {
    super("This run needs another stage");
    this.setup = setup;
  }
}

/**
 * The environment of one run in virtual time. It owns the clock, the network, the simulated Redis servers and the
 * optional PostgreSQL driver, and starts each program as a simulated process. `run` executes events and checks the
 * properties until the scene is over.
 */
export class VirtualStage implements SimulationStage {
  readonly time = new VirtualTime();
  readonly network: StageNetwork;
  readonly layout: RedisLayout;
  readonly servers: readonly SimulatedServer[];
  /** The replication state of each Redis server that is a replica or has one, by server index. */
  readonly replicating = new Map<number, ReplicatingNode>();
  readonly scene: Scene;
  readonly host: LoaderHost;
  readonly counter: EventCounter;
  readonly lockstep: Lockstep | undefined;
  readonly postgres: StagedPostgres | undefined;
  isOutOfTime = false;
  injector: Injector | undefined;
  /** A helper process that relays the bytes of all connections, and is never hit by faults. */
  private readonly outside = new VirtualProcess("outside", this.time);
  private readonly test: Program;
  /** The ports on which a process has listened. */
  private readonly usedPorts = new Set<number>();
  /** The last native addon that has failed to load in this run. */
  private leftOutAddon: string | undefined;
  readonly inherited = process.env;

  constructor(order: ScheduleRunRequest, file: string, { redis = ONE_SERVER, start, injects = false, cluster }: Setup) {
    const { time } = this;
    const { seed, startMs } = order.schedule;
    time.epochMs = startMs ?? start?.getTime() ?? time.epochMs;
    this.layout = redis;
    const [delays, other] = [new Random().seed(seed, 3), new Random().seed(seed, 4)];
    this.network = new StageNetwork(time, () => delays.fraction() * (order.follows ? REAL_LATENCY_FACTOR : 1));
    this.network.stage = this;
    const simulation: Simulation = {
      time,
      network: this.network,
      random: () => (currentProgram()?.numbers ?? other).fraction(),
      randomForBytes: () => (currentProgram()?.bytes ?? other).fraction(),
    };
    setSimulation(simulation);
    resetHttpClients(order.closesHttp);
    resetFiles();
    resetInstrumentation();
    const scene = new Scene(this, order);
    this.scene = scene;
    this.counter = new EventCounter(scene, time);
    // Let `dns.lookup` resolve the Redis hosts, because node-redis looks up its server's host name during its
    // handshake.
    simulation.localNames = scene.switchboard.redisHosts;
    simulation.stubHosts = scene.switchboard.stubHosts;
    this.servers = redis.servers.map((_, index) => {
      const port = index === 0 ? 6379 : this.network.freePort();
      const name = `node:${index + 1}`;
      const options = { port, remembers: injects, takesAnyLogin: true, address: sourceAddress(name) };
      const server = new SimulatedServer(name, time, this.network, options);
      server.model.serverCommands = WITHOUT_SENTINEL;
      server.onCommand = (line) => {
        scene.traffic.executed(line);
        const node = this.replicating.get(index);
        if (!node) return;
        const [name = "", channel = "", message = ""] = line.words;
        if (name.toUpperCase() === "PUBLISH") node.passOn({ channel, message });
      };
      return server;
    });
    const lockstep =
      cluster &&
      new Lockstep({
        cluster,
        network: this.network,
        process: this.outside,
        seed,
        note: scene.timeline && ((name, text) => scene.note(name, "life", text)),
        onTimeout: (ms) => scene.timeoutsMs.add(ms),
      });
    this.lockstep = lockstep;
    this.postgres = lockstep && {
      accept: (client, name, from) => this.dialPostgres(client, name, from),
      shutDown: (isHit) => void this.after(0, () => lockstep.shutDown(isHit)),
      listSessions: () => lockstep.describeSessions(),
      findStrays: () => lockstep.strays,
    };
    this.test = new Program({ name: TEST, file, args: [], env: listVariables(this), seed }, this.inherited, time, {
      printed: (text) => scene.note(TEST, "output", text.trimEnd()),
      sent() {},
      listens: (port, accept) =>
        accept ? scene.switchboard.ownPorts.set(port, accept) : scene.switchboard.ownPorts.delete(port),
      ended: ({ code }, error) =>
        scene.threw(error ?? new Error(`The simulation itself called process.exit(${code}).`)),
    });
    // Load shared packages in a dummy process. They load only once per thread, so they must not use a program's timers
    // or random numbers.
    const loading = new VirtualProcess("loader", time);
    this.host = withTransports({
      isShared: (path) => !order.isFresh && (path in cache || SLOW_TO_LOAD.test(path)),
      outside: (work) => time.as(loading, work),
      provided: { holdfast: LIBRARY },
      global: ownGlobals,
      willLoad: refuseChangedModule,
      findProcess: currentProgram,
    });
  }

  /** Runs simulation events until the test has finished or the run is cut short, for example by a violation. */
  async run(): Promise<void> {
    const { time, scene, test } = this;
    const check = () => scene.check();
    describePulsesWith(() =>
      this.counter.events < EVENTS_PER_POLL ? undefined : describeBusiest(scene, this.counter.events),
    );
    const watchTime = this.watchProcessorTime();
    try {
      await time.run(() => {
        const { current } = time;
        if (this.lacksAddon()) return true;
        if (current instanceof Program && current !== test) {
          current.afterEvent();
          this.counter.count(current);
        }
        if (time.eventsRun % EVENTS_PER_POLL === EVENTS_PER_POLL - 1) watchTime();
        if (!scene.isOver && scene.invariants.length + scene.situations.length > 0) time.as(test, check);
        return scene.isOver && !this.counter.isWatchingLoop;
      });
    } catch (error) {
      if (error instanceof NotSimulatedError || (error as { code?: string }).code === "UNAVAILABLE")
        scene.giveUp((error as Error).message);
      else throw error;
    }
  }

  /**
   * Checks whether the program failed because a native addon was blocked from loading. If so, restarts the run with
   * that addon.
   */
  private lacksAddon(): boolean {
    const { time, scene } = this;
    const justLeftOut = takeBlockedAddon();
    this.leftOutAddon = justLeftOut ?? this.leftOutAddon;
    const addon = this.leftOutAddon;
    if (addon === undefined) return false;
    const hasProcessFailed = time.current instanceof Program && time.current.failedInEvent === time.eventsRun;
    const failsAtOnce = justLeftOut !== undefined && (hasProcessFailed || scene.hasFailed);
    // A framework may catch the addon's load error, log it later, and keep running without doing any work.
    const hasGivenUp = scene.didNoWork && scene.output.entries.some(({ text }) => text.includes(addon));
    if (!failsAtOnce && !hasGivenUp) return false;
    neededAddons.add(addon);
    time.fail(new SetupNeeded({}));
    return true;
  }

  /**
   * Returns a check that ends the run once it exceeds its CPU time limit. Timing starts at the first check, to exclude
   * package loading.
   */
  private watchProcessorTime(): () => void {
    const { scene } = this;
    const { mostCpuMs = Number.POSITIVE_INFINITY } = scene.order;
    let since: NodeJS.CpuUsage | undefined;
    return () => {
      since ??= process.cpuUsage();
      const { user, system } = process.cpuUsage(since);
      if (scene.isOver || (user + system) / 1e3 <= mostCpuMs) return;
      this.isOutOfTime = true;
      const faults = scene.traffic.struck
        .map((fault) => ` Fault: ${withLuaScriptTitles(describeFault(fault))}`)
        .join("");
      scene.giveUp(
        `One schedule used up the whole search time, at ${(this.nowMs() / 1_000).toFixed(1)} s of the simulation. Give the search more --time, or shorten the simulation.${faults} So far: ${describeBusiest(scene, this.counter.events)}.`,
      );
    };
  }

  nowMs(): number {
    return this.time.nowMs;
  }

  after(ms: number, act: () => void): () => void {
    const event = this.time.at(this.time.nowNs + ms * 1e6, act, this.outside);
    return () => this.time.cancel(event);
  }

  inTest(ms: number, act: () => void): void {
    this.time.at(this.time.nowNs + ms * 1e6, act, this.test);
  }

  start(launch: Launch, events: ProcessEvents): Program {
    const program = new Program(launch, this.inherited, this.time, events);
    program.onTimeout = (ms) => this.scene.timeoutsMs.add(ms);
    program.isInMain = true;
    program.soon(() =>
      new Loader(this.host)
        .start(launch.file, launch.preloads)
        .catch((error: unknown) => program.crash(error))
        .finally(() => {
          program.isInMain = false;
        }),
    );
    return program;
  }

  route(from: Program, host: string, port: number, speaksHttp: boolean): Listener | undefined {
    const { switchboard } = this.scene;
    const actor = switchboard.actors.find(({ name }) => name === from.name);
    const accept = switchboard.route(actor, host, port, speaksHttp || this.usedPorts.has(port));
    if (!accept) return undefined;
    return { process: this.outside, accept: (client) => sideOf(accept(this.wireOf(client)), this.outside) };
  }

  listen(program: Program, port: number, listener: Listener): () => void {
    const accept: ConnectionAcceptor = (client) => this.wireOf(listener.accept(sideOf(client, this.outside)));
    if (!this.scene.order.closesHttp) this.usedPorts.add(port);
    program.events.listens(port, accept);
    return () => program.events.listens(port);
  }

  dialRedis(client: ByteConnection, from: number, index: number): ByteConnection {
    const side = sideOf(client, this.outside);
    const { injector } = this;
    const server = this.servers[index]!;
    const isProxied = injector !== undefined && from > 0;
    const accepted = isProxied ? injector.accept(side, from, index) : server.isAlive && server.accept(side, from === 0);
    return accepted ? this.wireOf(accepted, !isProxied) : this.refuse(side);
  }

  countEvents(): number {
    return this.counter.events;
  }

  beginAgain(): void {
    this.scene.fail(new SetupNeeded({}));
  }

  demote(server: number): void {
    this.servers[server]!.model.demoteClients();
  }

  listKeys(): StoredKey[] {
    return this.servers[0]!.model.listKeys();
  }

  private dialPostgres(client: ByteConnection, name: string, from: number): ByteConnection {
    const { injector, outside } = this;
    if (!injector || from === 0) return this.wireOf(this.lockstep!.accept(sideOf(client, outside), name));
    return enterTunnel(client, name, (wire) => {
      const side = sideOf(wire, outside);
      const accepted = injector.accept(side, from, this.servers.length);
      return accepted ? this.wireOf(accepted) : this.refuse(side);
    });
  }

  /** Listens for the fault proxy's upstream connections, and forwards them to PostgreSQL. */
  listenForTunnel(port: number): void {
    const process = this.outside;
    const accept = (proxy: VirtualEndpoint) =>
      leaveTunnel(this.wireOf(proxy), (client, name) => this.dialPostgres(client, name, 0));
    this.network.listen(port, { process, accept: (proxy) => sideOf(accept(proxy), process) });
  }

  private refuse(client: VirtualEndpoint): ByteConnection {
    this.after(0, client.lost);
    return { receive: ignore, finished: ignore, lost: ignore };
  }

  /**
   * Wraps a connection endpoint so that each call runs, in order, as an event in the endpoint's own process.
   * @param isPlain set if the endpoint uses no promises, so it can be called directly while its process is running
   */
  private wireOf(side: VirtualEndpoint, isPlain = false): ByteConnection {
    const { time } = this;
    let waiting = 0;
    const pass = (act: () => void) => {
      if (isPlain && waiting === 0 && side.process.state === "running") return act();
      waiting += 1;
      const later = () => {
        waiting -= 1;
        act();
      };
      time.at(time.nowNs, later, side.process);
    };
    return {
      receive: (bytes) => pass(() => side.receive(bytes)),
      whenRead: side.whenRead && ((callback) => pass(() => side.whenRead!(callback))),
      finished: () => pass(() => side.finished()),
      lost: () => pass(() => side.lost()),
    };
  }

  async flushScripts(server: number): Promise<void> {
    const connection = this.servers[server]!.model.connect(ignore, ignore, undefined, true);
    connection.receive(Buffer.from("SCRIPT FLUSH\r\n"));
    connection.close();
  }

  async trouble(server: number, trouble: RedisErrorState): Promise<() => void> {
    return this.servers[server]!.model.beginTrouble(trouble);
  }

  async lag(server: number): Promise<() => void> {
    return this.replicating.get(server)!.lag();
  }

  async snapshot(server: number): Promise<() => Promise<void>> {
    const { model } = this.servers[server]!;
    const entries = [...model.entries()];
    return async () => {
      model.start(Number.NEGATIVE_INFINITY);
      model.apply(entries);
    };
  }

  inject(faults: string, workers: readonly InjectedWorker[]): Promise<() => Promise<void>> {
    if (this.injector) return this.injector.inject(faults, workers);
    this.scene.fail(new SetupNeeded({ injects: true }));
    return new Promise(ignore);
  }
}

const ignore = () => {};

/**
 * Reports SENTINEL as not simulated. With a normal error reply, a client would retry its sentinels forever, and the run
 * would test nothing.
 */
const WITHOUT_SENTINEL: CommandTable = {
  sentinel: {
    arity: -1,
    run() {
      throw new NotSimulatedError("SENTINEL");
    },
  },
};

const sideOf = (wire: ByteConnection, process: VirtualProcess): VirtualEndpoint => ({
  process,
  receive: (bytes) => wire.receive(bytes),
  whenRead: wire.whenRead && ((callback) => wire.whenRead!(callback)),
  finished: () => wire.finished(),
  lost: () => wire.lost(),
});
