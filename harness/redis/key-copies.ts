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

export async function listKeyCopies(redis: Redis): Promise<KeyCopies> {
  const rows = (await redis.callBuffer("EVAL", COPY_KEYS, 0)) as [number, Buffer, number, Buffer][];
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
 */
export async function readWithKeyCopies<Values>(
  redis: Redis,
  read: () => Promise<Values>,
): Promise<{ keys: KeyCopies; values: Values }> {
  let keys = await listKeyCopies(redis);
  for (let reads = 1; ; reads++) {
    const values = await read();
    const after = await listKeyCopies(redis);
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
