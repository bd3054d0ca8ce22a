import type { Redis } from "ioredis";
import { ageTtls, listDatabases } from "../../redis/age-ttls.ts";
import { keyPattern } from "../../redis/commands.ts";
import { hasRole } from "../../service/queues/queues.ts";
import { splitKey } from "./locks.ts";

/** Inspects the jobs stored in Redis. A server given with `--redis` may hold unrelated data, and is never read. */
export interface QueueInspector {
  /**
   * The number of waiting and running jobs, by key: in lists, in consumer groups, and in the sets of known queues.
   * While jobs are missing, all other sets count too, because an unknown queue may use them.
   */
  open(options: { areJobsMissing: boolean }): Promise<ReadonlyMap<string, number>>;
  /** Lists Redis's client connections, and whether each is waiting in a blocking command such as BLPOP. */
  clients(): Promise<{ address: string; isBlocked: boolean }[]>;
  /**
   * Call this when all jobs are done. Collections that still have entries are ignored from then on, as not being
   * queues. Returns the keys with delayed jobs.
   */
  noteAllDone(): Promise<string[]>;
  /**
   * Lists the Redis keys that may still hold one of these jobs: those that contain its id, and those of a pattern that
   * the fault-free run did not leave behind.
   */
  listTraces(jobs: readonly string[]): Promise<string[]>;
  /** Filters the keys to those that exist and have no TTL. */
  withoutTtl(keys: readonly string[]): Promise<string[]>;
  /** Lists the dead-letter keys, in which queues store jobs that they no longer retry. */
  givenUp(): Promise<string[]>;
  /**
   * Lists the sorted sets that hold jobs until a timestamp, such as a visibility timeout. `left` lists the keys that
   * still contain jobs.
   */
  keptUntilLater(left: readonly string[]): Promise<string[]>;
  /** Simulates an hour passing in Redis: moves the timestamps in the `kept` sorted sets back, and shortens all TTLs. */
  letAnHourPass(kept: readonly string[]): Promise<void>;
}

const HOUR_S = 3_600;

/**
 * The patterns of the Redis keys that remained after the fault-free run had finished all jobs. Such keys are not
 * evidence of unfinished work.
 */
export interface KeysLeftByBaseline {
  withEntries?: ReadonlySet<string>;
  all?: ReadonlySet<string>;
}

/** @param primaries returns connections to the run's current Redis primaries */
export function inspectQueues(
  primaries: () => Promise<readonly Redis[]>,
  baseline: KeysLeftByBaseline = {},
): QueueInspector {
  const onEachServer = async <Item>(read: (admin: Redis) => Promise<Item[]>) =>
    (await Promise.all((await primaries()).map(read))).flat();
  const onEach = <Item>(read: (admin: Redis) => Promise<Item[]>) =>
    onEachServer((admin) => inEachDatabase(admin, read));
  return {
    async open({ areJobsMissing }) {
      const found = await onEach((admin) => queueSizes(admin, areJobsMissing && baseline.withEntries !== undefined));
      return new Map(found.filter(([key]) => !baseline.withEntries?.has(keyPattern(key))));
    },
    clients: () =>
      onEachServer(async (admin) =>
        [...String(await admin.client("LIST")).matchAll(/ addr=(\S+) .* flags=(\w*)/g)].map(
          ([, address = "", flags = ""]) => ({ address, isBlocked: flags.includes("b") }),
        ),
      ),
    async noteAllDone() {
      const keys = (await onEach((admin) => queueSizes(admin, true))).map(([key]) => key);
      baseline.all = new Set((await onEach(scanKeys)).map(keyPattern));
      baseline.withEntries = new Set(keys.map((key) => keyPattern(key)));
      return keys.filter((key) => hasRole("open", key));
    },
    async listTraces(jobs) {
      const keys = await onEach(scanKeys);
      const isTrace = (key: string) =>
        !baseline.all?.has(keyPattern(key)) || splitKey(key).some((part) => jobs.includes(part));
      return keys.filter((key) => isTrace(key) && !hasRole("noJobs", key));
    },
    withoutTtl: (keys) =>
      onEach(async (admin) => {
        // Ignore errors, because a cluster node rejects keys that belong to other nodes.
        const ttlsMs = await Promise.all(keys.map((key) => admin.pttl(key).catch(() => undefined)));
        return keys.filter((_, index) => ttlsMs[index] === -1);
      }),
    givenUp: () =>
      onEach(async (admin) => (await scanKeys(admin, "list", "set", "zset")).filter((key) => hasRole("givenUp", key))),
    keptUntilLater: (left) =>
      onEach(async (admin) => {
        const kept: string[] = [];
        for (const key of await scanKeys(admin, "zset")) {
          const [, score] = left.includes(key) ? await admin.zrange(key, "0", "0", "WITHSCORES") : [];
          if (hasRole("timed", key) || oneHourInZsetScoreUnits(Number(score)) !== undefined) kept.push(key);
        }
        return kept;
      }),
    async letAnHourPass(kept) {
      for (const admin of await primaries()) {
        for (const key of kept) {
          const jobs = await admin.zrange(key, "0", "-1", "WITHSCORES").catch(() => []);
          for (let at = 0; at < jobs.length; at += 2) {
            await admin.zincrby(key, -(oneHourInZsetScoreUnits(Number(jobs[at + 1])) ?? 0), jobs[at] ?? "");
          }
        }
        await ageTtls(admin, HOUR_S * 1000);
      }
    },
  };
}

/**
 * Calls `read` for each Redis database. Databases other than 0 get a temporary connection, because `admin` is shared
 * and must not switch.
 */
async function inEachDatabase<Item>(admin: Redis, read: (client: Redis) => Promise<Item[]>): Promise<Item[]> {
  const items = await read(admin);
  for (const db of (await listDatabases(admin)).map(Number).filter((number) => number > 0)) {
    const client = admin.duplicate({ db }).on("error", () => {});
    items.push(...(await read(client).finally(() => client.disconnect())));
  }
  return items;
}

/**
 * The units per second of timestamps in sorted-set scores: seconds, milliseconds, and BullMQ's milliseconds shifted by
 * 12 bits.
 */
const ZSET_TIMESTAMP_UNITS_PER_SECOND = [1, 1_000, 1_000 * 4_096];

/**
 * Converts one hour to the unit of a sorted-set score. Returns undefined unless the score is a timestamp within two
 * days of now.
 */
function oneHourInZsetScoreUnits(score: number): number | undefined {
  const units = ZSET_TIMESTAMP_UNITS_PER_SECOND.find(
    (each) => Math.abs(score / each - Date.now() / 1000) < 48 * HOUR_S,
  );
  return units && units * HOUR_S;
}

async function queueSizes(admin: Redis, countsAllSets: boolean): Promise<(readonly [string, number])[]> {
  const isOpen = (key: string) => hasRole("open", key) || hasRole("timed", key);
  const isSetOfJobs = (key: string) => countsAllSets || isOpen(key);
  const count = async (type: KeyType, counts: (key: string) => boolean, sizeOf: (key: string) => Promise<number>) => {
    const keys = (await scanKeys(admin, type)).filter(
      (key) => counts(key) && !hasRole("givenUp", key) && !hasRole("noJobs", key),
    );
    return await Promise.all(keys.map(async (key) => [key, await sizeOf(key)] as const));
  };
  const unread = async (key: string) =>
    ((await admin.xinfo("GROUPS", key)) as unknown[][]).reduce(
      (sum, group) => sum + readNumericField(group, "pending") + readNumericField(group, "lag"),
      0,
    );
  const found = await Promise.all([
    count("list", Boolean, (key) => admin.llen(key)),
    count("set", isSetOfJobs, (key) => admin.scard(key)),
    count("zset", isSetOfJobs, (key) => admin.zcard(key)),
    count("hash", isOpen, (key) => admin.hlen(key)),
    count("stream", Boolean, unread),
  ]);
  return found.flat().filter(([, size]) => size > 0);
}

type KeyType = "hash" | "list" | "set" | "stream" | "zset";

/** Scans for the keys of the given types, or for all keys if no type is given. */
async function scanKeys(admin: Redis, ...types: KeyType[]): Promise<string[]> {
  const found = new Set<string>();
  for (const type of types.length === 0 ? [undefined] : types) {
    for await (const keys of admin.scanStream({ count: 1_000, ...(type && { type }) })) {
      for (const key of keys as string[]) found.add(key);
    }
  }
  return [...found];
}

/** Reads a numeric field from an XINFO reply, which is a flat list of names and values. */
function readNumericField(fields: readonly unknown[], name: string): number {
  return Number(fields[fields.indexOf(name) + 1] ?? 0) || 0;
}
