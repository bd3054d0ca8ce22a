import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { LockNode } from "../../contracts/lock-adapter.ts";
import type { RunServers } from "../run/run-servers.ts";
import { authChallengeSchema, readJsonLines, sendLine, signNonce } from "./wire.ts";

/**
 * The server at the end of a tunnel. Servers and proxies of a run listen on loopback only. Workers on other hosts
 * connect to the one open port of the orchestrator and name a server, and the orchestrator passes the connection on to
 * it.
 */
interface TunnelTarget {
  host: string;
  port: number;
  /** The proxy recognises the worker by this source address. */
  localAddress?: string | undefined;
}

/**
 * Resolves the server that a remote worker asks for to a local address: a lock server (`node:2`), the `queue`, or the
 * log of side effects (`witness`).
 */
export function resolveTunnelTarget(servers: RunServers, name: string, worker: number): TunnelTarget | undefined {
  const node = nodeOf(servers, name);
  if (!node) return undefined;
  const { host, port } = node;
  const { mark } = worker > 0 ? servers.markOf(worker) : {};
  if (!mark) return { host, port };
  if ("ownPorts" in mark) return { host, port: mark.ownPorts[port] ?? port };
  return { host, port, localAddress: mark.ports.includes(port) ? mark.localAddress : undefined };
}

function nodeOf({ lockNodes, queueNodes, witnessNode }: RunServers, name: string): LockNode | undefined {
  // Use the queue's dedicated Redis server if there is one, and otherwise the lock's. A multi-host run starts a
  // dedicated one only if it uses it.
  if (name === "queue") return queueNodes({ queueOn: "own" }).ofWorkers;
  if (name === "witness") return witnessNode;
  return lockNodes.find((_, index) => name === `node:${index + 1}`);
}

/** Connects a socket with a server, both ways, until either ends. */
export function forwardSocket(socket: Socket, first: Buffer, target: TunnelTarget): void {
  const upstream = connect({ ...target, noDelay: true });
  join(socket, upstream);
  upstream.write(first);
}

function join(one: Socket, other: Socket): void {
  for (const [from, to] of [
    [one, other],
    [other, one],
  ] as const) {
    from.on("error", () => to.resetAndDestroy());
    from.on("close", () => to.destroy());
    from.pipe(to);
  }
}

interface TunnelOptions {
  /** The orchestrator's address. */
  host: string;
  port: number;
  token: string;
  worker: number;
  target: string;
}

/** A port of this host's loopback that leads to a server of the run. */
export interface Tunnel {
  port: number;
  close(): void;
}

export async function openTunnel(options: TunnelOptions): Promise<Tunnel> {
  const sockets = new Set<Socket>();
  const keep = (socket: Socket) => {
    sockets.add(socket);
    socket.on("close", () => sockets.delete(socket));
  };
  const server: Server = createServer({ noDelay: true, pauseOnConnect: true }, (socket) => {
    keep(socket);
    keep(forwardToOrchestrator(socket, options));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = server.address();
  if (typeof address !== "object" || !address) throw new Error("a tunnel has no port");
  return {
    port: address.port,
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}

function forwardToOrchestrator(socket: Socket, { host, port, token, worker, target }: TunnelOptions): Socket {
  const upstream = connect({ host, port, noDelay: true });
  socket.on("error", () => upstream.destroy());
  upstream.on("error", () => socket.resetAndDestroy());
  upstream.on("close", () => socket.destroy());
  readJsonLines(upstream, (value, stop) => {
    const { nonce } = authChallengeSchema.parse(value);
    const rest = stop();
    sendLine(upstream, { type: "tunnel", proof: signNonce(token, nonce), worker, target });
    socket.write(rest);
    join(socket, upstream);
  });
  return upstream;
}
