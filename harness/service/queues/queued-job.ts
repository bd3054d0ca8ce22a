// Captures a queued job as the Redis keys and table rows that its producer wrote, so that it can be enqueued again
// without knowing the queue library.

import { type KeyCopies, type KeyCopy, listKeyCopies } from "../../redis/key-copies.ts";
import type { Databases } from "../data/data.ts";
import type { JournaledDatabase, JournalRow, RowVersion } from "../data/journaled-database.ts";
import { isHousekeepingRow } from "./postgres-jobs.ts";
import { requeueKeys } from "./requeue.ts";

interface StoredKey extends KeyCopy {
  name: string;
  before: KeyCopy | undefined;
}

interface StoredRows {
  name: string;
  database: JournaledDatabase;
  rows: JournalRow[];
}

/** The Redis keys and changed rows that exist before an action enqueues its job. */
export interface Snapshot {
  keys: KeyCopies;
  rows: ReadonlySet<string>;
}

/**
 * A Lua script that returns a `KeySize` for each key, to detect a dequeue. Reading does not shrink a stream, so each
 * caught-up consumer group subtracts one.
 */
const KEY_SIZE_LUA = `local lengths = { list = "LLEN", set = "SCARD", zset = "ZCARD", hash = "HLEN", stream = "XLEN", string = "EXISTS" }
local function field(pairs, name) for at = 1, #pairs, 2 do if pairs[at] == name then return pairs[at + 1] end end end
local sizes = {}
for at = 1, #ARGV, 2 do
  redis.call("SELECT", ARGV[at])
  local key = ARGV[at + 1]
  local kind = redis.call("TYPE", key).ok
  local size = lengths[kind] and redis.call(lengths[kind], key) or 0
  if kind == "stream" then
    local last = field(redis.call("XINFO", "STREAM", key), "last-generated-id")
    for _, group in ipairs(redis.call("XINFO", "GROUPS", key)) do
      if field(group, "last-delivered-id") == last then size = size - 1 end
    end
  end
  local function score(rank) return kind == "zset" and redis.call("ZRANGE", key, rank, rank, "WITHSCORES")[2] or "0" end
  sizes[#sizes + 1] = { size, score(0), score(-1) }
end
return sizes`;

type KeySize = [size: number, lowestScore: string, highestScore: string];

/**
 * A queue with a visibility timeout keeps a claimed job in its sorted set, with a later score. A heartbeat moves only
 * its own member.
 */
const isDequeued = ([sizeBefore, , highestBefore]: KeySize, [size, lowest]: KeySize): boolean =>
  size < sizeBefore || Number(lowest) > Number(highestBefore);

const toRowKey = ({ table, text }: JournalRow): string => `${table} ${text}`;

/** Returns a key's first segment, such as `bull:` for `bull:mail:wait`, or undefined if it has no separator. */
const findKeyPrefix = (key: string): string | undefined => /^[^:.]+[:.]/.exec(key)?.[0];

export async function takeSnapshot(data: Databases): Promise<Snapshot> {
  const [keys, journals] = await Promise.all([
    listKeyCopies(data.redis),
    data.inEachDatabase((one) => one.listJournal()),
  ]);
  return { keys, rows: new Set(journals.flat().map(toRowKey)) };
}

export class QueuedJob {
  readonly keys: readonly StoredKey[];
  readonly tables: readonly StoredRows[];
  private readonly data: Databases;
  private readonly notifications: ReadonlyMap<string, string>;

  /**
   * Reads everything stored since the snapshot, including data unrelated to the job.
   * @param notifications the NOTIFY payloads that workers received
   */
  static async read(data: Databases, before: Snapshot, notifications: ReadonlyMap<string, string>): Promise<QueuedJob> {
    const keys = [...(await listKeyCopies(data.redis))]
      .map(([id, copy]) => ({ ...copy, name: copy.key.toString("latin1"), before: before.keys.get(id) }))
      .filter(({ dump, before: earlier }) => !earlier?.dump.equals(dump));
    const tables = await data.inEachDatabase(async (database) => {
      const changed = (await database.listJournal()).filter(
        (row) => !before.rows.has(toRowKey(row)) && !isHousekeepingRow(JSON.parse(row.json)),
      );
      return [...Map.groupBy(changed, ({ table }) => table).values()].map((rows) => ({
        name: database.prefix + rows[0]!.name,
        database,
        rows,
      }));
    });
    return new QueuedJob(data, keys, tables.flat(), new Map(notifications));
  }

  private constructor(
    data: Databases,
    keys: readonly StoredKey[],
    tables: readonly StoredRows[],
    notifications: ReadonlyMap<string, string>,
  ) {
    this.data = data;
    this.keys = keys;
    this.tables = tables;
    this.notifications = notifications;
  }

  get isNotified(): boolean {
    return this.notifications.size > 0;
  }

  get names(): string[] {
    return [...this.keys, ...this.tables].map(({ name }) => name);
  }

  /**
   * Drops the captured data that is not part of the job. Keeps the queue's keys or tables (`sources`), and the Redis
   * keys with the same prefix.
   */
  narrowTo(sources: readonly string[]): QueuedJob {
    const prefixes = sources.flatMap((source) => findKeyPrefix(source) ?? []);
    const keys = this.keys.filter(
      ({ name }) => sources.includes(name) || prefixes.some((prefix) => name.startsWith(prefix)),
    );
    return new QueuedJob(
      this.data,
      keys,
      this.tables.filter(({ name }) => sources.includes(name)),
      this.notifications,
    );
  }

  narrowToPrefix(prefix: string): QueuedJob {
    return new QueuedJob(
      this.data,
      this.keys.filter(({ name }) => name.startsWith(prefix)),
      [],
      this.notifications,
    );
  }

  /**
   * The tables that a trigger on the queue's table (`sources`) filled when the job was enqueued. They log the queue's
   * events, such as each delivery.
   */
  async listEventLogs(sources: readonly string[]): Promise<string[]> {
    const queues = this.tables.filter(({ name }) => sources.includes(name));
    const code = await Promise.all(queues.map(({ database, rows }) => database.readTriggerSources(rows[0]!.table)));
    const inserts = code
      .join("\n")
      .replaceAll('"', "")
      .matchAll(/\binsert\s+into\s+(?:\w+\.)?(\w+)/gi);
    const targets = [...inserts].map(([, table]) => table);
    return this.tables.map(({ name }) => name).filter((name) => targets.includes(name.split(".").at(-1)));
  }

  /**
   * Returns a function that detects a dequeue, by listing the Redis keys from which the job was taken, and the tables
   * that were touched. Expiring keys are ignored.
   */
  async trackRemoval(): Promise<() => Promise<string[]>> {
    const lasting = this.keys.filter(({ ttlMs }) => ttlMs < 0);
    const measure = async () =>
      (await this.data.redis.call(
        "EVAL",
        KEY_SIZE_LUA,
        0,
        ...lasting.flatMap(({ db, key }) => [db, key]),
      )) as KeySize[];
    const sizes = await measure();
    const watches = await Promise.all(this.tables.map(({ database, rows }) => database.watchRows(rows)));
    return async () => {
      const [now, areTouched] = await Promise.all([measure(), Promise.all(watches.map((isTouched) => isTouched()))]);
      const dequeued = lasting.filter((_, index) => isDequeued(sizes[index]!, now[index]!));
      return [...dequeued, ...this.tables.filter((_, index) => areTouched[index])].map(({ name }) => name);
    };
  }

  /**
   * Enqueues the job again by restoring its original keys and rows. Resolves with false if a transaction has locked the
   * job's row.
   */
  async put(): Promise<boolean> {
    await this.restoreKeys((key) => key);
    return await this.putRows();
  }

  private async putRows(): Promise<boolean> {
    const isWritten = await this.writeRows((row) => (row.n > 0 ? row : []));
    await this.notify();
    return isWritten;
  }

  /** Repeats the notifications that announced the job. */
  async notify(): Promise<void> {
    for (const { database } of this.tables.slice(0, 1))
      for (const [channel, payload] of this.notifications) await database.notify(channel, payload);
  }

  private get queuedRows(): JournalRow[] {
    return this.tables[0]!.rows.filter(({ n }) => n > 0);
  }

  /** Locks the job's rows in its first table. Resolves with a function that unlocks them. */
  lockRows(): Promise<() => Promise<unknown>> {
    return this.tables[0]!.database.lockRows(this.queuedRows);
  }

  /** Whether no worker has changed or locked the job's rows in its first table. */
  isUntouched(): Promise<boolean> {
    return this.tables[0]!.database.areUntouched(this.queuedRows);
  }

  /**
   * Like `put`, but the other jobs in its keys, and the `kept` columns of its row, stay as they are. Resolves with the
   * job as it is now stored, or undefined if its row is locked.
   */
  async putAgain(kept: readonly string[]): Promise<QueuedJob | undefined> {
    const current = kept.length > 0 ? (await this.listRowVersions()).at(-1) : undefined;
    await requeueKeys(this.data.redis, this.keys);
    if (!(await this.putRows())) return undefined;
    return (current && (await this.copyColumns(current, kept))) ?? this;
  }

  /**
   * Lists the job's row as it was enqueued, and after each commit since. Empty unless the job is a single row that
   * still exists.
   */
  async listRowVersions(): Promise<RowVersion[]> {
    const rows = this.tables.flatMap((table) => table.rows.filter(({ n }) => n > 0));
    return rows.length === 1 ? await this.tables[0]!.database.listVersions(rows[0]!) : [];
  }

  /**
   * Overwrites some columns of the job's row. Resolves with the changed job, or undefined if a constraint forbids the
   * change.
   */
  async copyColumns(version: RowVersion, columns: readonly string[]): Promise<QueuedJob | undefined> {
    const table = this.tables[0]!;
    const row = await table.database.copyColumns(version, columns);
    return row && new QueuedJob(this.data, this.keys, [{ ...table, rows: [row] }], this.notifications);
  }

  /** Undoes the enqueueing of the job. Call this only before any worker has dequeued it. */
  async remove(): Promise<void> {
    await this.restoreKeys(({ before }) => before);
    await this.writeRows((row) => ({ ...row, n: -row.n }));
  }

  private async restoreKeys(chooseKey: (key: StoredKey) => KeyCopy | undefined): Promise<void> {
    const transaction = this.data.redis.multi();
    for (const stored of this.keys) {
      const copy = chooseKey(stored);
      transaction.select(stored.db).del(stored.key);
      if (copy) transaction.restore(copy.key, Math.max(0, copy.ttlMs), copy.dump);
    }
    await transaction.exec();
  }

  private async writeRows(chooseRow: (row: JournalRow) => JournalRow | []): Promise<boolean> {
    for (const { database, rows } of this.tables) {
      const chosen = rows.flatMap(chooseRow);
      if (chosen.length > 0 && !(await database.writeRows(chosen))) return false;
    }
    return true;
  }
}
