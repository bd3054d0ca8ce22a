import { randomBytes } from "node:crypto";
import { readdirSync, statSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Redis } from "ioredis";
import type { FaultEffects, FaultParameter, FaultParameters, PlannedFault } from "../../contracts/fault.ts";
import type { RedisServer } from "../../redis/server.ts";
import { nowNs } from "../fault.ts";
import { redisFailover } from "./failover.ts";
import {
  ownServers,
  readDirective,
  redisFault,
  restartFromDisk,
  startPersistence,
  stopPersistence,
  WITHOUT_CLUSTER,
  whileWritable,
} from "./servers.ts";

// Faults that end the server process and start it again.

const emptiedParameter: FaultParameter = {
  type: "enum",
  values: ["yes", "no"],
  default: "yes",
  summary: "Whether the server loses its data",
};

const effectsOfKill = ({ emptied }: FaultParameters): FaultEffects =>
  emptied === "no" ? { server: "gone" } : { server: "gone", takesKeys: "amnesia" };

const keepsData = ({ parameters }: PlannedFault): boolean => parameters.emptied === "no";

function restart(servers: readonly RedisServer[], fault: PlannedFault): Promise<unknown> {
  const start = keepsData(fault) ? restartFromDisk : (server: RedisServer) => server.restart({ emptied: true });
  return Promise.all(servers.map(start));
}

/** Kills a server and starts it again at the end of the fault, without its keys or with those on its disk. */
const redisKill = redisFault({
  name: "redis-kill",
  aliases: ["amnesia"],
  summary: "The server is killed (SIGKILL) and starts again later, without its data unless emptied=no",
  parameters: { emptied: emptiedParameter },
  lasts: true,
  needsOwnServer: "always",
  harmsQueue: true,
  effects: effectsOfKill,
  style: { colour: "redis", pattern: "solid" },
  async inject(system, fault) {
    const servers = ownServers(system, fault);
    // Turn on the append-only file first. Data that Redis has written there survives SIGKILL: redis.io, "Redis
    // persistence".
    if (keepsData(fault)) await Promise.all(servers.map(startPersistence));
    const injectedAtNs = nowNs();
    await Promise.all(servers.map((server) => server.kill()));
    return { injectedAtNs, heal: () => restart(servers, fault) };
  },
  inVirtualTime(server, fault) {
    server.kill();
    return () => server.restart(keepsData(fault) ? "all" : "none");
  },
  async inServedModel(server, fault) {
    await server.stop();
    return { heal: () => server.start({ keepData: keepsData(fault) }) };
  },
});

/** Kills a server and restarts it immediately. The outage is so short that clients may notice only what it has lost. */
const redisRestart = redisFault({
  name: "redis-restart",
  summary: "The server is killed and restarts immediately. It keeps its data, but loses its script cache",
  parameters: { emptied: { ...emptiedParameter, default: "no" } },
  lasts: false,
  needsOwnServer: "always",
  harmsQueue: true,
  effects: effectsOfKill,
  style: { colour: "redis", pattern: "solid" },
  async inject(system, fault) {
    const servers = ownServers(system, fault);
    if (keepsData(fault)) await Promise.all(servers.map(startPersistence));
    const injectedAtNs = nowNs();
    await restart(servers, fault);
    return { injectedAtNs };
  },
  inVirtualTime(server, fault) {
    server.restart(keepsData(fault) ? "all" : "none");
  },
  async inServedModel(server, fault) {
    await server.stop();
    await server.start({ keepData: keepsData(fault) });
    return {};
  },
});

/**
 * Simulates a power loss, in which the server loses its latest writes. A kill alone loses nothing, because the
 * operating system has buffered the data. So the fault also truncates the append-only file to its length before those
 * writes.
 */
const redisPowerLoss = redisFault({
  name: "redis-power-loss",
  aliases: ["power-loss"],
  summary: "A power failure: the server crashes, and later restarts from disk without its most recent writes",
  parameters: {
    loses: {
      type: "duration",
      summary: "Writes are lost for this long after the fault starts, and then the server crashes",
      default: "1s",
      min: 0,
    },
  },
  lasts: true,
  needsOwnServer: "always",
  harmsQueue: true,
  effects: () => ({ server: "gone", takesKeys: "power loss" }),
  style: { colour: "redis", pattern: "solid" },
  async inject(system, fault) {
    const servers = ownServers(system, fault);
    await Promise.all(servers.map(startPersistence));
    const injectedAtNs = nowNs();
    const synced = servers.map((server) => appendOnlyFile(server));
    await sleep(Number(fault.parameters.loses));
    await Promise.all(servers.map((server) => server.kill()));
    for (const { path, bytes } of synced) truncateSync(path, bytes);
    return { injectedAtNs, heal: () => Promise.all(servers.map(restartFromDisk)) };
  },
  inVirtualTime(server, { parameters }) {
    const syncedMs = server.wallMs();
    server.after(Number(parameters.loses), () => server.kill());
    return () => server.restart({ ofMs: syncedMs });
  },
});

/**
 * Returns the newest append-only file and its current length. Redis writes whole commands, so that length is a command
 * boundary.
 */
function appendOnlyFile({ name, folder }: RedisServer): { path: string; bytes: number } {
  const files = readdirSync(folder, { recursive: true, encoding: "utf8" })
    .filter((file) => /(\.incr\.aof|^appendonly\.aof)$/.test(file))
    .map((file) => {
      const path = join(folder, file);
      const { size, mtimeMs } = statSync(path);
      return { path, bytes: size, mtimeMs };
    });
  const newest = files.sort((a, b) => b.mtimeMs - a.mtimeMs || (a.path < b.path ? 1 : -1))[0];
  if (!newest) throw new Error(`${name} has no append-only file in ${folder}`);
  return newest;
}

const FILLER = "holdfast:filler:";
const FILLER_BYTES = 1_024;
const MIN_KEYS = 400;
/** The directive that sets how many bytes Redis loads between serving clients. 1024 is its minimum. */
const ANSWERS_WHILE_LOADING = "loading-process-events-interval-bytes";
const ANSWER_EVERY_BYTES = "1024";
const DEFAULT_ANSWER_EVERY_BYTES = "2097152";
/** Loading is slowed to this multiple of the fault's duration, so that it cannot finish before `heal` ends it. */
const MARGIN = 2;
const LOADING_LIMIT_MS = 10_000;

/**
 * Restarts a Redis server and slows down the loading of its data, during which it rejects commands with -LOADING. The
 * fault adds filler keys, and sets `key-load-delay`, a directive meant for Redis's own tests.
 */
const redisLoading = redisFault({
  name: "redis-loading",
  aliases: ["loading"],
  topologies: WITHOUT_CLUSTER,
  summary: "The server restarts and loads its data slowly: it answers -LOADING, and no key is lost",
  lasts: true,
  needsOwnServer: "always",
  harmsQueue: true,
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "hatch" },
  async inject(system, fault) {
    const forMs = fault.forMs ?? 1_000;
    const servers = ownServers(system, fault);
    // Fail early if a server lacks this directive, as before Redis 7.0, because restarting it with an unknown directive
    // would fail.
    await Promise.all(servers.map(({ admin }) => readDirective(admin, ANSWERS_WHILE_LOADING)));
    const keys = Math.max(MIN_KEYS, Math.ceil(forMs / 20));
    await Promise.all(servers.map((server) => addFiller(server, keys)));
    await Promise.all(servers.map(startPersistence));
    const injectedAtNs = nowNs();
    const config = {
      appendonly: "yes",
      [ANSWERS_WHILE_LOADING]: ANSWER_EVERY_BYTES,
      // The loading delay per key, in µs.
      "key-load-delay": String(Math.ceil(((forMs * MARGIN + 2_000) * 1_000) / keys)),
    };
    const restarts = servers.map((server) => server.restart({ config }));
    for (const restarted of restarts) restarted.catch(() => {});
    const clients = await Promise.all(servers.map(untilLoading));
    return {
      injectedAtNs,
      async heal() {
        await Promise.all(clients.map((client) => client.config("SET", "key-load-delay", "0")));
        await Promise.all(restarts);
        const atNs = nowNs();
        for (const client of clients) client.disconnect();
        await Promise.all(servers.map((server) => removeFiller(server, keys)));
        return atNs;
      },
    };
  },
  inVirtualTime(server) {
    server.restart("all");
    return server.beginLoading();
  },
});

async function addFiller({ admin }: RedisServer, keys: number): Promise<void> {
  // Use random values, so that RDB compression cannot shrink the filler keys.
  const pairs = Array.from({ length: keys }, (_, index) => [`${FILLER}${index}`, randomBytes(FILLER_BYTES)]).flat();
  await whileWritable(admin, () => admin.mset(...pairs));
}

async function removeFiller(server: RedisServer, keys: number): Promise<void> {
  const filler = Array.from({ length: keys }, (_, index) => `${FILLER}${index}`);
  await whileWritable(server.admin, () => server.admin.unlink(...filler));
  await server.admin.config("SET", ANSWERS_WHILE_LOADING, DEFAULT_ANSWER_EVERY_BYTES);
  await stopPersistence(server);
}

/** Waits until the server replies with -LOADING. Returns a client that can send commands while the server loads. */
async function untilLoading({ name, host, port, admin }: RedisServer): Promise<Redis> {
  // Most commands load the registry of faults, but only a run needs ioredis.
  const { loadingClient } = await import("../../redis/admin-client.ts");
  const client = loadingClient({ host, port, password: admin.options.password });
  const deadline = performance.now() + LOADING_LIMIT_MS;
  while (performance.now() < deadline) {
    const answer = await client.get(FILLER).catch(String);
    if (answer?.includes("LOADING")) return client;
    await sleep(10);
  }
  client.disconnect();
  throw new Error(`${name} did not reply LOADING within ${LOADING_LIMIT_MS} ms`);
}

export const restartFaults = [redisKill, redisRestart, redisPowerLoss, redisLoading, redisFailover];
