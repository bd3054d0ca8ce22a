import { setTimeout as sleep } from "node:timers/promises";
import { numbered } from "../../contracts/fault.ts";
import { pairsToObject } from "../admin-client.ts";
import { arrangeReplication, type RedisNodeHandle, waitForReplicaSync } from "../node-handle.ts";
import { type RedisServer, startRedisServer } from "../server.ts";
import { roleOf } from "../server-info.ts";
import {
  DEFAULT_DETECTION_MS,
  type Failover,
  firstUnplannedExit,
  type RunningTopology,
  revive,
  serversOf,
  startNodes,
  startTogether,
  stopAll,
  type TopologyContext,
} from "./topology.ts";

export const PRIMARY_NAME = "holdfast";
const SENTINELS = 3;
export const QUORUM = 2;
const AGREE_TIMEOUT_MS = 30_000;

/**
 * Short Sentinel timeouts, so that a failover takes seconds. A server counts as down after 1 s, and a failed attempt is
 * retried after 6 s.
 */
const SETTINGS = {
  "down-after-milliseconds": String(DEFAULT_DETECTION_MS),
  "failover-timeout": "3000",
  "parallel-syncs": "2",
} as const;

interface Sentinel {
  name: string;
  /** The primary's name in this sentinel's configuration. */
  primaryName: string;
  host: string;
  port: number;
  server: RedisServer;
}

/** A primary, `node:1`, with replicas, and three sentinels that promote one of them when the primary is gone. */
export async function startSentinel(context: TopologyContext): Promise<RunningTopology> {
  const nodes = await startNodes(context, context.nodes ?? 3);
  const servers = serversOf(nodes);
  const [primary, ...replicas] = nodes as [RedisNodeHandle, ...RedisNodeHandle[]];
  let sentinels: Sentinel[] = [];
  try {
    await arrangeReplication(primary, replicas);
    sentinels = await startSentinels(context);
    await watchPrimary(sentinels, primary);
    await untilAgreed(sentinels, nodes);
    return running(nodes, sentinels);
  } catch (error) {
    await stopAll([...servers, ...sentinels.map(({ server }) => server)]);
    throw error;
  }
}

function running(nodes: readonly RedisNodeHandle[], sentinels: readonly Sentinel[]): RunningTopology {
  const [primary, ...replicas] = nodes as [RedisNodeHandle, ...RedisNodeHandle[]];
  const servers = serversOf(nodes);
  const all = [...servers, ...sentinels.map(({ server }) => server)];
  return {
    nodes,
    clientNodes: [primary],
    sentinelGroup: {
      primaryName: sentinels[0]?.primaryName ?? PRIMARY_NAME,
      sentinels,
      primary: () => primaryIndex(nodes, sentinels),
      async setDetectionTime(ms) {
        // A sentinel that another fault has paused must not hold up the failover.
        for (const { server, primaryName } of sentinels.filter(({ server }) => server.alive && !server.isPaused))
          await server.admin.call("SENTINEL", "SET", primaryName, "down-after-milliseconds", ms);
      },
      onFailover: (listener) => watchFailovers(nodes, sentinels, listener),
    },
    async reset() {
      await Promise.all(all.map(revive));
      if (!(await hasInitialRoles(nodes, sentinels))) {
        // Stop monitoring first, or the sentinels would undo the change of roles.
        for (const { server, primaryName } of sentinels)
          await server.admin.call("SENTINEL", "REMOVE", primaryName).catch(() => {});
        await arrangeReplication(primary, replicas);
        await watchPrimary(sentinels, primary);
      }
      await primary.server?.flush();
      await waitForReplicaSync(primary, replicas);
      await untilAgreed(sentinels, nodes);
    },
    unplannedExit: firstUnplannedExit(all),
    stop: () => stopAll(all),
  };
}

async function startSentinels(context: TopologyContext): Promise<Sentinel[]> {
  const { redis, supervisor, folder, network, primaryName = PRIMARY_NAME } = context;
  const names = numbered("sentinel", SENTINELS);
  const start = (name: string) =>
    startRedisServer({
      redis,
      supervisor,
      folder,
      name,
      sentinel: true,
      sourceAddress: network?.sourceAddress?.(name),
    });
  const started = await startTogether(names.map(start));
  return Promise.all(
    started.map(async (server) => {
      const { name, host, port } = server;
      const address = network ? await network.addNode({ name, upstream: { host, port } }) : { host, port };
      await server.admin.call("SENTINEL", "CONFIG", "SET", "announce-ip", address.host);
      await server.admin.call("SENTINEL", "CONFIG", "SET", "announce-port", String(address.port));
      return { name, primaryName, ...address, server };
    }),
  );
}

async function watchPrimary(sentinels: readonly Sentinel[], { address, admin }: RedisNodeHandle): Promise<void> {
  const { password } = admin.options;
  const settings = Object.entries({ ...(password && { "auth-pass": password }), ...SETTINGS }).flat();
  for (const { server, primaryName } of sentinels) {
    await server.admin.call("SENTINEL", "MONITOR", primaryName, address.host, String(address.port), String(QUORUM));
    await server.admin.call("SENTINEL", "SET", primaryName, ...settings);
  }
}

async function watchFailovers(
  nodes: readonly RedisNodeHandle[],
  sentinels: readonly Sentinel[],
  listener: (failover: Failover) => void,
): Promise<() => void> {
  let primary = nodes[await primaryIndex(nodes, sentinels)]?.name ?? "";
  const subscribers = await Promise.all(
    sentinels.map(async ({ server }) => {
      const subscriber = server.admin.duplicate();
      subscriber.on("error", () => {});
      subscriber.on("message", (channel: string, message: string) => {
        const atNs = process.hrtime.bigint();
        const node = nodes.find((each) => hasAddressOf(promotedIn(channel, message), each))?.name;
        if (node === undefined || node === primary) return;
        const former = primary;
        primary = node;
        listener({ atNs, node, former });
      });
      await subscriber.subscribe(PROMOTED, SWITCHED);
      return subscriber;
    }),
  );
  return () => {
    for (const subscriber of subscribers) subscriber.disconnect();
  };
}

/**
 * The event after which the leading sentinel gives clients the new primary's address. `+switch-master` may follow
 * seconds later.
 */
const PROMOTED = "+promoted-slave";
/** The event that each sentinel publishes once it has learned of a failover. */
const SWITCHED = "+switch-master";

/**
 * Reads the new primary's address from a Sentinel event. The formats are:
 * - `+promoted-slave`: `slave <name> <ip> <port> @ ...`
 * - `+switch-master`: `<name> <old ip> <old port> <new ip> <new port>`
 *
 * Source: redis.io, "High availability with Redis Sentinel", Pub/Sub messages.
 */
function promotedIn(channel: string, message: string): { ip: string; port: string } {
  const words = message.split(" ");
  const [ip = "", port = ""] = channel === PROMOTED ? words.slice(2, 4) : words.slice(3, 5);
  return { ip, port };
}

/**
 * Waits until every sentinel knows the primary, all replicas and all other sentinels, and sees none of them as down.
 */
async function untilAgreed(sentinels: readonly Sentinel[], nodes: readonly RedisNodeHandle[]): Promise<void> {
  const deadline = performance.now() + AGREE_TIMEOUT_MS;
  for (const sentinel of sentinels) {
    for (;;) {
      const seen = await viewOf(sentinel);
      const knowsAll =
        Number(seen["num-slaves"]) === nodes.length - 1 && Number(seen["num-other-sentinels"]) === SENTINELS - 1;
      if (knowsAll && seen.flags === "master" && (await seesAll(sentinel))) break;
      if (performance.now() > deadline) {
        throw new Error(
          `${sentinel.name} has not discovered all servers after ${AGREE_TIMEOUT_MS / 1000} s: ${JSON.stringify(seen)}`,
        );
      }
      await sleep(20);
    }
  }
}

async function seesAll({ server: { admin }, primaryName }: Sentinel): Promise<boolean> {
  for (const kind of ["REPLICAS", "SENTINELS"]) {
    const others = ((await admin.call("SENTINEL", kind, primaryName)) as string[][]).map(pairsToObject);
    // The flag `master_down` is only a peer's last vote. Valkey 9.1 keeps it after the primary is back.
    if (others.some(({ flags = "" }) => /\b([so]_down|disconnected)\b/.test(flags))) return false;
  }
  return true;
}

async function viewOf({ server: { admin }, primaryName }: Sentinel): Promise<Record<string, string>> {
  try {
    return pairsToObject((await admin.call("SENTINEL", "MASTER", primaryName)) as string[]);
  } catch {
    return {};
  }
}

/** The node that a majority of the sentinels see as the primary. */
async function primaryIndex(nodes: readonly RedisNodeHandle[], sentinels: readonly Sentinel[]): Promise<number> {
  const views = await Promise.all(sentinels.map(viewOf));
  const index = nodes.findIndex((node) => views.filter((view) => hasAddressOf(view, node)).length >= QUORUM);
  if (index < 0) throw new Error("The sentinels do not agree on a primary.");
  return index;
}

async function hasInitialRoles(nodes: readonly RedisNodeHandle[], sentinels: readonly Sentinel[]): Promise<boolean> {
  const [primary] = nodes as [RedisNodeHandle];
  const views = await Promise.all(sentinels.map(viewOf));
  if (!views.every((view) => hasAddressOf(view, primary))) return false;
  const roles = await Promise.all(nodes.map(({ admin }) => roleOf(admin)));
  return roles.every((role, index) => role === (index === 0 ? "master" : "slave"));
}

function hasAddressOf({ ip, port }: Record<string, string>, { address }: RedisNodeHandle): boolean {
  return ip === address.host && port === String(address.port);
}
