// Prepares the servers for the next round of the same workers, and keeps as much of the lock's state as possible.
import { Redis } from "ioredis";
import { ioredisOptions, type LockNode } from "../../contracts/lock-adapter.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { lockName } from "../plan/lock-name.ts";
import type { RunServers } from "../run/run-servers.ts";

/** Replicated servers get their first roles back after each round, which a client would take for a fault. */
export const hasReplicas = ({ topology }: LockPlan): boolean =>
  ["replicated", "sentinel", "cluster"].includes(topology);

/** The database of a queue on the lock's server, so that it can be emptied without touching the lock's keys. */
export const QUEUE_DB = 1;

const reusesNames = ({ load }: LockPlan): boolean => load.kind === "max" || load.keys !== "per-job";

/** Whether a key that the lock leaks is still there in the next round. */
export const keepsKeys = (plan: LockPlan): boolean =>
  plan.topology !== "external" && !hasReplicas(plan) && plan.load.kind !== "max";

/** Lists the leaks that the reset between two rounds hides, each with its reason. */
export function listResetGaps(plan: LockPlan): string[] {
  return [
    hasReplicas(plan) && "one lock instance over several rounds, because each round with replicas creates it anew",
    !keepsKeys(plan) && "keys over several rounds, because each round of this run starts without them",
    keepsKeys(plan) && reusesNames(plan) && "keys that end in a lock's name over several rounds, because of --keys",
  ].filter((gap) => gap !== false);
}

/**
 * Makes the run's own servers keep their scripts between rounds, because a lock that stays connected has loaded them.
 * They also keep the lock's keys, so that leaked keys add up, except those that could block the next round.
 * @param deletesKeys true to delete all keys, because the next round has the same jobs or names again
 */
export function withGentleReset(
  servers: RunServers,
  plan: LockPlan,
  deletesKeys = plan.load.kind === "max",
): RunServers {
  if (plan.topology === "external" || hasReplicas(plan)) return servers;
  const { ofWorkers, direct } = servers.queueNodes(plan);
  const queueNodes = { ofWorkers: { ...ofWorkers, db: QUEUE_DB }, direct: { ...direct, db: QUEUE_DB } };
  return {
    ...servers,
    queueNodes: () => queueNodes,
    async empty() {
      await flushDatabase(queueNodes.direct);
      for (const { admin } of servers.topology.nodes) {
        if (deletesKeys) await admin.flushall();
        else if (reusesNames(plan)) await deleteLockKeys(admin);
      }
    },
  };
}

async function flushDatabase(node: LockNode): Promise<void> {
  const client = new Redis(ioredisOptions(node));
  client.on("error", () => {});
  await client.flushdb().finally(() => client.disconnect());
}

/** Deletes the keys of one page of `SCAN` that have a TTL or end in a lock's name. ARGV: database, cursor, pattern. */
const DELETE_LOCK_KEYS = `
redis.call("SELECT", ARGV[1])
local page = redis.call("SCAN", ARGV[2], "COUNT", 1000)
for _, key in ipairs(page[2]) do
  if redis.call("PTTL", key) ~= -1 or key:find(ARGV[3]) then redis.call("DEL", key) end
end
return page[1]`;

/** A Lua pattern for a key that ends in a lock's name, perhaps within a hash tag. */
const ENDS_IN_NAME = `${lockName("").replaceAll("-", "%-")}k%d+}?$`;

async function deleteLockKeys(admin: Redis): Promise<void> {
  for (const [, db = ""] of (await admin.info("keyspace")).matchAll(/^db(\d+):/gm)) {
    let cursor = "0";
    do cursor = String(await admin.eval(DELETE_LOCK_KEYS, 0, db, cursor, ENDS_IN_NAME));
    while (cursor !== "0");
  }
}
