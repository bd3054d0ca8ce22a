import type { Redis } from "ioredis";
import type { PlannedFault, TopologyName } from "../../contracts/fault.ts";
import { messageOf, UnavailableError, UsageError } from "../../core/errors.ts";
import { isPortFree } from "../../core/ports.ts";
import type { RedisNodeAddress } from "../../core/redis-url.ts";
import { DEFAULT_REDIS_PORT } from "../../core/redis-url.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { createFailureChannel } from "../../core/waiting.ts";
import type { Exchange } from "../../faults/proxy/connection/connection.ts";
import { type FaultProxy, startFaultProxy } from "../../faults/proxy/fault-proxy.ts";
import { sourceEnvironment } from "../../faults/proxy/owners.ts";
import { canBindAddresses, sourceAddress } from "../../faults/proxy/sources.ts";
import { commandsOfFaults } from "../../faults/registry.ts";
import { namePostgresNode } from "../../postgres/faults.ts";
import type { Gateway } from "../../postgres/gateway.ts";
import { adminClient } from "../../redis/admin-client.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import type { NodeNetwork, RedisNodeHandle } from "../../redis/node-handle.ts";
import { roleOf } from "../../redis/server-info.ts";
import { connectExternal } from "../../redis/topologies/external.ts";
import { startTopology } from "../../redis/topologies/registry.ts";
import type { RunningTopology } from "../../redis/topologies/topology.ts";
import { unplannedEnd } from "../../redis/topologies/topology.ts";
import { requireRedisLogin } from "../../sandbox/current.ts";
import type { MovedClock } from "../../service/moved-clock.ts";
import { inspectQueues, type KeysLeftByBaseline, type QueueInspector } from "../infer/stored-work.ts";
import { type ProxiedPostgres, proxyPostgres } from "./postgres.ts";
import { makeRedisClockEnv } from "./ticks.ts";

export interface AppServerOptions {
  /** The Redis installation to start. Undefined if the run uses `externalServer`. */
  redis: RedisInstallation | undefined;
  externalServer: RedisNodeAddress | undefined;
  topology: TopologyName;
  /** The faults from `--faults`, and their total duration. Undefined if the default faults are used. */
  given: { faults: readonly PlannedFault[]; lastsMs: number } | undefined;
  /** The name by which sentinels know the primary. */
  primaryName: string;
  gateway: Gateway | undefined;
  /** The fake wall clock for these servers and their workers. If undefined, they use the system clock. */
  clock: MovedClock | undefined;
  baselineKeys: KeysLeftByBaseline;
  /** Reserves a port, so that nobody else takes it while a fault has closed its listener. */
  takePort(): Promise<number>;
  supervisor: Supervisor;
  temporaryFolder: string;
  runId: string;
  workers: number;
  seed: number;
}

/** The servers of a run, and a fault proxy that knows which worker each connection belongs to. */
export interface AppServers {
  topology: RunningTopology;
  node: RedisNodeHandle;
  monitoredNodes: readonly RedisNodeHandle[];
  proxy: FaultProxy;
  postgres: ProxiedPostgres | undefined;
  /** The fake wall clock for these servers and their workers. If undefined, they use the system clock. */
  clock: MovedClock | undefined;
  /** Whether Redis uses the fake wall clock too. */
  followsClock: boolean;
  stored: QueueInspector;
  /**
   * The environment variables with a worker's server addresses. Worker 0 means the producer and `--check`, which bypass
   * the proxy if the topology allows.
   */
  variablesOf(worker: number): Record<string, string>;
  /** Also serves Redis at this port, for programs with a hard-coded port. */
  serveAt(port: number): Promise<void>;
  /**
   * Also serves Redis at port 6379, if the port is free. Many programs use it whatever their environment says.
   * @throws UsageError if another Redis with data listens there, because the program might do the jobs in it
   */
  serveUsualPort(): Promise<void>;
  readonly isUsualPortTaken: boolean;
  /** Identifies the worker behind a client address that Redis reports. Returns 0 if it is unknown. */
  workerAt(address: string): number;
  /**
   * The workers that have connected to Redis in the current test. 0 means the producer, or a client that could not be
   * identified.
   */
  connected: ReadonlySet<number>;
  /** Whether any worker has connected to PostgreSQL in the current test. */
  readonly isPostgresUsed: boolean;
  /** Calls back for each command of a worker, when the server has replied. Returns a function that stops this. */
  onReply(onExchange: (worker: number, exchange: Exchange) => void): () => void;
  /** Removes all keys from the servers, but only if the run started them. */
  empty(): Promise<void>;
  /** Rejects if a server or the proxy exits unexpectedly. */
  broken: Promise<never>;
  close(): Promise<void>;
}

/**
 * Whether the servers tell clients where to connect, as Sentinel and Cluster do. All workers then share the same proxy
 * addresses.
 */
export const isSentinelOrCluster = (topology: string): boolean => topology === "sentinel" || topology === "cluster";

export async function openAppServers(options: AppServerOptions): Promise<AppServers> {
  const { supervisor, runId, workers, seed } = options;
  const env = await makeClockEnvironment(options);
  const proxy = await startFaultProxy({ supervisor, seed });
  const topology = await openTopology(options, proxy, env).catch(async (error: unknown) => {
    await proxy.close();
    throw error;
  });
  const { nodes, clientNodes, sentinelGroup } = topology;
  const [node] = clientNodes as [RedisNodeHandle];
  const isShared = isSentinelOrCluster(options.topology);
  const sources = Array.from({ length: workers + 1 }, (_, worker) => `client:${worker}`);
  const addressesOf = await Promise.all(
    sources.map((source, worker) =>
      Promise.all(
        clientNodes.map(async ({ name, address, direct }) => {
          if (isShared) return address;
          if (worker === 0) return direct;
          const listen = { host: "127.0.0.1", port: await options.takePort() };
          const own = await proxy.addNode({
            name,
            upstream: upstreamOf(direct),
            listen,
            source,
            reportsCommands: true,
          });
          return { ...address, ...own };
        }),
      ),
    ),
  );
  const postgres =
    options.gateway && (await proxyPostgres(options.gateway, proxy, namePostgresNode(nodes.length), sources, options));

  const owners = new Map<string, number>();
  const connected = new Set<number>();
  let isPostgresUsed = false;
  proxy.on("connected", (source, address, to) => {
    if (to === postgres?.node) {
      isPostgresUsed = true;
      return;
    }
    const worker = sources.indexOf(source);
    owners.set(address, Math.max(0, worker));
    if (worker >= 0) connected.add(worker);
  });
  const { broken: died, breakWith } = createFailureChannel();
  proxy.once("died", (cause) => {
    const message = `${messageOf(cause)}. The fault proxy was killed externally. Start the run again.`;
    breakWith(new UnavailableError(message, { code: "PROXY_DIED", cause }));
  });
  let isUsualPortTaken = false;
  /** Serves Redis at a port. Resolves with false if the port is in use. */
  const listenAt = async (port: number): Promise<boolean> => {
    const shared = { source: "client:0", sharedIn: runId, reportsCommands: true };
    try {
      const listen = { host: "127.0.0.1", port };
      await proxy.addNode({ name: node.name, upstream: upstreamOf(node.direct), listen, ...shared });
      return true;
    } catch (error) {
      if (/EADDRINUSE/.test(messageOf(error))) return false;
      throw error;
    }
  };
  // Choose the Redis nodes to observe with MONITOR. Redlock sends the same commands to all nodes, so one is enough.
  const monitoredNodes = options.topology === "redlock" ? [node] : nodes;
  return {
    topology,
    node,
    monitoredNodes,
    proxy,
    postgres,
    connected,
    clock: options.clock,
    followsClock: env !== undefined,
    stored: inspectQueues(() => primariesOf(monitoredNodes), options.baselineKeys),
    variablesOf(worker) {
      // In a cluster, hand out a node that is still alive, because the process may start after a failover.
      const left = topology.cluster && nodes.find(({ server }) => server?.alive);
      const addresses = (left ? [left.address] : addressesOf[worker]) as [RedisNodeAddress];
      const { host, port } = sentinelGroup?.sentinels[0] ?? addresses[0];
      const { password } = addresses[0];
      // List all cluster nodes, because a client that knows only one cannot reconnect if that node fails.
      const seeds = topology.cluster ? nodes.map(({ address }) => address) : addresses;
      return {
        REDIS_URL: urlOf(addresses[0]),
        REDIS_HOST: host,
        REDIS_PORT: String(port),
        ...(password === undefined ? {} : { REDIS_PASSWORD: password }),
        ...(seeds.length > 1 && {
          REDIS_URLS: seeds.map(urlOf).join(","),
          REDIS_NODES: seeds.map((each) => `${each.host}:${each.port}`).join(","),
        }),
        ...(sentinelGroup && {
          REDIS_SENTINELS: sentinelGroup.sentinels.map((each) => `${each.host}:${each.port}`).join(","),
          REDIS_SENTINEL_NAME: sentinelGroup.primaryName,
        }),
        ...(postgres && { PGPORT: postgres.ports[worker]! }),
        ...sourceEnvironment(runId, `client:${worker}`),
      };
    },
    async serveAt(port) {
      if (await listenAt(port)) return;
      throw new UnavailableError(`Port ${port} is taken. Stop the Redis server on that port, or omit --listen.`, {
        code: "PORT_TAKEN",
      });
    },
    async serveUsualPort() {
      if (isAtDefaultPort(node) || (await listenAt(DEFAULT_REDIS_PORT))) return;
      isUsualPortTaken = true;
      if (!(await hasRedisDataAtPort(DEFAULT_REDIS_PORT))) return;
      throw new UsageError(
        `A Redis server that contains data is running on port ${DEFAULT_REDIS_PORT}. If your program hard-codes this port, it would process the jobs stored there. ` +
          "Stop that Redis during the test, or leave out --network host. Or, if your program reads the Redis address from REDIS_URL or from --env, add --listen 0.",
        { code: "PORT_IN_USE" },
      );
    },
    get isUsualPortTaken() {
      return isUsualPortTaken;
    },
    get isPostgresUsed() {
      return isPostgresUsed;
    },
    workerAt: (address) => owners.get(address) ?? 0,
    onReply(onExchange) {
      const listener = (exchange: Exchange) => onExchange(Math.max(0, sources.indexOf(exchange.source)), exchange);
      proxy.on("replied", listener);
      return () => proxy.off("replied", listener);
    },
    async empty() {
      connected.clear();
      isPostgresUsed = false;
      if (!node.owned) return;
      await Promise.all(nodes.map(({ name }) => proxy.redirect(name, name)));
      await topology.reset();
    },
    broken: unplannedEnd([topology.unplannedExit], { died }),
    async close() {
      await topology.stop();
      await proxy.close();
    },
  };
}

/**
 * The environment that puts Redis on the fake clock. Sentinel and Cluster get it only if `--due` needs it, because they
 * treat a clock jump as a failure.
 */
async function makeClockEnvironment({
  redis,
  clock,
  topology,
}: AppServerOptions): Promise<Record<string, string> | undefined> {
  if (!redis || !clock) return undefined;
  if (clock.isMoved) return await makeRedisClockEnv(clock, redis);
  return isSentinelOrCluster(topology) ? undefined : await clock.makeRedisEnvironment(redis).catch(() => undefined);
}

async function openTopology(
  options: AppServerOptions,
  proxy: FaultProxy,
  env: Record<string, string> = {},
): Promise<RunningTopology> {
  const { redis, externalServer, topology, primaryName, supervisor, temporaryFolder, runId } = options;
  const shared = isSentinelOrCluster(topology) ? { sharedIn: runId, reportsCommands: true } : {};
  const network: NodeNetwork = {
    addNode: (node) => proxy.addNode({ ...node, ...shared }),
    ...(topology !== "single" && (await canBindAddresses([sourceAddress("node:1")])) && { sourceAddress }),
  };

  if (redis && topology !== "external") {
    const context = { redis, supervisor, folder: temporaryFolder, network, primaryName, env };
    return await startTopology[topology]({ ...context, password: requireRedisLogin() });
  }
  return await connectExternal({
    addresses: externalServer ? [externalServer] : [],
    keyPrefix: `${runId}:`,
    network,
    needs: commandsOfFaults(options.given?.faults ?? []),
  });
}

const upstreamOf = ({ host, port, path }: RedisNodeAddress) => (path === undefined ? { host, port } : { path });

function urlOf({ host, port, username, password, db }: RedisNodeAddress): string {
  const login = password === undefined ? "" : `${username ?? ""}:${encodeURIComponent(password)}@`;
  return `redis://${login}${host}:${port}${db === 0 ? "" : `/${db}`}`;
}

async function primariesOf(nodes: readonly RedisNodeHandle[]): Promise<Redis[]> {
  // Do not query a paused Redis node if there are others, because a replica may have replaced it. A paused single node
  // is queried, and answers when it resumes.
  const answers = ({ server }: RedisNodeHandle) => server?.alive && !(server.isPaused && nodes.length > 1);
  const running = nodes.filter(answers).map(({ admin }) => admin);
  const roles = nodes.length === 1 ? ["master"] : await Promise.all(running.map(roleOf));
  return running.filter((_, index) => roles[index] === "master");
}

/**
 * Whether the user's `--redis` server is localhost:6379. If so, a program with that hard-coded address is already using
 * the intended server.
 */
function isAtDefaultPort({ owned, direct }: RedisNodeHandle): boolean {
  return !owned && direct.port === DEFAULT_REDIS_PORT && /^(localhost|127\..*|::1)$/.test(direct.host);
}

/**
 * Port 6379, or 0 for no extra port if a server without data has taken it. A server with data must stop the run, as in
 * `serveUsualPort`.
 */
export const chooseExtraPort = async (): Promise<number> =>
  (await isPortFree("127.0.0.1", DEFAULT_REDIS_PORT)) || (await hasRedisDataAtPort(DEFAULT_REDIS_PORT))
    ? DEFAULT_REDIS_PORT
    : 0;

async function hasRedisDataAtPort(port: number): Promise<boolean> {
  const client = adminClient({ port, commandTimeout: 1_000, maxRetriesPerRequest: 0 });
  try {
    return /^db\d+:keys=/m.test(await client.info("keyspace"));
  } catch (error) {
    // Assume that a password-protected server has data, because the program may know the password.
    return /NOAUTH|NOPERM/.test(messageOf(error));
  } finally {
    client.disconnect();
  }
}
