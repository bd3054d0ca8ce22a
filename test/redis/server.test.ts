// @module-tag long
// @module-tag build

import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { UnavailableError } from "../../harness/core/errors.ts";
import { processState } from "../../harness/core/process-state.ts";
import { makeSupervisedTempFolder, type Supervisor, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { findRedis } from "../../harness/redis/find.ts";
import type { RedisInstallation } from "../../harness/redis/find-system.ts";
import { type RedisServer, type RedisServerOptions, startRedisServer } from "../../harness/redis/server.ts";

let redis: RedisInstallation;
let supervisor: Supervisor;
let folder: string;
let servers = 0;

beforeAll(async () => {
  supervisor = await startSupervisor({ runId: `test-${randomBytes(4).toString("hex")}` });
  folder = makeSupervisedTempFolder(supervisor);
  redis = await findRedis();
});
afterAll(async () => {
  // Every test stopped its servers: nothing is left to kill.
  expect(await supervisor.close()).toEqual({ killed: [], removed: [folder], failed: [] });
});

async function start(options: Partial<RedisServerOptions> = {}): Promise<RedisServer> {
  const server = await startRedisServer({ redis, supervisor, folder, name: `node:${++servers}`, ...options });
  onTestFinished(() => server.stop());
  return server;
}

async function configOf(server: RedisServer, name: string): Promise<string> {
  return ((await server.admin.config("GET", name)) as string[])[1] ?? "(none)";
}

describe("a Redis server started by Holdfast", () => {
  it("binds to loopback, disables persistence, allows DEBUG and uses its own folder", async () => {
    const server = await start();
    expect(await server.ping()).toBe(true);
    expect(await configOf(server, "bind")).toBe("127.0.0.1");
    expect(await configOf(server, "save")).toBe("");
    expect(await configOf(server, "appendonly")).toBe("no");
    expect(await configOf(server, "dir")).toBe(server.folder);
    expect(server.folder.startsWith(`${folder}/`)).toBe(true);
    expect(await server.admin.call("DEBUG", "SLEEP", "0")).toBe("OK");
    expect(await server.admin.info("server")).toMatch(new RegExp(`^(redis|valkey)_version:${server.version}`, "m"));
    expect(server.port).toBeGreaterThanOrEqual(20_000);
    expect(server.port).toBeLessThan(32_000);
    expect(await server.admin.eval("return cjson.encode({1})", 0)).toBe("[1]");
  });

  it("gets a unique port when several start concurrently", async () => {
    const several = await Promise.all(Array.from({ length: 6 }, () => start()));
    expect(new Set(several.map(({ port }) => port)).size).toBe(6);
    expect(await Promise.all(several.map((server) => server.ping()))).toEqual(Array(6).fill(true));
  });

  it("does not answer while paused, and its keys still expire", async () => {
    const server = await start();
    await server.admin.set("key", "value", "PX", 50);
    await server.pause();
    expect(await processState(server.pid!)).toBe("stopped");
    expect(server.alive).toBe(true);
    expect(await server.ping(100)).toBe(false);
    await server.resume();
    expect(await server.ping()).toBe(true);
    expect(await server.admin.get("key")).toBeNull();
  });

  it("loses its data when killed and restarted, and its admin client reconnects", async () => {
    const server = await start();
    await server.admin.set("key", "value");
    const before = server.pid;
    await server.kill();
    expect(server.alive).toBe(false);
    expect(await server.ping(100)).toBe(false);
    await server.restart();
    expect(server.pid).not.toBe(before);
    expect(await server.admin.get("key")).toBeNull();
  });

  it("can be restarted while paused", async () => {
    const server = await start();
    await server.pause();
    await server.restart();
    expect(await server.ping()).toBe(true);
  });

  it("ignores resume() if it was killed while paused", async () => {
    const server = await start();
    await server.pause();
    await server.kill();
    await server.resume();
    await server.restart();
    await server.pause();
    await Promise.all([server.resume(), server.kill()]);
    expect(server.alive).toBe(false);
  });

  it("keeps its data across a restart with AOF, unless the restart asks to empty it", async () => {
    const server = await start({ persistence: "aof" });
    await server.admin.set("key", "value");
    await server.restart();
    expect(await server.admin.get("key")).toBe("value");
    await server.restart({ emptied: true });
    expect(await server.admin.get("key")).toBeNull();
    expect(readdirSync(server.folder, { recursive: true }).join()).toContain(".aof");
  });

  it("can restart with a different configuration and environment", async () => {
    const server = await start({ config: { maxclients: "50" } });
    await server.restart({ config: { maxclients: "60" }, env: { HOLDFAST_TEST: "seen" } });
    expect(await configOf(server, "maxclients")).toBe("60");
    if (process.platform === "linux") {
      expect(readFileSync(`/proc/${server.pid}/environ`, "latin1")).toContain("HOLDFAST_TEST=seen\0");
    }
  });

  it("loses all keys and scripts on flush()", async () => {
    const server = await start();
    await server.admin.set("key", "value");
    const script = (await server.admin.script("LOAD", "return 1")) as string;
    await server.flush();
    expect(await server.admin.dbsize()).toBe(0);
    expect(await server.admin.script("EXISTS", script)).toEqual([0]);
  });

  it("reports an unexpected exit with its log, but not a requested kill", async () => {
    const [dying, killed] = await Promise.all([start(), start()]);
    await killed.kill();
    process.kill(dying.pid!, "SIGTERM");
    expect(await dying.unplannedExit).toMatchObject({ name: dying.name, code: 0, signal: null });
    expect((await dying.unplannedExit).log).toMatch(/ready to exit, bye bye/);
    expect(dying.alive).toBe(false);
    expect(await Promise.race([killed.unplannedExit, "nothing"])).toBe("nothing");
    await expect(dying.pause()).rejects.toThrow("is not running");
  });

  it("stays reachable across a restart when it has a password", async () => {
    const server = await start({ password: 'se "cr" et' });
    expect(await server.ping()).toBe(true);
    await server.restart();
    expect(await server.ping()).toBe(true);
  });

  it("uses its configured source address for outgoing connections", async () => {
    const primary = await start();
    const replica = await start({ sourceAddress: "127.0.2.7" });
    await replica.admin.replicaof(primary.host, primary.port);
    while (!/connected_slaves:1/.test(await primary.admin.info("replication")))
      await new Promise((r) => setTimeout(r, 10));
    expect(await primary.admin.call("CLIENT", "LIST", "TYPE", "replica")).toContain(" addr=127.0.2.7:");
  });

  it("can be a sentinel", async () => {
    const sentinel = await start({ sentinel: true });
    expect(await sentinel.ping()).toBe(true);
    expect(await sentinel.admin.call("SENTINEL", "MASTERS")).toEqual([]);
  });

  it("fails with the server's own error message if it cannot start", async () => {
    const failure = start({ config: { "no-such-directive": "1" } });
    await expect(failure).rejects.toThrow(UnavailableError);
    await expect(failure).rejects.toThrow(/no-such-directive/);
    await expect(start({ redis: { ...redis, server: "/nowhere/redis-server" } })).rejects.toThrow(
      /did not come up.*ENOENT/,
    );
  });

  it("picks another port if its port is taken just before start-up", async () => {
    const thief = createServer();
    onTestFinished(() => void thief.close());
    let stolen = 0;
    const name = `node:${servers + 1}`;
    // A wrapper script delays the server's start until the test has taken its port.
    const isTaken = join(folder, "taken");
    const program = join(folder, "slow-redis-server");
    const waiting = `while [ ! -e '${isTaken}' ]; do sleep 0.05; done`;
    writeFileSync(program, `#!/bin/sh\n${waiting}\nexec '${redis.server}' "$@"\n`, { mode: 0o755 });
    const slow = {
      ...redis,
      server: program,
      // This getter runs after the port is chosen and before the server starts.
      get env() {
        if (stolen === 0) {
          const written = readFileSync(join(folder, name.replace(":", "-"), "redis.conf"), "utf8");
          stolen = Number(/^port (\d+)$/m.exec(written)?.[1]);
          thief.listen({ host: "127.0.0.1", port: stolen }, () => writeFileSync(isTaken, ""));
        }
        return redis.env;
      },
    };
    const server = await start({ redis: slow });
    expect(stolen).toBeGreaterThan(0);
    expect(server.port).not.toBe(stolen);
    expect(await server.ping()).toBe(true);
  });

  it("restarts on the same port even if the port is briefly in use", async () => {
    const server = await start();
    await server.kill();
    const thief = createServer((socket) => socket.destroy());
    await new Promise<void>((resolve) => thief.listen({ host: "127.0.0.1", port: server.port }, resolve));
    const restarted = server.restart();
    while (!server.log().includes("Address already in use")) await new Promise((resolve) => setTimeout(resolve, 5));
    thief.close();
    await restarted;
    expect(await server.ping()).toBe(true);
  });

  it("is removed with its folder when the main process is killed, even while paused", async () => {
    const fixture = join(import.meta.dirname, "../fixtures/redis/orchestrator.ts");
    const child = spawn(process.execPath, [fixture, `${supervisor.runId}-child`], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    const [line] = await once(createInterface({ input: child.stdout }), "line");
    const { pids, folder: theirs } = JSON.parse(line) as { pids: number[]; folder: string };
    expect(pids).toHaveLength(5);
    if (process.platform === "linux") {
      // The run id in the environment lets the supervisor find servers that were never registered with it.
      const marks = pids.map((pid) =>
        readFileSync(`/proc/${pid}/environ`, "latin1").includes(`${supervisor.runId}-child`),
      );
      expect(marks).toEqual(Array(5).fill(true));
    }
    child.kill("SIGKILL");
    for (const pid of pids) while ((await processState(pid)) !== "gone") await new Promise((r) => setTimeout(r, 10));
    while (existsSync(theirs)) await new Promise((r) => setTimeout(r, 10));
  });

  it("exits on stop(), which is safe to call twice", async () => {
    const server = await start();
    const { pid } = server;
    await server.stop();
    await server.stop();
    expect(await processState(pid!)).toBe("gone");
    expect(existsSync(server.folder)).toBe(true);
  });
});
