import { OUT_OF_MEMORY } from "../../redis/error-replies.ts";
import { nowNs } from "../fault.ts";
import { adminsOf, CONFIG, changeConfig, redisFault, whileWritable } from "./servers.ts";

// Faults by which a running server loses keys or scripts.

/**
 * Runs FLUSHALL, as an operator might on the wrong server. A primary replicates the command. On a replica, the fault
 * deletes only that replica's keys, so that it diverges from its primary.
 */
const redisFlush = redisFault({
  name: "redis-flush",
  aliases: ["flush"],
  summary: "FLUSHALL: every key is deleted, locks included",
  lasts: false,
  needsOwnServer: "unless allowed",
  harmsQueue: true,
  effects: () => ({ takesKeys: "flush" }),
  style: { colour: "redis", pattern: "solid" },
  async inject(system, fault) {
    await Promise.all(adminsOf(system, fault).map((admin) => whileWritable(admin, () => admin.flushall())));
    return {};
  },
  inVirtualTime(server) {
    server.flush();
  },
  inServedModel: "same as real",
});

/** SCRIPT FLUSH. EVALSHA answers NOSCRIPT until the client sends the script's text again, as after a restart. */
const redisScriptFlush = redisFault({
  name: "redis-script-flush",
  aliases: ["script-flush"],
  summary: "SCRIPT FLUSH: the server forgets every script, and EVALSHA answers NOSCRIPT",
  lasts: false,
  needsOwnServer: "unless allowed",
  effects: () => ({ forgetsScripts: true }),
  style: { colour: "redis", pattern: "dots" },
  async inject(system, fault) {
    await Promise.all(adminsOf(system, fault).map((admin) => admin.script("FLUSH")));
    return {};
  },
  inVirtualTime: "same as real",
  inServedModel: "same as real",
});

/**
 * Lowers Redis's memory limit so that it evicts keys. A `volatile-*` policy evicts keys that have a TTL, which includes
 * lock keys.
 */
const redisEviction = redisFault({
  name: "redis-eviction",
  aliases: ["eviction"],
  summary: "The server has too little memory and evicts keys that have a TTL, including locks",
  parameters: {
    policy: {
      type: "enum",
      values: ["volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru", "allkeys-random"],
      default: "volatile-ttl",
      summary: "The server's maxmemory-policy",
    },
  },
  lasts: true,
  needsOwnServer: "unless allowed",
  needsCommand: CONFIG,
  leavesTtlsWritable: true,
  harmsQueue: true,
  effects: () => ({ server: "out of service", takesKeys: "eviction" }),
  style: { colour: "redis", pattern: "cross" },
  async inject(system, fault) {
    const admins = adminsOf(system, fault);
    const policy = String(fault.parameters.policy);
    const injectedAtNs = nowNs();
    // Set the eviction policy before the memory limit. Under the old policy, the limit could make the server refuse
    // writes.
    const restore = await changeConfig(admins, { "maxmemory-policy": policy, maxmemory: "1" });
    // Send a write, which triggers the eviction. Ignore the error that Redis returns if it has nothing to evict.
    await Promise.all(admins.map((admin) => admin.set("holdfast:eviction", "1", "PX", 1).catch(() => {})));
    return { injectedAtNs, heal: restore };
  },
  // Before each write, the server evicts all keys with a TTL. It then still refuses the write for lack of memory.
  inVirtualTime(server) {
    server.evict();
    return server.refuseCommands(({ needsMemory }) => {
      if (!needsMemory) return undefined;
      server.evict();
      return OUT_OF_MEMORY;
    });
  },
});

export const lostKeyFaults = [redisFlush, redisScriptFlush, redisEviction];
