import { exists as isRedisCommand } from "@ioredis/commands";
import { keyMatcher } from "../../faults/proxy/resp/command.ts";
import { Client } from "./client.ts";
import { type Command, commandHasFlag, fullNameOf, parseInteger, Wait } from "./commands/command.ts";
import { hashCommands, setCommands } from "./commands/hashes-and-sets.ts";
import { keyCommands } from "./commands/keys.ts";
import { listCommands } from "./commands/lists.ts";
import { DATABASES, NotSimulatedError, parseDatabase, type Server, serverCommands } from "./commands/server.ts";
import { sortedSetCommands } from "./commands/sorted-sets.ts";
import { streamCommands } from "./commands/streams.ts";
import { stringCommands } from "./commands/strings.ts";
import { cloneValue, Keyspace, type StoredEntry } from "./keyspace.ts";
import { ownerScript, runScript } from "./lua.ts";
import { ErrorReply, OK, Push, type Reply, Status } from "./resp.ts";

export interface RedisModelOptions {
  /** The server's own clock, ms since the Unix epoch. */
  nowMs: () => number;
  /** Calls `run` at a time of that clock, unless the returned function is called before. */
  schedule: (atMs: number, run: () => void) => () => void;
  /** Called for each executed command, like `MONITOR`, but not for refused commands. Commands of a script have the client `lua`. */
  onCommand?: (line: CommandLine) => void;
  /** Called when keys may have gone without a command. */
  onKeysLost?: () => void;
  /** True: `start` can restore the keys of an earlier moment. For this, the server copies each value that changes. */
  remembers?: boolean;
}

export interface CommandLine {
  atMs: number;
  db: number;
  client: string;
  words: readonly string[];
}

/** What a key holds after a change. Undefined: it was deleted. */
export interface KeyChange {
  db: number;
  key: string;
  entry: StoredEntry | undefined;
}

/** One connection, as the server sees it. */
export interface Connection {
  receive(bytes: Buffer): void;
  close(): void;
}

/**
 * One Redis server in this process, with a clock of its own. It knows what the locks and queues under test send, and
 * answers as Redis 7.0 does. Scripts need `loadLua()` of `lua.ts` before. Several nodes are several models.
 */
export class RedisModel {
  readonly #nowMs: () => number;
  readonly #options: RedisModelOptions;
  readonly #databases: Keyspace[];
  readonly #scripts = new Map<string, string>();
  readonly #clients = new Set<Client>();
  /** The blocked clients, in the order in which they began to wait. */
  readonly #waiting = new Set<Client>();
  /** Keys that a command has changed while clients waited for one. */
  #ready: { db: number; key: string }[] = [];
  #lastClient = 0;
  /**
   * Returns the error with which the server refuses a command, such as OOM. Undefined: the command runs. `isQueued`:
   * the command is being queued in a transaction.
   */
  refusal: (command: string, isQueued?: boolean) => string | undefined = () => undefined;
  /** The server commands of this model. Replicas, their primaries and sentinels add further commands. */
  serverCommands = serverCommands;
  onChange: ((change: KeyChange) => void) | undefined;
  readonly #past: { atMs: number; db: number; key: string; before: StoredEntry | undefined }[] = [];
  readonly #present = new Map<string, StoredEntry | undefined>();

  constructor(options: RedisModelOptions) {
    this.#options = options;
    this.#nowMs = () => Math.floor(options.nowMs());
    this.#databases = Array.from(
      { length: DATABASES },
      (_, db) => new Keyspace(this.#nowMs, (key, isValue) => this.#changed(db, key, isValue)),
    );
  }

  /**
   * @param reply gets what the server sends
   * @param closed is called when the server closes the connection
   * @param name stands for this client in `onCommand`
   */
  connect(reply: (bytes: Buffer) => void, closed: () => void, name?: string): Connection {
    this.#lastClient += 1;
    const client = new Client(this.#lastClient, name ?? `client:${this.#lastClient}`, reply, closed);
    this.#clients.add(client);
    return {
      receive: (bytes) => {
        if (!this.#clients.has(client)) return;
        try {
          client.inbox.push(...client.parser.push(bytes));
        } catch (error) {
          if (!(error instanceof ErrorReply)) throw error;
          client.send(error);
          client.flush();
          this.#drop(client);
        }
        this.#serve(client);
      },
      close: () => this.#forget(client),
    };
  }

  /** The process ends, and every connection with it. */
  crash(): void {
    this.disconnectClients();
    this.#scripts.clear();
  }

  disconnectClients(): void {
    for (const client of [...this.#clients]) this.#drop(client);
  }

  /** Repeats the changes of another server. */
  apply(changes: readonly KeyChange[]): void {
    for (const { db, key, entry } of changes) {
      if (entry) this.#databases[db]!.put(key, cloneValue(entry.value), entry.expiresAtMs);
      else this.#databases[db]!.delete(key);
    }
  }

  /** Publishes a message of the server itself. */
  announce(channel: string, message: string): void {
    this.#publish(channel, message);
    for (const client of this.#clients) client.flush();
  }

  /** Answers the clients that wait for something other than a key, if it has happened. */
  retryWaits(): void {
    for (const client of [...this.#waiting]) {
      const reply = client.wait?.keys.length === 0 ? client.wait.retry(this.#nowMs()) : undefined;
      if (reply === undefined) continue;
      this.#endWait(client, reply);
      this.#serve(client);
    }
  }

  /**
   * Starts again after a crash.
   * @param keysOfMs the keys are those of this time of the server's clock; -Infinity: none. Left out: nothing is lost.
   */
  start(keysOfMs = Number.POSITIVE_INFINITY): void {
    if (keysOfMs === Number.NEGATIVE_INFINITY) for (const database of this.#databases) database.clear();
    else if (keysOfMs !== Number.POSITIVE_INFINITY) this.#goBackTo(keysOfMs);
    this.#options.onKeysLost?.();
  }

  /** Deletes every key that has an expiry, as a server with too little memory does under a `volatile-*` policy. */
  evict(): void {
    const evicted = [...this.entries()].filter(({ entry }) => entry.expiresAtMs !== Number.POSITIVE_INFINITY);
    for (const { db, key } of evicted) this.#databases[db]!.delete(key);
    if (evicted.length > 0) this.#options.onKeysLost?.();
  }

  /** A copy of a key's entry. Later commands do not change it. Undefined: there is no such key. */
  read(db: number, key: string): StoredEntry | undefined {
    return this.#databases[db]?.copy(key);
  }

  /** Every key of every database with what it holds, for comparisons. */
  *entries(): Generator<{ db: number; key: string; entry: StoredEntry }> {
    for (const [db, database] of this.#databases.entries())
      for (const key of database.keys()) yield { db, key, entry: database.copy(key)! };
  }

  #goBackTo(atMs: number): void {
    if (!this.#options.remembers)
      throw new Error("A model that is to lose its last writes needs the option `remembers`.");
    while (this.#past.length > 0 && this.#past.at(-1)!.atMs > atMs) {
      const { db, key, before } = this.#past.pop()!;
      if (before) this.#databases[db]!.put(key, before.value, before.expiresAtMs);
      else this.#databases[db]!.delete(key);
      // Undoing the change was recorded as a new change. This removes that record.
      this.#past.pop();
    }
  }

  #changed(db: number, key: string, isValue: boolean): void {
    if (isValue) for (const client of this.#clients) if (client.watched.has(`${db}:${key}`)) client.isDirty = true;
    if (this.#waiting.size > 0) this.#ready.push({ db, key });
    this.onChange?.({ db, key, entry: this.read(db, key) });
    if (!this.#options.remembers) return;
    const name = `${db}:${key}`;
    this.#past.push({ atMs: this.#nowMs(), db, key, before: this.#present.get(name) });
    this.#present.set(name, this.#databases[db]!.copy(key));
  }

  /** Runs the commands that a client has sent, until a command blocks. */
  #serve(client: Client): void {
    while (client.inbox.length > 0 && !client.wait && this.#clients.has(client)) {
      this.#answer(client, client.inbox.shift()!);
      this.#serveWaiting();
    }
    for (const one of this.#clients) one.flush();
  }

  #answer(client: Client, args: readonly string[]): void {
    const reply = this.#execute(client, args);
    if (!(reply instanceof Wait)) {
      if (reply !== undefined) client.send(reply);
      return;
    }
    client.wait = reply;
    this.#waiting.add(client);
    if (reply.timeoutMs === 0) return;
    client.cancelTimeout = this.#options.schedule(this.#nowMs() + reply.timeoutMs, () => {
      this.#endWait(client, reply.otherwise);
      this.#serve(client);
    });
  }

  #endWait(client: Client, reply: Reply): void {
    client.cancelTimeout?.();
    client.cancelTimeout = undefined;
    client.wait = undefined;
    this.#waiting.delete(client);
    client.send(reply);
  }

  #serveWaiting(): void {
    while (this.#ready.length > 0) {
      const { db, key } = this.#ready.shift()!;
      for (const client of [...this.#waiting]) {
        if (client.db !== db || !client.wait?.keys.includes(key)) continue;
        const reply = withErrors(() => client.wait!.retry(this.#nowMs()));
        if (reply === undefined) continue;
        this.#endWait(client, reply);
        if (client.inbox.length > 0) this.#serve(client);
      }
    }
  }

  /** @returns undefined: the command has sent its replies itself */
  #execute(client: Client, args: readonly string[]): Reply | Wait | undefined {
    const name = args[0]!.toLowerCase();
    const serverCommand = this.serverCommands[name];
    const command = commands[name];
    if (!command && !serverCommand) {
      client.isAborted = true;
      if (isRedisCommand(name)) throw new NotSimulatedError(name.toUpperCase());
      const rest = args.slice(1).map((arg) => `'${arg.split("\0", 1)[0]}' `);
      return new ErrorReply(`ERR unknown command '${args[0]}', with args beginning with: ${rest.join("")}`);
    }
    if (!fits(command ?? serverCommand!, args)) {
      client.isAborted = true;
      return new ErrorReply(`ERR wrong number of arguments for '${name}' command`);
    }
    if (client.protocol === 2 && client.isSubscribed && !allowedWhileSubscribed.has(name))
      return new ErrorReply(
        `ERR Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`,
      );
    const isQueued = client.transaction !== undefined && !ofTransactions.has(name);
    const refusal = this.refusal(fullNameOf(args), isQueued);
    if (refusal !== undefined) {
      client.isAborted = true;
      return new ErrorReply(refusal);
    }
    if (isQueued) {
      client.transaction!.push(args);
      return new Status("QUEUED");
    }
    const show = () => this.#show({ atMs: this.#nowMs(), db: client.db, client: client.name, words: args });
    if (name !== "exec") show();
    const reply = withErrors(() =>
      command
        ? command.run({ args, db: this.#databases[client.db]!, nowMs: this.#nowMs() })
        : serverCommand!.run({ args, client, server: this.#server }),
    );
    // MONITOR shows EXEC after the commands of the transaction.
    if (name === "exec") show();
    return reply;
  }

  #show(line: CommandLine): void {
    this.#options.onCommand?.(line);
    const { atMs, db, client, words } = line;
    for (const one of this.#clients) {
      if (!one.isMonitor) continue;
      const quoted = words.map((word) => JSON.stringify(word)).join(" ");
      one.send(new Status(`${(atMs / 1_000).toFixed(6)} [${db} ${client}] ${quoted}`));
    }
  }

  /** The functions of the model that a `ServerCommand` can use. */
  readonly #server: Server = {
    nowMs: () => this.#nowMs(),
    flushAll: () => {
      for (const database of this.#databases) database.clear();
    },
    scripts: () => this.#scripts,
    refusal: (command) => this.refusal(command),
    close: (client) => {
      client.flush();
      this.#drop(client);
    },
    publish: (channel, message) => this.#publish(channel, message),
    execute: (client, args) => this.#execute(client, args),
    runScript: (client, script, args) => this.#runScript(client, script, args),
    isExpired: (watched) => {
      const separator = watched.indexOf(":");
      return !this.#databases[Number(watched.slice(0, separator))]!.has(watched.slice(separator + 1));
    },
  };

  #runScript(client: Client, script: string, args: readonly string[]): Reply {
    const keyCount = parseInteger(args[2]);
    if (keyCount > args.length - 3) throw new ErrorReply("ERR Number of keys can't be greater than number of args");
    if (keyCount < 0) throw new ErrorReply("ERR Number of keys can't be negative");
    const caller = { db: client.db };
    let hasWritten = false;
    const nowMs = this.#nowMs();
    const keys = args.slice(3, 3 + keyCount);
    const argv = args.slice(3 + keyCount);
    const call = (words: string[]): Reply => {
      const name = words[0]?.toLowerCase();
      if (name === undefined) return new ErrorReply("ERR Please specify at least one argument for this redis lib call");
      const command = commands[name] ?? scriptCommands[name];
      if (!command) {
        if (serverCommands[name]) return new ErrorReply("ERR This Redis command is not allowed from script");
        if (isRedisCommand(name)) throw new NotSimulatedError(name.toUpperCase());
        return new ErrorReply("ERR Unknown Redis command called from script");
      }
      if (!fits(command, words)) return new ErrorReply("ERR Wrong number of args calling Redis command from script");
      // Redis never stops a script in the middle: after its first write, all others are carried out, too.
      const refusal = hasWritten ? undefined : this.refusal(fullNameOf(words));
      if (refusal !== undefined) return new ErrorReply(refusal);
      hasWritten ||= commandHasFlag(fullNameOf(words), "write");
      this.#show({ atMs: nowMs, db: caller.db, client: "lua", words });
      const reply = withErrors(() => {
        if (name === "select") caller.db = parseDatabase(words[1]!);
        return name === "publish"
          ? this.#publish(words[1]!, words[2]!)
          : command.run({ args: words, db: this.#databases[caller.db]!, nowMs });
      });
      return reply instanceof Wait ? reply.otherwise : reply;
    };
    const reply = this.#runOwnerScript(client.db, { script, keys, argv }, call);
    return reply === undefined ? runScript(script, keys, argv, call) : reply;
  }

  /**
   * Runs an `OwnerScript` without the interpreter. Undefined: it is another script, or one of its commands would fail.
   * The interpreter must run it then, because it reports errors as Redis does.
   */
  #runOwnerScript(
    db: number,
    { script, keys: [key], argv: [token, timeMs] }: { script: string; keys: string[]; argv: string[] },
    call: (words: string[]) => Reply,
  ): Reply | undefined {
    const known = ownerScript(script);
    if (!known || key === undefined || token === undefined) return undefined;
    const { read, act, otherwise } = known;
    const expires = act.toLowerCase() === "pexpire";
    if (expires && !/^\d{1,12}$/.test(timeMs ?? "")) return undefined;
    if (this.refusal(read.toLowerCase()) !== undefined || this.refusal(act.toLowerCase()) !== undefined)
      return undefined;
    if (typeof (this.#databases[db]!.get(key) ?? "") !== "string") return undefined;
    if (call([read, key]) !== token) return otherwise;
    return call(expires ? [act, key, timeMs!] : [act, key]);
  }

  /** How many clients got the message. */
  #publish(channel: string, message: string): number {
    let receivers = 0;
    for (const client of this.#clients) {
      if (client.channels.has(channel)) {
        client.send(new Push(["message", channel, message]));
        receivers += 1;
      }
      for (const pattern of client.patterns) {
        if (!keyMatcher(pattern)(channel)) continue;
        client.send(new Push(["pmessage", pattern, channel, message]));
        receivers += 1;
      }
    }
    return receivers;
  }

  /** The server closes the connection. */
  #drop(client: Client): void {
    if (!this.#clients.has(client)) return;
    this.#forget(client);
    client.closed();
  }

  #forget(client: Client): void {
    client.cancelTimeout?.();
    this.#clients.delete(client);
    this.#waiting.delete(client);
  }
}

const commands: Record<string, Command> = {
  ...keyCommands,
  ...stringCommands,
  ...hashCommands,
  ...listCommands,
  ...setCommands,
  ...sortedSetCommands,
  ...streamCommands,
  echo: { arity: 2, run: ({ args }) => args[1]! },
  time: { arity: 1, run: ({ nowMs }) => [String(Math.floor(nowMs / 1000)), String((nowMs % 1000) * 1000)] },
};

/** The server commands that scripts may call, too. */
const scriptCommands: Record<string, Command> = {
  ping: { arity: -1, run: ({ args }) => args[1] ?? new Status("PONG") },
  select: { arity: 2, run: () => OK },
  publish: { arity: 3, run: () => 0 },
};

const ofTransactions = new Set(["multi", "exec", "discard", "watch", "quit", "reset"]);
const allowedWhileSubscribed = new Set([
  "subscribe",
  "unsubscribe",
  "psubscribe",
  "punsubscribe",
  "ping",
  "quit",
  "reset",
]);

const fits = ({ arity }: { arity: number }, args: readonly string[]) =>
  arity < 0 ? args.length >= -arity : args.length === arity;

function withErrors<Result>(run: () => Result): Result | ErrorReply {
  try {
    return run();
  } catch (error) {
    if (error instanceof ErrorReply) return error;
    throw error;
  }
}
