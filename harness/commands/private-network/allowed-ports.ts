// Lets the loopback ports of `--allow-port` into a private network. A socket stays in the network in which it was opened, so the process
// inside listens and hands its listeners to the process outside, which connects their clients to the user's server.
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { createServer, Server, type Socket } from "node:net";
import { UnavailableError } from "../../core/errors.ts";
import { connectTo } from "../../service/http.ts";

const LOOPBACK_ADDRESSES = ["127.0.0.1", "::1"];

/** @throws UnavailableError if no server listens on one of the ports */
export async function requireServers(ports: readonly number[]): Promise<void> {
  for (const port of ports) {
    const socket = await connectTo(port);
    if (!socket)
      throw new UnavailableError(
        `--allow-port ${port}: nothing listens on localhost:${port}. Start that server first.`,
        {
          code: "NO_SERVER",
        },
      );
    socket.destroy();
  }
}

/** Call this inside the private network. */
export async function handOverPorts(ports: readonly number[]): Promise<void> {
  for (const port of ports)
    for (const host of LOOPBACK_ADDRESSES) {
      const listener = createServer();
      // A system may have no IPv6.
      if (!(await once(listener.listen(port, host), "listening").catch(() => false))) continue;
      await new Promise((resolve) => process.send!({ port }, listener, undefined, resolve));
      listener.close();
    }
}

/** Call this outside the private network. Returns a function that closes the listeners and their connections. */
export function forwardPorts(child: ChildProcess, ports: readonly number[]): () => void {
  const listeners: Server[] = [];
  const sockets = new Set<Socket>();
  async function forward(client: Socket, port: number): Promise<void> {
    sockets.add(client.setNoDelay());
    client.on("error", () => {}).on("close", () => sockets.delete(client));
    const server = await connectTo(port);
    if (!server || client.destroyed) {
      for (const socket of [client, server]) socket?.destroy();
      return;
    }
    client.on("close", () => server.destroySoon()).pipe(server);
    server.on("close", () => client.destroySoon()).pipe(client);
  }
  child.on("message", (message, listener) => {
    const port = ports.find((one) => one === Object(message).port);
    if (port !== undefined && listener instanceof Server)
      listeners.push(listener.on("connection", (client) => void forward(client, port)));
  });
  return () => {
    for (const listener of listeners) listener.close();
    for (const socket of sockets) socket.destroy();
  };
}
