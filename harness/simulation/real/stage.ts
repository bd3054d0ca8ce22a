import { once } from "node:events";
import net from "node:net";
import { numbered } from "../../contracts/fault.ts";
import { makeSupervisedTempFolder, type Supervisor } from "../../core/supervisor/parent.ts";
import type { ByteConnection, ConnectionAcceptor } from "../../core/wire.ts";
import { pipe, wrapSocketAsByteConnection } from "../../core/wire.ts";
import type { ClockChange, ProcessFaultDefinition } from "../../faults/fault.ts";
import { type FaultProxy, startFaultProxy } from "../../faults/proxy/fault-proxy.ts";
import { canBindAddresses, sourceAddress } from "../../faults/proxy/sources.ts";
import { faultNamed } from "../../faults/registry.ts";
import { installWallClock } from "../../faults/wall-clock.ts";
import { namePostgresNode } from "../../postgres/faults.ts";
import { startPlainPostgres } from "../../postgres/start-plain.ts";
import { enterTunnel, leaveTunnel } from "../../postgres/tunnel.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { listKeyCopies, restoreChangedKeys } from "../../redis/key-copies.ts";
import { arrangeReplication } from "../../redis/node-handle.ts";
import { startNodes } from "../../redis/topologies/topology.ts";
import type { ScheduleRunResult } from "../../search/observed.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import type { RedisErrorState } from "../redis/commands/server.ts";
import { loadDefinition, type SimulationRef } from "../scene/definition.ts";
import { type InjectionTarget, injectFaults } from "../scene/injection.ts";
import { findReplicas, ONE_SERVER, type RedisLayout } from "../scene/redis-layout.ts";
import { Scene } from "../scene/scene.ts";
import { listVariables, runSimulationFunction } from "../scene/sim.ts";
import type {
  InjectedWorker,
  Launch,
  ProcessEvents,
  SimulationStage,
  StagedPostgres,
  StagedProcess,
} from "../scene/stage.ts";
import { TEST } from "../scene/traffic.ts";
import type { VirtualRun } from "../virtual/runner.ts";
import { withAnyLogin } from "./any-login.ts";
import { RealProcess } from "./child.ts";
import { asSimulation, asStage, confineProcess, isStageWork, withOwnWork } from "./confine.ts";
import { realHost, warmUp } from "./host.ts";
import { type Greeting, LOOPBACK, redirectSockets } from "./redirect.ts";
import { type StartupCheck, watchStartupCheck } from "./startup-check.ts";

export interface RealScheduleRequest {
  simulation: SimulationRef;
  schedule: FaultSchedule;
  /** The same schedule in virtual time, with its timeline. */
  virtual: VirtualRun;
  redis: RedisInstallation;
  /** Extra settings for a race condition scenario, which are passed through unchanged. */
  hints?: unknown;
  /**
   * Set to check whether a fault-free failure also occurs on real processes. The run then uses Node's own loader, and
   * ends as soon as the answer is known.
   */
  tryOut?: StartupCheck | undefined;
}

/**
 * The maximum number of child processes that are spawned in advance. Any others are spawned on demand, and so start
 * slightly late.
 */
const MAX_STARTED_EARLY = 16;
const CHECK_EVERY_MS = 2;

/**
 * Runs a schedule on real processes and a real Redis. It patches this process's globals permanently, and leaves cleanup
 * to the supervisor.
 */
export async function runReal(
  { simulation, schedule, virtual, redis, tryOut, hints }: RealScheduleRequest,
  supervisor: Supervisor,
): Promise<ScheduleRunResult> {
  const gateway = net.createServer({ noDelay: true, allowHalfOpen: true }).listen(0, LOOPBACK);
  await once(gateway, "listening");
  const gatewayPort = (gateway.address() as net.AddressInfo).port;
  const { files = [], neededAddons = [] } = virtual;
  const preparation = { gatewayPort, files, neededAddons, usesNodeLoader: tryOut !== undefined };
  const startProcess = () => new RealProcess(supervisor, preparation);
  const spares = Array.from({ length: Math.min(virtual.timeline!.starts, MAX_STARTED_EARLY) }, startProcess);
  const network = virtual.injects ? await startFaultProxy({ supervisor, seed: schedule.seed }) : undefined;
  const { redis: layout = ONE_SERVER, start } = virtual.options ?? {};
  const folder = makeSupervisedTempFolder(supervisor);
  const hasAddresses = network !== undefined && (await canBindAddresses([sourceAddress("client:1")]));
  const tellsNodesApart =
    hasAddresses && (await canBindAddresses(numbered("node", layout.servers.length).map(sourceAddress)));
  const ofNodes = tellsNodesApart ? { addNode: network.addNode.bind(network), sourceAddress } : network;
  const nodes = await startNodes({ redis, supervisor, folder, network: ofNodes }, layout.servers.length);
  for (const [index, node] of nodes.entries()) {
    const replicas = findReplicas(layout, index).map((replica) => nodes[replica]!);
    if (replicas.length > 0) await arrangeReplication(node, replicas);
  }
  const topology = {
    nodes,
    clientNodes: nodes,
    unplannedExit: nodes[0]!.server!.unplannedExit,
    async reset() {},
    async stop() {},
  };
  const stage = new RealStage(
    layout,
    { nodes, topology, network },
    () => spares.shift() ?? startProcess(),
    hasAddresses,
  );
  const scene = new Scene(withOwnWork(stage), {
    schedule,
    keeps: "timeline",
    follows: virtual.timeline!.order,
    hints,
    joinsAddresses: true,
    ignoresError: tryOut !== undefined,
  });
  stage.scene = scene;
  const setup = virtual.options?.postgres;
  const postgres =
    setup && (await startPlainPostgres(setup, simulation.file, supervisor, ({ message }) => scene.giveUp(message)));
  stage.postgres = postgres && network ? await stage.putBehindProxy(postgres, network) : postgres;
  const { ownPorts } = scene.switchboard;
  redirectSockets({
    gatewayPort,
    name: () => TEST,
    isDirect: (host, port) => host === LOOPBACK && stage.directPorts.has(port),
    listens: (port, actual) => (actual === undefined ? ownPorts.delete(port) : ownPorts.set(port, stage.dial(actual))),
  });
  gateway.on("connection", (socket) => routeGatewayConnection(socket, scene));
  confineProcess({ isHarness: isStageWork, giveUp: ({ message }) => scene.giveUp(message) }, neededAddons);
  Object.assign(process.env, listVariables(stage), { TZ: "UTC" });
  process
    .on("uncaughtException", (error) => scene.threw(error))
    .on("unhandledRejection", (error) => scene.threw(error));
  await Promise.all([warmUp(files), ...spares.map(({ ready }) => ready)]);
  const startMs = schedule.startMs ?? start?.getTime();
  if (startMs !== undefined) {
    stage.clockOffsetMs = startMs - Date.now();
    installWallClock({ shiftsTimeOrigin: false }).change({ offsetMs: stage.clockOffsetMs });
  }
  const definition = await asSimulation(() => loadDefinition(simulation, scene, realHost));
  if (typeof definition.postgres === "function") {
    await asSimulation(definition.postgres);
    scene.timeline!.clear();
  }
  stage.startMs = performance.now();
  void asSimulation(() => runSimulationFunction(scene, simulation.file, definition));
  const judge = tryOut && watchStartupCheck(scene, tryOut);
  while (judge ? judge() === undefined : !scene.isOver) {
    await new Promise((resolve) => setTimeout(resolve, CHECK_EVERY_MS));
    asSimulation(() => scene.check());
  }
  const answer = judge?.();
  const works = answer && answer !== "unclear" ? answer === "works" : undefined;
  postgres?.end();
  return { works, ...scene.observed() };
}

/**
 * Reads a gateway connection's first line, which names its source and destination, and routes the connection
 * accordingly.
 */
function routeGatewayConnection(socket: net.Socket, { switchboard }: Scene): void {
  socket.on("error", () => {});
  socket.once("data", (bytes: Buffer) => {
    const end = bytes.indexOf("\n");
    let greeting: Greeting;
    try {
      greeting = JSON.parse(bytes.toString("utf8", 0, end));
    } catch {
      // An invalid first line means that an unrelated local program connected to this port.
      return void socket.destroy();
    }
    const [from, host, port] = greeting;
    const accept = switchboard.route(
      switchboard.actors.find(({ name }) => name === from),
      host,
      port,
    );
    if (!accept) return void socket.resetAndDestroy();
    const server = accept(wrapSocketAsByteConnection(socket));
    pipe(socket, server);
    if (end + 1 < bytes.length) server.receive(bytes.subarray(end + 1));
  });
}

class RealStage implements SimulationStage {
  readonly inherited = { ...process.env };
  scene: Scene | undefined;
  readonly layout: RedisLayout;
  postgres: SimulationStage["postgres"];
  startMs = 0;
  /** The offset of the simulation's wall clocks from the real clock, which Redis still uses. */
  clockOffsetMs = 0;
  /**
   * The ports of the servers that Holdfast started for this run. Connections to them are not redirected to the gateway.
   */
  readonly directPorts = new Set<number>();
  private readonly target: InjectionTarget;
  private readonly nextProcess: () => RealProcess;
  private readonly hasAddresses: boolean;

  /** @param hasAddresses whether each process has its own loopback address, by which the fault proxy can identify it */
  constructor(layout: RedisLayout, target: InjectionTarget, nextProcess: () => RealProcess, hasAddresses: boolean) {
    this.layout = layout;
    this.target = target;
    this.nextProcess = nextProcess;
    this.hasAddresses = hasAddresses;
    for (const { direct } of target.nodes) this.directPorts.add(direct.port);
  }

  nowMs(): number {
    return performance.now() - this.startMs;
  }

  after(ms: number, act: () => void): () => void {
    const timer = setTimeout(act, Math.min(ms, 2 ** 31 - 1));
    return () => clearTimeout(timer);
  }

  inTest(ms: number, act: () => void): void {
    this.after(ms, act);
  }

  start(launch: Launch, events: ProcessEvents): StagedProcess {
    const process = this.nextProcess();
    const changeClock = ({ offsetMs, ...rest }: ClockChange) =>
      process.changeClock(offsetMs === undefined ? rest : { offsetMs: offsetMs + this.clockOffsetMs, ...rest });
    changeClock({ offsetMs: 0 });
    process.launch(launch, events, (port) => this.dial(port));
    return { signal: (signal) => process.signal(signal), send: (data) => process.send(data), changeClock };
  }

  dial(port: number, localAddress = LOOPBACK): ConnectionAcceptor {
    this.directPorts.add(port);
    return (client) => {
      const socket = net.connect({ host: LOOPBACK, port, localAddress, noDelay: true, allowHalfOpen: true });
      pipe(socket, client);
      return wrapSocketAsByteConnection(socket);
    };
  }

  dialRedis(client: ByteConnection, from: number, server: number): ByteConnection {
    const { direct, address } = this.target.nodes[server]!;
    if (from === 0) return withAnyLogin(this.dial(direct.port)(client));
    return withAnyLogin(this.dialProxy(address.port, from)(client));
  }

  private dialProxy(port: number, from: number): ConnectionAcceptor {
    return this.dial(port, this.hasAddresses ? sourceAddress(`client:${from}`) : LOOPBACK);
  }

  /** Wraps a PostgreSQL server so that the programs' connections pass through the fault proxy. */
  async putBehindProxy(postgres: StagedPostgres, proxy: FaultProxy): Promise<StagedPostgres> {
    const exit = net.createServer({ noDelay: true, allowHalfOpen: true }, (socket) =>
      pipe(
        socket,
        leaveTunnel(wrapSocketAsByteConnection(socket), (client, name) => postgres.accept(client, name, 0)),
      ),
    );
    await once(exit.listen(0, LOOPBACK), "listening");
    const upstream = { host: LOOPBACK, port: (exit.address() as net.AddressInfo).port };
    const { port } = await proxy.addNode({ name: namePostgresNode(this.target.nodes.length), upstream });
    return {
      accept: (client, name, from) =>
        from === 0
          ? postgres.accept(client, name, 0)
          : asStage(() => enterTunnel(client, name, this.dialProxy(port, from))),
      shutDown: (isHit) => postgres.shutDown(isHit),
    };
  }

  async flushScripts(server: number): Promise<void> {
    await this.target.nodes[server]!.admin.script("FLUSH");
  }

  async trouble(server: number, name: RedisErrorState, forMs: number): Promise<() => unknown> {
    const targets = [this.target.nodes[server]!.name];
    const fault = { id: name, name, targets, parameters: {}, trigger: { kind: "at", atMs: 0 }, forMs } as const;
    const injection = await (faultNamed(name) as ProcessFaultDefinition).inject({ ...this.target, workers: [] }, fault);
    return () => asStage(() => injection.heal?.());
  }

  /**
   * Makes a replica lag until the returned function is called. CLIENT PAUSE WRITE also pauses the replication stream.
   */
  async lag(server: number): Promise<() => unknown> {
    const { admin } = this.target.nodes[server]!;
    await admin.call("CLIENT", "PAUSE", 86_400_000, "WRITE");
    return () => asStage(() => admin.call("CLIENT", "UNPAUSE"));
  }

  async snapshot(server: number): Promise<() => Promise<void>> {
    const { admin } = this.target.nodes[server]!;
    const copies = await listKeyCopies(admin);
    const copiedMs = this.nowMs();
    return () => restoreChangedKeys(admin, copies, this.nowMs() - copiedMs);
  }

  async inject(faults: string, workers: readonly InjectedWorker[]): Promise<() => Promise<void>> {
    const heal = await injectFaults(faults, workers, this.target, this.scene!);
    return () => asStage(heal);
  }
}
