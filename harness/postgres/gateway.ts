import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import net from "node:net";
import { join } from "node:path";
import { type TlsTermination, terminateTls } from "../core/tls/terminate.ts";
import { type ByteConnection, type ConnectionAcceptor, pipe, wrapSocketAsByteConnection } from "../core/wire.ts";
import { isInPrivateNetwork } from "../sandbox/current.ts";
import type { TestServerAddress } from "../sandbox/servers/addresses.ts";
import { makeEnvironment } from "./address.ts";
import { type PlainOptions, PlainServer } from "./plain-server.ts";
import { asksForEncryption, OPENING_BYTES, SSL } from "./protocol.ts";

const LOOPBACK = "127.0.0.1";

/**
 * Accepts a client's connection.
 * @param clientPort the client's source port, which identifies its process
 */
type AcceptFrom = (client: ByteConnection, clientPort: number) => ByteConnection;

export interface GatewayOptions extends Omit<PlainOptions, "password"> {
  /** The URL scheme for DATABASE_URL, such as `postgresql+asyncpg`. */
  scheme?: string | undefined;
}

/**
 * A password-protected TCP port through which real processes reach the private PostgreSQL server, with or without TLS.
 */
export interface Gateway {
  /** This process's environment, with its PostgreSQL variables pointing to the gateway. */
  environment: NodeJS.ProcessEnv;
  /** Only the variables that point to the gateway, and that make clients trust its certificate. */
  variables: Record<string, string>;
  address: TestServerAddress;
  password: string;
  server: Pick<PlainServer, "accept" | "acceptWith" | "shutDown">;
  /** Opens an additional port, and passes its decrypted connections to `accept`. The port closes with the gateway. */
  listen(accept: AcceptFrom, port?: number): Promise<number>;
  wasUsed(): boolean;
  close(): Promise<void>;
}

export async function openGateway(
  folder: string,
  options: GatewayOptions,
  inherited: NodeJS.ProcessEnv = process.env,
): Promise<Gateway> {
  const password = randomBytes(16).toString("hex");
  // Accept any password in a private network, because only the run's processes can connect.
  const server = await PlainServer.open(folder, { password: isInPrivateNetwork() ? undefined : password, ...options });
  const tls = terminateTls();
  const listeners: net.Server[] = [];
  const sockets = new Set<net.Socket>();
  let wasUsed = false;

  async function listen(accept: AcceptFrom, wantedPort = 0): Promise<number> {
    const listener = net.createServer({ noDelay: true }, (socket) => {
      wasUsed = true;
      sockets.add(socket);
      socket.on("error", () => {}).on("close", () => sockets.delete(socket));
      const { remotePort = 0 } = socket;
      negotiate(socket, tls, (client) => accept(client, remotePort));
    });
    listeners.push(listener);
    await once(listener.listen(wantedPort, LOOPBACK), "listening");
    const { port } = listener.address() as net.AddressInfo;
    return port;
  }

  const port = await listen((client) => server.accept(client));
  // Drop inherited PG* variables, which could point libpq to another server or to its certificates.
  const others = Object.entries(inherited).filter(([name]) => !/^PG[A-Z]/.test(name));
  const address = makeEnvironment(LOOPBACK, port, password, options.scheme);
  const variables = { ...address, ...storeCertificate(tls.ca, folder, inherited) };
  return {
    environment: { ...Object.fromEntries(others), ...variables },
    variables,
    address: { url: address.DATABASE_URL!, host: LOOPBACK, port: String(port), password },
    password,
    server,
    listen,
    wasUsed: () => wasUsed,
    async close() {
      for (const listener of listeners) listener.close();
      for (const socket of sockets) socket.destroy();
      await server.close();
    },
  };
}

/** Answers a client's requests for encryption, and then passes its connection on. */
function negotiate(socket: net.Socket, tls: TlsTermination, accept: ConnectionAcceptor, earlier: Buffer[] = []): void {
  socket.once("data", (chunk: Buffer) => {
    const first = Buffer.concat([...earlier, chunk]);
    if (first[0] === 0 && first.length < OPENING_BYTES) return negotiate(socket, tls, accept, [first]);
    if (!asksForEncryption(first)) return serve(socket, accept).receive(first);
    const isTls = first.readInt32BE(4) === SSL;
    socket.write(isTls ? "S" : "N");
    if (isTls) serve(tls.decrypt(socket), accept);
    else negotiate(socket, tls, accept);
  });
}

function serve(socket: net.Socket, accept: ConnectionAcceptor): ReturnType<ConnectionAcceptor> {
  const wire = accept({
    ...wrapSocketAsByteConnection(socket),
    lost: () => void (socket.destroyed || socket.resetAndDestroy()),
  });
  pipe(socket, wire);
  return wire;
}

/**
 * Writes the gateway's certificate to a file, and returns the variables that make Node and libpq trust it. Node reads
 * only one extra file, so the user's certificates are appended.
 */
function storeCertificate(
  certificate: string,
  folder: string,
  { NODE_EXTRA_CA_CERTS: usersFile }: NodeJS.ProcessEnv,
): Record<string, string> {
  const file = join(folder, "certificates.pem");
  writeFileSync(file, certificate + (usersFile && existsSync(usersFile) ? readFileSync(usersFile, "utf8") : ""));
  return { NODE_EXTRA_CA_CERTS: file, PGSSLROOTCERT: file };
}
