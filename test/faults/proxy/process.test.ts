// @module-tag long
// @module-tag build

import { once } from "node:events";
import { existsSync, readFileSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import os from "node:os";
import { execa, execaNode } from "execa";
import { afterAll, afterEach, beforeAll, describe, expect, it } from "vitest";
import { freePort } from "../../../harness/core/ports.ts";
import { startSupervisor } from "../../../harness/core/supervisor/parent.ts";
import { type FaultProxy, startFaultProxy } from "../../../harness/faults/proxy/fault-proxy.ts";
import { sourceEnvironment } from "../../../harness/faults/proxy/owners.ts";
import { sourceAddress } from "../../../harness/faults/proxy/sources.ts";
import {
  isPending,
  type ProxiedRedis,
  RawClient,
  startProxiedRedis,
  until,
} from "../../support/proxy/proxied-redis.ts";

let redis: ProxiedRedis;
beforeAll(async () => {
  redis = await startProxiedRedis();
});
afterAll(() => redis.close());

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

describe("the fault proxy's process", () => {
  it("exits when its parent is killed", async () => {
    const owner = execaNode("test/fixtures/proxy/owner.ts", {
      nodePath: process.execPath,
    });
    owner.catch(() => {});
    const [line] = (await once(owner.stdout, "data")) as [Buffer];
    const pid = Number(String(line));
    expect(isAlive(pid)).toBe(true);
    owner.kill("SIGKILL");
    await until(() => !isAlive(pid));
  });

  it.runIf(process.platform === "linux")(
    "identifies the run's own clients on a shared port, and resets connections from other processes",
    async () => {
      const proxy = await startFaultProxy({ seed: 1 });
      const sources: string[] = [];
      proxy.on("connected", (source) => sources.push(source));
      const upstream = { host: "127.0.0.1", port: redis.directPorts[0]! };
      const { port } = await proxy.addNode({ name: "node:1", upstream, source: "client:0", sharedIn: "run-1" });
      const ping = `
      const socket = require("node:net").connect(${port}, "127.0.0.1", () => socket.write("PING\\r\\n"));
      socket.on("data", (reply) => { console.log(String(reply).trim()); socket.destroy(); });
      socket.on("error", ({ code }) => console.log(code));`;
      const answerTo = async (env: Record<string, string>) =>
        (await execa(process.execPath, ["-e", ping], { env })).stdout;
      expect(await answerTo(sourceEnvironment("run-1", "client:2"))).toBe("+PONG");
      expect(await answerTo(sourceEnvironment("run-2", "client:2"))).toBe("ECONNRESET");
      expect(await answerTo({})).toBe("ECONNRESET");
      expect(sources).toEqual(["client:2"]);
      await proxy.close();
    },
  );

  it("emits 'died' when it is killed, and rejects later calls", async () => {
    const proxy = await startFaultProxy({ seed: 1 });
    const died = once(proxy, "died");
    process.kill(proxy.pid as number, "SIGKILL");
    const [error] = (await died) as [Error];
    expect(error.message).toContain("SIGKILL");
    await expect(proxy.stats()).rejects.toThrow(/SIGKILL/);
    await proxy.close();
  });

  const maySetPriority = process.getuid?.() === 0 && existsSync("/proc/self/autogroup");
  it.skipIf(!maySetPriority)(
    "raises the CPU priority of itself and of its Linux session while a fault is active",
    async () => {
      const supervisor = await startSupervisor({ runId: `proxy-priority-${process.pid}` });
      const proxy = await startFaultProxy({ seed: 1, supervisor });
      const pid = proxy.pid as number;
      const standing = () => [
        os.getPriority(pid),
        readFileSync(`/proc/${pid}/autogroup`, "utf8").match(/nice (\S+)/)?.[1],
      ];
      const usual = standing();
      expect(usual[1]).toBe("0");
      await proxy.setFault("f", { name: "latency", targets: [], parameters: { base: 1 } });
      expect(standing()).toEqual([-10, "-10"]);
      await proxy.clearFault("f");
      expect(standing()).toEqual(usual);
      await proxy.close();
      await supervisor.close();
    },
  );

  it.skipIf(!maySetPriority)(
    "does not change the CPU priority of a session that it shares with its parent",
    async () => {
      const session = () => readFileSync("/proc/self/autogroup", "utf8");
      const before = session();
      await redis.proxy.setFault("f", { name: "latency", targets: [], parameters: { base: 1 } });
      expect(session()).toBe(before);
      await redis.proxy.clearFault("f");
    },
  );

  it("uses almost no CPU while idle", async () => {
    await redis.proxy.setFault("f", { name: "latency", targets: [], parameters: { base: 1 } });
    await redis.client("client:1").ping();
    const before = await redis.proxy.stats();
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    const after = await redis.proxy.stats();
    expect(after.cpuMs - before.cpuMs).toBeLessThan(100);
    await redis.proxy.clearFault("f");
  });
});

describe("a proxy port dedicated to one client", () => {
  it("applies that client's faults to every connection on the port", async () => {
    const upstream = { host: "127.0.0.1", port: redis.directPorts[0] as number };
    const { port } = await redis.proxy.addNode({ name: "node:1", upstream, source: "client:7" });
    const client = redis.client("client:1", { port });
    await client.ping();
    await redis.proxy.setFault("f", { name: "partition", targets: ["client:7-node:1"], parameters: {} });
    const reply = client.ping();
    expect(await isPending(reply)).toBe(true);
    expect(await redis.client("client:1").ping()).toBe("PONG");
    await redis.proxy.clearFault("f");
    expect(await reply).toBe("PONG");
  });
});

describe("replication through the proxy", () => {
  it("copies writes, stops during a partition of the replica, and catches up afterwards", async () => {
    const replicaPort = await redis.startRedis(["--bind-source-addr", sourceAddress("node:2")]);
    const { port } = await redis.proxy.addNode({ name: "node:2", upstream: { host: "127.0.0.1", port: replicaPort } });
    const replica = redis.client("client:1", { port });
    await redis.direct().set("before", "1");
    await replica.replicaof("127.0.0.1", redis.proxiedPorts[0] as number);
    await until(async () => (await replica.get("before")) === "1");
    await redis.proxy.setFault("cut", { name: "partition", targets: ["node:2-node:1"], parameters: {} });
    await redis.client("client:1").set("during", "1");
    expect(await redis.direct().wait(1, 200)).toBe(0);
    expect(await replica.get("during")).toBeNull();
    await redis.proxy.clearFault("cut");
    await until(async () => (await replica.get("during")) === "1");
  });
});

/** The server sends scripted bytes, to test how the proxy splits them into replies. */
describe("the fault proxy's RESP framing", () => {
  let proxy: FaultProxy;
  const servers: (() => void)[] = [];
  beforeAll(async () => {
    proxy = await startFaultProxy({ seed: 1 });
  });
  afterAll(() => proxy.close());
  afterEach(() => {
    for (const close of servers.splice(0)) close();
  });

  async function scripted(name: string, onData: (socket: Socket, text: string) => void) {
    const sockets: Socket[] = [];
    const server = createServer((socket) => {
      sockets.push(socket);
      socket.on("error", () => {});
      socket.setNoDelay();
      socket.on("data", (data) => onData(socket, String(data)));
    });
    const port = await freePort();
    server.listen(port, "127.0.0.1");
    await once(server, "listening");
    servers.push(() => {
      server.close();
      for (const socket of sockets) socket.destroy();
    });
    const address = await proxy.addNode({ name, upstream: { host: "127.0.0.1", port } });
    return { address, sockets };
  }

  it("drops the reply to a duplicated command even if it arrives byte by byte among RESP3 pushes and attributes", async () => {
    const reply = "|1\r\n+ttl\r\n:10\r\n*2\r\n$3\r\na\r\n\r\n:1\r\n";
    const push = ">2\r\n+invalidate\r\n*1\r\n$1\r\nx\r\n";
    let hasAnswered = false;
    const { address } = await scripted("s1", (socket) => {
      // The two requests may arrive in one chunk or in two, so respond only to the first chunk.
      if (hasAnswered) return;
      hasAnswered = true;
      void (async () => {
        for (const byte of `${push}${reply}${push}${reply}${push}+PONG\r\n`) {
          socket.write(byte);
          await new Promise((resolve) => setImmediate(resolve));
        }
      })();
    });
    await proxy.setFault("twice", { name: "duplicate", targets: [], parameters: { command: "GET" } });
    const socket = connect(address);
    await once(socket, "connect");
    const raw = new RawClient(socket);
    raw.send("GET x\r\n");
    await raw.until((text) => text.endsWith("+PONG\r\n") || text.length > 200);
    expect(raw.text).toBe(`${push}${reply}${push}${push}+PONG\r\n`);
    await proxy.clearFault("twice");
  });

  it("forwards non-RESP traffic unchanged", async () => {
    const { address } = await scripted("s2", (socket, text) => socket.write(`HTTP/1.1 ${text}`));
    const socket = connect(address);
    const chunks: string[] = [];
    socket.on("data", (data) => chunks.push(String(data)));
    await proxy.setFault("late", { name: "latency", targets: ["node:1"], parameters: { base: 1 } });
    socket.write("*nonsense\r\n");
    await until(() => chunks.join("").endsWith("nonsense\r\n"));
    expect(chunks.join("")).toBe("HTTP/1.1 *nonsense\r\n");
    socket.destroy();
    await proxy.clearFault("late");
  });
});
