import type { Socket } from "node:net";
import { UnavailableError } from "../core/errors.ts";
import { type ByteConnection, forwardWithBackpressure, whenDrained } from "../core/wire.ts";
import { ADMIN_DATABASE, socketIn } from "./address.ts";
import { Backend } from "./backend.ts";
import { type Batch, Batcher, ReplySplitter } from "./batches.ts";
import { isWaiting } from "./locks.ts";
import {
  createImplicitRole,
  describeHiddenPolicies,
  hasPolicies,
  type LoginResolver,
  Logins,
  readDirectory,
} from "./logins.ts";
import * as wire from "./protocol.ts";
import { real } from "./real.ts";

/** How long one statement may delay those of other connections, when statements are sent sequentially. */
const MAX_TURN_MS = 500;
const POLL_INTERVAL_MS = 2;

export interface PlainOptions {
  /**
   * The password that clients must give. Without a password, the relay also answers yes to a TLS request that reaches
   * it, but stays in plain text, as simulated TLS does.
   */
  password?: string | undefined;
  /** True to forward statements immediately, so that those of different connections run concurrently. */
  isParallel?: boolean;
  /** True for setup connections, which may bypass row-level security, as the tables' owner does. */
  isSetup?: boolean;
  /** Rewrites each SQL statement. Not supported with `isParallel`. */
  rewrite?(sql: string): string;
  fail(error: Error): void;
}

interface Connection {
  client: ByteConnection;
  replies: ReplySplitter;
  /** The name of the client's process. */
  name: string;
  logins: LoginResolver;
  startup?: Buffer;
  socket?: Socket;
  pid?: number | undefined;
  /** The number of batches on this connection that await a reply. */
  open: number;
}

/**
 * Relays connections to a PostgreSQL that runs in real time, and accepts any user or database name. Unless `isParallel`
 * is set, it serializes statements: each is sent once the previous one has finished or is waiting for a lock.
 */
export class PlainServer {
  private readonly connections = new Set<Connection>();
  private readonly logins = new Logins();
  /** For each database, an unknown user name whose login was given superuser rights. */
  private readonly substitutedRoles = new Map<string, string>();
  private readonly folder: string;
  private readonly observer: Backend;
  private readonly options: PlainOptions;
  private lastTurn: Promise<void> = Promise.resolve();

  private constructor(folder: string, observer: Backend, options: PlainOptions) {
    this.folder = folder;
    this.observer = observer;
    this.options = options;
  }

  static async open(folder: string, options: PlainOptions): Promise<PlainServer> {
    return new PlainServer(folder, await Backend.open(folder, ADMIN_DATABASE), options);
  }

  accept(client: ByteConnection, name = ""): ByteConnection {
    return this.acceptWith(this.logins, client, name);
  }

  /**
   * Accepts a client's connection.
   * @param logins chooses the connection's database and role
   */
  acceptWith(logins: LoginResolver, client: ByteConnection, name = ""): ByteConnection {
    const batcher = new Batcher();
    const replies = new ReplySplitter(() => {}, { keepsReplies: false });
    const connection: Connection = { client, name, logins, replies, open: 0 };
    let queuedBatches = 0;
    this.connections.add(connection);
    const end = () =>
      this.inTurn(async () => {
        if (connection.socket) connection.socket.end();
        else {
          this.connections.delete(connection);
          client.finished();
        }
      });
    return {
      receive: (bytes) => {
        const { socket } = connection;
        // After the login, bytes can be forwarded unparsed, unless statements must be serialized.
        if (this.options.isParallel && socket && queuedBatches === 0 && batcher.isEmpty)
          return void socket.write(bytes);
        for (const batch of batcher.push(bytes)) {
          queuedBatches += 1;
          this.inTurn(() => this.take(connection, batch).finally(() => queuedBatches--));
        }
      },
      whenRead: (callback) => whenDrained(connection.socket, callback),
      finished: end,
      lost: end,
    };
  }

  /**
   * Terminates the matching processes' connections like a PostgreSQL fast shutdown, by sending SIGTERM to their
   * backends.
   */
  shutDown(isHit: (process: string) => boolean): void {
    this.inTurn(async () => {
      const pids = [...this.connections].flatMap(({ name, pid }) => (pid && isHit(name) ? [pid] : []));
      await this.observer.query(`select pg_terminate_backend(unnest('{${pids}}'::int[]))`);
    });
  }

  async close(): Promise<void> {
    await this.lastTurn;
    const sockets = [...this.connections].flatMap(({ socket }) => socket ?? []);
    // With `isParallel`, close without waiting, because an abandoned statement may still be running.
    if (this.options.isParallel) for (const socket of sockets) socket.destroy();
    else
      await Promise.all(
        sockets.map((socket) => new Promise((resolve) => socket.once("close", resolve).resume().end())),
      );
    // Check for row-level security again, because the service may have created its policies after logging in.
    this.inTurn(async () => {
      if (this.substitutedRoles.size === 0 || this.observer.isClosed) return;
      for (const database of (await readDirectory(this.observer)).databases) await this.refuseSubstitutedRole(database);
    });
    await this.lastTurn;
    await this.observer.close();
  }

  /**
   * @throws UnavailableError if an unknown user got superuser rights, and so bypassed this database's row-level
   * security
   */
  private async refuseSubstitutedRole(database: string): Promise<void> {
    const user = this.substitutedRoles.get(database);
    if (user !== undefined && (await hasPolicies(this.folder, database)))
      throw new UnavailableError(describeHiddenPolicies("A program", user));
  }

  private inTurn(job: () => Promise<void>): void {
    this.lastTurn = this.lastTurn.then(job).catch(this.options.fail);
  }

  private async take(connection: Connection, batch: Batch): Promise<void> {
    const { client, socket, startup } = connection;
    const { password, rewrite = String } = this.options;
    const message = batch.messages[0]!;
    try {
      if (socket) {
        const messages = batch.messages.map((one) => wire.changeSql(one, rewrite));
        if (this.options.isParallel) socket.write(Buffer.concat(messages));
        else await this.sendAndWait(connection, { ...batch, messages });
      } else if (wire.asksForEncryption(message)) client.receive(Buffer.from(password === undefined ? "S" : "N"));
      else if (startup && batch.type === "p" && wire.readTexts(message)[0] === password)
        await this.connect(connection, startup);
      else if (startup || batch.type !== wire.OPENING || message.length < wire.OPENING_BYTES) {
        client.receive(wire.encodeError("FATAL", { code: "28P01", text: "password authentication failed" }));
        client.finished();
      } else if (password === undefined || message.readInt32BE(4) === wire.CANCEL)
        await this.connect(connection, message);
      else {
        connection.startup = message;
        client.receive(wire.encode("R", wire.int32(wire.CLEARTEXT_PASSWORD)));
      }
    } catch (error) {
      client.lost();
      throw error;
    }
  }

  private async connect(connection: Connection, message: Buffer): Promise<void> {
    const { client, replies } = connection;
    let first = message;
    if (message.readInt32BE(4) !== wire.CANCEL) {
      const startup = wire.readStartup(message);
      const login = connection.logins.resolve(startup, await readDirectory(this.observer));
      const user = startup.get("user") ?? login.user;
      if (user !== login.user && !this.options.isSetup) {
        this.substitutedRoles.set(login.database, user);
        await this.refuseSubstitutedRole(login.database);
      }
      // Create a role for an unknown user name, but log in as that role only with `isParallel`. In a simulation such a
      // client runs as the superuser, so it must do the same during the simulation's setup and its replays on real
      // processes.
      if (user !== login.user && (await createImplicitRole(this.observer, user)) && this.options.isParallel)
        login.user = user;
      first = wire.encodeStartup(new Map([...startup, ...Object.entries(login)]), message.readInt32BE(4));
    }
    connection.socket = real
      .connect(socketIn(this.folder))
      .on("error", () => {})
      .on("close", () => {
        this.connections.delete(connection);
        client.finished();
      });
    forwardWithBackpressure(connection.socket, client);
    connection.socket.on("data", (bytes: Buffer) => {
      if (!this.options.isParallel || connection.pid === undefined) replies.push(bytes);
    });
    replies.expect({ messages: [first] }, (reply) => {
      connection.pid = reply.find((one) => wire.readType(one) === "K")?.readInt32BE(5);
    });
    connection.socket.write(first);
  }

  private async sendAndWait(connection: Connection, batch: Batch): Promise<void> {
    const { socket, replies, pid } = connection;
    let wake = () => {};
    connection.open += 1;
    replies.expect(batch, () => {
      connection.open -= 1;
      wake();
    });
    socket!.write(Buffer.concat(batch.messages));
    const isRunning = () => connection.open > 0 && this.connections.has(connection);
    for (let ms = 0; isRunning() && ms < MAX_TURN_MS; ms += POLL_INTERVAL_MS) {
      await new Promise<void>((resolve) => {
        wake = resolve;
        real.setTimeout(resolve, POLL_INTERVAL_MS);
      });
      if (isRunning() && pid && (await isWaiting(this.observer, pid))) return;
    }
  }
}
