import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import type { MutexReply, MutexRequest } from "../../contracts/mutex-server.ts";

export interface MutexServer {
  /** The mutex server's host and port, such as `127.0.0.1:41234`. */
  readonly address: string;
  close(): Promise<void>;
}

/** Starts an in-memory mutex server on a free loopback port. */
export async function startMutexServer(): Promise<MutexServer> {
  const holders = createInMemoryLockTable<Socket>();
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    let rest = "";
    sockets.add(socket);
    socket.setNoDelay(true);
    socket.setEncoding("utf8");
    socket.on("error", () => {});
    socket.on("close", () => {
      sockets.delete(socket);
      holders.leave(socket);
    });
    socket.on("data", (chunk: string) => {
      const lines = (rest + chunk).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) socket.write(`${JSON.stringify(answer(JSON.parse(line) as MutexRequest, socket))}\n`);
    });
  });

  function answer(request: MutexRequest, socket: Socket): MutexReply {
    const { id, key } = request;
    if (request.ask === "release") {
      return { id, reply: holders.release(key, Number(request.token)) ? "released" : "not-owner" };
    }
    const token = holders.acquire(key, socket);
    return token === undefined ? { id, reply: "refused" } : { id, reply: "granted", token };
  }

  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  return {
    address: `127.0.0.1:${port}`,
    async close() {
      for (const socket of sockets) socket.destroy();
      await new Promise<void>((resolve) => server.close(() => resolve()));
    },
  };
}

/** Who holds which key. A holder is any value that identifies a client, such as its connection. */
interface KeyHolders<Holder> {
  /**
   * Locks the key and returns its ownership token. Returns undefined if the key is already locked, even by the same
   * holder.
   */
  acquire(key: string, holder: Holder): number | undefined;
  /** Unlocks the key. Returns false if the token does not own it. */
  release(key: string, token: number): boolean;
  /** Frees all keys of the holder. */
  leave(holder: Holder): void;
}

export function createInMemoryLockTable<Holder>(): KeyHolders<Holder> {
  const held = new Map<string, { token: number; holder: Holder }>();
  let lastToken = 0;
  return {
    acquire(key, holder) {
      if (held.has(key)) return undefined;
      lastToken += 1;
      held.set(key, { token: lastToken, holder });
      return lastToken;
    },
    release(key, token) {
      return held.get(key)?.token === token && held.delete(key);
    },
    leave(holder) {
      for (const [key, hold] of held) if (hold.holder === holder) held.delete(key);
    },
  };
}
