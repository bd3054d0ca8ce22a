import { setTimeout as sleep } from "node:timers/promises";
import type { Redis } from "ioredis";
import { numbered } from "../../contracts/fault.ts";
import { UnavailableError } from "../../core/errors.ts";
import { freePort } from "../../core/ports.ts";
import { SLOTS } from "../cluster-slots.ts";
import { isVersionAtLeast } from "../find-system.ts";
import { ownedNode, type RedisNodeHandle, waitForReplicaSync } from "../node-handle.ts";
import { startRedisServer } from "../server.ts";
import { readInfoField } from "../server-info.ts";
import {
  DEFAULT_DETECTION_MS,
  firstUnplannedExit,
  type RunningTopology,
  revive,
  serversOf,
  startTogether,
  stopAll,
  type TopologyContext,
} from "./topology.ts";

export const SHARDS = 3;

/**
 * Disables automatic failover, so that a run has only the failovers in its plan. A failed node makes only its own slots
 * unavailable.
 */
const CLUSTER_CONFIG = {
  "cluster-enabled": "yes",
  "cluster-replica-no-failover": "yes",
  "cluster-allow-replica-migration": "no",
  "cluster-require-full-coverage": "no",
  "cluster-node-timeout": "15000",
  // A replica is elected however long a fault has cut it off.
  "cluster-replica-validity-factor": "0",
} as const;

const AGREE_TIMEOUT_MS = 30_000;
/** Before Redis 7.0, a node's cluster bus port is always its client port plus this offset. */
const BUS_PORT_OFFSET = 10_000;

interface Member extends RedisNodeHandle {
  id: string;
  busPort: number;
}

/**
 * Starts a Redis Cluster, with `node:1` to `node:3` as primaries and `node:4` to `node:6` as their replicas. Each node
 * announces its proxy address, so that redirections and replication go through the fault proxy. The cluster bus
 * bypasses the proxy.
 */
export async function startCluster(context: TopologyContext): Promise<RunningTopology> {
  const members = await startMembers(context);
  const servers = serversOf(members);
  const shards = members.slice(0, SHARDS).map((primary, index) => ({ primary, replica: members[SHARDS + index]! }));
  try {
    await Promise.all(shards.map(({ primary }, index) => primary.admin.call("CLUSTER", "ADDSLOTS", ...slotsOf(index))));
    await introduce(members);
    await Promise.all(shards.map(({ primary, replica }) => replica.admin.call("CLUSTER", "REPLICATE", primary.id)));
    await Promise.all(shards.map(({ primary, replica }) => waitForReplicaSync(primary, [replica])));
    await Promise.all(members.map(({ admin }) => untilServing(admin)));
  } catch (error) {
    await stopAll(servers);
    throw error;
  }
  let hadSlowElection = false;
  const memberNamed = (name: string) => members.find((one) => one.name === name)!;
  return {
    nodes: members,
    clientNodes: members.slice(0, 1),
    cluster: {
      primaries: shards.map(({ primary }) => primary),
      partnerOf: (name) => members[(members.findIndex((one) => one.name === name) + SHARDS) % members.length]!,
      promote: (name) => promote(memberNamed(name), members),
      allowElection(name, nodeTimeoutMs) {
        hadSlowElection ||= nodeTimeoutMs > DEFAULT_DETECTION_MS;
        return allowElection(memberNamed(name), members, nodeTimeoutMs);
      },
    },
    async reset() {
      // For up to four node timeouts after an election, a node neither stands nor votes again. A restart ends that.
      await Promise.all(
        servers.map((server) => (hadSlowElection ? server.restart({ emptied: true }) : revive(server))),
      );
      hadSlowElection = false;
      for (const member of members) await until(`${member.name} sees a failed node`, () => seesAllAlive(member));
      for (const { primary, replica } of shards) {
        if (!(await isOwner(primary, replica))) {
          await waitForReplicaSync(replica, [primary]);
          await promote(primary, members);
        }
        await primary.server?.flush();
        await waitForReplicaSync(primary, [replica]);
      }
    },
    unplannedExit: firstUnplannedExit(servers),
    stop: () => stopAll(servers),
  };
}

function slotsOf(shard: number): number[] {
  const [from, to] = [Math.round((shard * SLOTS) / SHARDS), Math.round(((shard + 1) * SLOTS) / SHARDS)];
  return Array.from({ length: to - from }, (_, index) => from + index);
}

async function startMembers(context: TopologyContext): Promise<Member[]> {
  const { redis, network } = context;
  if (redis.container?.network === "published") {
    throw new UnavailableError(
      "Redis Cluster nodes in containers cannot reach each other on this system. Install Redis, or select a binary with --redis-bin.",
      { code: "NO_CLUSTER" },
    );
  }
  const names = numbered("node", 2 * SHARDS);
  const busPorts = isVersionAtLeast(redis.version, "7.0.0") ? await Promise.all(names.map(() => freePort())) : [];
  const servers = await startTogether(
    names.map((name, index) =>
      startRedisServer({
        ...context,
        name,
        sourceAddress: network?.sourceAddress?.(name),
        config: { ...CLUSTER_CONFIG, "cluster-port": busPorts[index]?.toString() ?? [], ...context.config },
        afterRestart: untilServing,
      }),
    ),
  );
  return Promise.all(
    servers.map(async (server, index) => {
      const node = await ownedNode(server, network);
      const { admin, address } = node;
      const busPort = busPorts[index] ?? server.port + BUS_PORT_OFFSET;
      await admin.config("SET", "cluster-announce-ip", address.host);
      await admin.config("SET", "cluster-announce-port", address.port);
      await admin.config("SET", "cluster-announce-bus-port", busPort);
      await admin.config("REWRITE");
      await admin.call("CLUSTER", "SET-CONFIG-EPOCH", index + 1);
      return { ...node, busPort, id: String(await admin.call("CLUSTER", "MYID")) };
    }),
  );
}

/**
 * Waits until every node knows all others and their slots. It repeats CLUSTER MEET, because a node accepts slots only
 * from known nodes, and gossip would take seconds to resend them.
 */
async function introduce(members: readonly Member[]): Promise<void> {
  await until("The cluster nodes have not discovered each other", async () => {
    const strangers = await Promise.all(
      members.map(async (member) => {
        const view = await viewOf(member);
        const unknown = members.filter(({ id }, index) => (index < SHARDS ? !view.get(id) : !view.has(id)));
        const { host, port } = member.address;
        await Promise.all(unknown.map(({ admin }) => admin.call("CLUSTER", "MEET", host, port, member.busPort)));
        return unknown;
      }),
    );
    return strangers.flat().length === 0;
  });
}

/** Makes a replica the primary of its slots, and waits until all living nodes redirect clients to it. */
async function promote(replica: Member, members: readonly Member[]): Promise<void> {
  await replica.admin.call("CLUSTER", "FAILOVER", "TAKEOVER");
  for (const member of members.filter(({ server }) => server?.alive)) {
    await until(`${member.name} has not recognized ${replica.name} as the new primary`, () => isOwner(replica, member));
  }
}

async function allowElection(
  replica: Member,
  members: readonly Member[],
  nodeTimeoutMs: number,
): Promise<(signal: AbortSignal) => Promise<void>> {
  const listRunning = () => members.filter(({ server }) => server?.alive && !server.isPaused);
  const configure = (
    nodes: readonly Member[],
    name: keyof typeof CLUSTER_CONFIG,
    value = CLUSTER_CONFIG[name] as string,
  ) => Promise.all(nodes.map(({ admin }) => admin.config("SET", name, value)));
  await configure(listRunning(), "cluster-node-timeout", String(nodeTimeoutMs));
  // This is Redis's default: from the detection until the election, no shard serves.
  await configure(listRunning(), "cluster-require-full-coverage", "yes");
  await configure([replica], "cluster-replica-no-failover", "no");
  return async (signal) => {
    try {
      for (const member of listRunning()) {
        const isDone = async () => signal.aborted || !listRunning().includes(member) || isOwner(replica, member);
        await until(`The cluster has not elected ${replica.name}`, isDone, AGREE_TIMEOUT_MS + 2 * nodeTimeoutMs);
      }
    } finally {
      for (const name of [
        "cluster-node-timeout",
        "cluster-require-full-coverage",
        "cluster-replica-no-failover",
      ] as const)
        await configure(listRunning(), name);
    }
  };
}

/** A node that is still marked as failed would be replaced as soon as elections are allowed. */
const seesAllAlive = async ({ admin }: Member): Promise<boolean> =>
  !/[ ,]fail\b/.test(String(await admin.call("CLUSTER", "NODES")));

/** Whether a node owns slots, according to `observer`. */
const isOwner = async ({ id }: Member, observer: Member): Promise<boolean> => (await viewOf(observer)).get(id) === true;

/**
 * Maps each node id that a member knows to whether that node owns slots. CLUSTER NODES lists slots after its eighth
 * field.
 */
async function viewOf({ admin }: Member): Promise<Map<string, boolean>> {
  const lines = String(await admin.call("CLUSTER", "NODES")).split("\n");
  return new Map(lines.map((line) => line.trim().split(" ")).map((fields) => [fields[0]!, fields.length > 8]));
}

/** Waits until a cluster node accepts commands. A primary refuses them for two seconds after it starts. */
const untilServing = (admin: Redis): Promise<void> =>
  until(
    "The cluster is down",
    async () => readInfoField(String(await admin.call("CLUSTER", "INFO")), "cluster_state") === "ok",
  );

async function until(failure: string, holds: () => Promise<boolean>, limitMs = AGREE_TIMEOUT_MS): Promise<void> {
  const deadline = performance.now() + limitMs;
  while (!(await holds())) {
    if (performance.now() > deadline) throw new Error(`${failure} after ${limitMs / 1000} s`);
    await sleep(20);
  }
}
