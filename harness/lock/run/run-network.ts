import { numbered, type PlannedFault, type TopologyName } from "../../contracts/fault.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { isBridged } from "../../contracts/module-ref.ts";
import { messageOf, UnavailableError } from "../../core/errors.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { FaultNetwork } from "../../faults/fault.ts";
import type { Exchange } from "../../faults/proxy/connection/connection.ts";
import { type FaultProxy, startFaultProxy } from "../../faults/proxy/fault-proxy.ts";
import { canBindAddresses, sourceAddress } from "../../faults/proxy/sources.ts";
import { faultNamed } from "../../faults/registry.ts";
import { ToxiproxyNetwork } from "../../faults/toxiproxy-api/toxiproxy-network.ts";
import type { NodeNetwork, Upstream } from "../../redis/node-handle.ts";
import { topologyNamed } from "../../redis/topologies/shapes.ts";
import type { ProxyClientIdentity } from "../messages.ts";
import { parseWorkerNumber } from "../trace/interpreter.ts";
import type { ClientAddressOwner } from "../trace/node-trace.ts";

/** The proxy between the workers and the lock's nodes. */
export interface FaultProxyNetwork {
  faults: FaultNetwork;
  nodes: NodeNetwork;
  /**
   * Returns the source address or ports that identify a worker's connections to the fault proxy. Call it after adding
   * the Redis nodes. Absent if the proxy cannot tell clients apart.
   */
  markOf?(worker: number): ProxyClientIdentity;
  /** Maps each client address that Redis sees to the workers that used it. Absent if the proxy does not report this. */
  owners?: ReadonlyMap<string, readonly ClientAddressOwner[]>;
  /**
   * Subscribes to each Redis request and reply that passes the proxy, if the run traces commands there instead of with
   * MONITOR.
   */
  onExchange?(listener: (exchange: Exchange) => void): void;
  /** Rejects when the proxy ends by itself. */
  died: Promise<never>;
  close(): Promise<void>;
}

interface RunNetworkOptions {
  plan: Pick<LockPlan, "seed" | "workers" | "topology" | "rounds" | "traceBy" | "arms">;
  runId: string;
  supervisor: Supervisor;
  /** A Toxiproxy server that takes the place of the built-in proxy. */
  toxiproxyUrl?: URL | undefined;
}

/** Starts the fault proxy, or connects to a Toxiproxy server. */
export function openFaultProxyNetwork(options: RunNetworkOptions): Promise<FaultProxyNetwork> {
  const { toxiproxyUrl } = options;
  return toxiproxyUrl === undefined ? ownProxy(options) : toxiproxy(toxiproxyUrl, options);
}

/**
 * The fault proxy is set up for at least this many workers, so that test cases with different worker counts can share
 * one proxy.
 */
export const MIN_PROXY_CLIENTS = 8;

/**
 * The most workers remembered for one client address. The operating system reuses ports, so several workers may use an
 * address in turn.
 */
const MAX_OWNERS = 8;

async function ownProxy({ plan, supervisor }: RunNetworkOptions): Promise<FaultProxyNetwork> {
  const clients = numbered("client", Math.max(plan.workers, MIN_PROXY_CLIENTS));
  const hasAddresses = await canBindAddresses([...clients, "node:1", "node:2", "sentinel:1"].map(sourceAddress));
  if (!hasAddresses) refuseServerLinks(plan);
  const proxy = await startFaultProxy({ supervisor, seed: plan.seed });
  const died = new Promise<never>((_, reject) => {
    proxy.once("died", (error) => {
      const message = `${messageOf(error)}. The proxy between workers and servers was killed externally: start the run again.`;
      reject(new UnavailableError(message, { code: "PROXY_DIED", cause: error }));
    });
  });
  died.catch(() => {});
  const owners = new Map<string, ClientAddressOwner[]>();
  proxy.on("connected", (source, address, _, sinceNs) =>
    owners.set(
      address,
      [...(owners.get(address) ?? []), { worker: parseWorkerNumber(source), sinceNs }].slice(-MAX_OWNERS),
    ),
  );
  const reportsCommands = plan.traceBy === "proxy";
  const addNode: AddNode = (node) => proxy.addNode({ ...node, reportsCommands });
  const marking = hasAddresses && !needsProxyPortPerWorker(plan) ? byAddresses(addNode) : byListeners(addNode, clients);
  return {
    faults: proxy,
    owners,
    onExchange: (listener) => proxy.on("replied", listener),
    died,
    close: () => proxy.close(),
    ...marking,
    ...(hasAddresses && { nodes: { ...marking.nodes, sourceAddress } }),
  };
}

/** A lock in another language needs a proxy port per worker, because its Redis URL cannot specify a source address. */
export const needsProxyPortPerWorker = ({ arms }: Pick<LockPlan, "arms">): boolean =>
  arms.some(({ lock }) => isBridged(lock));

type AddNode = FaultProxy["addNode"];

/** The proxy tells clients apart by the address from which they connect. */
function byAddresses(addNode: AddNode): Pick<FaultProxyNetwork, "nodes" | "markOf"> {
  const ports: number[] = [];
  return {
    nodes: {
      async addNode(node) {
        const address = await addNode(node);
        ports.push(address.port);
        return address;
      },
    },
    markOf: (worker) => ({ localAddress: sourceAddress(`client:${worker}`), ports }),
  };
}

/**
 * Identifies clients by a dedicated proxy port per client and node, for clients that cannot choose their source
 * address. Clients are still given each node's shared address, the only one that sentinels and replicas know.
 */
function byListeners(addNode: AddNode, clients: readonly string[]): Pick<FaultProxyNetwork, "nodes" | "markOf"> {
  const ownPorts = new Map<string, Record<number, number>>(clients.map((client) => [client, {}]));
  return {
    nodes: {
      async addNode(node) {
        const address = await addNode(node);
        for (const [source, ports] of ownPorts) {
          ports[address.port] = (await addNode({ ...node, source })).port;
        }
        return address;
      },
    },
    markOf: (worker) => ({ ownPorts: ownPorts.get(`client:${worker}`) ?? {} }),
  };
}

/**
 * True if the fault is about connections that servers make: of a replica to its primary, of a sentinel to any server.
 */
export function targetsServerToServerLinks(
  { name, targets, parameters }: Pick<PlannedFault, "name" | "targets" | "parameters">,
  topology: TopologyName,
): boolean {
  // A failover always counts as a fault on server-to-server connections, because it cuts the replication link.
  if (faultNamed(name)?.effects(parameters).takesKeys === "failover") return true;
  const { nodes = 0, sentinels = 0 } = topologyNamed(topology) ?? {};
  const servers = [...numbered("node", nodes), ...numbered("sentinel", sentinels)];
  return servers.some((from) => servers.some((to) => targets.includes(`${from}-${to}`)));
}

function refuseServerLinks({ rounds, topology }: RunNetworkOptions["plan"]): void {
  const fault = rounds.flatMap(({ faults }) => faults).find((one) => targetsServerToServerLinks(one, topology));
  if (!fault) return;
  throw new UnavailableError(
    `This system has only one loopback address (127.0.0.1, as on macOS), so the proxy cannot distinguish replica and sentinel ` +
      `connections from others. The fault ${fault.name} (${fault.id}) cannot be injected here. Remove it, or run it on Linux or in Holdfast's container image (docs/reference/many-machines.md).`,
    { code: "ONE_LOOPBACK_ADDRESS" },
  );
}

async function toxiproxy(url: URL, { plan, runId, supervisor }: RunNetworkOptions): Promise<FaultProxyNetwork> {
  const network = await ToxiproxyNetwork.connect({ url, prefix: runId, clients: plan.workers });
  const undoing: (readonly string[])[] = [];
  return {
    faults: network,
    nodes: {
      async addNode({ name, upstream }) {
        const undo = [process.execPath, "-e", `fetch(${JSON.stringify(network.urlOf(name))}, { method: "DELETE" })`];
        // The supervisor removes the proxy if this process is killed, so that nothing stays on the user's server.
        supervisor.ownCommand(undo);
        undoing.push(undo);
        return network.addNode({ name, upstream: tcp(upstream) });
      },
    },
    died: new Promise(() => {}),
    async close() {
      await network.close();
      for (const undo of undoing) supervisor.disownCommand(undo);
    },
  };
}

function tcp(upstream: Upstream): { host: string; port: number } {
  if ("path" in upstream) throw new Error(`a Toxiproxy server cannot reach the socket ${upstream.path}`);
  return upstream;
}
