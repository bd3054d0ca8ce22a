// Reads the Redis keys that a request changed, in the same format as table rows, so that both can be compared in the
// same way.

import type { Redis } from "ioredis";
import { registerDataSecrets } from "../../core/seen-secrets.ts";
import { type KeyCopies, listKeyCopies } from "../../redis/key-copies.ts";
import { shareAnyResource, toKeyId } from "./access.ts";
import { parseBody, type Tables, toKeyTableName } from "./outcome.ts";

/**
 * Reads the added, changed and deleted Redis keys, grouped by key pattern.
 * @param leastTtlMs keys with a shorter TTL are skipped as caches, locks or rate limiters
 * @param markers selects keys, as in `listKeyCopies`
 */
export async function readChangedKeys(
  redis: Redis,
  before: KeyCopies,
  subjects: readonly string[],
  leastTtlMs = Number.POSITIVE_INFINITY,
  markers?: readonly string[],
): Promise<Tables> {
  const now = await listKeyCopies(redis, markers);
  const changed = [...new Map([...before, ...now])].flatMap(([id, copy]) => {
    const [was, is] = [before.get(id), now.get(id)];
    if ((copy.ttlMs > 0 && copy.ttlMs < leastTtlMs) || (was && is && was.dump.equals(is.dump))) return [];
    return shareAnyResource([toKeyId(String(copy.key))], subjects) ? copy : [];
  });
  const tables: Tables = {};
  for (const [db, copies] of Map.groupBy(changed, ({ db }) => db)) {
    await redis.select(db);
    const rows = await Promise.all(
      copies.map(async ({ key }) => ({ key: String(key), value: registerDataSecrets(await readValue(redis, key)) })),
    );
    for (const row of rows) {
      const name = toKeyTableName(row.key);
      tables[name] ??= { source: "reads", rows: [] };
      tables[name].rows.push(row);
    }
  }
  return tables;
}

export async function readValue(redis: Redis, key: Buffer): Promise<unknown> {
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
