// Snapshots all keys of a private Redis server, and restores them.
import type { Redis } from "ioredis";

export interface KeyCopy {
  db: number;
  key: Buffer;
  /** The key's remaining TTL. Negative if it has none. */
  ttlMs: number;
  dump: Buffer;
}

/** A snapshot of keys, indexed by database and key name. */
export type KeyCopies = ReadonlyMap<string, KeyCopy>;

const COPY_KEYS = `local all = {}
for db = 0, 15 do
  redis.call("SELECT", db)
  for _, key in ipairs(redis.call("KEYS", "*")) do all[#all + 1] = { db, key, redis.call("PTTL", key), redis.call("DUMP", key) } end
end
return all`;

const COPY_KEY_FAMILIES = `local keys, markers, prefixes, all = {}, {}, {}, {}
for _, marker in ipairs(ARGV) do markers[marker] = true end
for db = 0, 15 do
  redis.call("SELECT", db)
  keys[db] = redis.call("KEYS", "*")
  for _, key in ipairs(keys[db]) do
    local prefix, last = key:match("^(.*:)(.*)$")
    if markers[last] then prefixes[prefix] = true end
  end
end
for db = 0, 15 do
  redis.call("SELECT", db)
  for _, key in ipairs(keys[db]) do
    for colon in key:gmatch("():") do
      if prefixes[key:sub(1, colon)] then
        all[#all + 1] = { db, key, redis.call("PTTL", key), redis.call("DUMP", key) }
        break
      end
    end
  end
end
return all`;

/**
 * Copies all keys in one atomic step.
 * @param markers if given, only the keys with a prefix such as `a:b:` are copied, for which a key `a:b:MARKER` exists
 */
export async function listKeyCopies(redis: Redis, markers?: readonly string[]): Promise<KeyCopies> {
  const script = markers ? COPY_KEY_FAMILIES : COPY_KEYS;
  const rows = (await redis.callBuffer("EVAL", script, 0, ...(markers ?? []))) as [number, Buffer, number, Buffer][];
  return new Map(rows.map(([db, key, ttlMs, dump]) => [`${db} ${key.toString("latin1")}`, { db, key, ttlMs, dump }]));
}

/**
 * The maximum number of attempts at a consistent snapshot. Without a limit, a client that never stops writing would
 * cause endless retries.
 */
const MAX_READS = 4;

const isSameData = (one: KeyCopies, other: KeyCopies): boolean =>
  one.size === other.size && [...one].every(([id, { dump }]) => other.get(id)?.dump.equals(dump));

/**
 * Copies the keys, and runs `read`. `read` may take several round trips, so it is repeated if a client wrote meanwhile.
 * If the writes never stop, the last attempt is returned, and its keys and values may disagree.
 * @param markers selects keys, as in `listKeyCopies`
 */
export async function readWithKeyCopies<Values>(
  redis: Redis,
  read: () => Promise<Values>,
  markers?: readonly string[],
): Promise<{ keys: KeyCopies; values: Values }> {
  let keys = await listKeyCopies(redis, markers);
  for (let reads = 1; ; reads++) {
    const values = await read();
    const after = await listKeyCopies(redis, markers);
    if (reads === MAX_READS || isSameData(keys, after)) return { keys, values };
    keys = after;
  }
}

/**
 * Restores a snapshot. Only changed keys are written, so that clients blocked on other keys are not woken.
 * @param elapsedMs the time to subtract from each TTL
 * @param spared the keys of `copies` to leave unchanged
 */
export async function restoreChangedKeys(
  redis: Redis,
  copies: KeyCopies,
  elapsedMs = 0,
  spared: readonly string[] = [],
): Promise<void> {
  const now = await listKeyCopies(redis);
  if (now.size + copies.size === 0) return;
  const transaction = redis.multi();
  for (const [id, { db, key }] of now) if (!copies.has(id)) transaction.select(db).del(key);
  for (const [id, { db, key, ttlMs, dump }] of copies) {
    if (spared.includes(id)) continue;
    const present = now.get(id);
    if (!present?.dump.equals(dump) || (ttlMs < 0 && present.ttlMs >= 0))
      transaction.select(db).restore(key, 0, dump, "REPLACE");
    if (ttlMs >= 0) transaction.select(db).pexpire(key, Math.round(ttlMs - elapsedMs));
  }
  await transaction.select(0).exec();
}
