import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import type { MachineNeed } from "../../contracts/fault.ts";
import type { LockNode } from "../../contracts/lock-adapter.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { messageOf, UnavailableError } from "../../core/errors.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import type { RedisNodeAddress } from "../../core/redis-url.ts";
import { runOrThrow } from "../../core/run-command.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { FaultNetwork } from "../../faults/fault.ts";
import { commandsOfFaults, faultNamed } from "../../faults/registry.ts";
import { type FindFaketimeOptions, faketimeEnvironment } from "../../redis/faketime.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { removeKeysAfterDeath } from "../../redis/leftover-keys.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import { makeRedisPassword, type RedisServer, startRedisServer } from "../../redis/server.ts";
import { roleOf } from "../../redis/server-info.ts";
import { clientOptions, connectExternal } from "../../redis/topologies/external.ts";
import { startTopology } from "../../redis/topologies/registry.ts";
import type { RunningTopology, SentinelGroup } from "../../redis/topologies/topology.ts";
import { unplannedEnd } from "../../redis/topologies/topology.ts";
import type { ProxyClientIdentity } from "../messages.ts";
import type { ClientAddressOwner } from "../trace/node-trace.ts";
import type { ProxyTrace } from "../trace/proxy-trace.ts";
import { startMutexServer } from "./mutex-server.ts";
import { type FaultProxyNetwork, openFaultProxyNetwork } from "./run-network.ts";

/** The servers and the network of a run: their addresses for workers, faults and the load generator. */
export interface RunServers {
  topology: RunningTopology;
  /** The lock's nodes for workers: the addresses of the proxy, where there is one. */
  lockNodes: readonly LockNode[];
  /** The lock's servers, bypassing the proxy. A server on a Unix socket is still proxied. */
  directNodes: readonly LockNode[];
  /**
   * Returns the addresses of the job queue's Redis server. Each plan chooses whether the queue shares the lock's server
   * or has its own.
   */
  queueNodes(plan: Pick<LockPlan, "queueOn">): QueueNodes;
  witnessNode: LockNode;
  network: FaultNetwork | undefined;
  /** The workers that have used a client address, as Redis sees it, oldest first. */
  ownersOf(address: string): readonly ClientAddressOwner[];
  /** Each node's command trace, if the proxy records it instead of MONITOR. */
  proxyTraces: readonly ProxyTrace[] | undefined;
  /** Address of the mutex server, for the lock `mutex-server`. */
  mutexAddress: string;
  /**
   * Returns the source address or ports that a worker must use, so that the fault proxy can attribute its connections.
   */
  markOf(worker: number): { mark?: ProxyClientIdentity };
  /**
   * Waits until every server answers again, at the address that workers use.
   * @throws Error that names a server that does not answer
   */
  answers(): Promise<void>;
  /**
   * Resets the lock's and the queue's Redis servers between rounds. The log of job side effects is cleared separately.
   */
  empty(): Promise<void>;
  /** Rejects when a server or the proxy ends by itself. */
  broken: Promise<never>;
  close(): Promise<void>;
}

interface QueueNodes {
  ofWorkers: LockNode;
  /** For the load generator: the address of the server itself, not of the proxy. */
  direct: LockNode;
}

export interface RunServersOptions {
  plan: LockPlan;
  redis: RedisInstallation;
  environment: ServerEnvironment;
  supervisor: Supervisor;
  temporaryFolder: string;
  keyPrefix: string;
  /** Redis servers of the user, which run already. They are then the lock's nodes. */
  externalServers: readonly RedisNodeAddress[];
  /** A Toxiproxy server to use in place of the built-in proxy. */
  toxiproxyUrl?: URL | undefined;
  runId: string;
  /** True: start a separate server for the queue, even if the plan does not use one. */
  needsQueueServer?: boolean;
}

/** How long a node may take to answer after everything was healed, ms. */
const ANSWER_LIMIT_MS = 10_000;
/** How long sentinels may take to agree on a primary, failed attempts to promote one included, ms. */
const FAILOVER_LIMIT_MS = 20_000;

/**
 * Starts every server of a plan, or connects to those of the user, and starts the proxy in front of the lock's nodes.
 */
export async function startRunServers(options: RunServersOptions): Promise<RunServers> {
  const { plan, redis, supervisor, temporaryFolder, externalServers } = options;
  const password = makeRedisPassword();
  // A user's module may connect with only a host and a port, so the servers that it uses have no password.
  const queuePassword = isBuiltInWorkload(plan.queue) ? password : undefined;
  const lockPassword = plan.arms.every(({ lock }) => isBuiltInWorkload(lock)) ? queuePassword : undefined;
  const start = (name: string, password: string | undefined) =>
    startRedisServer({ redis, supervisor, folder: temporaryFolder, name, password });
  // Clients get a host and a port. So a server on a Unix socket needs the proxy, also without faults.
  const needsProxy = plan.proxied || externalServers.some(({ path }) => path !== undefined);
  const network = needsProxy ? await openFaultProxyNetwork(options) : undefined;
  const [topology, witness, ownQueue, mutex] = await Promise.all([
    openTopology(options, network, lockPassword),
    start("witness", password),
    plan.queueOn === "own" || plan.trials || options.needsQueueServer ? start("queue", queuePassword) : undefined,
    startMutexServer(),
  ]);
  const { nodes, clientNodes } = topology;
  const [first] = clientNodes as [RedisNodeHandle];
  const { sentinelGroup, cluster } = topology;
  const lockNodes = clientNodes.map(({ address }) => ({
    ...lockNode(address),
    ...sentinelAddress(sentinelGroup),
    ...(cluster && { cluster: { nodes: nodes.map(({ address: { host, port } }) => ({ host, port })) } }),
  }));
  return {
    topology,
    lockNodes,
    directNodes: clientNodes.map(directNode),
    network: network?.faults,
    ownersOf: (address) => network?.owners?.get(address) ?? [],
    proxyTraces: plan.traceBy === "proxy" ? await traceByProxy(clientNodes, network) : undefined,
    mutexAddress: mutex.address,
    queueNodes({ queueOn }) {
      if (ownQueue && queueOn === "own") return { ofWorkers: loopback(ownQueue), direct: loopback(ownQueue) };
      return { ofWorkers: lockNode(first.address), direct: directNode(first) };
    },
    witnessNode: loopback(witness),
    markOf(worker) {
      const mark = network?.markOf?.(worker);
      return mark ? { mark } : {};
    },
    async answers() {
      const primary = sentinelGroup && (await agreedPrimary(nodes, sentinelGroup));
      // In a cluster, ping only the live servers, because a failover leaves the former primary dead.
      const serving = cluster ? nodes.filter(({ server }) => server?.alive) : clientNodes;
      await Promise.all((primary ? [primary] : serving).map(answersAt));
    },
    async empty() {
      await Promise.all(nodes.map(({ name }) => network?.faults.redirect?.(name, name)));
      await Promise.all([topology.reset(), ownQueue?.flush()]);
    },
    broken: unplannedEnd(
      [topology.unplannedExit, witness.unplannedExit, ...(ownQueue ? [ownQueue.unplannedExit] : [])],
      network,
    ),
    async close() {
      await Promise.all([topology.stop(), witness.stop(), ownQueue?.stop(), mutex.close()]);
      await network?.close();
    },
  };
}

/** Traces commands at the proxy. The Redis model is imported lazily, because most runs do not need it. */
async function traceByProxy(
  nodes: readonly RedisNodeHandle[],
  network: FaultProxyNetwork | undefined,
): Promise<ProxyTrace[]> {
  const { ProxyTrace } = await import("../trace/proxy-trace.ts");
  const traces = new Map(nodes.map(({ name }, index) => [name, new ProxyTrace(index + 1)]));
  network?.onExchange?.((exchange) => traces.get(exchange.node)?.follow(exchange));
  return [...traces.values()];
}

async function openTopology(
  options: RunServersOptions,
  runNetwork: FaultProxyNetwork | undefined,
  password: string | undefined,
): Promise<RunningTopology> {
  const { plan, redis, environment, supervisor, temporaryFolder, keyPrefix, externalServers } = options;
  const network = runNetwork?.nodes;
  if (plan.topology === "external") {
    const needs = commandsOfFaults(plan.rounds.flatMap(({ faults }) => faults));
    if (plan.trace && plan.traceBy !== "proxy") needs.push({ by: "--trace on", words: ["MONITOR"] });
    const running = await connectExternal({ addresses: externalServers, keyPrefix, network, needs });
    const cancelRemoval = removeKeysAfterDeath({
      addresses: externalServers,
      keyPrefix,
      folder: temporaryFolder,
      supervisor,
    });
    return {
      ...running,
      async stop() {
        await running.stop();
        cancelRemoval();
      },
    };
  }
  const start = startTopology[plan.topology];
  const { env } = environment;
  if (!environment.smallDisk) return start({ redis, supervisor, folder: temporaryFolder, network, env, password });
  const folder = join(temporaryFolder, "disk");
  const disk = await mountSmallDisk(folder, supervisor);
  const running = await start({ redis, supervisor, folder, network, env, password }).catch(async (error: unknown) => {
    await disk.unmount();
    throw error;
  });
  return {
    ...running,
    async stop() {
      await running.stop();
      await disk.unmount();
    },
  };
}

const loopback = ({ host, port, password }: RedisServer): LockNode => ({
  host,
  port,
  db: 0,
  ...(password && { password }),
});

const directNode = ({ direct, address }: RedisNodeHandle): LockNode =>
  lockNode(direct.path === undefined ? direct : address);

function lockNode({ path: _, ...address }: RedisNodeAddress): LockNode {
  return address;
}

export function sentinelAddress(group: SentinelGroup | undefined): Pick<LockNode, "sentinel"> {
  if (!group) return {};
  const sentinels = group.sentinels.map(({ host, port }) => ({ host, port }));
  return { sentinel: { primaryName: group.primaryName, sentinels } };
}

/** The primary, once the sentinels agree on it and it acts as a primary. */
async function agreedPrimary(nodes: readonly RedisNodeHandle[], group: SentinelGroup): Promise<RedisNodeHandle> {
  const deadline = performance.now() + FAILOVER_LIMIT_MS;
  for (;;) {
    try {
      const primary = nodes[await group.primary()];
      if (primary && (await roleOf(primary.admin)) === "master") return primary;
    } catch (error) {
      if (performance.now() > deadline) throw error;
    }
    if (performance.now() > deadline)
      throw new Error("the server that the sentinels report as the primary is not acting as a primary");
    await sleep(50);
  }
}

/** Pings a server on a new connection, since an existing one may still be recovering from a fault. */
async function answersAt({ name, address }: RedisNodeHandle): Promise<void> {
  const client = new Redis({
    ...clientOptions(address),
    connectTimeout: ANSWER_LIMIT_MS,
    commandTimeout: ANSWER_LIMIT_MS,
    retryStrategy: () => null,
  });
  client.on("error", () => {});
  try {
    await client.ping();
  } catch (error) {
    throw new Error(`${name} does not answer: ${messageOf(error)}`, { cause: error });
  } finally {
    client.disconnect();
  }
}

/** The special setup that some faults require for the lock's Redis servers. */
export interface ServerEnvironment {
  /** Environment variables of the servers. */
  env: Readonly<Record<string, string>>;
  /** True: the servers' files are on a small disk of their own. */
  smallDisk: boolean;
}

/**
 * Finds what the faults of a plan need of the machine, before anything starts.
 * @throws UnavailableError for what is missing, with how to get it
 */
export async function prepareServerEnvironment(
  plan: LockPlan,
  redis: RedisInstallation,
  options: FindFaketimeOptions,
): Promise<ServerEnvironment> {
  const needs = needsOf(plan);
  if (needs.has("small-disk")) refuseWithoutMount();
  const env = needs.has("faketime") ? await faketimeEnvironment(redis, options) : {};
  return { env, smallDisk: needs.has("small-disk") };
}

/**
 * The machine features that the main rounds' faults require. The extra failure tests (trials) use only faults that run
 * on any machine.
 */
function needsOf({ rounds }: LockPlan): Set<MachineNeed> {
  const names = new Set(rounds.flatMap(({ faults }) => faults.map(({ name }) => name)));
  return new Set([...names].flatMap((name) => faultNamed(name)?.needs ?? []));
}

const SMALL_DISK_SIZE = "16m";
/** The bit of CAP_SYS_ADMIN, without which root cannot mount either: capabilities(7). */
const CAP_SYS_ADMIN = 21n;

/** @throws UnavailableError where this process may not mount a file system */
function refuseWithoutMount(): void {
  if (process.platform === "linux" && mayMount()) return;
  throw new UnavailableError(
    "The fault redis-disk-full fills a small disk of its own (tmpfs), which requires root on Linux " +
      "(and --cap-add SYS_ADMIN in a container). Run Holdfast with these privileges, or use redis-misconf, which refuses writes for a similar reason.",
    { code: "NO_MOUNT" },
  );
}

function mayMount(): boolean {
  const capabilities = /^CapEff:\s*([0-9a-f]+)$/m.exec(readFileSync("/proc/self/status", "utf8"))?.[1] ?? "0";
  return (BigInt(`0x${capabilities}`) & (1n << CAP_SYS_ADMIN)) !== 0n;
}

/** Mounts a small disk at a new folder. The supervisor unmounts it if this process is killed. */
export async function mountSmallDisk(folder: string, supervisor: Supervisor): Promise<{ unmount(): Promise<void> }> {
  const unmount = ["umount", "-l", folder];
  mkdirSync(folder, { mode: 0o700 });
  await runOrThrow("mount", ["-t", "tmpfs", "-o", `size=${SMALL_DISK_SIZE},mode=700`, "holdfast", folder]);
  supervisor.ownCommand(unmount);
  return {
    async unmount() {
      supervisor.disownCommand(unmount);
      await runOrThrow("umount", unmount.slice(1));
    },
  };
}
