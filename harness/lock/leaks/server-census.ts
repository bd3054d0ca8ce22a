// Counts what a lock has left in a real Redis between two rounds of a long run.
import type { Redis } from "ioredis";
import { readInfoField } from "../../redis/server-info.ts";
import { sum } from "../../statistics/sums.ts";
import { findMostFrequent, type Levels } from "./count.ts";
import { toKeyPattern } from "./key-pattern.ts";

/** A long run may have millions of keys, so only about this many are looked at. `SCAN` returns them in no order. */
const SAMPLE_SIZE = 2_000;

/**
 * Returns each sampled key without a TTL, with its members, its bytes, and 1 if it holds a number. ARGV: the database,
 * the size of the sample, and a key that is always included.
 */
const SAMPLE_KEYS = `
redis.call("SELECT", ARGV[1])
local sizes = { list = "LLEN", hash = "HLEN", set = "SCARD", zset = "ZCARD", stream = "XLEN" }
local keys, rows = redis.call("SCAN", 0, "COUNT", ARGV[2])[2], {}
table.insert(keys, ARGV[3])
for _, key in ipairs(keys) do
  if redis.call("PTTL", key) == -1 then
    local kind, value = redis.call("TYPE", key).ok, nil
    if kind == "string" then value = redis.call("GETRANGE", key, 0, 20) end
    if kind == "hash" then value = redis.call("HSCAN", key, 0, "COUNT", 10)[2][2] end
    local members = sizes[kind] and redis.call(sizes[kind], key) or 0
    local isNumber = value and value:match("^%d+$") and 1 or 0
    table.insert(rows, { key, members, redis.call("MEMORY", "USAGE", key), isNumber })
  end
end
return rows`;

type Row = [key: string, members: number, bytes: number, isNumber: 0 | 1];

export interface ServerCounts {
  levels: Levels;
  /** The pattern of the keys that `levels` counts, and the size of one key or member. */
  origins: Partial<Record<keyof Levels, { command: string; bytes: number }>>;
}

export class ServerCensus {
  private largestKey = "";
  private firstRunId: string | undefined;
  private maxCounters = 0;

  /** @param skippedDb the database of the queue */
  async count(admin: Redis, skippedDb: number): Promise<ServerCounts> {
    const info = await admin.info("all");
    const databases = [...info.matchAll(/^db(\d+):keys=(\d+),expires=(\d+)/gm)]
      .map(([, db, keys, expiring]) => ({ db: Number(db), lasting: Number(keys) - Number(expiring) }))
      .filter(({ db }) => db !== skippedDb);
    const samples = databases.map(({ db }) => admin.eval(SAMPLE_KEYS, 0, db, SAMPLE_SIZE, this.largestKey));
    const sample = ((await Promise.all(samples)) as Row[][]).flat().map((row) => ({
      key: row[0],
      members: row[1],
      bytes: row[2],
      isNumber: row[3] === 1,
    }));
    const lasting = sum(databases, (database) => database.lasting);
    const maxCounters = this.limitCounters(info);
    const shareOfNumbers = sample.length === 0 ? 1 : sample.filter(({ isNumber }) => isNumber).length / sample.length;
    const suspects = sample.filter(({ isNumber }) => !isNumber || maxCounters === 0);
    const [{ key = "", members = 0, bytes = 0 } = {}] = suspects.toSorted((a, b) => b.members - a.members);
    this.largestKey = key;
    const pattern = findMostFrequent(suspects.map((one) => toKeyPattern(one.key)));
    return {
      levels: {
        keys: Math.round(lasting - Math.min(maxCounters, lasting * shareOfNumbers)),
        members,
        subscriptions: sum(["pubsub_channels", "pubsub_patterns"], (field) => Number(readInfoField(info, field) ?? 0)),
      },
      origins: {
        ...(pattern && { keys: { command: pattern, bytes: sum(suspects, (one) => one.bytes) / suspects.length } }),
        ...(members > 0 && { members: { command: toKeyPattern(key), bytes: bytes / members } }),
      },
    };
  }

  /**
   * A number may be a counter, as for fencing tokens, but there are no more counters than increments. A restart
   * loses the statistics, so any number may be a counter from then on.
   */
  private limitCounters(info: string): number {
    const increments = sum([...info.matchAll(/^cmdstat_h?incr(?:by)?:calls=(\d+)/gm)], ([, calls]) => Number(calls));
    const runId = readInfoField(info, "run_id");
    this.firstRunId ??= runId;
    const hasLostCounts = runId !== this.firstRunId || increments < this.maxCounters;
    this.maxCounters = hasLostCounts ? Number.POSITIVE_INFINITY : increments;
    return this.maxCounters;
  }
}
