import type { Socket } from "node:net";
import type { ConnectDestination, interceptConnect } from "../../core/intercept-connect.ts";
import type { ServerKind } from "./addresses.ts";

export interface ConnectionGuardSettings {
  /** The protocols (Redis, PostgreSQL) for which connections to anything but an allowed server are blocked. */
  kinds: readonly ServerKind[];
  /** The endpoints and Unix sockets to which connections are allowed, because the user named them in an option. */
  named: readonly string[];
  /** Known endpoints of the user's own servers. Connections to them are blocked before they open. */
  own: Readonly<Record<string, ServerKind>>;
  /** True in a private network, where only a Unix socket can reach an outside server. */
  isNetworkPrivate: boolean;
  /** True to fail connections to other machines, as a private network would, without stopping the run. */
  refusesOutside: boolean;
  /** The allowlist file, with one `IP:port` line per test server. Lines are added during the run. */
  allowedFile: string;
  /** The file to which each blocked connection is appended as a JSON line. */
  refusalsFile: string;
  /** The source of the regular expression that matches loopback host names. */
  localNames: string;
  redisCommands: readonly string[];
}

/**
 * Installs the connection guard. This function is serialized and preloaded into the user's Node processes, so it must be
 * self-contained.
 * @param load the target process's `require`
 */
export function installConnectionGuard(
  settings: ConnectionGuardSettings,
  load: NodeJS.Require,
  intercept: typeof interceptConnect,
): void {
  const fs: typeof import("node:fs") = load("fs");
  const { prototype } = (load("net") as typeof import("node:net")).Socket;

  /** A connection whose protocol is not known yet. `sent` has its first bytes. */
  type Dial = { endpoint: string; origin: Error; sent: string };
  const dials = new WeakMap<Socket, Dial>();
  const STACK_FRAMES = 50;
  const SNIFFED_BYTES = 16_384;

  function captureStack(): Error {
    const limit = Error.stackTraceLimit;
    Reflect.set(Error, "stackTraceLimit", STACK_FRAMES);
    const origin = new Error();
    Reflect.set(Error, "stackTraceLimit", limit);
    return origin;
  }

  // ioredis connects asynchronously, when the user's code is no longer on the stack. So record where recent clients were
  // constructed.
  const KEPT_CLIENTS = 100;
  const clients: { client: WeakRef<{ stream?: unknown }>; origin: Error }[] = [];
  const events = load("events");
  const { init } = events;
  events.init = function (this: object, ...args: unknown[]) {
    if ("sendCommand" in this) clients.push({ client: new WeakRef(this as object), origin: captureStack() });
    if (clients.length > KEPT_CLIENTS) clients.shift();
    return init.apply(this, args);
  };

  /** Detects the protocol from a connection's first bytes. Returns undefined if more bytes are needed. */
  function recognise(sent: string): ServerKind | "other" | undefined {
    if (sent.startsWith("\0")) {
      if (sent.length < 8) return undefined;
      // In a PostgreSQL startup message, the length is followed by major version 3, or by 1234 for an encryption or cancel request.
      const bytes = Buffer.from(sent, "latin1");
      const [length, major, minor] = [bytes.readUInt32BE(0), bytes.readUInt16BE(4), bytes.readUInt16BE(6)];
      if (major === 1234 && minor >= 5678 && minor <= 5680) return "postgres";
      if (major !== 3) return "other";
      // A Kafka request can start with the same bytes, but only PostgreSQL continues with a parameter name.
      return length > 8 && sent.length === 8 ? undefined : /\w/.test(sent.charAt(8)) ? "postgres" : "other";
    }
    if (/^\*\d+\r\n/.test(sent)) return "redis";
    if (/^(\*\d*\r?|[A-Z]*)$/.test(sent)) return undefined;
    // Recognize inline Redis commands only in uppercase, because memcached uses the same words in lowercase.
    const [, name = "", rest = "", lineEnd] = /^([A-Z]+)( .*)?(?:\r?(\n)|\r?$)/.exec(sent) ?? [];
    if (!settings.redisCommands.includes(name.toLowerCase()) || /^ \/| HTTP\/1\.\d$/.test(rest)) return "other";
    return lineEnd || sent.length >= SNIFFED_BYTES ? "redis" : undefined;
  }

  function isPrivateServer(address: string): boolean {
    try {
      return fs.readFileSync(settings.allowedFile, "utf8").split("\n").includes(address);
    } catch {
      // Treat a missing allowlist file as empty: it is deleted when the run ends, along with the test servers.
      return false;
    }
  }

  function isAllowed({ remoteAddress, remotePort }: Socket, { endpoint }: Dial): boolean {
    if (settings.named.includes(endpoint)) return true;
    if (endpoint.startsWith("/")) return false;
    // Allow a socket without a peer, such as one that a fault has reset, because its bytes cannot reach any server.
    if (settings.isNetworkPrivate || remoteAddress === undefined) return true;
    return isPrivateServer(`${remoteAddress.replace("::ffff:", "")}:${remotePort}`);
  }

  function refuse(socket: Socket, kind: ServerKind, { endpoint, origin }: Dial): Error {
    const made = clients.find(({ client }) => client.deref()?.stream === socket)?.origin;
    const files = [process.argv[1], ...Object.keys(load.cache)].filter(
      (file) => file && !file.includes("/node_modules/"),
    );
    const refusal = { kind, endpoint, stack: `${made?.stack}\n${origin.stack}`, files };
    try {
      fs.appendFileSync(settings.refusalsFile, `${JSON.stringify(refusal)}\n`);
    } catch {
      // Block the connection even if it cannot be logged.
    }
    return new Error(`Holdfast blocked this connection: ${endpoint} is not one of this run's test servers.`);
  }

  function readEndpoint({ host, port, path }: ConnectDestination): string {
    if (typeof path === "string" && path !== "") return load("path").resolve(path);
    const name = typeof host === "string" && host !== "" ? host.toLowerCase() : "localhost";
    return `${new RegExp(settings.localNames).test(name) ? "localhost" : name.includes(":") ? `[${name}]` : name}:${port}`;
  }

  intercept(prototype, (socket, destination) => {
    const dial = { endpoint: readEndpoint(destination), origin: captureStack(), sent: "" };
    dials.set(socket, dial);
    const kind = settings.own[dial.endpoint];
    const isOwn = kind && !isPrivateServer(dial.endpoint.replace("localhost", "127.0.0.1"));
    const isOutside = settings.refusesOutside && !/^(localhost:|\/)/.test(dial.endpoint);
    if (!isOwn && !isOutside) return undefined;
    const unreachable = () =>
      Object.assign(
        new Error(`Holdfast blocked the connection to ${dial.endpoint}, an external service that has no stub.`),
        {
          code: "ENETUNREACH",
        },
      );
    return { refuse: () => (isOwn ? refuse(socket, kind, dial) : unreachable()) };
  });

  type Chunk = { chunk: Buffer | string; encoding: BufferEncoding };

  /** Detects the protocol from outgoing bytes, and returns an error if the write must be blocked. */
  function inspect(socket: Socket, dial: Dial, chunks: readonly Chunk[]): Error | undefined {
    for (const { chunk, encoding } of chunks) {
      const bytes = typeof chunk === "string" ? Buffer.from(chunk.slice(0, SNIFFED_BYTES), encoding) : chunk;
      dial.sent += bytes.toString("latin1", 0, SNIFFED_BYTES - dial.sent.length);
    }
    // If the server spoke first, as in SMTP, the protocol is neither Redis nor PostgreSQL.
    const kind = socket.bytesRead > 0 ? "other" : recognise(dial.sent);
    if (kind === undefined) return undefined;
    if (kind !== "other" && settings.kinds.includes(kind) && !isAllowed(socket, dial))
      return refuse(socket, kind, dial);
    dials.delete(socket);
    return undefined;
  }

  // All socket writes pass through `_writeGeneric`, before any TLS encryption. Node calls it again for writes queued while
  // connecting.
  const write = Reflect.get(prototype, "_writeGeneric");
  type Write = [isList: boolean, data: never, encoding: BufferEncoding, done: (error: Error) => void];
  Reflect.set(prototype, "_writeGeneric", function (this: Socket & { _parent: Socket }, ...args: Write) {
    // If this TLS socket wraps a tracked TCP socket, move the tracking state to the TLS socket.
    const wrapped = dials.get(this._parent);
    if (wrapped) dials.set(this, wrapped).delete(this._parent);
    const [isList, data, encoding, done] = args;
    const dial = this.connecting ? undefined : dials.get(this);
    const error = dial && inspect(this, dial, isList ? data : [{ chunk: data, encoding }]);
    return error ? done(error) : write.apply(this, args);
  });
}
