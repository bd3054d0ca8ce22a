// The failover of a primary to its replica.
import { setTimeout as sleep } from "node:timers/promises";
import type { PlannedFault } from "../../contracts/fault.ts";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import type { RedisServer } from "../../redis/server.ts";
import { roleOf } from "../../redis/server-info.ts";
import { DEFAULT_DETECTION_MS } from "../../redis/topologies/topology.ts";
import { type FaultNetwork, type Injection, nowNs, type SystemUnderTest, targetsIn } from "../fault.ts";
import { killAndCompareKeys } from "./failover-loss.ts";
import { ownServers, redisFault } from "./servers.ts";

/**
 * A failover that loses writes. It silently cuts the replication link, and kills the primary a moment later. A replica
 * that lacks the last writes is then promoted. Pausing the replica instead would lose nothing, because the writes would
 * wait in its socket.
 */
export const redisFailover = redisFault({
  name: "redis-failover",
  aliases: ["failover"],
  summary: "The primary dies before its last writes reach the replica, and the replica is promoted",
  parameters: {
    lag: {
      type: "duration",
      summary: "How long replication is down before the primary is killed",
      default: "500ms",
      min: 0,
    },
    // It has no default value here, so that a plan shows whether the user stated it.
    detect: {
      type: "duration",
      summary:
        "Your down-after-milliseconds or cluster-node-timeout, which are 1s otherwise. With plain replication, the delay until the promotion",
      min: 0,
      max: 300_000,
    },
    primary: {
      type: "enum",
      summary:
        "killed, the default: its connections close. vanished: they go silent, as when its host dies. Needs Sentinel or Cluster",
      values: ["killed", "vanished"],
    },
  },
  defaultTarget: "node:1",
  topologies: ["replicated", "sentinel", "cluster"],
  lasts: true,
  needsOwnServer: "always",
  leavesTtlsWritable: true,
  harmsQueue: true,
  effects: ({ primary }) => ({
    server: "gone",
    takesKeys: "failover",
    ...(primary === "vanished" && { silencesConnections: true }),
  }),
  style: { colour: "redis", pattern: "solid" },
  async inject(system, fault, signal = new AbortController().signal) {
    const [primary] = ownServers(system, fault);
    const { network, nodes, topology } = system;
    if (!network) throw new Error("redis-failover needs Holdfast's network proxy to cut the replication link");
    const shard = topology.cluster && primary ? [topology.cluster.partnerOf(primary.name)] : nodes;
    const replicas = shard.filter(({ name, server }) => server && name !== primary?.name);
    const [successor] = replicas;
    if (!primary || !successor) throw new Error("redis-failover needs a primary and a replica: --topology replicated");
    await refuseUnlessPrimary(system, primary);
    const { detectMs, promote } = await preparePromotion(system, fault, { primary, successor, signal });
    const injectedAtNs = nowNs();
    const cut = `${fault.id}-cut`;
    await network.setFault(cut, {
      name: "black-hole",
      targets: [],
      parameters: {},
      sides: { a: replicas.map(({ name }) => name), b: [primary.name] },
    });
    await sleep(Number(fault.parameters.lag));
    const kill = () => killPrimary(primary, fault, network);
    const compared = system.measuresFailovers
      ? await killAndCompareKeys(targetsIn(nodes, fault)[0]!, successor, kill)
      : void (await kill());
    await promote().catch(async (error: unknown) => {
      await compared?.stopWatching();
      await network.clearFault(cut);
      throw error;
    });
    const injection: Injection = {
      injectedAtNs,
      loss: compared && { ...compared.loss, detectMs },
      async heal() {
        injection.keyUses = await compared?.stopWatching();
        return await network.clearFault(cut);
      },
    };
    return injection;
  },
  inVirtualTime: "same as real",
});

/** Throws unless the failover's target is currently a primary. An earlier failover may have changed the roles. */
async function refuseUnlessPrimary({ nodes, topology }: SystemUnderTest, { name, admin }: RedisServer): Promise<void> {
  if (topology.cluster && (await roleOf(admin)) !== "master") throw new Error(`${name} is not a primary`);
  const index = await topology.sentinelGroup?.primary();
  const now = index === undefined ? name : nodes[index]?.name;
  if (now !== name) throw new Error(`${name} cannot fail over, because ${now} is now the primary`);
}

/** A host that vanishes closes no connection. The proxy has a fault that leaves all open ones half-open. */
async function killPrimary(primary: RedisServer, { id, parameters }: PlannedFault, network: FaultNetwork) {
  if (parameters.primary === "vanished") {
    const silence = { name: "managed-failover", targets: [primary.name], parameters: { old: "silent" } };
    await network.setFault(`${id}-silence`, silence);
  }
  await primary.kill();
}

interface Promotion {
  /** How long the primary must be silent before the promotion begins. */
  detectMs: number;
  /** Called after the primary's death. */
  promote(): Promise<void>;
}

/** Sentinels and cluster nodes detect the failure themselves. With plain replication, the fault does their part. */
async function preparePromotion(
  { topology: { cluster, sentinelGroup }, network, measuresFailovers }: SystemUnderTest,
  { parameters }: PlannedFault,
  { primary, successor, signal }: { primary: RedisServer; successor: RedisNodeHandle; signal: AbortSignal },
): Promise<Promotion> {
  const statedMs = parameters.detect === undefined ? undefined : Number(parameters.detect);
  const waitAsStated = async () => void (statedMs && (await sleepUnlessAborted(statedMs, signal)));
  const detectMs = Math.max(MIN_DETECTION_MS, Math.round(statedMs ?? DEFAULT_DETECTION_MS));
  if (sentinelGroup) {
    await sentinelGroup.setDetectionTime(detectMs);
    return { detectMs, promote: waitAsStated };
  }
  if (cluster && (measuresFailovers || statedMs !== undefined)) {
    const untilElected = await cluster.allowElection(successor.name, detectMs);
    return { detectMs, promote: () => untilElected(signal) };
  }
  // Where nobody measures the outage, a takeover saves seconds, and needs no majority of the primaries.
  if (cluster) return { detectMs: 0, promote: () => cluster.promote(successor.name) };
  if (parameters.primary === "vanished") throw new Error(VANISHED_NEEDS_DETECTION);
  return {
    detectMs: statedMs ?? 0,
    async promote() {
      await waitAsStated();
      await successor.admin.call("REPLICAOF", "NO", "ONE");
      await network?.redirect?.(primary.name, successor.name);
    },
  };
}

/** Sentinels and cluster nodes check each other ten times a second, so they would take a healthy server for dead. */
const MIN_DETECTION_MS = 200;

export const VANISHED_NEEDS_DETECTION =
  "primary=vanished needs --topology sentinel or cluster. For a server that keeps its address, use managed-failover(old=silent)";
