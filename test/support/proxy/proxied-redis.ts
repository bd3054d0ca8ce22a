import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createConnection, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { AbstractConnector, Redis, type RedisOptions } from "ioredis";
import { freePort } from "../../../harness/core/ports.ts";
import { type FaultProxy, startFaultProxy } from "../../../harness/faults/proxy/fault-proxy.ts";
import { canBindAddresses, sourceAddress } from "../../../harness/faults/proxy/sources.ts";
import { findRedis } from "../../../harness/redis/find.ts";

export interface ProxiedRedis {
  proxy: FaultProxy;
  /** The ports of `node:1`, `node:2`, ... that bypass the proxy. */
  directPorts: readonly number[];
  /** The proxy's ports for the same nodes. */
  proxiedPorts: readonly number[];
  /** Creates a client that connects through the proxy as `source`. It neither reconnects nor resends commands. */
  client(source: string, options?: ClientOptions & { node?: number }): Redis;
  /** Creates a client that bypasses the proxy. */
  direct(node?: number): Redis;
  raw(source: string, node?: number): Promise<RawClient>;
  startRedis(config?: readonly string[]): Promise<number>;
  close(): Promise<void>;
}

type ClientOptions = Omit<RedisOptions, "replyMapping">;

const hasSourceAddresses = await canBindAddresses([sourceAddress("client:1")]);
/**
 * Falls back to 127.0.0.1, the only loopback address on macOS. The quick tests therefore must not target a fault at one
 * source.
 */
const addressOf = (source: string) => (hasSourceAddresses ? sourceAddress(source) : "127.0.0.1");

/** Creates a connector that binds to the source's address, because ioredis has no option for the local address. */
function connectorFrom(source: string) {
  return class extends AbstractConnector {
    private readonly port: number;

    constructor(options: unknown) {
      super(2_000);
      this.port = (options as { port: number }).port;
    }

    override connect(): Promise<Socket> {
      this.connecting = true;
      this.stream = createConnection({ port: this.port, host: "127.0.0.1", localAddress: addressOf(source) });
      return Promise.resolve(this.stream);
    }
  };
}

/** Real Redis servers behind a real proxy. */
export async function startProxiedRedis({
  nodes = 1,
  seed = 1,
}: {
  nodes?: number;
  seed?: number;
} = {}): Promise<ProxiedRedis> {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-proxy-"));
  const servers: ChildProcess[] = [];
  const clients: Redis[] = [];
  const sockets: Socket[] = [];
  const installation = await findRedis();
  async function startRedis(config: readonly string[] = []): Promise<number> {
    const port = await freePort();
    const server = spawn(
      installation.server,
      ["--port", String(port), "--bind", "127.0.0.1", "--save", "", "--dir", folder, ...config],
      { env: { ...process.env, ...installation.env }, stdio: "ignore" },
    );
    servers.push(server);
    const probe = new Redis({ port, maxRetriesPerRequest: null });
    probe.on("error", () => {});
    await probe.ping();
    probe.disconnect();
    return port;
  }
  const directPorts: number[] = [];
  for (let index = 0; index < nodes; index++) directPorts.push(await startRedis());
  const proxy = await startFaultProxy({ seed });
  const proxiedPorts: number[] = [];
  for (const [index, port] of directPorts.entries()) {
    const address = await proxy.addNode({ name: `node:${index + 1}`, upstream: { host: "127.0.0.1", port } });
    proxiedPorts.push(address.port);
  }
  function open(options: ClientOptions): Redis {
    const client = new Redis({ retryStrategy: () => null, maxRetriesPerRequest: 0, ...options });
    client.on("error", () => {});
    clients.push(client);
    return client;
  }
  return {
    proxy,
    directPorts,
    proxiedPorts,
    startRedis,
    client: (source, { node = 1, ...options } = {}) =>
      open({ Connector: connectorFrom(source), port: proxiedPorts[node - 1] as number, ...options }),
    direct: (node = 1) => open({ port: directPorts[node - 1] as number }),
    async raw(source, node = 1) {
      const socket = connect({
        port: proxiedPorts[node - 1] as number,
        host: "127.0.0.1",
        localAddress: addressOf(source),
      });
      sockets.push(socket);
      await once(socket, "connect");
      return new RawClient(socket);
    },
    async close() {
      for (const client of clients) client.disconnect();
      for (const socket of sockets) socket.destroy();
      await proxy.close();
      await Promise.all(
        servers.map((server) => {
          if (server.exitCode !== null || server.signalCode !== null) return undefined;
          server.kill("SIGKILL");
          return once(server, "exit");
        }),
      );
      rmSync(folder, { recursive: true, force: true });
    },
  };
}

/** A raw TCP client that records the exact chunks that it receives, and how the connection ends. */
export class RawClient {
  readonly socket: Socket;
  readonly pieces: Buffer[] = [];
  /** How the connection ended, such as `end` or `ECONNRESET`. */
  ending: string | undefined;
  private readonly waiters = new Set<() => void>();

  constructor(socket: Socket) {
    this.socket = socket;
    socket.setNoDelay();
    socket.on("data", (piece: Buffer) => {
      this.pieces.push(piece);
      this.wake();
    });
    socket.on("end", () => this.end("end"));
    socket.on("error", (error: NodeJS.ErrnoException) => this.end(error.code ?? error.message));
    socket.on("close", () => this.end("close"));
  }

  get text(): string {
    return Buffer.concat(this.pieces).toString("latin1");
  }

  send(text: string): void {
    this.socket.write(text, "latin1");
  }

  /** Resolves once the text received so far satisfies the condition. */
  async until(condition: (text: string) => boolean): Promise<string> {
    while (!condition(this.text)) {
      if (this.ending) throw new Error(`The connection ended with ${this.ending} after ${JSON.stringify(this.text)}`);
      await new Promise<void>((resolve) => this.waiters.add(resolve));
    }
    return this.text;
  }

  /** Resolves with the way the connection ended. */
  async ended(): Promise<string> {
    while (!this.ending) await new Promise<void>((resolve) => this.waiters.add(resolve));
    return this.ending;
  }

  private end(how: string): void {
    this.ending ??= how;
    this.wake();
  }

  private wake(): void {
    for (const waiter of this.waiters) waiter();
    this.waiters.clear();
  }
}

/**
 * Returns whether the promise is still pending after `ms`, which is long enough for any undelayed operation to finish.
 */
export async function isPending(promise: Promise<unknown>, ms = 150): Promise<boolean> {
  const pending = Symbol("pending");
  const timer = new Promise((resolve) => setTimeout(() => resolve(pending), ms));
  return (await Promise.race([promise.catch(() => undefined), timer])) === pending;
}

/** Polls until the condition is true. It has no timeout of its own, and relies on the test's. */
export async function until(condition: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await condition())) await new Promise((resolve) => setTimeout(resolve, 10));
}
