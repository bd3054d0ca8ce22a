import { ErrorReply, MapReply, OK, type Reply, SetReply } from "../resp.ts";
import { type Call, type Command, parseBigInteger } from "./command.ts";
import { addIntegers } from "./strings.ts";

export const hashCommands: Record<string, Command> = {
  hset: { arity: -4, run: (call) => putFields(call) },
  hmset: {
    arity: -4,
    run(call) {
      putFields(call);
      return OK;
    },
  },
  hsetnx: { arity: 4, run: (call) => (call.db.hash(call.args[1]!)?.has(call.args[2]!) ? 0 : putFields(call)) },
  hget: { arity: 3, run: ({ db, args }) => db.hash(args[1]!)?.get(args[2]!) ?? null },
  hmget: {
    arity: -3,
    run({ db, args }) {
      const hash = db.hash(args[1]!);
      return args.slice(2).map((field) => hash?.get(field) ?? null);
    },
  },
  hgetall: { arity: 2, run: ({ db, args }) => new MapReply([...(db.hash(args[1]!) ?? [])].flat()) },
  hkeys: { arity: 2, run: ({ db, args }) => [...(db.hash(args[1]!)?.keys() ?? [])] },
  hvals: { arity: 2, run: ({ db, args }) => [...(db.hash(args[1]!)?.values() ?? [])] },
  hlen: { arity: 2, run: ({ db, args }) => db.hash(args[1]!)?.size ?? 0 },
  hexists: { arity: 3, run: ({ db, args }) => Number(db.hash(args[1]!)?.has(args[2]!) ?? false) },
  hdel: { arity: -3, run: deleteFields },
  hincrby: { arity: 4, run: increment },
};

/** Writes the fields, and returns how many of them are new. */
function putFields({ db, args }: Call): number {
  if (args.length % 2 === 1)
    throw new ErrorReply(`ERR wrong number of arguments for '${args[0]!.toLowerCase()}' command`);
  const key = args[1]!;
  const old = db.hash(key);
  const hash = old ?? new Map<string, string>();
  const before = hash.size;
  for (let at = 2; at < args.length; at += 2) hash.set(args[at]!, args[at + 1]!);
  if (old) db.changed(key);
  else db.put(key, hash);
  return hash.size - before;
}

function deleteFields({ db, args }: Call): Reply {
  const hash = db.hash(args[1]!);
  const deleted = args.slice(2).filter((field) => hash?.delete(field)).length;
  if (deleted > 0) db.changed(args[1]!);
  return deleted;
}

function increment({ db, args }: Call): Reply {
  const [, key, field] = args as [string, string, string];
  const by = parseBigInteger(args[3]);
  const old = db.hash(key)?.get(field) ?? "0";
  const next = addIntegers(old, by, "increment or decrement would overflow", "hash value is not an integer");
  putFields({ db, args: ["hset", key, field, String(next)], nowMs: 0 });
  return next;
}

export const setCommands: Record<string, Command> = {
  sadd: { arity: -3, run: add },
  srem: { arity: -3, run: remove },
  scard: { arity: 2, run: ({ db, args }) => db.set(args[1]!)?.size ?? 0 },
  sismember: { arity: 3, run: ({ db, args }) => Number(db.set(args[1]!)?.has(args[2]!) ?? false) },
  smismember: {
    arity: -3,
    run({ db, args }) {
      const set = db.set(args[1]!);
      return args.slice(2).map((member) => Number(set?.has(member) ?? false));
    },
  },
  smembers: { arity: 2, run: ({ db, args }) => new SetReply([...(db.set(args[1]!) ?? [])]) },
};

function add({ db, args }: Call): Reply {
  const key = args[1]!;
  const old = db.set(key);
  const set = old ?? new Set<string>();
  const before = set.size;
  for (const member of args.slice(2)) set.add(member);
  if (!old) db.put(key, set);
  else if (set.size > before) db.changed(key);
  return set.size - before;
}

function remove({ db, args }: Call): Reply {
  const set = db.set(args[1]!);
  const removed = args.slice(2).filter((member) => set?.delete(member)).length;
  if (removed > 0) db.changed(args[1]!);
  return removed;
}
