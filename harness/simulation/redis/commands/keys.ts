import { globMatcher } from "../../../redis/glob.ts";
import { OK, type Reply, Status } from "../../../redis/resp.ts";
import { type Keyspace, NEVER, typeOf } from "../keyspace.ts";
import { SortedSet } from "../sorted-set.ts";
import { parseFloatOrFail } from "./arithmetic.ts";
import { type Call, type Command, fail, parseBigInteger, parseInteger, parseOptions } from "./command.ts";
import { sample, scanPage } from "./sampling.ts";
import { membersOf } from "./sets.ts";
import { stringOrNull } from "./strings.ts";

const deleteKeys: Command = { arity: -2, run: ({ db, args }) => args.slice(1).filter((key) => db.delete(key)).length };
const countKeys: Command = { arity: -2, run: ({ db, args }) => args.slice(1).filter((key) => db.has(key)).length };

export const keyCommands: Record<string, Command> = {
  del: deleteKeys,
  unlink: deleteKeys,
  exists: countKeys,
  touch: countKeys,
  type: { arity: 2, run: ({ db, key }) => new Status(typeOf(db.get(key))) },
  pexpire: { arity: -3, run: (call) => expire(call, 1n, call.nowMs) },
  expire: { arity: -3, run: (call) => expire(call, 1000n, call.nowMs) },
  pexpireat: { arity: -3, run: (call) => expire(call, 1n, 0) },
  expireat: { arity: -3, run: (call) => expire(call, 1000n, 0) },
  persist: { arity: 2, run: persist },
  pttl: { arity: 2, run: (call) => expiry(call, 1, call.nowMs) },
  ttl: { arity: 2, run: (call) => expiry(call, 1000, call.nowMs) },
  pexpiretime: { arity: 2, run: (call) => expiry(call, 1, 0) },
  expiretime: { arity: 2, run: (call) => expiry(call, 1000, 0) },
  rename: { arity: 3, run: (call) => rename(call, false) },
  renamenx: { arity: 3, run: (call) => rename(call, true) },
  keys: { arity: 2, run: ({ db, key }) => db.keys().filter(globMatcher(key)) },
  randomkey: { arity: 1, run: (call) => sample(call, call.db.keys(), -1)[0] ?? null },
  scan: { arity: -2, run: scan },
  dbsize: { arity: 1, run: ({ db }) => db.keys().length },
  sort: { arity: -2, run: (call) => sort(call, { STORE: 1 }) },
  sort_ro: { arity: -2, run: (call) => sort(call, {}) },
};

function expire({ db, key, args }: Call, unitMs: bigint, fromMs: number): Reply {
  const { NX, XX, GT, LT } = parseOptions(args, 3, { NX: 0, XX: 0, GT: 0, LT: 0 }, (option) =>
    fail(`Unsupported option ${option}`),
  );
  if (NX && (XX || GT || LT)) fail("NX and XX, GT or LT options at the same time are not compatible");
  if (GT && LT) fail("GT and LT options at the same time are not compatible");
  const ms = parseBigInteger(args[2]) * unitMs;
  if (ms < -(2n ** 63n) || ms + BigInt(fromMs) >= 2n ** 63n)
    fail(`invalid expire time in '${args[0]!.toLowerCase()}' command`);
  const atMs = Number(ms) + fromMs;
  const old = db.expiresAtMs(key);
  if (old === undefined || (old === NEVER ? XX : NX) || (GT && atMs <= old) || (LT && atMs >= old)) return 0;
  db.expireAt(key, atMs);
  return 1;
}

function persist({ db, key }: Call): Reply {
  const expires = (db.expiresAtMs(key) ?? NEVER) !== NEVER;
  db.expireAt(key, NEVER);
  return Number(expires);
}

/** Implements TTL and its variants. Returns -2 if the key does not exist, and -1 if it has no expiry. */
function expiry({ db, key }: Call, unitMs: number, fromMs: number): Reply {
  const atMs = db.expiresAtMs(key);
  if (atMs === undefined) return -2;
  return atMs === NEVER ? -1 : Math.round(Math.max(0, atMs - fromMs) / unitMs);
}

function rename({ db, key, args }: Call, onlyIfNone: boolean): Reply {
  const to = args[2]!;
  const value = db.get(key) ?? fail("no such key");
  if (onlyIfNone && db.has(to)) return 0;
  if (key !== to) {
    const expiresAtMs = db.expiresAtMs(key)!;
    db.delete(key, "rename_from");
    db.put(to, value, expiresAtMs, "rename_to");
  }
  return onlyIfNone ? 1 : OK;
}

function scan({ db, args }: Call): Reply {
  const { cursor, page, options } = scanPage(args, 1, { names: db.keys(), isWhole: false }, { TYPE: 1 });
  const type = options.TYPE?.[0]?.toLowerCase();
  return [cursor, page.filter((key) => type === undefined || typeOf(db.get(key)) === type)];
}

/** Resolves a BY or GET pattern of SORT for one item: `#`, `weight_*` or `hash_*->field`. */
function lookUp(db: Keyspace, pattern: string, item: string): string | null {
  if (pattern === "#") return item;
  const [, before, after, field] = /^([^*]*)\*(.*?)(?:->(.+))?$/s.exec(pattern) ?? [];
  const value = before === undefined ? undefined : db.get(before + item + after);
  return stringOrNull(field === undefined ? value : value instanceof Map && value.get(field));
}

function sort({ db, key, args }: Call, more: Record<string, number>): Reply {
  const lengths: Record<string, number> = { BY: 1, GET: 1, LIMIT: 2, ASC: 0, DESC: 0, ALPHA: 0, ...more };
  const { BY, LIMIT, ALPHA, STORE } = parseOptions(args, 2, lengths);
  const patterns: string[] = [];
  let direction = 1;
  for (let at = 2; at < args.length; at += 1 + lengths[args[at]!.toUpperCase()]!) {
    if (/^get$/i.test(args[at]!)) patterns.push(args[at + 1]!);
    if (/^(a|de)sc$/i.test(args[at]!)) direction = args[at]!.length === 3 ? 1 : -1;
  }
  const [offset = 0, count = -1] = LIMIT?.map((text) => parseInteger(text)) ?? [];
  const value = db.get(key);
  let items =
    value instanceof SortedSet
      ? value.members.map(({ member }) => member)
      : value instanceof Set
        ? membersOf(value)
        : (db.as("list", key) ?? []);
  const by = BY?.[0] ?? "#";
  if (!BY || by.includes("*")) {
    const weigh = (text: string | null) =>
      ALPHA
        ? (text ?? "")
        : text
          ? parseFloatOrFail(text.trimStart(), "One or more scores can't be converted into double")
          : 0;
    const order = <Value>(a: Value, b: Value) => (a < b ? -1 : Number(a > b));
    items = items
      .map((item) => ({ item, weight: weigh(lookUp(db, by, item)) }))
      .sort((a, b) => direction * (order(a.weight, b.weight) || order(a.item, b.item)))
      .map(({ item }) => item);
  } else if (value instanceof Set) items = items.sort();
  else if (direction < 0) items = items.toReversed();
  const found = items
    .slice(Math.max(0, offset), count < 0 ? undefined : Math.max(0, offset) + count)
    .flatMap((item) => (patterns.length > 0 ? patterns.map((pattern) => lookUp(db, pattern, item)) : item));
  if (STORE)
    db.put(
      STORE[0]!,
      found.map((item) => item ?? ""),
      NEVER,
      "sortstore",
    );
  return STORE ? found.length : found;
}
