import { createConnection, createServer, type Server, Socket } from "node:net";
import { Redis } from "ioredis";
import { afterEach, expect, test, vi } from "vitest";
import type { AcquireOutcome, Lock } from "../../../harness/contracts/lock-adapter.ts";
import { canBindAddresses } from "../../../harness/faults/proxy/sources.ts";
import type { WorkerAssignment } from "../../../harness/lock/messages.ts";
import { identifyConnectionsToProxy, smokeTestLock } from "../../../harness/lock/worker/lock-worker.ts";
import { armOf, planOf } from "../checks/hand-written.ts";

const servers: Server[] = [];

afterEach(async () => {
  identifyConnectionsToProxy({ ownPorts: {} });
  for (const server of servers.splice(0)) server.close();
});

/** Starts a server that replies to each client with the client's source address, as a RESP simple string. */
async function mirror(): Promise<number> {
  const server = createServer((socket) => {
    socket.on("error", () => {});
    socket.on("data", () => socket.write(`+${socket.remoteAddress}\r\n`));
    socket.write("");
  });
  servers.push(server);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return (server.address() as { port: number }).port;
}

const WITHOUT_HANDSHAKE = { protocol: 2, enableReadyCheck: false, disableClientInfo: true } as const;

function askFrom(socket: Socket): Promise<string> {
  return new Promise((resolve, reject) => {
    socket.once("error", reject);
    socket.once("data", (data) => {
      resolve(data.toString().trim());
      socket.destroy();
    });
    socket.write("?");
  });
}

test.runIf(await canBindAddresses(["127.0.1.2"]))(
  "a worker binds a source address to every connection to the proxy's ports, however it is opened",
  async () => {
    const port = await mirror();
    identifyConnectionsToProxy({ localAddress: "127.0.1.2", ports: [port] });
    expect(await askFrom(createConnection({ port, host: "127.0.0.1" }))).toBe("+127.0.1.2");
    expect(await askFrom(createConnection(port, "127.0.0.1"))).toBe("+127.0.1.2");
    expect(await askFrom(new Socket().connect(port, "127.0.0.1"))).toBe("+127.0.1.2");
    const client = new Redis({ port, host: "127.0.0.1", ...WITHOUT_HANDSHAKE });
    expect(await client.ping()).toBe("127.0.1.2");
    client.disconnect();
  },
);

test("a worker does not bind a source address to connections that do not go to the fault proxy", async () => {
  const [bound, free] = [await mirror(), await mirror()];
  identifyConnectionsToProxy({ localAddress: "127.0.1.2", ports: [bound] });
  expect(await askFrom(createConnection({ port: free, host: "127.0.0.1" }))).toBe("+127.0.0.1");
});

test("a worker redirects its connections to its dedicated proxy port if source addresses are unavailable", async () => {
  const [shared, own, free] = [await mirror(), await mirror(), await mirror()];
  const remotePort = async (port: number) => {
    const socket = createConnection({ port, host: "127.0.0.1" });
    await new Promise((resolve) => socket.once("connect", resolve));
    const { remotePort: reached } = socket;
    socket.destroy();
    return reached;
  };
  identifyConnectionsToProxy({ ownPorts: { [shared]: own } });
  expect(await remotePort(shared)).toBe(own);
  expect(await remotePort(free)).toBe(free);
  const client = new Redis({ port: shared, host: "127.0.0.1", ...WITHOUT_HANDSHAKE });
  await client.ping();
  expect(client.stream).toMatchObject({ remotePort: own });
  client.disconnect();
});

test("a later identifyConnectionsToProxy call replaces how a worker identifies its connections to the fault proxy", async () => {
  const [shared, first, second] = [await mirror(), await mirror(), await mirror()];
  identifyConnectionsToProxy({ ownPorts: { [shared]: first } });
  identifyConnectionsToProxy({ ownPorts: { [first]: second } });
  const socket = createConnection({ port: shared, host: "127.0.0.1" });
  await new Promise((resolve) => socket.once("connect", resolve));
  expect(socket.remotePort).toBe(shared);
  socket.destroy();
});

const assignment = {
  arm: armOf("my-lock", "lock"),
  plan: planOf(),
  lockNodes: [{ host: "127.0.0.1", port: 6379, db: 0 }],
} as unknown as WorkerAssignment;

const triedWith = (acquire: () => Promise<AcquireOutcome>, release = async () => ({ outcome: "released" })) =>
  smokeTestLock({ acquire, release } as unknown as Lock, assignment, [0, 1]);

test("a lock whose Redis client cannot authenticate is rejected after its first acquire, with advice", async () => {
  const acquire = vi.fn(async () => {
    throw new Error("NOAUTH Authentication required.");
  });
  await expect(triedWith(acquire)).rejects.toThrow(
    /^\/my-lock\.js cannot acquire a lock, .*: NOAUTH Authentication required\. The lock's Redis client sends no password\./,
  );
  expect(acquire).toHaveBeenCalledTimes(1);
  const error = new Error("WRONGPASS invalid username-password pair or user is disabled.");
  await expect(triedWith(async () => ({ outcome: "failed", error }))).rejects.toThrow(
    "The lock's Redis client sends different credentials.",
  );
});

test("a lock's startup smoke test accepts an acquire that is refused, or fails only at first", async () => {
  await triedWith(async () => ({ outcome: "refused" }));
  await triedWith(
    vi
      .fn()
      .mockRejectedValueOnce(new Error("not connected yet"))
      .mockResolvedValue({ outcome: "granted", token: "t1" }),
  );
  await triedWith(async () => ({ outcome: "granted", token: "t1" }));
});

test("a lock's startup smoke test accepts a release whose outcome is unknown", async () => {
  const release = vi.fn(async () => ({ outcome: "unknown", error: new Error("no result") }));
  await triedWith(async () => ({ outcome: "granted", token: "t1" }), release);
  expect(release).toHaveBeenCalledOnce();
});

test("a lock that always throws in its startup smoke test is rejected with its own error message", async () => {
  const fail = () => Promise.reject(new Error("no URL"));
  await expect(triedWith(fail)).rejects.toThrow('acquire threw "no URL"');
  await expect(triedWith(async () => ({ outcome: "granted", token: "t1" }), fail)).rejects.toThrow(
    'release threw "no URL"',
  );
});

test("a command that the server lacks is explained by its version", async () => {
  const release = () => Promise.reject(new Error("ERR unknown command 'delex', with args beginning with: 'k'"));
  await expect(triedWith(async () => ({ outcome: "granted", token: "t1" }), release)).rejects.toThrow(
    /DELEX needs Redis 8\.4 or later.*HARNESS_REDIS_BIN/,
  );
});
