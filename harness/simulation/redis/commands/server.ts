import { createHash } from "node:crypto";
import { UnavailableError } from "../../../core/errors.ts";
import type { Client } from "../client.ts";
import { ErrorReply, MapReply, NULL_ARRAY, OK, Push, type Reply, Status, Verbatim } from "../resp.ts";
import { fullNameOf, parseInteger, Wait } from "./command.ts";

/** The functions of the model that a `ServerCommand` can use. */
export interface Server {
  nowMs(): number;
  flushAll(): void;
  scripts(): Map<string, string>;
  /** The error with which a command is refused now. */
  refusal(command: string): string | undefined;
  close(client: Client): void;
  publish(channel: string, message: string): number;
  execute(client: Client, args: readonly string[]): Reply | Wait | undefined;
  runScript(client: Client, script: string, args: readonly string[]): Reply;
  /** Whether a watched key, `db:key`, is not there. */
  isExpired(watched: string): boolean;
}

/** A command that concerns the connection or the server, and not the keys of one database. */
export interface ServerCommand {
  arity: number;
  run(call: { args: readonly string[]; client: Client; server: Server }): Reply | Wait | undefined;
}

export const DATABASES = 16;

/** The lock uses something that Redis has, but this model lacks. So the lock cannot be simulated. */
export class NotSimulatedError extends UnavailableError {
  constructor(what: string) {
    super(`The simulated Redis does not know ${what}, which the lock sends. Use a real Redis: harness lock`);
  }
}

export const infoOf = (role: "master" | "slave", replicas: number) =>
  new Verbatim(
    [
      ["Server", "redis_version:7.0.15", "redis_mode:standalone", "os:simulated"],
      ["Memory", "maxmemory:0", "maxmemory_policy:noeviction"],
      ["Persistence", "loading:0"],
      ["Replication", `role:${role}`, `connected_slaves:${replicas}`],
    ]
      .map(([title, ...lines]) => `# ${title}\r\n${lines.join("\r\n")}\r\n`)
      .join("\r\n"),
  );

const INFO = infoOf("master", 0);

export const serverCommands: Record<string, ServerCommand> = {
  ping: {
    arity: -1,
    run: ({ args, client }) =>
      client.isSubscribed && client.protocol === 2 ? ["pong", args[1] ?? ""] : (args[1] ?? new Status("PONG")),
  },
  quit: {
    arity: -1,
    run({ client, server }) {
      client.send(OK);
      server.close(client);
      return undefined;
    },
  },
  select: {
    arity: 2,
    run({ args, client }) {
      client.db = parseDatabase(args[1]!);
      return OK;
    },
  },
  hello: { arity: -1, run: ({ args, client }) => greet(args, client) },
  auth: {
    arity: -2,
    run: () =>
      new ErrorReply(
        "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?",
      ),
  },
  client: { arity: -2, run: ({ args, client }) => manageClient(args, client) },
  info: { arity: -1, run: () => INFO },
  role: { arity: 1, run: () => ["master", 0, []] },
  wait: { arity: 3, run: () => 0 },
  monitor: {
    arity: 1,
    run({ client }) {
      client.isMonitor = true;
      return OK;
    },
  },
  flushall: {
    arity: -1,
    run({ server }) {
      server.flushAll();
      return OK;
    },
  },
  eval: {
    arity: -3,
    run({ args, client, server }) {
      const reply = server.runScript(client, args[1]!, args);
      server.scripts().set(sha1(args[1]!), args[1]!);
      return reply;
    },
  },
  evalsha: {
    arity: -3,
    run({ args, client, server }) {
      const script = server.scripts().get(args[1]!.toLowerCase());
      if (script === undefined) return new ErrorReply("NOSCRIPT No matching script. Please use EVAL.");
      return server.runScript(client, script, args);
    },
  },
  script: { arity: -2, run: ({ args, server }) => manageScripts(args, server) },
  publish: { arity: 3, run: ({ args, server }) => server.publish(args[1]!, args[2]!) },
  subscribe: { arity: -2, run: ({ args, client }) => subscribe(client, args) },
  psubscribe: { arity: -2, run: ({ args, client }) => subscribe(client, args) },
  unsubscribe: { arity: -1, run: ({ args, client }) => unsubscribe(client, args) },
  punsubscribe: { arity: -1, run: ({ args, client }) => unsubscribe(client, args) },
  multi: {
    arity: 1,
    run({ client }) {
      if (client.transaction) return new ErrorReply("ERR MULTI calls can not be nested");
      client.transaction = [];
      client.isAborted = false;
      return OK;
    },
  },
  exec: { arity: 1, run: ({ client, server }) => execute(client, server) },
  discard: {
    arity: 1,
    run({ client }) {
      if (!client.transaction) return new ErrorReply("ERR DISCARD without MULTI");
      endTransaction(client);
      return OK;
    },
  },
  watch: {
    arity: -2,
    run({ args, client, server }) {
      if (client.transaction) return new ErrorReply("ERR WATCH inside MULTI is not allowed");
      for (const key of args.slice(1)) {
        const name = `${client.db}:${key}`;
        if (!client.watched.has(name)) client.watched.set(name, !server.isExpired(name));
      }
      return OK;
    },
  },
  unwatch: {
    arity: 1,
    run({ client }) {
      client.watched.clear();
      client.isDirty = false;
      return OK;
    },
  },
};

function greet(args: readonly string[], client: Client): Reply {
  if (args[1] !== undefined) {
    if (!/^\d+$/.test(args[1])) return new ErrorReply("ERR Protocol version is not an integer or out of range");
    if (args[1] !== "2" && args[1] !== "3") return new ErrorReply("NOPROTO unsupported protocol version");
    for (let at = 2; at < args.length; at++) {
      const option = args[at]!.toUpperCase();
      if (option === "AUTH" && at + 2 < args.length) at += 2;
      else if (option === "SETNAME" && at + 1 < args.length) client.givenName = args[++at]!;
      else return new ErrorReply(`ERR Syntax error in HELLO option '${args[at]}'`);
    }
    client.protocol = args[1] === "3" ? 3 : 2;
  }
  const facts: Reply[] = ["server", "redis", "version", "7.0.15", "proto", client.protocol, "id", client.id];
  return new MapReply([...facts, "mode", "standalone", "role", "master", "modules", []]);
}

/** The subcommands of CLIENT in Redis 7.0 that are not simulated. */
const CLIENT_ACTIONS = new Set(
  "CACHING GETREDIR HELP INFO KILL LIST PAUSE REPLY TRACKING TRACKINGINFO UNBLOCK UNPAUSE".split(" "),
);

function manageClient(args: readonly string[], client: Client): Reply {
  const action = args[1]!.toUpperCase();
  if (action === "ID") return client.id;
  if (action === "GETNAME") return client.givenName === "" ? null : client.givenName;
  if (action === "SETNAME") client.givenName = args[2] ?? "";
  if (action === "SETNAME" || action === "NO-EVICT") return OK;
  if (CLIENT_ACTIONS.has(action)) throw new NotSimulatedError(`CLIENT ${action.toUpperCase()}`);
  // Newer clients send SETINFO or MAINT_NOTIFICATIONS, and go on if the server does not know them.
  return new ErrorReply(`ERR unknown subcommand '${args[1]}'. Try CLIENT HELP.`);
}

function manageScripts(args: readonly string[], server: Server): Reply {
  const action = args[1]!.toUpperCase();
  const scripts = server.scripts();
  if (action === "LOAD" && args.length === 3) {
    scripts.set(sha1(args[2]!), args[2]!);
    return sha1(args[2]!);
  }
  if (action === "EXISTS" && args.length > 2) return args.slice(2).map((sha) => Number(scripts.has(sha.toLowerCase())));
  if (action !== "FLUSH") throw new NotSimulatedError(`SCRIPT ${action}`);
  scripts.clear();
  return OK;
}

/** Sends one reply for each channel, with the client's number of subscriptions so far. */
function subscribe(client: Client, [name, ...channels]: readonly string[]): undefined {
  const kind = name!.toLowerCase();
  for (const channel of channels) {
    (kind === "subscribe" ? client.channels : client.patterns).add(channel);
    client.send(new Push([kind, channel, client.channels.size + client.patterns.size]));
  }
}

function unsubscribe(client: Client, [name, ...channels]: readonly string[]): undefined {
  const kind = name!.toLowerCase();
  const heard = kind === "unsubscribe" ? client.channels : client.patterns;
  const left = channels.length > 0 ? channels : [...heard];
  for (const channel of left.length > 0 ? left : [null]) {
    if (channel !== null) heard.delete(channel);
    client.send(new Push([kind, channel, client.channels.size + client.patterns.size]));
  }
}

function execute(client: Client, server: Server): Reply {
  const { transaction, isAborted } = client;
  if (!transaction) return new ErrorReply("ERR EXEC without MULTI");
  const hasExpired = [...client.watched].some(([name, wasThere]) => wasThere && server.isExpired(name));
  const isDirty = client.isDirty || hasExpired;
  endTransaction(client);
  if (isAborted) return new ErrorReply("EXECABORT Transaction discarded because of previous errors.");
  const refusal = transaction.map((words) => server.refusal(fullNameOf(words))).find((one) => one !== undefined);
  if (refusal !== undefined) return new ErrorReply(`EXECABORT Transaction discarded because of: ${refusal}`);
  if (isDirty) return NULL_ARRAY;
  return transaction.map((args) => {
    const reply = server.execute(client, args);
    return reply instanceof Wait ? reply.otherwise : (reply ?? null);
  });
}

function endTransaction(client: Client): void {
  client.transaction = undefined;
  client.isAborted = false;
  client.isDirty = false;
  client.watched.clear();
}

const hashes = new Map<string, string>();

function sha1(script: string): string {
  let hash = hashes.get(script);
  if (hash === undefined) {
    hash = createHash("sha1").update(script, "latin1").digest("hex");
    hashes.set(script, hash);
  }
  return hash;
}

export function parseDatabase(text: string): number {
  const db = parseInteger(text);
  if (db !== (db | 0)) throw new ErrorReply("ERR value is out of range, value must between -2147483648 and 2147483647");
  if (db < 0 || db >= DATABASES) throw new ErrorReply("ERR DB index is out of range");
  return db;
}
