import { MapReply, OK, type Reply } from "../../../redis/resp.ts";
import { NEVER } from "../keyspace.ts";
import { addFloats, addIntegers } from "./arithmetic.ts";
import {
  type Call,
  type Command,
  fail,
  failArity,
  failSyntax,
  pairsOf,
  parseAtLeast,
  parseBigInteger,
  parseInteger,
  parseOptions,
  sliceOf,
} from "./command.ts";

export const stringCommands: Record<string, Command> = {
  get: { arity: 2, run: ({ db, key }) => db.as("string", key) ?? null },
  set: { arity: -3, run: (call) => set(call, parseOptions(call.args, 3, SET_OPTIONS)) },
  setnx: { arity: 3, run: (call) => Number(set(call, { NX: [] }) === OK) },
  setex: { arity: 4, run: (call) => set(call, { EX: [call.args[2]!] }, call.args[3]) },
  psetex: { arity: 4, run: (call) => set(call, { PX: [call.args[2]!] }, call.args[3]) },
  getset: { arity: 3, run: (call) => set(call, { GET: [] }) },
  getdel: { arity: 2, run: getDelete },
  getex: { arity: -2, run: getExpire },
  delex: { arity: -2, run: (call) => deleteIf(call, call.args.slice(2)) },
  delifeq: { arity: 3, run: (call) => deleteIf(call, ["IFEQ", call.args[2]!]) },
  mget: { arity: -2, run: ({ db, args }) => args.slice(1).map((key) => stringOrNull(db.get(key))) },
  mset: { arity: -3, run: (call) => setMany(call, call.args.slice(1), {}) && OK },
  msetnx: { arity: -3, run: (call) => setMany(call, call.args.slice(1), { NX: [] }) },
  msetex: { arity: -4, run: setManyWithOptions },
  incr: { arity: 2, run: (call) => increment(call, 1n) },
  decr: { arity: 2, run: (call) => increment(call, -1n) },
  incrby: { arity: 3, run: (call) => increment(call, parseBigInteger(call.args[2])) },
  decrby: { arity: 3, run: decrement },
  incrbyfloat: { arity: 3, run: incrementFloat },
  append: { arity: 3, run: append },
  strlen: { arity: 2, run: ({ db, key }) => db.as("string", key)?.length ?? 0 },
  getrange: { arity: 4, run: getRange },
  substr: { arity: 4, run: getRange },
  setrange: { arity: 4, run: setRange },
  lcs: { arity: -3, run: commonSubsequence },
};

export const stringOrNull = (value: unknown) => (typeof value === "string" ? value : null);

const EXPIRIES = { EX: 1, PX: 1, EXAT: 1, PXAT: 1 };
const SET_OPTIONS = { ...EXPIRIES, KEEPTTL: 0, NX: 0, XX: 0, IFEQ: 1, IFNE: 1, GET: 0 };
type SetOptions = Partial<Record<keyof typeof SET_OPTIONS | "PERSIST", readonly string[]>>;

function refuseConflicts(options: SetOptions): void {
  const { EX, PX, EXAT, PXAT, KEEPTTL, PERSIST, NX, XX, IFEQ, IFNE } = options;
  if ([EX, PX, EXAT, PXAT, KEEPTTL, PERSIST].filter(Boolean).length > 1 || (NX && XX) || (IFEQ && IFNE)) failSyntax();
  // Redis 8 accepts NX or XX after IFEQ or IFNE, but not before.
  if ((IFEQ || IFNE) && /[NX]X.*IF/.test(Object.keys(options).join())) failSyntax();
}

/** Converts the EX, PX, EXAT or PXAT option to an absolute expiry time in ms. */
function expiryOf({ args, nowMs }: Call, { EX, PX, EXAT, PXAT }: SetOptions): number {
  const given = PX ?? EX ?? EXAT ?? PXAT;
  if (!given) return NEVER;
  const amount = parseBigInteger(given[0]);
  const atMs = (EX || EXAT ? amount * 1000n : amount) + BigInt(EX || PX ? nowMs : 0);
  if (amount <= 0n || atMs >= 2n ** 63n) fail(`invalid expire time in '${args[0]!.toLowerCase()}' command`);
  return Number(atMs);
}

function write({ db }: Call, key: string, value: string, expiresAtMs: number, { KEEPTTL }: SetOptions): void {
  db.put(key, value, KEEPTTL ? (db.expiresAtMs(key) ?? NEVER) : expiresAtMs, "set");
  if (expiresAtMs !== NEVER) db.notify("expire", key);
}

function set(call: Call, options: SetOptions, value = call.args[2]!): Reply {
  const { db, key } = call;
  const { NX, XX, IFEQ, IFNE, GET } = options;
  refuseConflicts(options);
  const expiresAtMs = expiryOf(call, options);
  const old = GET ? (db.as("string", key) ?? null) : null;
  const isRefused =
    (db.has(key) ? NX : XX) || (IFEQ && db.as("string", key) !== IFEQ[0]) || (IFNE && db.as("string", key) === IFNE[0]);
  if (!isRefused) write(call, key, value, expiresAtMs, options);
  return GET ? old : isRefused ? null : OK;
}

function setMany(call: Call, flat: readonly string[], options: SetOptions): number {
  if (flat.length % 2 === 1) failArity(call.args);
  refuseConflicts(options);
  const expiresAtMs = expiryOf(call, options);
  const pairs = pairsOf(flat);
  if (pairs.some(([key]) => (call.db.has(key) ? options.NX : options.XX))) return 0;
  for (const [key, value] of pairs) write(call, key, value, expiresAtMs, options);
  return 1;
}

function setManyWithOptions(call: Call): Reply {
  const end = 2 + 2 * parseAtLeast(1, call.args[1], "invalid numkeys value");
  if (end > call.args.length) fail("wrong number of key-value pairs");
  return setMany(
    call,
    call.args.slice(2, end),
    parseOptions(call.args, end, { ...EXPIRIES, KEEPTTL: 0, NX: 0, XX: 0 }),
  );
}

function getDelete({ db, key }: Call): Reply {
  const old = db.as("string", key) ?? null;
  db.delete(key);
  return old;
}

function getExpire(call: Call): Reply {
  const { db, key, args } = call;
  const options = parseOptions(args, 2, { ...EXPIRIES, PERSIST: 0 });
  refuseConflicts(options);
  const value = db.as("string", key);
  if (value !== undefined && args.length > 2) db.expireAt(key, expiryOf(call, options));
  return value ?? null;
}

/** Implements the conditional deletes DELEX (Redis 8.4) and DELIFEQ (Valkey 9). */
function deleteIf({ db, key, args }: Call, condition: readonly string[]): Reply {
  if (condition.length === 0) return Number(db.delete(key));
  if (condition.length !== 2) failArity(args);
  if (!db.has(key)) return 0;
  if (args.length === 4 && typeof db.get(key) !== "string")
    fail("Key should be of string type if conditions are specified");
  const { IFEQ } = parseOptions(condition, 0, { IFEQ: 1, IFNE: 1 }, () =>
    fail("Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE"),
  );
  return Number((db.as("string", key) === condition[1]) === (IFEQ !== undefined) && db.delete(key));
}

function increment({ db, key }: Call, by: bigint): Reply {
  const sum = addIntegers(db.as("string", key) ?? "0", by);
  db.save(key, String(sum), "incrby");
  return sum;
}

function decrement(call: Call): Reply {
  const by = parseBigInteger(call.args[2]);
  return by === -(2n ** 63n) ? fail("decrement would overflow") : increment(call, -by);
}

function incrementFloat({ db, key, args }: Call): Reply {
  const sum = addFloats(db.as("string", key) ?? "0", args[2]!);
  db.save(key, sum, "incrbyfloat");
  return sum;
}

function append({ db, key, args }: Call): Reply {
  const value = (db.as("string", key) ?? "") + args[2]!;
  db.save(key, value, "append");
  return value.length;
}

/**
 * Converts a GETRANGE range to `slice` arguments. Unlike in list ranges, an end before the first byte is clamped to
 * that byte.
 */
export const stringSlice = (length: number, start: number, stop: number): [from: number, to: number] =>
  start < 0 && stop < 0 && start > stop ? [0, 0] : sliceOf(length, start, Math.max(stop, -length));

function getRange({ db, key, args }: Call): Reply {
  const [start, stop] = [parseInteger(args[2]), parseInteger(args[3])];
  const value = db.as("string", key) ?? "";
  return value.slice(...stringSlice(value.length, start, stop));
}

export const LONGEST_STRING = 512 * 2 ** 20;

/** Writes bytes into a string, which grows by zeros if it is too short. */
export const overwrite = (value: string, offset: number, bytes: string): string =>
  value.slice(0, offset).padEnd(offset, "\0") + bytes + value.slice(offset + bytes.length);

function setRange({ db, key, args }: Call): Reply {
  const offset = parseInteger(args[2]);
  if (offset < 0) fail("offset is out of range");
  const old = db.as("string", key) ?? "";
  if (args[3] === "") return old.length;
  if (offset + args[3]!.length > LONGEST_STRING) fail("string exceeds maximum allowed size (proto-max-bulk-len)");
  const value = overwrite(old, offset, args[3]!);
  db.save(key, value, "setrange");
  return value.length;
}

function commonSubsequence({ db, args }: Call): Reply {
  const [a, b] = [args[1]!, args[2]!].map(
    (key) => stringOrNull(db.get(key) ?? "") ?? fail("The specified keys must contain string values"),
  ) as [string, string];
  const { LEN, IDX, MINMATCHLEN, WITHMATCHLEN } = parseOptions(args, 3, {
    LEN: 0,
    IDX: 0,
    MINMATCHLEN: 1,
    WITHMATCHLEN: 0,
  });
  const shortest = MINMATCHLEN ? parseInteger(MINMATCHLEN[0]) : 0;
  if (LEN && IDX) fail("If you want both the length and indexes, please just use IDX.");
  const width = b.length + 1;
  if ((a.length + 1) * width * 4 > LONGEST_STRING)
    fail("Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len");
  const lengths = new Uint32Array((a.length + 1) * width);
  const at = (i: number, j: number) => lengths[i * width + j]!;
  for (let i = 1; i <= a.length; i++)
    for (let j = 1; j <= b.length; j++)
      lengths[i * width + j] = a[i - 1] === b[j - 1] ? at(i - 1, j - 1) + 1 : Math.max(at(i - 1, j), at(i, j - 1));
  let common = "";
  const matches: Reply[] = [];
  for (let i = a.length, j = b.length; i > 0 && j > 0;) {
    let run = 0;
    while (run < i && run < j && a[i - run - 1] === b[j - run - 1]) run += 1;
    if (run >= Math.max(1, shortest))
      matches.push([[i - run, i - 1], [j - run, j - 1], ...(WITHMATCHLEN ? [run] : [])]);
    common = a.slice(i - run, i) + common;
    if (run > 0) [i, j] = [i - run, j - run];
    else if (at(i - 1, j) > at(i, j - 1)) i -= 1;
    else j -= 1;
  }
  return IDX ? new MapReply(["matches", matches, "len", common.length]) : LEN ? common.length : common;
}
