// Reads the Redis keys that a request changed, in the same format as table rows, so that both can be compared in the same way.

import type { Redis } from "ioredis";
import { type KeyCopies, listKeyCopies } from "../../redis/key-copies.ts";
import { parseBody, type Tables, toKeyTableName } from "../outcome.ts";
import { shareAnyResource, toKeyId } from "../search/access.ts";

/**
 * Reads the added, changed and deleted Redis keys, grouped by key pattern.
 * @param leastTtlMs keys with a shorter TTL are skipped as caches, locks or rate limiters
 */
export async function readChangedKeys(
  redis: Redis,
  before: KeyCopies,
  subjects: readonly string[],
  leastTtlMs = Number.POSITIVE_INFINITY,
): Promise<Tables> {
  const now = await listKeyCopies(redis);
  const tables: Tables = {};
  for (const [id, { db, key, ttlMs }] of new Map([...before, ...now])) {
    const [was, is] = [before.get(id), now.get(id)];
    if ((ttlMs > 0 && ttlMs < leastTtlMs) || (was && is && was.dump.equals(is.dump))) continue;
    if (!shareAnyResource([toKeyId(String(key))], subjects)) continue;
    const name = toKeyTableName(String(key));
    tables[name] ??= { source: "reads", rows: [] };
    tables[name].rows.push({ key: String(key), value: await readValue(redis, db, key) });
  }
  return tables;
}

async function readValue(redis: Redis, db: number, key: Buffer): Promise<unknown> {
  await redis.select(db);
  const parseAll = (texts: readonly string[]) => texts.map((text) => parseBody(text));
  switch (await redis.type(key)) {
    case "string":
      return parseBody((await redis.get(key)) ?? "");
    case "hash":
      return Object.fromEntries(
        Object.entries(await redis.hgetall(key)).map(([name, text]) => [name, parseBody(text)]),
      );
    case "list":
      return parseAll(await redis.lrange(key, 0, -1));
    case "set":
      return parseAll((await redis.smembers(key)).sort());
    case "zset":
      return parseAll(await redis.zrange(key, 0, "-1", "WITHSCORES"));
    case "stream":
      return { entries: await redis.xlen(key) };
    case "ReJSON-RL":
      return parseBody(String(await redis.call("JSON.GET", key)));
    default:
      return null;
  }
}
