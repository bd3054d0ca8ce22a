import { closeSync, existsSync, mkdirSync, openSync, renameSync, rmSync, writeSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Redis } from "ioredis";
import { messageOf } from "../../core/errors.ts";
import { OUT_OF_MEMORY, READ_ONLY } from "../../redis/error-replies.ts";
import type { RedisServer } from "../../redis/server.ts";
import { nowNs } from "../fault.ts";
import type { VirtualInjection } from "../models.ts";
import {
  adminsOf,
  CONFIG,
  changeConfig,
  ownServers,
  readDirective,
  redisFault,
  replicasIgnoreDiskErrors,
  startPersistence,
  stopPersistence,
  WITHOUT_CLUSTER,
  whileWritable,
} from "./servers.ts";

// Faults by which a running server answers writes, or new connections, with an error.

const MISCONF =
  "MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. " +
  "Commands that may modify the data set are disabled.";

function refuseWrites(error: string): VirtualInjection {
  return (server) => server.refuseCommands(({ isWrite }) => (isWrite ? error : undefined));
}

/** Lowers Redis's memory limit under the policy `noeviction`, so that it rejects commands that may need memory. */
const redisOom = redisFault({
  name: "redis-oom",
  summary: "The server is out of memory, cannot evict keys, and refuses writes with -OOM",
  lasts: true,
  needsOwnServer: "unless allowed",
  needsCommand: CONFIG,
  leavesTtlsWritable: true,
  harmsQueue: true,
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "cross" },
  async inject(system, fault) {
    const restore = await changeConfig(adminsOf(system, fault), { "maxmemory-policy": "noeviction", maxmemory: "1" });
    return { heal: restore };
  },
  inVirtualTime: (server) => server.refuseCommands(({ needsMemory }) => (needsMemory ? OUT_OF_MEMORY : undefined)),
  inServedModel: "same as real",
});

/** Makes snapshots fail. The server then refuses writes with -MISCONF (directive `stop-writes-on-bgsave-error`). */
const redisMisconf = redisFault({
  name: "redis-misconf",
  aliases: ["misconf"],
  summary: "The server cannot write a snapshot to disk, and refuses writes with -MISCONF",
  lasts: true,
  needsOwnServer: "always",
  harmsQueue: true,
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "cross" },
  async inject(system, fault) {
    const servers = ownServers(system, fault);
    const admins = servers.map(({ admin }) => admin);
    // List the replicas' setting first. `changeConfig` then applies it first and restores it last, so that no replica
    // exits because of a disk error during the fault.
    const restore = await changeConfig(admins, {
      ...replicasIgnoreDiskErrors(servers),
      "stop-writes-on-bgsave-error": "yes",
      save: "3600 1",
    });
    const blocked = await Promise.all(servers.map(blockSnapshots));
    await Promise.all(admins.map(untilSnapshotFails));
    return {
      async heal() {
        for (const { unblock } of blocked) unblock();
        // Restoring the configuration removes the `save` schedule. Redis then accepts writes again, even though
        // its last snapshot failed.
        await restore();
      },
    };
  },
  inVirtualTime: refuseWrites(MISCONF),
});

/**
 * Makes snapshots fail, by creating a directory at the RDB file's path, onto which Redis cannot rename its temporary
 * file. Deleting the data directory instead could not be undone for a running server.
 */
async function blockSnapshots({ admin, folder }: RedisServer): Promise<{ unblock(): void }> {
  const snapshot = join(folder, await readDirective(admin, "dbfilename"));
  const kept = `${snapshot}.kept`;
  if (existsSync(snapshot)) renameSync(snapshot, kept);
  mkdirSync(join(snapshot, "in-the-way"), { recursive: true });
  return {
    unblock() {
      rmSync(snapshot, { recursive: true, force: true });
      if (existsSync(kept)) renameSync(kept, snapshot);
    },
  };
}

const SNAPSHOT_LIMIT_MS = 10_000;

async function untilSnapshotFails(admin: Redis): Promise<void> {
  const deadline = performance.now() + SNAPSHOT_LIMIT_MS;
  while (performance.now() < deadline) {
    await admin.bgsave().catch(() => {});
    await sleep(50);
    const info = await admin.info("persistence");
    if (info.includes("rdb_last_bgsave_status:err")) return;
  }
  throw new Error(`no snapshot failed within ${SNAPSHOT_LIMIT_MS} ms`);
}

/** Fills the disk. The server cannot write its append-only file, and refuses writes with -MISCONF. */
const redisDiskFull = redisFault({
  name: "redis-disk-full",
  aliases: ["disk-full"],
  topologies: WITHOUT_CLUSTER,
  summary: "The server's disk is full: it cannot write its append-only file, and refuses writes with -MISCONF",
  lasts: true,
  needsOwnServer: "always",
  harmsQueue: true,
  needs: "small-disk",
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "cross" },
  async inject(system, fault) {
    const servers = ownServers(system, fault);
    await Promise.all(servers.map(startPersistence));
    const admins = servers.map(({ admin }) => admin);
    const restore = await changeConfig(admins, replicasIgnoreDiskErrors(servers));
    // One filler file is enough, because a run's servers share a disk. Servers without an append-only file are
    // unaffected.
    const filler = join(servers[0]?.folder ?? "", "..", `filler-${fault.id}`);
    fillDisk(filler);
    await Promise.all(servers.map((server) => whileWritable(server.admin, () => untilWrites(server, "refused"))));
    return {
      async heal() {
        rmSync(filler, { force: true });
        await Promise.all(servers.map((server) => whileWritable(server.admin, () => untilWrites(server, "accepted"))));
        const atNs = nowNs();
        await restore();
        await Promise.all(servers.map(stopPersistence));
        return atNs;
      },
    };
  },
  inVirtualTime: refuseWrites(MISCONF),
});

function fillDisk(path: string): void {
  const file = openSync(path, "w");
  const block = Buffer.alloc(4_096);
  try {
    // Write until the disk is full, which ENOSPC signals.
    for (;;) writeSync(file, block);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
  } finally {
    closeSync(file);
  }
}

const PROBE = "holdfast:disk-full";
const WRITES_LIMIT_MS = 20_000;

/**
 * Repeats a probe write until the server accepts or refuses it, as wanted. On a full disk, a few writes may still fit
 * into the file's last block.
 */
async function untilWrites({ name, admin }: RedisServer, wanted: "accepted" | "refused"): Promise<void> {
  const deadline = performance.now() + WRITES_LIMIT_MS;
  let last = "";
  while (performance.now() < deadline) {
    last = await admin.set(PROBE, "x".repeat(4_096), "PX", 1_000).catch(messageOf);
    if (wanted === "accepted" ? last === "OK" : last.startsWith("MISCONF")) return;
    await sleep(wanted === "accepted" ? 20 : 1);
  }
  throw new Error(`${name} still replies ${last} to a test write after ${WRITES_LIMIT_MS / 1000} s`);
}

/** The discard port (RFC 863), on which nothing listens. A replica of it never gets any data. */
const NO_PRIMARY = ["127.0.0.1", "9"] as const;

/** Makes the server a replica of a primary that does not exist. A client that missed a failover sees the same. */
const redisReadOnly = redisFault({
  name: "redis-read-only",
  aliases: ["read-only"],
  topologies: WITHOUT_CLUSTER,
  summary: "The server becomes a replica: it answers reads and refuses writes with -READONLY",
  lasts: true,
  needsOwnServer: "unless allowed",
  harmsQueue: true,
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "dots" },
  async inject(system, fault) {
    const targets = adminsOf(system, fault);
    const roles = await Promise.all(targets.map((admin) => admin.role()));
    // Skip replicas: they already refuse writes, and healing the fault would promote them.
    const admins = targets.filter((_, index) => roles[index]![0] === "master");
    await Promise.all(admins.map((admin) => admin.replicaof(...NO_PRIMARY)));
    return { heal: () => Promise.all(admins.map((admin) => admin.call("REPLICAOF", "NO", "ONE"))) };
  },
  inVirtualTime: refuseWrites(READ_ONLY),
  inServedModel: "same as real",
});

/**
 * Lowers Redis's `maxclients` below the current number of clients. Open connections stay open, and new ones get an
 * error.
 */
const redisMaxclients = redisFault({
  name: "redis-maxclients",
  aliases: ["maxclients"],
  summary: "The server reaches its connection limit: new connections get an error",
  parameters: {
    clients: {
      type: "integer",
      summary: "Maximum number of connections; existing connections stay open",
      default: "1",
      min: 1,
    },
  },
  lasts: true,
  needsOwnServer: "unless allowed",
  needsCommand: CONFIG,
  effects: () => ({ server: "out of service" }),
  style: { colour: "redis", pattern: "dots" },
  async inject(system, fault) {
    const maxclients = String(fault.parameters.clients);
    const restore = await changeConfig(adminsOf(system, fault), { maxclients });
    return { heal: restore };
  },
  inVirtualTime: (server) => server.refuseClients(),
  inServedModel: "same as real",
});

export const refusalFaults = [redisOom, redisDiskFull, redisMisconf, redisReadOnly, redisMaxclients];
