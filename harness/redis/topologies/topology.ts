import { numbered } from "../../contracts/fault.ts";
import { UnavailableError } from "../../core/errors.ts";
import { type NodeNetwork, ownedNode, type RedisNodeHandle } from "../node-handle.ts";
import type { RedisServerOptions } from "../server.ts";
import { type RedisServer, startRedisServer, type UnplannedExit } from "../server.ts";

export interface TopologyContext
  extends Pick<RedisServerOptions, "redis" | "supervisor" | "folder" | "config" | "env"> {
  /** The fault proxy to put the nodes behind. Without it, clients connect to the nodes directly. */
  network?: NodeNetwork | undefined;
  /** The number of Redis nodes, for topologies that allow a choice. */
  nodes?: number;
  /** The name by which sentinels know the primary. Default: `holdfast`. */
  primaryName?: string;
  /** The password of the user `default` on every node. Sentinels ask for none. */
  password?: string | undefined;
}

/** How long a primary must be silent before Sentinel or Cluster takes it for dead, unless a fault says otherwise. */
export const DEFAULT_DETECTION_MS = 1_000;

/** The sentinels that monitor a topology's primary. */
export interface SentinelGroup {
  /** The name of the primary in the sentinels' configuration. */
  primaryName: string;
  /** Where clients find the sentinels. */
  sentinels: readonly { name: string; host: string; port: number; server: RedisServer }[];
  /** Index in `nodes` of the primary that the sentinels agree on. */
  primary(): Promise<number>;
  /** Sets how long the primary must be silent before a sentinel takes it for dead. */
  setDetectionTime(ms: number): Promise<void>;
  /** Calls the listener when the first sentinel announces a failover. Resolves with a function that unsubscribes. */
  onFailover(listener: (failover: Failover) => void): Promise<() => void>;
}

export interface Failover {
  /** The monotonic time of the announcement, in ns. */
  atNs: bigint;
  /** The new primary: `node:2`. */
  node: string;
  /** The former primary. */
  former: string;
}

/** The nodes of a Redis Cluster. Each shard has one primary and one replica. */
export interface ClusterGroup {
  /** The nodes that have the slots at the start. */
  primaries: readonly RedisNodeHandle[];
  /** Returns the other node of the named node's shard: its replica or its primary. */
  partnerOf(name: string): RedisNodeHandle;
  /** Makes this replica the primary of its shard. Resolves when all living nodes redirect clients to it. */
  promote(name: string): Promise<void>;
  /**
   * Lets the nodes elect this replica once its primary has been silent for `nodeTimeoutMs`. The returned function waits
   * until they have, and turns automatic failover off again.
   */
  allowElection(name: string, nodeTimeoutMs: number): Promise<(signal: AbortSignal) => Promise<void>>;
}

export interface RunningTopology {
  readonly nodes: readonly RedisNodeHandle[];
  /** The nodes whose addresses a lock receives, in order: a single server, or the members of a quorum. */
  readonly clientNodes: readonly RedisNodeHandle[];
  /** Set only for the Sentinel topology. */
  readonly sentinelGroup?: SentinelGroup;
  /** Set only for Redis Cluster. A lock treats the cluster as one server, so `clientNodes` has only its first node. */
  readonly cluster?: ClusterGroup;
  /**
   * Deletes all keys and scripts, restarts servers that are down, and gives every server the role that it had at the
   * start.
   */
  reset(): Promise<void>;
  /** Resolves with the first server that ended by itself, or was killed from outside of the run. */
  readonly unplannedExit: Promise<UnplannedExit>;
  stop(): Promise<void>;
}

export type StartTopology = (context: TopologyContext) => Promise<RunningTopology>;

/** Starts servers `node:1` to `node:N` at the same time. If one fails, all are stopped. */
export async function startNodes(context: TopologyContext, count: number): Promise<RedisNodeHandle[]> {
  const names = numbered("node", count);
  const servers = await startTogether(
    names.map((name) => startRedisServer({ ...context, name, sourceAddress: context.network?.sourceAddress?.(name) })),
  );
  return Promise.all(servers.map((server) => ownedNode(server, context.network)));
}

export async function startTogether(starting: readonly Promise<RedisServer>[]): Promise<RedisServer[]> {
  const started = await Promise.allSettled(starting);
  const servers = started.flatMap((outcome) => (outcome.status === "fulfilled" ? [outcome.value] : []));
  const failed = started.find((outcome) => outcome.status === "rejected");
  if (!failed) return servers;
  await stopAll(servers);
  throw failed.reason;
}

export function firstUnplannedExit(servers: readonly RedisServer[]): Promise<UnplannedExit> {
  return Promise.race(servers.map(({ unplannedExit }) => unplannedExit));
}

export async function stopAll(servers: readonly RedisServer[]): Promise<void> {
  await Promise.all(servers.map((server) => server.stop()));
}

/** Resumes a paused server, or restarts a dead one without its data. */
export async function revive(server: RedisServer): Promise<void> {
  if (!server.alive) await server.restart({ emptied: true });
  else if (!(await server.ping(500))) await server.resume();
}

/** Lists the servers that the run started for these nodes. The user's own nodes have none. */
export function serversOf(nodes: readonly RedisNodeHandle[]): RedisServer[] {
  return nodes.flatMap(({ server }) => (server ? [server] : []));
}

const MAX_LOG_LINE_LENGTH = 160;

/** The last two lines of a server's log, without warnings about the machine, and without pid, role and time. */
function lastOfLog(log: string): string {
  const lines = log
    .trim()
    .split("\n")
    .filter((line) => !line.includes("WARNING"))
    .slice(-2)
    .map((line) =>
      line
        .replace(/^\d+:\w \d+ \w+ \d{4} [\d:.]+ [.*#-] /, "")
        .trim()
        .slice(0, MAX_LOG_LINE_LENGTH),
    )
    .filter((line) => line !== "");
  return lines.length === 0 ? "" : ` Its last output: ${lines.map((line) => line.replace(/\.?$/, ".")).join(" ")}`;
}

export function unplannedEnd(
  exits: readonly Promise<UnplannedExit>[],
  network: { died: Promise<never> } | undefined,
): Promise<never> {
  const serverEnd = Promise.race(exits).then(({ name, code, signal, log }): never => {
    const how = signal ?? `exit code ${code}`;
    throw new UnavailableError(
      `The Redis server ${name} was killed externally (${how}).${lastOfLog(log)} ` +
        "Start the run again; if nobody killed the server, check whether the system did (dmesg, out of memory).",
      { code: "REDIS_DIED" },
    );
  });
  const broken = Promise.race([serverEnd, ...(network ? [network.died] : [])]);
  broken.catch(() => {});
  return broken;
}
