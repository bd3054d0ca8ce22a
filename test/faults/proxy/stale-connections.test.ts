// @module-tag build

import { afterAll, beforeAll, describe, expect } from "vitest";
import { freePort } from "../../../harness/core/ports.ts";
import { test as it } from "../../needs-redis.ts";
import { isPending, type ProxiedRedis, startProxiedRedis, until } from "../../support/proxy/proxied-redis.ts";

let redis: ProxiedRedis;
beforeAll(async () => {
  redis = await startProxiedRedis();
});
afterAll(() => redis.close());
const inject = (name, parameters = {}) => redis.proxy.setFault("f1", { name, targets: [], parameters });
const blockedClients = async () => Number(/blocked_clients:(\d+)/.exec(await redis.direct().info("clients"))[1]);

describe("the proxy's managed-failover fault", () => {
  const take = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) else return 0 end";

  /**
   * Returns the replies that a client gets to reads, writes, scripts and a transaction. Errors are reduced to their
   * code.
   */
  async function answersTo(client) {
    const calls = [
      () => client.get("a"),
      () => client.set("b", "1"),
      () => client.xgroup("CREATE", "s", "g", "$", "MKSTREAM"),
      () => client.eval(take, 1, "a", "other"),
      () => client.eval(take, 1, "a", "mine"),
      () => client.multi().get("a").incr("n").exec(),
      async () => (await client.multi().get("a").eval(take, 1, "a", "mine").exec()).map(([e, v]) => v ?? codeOf(e)),
      async () => (await client.role())[0],
      async () => /^role:(\w+)/m.exec(await client.info())[1],
    ];
    const answers = [];
    for (const call of calls) answers.push(await call().catch(codeOf));
    return answers;
  }
  const codeOf = (error) => error.message.split(" ")[0];

  it.each([2, 3])(
    "answers commands on an existing connection as a real primary does after its demotion, in RESP%i",
    async (protocol) => {
      const direct = redis.direct();
      const client = redis.client("client:1", { protocol });
      await client.set("a", "mine");
      await direct.replicaof("127.0.0.1", await freePort());
      const ofReplica = await answersTo(client);
      await direct.replicaof("NO", "ONE");
      await inject("managed-failover");
      expect(await answersTo(client)).toEqual(ofReplica);
      expect(ofReplica.slice(0, 5)).toEqual(["mine", "READONLY", "READONLY", 0, "READONLY"]);
      expect(await redis.client("client:1").eval(take, 1, "a", "mine")).toBe(1);
    },
  );

  it("ends a blocked command with UNBLOCKED, and closes its connection", async () => {
    const raw = await redis.raw("client:1");
    raw.send("BLPOP jobs 0\r\n");
    await until(async () => (await blockedClients()) === 1);
    await inject("managed-failover");
    expect(await raw.ended()).toBe("end");
    expect(raw.text).toMatch(/^-UNBLOCKED /);
  });

  it.each([
    ["a write", "SET b 1\r\nGET a\r\n"],
    ["a script that writes", `*3\r\n$4\r\nEVAL\r\n$23\r\nredis.call('set','b',1)\r\n$1\r\n0\r\n`],
  ])("with old=closed, answers reads on an existing connection, and closes it after rejecting %s", async (_, write) => {
    await redis.direct().set("a", "is-READONLY You can't write against a read only replica.");
    const raw = await redis.raw("client:1");
    raw.send("PING\r\n");
    await until(() => raw.text === "+PONG\r\n");
    await inject("managed-failover", { old: "closed" });
    raw.send(`GET a\r\nECHO next\r\n${write}`);
    expect(await raw.ended()).toBe("end");
    expect(raw.text).toMatch(/^\+PONG\r\n\$\d+\r\nis-READONLY.*\r\n\$4\r\nnext\r\n-READONLY .*\r\n$/);
    expect(await redis.client("client:1").set("b", "2")).toBe("OK");
  });

  it("with old=silent, sends nothing on an existing connection, so its blocked BLPOP receives no job", async () => {
    const raw = await redis.raw("client:1");
    raw.send("BLPOP jobs 0\r\n");
    await until(async () => (await blockedClients()) === 1);
    await inject("managed-failover", { old: "silent" });
    await until(async () => (await blockedClients()) === 0);
    const fresh = redis.client("client:1");
    await fresh.rpush("jobs", "1");
    raw.send("PING\r\n");
    expect(await isPending(raw.ended())).toBe(true);
    expect([raw.text, await fresh.lpop("jobs")]).toEqual(["", "1"]);
    await redis.proxy.clearFault("f1");
    expect(await raw.ended()).toBe("ECONNRESET");
  });
});

it("the proxy's reset-handshake fault closes existing connections, and resets a new one at its first command", async () => {
  const open = await redis.raw("client:1");
  open.send("PING\r\n");
  await until(() => open.text !== "");
  await inject("reset-handshake");
  expect(await open.ended()).toBe("end");
  const fresh = await redis.raw("client:1");
  expect(await isPending(fresh.ended())).toBe(true);
  fresh.send("SET handshake 1\r\n");
  expect(await fresh.ended()).toBe("ECONNRESET");
  await redis.proxy.clearFault("f1");
  expect(await redis.client("client:1").get("handshake")).toBe(null);
});

describe("the proxy's drop-idle fault", () => {
  it("resets an idle connection", async () => {
    const idle = await redis.raw("client:1");
    await inject("drop-idle", { idle: 20 });
    expect(await idle.ended()).toBe("ECONNRESET");
    await redis.proxy.clearFault("f1");
  });

  it("with mode=silent, leaves an idle connection unresponsive even after the fault is healed", async () => {
    const idle = await redis.raw("client:1");
    idle.send("BLPOP jobs 0\r\n");
    await until(async () => (await blockedClients()) === 1);
    await inject("drop-idle", { idle: 20, mode: "silent" });
    await until(async () => (await blockedClients()) === 0);
    await redis.proxy.clearFault("f1");
    idle.send("PING\r\n");
    expect(await isPending(idle.ended())).toBe(true);
    expect(idle.text).toBe("");
  });
});
