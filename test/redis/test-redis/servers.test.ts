// @module-tag gate
// @module-tag build

import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa, execaSync } from "execa";
import { Redis } from "ioredis";
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { testRedis } from "../../../harness/test-redis/test-redis.ts";
import { hasRedis } from "../../needs-redis.ts";
import { isPending, until } from "../../support/proxy/proxied-redis.ts";

async function start(options) {
  const redis = await testRedis({ clusterWarning: false, ...options });
  onTestFinished(() => redis.close());
  return redis;
}

function clientOf({ url }, options) {
  const client = new Redis(url, { retryStrategy: () => 5, maxRetriesPerRequest: null, ...options });
  onTestFinished(() => client.disconnect());
  return client.on("error", () => {});
}

const isOpen = (port) => {
  const socket = connect(port, "127.0.0.1");
  return once(socket, "connect")
    .then(Boolean, () => false)
    .finally(() => socket.destroy());
};

describe.each(["real", "simulated"])("testRedis() with a %s server", (server) => {
  beforeEach(({ skip }) => skip(server === "real" && !hasRedis));

  test("reports its kind, withholds replies during a black-hole fault, and frees its port on close", async () => {
    const redis = await start({ server });
    expect(redis).toMatchObject({ kind: server, url: `redis://127.0.0.1:${redis.port}` });
    const client = clientOf(redis);
    await client.set("a", "1");
    const outage = await redis.fault("black-hole");
    const reply = client.get("a");
    expect(await isPending(reply, 50)).toBe(true);
    await outage.heal();
    expect(await reply).toBe("1");
    await redis.close();
    expect(await isOpen(redis.port)).toBe(false);
    await expect(redis.fault("reset")).rejects.toThrow("closed");
  });

  test("can partition one client, and logs each command with its sender", async () => {
    const redis = await start({ server });
    const other = await redis.client();
    const [first, second] = [clientOf(redis), clientOf(other)];
    await Promise.all([first.ping(), second.ping()]);
    const cut = await other.fault("partition");
    const late = second.set("a", "second");
    await first.set("a", "first");
    await cut.heal();
    await late;
    expect(await first.get("a")).toBe("second");
    const writes = (await redis.commands()).filter(({ name }) => name === "SET");
    expect(writes.toSorted((a, b) => a.client.localeCompare(b.client))).toEqual([
      { client: "client:1", node: "node:1", name: "SET", args: ["a", "first"], keys: ["a"] },
      { client: other.name, node: "node:1", name: "SET", args: ["a", "second"], keys: ["a"] },
    ]);
  });

  test("fires a command-triggered fault only on a matching command, and before its reply", async () => {
    const redis = await start({ server });
    const client = clientOf(redis);
    const [flush, reset] = [
      await redis.fault("redis-flush(on=command(SET NX))"),
      await redis.fault("reset-after-apply(command=INCR, nth=1)"),
    ];
    await client.set("a", "1");
    expect([await flush.hasFired(), await reset.hasFired()]).toEqual([false, false]);
    expect([await client.set("lock", "1", "NX"), await client.get("lock")]).toEqual(["OK", null]);
    expect(await client.incr("n")).toBe(2);
    await redis.heal();
    expect([await flush.hasFired(), await reset.hasFired()]).toEqual([true, true]);
  });

  test("keeps keys but drops scripts after redis-kill(emptied=no), and heals a fault with for= automatically", async () => {
    const redis = await start({ server });
    const client = clientOf(redis);
    const sha = await client.script("LOAD", "return 1");
    await client.set("a", "1");
    await redis.fault("redis-kill(emptied=no, for=20ms)");
    expect([await client.get("a"), await client.script("EXISTS", sha)]).toEqual(["1", [0]]);
    await redis.fault("redis-restart(emptied=yes)");
    expect(await client.get("a")).toBe(null);
  });

  test.each([
    ["redis-oom", /^OOM/],
    ["redis-read-only", /^READONLY/],
    ["managed-failover", /^READONLY/],
    ["managed-failover(old=closed)", /^READONLY/],
  ])("rejects writes during %s, and accepts them once it is healed", async (name, error) => {
    const redis = await start({ server });
    const client = clientOf(redis);
    await client.ping();
    const fault = await redis.fault(name);
    await expect(client.eval("return redis.call('set', KEYS[1], 1)", 1, "a")).rejects.toThrow(error);
    await fault.heal();
    expect(await client.set("a", "1")).toBe("OK");
  });

  test("expires keys in any database on advanceClock, and clears keys, faults and logs on reset", async () => {
    const redis = await start({ server });
    const client = clientOf(redis, { db: 3 });
    await client.pipeline().setex("short", 600, "1").setex("long", 7_200, "1").set("ever", "1").exec();
    await redis.advanceClock("1h");
    expect(await client.mget("short", "long", "ever")).toEqual([null, "1", "1"]);
    expect(await client.ttl("long")).toBeLessThanOrEqual(3_600);
    expect(await redis.warnings()).toEqual([expect.stringMatching(/refuse MGET with CROSSSLOT.*"short" and "long"/)]);
    await redis.fault("redis-pause, error-reply");
    await redis.reset();
    expect([await redis.commands(), await redis.warnings()]).toEqual([[], []]);
    expect(await client.exists("ever")).toBe(0);
  });
});

test("testRedis's advanceClock can skip a month, and rejects negative durations", async () => {
  const redis = await start({ server: "simulated" });
  const client = clientOf(redis);
  await client
    .pipeline()
    .setex("month", 30 * 86_400, "1")
    .setex("year", 365 * 86_400, "1")
    .exec();
  await redis.advanceClock("31d");
  expect([await client.get("month"), await client.get("year")]).toEqual([null, "1"]);
  await expect(redis.advanceClock("-5s")).rejects.toThrow(
    'a non-negative number of ms, or a string such as "10s", not "-5s"',
  );
});

test("testRedis's advanceClock names an active fault that prevents changing TTLs, and works during other faults", async () => {
  const redis = await start({ server: "simulated" });
  const client = clientOf(redis);
  await client.setex("a", 600, "1");
  for (const name of ["redis-read-only", "redis-pause", "redis-maxclients"]) {
    const fault = await redis.fault(name);
    await expect(redis.advanceClock("1h")).rejects.toThrow(`cannot change TTLs during ${name}`);
    await fault.heal();
  }
  expect(await client.get("a")).toBe("1");
  await redis.fault("black-hole, redis-oom, redis-pause(on=command(DEL))");
  await redis.advanceClock("1h");
  await redis.heal();
  expect(await client.get("a")).toBe(null);
});

test("testRedis's fault() and heal() reject arguments that they would otherwise ignore", async () => {
  const redis = await start({ server: "simulated" });
  const other = await redis.client();
  const fault = await redis.fault("redis-oom");
  for (const one of [fault, "redis-oom"]) await expect(redis.heal(one)).rejects.toThrow("heals every fault");
  for (const at of [redis, other])
    await expect(at.fault("refuse", { for: "1s" })).rejects.toThrow("takes a single string");
  await expect(other.fault("redis-pause")).rejects.toThrow("affects every client: call redis.fault()");
  await expect(clientOf(redis).set("a", "1")).rejects.toThrow(/^OOM/);
  // When used as an afterEach hook, heal() receives the test runner's context and must accept it.
  await redis.heal({ task: {} });
  expect(await clientOf(redis).set("a", "1")).toBe("OK");
});

test("a simulated testRedis rejects an unsupported command, and suggests a real server", async () => {
  const redis = await start({ server: "simulated" });
  await expect(clientOf(redis).call("DEBUG", "SLEEP", 0)).rejects.toThrow("DEBUG");
  expect(await redis.warnings()).toEqual([expect.stringMatching(/lacks DEBUG.*server: "real"/)]);
});

test("a simulated testRedis supports the redis-client-pause, redis-maxclients and redis-clock faults", async () => {
  const redis = await start({ server: "simulated" });
  const client = clientOf(redis);
  const pause = await redis.fault("redis-client-pause");
  const written = client.set("a", "1", "EX", 60);
  expect(await isPending(written, 50)).toBe(true);
  await pause.heal();
  await written;
  await redis.fault("redis-clock(step=+2m), redis-maxclients");
  expect(await client.get("a")).toBe(null);
  const [refusal] = await once(connect(redis.port, redis.host), "data");
  expect(String(refusal)).toContain("max number of clients");
});

test.each([
  ["blackhole", 'Did you mean "black-hole"?'],
  ["latency(bse=1ms)", 'Did you mean "base"?'],
  ["lose-reply(cmd=GET)", "nth, at, every, for, on, after, target."],
  ["refuse(at=1s)", "remove at="],
  ["refuse(on=grant)", "on=command(SET)"],
  ["worker-kill", "testRedis starts none"],
  ["redis-busy", "the simulated Redis does not support redis-busy"],
  ["partition(target=client:2)", "there is no client:2"],
  ["refuse, redis-oom, redis-oom", "node:1 already has an active redis-oom"],
  ["", "takes a string"],
])("testRedis rejects the invalid fault %j and leaves no fault active", async (text, message) => {
  const redis = await start({ server: "simulated" });
  await expect(redis.fault(text)).rejects.toThrow(message);
  expect(await clientOf(redis).set("a", "1")).toBe("OK");
});

test.each([
  [{ sever: "real" }, 'Did you mean "server"?'],
  [{ server: "fake" }, 'one of auto, real, simulated, not "fake"'],
  [{ server: "simulated", topology: "cluster" }, "needs real servers"],
  [{ redisBin: "/no/such/redis" }, "redisBin /no/such/redis is not an executable file"],
])("testRedis rejects the invalid options %j", async (options, message) => {
  await expect(testRedis(options)).rejects.toThrow(message);
});

describe("a process that uses testRedis()", () => {
  afterEach(() => vi.useRealTimers());

  test.runIf(hasRedis)("can use fake timers and block its event loop without stalling the server", async () => {
    vi.useFakeTimers();
    const redis = await start({ server: "real" });
    await redis.fault("latency(base=5ms), refuse(for=10ms)");
    const ping = `(function ping() { net.connect(${redis.port}, "127.0.0.1").on("error", ping).end("PING\\r\\n").pipe(process.stdout, { end: false }) })()`;
    expect(execaSync(process.execPath, ["-e", ping]).stdout).toBe("+PONG");
  });

  function inProcess(code, env) {
    const folder = mkdtempSync(join(tmpdir(), "holdfast-test-redis-"));
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
    const program = `require("holdfast").testRedis().then(async (redis) => { ${code} })`;
    const options = { env: { TMPDIR: folder, ...env }, reject: false, detached: true };
    return { folder, child: execa(process.execPath, ["--input-type=commonjs", "-e", program], options) };
  }

  test.runIf(hasRedis)("leaves no server, port or folder behind when it is killed while Redis is paused", async () => {
    const { folder, child } = inProcess(`
      const client = new (require("ioredis").Redis)(redis.url);
      const [, pid] = /process_id:(\\d+)/.exec(await client.info());
      await redis.fault("redis-pause");
      console.log(JSON.stringify({ pid, port: redis.port }));`);
    const { pid, port } = JSON.parse((await once(child.stdout, "data"))[0]);
    expect(readdirSync(folder)).toHaveLength(1);
    process.kill(-child.pid, "SIGKILL");
    await until(async () => readdirSync(folder).length === 0 && !(await isOpen(port)));
    await until(() => !existsSync(`/proc/${pid}/cwd`));
  });

  test("gets a simulated server if Redis is not installed, and exits without calling close()", async () => {
    const nowhere = mkdtempSync(join(tmpdir(), "holdfast-empty-"));
    onTestFinished(() => rmSync(nowhere, { recursive: true }));
    const env = { PATH: nowhere, HOLDFAST_CACHE: nowhere, HARNESS_REDIS_BIN: "" };
    expect(await inProcess("console.log(redis.kind)", env).child).toMatchObject({ stdout: "simulated", exitCode: 0 });
  });
});
