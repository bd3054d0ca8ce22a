// @module-tag gate
// @module-tag build

import { once } from "node:events";
import { connect } from "node:net";
import { afterAll, afterEach, beforeAll, describe, expect } from "vitest";
import { withSides } from "../../../harness/contracts/fault.ts";
import { sourceAddress } from "../../../harness/faults/proxy/sources.ts";
import { test as it } from "../../needs-redis.ts";
import { isPending, type ProxiedRedis, startProxiedRedis, until } from "../../support/proxy/proxied-redis.ts";

let redis: ProxiedRedis;
beforeAll(async () => {
  redis = await startProxiedRedis({ nodes: 2 });
});
afterAll(() => redis.close());
const set = new Set<string>();
async function inject(name: string, targets: string[], parameters: Record<string, string | number>, id = "f1") {
  set.add(id);
  return redis.proxy.setFault(id, withSides({ name, targets, parameters }));
}
async function heal(id = "f1") {
  set.delete(id);
  return redis.proxy.clearFault(id);
}
afterEach(async () => {
  for (const id of set) await heal(id);
});

/**
 * Times `work`. The clock starts before anything is sent, so that the result is never shorter than an injected delay.
 */
async function timed<Value>(work: () => Promise<Value>): Promise<{ value: Value; ms: number }> {
  const start = performance.now();
  const value = await work();
  return { value, ms: performance.now() - start };
}

describe("the Redis proxy without faults", () => {
  it("passes RESP2, RESP3, inline commands, pipelines, transactions, pub/sub and MONITOR unchanged", async () => {
    const raw = await redis.raw("client:1");
    raw.send("PING\r\n*2\r\n$4\r\nECHO\r\n$2\r\nhi\r\nMULTI\r\nINCR n\r\nEXEC\r\nHELLO 3\r\n");
    await raw.until((text) => text.includes("proto"));
    expect(raw.text).toMatch(/^\+PONG\r\n\$2\r\nhi\r\n\+OK\r\n\+QUEUED\r\n\*1\r\n:1\r\n%7\r\n/);
    raw.send("SUBSCRIBE c\r\n");
    await raw.until((text) => text.includes(">3\r\n$9\r\nsubscribe"));
    await redis.client("client:2").publish("c", "m");
    await raw.until((text) => text.includes(">3\r\n$7\r\nmessage"));
    const monitor = await redis.raw("client:1");
    monitor.send("MONITOR\r\n");
    await monitor.until((text) => text.startsWith("+OK"));
    await redis.client("client:2").get("seen");
    await monitor.until((text) => text.includes('"get" "seen"'));
  });

  it("forwards a close from either side, and resets the client if the server is down", async () => {
    const raw = await redis.raw("client:1");
    raw.send("QUIT\r\n");
    expect(await raw.ended()).toBe("end");
    expect(raw.text).toBe("+OK\r\n");
    const half = await redis.raw("client:1");
    half.socket.end("PING\r\n");
    expect(await half.ended()).toBe("end");
    expect(half.text).toBe("+PONG\r\n");
    await redis.proxy.addNode({ name: "nobody", upstream: { host: "127.0.0.1", port: 1 } }).then(async ({ port }) => {
      const socket = connect({ port, host: "127.0.0.1" });
      const [error] = (await once(socket, "error")) as [NodeJS.ErrnoException];
      expect(error.code).toBe("ECONNRESET");
      await redis.proxy.removeNode("nobody");
    });
  });
});

describe("the proxy's latency fault", () => {
  it("delays only the targeted client's replies, and releases them when healed", async () => {
    const [late, quick] = [redis.client("client:1"), redis.client("client:2")];
    await Promise.all([late.ping(), quick.ping()]);
    const { atNs } = await inject("latency", ["client:1"], { base: 400 });
    const order: string[] = [];
    const lateReply = timed(() => late.ping()).then((result) => {
      order.push("late");
      return result;
    });
    await quick.ping();
    order.push("quick");
    expect((await lateReply).ms).toBeGreaterThanOrEqual(400);
    expect(order).toEqual(["quick", "late"]);
    await inject("latency", ["client:1"], { base: 60_000 });
    const held = late.ping();
    expect(await isPending(held)).toBe(true);
    const healed = await heal();
    expect(await held).toBe("PONG");
    expect(healed.atNs).toBeGreaterThan(atNs);
  });

  it("can delay requests before they reach Redis", async () => {
    const client = redis.client("client:1");
    await client.del("a");
    await inject("latency", ["client:1-node:1"], { base: 60_000, direction: "requests" });
    const reply = client.set("a", "1");
    expect(await isPending(reply)).toBe(true);
    expect(await redis.direct().get("a")).toBeNull();
    await heal();
    await reply;
    expect(await redis.direct().get("a")).toBe("1");
  });

  it("keeps replies in order despite random delays", async () => {
    const client = redis.client("client:1");
    await client.ping();
    await redis.proxy.stats({ reset: true });
    await inject("jitter", [], { base: 0.2, p99: 20 });
    const sent = Array.from({ length: 300 }, (_, index) => String(index));
    const received = await Promise.all(
      sent.map(async (text) => {
        await new Promise((resolve) => setTimeout(resolve, Number(text)));
        return client.echo(text);
      }),
    );
    expect(received).toEqual(sent);
    const { delayErrors } = await redis.proxy.stats();
    // The exact count depends on how the machine splits the replies into chunks.
    expect(delayErrors.count).toBeGreaterThan(0);
  });

  it("affects no connection when its toxicity is 0", async () => {
    await redis.proxy.stats({ reset: true });
    await inject("latency", [], { base: 60_000, toxicity: 0 });
    expect(await redis.client("client:1").ping()).toBe("PONG");
    const stats = await redis.proxy.stats();
    expect(stats.faults).toEqual([{ id: "f1", connections: 0, commands: 0 }]);
    expect(stats.delayErrors.count).toBe(0);
  });
});

describe("the proxy's bandwidth fault", () => {
  it("slows a large reply to the configured rate", async () => {
    const client = redis.client("client:1");
    await client.set("large", Buffer.alloc(100_000));
    await inject("bandwidth", ["client:1"], { rate: 200_000 });
    const { value, ms } = await timed(() => client.getBuffer("large"));
    expect(value?.length).toBe(100_000);
    expect(ms).toBeGreaterThanOrEqual(500);
  });
});

describe("the proxy's slicer fault", () => {
  it("cuts the stream into small pieces", async () => {
    const raw = await redis.raw("client:1");
    await inject("slicer", ["client:1"], { size: 10, variation: 4, delay: 40 });
    const start = performance.now();
    raw.send(`*2\r\n$4\r\nECHO\r\n$100\r\n${"e".repeat(100)}\r\n`);
    await raw.until((text) => text.length === 108);
    // The reply has at least 8 slices of up to 14 bytes. Reads may merge them, but the 7 delays still apply.
    expect(performance.now() - start).toBeGreaterThanOrEqual(7 * 40);
    expect(raw.text).toBe(`$100\r\n${"e".repeat(100)}\r\n`);
  });
});

describe("the proxy's partition fault", () => {
  it("blocks individual client-node links, and delivers the buffered bytes when healed", async () => {
    const [a1, a2] = [redis.client("client:1", { node: 1 }), redis.client("client:1", { node: 2 })];
    const [b1, b2] = [redis.client("client:2", { node: 1 }), redis.client("client:2", { node: 2 })];
    await Promise.all([a1, a2, b1, b2].map((client) => client.ping()));
    await inject("partition", [], { a: "client:1+client:9", b: "node:1" }, "f1");
    await inject("partition", ["client:2-node:2"], {}, "f2");
    const cut = [a1.set("k1", "a"), b2.set("k2", "b")];
    expect(await a2.ping()).toBe("PONG");
    expect(await b1.ping()).toBe("PONG");
    for (const reply of cut) expect(await isPending(reply)).toBe(true);
    expect(await redis.direct(1).get("k1")).toBeNull();
    await heal("f1");
    expect(await cut[0]).toBe("OK");
    expect(await isPending(cut[1] as Promise<unknown>)).toBe(true);
    await heal("f2");
    expect(await cut[1]).toBe("OK");
  });

  it("can block only replies, while requests still reach Redis", async () => {
    const client = redis.client("client:1");
    await client.ping();
    await inject("partition", [], { a: "client:1", b: "node:1", way: "b-to-a" });
    const reply = client.set("one-way", "1");
    await until(async () => (await redis.direct().get("one-way")) === "1");
    expect(await isPending(reply)).toBe(true);
    await heal();
    expect(await reply).toBe("OK");
  });

  it("delivers a client's buffered bytes after healing, even if the client has closed", async () => {
    const raw = await redis.raw("client:1");
    raw.send("PING\r\n");
    await raw.until((text) => text === "+PONG\r\n");
    await inject("partition", ["client:1-node:1"], {});
    raw.send("SET late 1\r\n");
    raw.socket.end();
    await new Promise((resolve) => setTimeout(resolve, 100));
    expect(await redis.direct().get("late")).toBeNull();
    await heal();
    await until(async () => (await redis.direct().get("late")) === "1");
  });

  it("also blocks new connections until it is healed", async () => {
    await inject("partition", ["client:1"], {});
    const client = redis.client("client:1");
    const reply = client.ping();
    expect(await isPending(reply)).toBe(true);
    await heal();
    expect(await reply).toBe("PONG");
  });
});

describe("the proxy's black-hole fault", () => {
  it("drops all traffic, and on healing resets only the connections that lost bytes", async () => {
    const [talking, idle] = [await redis.raw("client:1"), await redis.raw("client:1")];
    for (const raw of [talking, idle]) {
      raw.send("PING\r\n");
      await raw.until((text) => text === "+PONG\r\n");
    }
    await inject("black-hole", ["node:1"], {});
    talking.send("SET swallowed 1\r\n");
    const late = await redis.raw("client:2");
    late.send("PING\r\n");
    await new Promise((resolve) => setTimeout(resolve, 150));
    expect(talking.ending).toBeUndefined();
    await heal();
    expect(await talking.ended()).toBe("ECONNRESET");
    expect(await late.ended()).toBe("ECONNRESET");
    expect(talking.text).toBe("+PONG\r\n");
    idle.send("GET swallowed\r\n");
    await idle.until((text) => text === "+PONG\r\n$-1\r\n");
  });
});

describe("the proxy's reset fault", () => {
  it("resets the target's existing and new connections immediately", async () => {
    const raw = await redis.raw("client:1");
    const other = await redis.raw("client:2");
    await inject("reset", ["client:1"], {});
    expect(await raw.ended()).toBe("ECONNRESET");
    const fresh = connect({
      port: redis.proxiedPorts[0] as number,
      host: "127.0.0.1",
      localAddress: sourceAddress("client:1"),
    });
    const [error] = (await once(fresh, "error")) as [NodeJS.ErrnoException];
    expect(error.code).toBe("ECONNRESET");
    await heal();
    other.send("PING\r\n");
    await other.until((text) => text === "+PONG\r\n");
  });

  it("can reset a connection after a given number of reply bytes", async () => {
    const raw = await redis.raw("client:1");
    await inject("reset", ["client:1"], { bytes: 10 });
    raw.send("PING\r\nPING\r\nPING\r\n");
    // Node may report a reset that immediately follows data as a normal end.
    expect(["ECONNRESET", "end"]).toContain(await raw.ended());
    expect("+PONG\r\n+PO").toContain(raw.text);
  });

  it("can reset a connection after a delay, unless it is healed first", async () => {
    const raw = await redis.raw("client:1");
    await inject("reset", ["client:1"], { after: 60_000 });
    raw.send("PING\r\n");
    await raw.until((text) => text === "+PONG\r\n");
    await heal();
    await inject("reset", ["client:1"], { after: 20 });
    expect(await raw.ended()).toBe("ECONNRESET");
  });
});

describe("the proxy's refuse fault", () => {
  it("refuses new connections to the node and closes existing ones", async () => {
    const raw = await redis.raw("client:1");
    // Wait until the proxy has accepted the connection. Otherwise it would be refused instead of closed.
    raw.send("PING\r\n");
    await raw.until((text) => text === "+PONG\r\n");
    await inject("refuse", ["node:1"], {});
    expect(await raw.ended()).toBe("end");
    const socket = connect({ port: redis.proxiedPorts[0] as number, host: "127.0.0.1" });
    const [error] = (await once(socket, "error")) as [NodeJS.ErrnoException];
    expect(error.code).toBe("ECONNREFUSED");
    expect(await redis.client("client:1", { node: 2 }).ping()).toBe("PONG");
    await heal();
    expect(await redis.client("client:1").ping()).toBe("PONG");
  });

  it("refuses one client and serves the others", async () => {
    await inject("refuse", ["client:1-node:1"], {});
    const turned = connect({
      port: redis.proxiedPorts[0] as number,
      host: "127.0.0.1",
      localAddress: sourceAddress("client:1"),
    });
    const [error] = (await once(turned, "error")) as [NodeJS.ErrnoException];
    expect(error.code).toBe("ECONNRESET");
    expect(await redis.client("client:2").ping()).toBe("PONG");
  });
});

describe("the proxy's slow-close fault", () => {
  it("delays the closing of a connection", async () => {
    const raw = await redis.raw("client:1");
    await inject("slow-close", ["client:1"], { delay: 300, direction: "replies" });
    const start = performance.now();
    raw.send("QUIT\r\n");
    await raw.until((text) => text === "+OK\r\n");
    expect(raw.ending).toBeUndefined();
    await raw.ended();
    expect(performance.now() - start).toBeGreaterThanOrEqual(300);
  });
});

describe("the proxy's limit-data fault", () => {
  it("closes the connection after exactly the given number of bytes, even mid-reply", async () => {
    const raw = await redis.raw("client:1");
    await inject("limit-data", ["client:1"], { bytes: 10 });
    raw.send("PING\r\nPING\r\nPING\r\n");
    expect(await raw.ended()).toBe("end");
    expect(raw.text).toBe("+PONG\r\n+PO");
  });
});
