// Lets the endpoints that the user named into a private network. A socket stays in the network in which it was opened,
// so the process inside listens and hands its listeners to the process outside, which connects their clients to the
// user's server.
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { connect, createServer, isIP, Server, type Socket } from "node:net";

export interface ForwardedEndpoint {
  host: string;
  port: number;
  /** The addresses that stand for the host inside the private network. */
  addresses: readonly string[];
}

/** @param allowed endpoints, as `normalizeHostPort` writes them, and socket paths */
export function listForwardedEndpoints(allowed: readonly string[]): ForwardedEndpoint[] {
  const endpoints = allowed.flatMap((text) => {
    const [, host, port] = /^\[?([^/]+?)\]?:(\d+)$/.exec(text) ?? [];
    return host ? { host, port: Number(port) } : [];
  });
  return endpoints.map(({ host, port }) => {
    const own = `127.79.0.${1 + endpoints.findIndex((other) => other.host === host)}`;
    return { host, port, addresses: host === "localhost" ? ["127.0.0.1", "::1"] : [isIP(host) ? host : own] };
  });
}

/** Connects to an endpoint outside. Undefined if that fails. */
export async function reach({ host, port }: Pick<ForwardedEndpoint, "host" | "port">): Promise<Socket | undefined> {
  const socket = connect({ host, port, noDelay: true, allowHalfOpen: true }).on("error", () => {});
  return await once(socket, "connect").then(
    () => socket,
    () => undefined,
  );
}

/** Call this inside the private network. */
export async function handOverPorts(endpoints: readonly ForwardedEndpoint[]): Promise<void> {
  for (const [forwarded, { port, addresses }] of endpoints.entries())
    for (const address of addresses) {
      const listener = createServer();
      // A system may have no IPv6.
      if (!(await once(listener.listen(port, address), "listening").catch(() => false))) continue;
      await new Promise((resolve) => process.send!({ forwarded }, listener, undefined, resolve));
      listener.close();
    }
}

/** Call this outside the private network. Returns a function that closes the listeners and their connections. */
export function forwardPorts(child: ChildProcess, endpoints: readonly ForwardedEndpoint[]): () => void {
  const listeners: Server[] = [];
  const sockets = new Set<Socket>();
  async function forward(client: Socket, endpoint: ForwardedEndpoint): Promise<void> {
    sockets.add(client.setNoDelay());
    client.on("error", () => {}).on("close", () => sockets.delete(client));
    const server = await reach(endpoint);
    if (!server || client.destroyed) {
      for (const socket of [client, server]) socket?.destroy();
      return;
    }
    client.on("close", () => server.destroySoon()).pipe(server);
    server.on("close", () => client.destroySoon()).pipe(client);
  }
  child.on("message", (message, listener) => {
    const endpoint = endpoints[Object(message).forwarded];
    if (endpoint && listener instanceof Server)
      listeners.push(listener.unref().on("connection", (client) => void forward(client, endpoint)));
  });
  return () => {
    for (const listener of listeners) listener.close();
    for (const socket of sockets) socket.destroy();
  };
}
