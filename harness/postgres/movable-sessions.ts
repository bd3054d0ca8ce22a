// Moves open client connections to new PostgreSQL sessions, unnoticed by their clients. That changes a service's
// database without restarting it.
import type { ByteConnection, ConnectionAcceptor } from "../core/wire.ts";
import { CLIENT, encode, Framer, isFatal, isReady, OPENING, readTexts, readType } from "./protocol.ts";

const CHANGES_SESSION =
  /^\s*(SET(?!\s+(LOCAL|TRANSACTION|CONSTRAINTS)\b)|RESET|LISTEN|UNLISTEN|PREPARE|DEALLOCATE|DISCARD)\b/i;

export class MovableSessions {
  private readonly sessions = new Set<Session>();

  wrap(server: ConnectionAcceptor): ConnectionAcceptor {
    return (client) => new Session(client, server, this.sessions);
  }

  /** Makes every connection log in again, as soon as it is outside a transaction. */
  reconnect(): void {
    for (const session of this.sessions) session.reconnect();
  }
}

class Session implements ByteConnection {
  private readonly client: ByteConnection;
  private readonly accept: ConnectionAcceptor;
  private readonly open: Set<Session>;
  private readonly framer = new Framer("client");
  private readonly login: Buffer[] = [];
  /** The requests that rebuild the session's settings and prepared statements, in order and without duplicates. */
  private readonly state = new Set<string>();
  private server: ByteConnection;
  /** The number of ReadyForQuery messages that the client is waiting for. */
  private pendingReplies = 0;
  private isIdle = false;
  private mustReconnect = false;

  constructor(client: ByteConnection, accept: ConnectionAcceptor, open: Set<Session>) {
    this.client = client;
    this.accept = accept;
    this.open = open.add(this);
    this.server = this.connect(0);
  }

  receive(bytes: Buffer): void {
    this.isIdle = false;
    for (const message of this.framer.push(bytes)) this.remember(message);
    this.server.receive(bytes);
  }

  readonly finished = (): void => this.server.finished();
  readonly lost = (): void => this.server.lost();

  reconnect(): void {
    this.mustReconnect = !this.isIdle;
    if (this.mustReconnect) return;
    this.server.finished();
    this.server = this.connect(1 + this.state.size);
    this.server.receive(Buffer.concat([...this.login, Buffer.from([...this.state].join(""), "latin1")]));
  }

  private remember(message: Buffer): void {
    const type = readType(message);
    if ([OPENING, CLIENT.Query, CLIENT.Sync].includes(type)) this.pendingReplies += 1;
    if (type === OPENING || type === CLIENT.Password) this.login.push(message);
    const request = toStateRequest(message)?.toString("latin1");
    if (request === undefined) return;
    this.state.delete(request);
    this.state.add(request);
  }

  /** @param replayed the number of replayed requests, whose replies the client must not see */
  private connect(replayed: number): ByteConnection {
    const framer = new Framer("server");
    let hiddenReplies = replayed;
    const end = (how: "finished" | "lost") => {
      if (server !== this.server) return;
      this.open.delete(this);
      this.client[how]();
    };
    const server = this.accept({
      receive: (bytes) => {
        for (const message of framer.push(bytes)) {
          if (server !== this.server) return;
          if (hiddenReplies === 0 || isFatal(message)) this.passReply(message);
          else if (isReady(message)) hiddenReplies -= 1;
        }
      },
      finished: () => end("finished"),
      lost: () => end("lost"),
    });
    return server;
  }

  private passReply(message: Buffer): void {
    if (isReady(message)) this.isIdle = --this.pendingReplies === 0 && readTexts(message)[0] === "I";
    this.client.receive(message);
    if (this.mustReconnect) this.reconnect();
  }
}

/** A request that repeats a message's lasting effect on its session. Undefined if it has none. */
function toStateRequest(message: Buffer): Buffer | undefined {
  const type = readType(message);
  if (type !== CLIENT.Query && type !== CLIENT.Parse && type !== CLIENT.Close) return undefined;
  const [first = "", sql = ""] = readTexts(message);
  if (type === CLIENT.Query)
    return first.split(";").every((part) => !part.trim() || CHANGES_SESSION.test(part)) ? message : undefined;
  const isNamedStatement = type === CLIENT.Parse ? first !== "" : /^S./.test(first);
  if (isNamedStatement) return Buffer.concat([message, encode(CLIENT.Sync)]);
  return CHANGES_SESSION.test(sql) ? encode(CLIENT.Query, sql) : undefined;
}
