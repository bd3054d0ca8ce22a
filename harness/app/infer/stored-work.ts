import type { Redis } from "ioredis";
import { hasRole } from "../../program/queues.ts";
import { ageTtls, listDatabases } from "../../redis/age-ttls.ts";
import { keyPattern } from "../../redis/commands.ts";
import { partsOf } from "./locks.ts";

/** Inspects the jobs stored in Redis. A server given with `--redis` may hold unrelated data, and is never read. */
export interface StoredWork {
  /**
   * The number of waiting and running jobs, by key: in lists, in consumer groups, and in the sets of known queues. While jobs
   * are missing, all other sets count too, because an unknown queue may use them.
   */
  open(options: { areJobsMissing: boolean }): Promise<ReadonlyMap<string, number>>;
  /** The open connections, and whether each waits in a blocking command. */
  clients(): Promise<{ address: string; isBlocked: boolean }[]>;
  /**
   * All work is done now. So keys like those that still have entries hold something else than jobs.
   * Returns those of them in which a known queue keeps jobs for later.
   */
  noteAllDone(): Promise<string[]>;
  /** The keys of any type that may hold one of these jobs: they contain its name, or the baseline left no such key. */
  listTraces(jobs: readonly string[]): Promise<string[]>;
  /** Those of these keys that exist, and have no TTL. */
  withoutTtl(keys: readonly string[]): Promise<string[]>;
  /** The keys where queues put jobs that they have given up. */
  givenUp(): Promise<string[]>;
  /** The sorted sets where queues keep jobs until a certain time, such as an hour after a worker took them. `left` has the keys with work. */
  keptUntilLater(left: readonly string[]): Promise<string[]>;
  /** Makes Redis look as it will in an hour: such jobs are due earlier, and what expires within the hour is gone. */
  letAnHourPass(kept: readonly string[]): Promise<void>;
}

const HOUR_S = 3_600;

/** The patterns of the keys that were left when all jobs of the baseline were done. All lanes of a run share them. */
export interface BaselineKeys {
  withEntries?: ReadonlySet<string>;
  all?: ReadonlySet<string>;
}

/** @param primaries the servers of the run that take writes now */
export function storedWork(primaries: () => Promise<readonly Redis[]>, baseline: BaselineKeys = {}): StoredWork {
  const onEachServer = async <Item>(read: (admin: Redis) => Promise<Item[]>) =>
    (await Promise.all((await primaries()).map(read))).flat();
  const onEach = <Item>(read: (admin: Redis) => Promise<Item[]>) =>
    onEachServer((admin) => inEachDatabase(admin, read));
  return {
    async open({ areJobsMissing }) {
      const found = await onEach((admin) => workIn(admin, areJobsMissing && baseline.withEntries !== undefined));
      return new Map(found.filter(([key]) => !baseline.withEntries?.has(keyPattern(key))));
    },
    clients: () =>
      onEachServer(async (admin) =>
        [...String(await admin.client("LIST")).matchAll(/ addr=(\S+) .* flags=(\w*)/g)].map(
          ([, address = "", flags = ""]) => ({ address, isBlocked: flags.includes("b") }),
        ),
      ),
    async noteAllDone() {
      const keys = (await onEach((admin) => workIn(admin, true))).map(([key]) => key);
      baseline.all = new Set((await onEach(keysIn)).map(keyPattern));
      baseline.withEntries = new Set(keys.map((key) => keyPattern(key)));
      return keys.filter((key) => hasRole("open", key));
    },
    async listTraces(jobs) {
      const keys = await onEach(keysIn);
      const isTrace = (key: string) =>
        !baseline.all?.has(keyPattern(key)) || partsOf(key).some((part) => jobs.includes(part));
      return keys.filter((key) => isTrace(key) && !hasRole("noJobs", key));
    },
    withoutTtl: (keys) =>
      onEach(async (admin) => {
        // A node of a cluster refuses the keys of the others.
        const ttlsMs = await Promise.all(keys.map((key) => admin.pttl(key).catch(() => undefined)));
        return keys.filter((_, index) => ttlsMs[index] === -1);
      }),
    givenUp: () =>
      onEach(async (admin) => (await keysIn(admin, "list", "set", "zset")).filter((key) => hasRole("givenUp", key))),
    keptUntilLater: (left) =>
      onEach(async (admin) => {
        const kept: string[] = [];
        for (const key of await keysIn(admin, "zset")) {
          const [, score] = left.includes(key) ? await admin.zrange(key, "0", "0", "WITHSCORES") : [];
          if (hasRole("timed", key) || hourOn(Number(score)) !== undefined) kept.push(key);
        }
        return kept;
      }),
    async letAnHourPass(kept) {
      for (const admin of await primaries()) {
        for (const key of kept) {
          const jobs = await admin.zrange(key, "0", "-1", "WITHSCORES").catch(() => []);
          for (let at = 0; at < jobs.length; at += 2) {
            await admin.zincrby(key, -(hourOn(Number(jobs[at + 1])) ?? 0), jobs[at] ?? "");
          }
        }
        await ageTtls(admin, HOUR_S * 1000);
      }
    },
  };
}

/** `admin` is shared, and stays on database 0. Other databases get a connection of their own. */
async function inEachDatabase<Item>(admin: Redis, read: (client: Redis) => Promise<Item[]>): Promise<Item[]> {
  const items = await read(admin);
  for (const db of (await listDatabases(admin)).map(Number).filter((number) => number > 0)) {
    const client = admin.duplicate({ db }).on("error", () => {});
    items.push(...(await read(client).finally(() => client.disconnect())));
  }
  return items;
}

/** How many units of a score make a second: seconds, ms, and BullMQ's ms with twelve bits for a counter. */
const UNITS_PER_SECOND = [1, 1_000, 1_000 * 4_096];

/** An hour in the unit of this score. Undefined if the score is not a time within two days of now. */
function hourOn(score: number): number | undefined {
  const units = UNITS_PER_SECOND.find((each) => Math.abs(score / each - Date.now() / 1000) < 48 * HOUR_S);
  return units && units * HOUR_S;
}

async function workIn(admin: Redis, countsAllSets: boolean): Promise<(readonly [string, number])[]> {
  const isOpen = (key: string) => hasRole("open", key) || hasRole("timed", key);
  const isSetOfJobs = (key: string) => countsAllSets || isOpen(key);
  const count = async (type: KeyType, counts: (key: string) => boolean, sizeOf: (key: string) => Promise<number>) => {
    const keys = (await keysIn(admin, type)).filter(
      (key) => counts(key) && !hasRole("givenUp", key) && !hasRole("noJobs", key),
    );
    return await Promise.all(keys.map(async (key) => [key, await sizeOf(key)] as const));
  };
  const unread = async (key: string) =>
    ((await admin.xinfo("GROUPS", key)) as unknown[][]).reduce(
      (sum, group) => sum + numberAfter(group, "pending") + numberAfter(group, "lag"),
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

/** The keys of these types. No type: all keys. */
async function keysIn(admin: Redis, ...types: KeyType[]): Promise<string[]> {
  const found = new Set<string>();
  for (const type of types.length === 0 ? [undefined] : types) {
    for await (const keys of admin.scanStream({ count: 1_000, ...(type && { type }) })) {
      for (const key of keys as string[]) found.add(key);
    }
  }
  return [...found];
}

/** The number after this name. XINFO answers with a list of names and values. */
function numberAfter(fields: readonly unknown[], name: string): number {
  return Number(fields[fields.indexOf(name) + 1] ?? 0) || 0;
}
