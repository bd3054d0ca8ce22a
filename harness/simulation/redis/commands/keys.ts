import { keyMatcher } from "../../../faults/proxy/resp/command.ts";
import { SortedSet, type Value } from "../keyspace.ts";
import { ErrorReply, OK, type Reply, Status } from "../resp.ts";
import { type Call, type Command, parseBigInteger, parseInteger, syntaxError } from "./command.ts";

export const keyCommands: Record<string, Command> = {
  del: { arity: -2, run: ({ db, args }) => args.slice(1).filter((key) => db.delete(key)).length },
  unlink: { arity: -2, run: ({ db, args }) => args.slice(1).filter((key) => db.delete(key)).length },
  exists: { arity: -2, run: ({ db, args }) => args.slice(1).filter((key) => db.has(key)).length },
  touch: { arity: -2, run: ({ db, args }) => args.slice(1).filter((key) => db.has(key)).length },
  type: { arity: 2, run: ({ db, args }) => new Status(typeOf(db.get(args[1]!))) },
  pexpire: { arity: -3, run: (call) => expire(call, 1, call.nowMs) },
  expire: { arity: -3, run: (call) => expire(call, 1000, call.nowMs) },
  pexpireat: { arity: -3, run: (call) => expire(call, 1, 0) },
  expireat: { arity: -3, run: (call) => expire(call, 1000, 0) },
  persist: { arity: 2, run: persist },
  pttl: { arity: 2, run: (call) => expiry(call, (atMs) => Math.max(0, atMs - call.nowMs)) },
  ttl: { arity: 2, run: (call) => expiry(call, (atMs) => Math.floor((Math.max(0, atMs - call.nowMs) + 500) / 1000)) },
  pexpiretime: { arity: 2, run: (call) => expiry(call, (atMs) => atMs) },
  expiretime: { arity: 2, run: (call) => expiry(call, (atMs) => Math.floor((atMs + 500) / 1000)) },
  rename: { arity: 3, run: (call) => rename(call, false) },
  renamenx: { arity: 3, run: (call) => rename(call, true) },
  keys: { arity: 2, run: ({ db, args }) => db.keys().filter(keyMatcher(args[1]!)) },
  scan: { arity: -2, run: scan },
  dbsize: { arity: 1, run: ({ db }) => db.keys().length },
  flushdb: { arity: -1, run: flush },
};

function flush({ db }: Call): Reply {
  db.clear();
  return OK;
}

function typeOf(value: Value | undefined): string {
  if (value === undefined) return "none";
  if (typeof value === "string") return "string";
  if (Array.isArray(value)) return "list";
  if (value instanceof Map) return "hash";
  if (value instanceof Set) return "set";
  return value instanceof SortedSet ? "zset" : "stream";
}

function expire({ db, args, nowMs }: Call, unitMs: number, fromMs: number): Reply {
  const [name, key, time] = args;
  const options = new Set(args.slice(3).map((option) => option.toUpperCase()));
  for (const [at, option] of [...options].entries())
    if (!["NX", "XX", "GT", "LT"].includes(option)) throw new ErrorReply(`ERR Unsupported option ${args[3 + at]}`);
  if (options.has("NX") && options.size > 1)
    throw new ErrorReply("ERR NX and XX, GT or LT options at the same time are not compatible");
  if (options.has("GT") && options.has("LT"))
    throw new ErrorReply("ERR GT and LT options at the same time are not compatible");
  const at = parseBigInteger(time) * BigInt(unitMs) + BigInt(fromMs);
  if (at !== BigInt.asIntN(64, at)) throw new ErrorReply(`ERR invalid expire time in '${name!.toLowerCase()}' command`);
  const atMs = Number(at);
  const old = db.expiresAtMs(key!);
  if (old === undefined) return 0;
  const hasExpiry = old !== Number.POSITIVE_INFINITY;
  if (options.has("NX") && hasExpiry) return 0;
  if (options.has("XX") && !hasExpiry) return 0;
  if (options.has("GT") && atMs <= old) return 0;
  if (options.has("LT") && atMs >= old) return 0;
  if (atMs <= nowMs) db.delete(key!);
  else db.expireAt(key!, atMs);
  return 1;
}

function persist({ db, args }: Call): Reply {
  const atMs = db.expiresAtMs(args[1]!);
  if (atMs === undefined || atMs === Number.POSITIVE_INFINITY) return 0;
  db.expireAt(args[1]!, Number.POSITIVE_INFINITY);
  return 1;
}

/** -2: there is no such key; -1: it never expires. */
function expiry({ db, args }: Call, tell: (atMs: number) => number): Reply {
  const atMs = db.expiresAtMs(args[1]!);
  if (atMs === undefined) return -2;
  return atMs === Number.POSITIVE_INFINITY ? -1 : tell(atMs);
}

function rename({ db, args }: Call, onlyIfNone: boolean): Reply {
  const [, from, to] = args as [string, string, string];
  const value = db.get(from);
  if (value === undefined) throw new ErrorReply("ERR no such key");
  if (from === to) return onlyIfNone ? 0 : OK;
  if (onlyIfNone && db.has(to)) return 0;
  const expiresAtMs = db.expiresAtMs(from);
  db.delete(from);
  db.put(to, value, expiresAtMs);
  return onlyIfNone ? 1 : OK;
}

/** Returns all keys in one reply. A real SCAN may do that, too. */
function scan({ db, args }: Call): Reply {
  if (!/^\d+$/.test(args[1]!)) throw new ErrorReply("ERR invalid cursor");
  let keys = db.keys();
  for (let at = 2; at < args.length; at += 2) {
    const option = args[at]!.toUpperCase();
    const value = args[at + 1];
    if (value === undefined) throw syntaxError();
    if (option === "MATCH") keys = keys.filter(keyMatcher(value));
    else if (option === "TYPE") keys = keys.filter((key) => typeOf(db.get(key)) === value.toLowerCase());
    else if (option !== "COUNT" || parseInteger(value) < 1) throw syntaxError();
  }
  return ["0", keys];
}
