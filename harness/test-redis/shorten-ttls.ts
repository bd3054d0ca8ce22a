import { setTimeout as sleep } from "node:timers/promises";
import type { Redis } from "ioredis";
import { roleOf } from "../redis/admin-client.ts";
import type { RunningTopology } from "../redis/topologies/topology.ts";

/** What is due gets a TTL of 1 ms. After this time, a read makes the server remove it. */
const UNTIL_EXPIRED_MS = 3;

/** Returns the fields whose time is up. The flag lets it write on a server that is out of memory. */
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

/** Shortens the TTL of every key and hash field in every database. Keys whose time is up expire, with their keyspace event, and are not deleted. */
export async function shortenTtls({ nodes }: RunningTopology, ms: number): Promise<void> {
  for (const { admin, server } of nodes) {
    // Replicas follow their primaries.
    if (nodes.length > 1 && (!server?.alive || (await roleOf(admin)) !== "master")) continue;
    const client = admin.duplicate().on("error", () => {});
    try {
      // The version does not tell: Valkey always gives 7.2.
      const hasFieldTtls =
        server !== undefined && ((await client.call("COMMAND", "INFO", "HPTTL")) as unknown[])[0] !== null;
      for (const [, db] of (await client.info("keyspace")).matchAll(/^db(\d+):/gm)) {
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
  const expired: Buffer[] = [];
  await Promise.all(
    (await scanKeys(client)).map(async (key) => {
      const ttlMs = await client.pttl(key);
      if (ttlMs < 0) return;
      await client.pexpire(key, Math.max(1, ttlMs - ms));
      if (ttlMs <= ms) expired.push(key);
    }),
  );
  if (expired.length === 0) return;
  await sleep(UNTIL_EXPIRED_MS);
  await Promise.all(expired.map((key) => client.exists(key)));
}

async function shortenFields(client: Redis, ms: number): Promise<void> {
  const expired: [key: Buffer, field: Buffer][] = [];
  await Promise.all(
    (await scanKeys(client, { type: "hash" })).map(async (key) => {
      const fields = (await client.callBuffer("EVAL", SHORTEN_FIELDS, 1, key, ms)) as Buffer[];
      for (const field of fields) expired.push([key, field]);
    }),
  );
  if (expired.length === 0) return;
  await sleep(UNTIL_EXPIRED_MS);
  await Promise.all(expired.map(([key, field]) => client.hexists(key, field)));
}

async function scanKeys(client: Redis, filter: { type?: string } = {}): Promise<Buffer[]> {
  // SCAN may give a key twice, and keys need not be text.
  const keys = new Map<string, Buffer>();
  for await (const page of client.scanBufferStream({ count: 1_000, ...filter })) {
    for (const key of page as Buffer[]) keys.set(key.toString("latin1"), key);
  }
  return [...keys.values()];
}
