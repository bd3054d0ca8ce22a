import { Redis } from "ioredis";
import type { PlannedFault } from "../../contracts/fault.ts";
import { NO_MAINTENANCE_NOTICES } from "../../contracts/lock-adapter.ts";
import { sourceAddress } from "../../faults/proxy/sources.ts";
import { faultNamed } from "../../faults/registry.ts";
import { topologyNamed } from "../../redis/topologies/shapes.ts";
import type { RunningTopology } from "../../redis/topologies/topology.ts";
import { VirtualNetwork } from "../net/network.ts";
import { setSimulation } from "../time/current-simulation.ts";
import { VirtualProcess, VirtualTime } from "../time/virtual-time.ts";
import { resetFiles } from "../virtual/files.ts";
import { SimulatedProxy } from "./proxy.ts";
import { ReplicatingNode } from "./replication.ts";
import { startSentinels } from "./sentinels.ts";
import { SimulatedNode, SimulatedServer } from "./servers.ts";

/** Whether a fault rolls the server's keys back to an earlier state, as a power loss does. */
const losesLastWrites = ({ name, parameters }: PlannedFault): boolean =>
  faultNamed(name)?.effects(parameters).takesKeys === "power loss";

/** The time and the network that all processes of one simulation share. */
export interface VirtualWorld {
  time: VirtualTime;
  network: VirtualNetwork;
}

interface WorldOptions {
  /** The source of the simulation's randomness, such as lock tokens and packet delays. */
  random(): number;
  startNs?: number;
  /** Makes timers fire exactly on time, instead of 1 ms late as in Node. */
  areTimersExact?: boolean | undefined;
}

/** Creates a virtual clock and network, and runs events until `main` has finished. Call `prepareThread` first. */
export async function runWorld(
  { random, startNs = 0, areTimersExact }: WorldOptions,
  main: (world: VirtualWorld) => Promise<void>,
): Promise<void> {
  const time = new VirtualTime(startNs);
  if (areTimersExact) time.timerLateNs = 0;
  const network = new VirtualNetwork(time, random);
  setSimulation({ time, network, random });
  resetFiles();
  let over = false;
  time.at(0, () => {
    main({ time, network }).then(
      () => {
        over = true;
      },
      (error: unknown) => time.fail(error),
    );
  });
  await time.run(() => over);
  if (!over) throw new Error("The simulation stalled: no timers or I/O are pending");
}

interface ServerOptions {
  topology: string;
  /** The planned faults. If one of them rolls back writes, the servers must keep an undo log. */
  faults: readonly PlannedFault[];
  /** True: clients reach the servers through the fault proxy. */
  proxied: boolean;
  slowsFloods?: boolean | undefined;
  seed: number;
}

export interface WorldServers {
  servers: readonly SimulatedServer[];
  proxy: SimulatedProxy | undefined;
  topology: RunningTopology;
}

/** Starts the Redis servers of a topology, and the fault proxy in front of them. */
export async function startServers(
  { time, network }: VirtualWorld,
  { topology, faults, proxied, slowsFloods = false, seed }: ServerOptions,
): Promise<WorldServers> {
  const { nodes = 1, clientNodes = 1, sentinels = 0 } = topologyNamed(topology) ?? {};
  const remembers = faults.some(losesLastWrites);
  const start = (kind: string, length: number) =>
    Array.from({ length }, (_, index) => {
      const name = `${kind}:${index + 1}`;
      return new SimulatedServer(name, time, network, { remembers, slowsFloods, address: sourceAddress(name) });
    });
  const servers = start("node", nodes);
  const proxy = proxied ? new SimulatedProxy(new VirtualProcess("proxy", time), seed) : undefined;
  return { servers, proxy, topology: await topologyOf(servers, start("sentinel", sentinels), clientNodes, proxy) };
}

export async function topologyOf(
  servers: readonly SimulatedServer[],
  sentinels: readonly SimulatedServer[],
  clientNodes: number,
  proxy: SimulatedProxy | undefined,
): Promise<RunningTopology> {
  const portOf = async ({ name, port }: SimulatedServer) => (await proxy?.addNode(name, port))?.port ?? port;
  const nodes = await Promise.all(
    servers.map(async (server) => {
      const { port } = server;
      const connectAdmin = () => {
        const client = new Redis({ port, maxRetriesPerRequest: null, ...NO_MAINTENANCE_NOTICES });
        client.on("error", () => {});
        return client;
      };
      return new SimulatedNode(server, await portOf(server), connectAdmin);
    }),
  );
  const unplannedExit = new Promise<never>(() => {});
  const topology = {
    nodes,
    clientNodes: nodes.slice(0, clientNodes),
    unplannedExit,
    async reset() {},
    async stop() {},
  };
  if (clientNodes === nodes.length) return topology;
  // Make the first server the primary, and all others its replicas.
  const replicating: ReplicatingNode[] = [];
  for (const [index, server] of servers.entries())
    replicating.push(new ReplicatingNode(server, nodes[index]!.address.port, replicating[0]));
  if (sentinels.length === 0) return topology;
  const members = await Promise.all(sentinels.map(async (server) => ({ server, port: await portOf(server) })));
  return { sentinelGroup: startSentinels(members, replicating), ...topology };
}
