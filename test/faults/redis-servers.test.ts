// @module-tag gate
// @module-tag build

import { Redis } from "ioredis";
import { describe, expect } from "vitest";
import { test } from "../needs-redis.ts";
import { client, connect, fate, hold, inject, place, reader, redis, single } from "../support/faulted-redis.ts";

describe("Redis server faults, as a client sees them", () => {
  test.each([
    ["redis-pause", {}, "no answer", "no answer"],
    ["redis-client-pause", { mode: "write" }, "no answer", "token"],
    ["redis-oom", {}, /^OOM/, "token"],
    ["redis-misconf", {}, /^MISCONF/, "token"],
    ["redis-read-only", {}, /^READONLY/, "token"],
    ["redis-busy", {}, /^BUSY/, /^BUSY/],
  ] as const)(
    "during %s with %o, a write gets %s and a read gets %s, until it is healed",
    async (name, parameters, write, read) => {
      await hold();
      const injection = await inject(name, parameters);
      expect(await fate(client.set("other", "1"))).toMatch(write);
      // Read on a separate connection, because a read would queue behind the blocked write.
      expect(await fate(reader.get("lock:a"))).toMatch(read);
      await injection.heal();
      expect(await fate(client.set("after", "1"), 10_000)).toBe("OK");
      expect(await fate(client.get("lock:a"), 10_000)).toBe("token");
    },
  );

  test("redis-client-pause with mode=all blocks reads until it is healed", async () => {
    const injection = await inject("redis-client-pause", { mode: "all" });
    expect(await fate(client.get("lock:a"), 100)).toBe("no answer");
    await injection.heal();
    expect(await fate(client.get("lock:a"), 10_000)).toBe("null");
  });

  test("redis-kill stops all replies, and the server comes back without its keys", async () => {
    await hold();
    const injection = await inject("redis-kill");
    expect(await fate(client.get("lock:a"))).toBe("no answer");
    await injection.heal();
    expect(await client.set("lock:a", "second", "PX", 10_000, "NX")).toBe("OK");
  });

  test.each(["redis-kill", "redis-restart"])("%s with emptied=no keeps existing keys", async (name) => {
    await hold();
    const injection = await inject(name, { emptied: "no" });
    await injection.heal();
    expect(await client.get("lock:a")).toBe("token");
  });

  test("redis-power-loss loses the latest acknowledged writes, but keeps older ones", async () => {
    await hold();
    let acknowledged = 0;
    let isOver = false;
    const writing = (async () => {
      const writer = new Redis({ ...place(single), maxRetriesPerRequest: 0, retryStrategy: () => null });
      writer.on("error", () => {});
      for (let count = 1; !isOver; count++) {
        if ((await writer.set(`late:${count}`, "1").catch(() => "lost")) !== "OK") break;
        acknowledged = count;
      }
      writer.disconnect();
    })();
    const injection = await inject("redis-power-loss", { loses: 200 });
    isOver = true;
    await writing;
    await injection.heal();
    expect(acknowledged).toBeGreaterThan(0);
    expect(await client.get("lock:a")).toBe("token");
    expect(await client.exists(`late:${acknowledged}`)).toBe(0);
  });

  test("redis-loading answers LOADING, and leaves the keys unchanged once healed", async ({ skip }) => {
    skip(redis.version.startsWith("6."), "before Redis 7.0 a server answers nobody while it loads");
    await hold();
    const injection = await inject("redis-loading", {}, 400);
    const impatient = new Redis({ ...place(single), enableReadyCheck: false });
    impatient.on("error", () => {});
    expect(await fate(impatient.get("lock:a"), 2_000)).toMatch(/^LOADING/);
    await injection.heal();
    expect(await impatient.get("lock:a")).toBe("token");
    expect(await impatient.keys("*")).toEqual(["lock:a"]);
    impatient.disconnect();
  });

  test("redis-restart(emptied=yes) and redis-flush let a second client acquire a held lock", async () => {
    for (const name of ["redis-restart", "redis-flush"]) {
      await hold();
      await inject(name, name === "redis-restart" ? { emptied: "yes" } : {});
      expect(await client.set("lock:a", "second", "PX", 10_000, "NX")).toBe("OK");
      await single.reset();
    }
  });

  test("redis-eviction evicts a lock key, but not a key without a TTL", async () => {
    await hold();
    await client.set("document", "kept");
    const injection = await inject("redis-eviction");
    expect(await client.get("lock:a")).toBeNull();
    expect(await client.get("document")).toBe("kept");
    await injection.heal();
    expect(await hold()).toBe("OK");
  });

  test("redis-clock expires a key when stepped forward, and extends its TTL when stepped back", async () => {
    await hold();
    await inject("redis-clock", { step: -30_000 });
    expect(await client.pttl("lock:a")).toBeGreaterThan(30_000);
    await inject("redis-clock", { step: 45_000 });
    expect(await client.get("lock:a")).toBeNull();
  });

  test("redis-script-flush: EVALSHA is answered with NOSCRIPT", async () => {
    const sha = String(await client.script("LOAD", "return 1"));
    expect(await client.evalsha(sha, 0)).toBe(1);
    await inject("redis-script-flush");
    await expect(client.evalsha(sha, 0)).rejects.toThrow(/NOSCRIPT/);
  });

  test("redis-maxclients rejects new connections, but keeps existing ones", async () => {
    const injection = await inject("redis-maxclients", { clients: 1 });
    const late = new Redis({
      port: single.nodes[0]!.direct.port,
      host: "127.0.0.1",
      retryStrategy: () => null,
      maxRetriesPerRequest: 0,
    });
    late.on("error", () => {});
    await expect(late.ping()).rejects.toThrow();
    expect(await client.ping()).toBe("PONG");
    await injection.heal();
    const next = connect(single.nodes[0]!.direct);
    expect(await next.ping()).toBe("PONG");
    next.disconnect();
  });

  test("redis-sleep and redis-slow delay commands, which are all eventually answered", async () => {
    const asleep = await inject("redis-sleep", {}, 400);
    const waiting = client.ping();
    expect(await fate(waiting, 100)).toBe("no answer");
    await asleep.heal();
    expect(await waiting).toBe("PONG");

    const slow = await inject("redis-slow", { takes: 300, every: 1 });
    await new Promise((resolve) => setTimeout(resolve, 20));
    const behind = client.ping();
    expect(await fate(behind, 50)).toBe("no answer");
    expect(await behind).toBe("PONG");
    await slow.heal();
  });
});
