// @module-tag long
// @module-tag build

// Pins the ioredis behaviour that Holdfast and lock authors rely on.
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { Redis } from "ioredis";
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { freePort } from "../../harness/core/ports.ts";
import { makeSupervisedTempFolder, type Supervisor, startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { adminClient, respondsToPing } from "../../harness/redis/admin-client.ts";
import { findRedis } from "../../harness/redis/find.ts";
import { type RedisServer, startRedisServer } from "../../harness/redis/server.ts";

let supervisor: Supervisor;
let server: RedisServer;

beforeAll(async () => {
  supervisor = await startSupervisor({ runId: `test-${randomBytes(4).toString("hex")}` });
  const folder = makeSupervisedTempFolder(supervisor);
  server = await startRedisServer({ redis: await findRedis(), supervisor, folder, name: "node:1" });
});
afterAll(async () => {
  await server.stop();
  await supervisor.close();
});

const connections = async () => ((await server.admin.client("LIST")) as string).trim().split("\n").length;

describe("ioredis", () => {
  it("logs connection errors to stderr only if there is no error listener", async () => {
    const said = vi.spyOn(console, "error").mockImplementation(() => {});
    onTestFinished(() => said.mockRestore());
    const port = await freePort();
    const quiet = adminClient({ port });
    await expect(quiet.ping()).rejects.toThrow("max retries per request");
    quiet.disconnect();
    expect(said).not.toHaveBeenCalled();

    const loud = new Redis({ port, retryStrategy: () => null });
    await new Promise((resolve) => loud.once("end", () => resolve(undefined)));
    expect(said).toHaveBeenCalled();
  });

  it("connects immediately, or on the first command with lazyConnect", async () => {
    const before = await connections();
    const lazy = new Redis({ port: server.port, lazyConnect: true });
    const eager = new Redis({ port: server.port });
    onTestFinished(() => {
      lazy.disconnect();
      eager.disconnect();
    });
    await once(eager, "ready");
    expect(lazy.status).toBe("wait");
    expect(await connections()).toBe(before + 1);
    await lazy.ping();
    expect(await connections()).toBe(before + 2);
  });

  it("resends a command whose reply was lost in a disconnect, so INCR is applied twice", async () => {
    const { port, dropNextReply } = await relay();
    const client = new Redis({ port, retryStrategy: () => 10 });
    client.on("error", () => {});
    onTestFinished(() => client.disconnect());
    await client.set("counter", 0);
    dropNextReply();
    expect(await client.incr("counter")).toBe(2);
  });

  it("with autoResendUnfulfilledCommands off, rejects a command whose reply was lost once it has reconnected", async () => {
    const { port, dropNextReply } = await relay();
    const client = new Redis({ port, retryStrategy: () => 10, autoResendUnfulfilledCommands: false });
    client.on("error", () => {});
    onTestFinished(() => client.disconnect());
    await client.set("counter", 0);
    dropNextReply();
    await expect(client.incr("counter")).rejects.toThrow("Command aborted due to connection close");
    expect(await client.get("counter")).toBe("1");
  });

  it("speaks RESP3 from version 6 on", async () => {
    expect(await server.admin.client("INFO")).toContain("resp=3");
  });

  it("has no way to set the source address of a connection by an option", async () => {
    const client = new Redis({ port: server.port, host: "127.0.0.1", localAddress: "127.0.1.9" });
    onTestFinished(() => client.disconnect());
    expect(await client.client("INFO")).toMatch(/ addr=127\.0\.0\.1:/);
  });

  it("goes on in database 0 when the database asked for does not exist", async () => {
    const client = new Redis({ port: server.port, db: 99 });
    const error = new Promise<Error>((resolve) => client.on("error", resolve));
    onTestFinished(() => client.disconnect());
    expect((await error).message).toContain("DB index is out of range");
    expect(await client.client("INFO")).toContain("db=0");
  });
});

describe("the Redis admin client", () => {
  it("times out on a paused server, and works again once the server resumes", async () => {
    const client = adminClient({ port: server.port, commandTimeout: 200 });
    onTestFinished(() => client.disconnect());
    expect(await respondsToPing(client, 5_000)).toBe(true);
    await server.pause();
    await expect(client.ping()).rejects.toThrow("Command timed out");
    expect(await respondsToPing(client, 50)).toBe(false);
    await server.resume();
    expect(await respondsToPing(client, 5_000)).toBe(true);
  });

  it("reconnects after a server restart", async () => {
    await server.restart();
    expect(await respondsToPing(server.admin, 5_000)).toBe(true);
  });
});

/** Starts a TCP relay to Redis that can close the connection instead of forwarding the next reply. */
async function relay() {
  const sockets: Socket[] = [];
  let dropping = false;
  const listener = createServer((inbound) => {
    const outbound = connect({ host: server.host, port: server.port });
    sockets.push(inbound, outbound);
    for (const socket of [inbound, outbound]) socket.on("error", () => {});
    inbound.pipe(outbound);
    outbound.on("data", (data) => {
      if (!dropping) return void inbound.write(data);
      dropping = false;
      inbound.destroy();
      outbound.destroy();
    });
  });
  await new Promise<void>((resolve) => listener.listen({ host: "127.0.0.1", port: 0 }, resolve));
  onTestFinished(() => {
    listener.close();
    for (const socket of sockets) socket.destroy();
  });
  return {
    port: (listener.address() as { port: number }).port,
    dropNextReply() {
      dropping = true;
    },
  };
}
