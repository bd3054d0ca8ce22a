import type { CommandFault } from "../contracts/command-fault.ts";
import { fateOfCommand } from "../contracts/search-faults.ts";
import { isTelemetryHost } from "../core/host-names.ts";
import { findWebhookTokens } from "../core/secret-shapes.ts";
import { normalizeUrlPath, redactAndTruncate, redactSecretPatterns } from "../core/secrets.ts";
import { registerObservedSecrets } from "../core/seen-secrets.ts";
import type { ByteConnection, ConnectionAcceptor } from "../core/wire.ts";
import { ReplyFramer } from "../faults/proxy/resp/framers.ts";
import { type Batch, Batcher } from "../postgres/batches.ts";
import { type Autocommit, findAutocommit, HeldCommit, TransactionStatus } from "../postgres/held-commit.ts";
import { readRowCount } from "../postgres/row-pause.ts";
import { classifyStatement, StatementLog } from "../postgres/statement-log.ts";
import { RequestParser } from "../redis/resp.ts";
import type { TimelineEntry } from "../results/simulation-schema.ts";
import { trackRequestCallSite } from "./places/calls.ts";
import type { SentRequest } from "./places/match-requests.ts";
import { abbreviateRedisCommand, abbreviateRedisReply, normalizeRedisCommand } from "./timeline.ts";

/** A pausable FIFO queue for one direction of a connection. */
class Gate {
  private holds = 0;
  private isDraining = false;
  private readonly waiting: (() => void)[] = [];

  pass(act: () => void): void {
    if (this.holds > 0 || this.waiting.length > 0) this.waiting.push(act);
    else act();
  }

  /** Pauses the queue, and returns the function that resumes it. */
  hold(): () => void {
    this.holds += 1;
    return () => {
      this.holds -= 1;
      // Prevent reentry: each queued request pauses and resumes this gate, so recursive draining would overflow the
      // stack.
      if (this.isDraining) return;
      this.isDraining = true;
      try {
        while (this.holds === 0 && this.waiting.length > 0) this.waiting.shift()!();
      } finally {
        this.isDraining = false;
      }
    };
  }
}

/** A command to Redis, a batch for PostgreSQL, or an HTTP request. */
export interface ProxiedRequest {
  bytes: Buffer;
  /**
   * The record that traces this request to the source line that sent it. Present only while source lines are being
   * captured.
   */
  sent?: SentRequest | undefined;
  /**
   * The normalized command, such as `GET user:*`. Undefined for requests that faults never target, such as handshakes.
   */
  kind: string | undefined;
  /** The arguments of a Redis command. */
  words?: readonly string[];
  /** The messages of a PostgreSQL request. */
  batch?: Batch;
  /** Set if this SQL request is to be paused just before it commits. */
  heldCommit?: { commit: HeldCommit; openGate?(): void };
}

/** The client process of a connection. After the process restarts, requests on its old connections are dropped. */
export interface ClientProcess {
  readonly starts: number;
}

/**
 * A connection's client process and destination. `host` identifies an HTTP server, and `server` is a Redis server's
 * index.
 */
export interface ConnectionEndpoints<From extends ClientProcess = ClientProcess> {
  actor: From | undefined;
  /** The client process, in place of `actor`, if faults must not hit it. */
  sparedActor?: From | undefined;
  host?: string;
  server?: number;
  isToPostgres?: boolean;
  isToItself?: boolean;
  isToReceiver?: boolean;
  /** True if each email on this SMTP connection counts as a request. */
  isToMail?: boolean;
}

/**
 * The callbacks through which a proxied connection reports its requests and replies, so that they can be recorded,
 * delayed or hit by faults.
 */
export interface ProxiedConnectionHooks<From extends ClientProcess = ClientProcess> {
  /** Returns true while PostgreSQL statements need not be recorded. */
  skipsStatements?(): boolean;
  /**
   * Returns a sequence number that records the order in which requests arrived. Called as soon as the client's bytes
   * arrive, even behind a paused request.
   */
  numberArrival?(): number;
  /** Called before fault injection, so that a request can be delayed. The request proceeds when `go` is called. */
  admit(link: Link<From>, kind: string, go: () => void, arrival?: number): void;
  /** Called when the client sends a request. Returns the fault injected at that request, if any. */
  sending(link: Link<From>, kind: string, name?: string): CommandFault | undefined;
  /** Called when a request reaches the server. */
  arriving(link: Link<From>, kind: string): void;
  /** Adds a timeline entry. Undefined if the run records no timeline. */
  record: ((link: Link<From>, kind: TimelineEntry["kind"], text: string, whole?: string) => TimelineEntry) | undefined;
  /** Called when reply bytes reach the client. */
  replying(link: Link<From>): void;
  closed(link: Link<From>): void;
}

const HTTP_REQUEST = /^([A-Z]{3,7}) (\/[^ ?]*)\S* HTTP\/1\.[01]\r\n/;
/** The last readable command before an email: after STARTTLS, the proxy sees only encrypted bytes. */
const MAIL_START = /^(MAIL FROM:|STARTTLS\r)/i;
export const MAIL_COMMAND = "MAIL over SMTP";
export const isHttp = (bytes: Buffer): boolean => HTTP_REQUEST.test(bytes.toString("latin1", 0, 2_000));
export const isResp = (bytes: Buffer): boolean => bytes[0] === 0x2a;
export const isTlsHandshake = (bytes: Buffer): boolean => bytes[0] === 0x16;

/**
 * A proxied client-server connection. It splits the client's byte stream into requests, so that a fault can be injected
 * at each one.
 */
export class Link<From extends ClientProcess = ClientProcess> implements ByteConnection {
  /** The client process. Undefined if the simulation's own code opened the connection. */
  readonly actor: From | undefined;
  /** The client process, in place of `actor`, if faults must not hit it. */
  readonly sparedActor: From | undefined;
  /** The index of the Redis server that the connection leads to. 0 for other connections. */
  readonly redisServer: number;
  /** True if the process talks to its own port, with no network between. */
  readonly isToItself: boolean;
  /** True if the connection leads to the `--effect-http` endpoint of `harness app`. */
  readonly isToReceiver: boolean;
  /** If set, the client's next bytes are dropped, and this is called once instead. */
  onFirstBytes: (() => void) | undefined;
  readonly whenRead: ByteConnection["whenRead"];
  readonly up = new Gate();
  readonly down = new Gate();
  /** A one-time callback for when the server's next reply has been forwarded to the client. */
  afterReply: (() => void) | undefined;
  /** True if the server closes the connection after a READONLY error, as a demoted ElastiCache primary does. */
  closesAtReadOnly = false;
  /** The request that is currently being checked for faults or delivered to the server. */
  request: ProxiedRequest | undefined;
  private readonly incoming = new Gate();
  private readonly client: ByteConnection;
  private readonly server: ByteConnection;
  private readonly watcher: ProxiedConnectionHooks<From>;
  /** The host of an HTTP server. Undefined if the server is Redis. */
  private readonly host: string | undefined;
  private readonly isToMail: boolean;
  private readonly parser = new RequestParser();
  private readonly batcher: Batcher | undefined;
  private readonly statements: StatementLog | undefined;
  private readonly start: number | undefined;
  private rest: Buffer | undefined;
  private isCut = false;
  /** The requests that await a reply. Each is a timeline entry or, for a handshake command, its arguments. */
  private readonly unanswered: (TimelineEntry | readonly string[] | undefined)[] = [];
  private framer: ReplyFramer | undefined;
  private isSubscribed = false;
  private readonly transaction = new TransactionStatus();
  /** While a commit is paused, this receives the server's bytes instead of the client. */
  private heldCommit: HeldCommit | undefined;

  constructor(
    client: ByteConnection,
    accept: ConnectionAcceptor,
    to: ConnectionEndpoints<From>,
    watcher: ProxiedConnectionHooks<From>,
  ) {
    this.actor = to.actor;
    this.sparedActor = to.sparedActor;
    this.start = to.actor?.starts;
    this.host = to.host;
    this.isToMail = to.isToMail === true;
    this.redisServer = to.server ?? 0;
    this.isToItself = to.isToItself === true;
    this.isToReceiver = to.isToReceiver === true;
    this.batcher = to.isToPostgres ? new Batcher() : undefined;
    this.statements = this.batcher && watcher.record && new StatementLog((...entry) => watcher.record!(this, ...entry));
    this.client = client;
    this.watcher = watcher;
    this.server = accept({
      receive: (bytes) => (this.heldCommit ? this.heldCommit.received(bytes) : this.down.pass(() => this.reply(bytes))),
      whenRead: client.whenRead && ((callback) => this.down.pass(() => client.whenRead!(callback))),
      finished: () => this.down.pass(() => this.isCut || client.finished()),
      lost: () => this.down.pass(() => this.cut()),
    });
    const { server, incoming, up } = this;
    this.whenRead = server.whenRead && ((callback) => incoming.pass(() => up.pass(() => server.whenRead!(callback))));
  }

  get isToRedis(): boolean {
    return this.host === undefined;
  }

  /** Whether a Redis command or HTTP request is unanswered. Known only while a timeline is recorded. */
  get awaitsReply(): boolean {
    return this.unanswered.length > 0;
  }

  get isToPostgres(): boolean {
    return this.batcher !== undefined;
  }

  /**
   * Returns a lazy check of whether and how the current SQL request autocommits. Call it while that request is being
   * sent.
   */
  askAutocommit(): () => Autocommit | undefined {
    const { batch } = this.request!;
    const { mayBeIdle, isInStep } = this.transaction;
    return () => (batch && mayBeIdle ? findAutocommit(batch, isInStep) : undefined);
  }

  /**
   * Lets the current SQL request write, but pauses its autocommit. If that is impossible, pauses the whole request.
   * Returns the resume function.
   * @param onHeld called once, when the request reaches the pause
   */
  holdCommit(onHeld = () => {}): () => void {
    const request = this.request!;
    if (this.askAutocommit()() !== "pausable") {
      const open = this.up.hold();
      onHeld();
      return open;
    }
    const commit = new HeldCommit({
      toServer: (bytes) => this.server.receive(bytes),
      onWritten: onHeld,
      onEnd: (reply) => {
        this.heldCommit = undefined;
        if (reply.length > 0) this.down.pass(() => this.reply(reply));
        request.heldCommit!.openGate!();
      },
    });
    request.heldCommit = { commit };
    return () => commit.release();
  }

  receive(bytes: Buffer): void {
    const { onFirstBytes } = this;
    this.onFirstBytes = undefined;
    if (onFirstBytes) return void onFirstBytes();
    const arrival = this.watcher.numberArrival?.();
    for (const request of this.requestsIn(bytes)) {
      const { kind } = request;
      if (this.watcher.record)
        request.sent = trackRequestCallSite(bytes, request.bytes, request.words?.[0] ?? kind?.split(" ")[0]);
      this.incoming.pass(() => {
        if (this.isCut) return;
        if (kind === undefined) return this.forward(request);
        const release = this.incoming.hold();
        const go = () => {
          this.send(request, kind);
          release();
        };
        this.watcher.admit(this, kind, go, arrival);
      });
    }
  }

  private send(request: ProxiedRequest, kind: string): void {
    if (this.isCut || this.actor?.starts !== this.start) return;
    this.request = request;
    const fault = this.watcher.sending(this, kind, request.words?.[0]);
    const fate = fault && fateOfCommand(fault, this.isToRedis);
    if (fate !== "lost") this.forward(request);
    if (fate) this.cut();
  }

  private forward(request: ProxiedRequest): void {
    const { bytes, kind, words, batch } = request;
    this.up.pass(() => {
      this.request = request;
      const { record } = this.watcher;
      if (kind !== undefined) this.watcher.arriving(this, kind);
      if (batch && this.watcher.skipsStatements?.()) this.statements?.skip(batch);
      else if (batch) this.statements?.sent(batch);
      else if (record && (words || kind)) {
        const text = kind && (words ? abbreviateRedisCommand(words, kind) : this.shownRequest(bytes));
        // Ignore telemetry payloads when comparing runs: they contain free memory and uptime, which are
        // nondeterministic.
        const whole = kind && isTelemetryHost(kind) ? kind : bytes.toString("latin1");
        this.unanswered.push(text ? record(this, "command", text, whole) : words);
        this.isSubscribed ||= /^[PS]?SUBSCRIBE /.test(kind ?? "");
      }
      if (batch) this.transaction.sent(batch);
      if (!request.heldCommit) return this.server.receive(bytes);
      request.heldCommit.openGate = this.up.hold();
      this.heldCommit = request.heldCommit.commit;
      this.heldCommit.send(batch!);
    });
  }

  private requestsIn(bytes: Buffer): ProxiedRequest[] {
    if (this.isToMail)
      return [{ bytes, kind: MAIL_START.test(bytes.toString("latin1", 0, 10)) ? MAIL_COMMAND : undefined }];
    if (!this.batcher) return this.isToRedis ? this.commandsIn(bytes) : [this.httpRequestIn(bytes)];
    return this.batcher.push(bytes).map((batch) => ({
      bytes: Buffer.concat(batch.messages),
      kind: batch.sql ? classifyStatement(batch.sql) : undefined,
      batch,
    }));
  }

  private commandsIn(chunk: Buffer): ProxiedRequest[] {
    let bytes = this.rest ? Buffer.concat([this.rest, chunk]) : chunk;
    const commands: string[][] = [];
    try {
      this.parser.push(chunk, commands);
    } catch {
      // Forward bytes that are not RESP, such as a TLS handshake. Redis answers them with an error, and closes the
      // connection.
      this.rest = undefined;
      return [{ bytes, kind: undefined }];
    }
    const requests = commands.map((words): ProxiedRequest => {
      const length = words.reduce((sum, word) => sum + `${word.length}`.length + word.length + 5, 0);
      const end = length + `${words.length}`.length + 3;
      const own = end === bytes.length ? bytes : bytes.subarray(0, end);
      bytes = end === bytes.length ? NO_BYTES : bytes.subarray(end);
      return { bytes: own, kind: normalizeRedisCommand(words), words };
    });
    this.rest = bytes.length > 0 ? bytes : undefined;
    return requests;
  }

  private httpRequestIn(bytes: Buffer): ProxiedRequest {
    const [, method, path = ""] = HTTP_REQUEST.exec(bytes.toString("latin1", 0, 2_000)) ?? [];
    registerObservedSecrets(findWebhookTokens("", `https://${this.host}${path}`));
    return { bytes, kind: method && `${method} ${this.host}${redactSecretPatterns(normalizeUrlPath(path))}` };
  }

  private shownRequest(bytes: Buffer): string {
    if (this.isToMail) return MAIL_COMMAND;
    const [method, path = ""] = bytes.toString("latin1", 0, 2_000).split(" ", 2);
    return `${method} ${this.host}${redactAndTruncate(path, 40)}`;
  }

  private reply(bytes: Buffer): void {
    if (this.isCut) return;
    if (this.batcher) this.transaction.received(bytes);
    if (this.request?.batch) this.request.batch.rowCount ??= readRowCount(bytes);
    if (this.statements) this.statements.received(bytes);
    else if (this.watcher.record) this.recordReply(bytes);
    this.watcher.replying(this);
    this.client.receive(bytes);
    const { afterReply } = this;
    this.afterReply = undefined;
    afterReply?.();
    if (this.closesAtReadOnly && /^-READONLY /m.test(bytes.toString("latin1"))) this.hangUp();
  }

  private recordReply(bytes: Buffer): void {
    if (this.isToRedis) {
      this.framer ??= new ReplyFramer(({ bytes: frame }) => {
        const isMessage =
          this.isSubscribed && /^[*>]\d\r\n\$\d\r\n[ps]?message\r/.test(frame.toString("latin1", 0, 20));
        if (isMessage) this.watcher.record?.(this, "reply", abbreviateRedisReply(frame).slice(1, -1));
        else this.answered(abbreviateRedisReply(frame), frame[0] === ERROR_REPLY);
      });
      this.framer.scan(bytes);
      return;
    }
    const status = /^HTTP\/1\.[01] (\d+)/.exec(bytes.toString("latin1", 0, 12))?.[1];
    if (status) this.answered(status);
  }

  /** Records a reply under the text of the request that it answers. */
  private answered(reply: string, isError = false): void {
    const request = this.unanswered.shift();
    const entry = request && ("text" in request ? request : isError && this.recordFailedSelect(request));
    if (entry) Object.assign(this.watcher.record!(this, "reply", entry.text, reply), { reply });
  }

  /**
   * Records a failed Redis SELECT. The timeline omits other handshake commands, but a wrong database number can explain
   * a crash and is not secret.
   */
  private recordFailedSelect(words: readonly string[]): TimelineEntry | undefined {
    const text = redactAndTruncate(words.join(" "), 40);
    return /^select /i.test(text) ? this.watcher.record!(this, "command", `SELECT${text.slice(6)}`) : undefined;
  }

  finished(): void {
    this.closing(() => this.server.finished());
  }

  lost(): void {
    this.closing(() => this.server.lost());
  }

  private closing(tell: () => void): void {
    this.watcher.closed(this);
    this.incoming.pass(() => this.isCut || this.up.pass(tell));
  }

  /** Breaks the connection. Bytes already in flight still reach the server. */
  cut(): void {
    if (this.isCut) return;
    this.isCut = true;
    this.watcher.closed(this);
    this.up.pass(() => this.server.lost());
    this.client.lost();
  }

  /**
   * Closes the connection gracefully, like a server that shuts down.
   * @param lastWords final bytes to send to the client
   */
  hangUp(lastWords?: Buffer): void {
    if (this.isCut) return;
    this.isCut = true;
    this.watcher.closed(this);
    this.server.lost();
    if (lastWords) this.client.receive(lastWords);
    this.client.finished();
  }
}

const ERROR_REPLY = "-".charCodeAt(0);
const NO_BYTES = Buffer.alloc(0);
