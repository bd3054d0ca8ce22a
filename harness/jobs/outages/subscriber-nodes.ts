// A cluster client subscribes on a node of its own choice, often a random one. A failover of a fixed node would test
// its subscription only by chance.
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import type { ClusterGroup } from "../../redis/topologies/topology.ts";

/**
 * Lists the faults that take down, in each shard, the node with the most subscribers. The shard's other node keeps
 * serving its slots. These `lasting` faults keep the node down, because a subscriber that only waits for its own node
 * would recover with it. If no primary is among them, one fails over in a `brief` fault.
 */
export async function listFaultsOnSubscribers(cluster: ClusterGroup): Promise<{ brief: string[]; lasting: string[] }> {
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
  const spare = failing.length === 0 ? shards.toSorted((a, b) => a.onReplica - b.onReplica).slice(0, 1) : [];
  const others = shards.filter((shard) => shard.onReplica > 0 && ![...failing, ...spare].includes(shard));
  return {
    brief: spare.map(({ primary }) => `redis-failover(for=5s, target=${primary.name})`),
    lasting: [
      ...failing.map(({ primary }) => `redis-failover(for=1h, target=${primary.name})`),
      ...others.map(({ replica }) => `redis-kill(for=1h, target=${replica.name})`),
    ],
  };
}

async function countSubscribers({ admin }: RedisNodeHandle): Promise<number> {
  const clients = String(await admin.call("CLIENT", "LIST", "TYPE", "pubsub"));
  return clients.split("\n").filter((line) => line !== "").length;
}
