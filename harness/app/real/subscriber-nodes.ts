// A cluster client subscribes on a node of its own choice, often a random one. A failover of a fixed node would test its subscription
// only by chance.
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import type { ClusterGroup } from "../../redis/topologies/topology.ts";

/**
 * Lists the faults that take down, in each shard, the node with the most subscribers. The shard's other node keeps serving its slots.
 * At least one primary fails over, even without subscribers.
 */
export async function listFaultsOnSubscribers(
  cluster: ClusterGroup,
): Promise<{ kills: string[]; failovers: string[] }> {
  const shards = await Promise.all(
    cluster.primaries.map(async (primary) => {
      const replica = cluster.partnerOf(primary.name);
      return {
        primary,
        replica,
        onPrimary: await countSubscribers(primary),
        onReplica: await countSubscribers(replica),
      };
    }),
  );
  const failing = shards.filter(({ onPrimary, onReplica }) => onPrimary > 0 && onPrimary >= onReplica);
  if (failing.length === 0) failing.push(shards.toSorted((a, b) => a.onReplica - b.onReplica)[0]!);
  const others = shards.filter((shard) => shard.onReplica > 0 && !failing.includes(shard));
  return {
    failovers: failing.map(({ primary }) => `redis-failover(for=5s, target=${primary.name})`),
    kills: others.map(({ replica }) => `redis-kill(for=1h, target=${replica.name})`),
  };
}

async function countSubscribers({ admin }: RedisNodeHandle): Promise<number> {
  const clients = String(await admin.call("CLIENT", "LIST", "TYPE", "pubsub"));
  return clients.split("\n").filter((line) => line !== "").length;
}
