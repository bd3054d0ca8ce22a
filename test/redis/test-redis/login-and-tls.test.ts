// @module-tag long
// @module-tag build

import { once } from "node:events";
import { connect } from "node:net";
import { Cluster, Redis } from "ioredis";
import { createClient } from "redis";
import { describe, expect, onTestFinished, test } from "vitest";
import { testRedis } from "../../../harness/test-redis/test-redis.ts";

const login = { username: "app", password: 'p@ss "wörd"/\\#1' };

async function start(options) {
  const redis = await testRedis({ clusterWarning: false, ...options });
  onTestFinished(() => redis.close());
  return redis;
}

function opened(client) {
  onTestFinished(() => client.disconnect());
  return client.on("error", () => {});
}

const clientOf = ({ url, tls }) => opened(new Redis(url, { tls, retryStrategy: () => 5, maxRetriesPerRequest: null }));
const firstError = async (options) => String((await once(opened(new Redis(options)), "error"))[0]);

/**
 * Sends inline commands on one connection and returns the replies. They are not pipelined, because Redis may then omit
 * a WRONGPASS.
 */
async function repliesTo({ host, port }, ...commands) {
  const socket = connect(port, host).on("error", () => {});
  const lines = socket[Symbol.asyncIterator]();
  const replies = [];
  for (const command of commands) {
    socket.write(`${command}\r\n`);
    replies.push(String((await lines.next()).value).trim());
  }
  socket.destroy();
  return replies;
}

describe.each(["real", "simulated"])("testRedis() with a %s server", (server) => {
  test("requires AUTH before other commands when a password is set", async () => {
    const redis = await start({ server, password: "secret" });
    expect(redis.url).toBe(`redis://:secret@127.0.0.1:${redis.port}`);
    const commands = ["GET a", "HELLO 2", "AUTH wrong", "AUTH other secret", "AUTH secret", "PING", "RESET", "PING"];
    const codes = (await repliesTo(redis, ...commands)).map((reply) => reply.split(" ")[0]);
    expect(codes).toEqual(["-NOAUTH", "-NOAUTH", "-WRONGPASS", "-WRONGPASS", "+OK", "+PONG", "+RESET", "-NOAUTH"]);
  });

  test("rejects plaintext, untrusted TLS and wrong credentials when a user and TLS are set", async () => {
    const { host, port, tls } = await start({ server, ...login, tls: true });
    expect(await firstError({ host, port, ...login, tls: {} })).toMatch(/self.signed certificate/);
    expect(await firstError({ host, port, tls, password: login.password })).toContain("WRONGPASS");
    expect(await firstError({ host, port, tls })).toContain("NOAUTH");
    expect((await repliesTo({ host, port }, "PING").catch(() => [])).join()).not.toMatch(/PONG|NOAUTH/);
  });

  test("supports ioredis, node-redis, faults, the command log, the clock and reset when a user and TLS are set", async () => {
    const redis = await start({ server, ...login, tls: true });
    const client = clientOf(redis);
    expect(await client.client("INFO")).toContain("user=app");
    const { url, tls } = await redis.client();
    const other = await createClient({ url, socket: { tls: true, ...tls } }).connect();
    await other.set("large", "x".repeat(1e6), { EX: 60 });
    other.destroy();
    expect((await client.get("large")).length).toBe(1e6);
    await redis.advanceClock("2m");
    expect(await client.exists("large")).toBe(0);

    await redis.fault("reset-after-apply(command=INCR, nth=1)");
    expect(await client.incr("orders")).toBe(2);
    expect((await redis.commands()).filter(({ name }) => name === "INCR")).toHaveLength(2);
    await redis.fault("refuse");
    expect(await firstError({ port: redis.port, host: redis.host, tls })).toContain("ECONNREFUSED");
    await redis.reset();
    await redis.fault("redis-restart(emptied=yes)");
    expect(await client.incr("orders")).toBe(1);
  });

  test("undoes CONFIG SET on reset(), even a setting that blocks writes", async () => {
    const redis = await start({ server });
    const client = clientOf(redis);
    const before = await client.config("GET", "*");
    await client.config("SET", "notify-keyspace-events", "KEA");
    await client.config("SET", "min-replicas-to-write", "1");
    await redis.reset();
    expect(await client.config("GET", "*")).toEqual(before);
    expect(await client.set("a", "1")).toBe("OK");
  });
});

test("the simulated Redis rejects ACL SETUSER and HEXPIRE with an error that names the unsupported command", async () => {
  const client = clientOf(await start({ server: "simulated", ...login }));
  await expect(client.acl("SETUSER", "other")).rejects.toThrow("lacks ACL");
  await expect(client.call("HEXPIRE", "a", 1, "FIELDS", 1, "b")).rejects.toThrow("lacks HEXPIRE");
});

/** Lists ACL users without the sanitize-payload flag, which Redis versions report differently. */
const listUsers = async (client) => (await client.acl("LIST")).map((line) => line.replace(" sanitize-payload", ""));

describe.each([{}, { password: "secret" }, login])(
  "testRedis().reset() on a real server with the options %j",
  (options) => {
    test.each([
      ["ACL SETUSER other on >word +@all", "CONFIG SET requirepass changed", "CONFIG REWRITE"],
      ["ACL SETUSER app on >word -get"],
      ["ACL SETUSER default -@all"],
    ])("undoes %s, even after a later restart", async (...commands) => {
      const redis = await start({ server: "real", ...options });
      const client = clientOf(redis);
      const users = await listUsers(client);
      for (const command of commands) await client.call(...command.split(" "));
      await redis.reset();
      expect(await listUsers(clientOf(redis))).toEqual(users);
      await redis.fault("redis-restart(emptied=yes)");
      expect(await listUsers(clientOf(redis))).toEqual(users);
    });
  },
);

test("the redis-loading fault returns LOADING errors on a server that requires a login", async () => {
  const redis = await start({ server: "real", ...login });
  await redis.fault("redis-loading");
  await expect(opened(new Redis(redis.url, { enableReadyCheck: false })).get("a")).rejects.toThrow("LOADING");
});

test("advanceClock shortens the TTLs of hash fields, even when Redis is out of memory", async ({ skip }) => {
  const redis = await start({ server: "real" });
  const client = clientOf(redis);
  skip((await client.call("COMMAND", "INFO", "HPTTL"))[0] === null, "needs Redis 7.4 or later in HARNESS_REDIS_BIN");
  await client.select(3);
  await client.hset("session", { code: "1", token: "2", name: "3" });
  await client.hset("single", "code", "1");
  for (const key of ["session", "single"]) await client.call("HEXPIRE", key, 60, "FIELDS", 1, "code");
  await client.call("HEXPIRE", "session", 3_600, "FIELDS", 1, "token");
  await redis.fault("redis-oom");
  await redis.advanceClock("10m");
  const [code, token, name] = await client.call("HTTL", "session", "FIELDS", 3, "code", "token", "name");
  expect([code, name]).toEqual([-2, -1]);
  expect(token).toBeLessThanOrEqual(3_000);
  expect(token).toBeGreaterThan(2_800);
  expect(await client.exists("single")).toBe(0);
});

test.each([
  ["replicated", clientOf],
  [
    "sentinel",
    ({ sentinel, tls }) =>
      opened(new Redis({ ...sentinel, ...login, tls, sentinelTLS: tls, enableTLSForSentinelMode: true })),
  ],
  ["cluster", ({ nodes, tls }) => opened(new Cluster(nodes, { redisOptions: { ...login, tls } }))],
])("testRedis() serves the topology %s with an ACL user and TLS", async (topology, open) => {
  const redis = await start({ topology, ...login, tls: true });
  const client = open(redis);
  await client.set("a", "1");
  expect(await client.get("a")).toBe("1");
  await redis.reset();
  expect(await client.get("a")).toBe(null);
});

test.each([
  [{ username: "app" }, "the user app needs a password"],
  [{ username: "my app", password: "a" }, 'username must be one word without quotes or backslashes, not "my app"'],
  [{ password: "" }, "the password is empty"],
  [{ password: "a\n" }, "a line break"],
  [{ password: 1234 }, "password must be a string, not of the type number."],
  [{ tls: { key: "private" } }, "tls must be a boolean, not of the type object."],
])("testRedis() rejects the invalid options %j", async (options, message) => {
  await expect(testRedis(options)).rejects.toThrow(message);
});
