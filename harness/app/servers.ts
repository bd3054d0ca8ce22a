import type { Redis } from "ioredis";
import { messageOf, UnavailableError, UsageError } from "../core/errors.ts";
import type { NodeAddress } from "../core/redis-url.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import type { Exchange } from "../faults/proxy/connection/connection.ts";
import { type FaultProxy, startFaultProxy } from "../faults/proxy/fault-proxy.ts";
import { sourceEnvironment } from "../faults/proxy/sources.ts";
import { adminClient } from "../redis/admin-client.ts";
import type { RedisInstallation } from "../redis/find-system.ts";
import type { NodeNetwork, RedisNodeHandle } from "../redis/node-handle.ts";
import { connectExternal } from "../redis/topologies/external.ts";
import { startTopology } from "../redis/topologies/registry.ts";
import type { RunningTopology } from "../redis/topologies/topology.ts";
import { unplannedEnd } from "../redis/topologies/topology.ts";
import type { Entry } from "./job-trail.ts";
import { lockName } from "./locks.ts";

export interface AppServerOptions {
  /** Undefined: the run uses the server of `externalServer`. */
  redis: RedisInstallation | undefined;
  externalServer: NodeAddress | undefined;
  supervisor: Supervisor;
  temporaryFolder: string;
  runId: string;
  workers: number;
  seed: number;
}

/** The Redis of a run, and a fault proxy that has one address for each copy of the program. */
export interface AppServers {
  topology: RunningTopology;
  node: RedisNodeHandle;
  proxy: FaultProxy;
  /** The address of Redis for a copy. */
  addressOf(worker: number): NodeAddress;
  /**
   * The variables by which the proxy recognises the connections of a copy. Worker 0 is the command that adds the jobs.
   */
  sourceOf(worker: number): Record<string, string>;
  /** Also serves Redis at this port, for programs with a hard-coded port. */
  serveAt(port: number): Promise<void>;
  /**
   * Also serves Redis at port 6379, if the port is free. Many programs use it whatever their environment says.
   * @throws UsageError if another Redis with data listens there, because the program might do the jobs in it
   */
  serveUsualPort(): Promise<void>;
  /** True: another program listens at port 6379. */
  readonly isUsualPortTaken: boolean;
  /** The copy whose connection has this client address at the server. 0: not known. */
  workerAt(address: string): number;
  /** The copies that have connected since the last `empty`. */
  connected: ReadonlySet<number>;
  /** Calls back for each command of a copy, when the server has replied. Returns a function that stops this. */
  onReply(onExchange: (worker: number, exchange: Exchange) => void): () => void;
  /** Removes all keys from the server, but only if the run started it. */
  empty(): Promise<void>;
  /**
   * The number of waiting and running jobs, by key: in lists, in consumer groups, and among delayed jobs. While jobs
   * are missing, sets that did not exist at `noteAllDone` count too, because an unknown queue may use them.
   */
  work(options: { areJobsMissing: boolean }): Promise<ReadonlyMap<string, number>>;
  /** Remembers which sets exist now, when all work is done. */
  noteAllDone(): Promise<void>;
  /** The keys where queues put jobs that they have given up. */
  givenUp(): Promise<string[]>;
  /** What sets, sorted sets and hashes have now, without the jobs that were given up. */
  entries(): Promise<readonly Entry[]>;
  /**
   * The sorted sets where queues keep jobs until a certain time, such as an hour after a worker took them. `left` has the keys with work.
   */
  keptUntilLater(left: readonly string[]): Promise<string[]>;
  /** Makes Redis look as it will in an hour: such jobs are due earlier, and what expires within the hour is gone. */
  letAnHourPass(kept: readonly string[]): Promise<void>;
  /** Rejects if the server or the proxy ends, and the run did not end it. */
  broken: Promise<never>;
  close(): Promise<void>;
}

export async function openAppServers(options: AppServerOptions): Promise<AppServers> {
  const { redis, externalServer, supervisor, temporaryFolder, runId, workers, seed } = options;
  const proxy = await startFaultProxy({ supervisor, seed });
  const network: NodeNetwork = { addNode: (node) => proxy.addNode(node) };
  const topology = await (redis
    ? startTopology.single({ redis, supervisor, folder: temporaryFolder, network })
    : connectExternal({ addresses: externalServer ? [externalServer] : [], keyPrefix: `${runId}:`, network })
  ).catch(async (error: unknown) => {
    await proxy.close();
    throw error;
  });
  const [node] = topology.clientNodes as [RedisNodeHandle];
  const { direct } = node;
  const upstream = direct.path === undefined ? { host: direct.host, port: direct.port } : { path: direct.path };
  const sources = Array.from({ length: workers }, (_, index) => `client:${index + 1}`);
  const own = await Promise.all(
    sources.map((source) => proxy.addNode({ name: node.name, upstream, source, reportsCommands: true })),
  );

  const owners = new Map<string, number>();
  const workerOf = (source: string) => sources.indexOf(source) + 1;
  let usualSets: ReadonlySet<string> | undefined;
  const connected = new Set<number>();
  proxy.on("connected", (source, address) => {
    const worker = workerOf(source);
    owners.set(address, worker);
    connected.add(worker);
  });
  const died = new Promise<never>((_, reject) => {
    proxy.once("died", (cause) => {
      const message = `${messageOf(cause)}. Something outside of the run ended the fault proxy. Start the run again.`;
      reject(new UnavailableError(message, { code: "PROXY_DIED", cause }));
    });
  });
  died.catch(() => {});
  let isUsualPortTaken = false;
  /** Resolves with false if something else listens at the port. */
  const listenAt = async (port: number): Promise<boolean> => {
    const listen = { host: "127.0.0.1", port };
    try {
      await proxy.addNode({
        name: node.name,
        upstream,
        listen,
        source: "client:0",
        sharedIn: runId,
        reportsCommands: true,
      });
      return true;
    } catch (error) {
      if (/EADDRINUSE/.test(messageOf(error))) return false;
      throw error;
    }
  };
  return {
    topology,
    node,
    proxy,
    connected,
    addressOf: (worker) => ({ ...node.address, ...own[worker - 1] }),
    sourceOf: (worker) => sourceEnvironment(runId, `client:${worker}`),
    async serveAt(port) {
      if (await listenAt(port)) return;
      throw new UnavailableError(`Port ${port} is taken. End the Redis that listens there, or leave --listen out.`, {
        code: "PORT_TAKEN",
      });
    },
    async serveUsualPort() {
      if (isAtUsualPort(node) || (await listenAt(USUAL_PORT))) return;
      isUsualPortTaken = true;
      if (!(await hasKeys(USUAL_PORT))) return;
      throw new UsageError(
        `A Redis with data runs at port ${USUAL_PORT}. If your program always uses this port, it would do the jobs there. ` +
          "End this Redis for the test. Or, if your program takes the address of Redis from REDIS_URL or from --env, add --listen 0.",
        { code: "PORT_IN_USE" },
      );
    },
    get isUsualPortTaken() {
      return isUsualPortTaken;
    },
    workerAt: (address) => owners.get(address) ?? 0,
    onReply(onExchange) {
      const listener = (exchange: Exchange) => onExchange(workerOf(exchange.source), exchange);
      proxy.on("replied", listener);
      return () => proxy.off("replied", listener);
    },
    async empty() {
      connected.clear();
      if (node.owned) await topology.reset();
    },
    work: async ({ areJobsMissing }) =>
      node.owned ? await workIn(node.admin, areJobsMissing ? usualSets : undefined) : new Map(),
    async noteAllDone() {
      usualSets = new Set((await setsIn(node.admin)).map(({ key }) => lockName(key)));
    },
    givenUp: async () =>
      (await Promise.all((["list", "set", "zset"] as const).map((type) => keysIn(node.admin, type))))
        .flat()
        .filter((key) => GIVEN_UP.test(key)),
    entries: () => entriesIn(node.admin),
    async keptUntilLater(left) {
      if (!node.owned) return [];
      const kept = await Promise.all(
        (await keysIn(node.admin, "zset")).map(async (key) => {
          if (KEPT_UNTIL.test(key)) return [key];
          const [, score] = left.includes(key) ? await node.admin.zrange(key, "0", "0", "WITHSCORES") : [];
          return hourOn(Number(score)) === undefined ? [] : [key];
        }),
      );
      return kept.flat();
    },
    async letAnHourPass(kept) {
      for (const key of kept) {
        const jobs = await node.admin.zrange(key, "0", "-1", "WITHSCORES");
        for (let at = 0; at < jobs.length; at += 2) {
          await node.admin.zincrby(key, -(hourOn(Number(jobs[at + 1])) ?? 0), jobs[at] ?? "");
        }
      }
      for (const key of await keysIn(node.admin)) {
        const leftMs = await node.admin.pttl(key);
        if (leftMs >= 0 && leftMs <= HOUR_S * 1000) await node.admin.del(key);
      }
    },
    broken: unplannedEnd([topology.unplannedExit], { died }),
    async close() {
      await topology.stop();
      await proxy.close();
    },
  };
}

const USUAL_PORT = 6_379;

/** Whether `--redis` names port 6379 of this machine. Then the program is allowed to do the jobs there. */
function isAtUsualPort({ owned, direct }: RedisNodeHandle): boolean {
  return !owned && direct.port === USUAL_PORT && /^(localhost|127\..*|::1)$/.test(direct.host);
}

async function hasKeys(port: number): Promise<boolean> {
  const client = adminClient({ port, commandTimeout: 1_000, maxRetriesPerRequest: 0 });
  try {
    return /^db\d+:keys=/m.test(await client.info("keyspace"));
  } catch (error) {
    // The server requires a password, which the program may know.
    return /NOAUTH|NOPERM/.test(messageOf(error));
  } finally {
    client.disconnect();
  }
}

/** Keys in which queues keep jobs for later: BullMQ, Bull, Bee-Queue, Sidekiq, RQ, and Celery (jobs that are not acknowledged). */
const KEPT_FOR_LATER = /(^|:)(delayed|prioritized|retry|schedule|unacked|wip:[^:]+)$/;

/** Failed and dead jobs, which only a person gives to a worker again: those of BullMQ, Bee-Queue and Resque; RQ; Sidekiq. */
const GIVEN_UP = /(^|:)(failed|dead|failed:[^:]+)$/;
/** Keys in which Celery lists its queues. They contain no jobs. */
const NO_JOBS = /^_kombu\.binding\./;
/** Sorted sets whose scores are times. RQ: the deadline of a job. Celery: when it was taken. Sidekiq: its next try. */
const KEPT_UNTIL = /(^rq:wip:[^:]+|unacked_index|^retry)$/;
const HOUR_S = 3_600;

/** An hour in the unit of this score: s or ms. Undefined: the score is not a time within two days of now. */
function hourOn(score: number): number | undefined {
  const isNear = (now: number, hour: number) => Math.abs(score - now) < 48 * hour;
  const nowMs = Date.now();
  if (isNear(nowMs, 1000 * HOUR_S)) return 1000 * HOUR_S;
  return isNear(nowMs / 1000, HOUR_S) ? HOUR_S : undefined;
}

/**
 * Whether this set or sorted set may contain open jobs.
 * @param usualSets the sets that existed when all jobs were done; undefined: only sets of known queues count
 */
export function mayHaveWork(key: string, usualSets?: ReadonlySet<string>): boolean {
  if (GIVEN_UP.test(key) || NO_JOBS.test(key)) return false;
  return KEPT_FOR_LATER.test(key) || KEPT_UNTIL.test(key) || usualSets?.has(lockName(key)) === false;
}

async function setsIn(admin: Redis): Promise<{ key: string; count(): Promise<number> }[]> {
  const sets = (await keysIn(admin, "set")).map((key) => ({ key, count: () => admin.scard(key) }));
  const sorted = (await keysIn(admin, "zset")).map((key) => ({ key, count: () => admin.zcard(key) }));
  return [...sets, ...sorted];
}

async function workIn(admin: Redis, usualSets?: ReadonlySet<string>): Promise<Map<string, number>> {
  const work = new Map<string, number>();
  const note = (key: string, count: number) => {
    if (count > 0) work.set(key, count);
  };
  for (const key of await keysIn(admin, "list")) if (!GIVEN_UP.test(key)) note(key, await admin.llen(key));
  for (const { key, count } of await setsIn(admin)) if (mayHaveWork(key, usualSets)) note(key, await count());
  for (const key of await keysIn(admin, "hash")) if (KEPT_FOR_LATER.test(key)) note(key, await admin.hlen(key));
  for (const key of await keysIn(admin, "stream")) {
    const groups = (await admin.xinfo("GROUPS", key)) as unknown[][];
    note(
      key,
      groups.reduce((sum, group) => sum + numberAfter(group, "pending") + numberAfter(group, "lag"), 0),
    );
  }
  return work;
}

/** The greatest number of entries that are read. */
const MAX_ENTRIES = 100_000;

async function entriesIn(admin: Redis): Promise<Entry[]> {
  const entries: Entry[] = [];
  const read = async (type: "set" | "zset" | "hash", entriesOf: (key: string) => Promise<Omit<Entry, "key">[]>) => {
    for (const key of await keysIn(admin, type)) {
      if (entries.length > MAX_ENTRIES) return;
      if (!GIVEN_UP.test(key)) entries.push(...(await entriesOf(key)).map((entry) => ({ key, ...entry })));
    }
  };
  await read("set", async (key) => (await admin.smembers(key)).map((name) => ({ name })));
  await read("zset", async (key) => (await admin.zrange(key, "0", "-1")).map((name) => ({ name })));
  await read("hash", async (key) => Object.entries(await admin.hgetall(key)).map(([name, value]) => ({ name, value })));
  return entries;
}

async function keysIn(admin: Redis, type?: "hash" | "list" | "set" | "stream" | "zset"): Promise<string[]> {
  const found: string[] = [];
  let cursor = "0";
  do {
    const [next, keys] = await (type === undefined
      ? admin.scan(cursor, "COUNT", 1_000)
      : admin.scan(cursor, "COUNT", 1_000, "TYPE", type));
    cursor = next;
    found.push(...keys);
  } while (cursor !== "0");
  return found;
}

/** The number after this name. XINFO answers with a list of names and values. */
function numberAfter(fields: readonly unknown[], name: string): number {
  return Number(fields[fields.indexOf(name) + 1] ?? 0) || 0;
}
