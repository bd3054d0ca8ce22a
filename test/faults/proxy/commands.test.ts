// @module-tag gate
// @module-tag build

import { afterAll, afterEach, beforeAll, describe, expect } from "vitest";
import { test as it } from "../../needs-redis.ts";
import { isPending, type ProxiedRedis, startProxiedRedis, until } from "../../support/proxy/proxied-redis.ts";

let redis: ProxiedRedis;
beforeAll(async () => {
  redis = await startProxiedRedis({ nodes: 1 });
});
afterAll(() => redis.close());
const inForce = new Set<string>();
async function inject(name: string, parameters: Record<string, string | number>, targets: string[] = [], id = "f1") {
  inForce.add(id);
  return redis.proxy.setFault(id, { name, targets, parameters });
}
async function heal(id = "f1") {
  inForce.delete(id);
  return redis.proxy.clearFault(id);
}
afterEach(async () => {
  for (const id of inForce) await heal(id);
  await redis.direct().flushall();
});

const extend =
  "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('pexpire',KEYS[1],ARGV[2]) else return 0 end";
const release = "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end";

describe("the proxy's delay-reply fault", () => {
  it("delays a matching command's reply and later replies, but not earlier ones", async () => {
    const client = redis.client("client:1");
    await client.ping();
    await inject("delay-reply", { command: "SET NX", key: "lock:*", base: 60_000 });
    const before = [client.get("lock:a"), client.set("other", "1", "NX"), client.set("lock:a", "1")];
    const acquire = client.set("lock:b", "1", "PX", 10_000, "NX");
    const behind = client.get("lock:a");
    expect(await Promise.all(before)).toEqual([null, "OK", "OK"]);
    expect(await isPending(acquire)).toBe(true);
    expect(await isPending(behind)).toBe(true);
    await heal();
    expect(await Promise.all([acquire, behind])).toEqual(["OK", "1"]);
    await inject("delay-reply", { command: "SET NX", key: "lock:*", base: 300 });
    const start = performance.now();
    await client.set("lock:c", "1", "PX", 10_000, "NX");
    expect(performance.now() - start).toBeGreaterThanOrEqual(300);
  });
});

describe("the proxy's pause-between fault", () => {
  it("lets Redis apply the command, but withholds the reply until healed", async () => {
    const client = redis.client("client:1");
    await inject("pause-between", { command: "SET" });
    const reply = client.set("a", "1");
    await until(async () => (await redis.direct().get("a")) === "1");
    expect(await isPending(reply)).toBe(true);
    await heal();
    expect(await reply).toBe("OK");
  });
});

describe("the proxy's lose-reply fault", () => {
  it("drops the nth matching reply and all later ones, still forwards requests, and resets the connection when healed", async () => {
    const [raw, spared] = [await redis.raw("client:1"), await redis.raw("client:1")];
    await inject("lose-reply", { command: "INCR", key: "n", nth: 2 });
    raw.send("INCR n\r\nINCR other\r\nINCR n\r\nINCR n\r\nPING\r\n");
    await until(async () => (await redis.direct().get("n")) === "3");
    await raw.until((text) => text === ":1\r\n:1\r\n");
    spared.send("INCR n\r\n");
    await spared.until((text) => text === ":4\r\n");
    expect(raw.ending).toBeUndefined();
    await heal();
    expect(await raw.ended()).toBe("ECONNRESET");
    expect(raw.text).toBe(":1\r\n:1\r\n");
    spared.send("PING\r\n");
    await spared.until((text) => text === ":4\r\n+PONG\r\n");
  });
});

describe("the proxy's lose-request fault", () => {
  it("drops the matching request and all later ones, but delivers earlier replies", async () => {
    const raw = await redis.raw("client:1");
    await inject("lose-request", { command: "INCR" });
    raw.send("SET a 1\r\nGET a\r\nINCR n\r\nSET b 1\r\n");
    await raw.until((text) => text === "+OK\r\n$1\r\n1\r\n");
    expect(await redis.direct().mget("n", "b")).toEqual([null, null]);
    await heal();
    expect(await raw.ended()).toBe("ECONNRESET");
    expect(await redis.direct().mget("a", "n", "b")).toEqual(["1", null, null]);
  });

  it("drops only some requests when given a probability", async () => {
    await inject("lose-request", { command: "INCR", probability: 0.5 });
    const clients = Array.from({ length: 40 }, () => redis.client("client:1"));
    let answered = 0;
    const replies = clients.map((client) =>
      client.incr("n").then(
        () => answered++,
        () => {},
      ),
    );
    const lost = async () => (await redis.proxy.stats()).faults[0]?.commands ?? 0;
    await until(async () => answered + (await lost()) === 40);
    expect(answered).toBeGreaterThan(0);
    expect(answered).toBeLessThan(40);
    expect(Number(await redis.direct().get("n"))).toBe(answered);
    await heal();
    await Promise.all(replies);
  });
});

describe("the proxy's reset-after-apply fault", () => {
  it("resets the connection once the command has been applied", async () => {
    const raw = await redis.raw("client:1");
    await inject("reset-after-apply", { command: "SET", key: "lock:?", nth: 1 });
    raw.send("PING\r\n");
    await raw.until((text) => text === "+PONG\r\n");
    raw.send("SET lock:a token NX PX 10000\r\n");
    expect(await raw.ended()).toBe("ECONNRESET");
    expect(raw.text).toBe("+PONG\r\n");
    expect(await redis.direct().get("lock:a")).toBe("token");
  });

  it("makes a retrying client's SET NX fail on the key that its first attempt set", async () => {
    const client = redis.client("client:1", { maxRetriesPerRequest: null, retryStrategy: () => 10 });
    await client.ping();
    await inject("reset-after-apply", { command: "SET", nth: 1 });
    expect(await client.set("lock:a", "token", "PX", 10_000, "NX")).toBeNull();
    expect(await redis.direct().get("lock:a")).toBe("token");
  });
});

describe("the proxy's error-reply fault", () => {
  it("answers matching commands with an error instead of forwarding them, in pipeline order", async () => {
    const client = redis.client("client:1");
    await inject("error-reply", { command: "SET|DEL", key: "b", error: "OOM" });
    const results = await client.pipeline().set("a", "1").set("b", "1").get("b").del("b").get("a").exec();
    expect(results?.map(([error, value]) => error?.message ?? value)).toEqual([
      "OK",
      "OOM command not allowed when used memory > 'maxmemory'.",
      null,
      "OOM command not allowed when used memory > 'maxmemory'.",
      "1",
    ]);
    expect(await redis.direct().get("b")).toBeNull();
  });

  it("sends its error only after the reply to an earlier blocking command", async () => {
    const raw = await redis.raw("client:1");
    await inject("error-reply", { command: "GET", error: "TRYAGAIN later" });
    raw.send("BLPOP list 0\r\nGET a\r\nPING\r\n");
    await until(async () => /cmd=blpop/.test((await redis.direct().client("LIST")) as string));
    expect(raw.text).toBe("");
    await redis.direct().rpush("list", "x");
    await raw.until((text) => text.endsWith("+PONG\r\n"));
    expect(raw.text).toBe("*2\r\n$4\r\nlist\r\n$1\r\nx\r\n-TRYAGAIN later\r\n+PONG\r\n");
  });

  it("aborts the transaction that contains the matching command", async () => {
    const client = redis.client("client:1");
    await inject("error-reply", { command: "SET", key: "b", error: "READONLY" });
    await expect(client.multi().set("a", "1").set("b", "1").exec()).rejects.toThrow(/EXECABORT/);
    expect(await redis.direct().get("a")).toBeNull();
    expect(await client.multi().set("a", "1").get("a").exec()).toEqual([
      [null, "OK"],
      [null, "1"],
    ]);
  });

  it("discards the transaction when it matches EXEC", async () => {
    const client = redis.client("client:1");
    await inject("error-reply", { command: "EXEC", error: "READONLY" });
    await expect(client.multi().set("a", "1").exec()).rejects.toThrow(/READONLY/);
    expect(await client.get("a")).toBeNull();
  });

  it("sends no error while CLIENT REPLY is off", async () => {
    const raw = await redis.raw("client:1");
    await inject("error-reply", { command: "SET" });
    raw.send("CLIENT REPLY OFF\r\nSET a 1\r\nINCR n\r\nCLIENT REPLY ON\r\nSET a 1\r\nPING\r\n");
    await raw.until((text) => text.endsWith("+PONG\r\n"));
    expect(raw.text).toBe("+OK\r\n-READONLY You can't write against a read only replica.\r\n+PONG\r\n");
    expect(await redis.direct().mget("a", "n")).toEqual([null, "1"]);
  });
});

describe("the proxy's duplicate fault", () => {
  it("sends a command twice and drops the second reply", async () => {
    const client = redis.client("client:1");
    await inject("duplicate", { command: "INCR" });
    const results = await client.pipeline().incr("n").echo("x").incr("n").get("n").exec();
    expect(results?.map(([, value]) => value)).toEqual([1, "x", 3, "4"]);
  });

  it("drops the second reply even after healing, and never duplicates transaction or connection commands", async () => {
    const client = redis.client("client:1");
    await inject("duplicate", {});
    const transaction = await client.multi().incr("m").incr("m").exec();
    expect(transaction).toEqual([
      [null, 1],
      [null, 2],
    ]);
    const raw = await redis.raw("client:1");
    raw.send("BLPOP list 0\r\nPING\r\n");
    await until(async () => /cmd=blpop/.test((await redis.direct().client("LIST")) as string));
    await heal();
    await redis.direct().rpush("list", "x", "y");
    await raw.until((text) => text.endsWith("+PONG\r\n"));
    expect(raw.text).toBe("*2\r\n$4\r\nlist\r\n$1\r\nx\r\n+PONG\r\n");
    expect(await redis.direct().llen("list")).toBe(0);
  });
});

describe("the proxy's matching of Lua scripts", () => {
  it("distinguishes a lock renewal from a release by the script's text, for both EVAL and EVALSHA", async () => {
    const client = redis.client("client:1");
    client.defineCommand("extendLock", { numberOfKeys: 1, lua: extend });
    client.defineCommand("releaseLock", { numberOfKeys: 1, lua: release });
    const commands = client as unknown as Record<"extendLock" | "releaseLock", (...words: string[]) => Promise<number>>;
    await client.set("lock:a", "t");
    expect(await commands.extendLock("lock:a", "t", "5000")).toBe(1);
    await inject("error-reply", { command: "EVAL", script: "PEXPIRE", key: "lock:*", error: "READONLY" });
    await expect(commands.extendLock("lock:a", "t", "5000")).rejects.toThrow(/READONLY/);
    await expect(client.eval(extend, 1, "lock:a", "t", "5000")).rejects.toThrow(/READONLY/);
    expect(await client.eval(extend, 1, "other", "t", "5000")).toBe(0);
    expect(await commands.releaseLock("lock:a", "t")).toBe(1);
  });
});

describe("proxy faults inside MULTI", () => {
  it("a fault on the reply to a command applies to the reply of its EXEC", async () => {
    const raw = await redis.raw("client:1");
    await inject("reset-after-apply", { command: "SET", key: "a" });
    raw.send("MULTI\r\nSET a 1\r\n");
    await raw.until((text) => text === "+OK\r\n+QUEUED\r\n");
    raw.send("EXEC\r\n");
    expect(await raw.ended()).toBe("ECONNRESET");
    expect(await redis.direct().get("a")).toBe("1");
  });
});

describe("a watch for a Redis command, set with the proxy's onCommand()", () => {
  it("fires even if an error-reply fault answers the command, without delaying that error", async () => {
    const client = redis.client("client:1");
    await inject("error-reply", { command: "SET", nth: 1 });
    let applied = 0;
    const watch = { command: "SET", nth: 1, targets: [], holdsReplies: true };
    const end = await redis.proxy.onCommand("w5", watch, () => applied++);
    await expect(client.set("a", "1")).rejects.toThrow("READONLY");
    await until(async () => applied === 1);
    await end();
    expect(await client.set("a", "2")).toBe("OK");
  });

  it("fires once Redis has applied the command, and withholds that connection's matching replies until the watch is removed", async () => {
    const [client, other] = [redis.client("client:1"), redis.client("client:2")];
    await Promise.all([client.ping(), other.ping()]);
    let applied = 0;
    const end = await redis.proxy.onCommand(
      "w3",
      { command: "SET NX", key: "lock:*", nth: 2, targets: [], holdsReplies: true },
      () => applied++,
    );
    expect(await client.set("lock:a", "1", "NX")).toBe("OK");
    const held = [client.set("lock:b", "1", "NX"), client.set("lock:c", "1", "NX")];
    await until(() => applied > 0);
    expect(await redis.direct().get("lock:b")).toBe("1");
    await until(async () => (await redis.direct().get("lock:c")) === "1");
    expect(await isPending(Promise.race(held))).toBe(true);
    expect(await other.set("lock:d", "1", "NX")).toBe("OK");
    const later = redis.client("client:1");
    expect(await later.set("lock:e", "1", "NX")).toBe("OK");
    await end();
    expect(await Promise.all(held)).toEqual(["OK", "OK"]);
    expect(applied).toBe(1);
  });

  it("distinguishes a lock renewal from an acquire and a release", async () => {
    const client = redis.client("client:1");
    const token = "0c1b4c1e-2f56";
    let renewals = 0;
    const end = await redis.proxy.onCommand("w4", { extension: true, nth: 1, targets: [], holdsReplies: false }, () => {
      renewals++;
    });
    await client.set("lock:a", token, "PX", 10_000, "NX");
    await client.eval(release, 1, "lock:a", token);
    await client.set("lock:a", token, "PX", 10_000, "NX");
    expect(renewals).toBe(0);
    await client.eval(extend, 1, "lock:a", token, 10_000);
    await until(() => renewals === 1);
    await end();
  });

  it("does not fire until the command reaches Redis", async () => {
    const client = redis.client("client:1");
    await client.ping();
    let applied = 0;
    const watch = { command: "SET", nth: 1, targets: [], holdsReplies: false };
    const end = await redis.proxy.onCommand("w2", watch, () => applied++);
    await inject("partition", {}, ["client:1"]);
    const reply = client.set("a", "1");
    expect(await isPending(reply)).toBe(true);
    expect(applied).toBe(0);
    await heal();
    await reply;
    await until(() => applied === 1);
    await end();
  });
});

describe("the proxy's control interface", () => {
  it("rejects unknown faults and duplicate nodes, and keeps working", async () => {
    await expect(redis.proxy.clearFault("nothing")).rejects.toThrow(/No fault nothing/);
    await expect(redis.proxy.setFault("f", { name: "latencyy", targets: [], parameters: {} })).rejects.toThrow(
      /latencyy/,
    );
    await expect(redis.proxy.addNode({ name: "node:1", upstream: { host: "127.0.0.1", port: 1 } })).rejects.toThrow(
      /already has a node named node:1/,
    );
    expect(await redis.client("client:1").ping()).toBe("PONG");
  });
});

describe("the proxy's delay-request fault", () => {
  it("holds a matching command and later ones until the delay passes or the fault is healed", async () => {
    const [client, other] = [redis.client("client:1"), redis.client("client:2")];
    await client.set("lock:a", "mine");
    await inject("delay-request", { command: "DEL", key: "lock:*" });
    const [deleted, behind] = [client.del("lock:a"), client.get("lock:a")];
    expect(await isPending(deleted)).toBe(true);
    expect(await other.get("lock:a")).toBe("mine");
    await other.set("lock:a", "another's");
    await heal();
    expect(await deleted).toBe(1);
    expect(await behind).toBeNull();
    await inject("delay-request", { command: "DEL", delay: 200 });
    const start = performance.now();
    await client.del("lock:b");
    expect(performance.now() - start).toBeGreaterThanOrEqual(200);
    await heal();
  });
});
