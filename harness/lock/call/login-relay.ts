import { once } from "node:events";
import net, { type AddressInfo, type Socket } from "node:net";
import tls from "node:tls";
import { ioredisOptions, type LockNode } from "../../contracts/lock-adapter.ts";
import { encodeRequest, withoutLogin } from "../../redis/encode-request.ts";
import { encodeReply, RequestParser } from "../../redis/resp.ts";

/**
 * A local proxy that adds the Redis server's TLS, login and database to connections from a client that lacks these
 * settings.
 */
export interface RedisAuthProxy {
  address: Pick<LockNode, "host" | "port">;
  /** Allows this socket to use the relay. The relay is authenticated, so it rejects all other connections. */
  admit(socket: Socket): void;
  close(): void;
}

const LOOPBACK = "127.0.0.1";

export const needsRedisAuthProxy = ({ password, tls, db }: LockNode): boolean => Boolean(password || tls || db);

export async function startRedisAuthProxy(node: LockNode): Promise<RedisAuthProxy> {
  const admitted = new Set<string>();
  const server = net.createServer({ noDelay: true }, (client) => {
    client.unref().on("error", () => {});
    // Check the allowlist when the first bytes arrive, because this process has registered its own sockets by then.
    client.once("readable", () => {
      if (admitted.delete(`${client.remoteAddress}:${client.remotePort}`)) relay(client, node);
      else client.destroy();
    });
  });
  await once(server.listen(0, LOOPBACK).unref(), "listening");
  return {
    address: { host: LOOPBACK, port: (server.address() as AddressInfo).port },
    admit(socket) {
      socket.prependOnceListener("connect", () => {
        const address = `${socket.localAddress}:${socket.localPort}`;
        admitted.add(address);
        socket.once("close", () => admitted.delete(address));
      });
    },
    close: () => void server.close(),
  };
}

function relay(client: Socket, node: LockNode): void {
  const { host, port, username, password, db } = node;
  const encryption = ioredisOptions(node).tls;
  const server: Socket = encryption ? tls.connect({ host, port, ...encryption }) : net.connect({ host, port });
  server.setNoDelay().unref();
  server.on("error", () => (client.destroyed ? undefined : client.resetAndDestroy()));
  client.once("close", () => server.end());
  const login = password === undefined ? undefined : ["AUTH", ...(username ? [username] : []), password];
  const select = ["SELECT", String(db)];
  const greeting = [...(login ? [login] : []), ...(db === 0 ? [] : [select])];
  // Client commands wait until AUTH and SELECT have succeeded, because they could otherwise reach the wrong database.
  greet(server, greeting).then(
    () => {
      server.pipe(client);
      forwardRequests(client, server, { AUTH: encodeRequest(login ?? select), SELECT: encodeRequest(select) });
    },
    () => {
      server.destroy();
      client.destroy();
    },
  );
}

/** @throws Error unless each command is answered with OK */
async function greet(server: Socket, commands: readonly string[][]): Promise<void> {
  for (const command of commands) server.write(encodeRequest(command));
  const wanted = "+OK\r\n".repeat(commands.length);
  for (let replies = ""; replies !== wanted;) {
    await once(server, "readable");
    replies += server.read() ?? "!";
    if (!wanted.startsWith(replies)) throw new Error("the server refused the handshake");
  }
}

/**
 * Forwards a client's Redis commands, substituting the test server's credentials and database for its own.
 * @param replacements the bytes to send instead of a command such as AUTH or SELECT, by command name
 */
function forwardRequests(client: Socket, server: Socket, replacements: Readonly<Record<string, Buffer>>): void {
  const parser = new RequestParser();
  const encode = (words: string[]): Buffer =>
    replacements[words[0]!.toUpperCase()] ?? Buffer.from(encodeReply(withoutLogin(words), 2), "latin1");
  client.on("data", (bytes: Buffer) => {
    const requests: string[][] = [];
    try {
      parser.push(bytes, requests);
    } catch {
      client.destroy();
    }
    if (requests.length > 0) server.write(Buffer.concat(requests.map(encode)));
  });
  client.resume();
}
