import { nowNs } from "../fault.ts";
import { adminsOf, CONFIG, changeConfig, redisFault, whileWritable } from "./servers.ts";

// Faults by which a running server loses keys or scripts.

/**
 * FLUSHALL, as when somebody mistakes this server for another one. A primary passes the command on to its replicas. On a
 * replica the fault deletes the keys of that replica only, which then differs from its primary.
 */
export const redisFlush = redisFault({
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
});

/** SCRIPT FLUSH. EVALSHA answers NOSCRIPT until the client sends the script's text again, as after a restart. */
export const redisScriptFlush = redisFault({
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
});

/** Leaves the server too little memory. With a `volatile-*` policy it evicts keys that have a TTL, as locks do. */
export const redisEviction = redisFault({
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
    // The policy is set first. Under the old policy the memory limit could make the server refuse writes.
    const restore = await changeConfig(admins, { "maxmemory-policy": policy, maxmemory: "1" });
    // The server evicts keys when a write arrives. It refuses this write if there is nothing to evict, which does no harm.
    await Promise.all(admins.map((admin) => admin.set("holdfast:eviction", "1", "PX", 1).catch(() => {})));
    return { injectedAtNs, heal: restore };
  },
});
