import { ErrorReply, OK, type Reply } from "../resp.ts";
import { type Call, type Command, parseBigInteger, parseInteger, sliceOf, syntaxError } from "./command.ts";

export const stringCommands: Record<string, Command> = {
  get: { arity: 2, run: ({ db, args }) => db.string(args[1]!) ?? null },
  set: { arity: -3, run: set },
  setnx: { arity: 3, run: ({ db, args }) => (db.has(args[1]!) ? 0 : Number(putAll(db, args.slice(1)) === undefined)) },
  setex: { arity: 4, run: (call) => setWithExpiry(call, 1000) },
  psetex: { arity: 4, run: (call) => setWithExpiry(call, 1) },
  getset: { arity: 3, run: getSet },
  getdel: { arity: 2, run: getDelete },
  getex: { arity: -2, run: getExpire },
  mget: {
    arity: -2,
    run: ({ db, args }) =>
      args.slice(1).map((key) => {
        const value = db.get(key);
        return typeof value === "string" ? value : null;
      }),
  },
  mset: { arity: -3, run: (call) => setMany(call, false) },
  msetnx: { arity: -3, run: (call) => setMany(call, true) },
  incr: { arity: 2, run: (call) => increment(call, 1n) },
  decr: { arity: 2, run: (call) => increment(call, -1n) },
  incrby: { arity: 3, run: (call) => increment(call, parseBigInteger(call.args[2])) },
  decrby: {
    arity: 3,
    run(call) {
      const by = parseBigInteger(call.args[2]);
      if (by === -(2n ** 63n)) throw new ErrorReply("ERR decrement would overflow");
      return increment(call, -by);
    },
  },
  append: { arity: 3, run: append },
  strlen: { arity: 2, run: ({ db, args }) => db.string(args[1]!)?.length ?? 0 },
  getrange: { arity: 4, run: getRange },
};

/** The options that set an expiry: the unit of each, and whether its time counts from now. */
const expiryOptions: Record<string, { unitMs: number; relative: boolean }> = {
  PX: { unitMs: 1, relative: true },
  EX: { unitMs: 1000, relative: true },
  PXAT: { unitMs: 1, relative: false },
  EXAT: { unitMs: 1000, relative: false },
};

/**
 * The time at which a key expires.
 * @throws ErrorReply if Redis would refuse this time
 */
function expiryOf(name: string, text: string | undefined, unitMs: number, fromMs: number): number {
  const amount = parseBigInteger(text);
  const atMs = amount * BigInt(unitMs) + BigInt(fromMs);
  if (amount <= 0n || atMs >= 2n ** 63n) throw new ErrorReply(`ERR invalid expire time in '${name}' command`);
  return Number(atMs);
}

function set({ db, args, nowMs }: Call): Reply {
  const key = args[1]!;
  let expiry: { text: string; unitMs: number; fromMs: number } | undefined;
  let keepsTtl = false;
  let onlyIf: "NX" | "XX" | undefined;
  let getsOld = false;
  for (let at = 3; at < args.length; at++) {
    const option = args[at]!.toUpperCase();
    const kind = expiryOptions[option];
    if ((option === "NX" || option === "XX") && (onlyIf ?? option) === option) onlyIf = option;
    else if (option === "GET") getsOld = true;
    else if (option === "KEEPTTL" && !expiry) keepsTtl = true;
    else if (kind && !expiry && !keepsTtl && at + 1 < args.length)
      expiry = { text: args[++at]!, unitMs: kind.unitMs, fromMs: kind.relative ? nowMs : 0 };
    else throw syntaxError();
  }
  const expiresAtMs = expiry ? expiryOf("set", expiry.text, expiry.unitMs, expiry.fromMs) : Number.POSITIVE_INFINITY;
  const old = getsOld ? (db.string(key) ?? null) : null;
  if (onlyIf && db.has(key) !== (onlyIf === "XX")) return old;
  db.put(key, args[2]!, keepsTtl ? undefined : expiresAtMs);
  return getsOld ? old : OK;
}

function setWithExpiry({ db, args, nowMs }: Call, unitMs: number): Reply {
  db.put(args[1]!, args[3]!, expiryOf(args[0]!.toLowerCase(), args[2], unitMs, nowMs));
  return OK;
}

function getSet({ db, args }: Call): Reply {
  const old = db.string(args[1]!) ?? null;
  db.put(args[1]!, args[2]!, Number.POSITIVE_INFINITY);
  return old;
}

function getDelete({ db, args }: Call): Reply {
  const old = db.string(args[1]!) ?? null;
  db.delete(args[1]!);
  return old;
}

function getExpire({ db, args, nowMs }: Call): Reply {
  const [, key, option] = args;
  const kind = expiryOptions[option?.toUpperCase() ?? ""];
  const isPersist = option?.toUpperCase() === "PERSIST" && args.length === 3;
  if (option !== undefined && !isPersist && !(kind && args.length === 4)) throw syntaxError();
  const value = db.string(key!);
  if (value === undefined) return null;
  if (isPersist && db.expiresAtMs(key!) !== Number.POSITIVE_INFINITY) db.expireAt(key!, Number.POSITIVE_INFINITY);
  if (kind) {
    const atMs = expiryOf("getex", args[3], kind.unitMs, kind.relative ? nowMs : 0);
    if (atMs <= nowMs) db.delete(key!);
    else db.expireAt(key!, atMs);
  }
  return value;
}

function setMany({ db, args }: Call, onlyIfNone: boolean): Reply {
  const name = args[0]!.toLowerCase();
  if (args.length % 2 === 0) throw new ErrorReply(`ERR wrong number of arguments for '${name}' command`);
  if (onlyIfNone && args.some((key, at) => at % 2 === 1 && db.has(key))) return 0;
  putAll(db, args.slice(1));
  return onlyIfNone ? 1 : OK;
}

/** Writes the keys of a flat list: key, value, key, value, ... */
function putAll(db: Call["db"], pairs: readonly string[]): void {
  for (let at = 0; at < pairs.length; at += 2) db.put(pairs[at]!, pairs[at + 1]!, Number.POSITIVE_INFINITY);
}

function increment({ db, args }: Call, by: bigint): Reply {
  const next = addIntegers(db.string(args[1]!) ?? "0", by, "increment or decrement would overflow");
  db.put(args[1]!, String(next));
  return next;
}

/** @throws ErrorReply if the text is not an integer, or the sum does not fit into 64 bits */
export function addIntegers(text: string, by: bigint, overflow: string, notInteger?: string): bigint {
  let old: bigint;
  try {
    old = parseBigInteger(text);
  } catch (error) {
    throw notInteger === undefined ? error : new ErrorReply(`ERR ${notInteger}`);
  }
  const next = old + by;
  if (next !== BigInt.asIntN(64, next)) throw new ErrorReply(`ERR ${overflow}`);
  return next;
}

function append({ db, args }: Call): Reply {
  const value = (db.string(args[1]!) ?? "") + args[2]!;
  db.put(args[1]!, value);
  return value.length;
}

function getRange({ db, args }: Call): Reply {
  const start = parseInteger(args[2]);
  const stop = parseInteger(args[3]);
  const value = db.string(args[1]!) ?? "";
  if (start < 0 && stop < 0 && start > stop) return "";
  // An end before the first byte means the first byte here, unlike in lists.
  return value.slice(...sliceOf(value.length, start, Math.max(stop, -value.length)));
}
