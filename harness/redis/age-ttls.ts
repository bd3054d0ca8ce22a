// Changes TTLs as if time had passed on a Redis server.
import { setTimeout as sleep } from "node:timers/promises";
import type { Redis } from "ioredis";
import { roleOf } from "./server-info.ts";
import type { RunningTopology } from "./topologies/topology.ts";

/**
 * A Lua script that shortens all TTLs atomically, and returns the keys that are about to expire. ARGV: the elapsed time
 * in ms, "delete" or "expire", and the database ("" for the selected one).
 */
const AGE_KEYS = `
if ARGV[3] ~= "" then redis.call("SELECT", ARGV[3]) end
local due = {}
for _, key in ipairs(redis.call("KEYS", "*")) do
  local ttl = redis.call("PTTL", key)
  local left = ttl - tonumber(ARGV[1])
  if ttl >= 0 and left <= 0 and ARGV[2] == "delete" then
    redis.call("DEL", key)
  elseif ttl >= 0 then
    redis.call("PEXPIRE", key, string.format("%.0f", math.max(1, left)))
    if left <= 0 then due[#due + 1] = key end
  end
end
return due`;

/**
 * How long to wait for a key or hash field whose TTL was cut to 1 ms. Reading it afterwards makes the server remove it.
 */
const UNTIL_EXPIRED_MS = 3;

/**
 * A Lua script that shortens a hash's field TTLs, and returns the fields that are about to expire. `allow-oom` lets it
 * run on a full server.
 */
const SHORTEN_FIELDS = `#!lua flags=allow-oom
local due = {}
if redis.call("TYPE", KEYS[1]).ok ~= "hash" then return due end
for _, field in ipairs(redis.call("HKEYS", KEYS[1])) do
  local ttl = redis.call("HPTTL", KEYS[1], "FIELDS", 1, field)[1]
  if ttl >= 0 then
    local left = ttl - tonumber(ARGV[1])
    redis.call("HPEXPIRE", KEYS[1], string.format("%.0f", math.max(1, left)), "FIELDS", 1, field)
    if left <= 0 then due[#due + 1] = field end
  end
end
return due`;

/**
 * Subtracts `elapsedMs`, which may be negative, from each key's TTL, and deletes the keys whose time is up.
 * @param isShared the server is the user's, so only the selected database is changed
 */
export async function ageTtls(admin: Redis, elapsedMs: number, isShared = false): Promise<void> {
  for (const db of isShared ? [""] : await listDatabases(admin)) await admin.eval(AGE_KEYS, 0, elapsedMs, "delete", db);
}

/** The numbers of the databases that have keys. */
export const listDatabases = async (client: Redis): Promise<string[]> =>
  (await client.info("keyspace")).match(/(?<=^db)\d+(?=:)/gm) ?? [];

/**
 * Subtracts `ms` from the TTLs of keys and hash fields on each primary. Unlike `ageTtls`, it lets Redis expire the keys
 * instead of deleting them, so that they cause `expired` notifications. That takes a few ms.
 */
export async function ageTtlsWithEvents({ nodes }: RunningTopology, ms: number): Promise<void> {
  for (const { admin, server } of nodes) {
    // Skip replicas, which get the changes from their primary.
    if (nodes.length > 1 && (!server?.alive || (await roleOf(admin)) !== "master")) continue;
    const client = admin.duplicate().on("error", () => {});
    try {
      // Probe for the command instead of checking the version, because Valkey always reports 7.2.
      const hasFieldTtls =
        server !== undefined && ((await client.call("COMMAND", "INFO", "HPTTL")) as unknown[])[0] !== null;
      for (const db of await listDatabases(client)) {
        await client.select(Number(db));
        await shortenKeys(client, ms);
        if (hasFieldTtls) await shortenFields(client, ms);
      }
    } finally {
      client.disconnect();
    }
  }
}

async function shortenKeys(client: Redis, ms: number): Promise<void> {
  const expired = (await client.callBuffer("EVAL", AGE_KEYS, 0, ms, "expire", "")) as Buffer[];
  if (expired.length === 0) return;
  await sleep(UNTIL_EXPIRED_MS);
  await Promise.all(expired.map((key) => client.exists(key)));
}

async function shortenFields(client: Redis, ms: number): Promise<void> {
  const expired: [key: Buffer, field: Buffer][] = [];
  await Promise.all(
    (await client.keysBuffer("*")).map(async (key) => {
      const fields = (await client.callBuffer("EVAL", SHORTEN_FIELDS, 1, key, ms)) as Buffer[];
      for (const field of fields) expired.push([key, field]);
    }),
  );
  if (expired.length === 0) return;
  await sleep(UNTIL_EXPIRED_MS);
  await Promise.all(expired.map(([key, field]) => client.hexists(key, field)));
}
