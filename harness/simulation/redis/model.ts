import { LOADING, OUT_OF_MEMORY, READ_ONLY } from "../../redis/error-replies.ts";
import { ErrorReply, type Reply, Status } from "../../redis/resp.ts";
import { Client } from "./client.ts";
import { commandHasFlag, Wait } from "./commands/command.ts";
import { publish } from "./commands/pubsub.ts";
import {
  DATABASES,
  type Login,
  type RedisErrorState,
  type ScriptRun,
  type Server,
  type ServerCommand,
  Statistics,
} from "./commands/server.ts";
import { parseRead } from "./commands/streams.ts";
import { COMMANDS, type CommandTable, commandTableKey, findCommand } from "./commands/table.ts";
import { NotSimulatedError, refuseLackingOption } from "./gaps.ts";
import { cloneValue, Keyspace, type KeyspaceHost, NEVER, type StoredEntry } from "./keyspace.ts";
import { Memory } from "./memory.ts";
import { DIRECTIVES, isNotified } from "./settings.ts";

export interface RedisModelOptions {
  /** The server's own clock, ms since the Unix epoch. */
  nowMs: () => number;
  /** Schedules `run` at a time on the server's clock. Returns a function that cancels it. */
  schedule: (atMs: number, run: () => void) => () => void;
  /**
   * Called before each command runs, like `MONITOR`, but not for refused commands. Commands of a script have the client
   * `lua`.
   */
  onCommand?: (line: CommandLine) => void;
  /** Called when keys may have been lost without a command, as by eviction or a restart. */
  onKeysLost?: () => void;
  /**
   * Called when a client uses a feature that is not simulated, after which the client gets an error reply. If unset,
   * `receive` throws instead.
   */
  onGap?: (gap: NotSimulatedError) => void;
  /** Whether to keep an undo log of changed values, so that `start` can roll the keys back to an earlier time. */
  remembers?: boolean;
  /** The credentials that clients must authenticate with, if any. */
  login?: Login | undefined;
  /** Whether AUTH accepts any credentials when `login` is not set. */
  takesAnyLogin?: boolean | undefined;
}

export interface CommandLine {
  atMs: number;
  db: number;
  client: string;
  /** The client that caused the command. It differs from `client` inside a script, where `client` is `lua`. */
  sender: string;
  words: readonly string[];
}

/** A key's state after a write. `entry` is undefined if the key was deleted. */
export interface KeyChange {
  db: number;
  key: string;
  entry: StoredEntry | undefined;
}

/** An entry of the replication stream: a changed key, the complete set of function libraries, or a pub/sub message. */
export type Change = KeyChange | Pick<Server, "libraries"> | { channel: string; message: string };

/** One connection, as the server sees it. */
export interface Connection {
  /**
   * Processes bytes from the client.
   * @throws NotSimulatedError for an unsupported feature, unless the `onGap` option is set
   */
  receive(bytes: Buffer): void;
  close(): void;
}

/**
 * The interval of Redis's active expiry cycle. The simulation runs the cycle only if expiry notifications are enabled.
 */
const SWEEP_EVERY_MS = 100;

/**
 * An in-process simulation of one Redis server. It behaves like Redis 7.0, plus the newer commands that locks use.
 *
 * The model does no I/O: its owner supplies the clock and timers, and exchanges RESP bytes through `connect`. Commands
 * are implemented in `commands/`. This class dispatches them, and handles blocked clients, eviction, injected error
 * states and restarts.
 */
export class RedisModel {
  readonly #options: RedisModelOptions;
  readonly #databases: Keyspace[];
  readonly #server: Server;
  readonly #clients = new Set<Client>();
  /** The blocked clients, in the order in which they began to wait. */
  readonly #waiting = new Set<Client>();
  /** The keys that were written while clients were blocked, and that may now unblock one. */
  readonly #ready: { db: number; key: string }[] = [];
  /** Clients whose next commands can run. */
  readonly #runnable: Client[] = [];
  /** What CONFIG SET has changed. */
  readonly #settings = new Map<string, string>();
  /** The time at which the current command began. */
  #commandMs: number | undefined;
  /** The client that sent the current command. */
  #sender: Client | undefined;
  /** The memory estimate for eviction. Undefined unless `maxmemory` is set. */
  #memory: Memory | undefined;
  /** Whether memory use still exceeded `maxmemory` when the current command began. */
  #isFull = false;
  readonly #troubles: RedisErrorState[] = [];
  #pause: { onlyWrites: boolean; cancel: () => void } | undefined;
  #cancelSweep: (() => void) | undefined;
  #lastClient = 0;
  #randomState = 1;
  /**
   * A hook that returns the error with which the server refuses a command, such as OOM, or undefined to run the
   * command. `isQueued` is true if the command is being queued after MULTI.
   */
  refusal: (command: string, isQueued?: boolean) => string | undefined = () => undefined;
  /** Commands that extend or override the standard command table on this server, as replicas and sentinels need. */
  serverCommands: CommandTable = {};
  /**
   * The replication hook. It is called during a command, for each key that the command actually changes, but not when a
   * key expires.
   */
  onChange: ((change: Change) => void) | undefined;
  readonly #past: { atMs: number; db: number; key: string; before: StoredEntry | undefined }[] = [];
  readonly #present = new Map<string, StoredEntry | undefined>();

  constructor(options: RedisModelOptions) {
    this.#options = options;
    const host: KeyspaceHost = {
      nowMs: () => this.#nowMs(),
      changed: (db, key, isValue) => this.#changed(db, key, isValue),
      notify: (db, event, key) => this.#notify(db, event, key),
    };
    this.#databases = Array.from({ length: DATABASES }, (_, db) => new Keyspace(db, host));
    this.#server = {
      databases: this.#databases,
      clients: this.#clients,
      login: options.login,
      takesAnyLogin: options.takesAnyLogin ?? false,
      scripts: new Map(),
      libraries: new Map(),
      statistics: new Statistics(),
      primary: undefined,
      hasTrouble: (trouble) => this.#hasTrouble(trouble),
      exactNowMs: options.nowMs,
      random: (limit) => this.#random(limit),
      setting: (name) => this.#setting(name),
      setLibraries: (libraries) => {
        this.#server.libraries = libraries;
        this.onChange?.({ libraries });
      },
      configure: (name, value) => this.#configure(name, value),
      follow: (primary) => this.follow(primary),
      commandNames: () => [...COMMANDS.keys()],
      refusalOf: (name) => this.#refusalOf(name, false),
      refusalOfQueued: (args) => this.#refusalOf(commandTableKey(args, this.serverCommands), false),
      close: (client) => this.#drop(client),
      unblock: (client, reply) => this.#endWait(client, reply),
      pause: (ms, onlyWrites) => this.#pauseClients(ms, onlyWrites),
      execute: (client, args) => this.#execute(client, args),
      callFromScript: (run, words) => this.#callFromScript(run, words),
    };
  }

  /**
   * Opens a client connection.
   * @param reply receives the bytes that the server sends
   * @param closed called when the server closes the connection
   * @param name identifies the client in `onCommand`
   * @param isSpared exempts the client from injected error states, such as out of memory
   */
  connect(reply: (bytes: Buffer) => void, closed: () => void, name?: string, isSpared = false): Connection {
    this.#lastClient += 1;
    const client = new Client(this.#lastClient, name ?? `client:${this.#lastClient}`, reply, closed);
    client.isSpared = isSpared;
    this.#clients.add(client);
    if (this.#clients.size > Number(this.#setting("maxclients")))
      this.#drop(client, new ErrorReply("ERR max number of clients reached"));
    return {
      receive: (bytes) => {
        if (!this.#clients.has(client)) return;
        const error = withErrors(() => client.parser.push(bytes, client.inbox));
        this.#runnable.push(client);
        this.#serve();
        if (error) this.#drop(client, error);
      },
      close: () => this.#forget(client),
    };
  }

  /** Simulates a server crash: drops all connections, cached scripts and runtime configuration. */
  crash(): void {
    this.disconnectClients();
    this.#server.scripts.clear();
    this.#server.primary = undefined;
    this.#pauseClients(0, false);
    this.resetSettings();
  }

  /** Undoes every CONFIG SET. */
  resetSettings(): void {
    this.#configure("notify-keyspace-events", "");
    this.#settings.clear();
    this.#evictToFit();
  }

  disconnectClients(): void {
    for (const client of [...this.#clients]) this.#drop(client);
  }

  /** Restarts with no data. Unlike FLUSHALL, this also removes the function libraries. */
  startEmpty(): void {
    this.#server.libraries = new Map();
    this.start(Number.NEGATIVE_INFINITY);
  }

  /** Implements REPLICAOF. Passing undefined means REPLICAOF NO ONE. */
  follow(primary: Server["primary"]): void {
    this.#server.primary = primary;
    for (const client of [...this.#waiting]) if (primary) this.#drop(client, new ErrorReply(DEMOTED));
  }

  /**
   * Puts the server into an error state, such as out of memory, in which it rejects the same commands as real Redis.
   * Returns a function that ends the state.
   */
  beginTrouble(trouble: RedisErrorState): () => void {
    this.#troubles.push(trouble);
    for (const client of [...this.#waiting])
      if (trouble === "redis-read-only" && !client.isSpared) this.#drop(client, new ErrorReply(DEMOTED));
    return () => void this.#troubles.splice(this.#troubles.indexOf(trouble), 1);
  }

  /**
   * Simulates a failover behind a stable address: existing connections now see a read-only replica, while new ones
   * reach a primary.
   */
  demoteClients(): void {
    for (const client of this.#clients) client.isDemoted = !client.isSpared;
    for (const client of [...this.#waiting]) if (client.isDemoted) this.#drop(client, new ErrorReply(DEMOTED));
  }

  /** Applies changes that were replicated from another server. */
  apply(changes: readonly Change[]): void {
    for (const change of changes) {
      // Clone the function libraries, so that the two servers share no Lua variables.
      if ("libraries" in change) this.#server.libraries = structuredClone(change.libraries);
      else if ("channel" in change) publish(this.#clients, change.channel, change.message);
      else if (!change.entry) this.#databases[change.db]!.delete(change.key);
      else this.#databases[change.db]!.put(change.key, cloneValue(change.entry.value), change.entry.expiresAtMs);
    }
  }

  /** Wakes the blocked clients after `apply` has written replicated keys. */
  serveClients(): void {
    this.#serveWaiting();
    this.#serve();
  }

  /** Returns all keys and function libraries as a list of changes, for a replica's full sync. */
  snapshot(): Change[] {
    const { libraries } = this.#server;
    return [...this.entries(), ...(libraries.size > 0 ? [{ libraries }] : [])];
  }

  /** Publishes a pub/sub message that originates from the server, such as a Sentinel event. */
  announce(channel: string, message: string): void {
    publish(this.#clients, channel, message);
    for (const client of this.#clients) client.flush();
  }

  /**
   * Rechecks the clients that are blocked on a condition other than a key, as with WAIT, and replies to those that can
   * continue.
   */
  retryWaits(): void {
    for (const client of [...this.#waiting]) {
      const reply = client.wait?.keys.length === 0 ? client.wait.retry(this.#nowMs(), "") : undefined;
      if (reply === undefined) continue;
      this.#endWait(client, reply);
      this.#serve();
    }
  }

  /**
   * Restarts after a crash.
   * @param keysOfMs rolls the keys back to this time on the server's clock. -Infinity loses all keys, and the default
   * loses none
   */
  start(keysOfMs = Number.POSITIVE_INFINITY): void {
    if (keysOfMs === Number.NEGATIVE_INFINITY) for (const database of this.#databases) database.clear();
    else if (keysOfMs !== Number.POSITIVE_INFINITY) this.#goBackTo(keysOfMs);
    this.#options.onKeysLost?.();
  }

  /** Deletes the expired keys now, instead of at their next use. */
  dropExpired(): void {
    for (const database of this.#databases) database.dropExpired();
  }

  /** Deletes every key that has an expiry, as a server with too little memory does under a `volatile-*` policy. */
  evict(): void {
    let evicted = 0;
    for (const db of this.#databases)
      for (const key of db.keys()) if (db.expiresAtMs(key) !== NEVER) evicted += Number(db.delete(key, "evicted"));
    if (evicted > 0) this.#options.onKeysLost?.();
  }

  /**
   * Returns a copy of a key's value and expiry that later commands do not change, or undefined if the key does not
   * exist.
   */
  read(db: number, key: string): StoredEntry | undefined {
    return this.#databases[db]?.copy(key);
  }

  /** Lists the keys of all databases, including expired keys that have not been deleted yet. */
  listKeys(): { key: string; expires: boolean }[] {
    return this.#databases.flatMap(({ stored }) =>
      Array.from(stored, ([key, { expiresAtMs }]) => ({ key, expires: expiresAtMs !== NEVER })),
    );
  }

  /** Lists the channels and patterns of all clients' subscriptions. */
  listSubscriptions(): string[] {
    return [...this.#clients].flatMap((client) => [...client.channels, ...client.patterns, ...client.shardChannels]);
  }

  /** Yields every key of every database, with its value and expiry, so that tests can compare them. */
  *entries(): Generator<{ db: number; key: string; entry: StoredEntry }> {
    for (const [db, database] of this.#databases.entries())
      for (const key of database.keys()) {
        const entry = database.copy(key);
        if (entry) yield { db, key, entry };
      }
  }

  #nowMs(): number {
    return this.#commandMs ?? Math.floor(this.#options.nowMs());
  }

  /** Returns a pseudo-random integer below `limit`, using Marsaglia's xorshift. */
  #random(limit: number): number {
    let state = this.#randomState;
    state ^= state << 13;
    state ^= state >>> 17;
    this.#randomState = state ^ (state << 5);
    return (this.#randomState >>> 0) % limit;
  }

  #setting(name: string): string {
    return this.#settings.get(name) ?? DIRECTIVES.get(name)![0];
  }

  #configure(name: string, value: string): void {
    this.#settings.set(name, value);
    if (name === "maxmemory") this.#evictToFit();
    if (name !== "notify-keyspace-events") return;
    const sweepLater = () =>
      this.#options.schedule(this.#nowMs() + SWEEP_EVERY_MS, () => {
        this.dropExpired();
        this.#cancelSweep = sweepLater();
        this.#serve();
      });
    this.#cancelSweep?.();
    this.#cancelSweep = isNotified(value, "expired") ? sweepLater() : undefined;
  }

  #goBackTo(atMs: number): void {
    if (!this.#options.remembers)
      throw new Error("To simulate the loss of recent writes, create the Redis model with the option `remembers`.");
    const kept = this.#past.findLastIndex((change) => change.atMs <= atMs) + 1;
    this.apply(
      this.#past
        .splice(kept)
        .reverse()
        .map(({ db, key, before }) => ({ db, key, entry: before })),
    );
    // The rollback's own writes were appended to the undo log, so discard them too.
    this.#past.length = kept;
  }

  #changed(db: number, key: string, isValue: boolean): void {
    this.#server.statistics.changes += 1;
    this.#memory?.changed(db, key);
    for (const client of this.#clients)
      if (isValue && client.watched.size > 0 && client.watched.has(`${db}:${key}`)) client.isDirty = true;
    if (this.#waiting.size > 0) this.#ready.push({ db, key });
    this.onChange?.({ db, key, entry: this.read(db, key) });
    if (!this.#options.remembers) return;
    const name = `${db}:${key}`;
    this.#past.push({ atMs: this.#nowMs(), db, key, before: this.#present.get(name) });
    this.#present.set(name, this.read(db, key));
  }

  #notify(db: number, event: string, key: string): void {
    if (event === "expired") {
      this.#server.statistics.expiredKeys += 1;
      this.#memory?.changed(db, key);
    } else if (event === "evicted") this.#server.statistics.evictedKeys += 1;
    const wanted = this.#settings.get("notify-keyspace-events");
    if (!wanted || !isNotified(wanted, event)) return;
    if (wanted.includes("K")) publish(this.#clients, `__keyspace@${db}__:${key}`, event);
    if (wanted.includes("E")) publish(this.#clients, `__keyevent@${db}__:${event}`, key);
  }

  /** Runs the commands that clients have sent, until each client blocks, and sends the replies. */
  #serve(): void {
    for (let client = this.#runnable.shift(); client; client = this.#runnable.shift()) {
      const { inbox } = client;
      while (inbox.length > 0 && !client.wait && this.#clients.has(client) && !this.#isPaused(client)) {
        this.#commandMs = this.#nowMs();
        try {
          this.#answer(client, inbox.shift()!);
          this.#serveWaiting();
        } finally {
          this.#commandMs = undefined;
        }
      }
    }
    for (const client of this.#clients) client.flush();
  }

  #pauseClients(ms: number, onlyWrites: boolean): void {
    this.#pause?.cancel();
    this.#pause = undefined;
    this.#runnable.push(...this.#clients);
    if (ms === 0) return;
    const cancel = this.#options.schedule(this.#nowMs() + ms, () => {
      this.#pauseClients(0, false);
      this.#serve();
    });
    this.#pause = { onlyWrites, cancel };
  }

  /** Whether CLIENT PAUSE holds back the client's next command. */
  #isPaused({ inbox, transaction }: Client): boolean {
    if (!this.#pause?.onlyWrites) return this.#pause !== undefined;
    const names = (inbox[0]![0]!.toLowerCase() === "exec" ? (transaction ?? []) : [inbox[0]!]).map((args) =>
      commandTableKey(args, {}),
    );
    return names.some((name) => commandHasFlag(name, "write") || /^(eval|evalsha|fcall|s?publish)$/.test(name));
  }

  #answer(client: Client, args: readonly string[]): void {
    this.#sender = client;
    // Redis evicts before a command, and never within a script or a transaction.
    if (this.#memory) this.#evictToFit();
    const reply = this.#execute(client, args);
    if (reply instanceof Wait) {
      client.wait = reply;
      this.#waiting.add(client);
      if (reply.timeoutMs > 0)
        client.cancelTimeout = this.#options.schedule(this.#nowMs() + reply.timeoutMs, () => {
          this.#endWait(client, reply.otherwise);
          this.#serve();
        });
    } else if (reply !== undefined) client.send(reply);
    if (client.silentFor > 0) client.silentFor -= 1;
  }

  #endWait(client: Client, reply: Reply): void {
    client.cancelTimeout?.();
    client.cancelTimeout = undefined;
    client.wait = undefined;
    this.#waiting.delete(client);
    client.send(reply);
    if (reply instanceof ErrorReply) this.#count(client.lastCommand, "failed", reply);
    this.#runnable.push(client);
  }

  #serveWaiting(): void {
    for (let ready = this.#ready.shift(); ready; ready = this.#ready.shift()) {
      const { db, key } = ready;
      for (const client of [...this.#waiting]) {
        if (client.db !== db || !client.wait?.keys.includes(key)) continue;
        const reply = withErrors(() => client.wait!.retry(this.#nowMs(), key));
        if (reply !== undefined) this.#endWait(client, reply);
      }
    }
  }

  /** Validates a command, and runs or queues it. Returns undefined if the command has already sent its replies. */
  #execute(client: Client, args: readonly string[]): Reply | Wait | undefined {
    const name = commandTableKey(args, this.serverCommands);
    client.lastCommand = name;
    try {
      const command = findCommand(name, args, this.serverCommands);
      const isQueued = client.transaction !== undefined && !OF_TRANSACTIONS.has(name);
      const refusal =
        command instanceof ErrorReply
          ? command.text
          : (this.#refusalFor(client, name) ?? this.#refusalOf(name, isQueued));
      if (refusal !== undefined) {
        client.isAborted = true;
        return this.#reject(name, refusal);
      }
      if (isQueued) {
        client.transaction!.push(args);
        return QUEUED;
      }
      return this.#run(name, command as ServerCommand, args, client, client.name);
    } catch (error) {
      client.isAborted = true;
      return this.#answerGap(error);
    }
  }

  #callFromScript(run: ScriptRun, words: string[]): Reply {
    if (words.length === 0) return new ErrorReply("ERR Please specify at least one argument for this redis lib call");
    const name = commandTableKey(words, this.serverCommands);
    try {
      const notAllowed = "ERR This Redis command is not allowed from script";
      if (commandHasFlag(name, "noscript")) return this.#reject(name, notAllowed);
      const command = findCommand(name, words, this.serverCommands);
      if (command instanceof ErrorReply)
        return this.#reject(
          name,
          COMMANDS.has(name)
            ? "ERR Wrong number of args calling Redis command from script"
            : "ERR Unknown Redis command called from script",
        );
      // Redis 7.0 rejects blocking commands in scripts, but later versions allow them. Report this as not simulated,
      // rather than blame the lock.
      if (BLOCKING.has(name)) throw new NotSimulatedError(`${name.toUpperCase()} in a script`, notAllowed);
      if (name.startsWith("xread") && withErrors(() => parseRead(words).blockMs !== undefined) === true)
        throw new NotSimulatedError(
          `${name.toUpperCase()} BLOCK in a script`,
          `ERR ${words[0]} command is not allowed with BLOCK option from scripts`,
        );
      const writes = commandHasFlag(name, "write");
      if (run.isReadOnly && (writes || name.endsWith("publish")))
        return this.#reject(name, "ERR Write commands are not allowed from read-only scripts.");
      // Redis never stops a script in the middle: after its first write, all others are carried out, too.
      const refusal = run.isAdmitted ? undefined : this.#refusalOf(name, false);
      if (refusal !== undefined) return this.#reject(name, refusal);
      run.isAdmitted ||= writes;
      const reply = this.#run(name, command, words, run.client, run.sender);
      return reply instanceof Wait ? reply.otherwise : (reply ?? null);
    } catch (error) {
      return this.#answerGap(error);
    }
  }

  #run(
    name: string,
    command: ServerCommand,
    args: readonly string[],
    client: Client,
    sender: string,
  ): Reply | Wait | undefined {
    const nowMs = this.#nowMs();
    const line = { atMs: nowMs, db: client.db, client: client.name, sender, words: args };
    // MONITOR shows EXEC after the commands of the transaction.
    if (name !== "exec") this.#show(line);
    const call = { args, key: args[1]!, db: this.#databases[client.db]!, nowMs, client, server: this.#server };
    const reply = withErrors(() => command.run(call));
    if (name === "exec") this.#show(line);
    this.#count(name, "calls");
    if (reply instanceof ErrorReply) {
      if (reply.text.startsWith("ERR")) refuseLackingOption(name, args.slice(1));
      this.#count(name, "failed", reply);
    }
    return reply;
  }

  #answerGap(error: unknown): ErrorReply {
    const isTooLarge = error instanceof RangeError && /^Invalid (string|array) length/.test(error.message);
    const gap = isTooLarge ? new NotSimulatedError("values of about 512 MB") : error;
    if (!(gap instanceof NotSimulatedError) || !this.#options.onGap) throw gap;
    this.#options.onGap(gap);
    return new ErrorReply(gap.reply);
  }

  /** Returns the error for a command that the client may not send in its current state, such as before AUTH. */
  #refusalFor(client: Client, name: string): string | undefined {
    if (this.#server.login && client.user === undefined && !BEFORE_LOGIN.has(name))
      return "NOAUTH Authentication required.";
    if (client.protocol === 2 && client.isSubscribed && !/^([ps]?(un)?subscribe|ping|quit|reset)$/.test(name))
      return `ERR Can't execute '${name.replace(" ", "|")}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`;
    return undefined;
  }

  #refusalOf(name: string, isQueued: boolean): string | undefined {
    const { primary } = this.#server;
    if (this.#sender?.isDemoted && commandHasFlag(name, "write")) return READ_ONLY;
    const refusal = this.refusal(name, isQueued);
    if (refusal !== undefined || (this.#settings.size + this.#troubles.length === 0 && !primary)) return refusal;
    if (this.#hasTrouble("redis-loading") && !commandHasFlag(name, "loading")) return LOADING;
    const isFull = this.#isFull || this.#hasTrouble("redis-oom");
    if (isFull && (isQueued || commandHasFlag(name, "denyoom"))) return OUT_OF_MEMORY;
    if (!commandHasFlag(name, "write")) return undefined;
    if (this.#hasTrouble("redis-read-only")) return READ_ONLY;
    if (primary) return this.#setting("replica-read-only") === "yes" ? READ_ONLY : undefined;
    return Number(this.#setting("min-replicas-to-write")) > 0
      ? "NOREPLICAS Not enough good replicas to write."
      : undefined;
  }

  #hasTrouble(trouble: RedisErrorState): boolean {
    return this.#troubles.includes(trouble) && !this.#sender?.isSpared;
  }

  #evictToFit(): void {
    const limitBytes = Number(this.#setting("maxmemory"));
    const { statistics } = this.#server;
    const { evictedKeys } = statistics;
    if (limitBytes === 0) this.#memory = undefined;
    else this.#memory ??= new Memory(this.#databases, (limit) => this.#random(limit));
    this.#isFull = this.#memory?.fitInto(limitBytes, this.#setting("maxmemory-policy"), this.#nowMs()) === false;
    if (statistics.evictedKeys > evictedKeys) this.#options.onKeysLost?.();
  }

  #reject(name: string, text: string): ErrorReply {
    const error = new ErrorReply(text);
    this.#count(name, "rejected", error);
    return error;
  }

  #count(name: string, what: "calls" | "rejected" | "failed", error?: ErrorReply): void {
    const { commands, errors } = this.#server.statistics;
    if (!commands.has(name) && COMMANDS.has(name)) commands.set(name, { calls: 0, rejected: 0, failed: 0 });
    const counts = commands.get(name);
    if (counts) counts[what] += 1;
    const code = error?.text.split(" ", 1)[0];
    if (code !== undefined) errors.set(code, (errors.get(code) ?? 0) + 1);
  }

  #show(line: CommandLine): void {
    this.#options.onCommand?.(line);
    const { atMs, db, client, words } = line;
    for (const one of this.#clients)
      if (one.isMonitor)
        one.send(new Status(`${(atMs / 1_000).toFixed(6)} [${db} ${client}] ${words.map(quote).join(" ")}`));
  }

  /** Closes a connection from the server's side, after sending an optional final reply. */
  #drop(client: Client, farewell?: Reply): void {
    if (!this.#clients.has(client)) return;
    if (farewell) client.send(farewell);
    client.flush();
    this.#forget(client);
    client.closed();
  }

  #forget(client: Client): void {
    client.cancelTimeout?.();
    this.#clients.delete(client);
    this.#waiting.delete(client);
  }
}

const DEMOTED = "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";
const QUEUED = new Status("QUEUED");
const BEFORE_LOGIN = new Set(["auth", "hello", "quit", "reset"]);
const OF_TRANSACTIONS = new Set(["multi", "exec", "discard", "watch", "quit", "reset"]);
const BLOCKING = new Set(["blpop", "brpop", "brpoplpush", "blmove", "bzpopmin", "bzpopmax"]);
const ESCAPES: Readonly<Record<string, string>> = {
  "\n": "n",
  "\r": "r",
  "\t": "t",
  "\x07": "a",
  "\b": "b",
  '"': '"',
  "\\": "\\",
};

/** Quotes and escapes a command argument as MONITOR prints it. */
const quote = (word: string) =>
  `"${word.replace(/[^ -~]|["\\]/g, (byte) => `\\${ESCAPES[byte] ?? `x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`}`)}"`;

function withErrors<Result>(run: () => Result): Result | ErrorReply {
  try {
    return run();
  } catch (error) {
    if (error instanceof ErrorReply) return error;
    throw error;
  }
}
