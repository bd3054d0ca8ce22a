import { ErrorReply, NULL_ARRAY, OK, type Reply } from "../resp.ts";
import {
  type Call,
  type Command,
  parseFloatOf,
  parseInteger,
  parsePositiveCount,
  sliceOf,
  syntaxError,
  Wait,
} from "./command.ts";

type Side = "left" | "right";

export const listCommands: Record<string, Command> = {
  lpush: { arity: -3, run: (call) => push(call, "left") },
  rpush: { arity: -3, run: (call) => push(call, "right") },
  lpushx: { arity: -3, run: (call) => (call.db.list(call.args[1]!) ? push(call, "left") : 0) },
  rpushx: { arity: -3, run: (call) => (call.db.list(call.args[1]!) ? push(call, "right") : 0) },
  lpop: { arity: -2, run: (call) => pop(call, "left") },
  rpop: { arity: -2, run: (call) => pop(call, "right") },
  llen: { arity: 2, run: ({ db, args }) => db.list(args[1]!)?.length ?? 0 },
  lindex: {
    arity: 3,
    run({ db, args }) {
      const list = db.list(args[1]!);
      return list ? (list.at(parseInteger(args[2])) ?? null) : null;
    },
  },
  lrange: {
    arity: 4,
    run({ db, args }) {
      const start = parseInteger(args[2]);
      const stop = parseInteger(args[3]);
      const list = db.list(args[1]!) ?? [];
      return list.slice(...sliceOf(list.length, start, stop));
    },
  },
  lset: { arity: 4, run: setItem },
  lrem: { arity: 4, run: removeItems },
  ltrim: { arity: 4, run: trim },
  linsert: { arity: 5, run: insert },
  lpos: { arity: -3, run: positions },
  rpoplpush: { arity: 3, run: ({ db, args }) => move(db, args[1]!, args[2]!, "right", "left") },
  lmove: { arity: 5, run: ({ db, args }) => move(db, args[1]!, args[2]!, parseSide(args[3]!), parseSide(args[4]!)) },
  blpop: { arity: -3, run: (call) => waitAndPop(call, "left") },
  brpop: { arity: -3, run: (call) => waitAndPop(call, "right") },
  brpoplpush: { arity: 4, run: (call) => waitAndMove(call, "right", "left", call.args[3]!) },
  blmove: {
    arity: 6,
    run: (call) => waitAndMove(call, parseSide(call.args[3]!), parseSide(call.args[4]!), call.args[5]!),
  },
};

function push({ db, args }: Call, side: Side): Reply {
  const key = args[1]!;
  const old = db.list(key);
  const list = old ?? [];
  if (side === "right") list.push(...args.slice(2));
  else list.unshift(...args.slice(2).reverse());
  if (old) db.changed(key);
  else db.put(key, list);
  return list.length;
}

function pop({ db, args }: Call, side: Side): Reply {
  const [name, key, counted] = args;
  if (args.length > 3) throw new ErrorReply(`ERR wrong number of arguments for '${name!.toLowerCase()}' command`);
  const count = counted === undefined ? undefined : parsePositiveCount(counted);
  const list = db.list(key!);
  if (!list) return count === undefined ? null : NULL_ARRAY;
  if (count === 0) return [];
  const popped = takeFrom(list, side, count ?? 1);
  db.changed(key!);
  return count === undefined ? popped[0]! : popped;
}

const takeFrom = (list: string[], side: Side, count: number): string[] =>
  side === "left" ? list.splice(0, count) : list.splice(Math.max(0, list.length - count)).reverse();

function setItem({ db, args }: Call): Reply {
  const list = db.list(args[1]!);
  if (!list) throw new ErrorReply("ERR no such key");
  const index = parseInteger(args[2]);
  const place = index < 0 ? list.length + index : index;
  if (place < 0 || place >= list.length) throw new ErrorReply("ERR index out of range");
  list[place] = args[3]!;
  db.changed(args[1]!);
  return OK;
}

/** A positive count removes from the head, a negative one from the tail, 0 all. */
function removeItems({ db, args }: Call): Reply {
  const count = parseInteger(args[2]);
  const list = db.list(args[1]!);
  if (!list) return 0;
  const places = list.flatMap((item, place) => (item === args[3] ? [place] : []));
  const chosen = count === 0 ? places : count > 0 ? places.slice(0, count) : places.slice(count);
  for (const place of chosen.reverse()) list.splice(place, 1);
  if (chosen.length > 0) db.changed(args[1]!);
  return chosen.length;
}

function trim({ db, args }: Call): Reply {
  const start = parseInteger(args[2]);
  const stop = parseInteger(args[3]);
  const list = db.list(args[1]!);
  if (!list) return OK;
  const [from, to] = sliceOf(list.length, start, stop);
  list.splice(to);
  list.splice(0, from);
  db.changed(args[1]!);
  return OK;
}

function insert({ db, args }: Call): Reply {
  const where = args[2]!.toUpperCase();
  if (where !== "BEFORE" && where !== "AFTER") throw syntaxError();
  const list = db.list(args[1]!);
  if (!list) return 0;
  const place = list.indexOf(args[3]!);
  if (place < 0) return -1;
  list.splice(where === "BEFORE" ? place : place + 1, 0, args[4]!);
  db.changed(args[1]!);
  return list.length;
}

function positions({ db, args }: Call): Reply {
  let rank = 1;
  let count: number | undefined;
  let maximum = 0;
  for (let at = 3; at < args.length; at += 2) {
    const option = args[at]!.toUpperCase();
    if (at + 1 >= args.length) throw syntaxError();
    if (option === "RANK") rank = parseInteger(args[at + 1]);
    else if (option === "COUNT") count = parseInteger(args[at + 1]);
    else if (option === "MAXLEN") maximum = parseInteger(args[at + 1]);
    else throw syntaxError();
    if (rank === 0)
      throw new ErrorReply(
        "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list",
      );
    if ((count ?? 0) < 0) throw new ErrorReply("ERR COUNT can't be negative");
    if (maximum < 0) throw new ErrorReply("ERR MAXLEN can't be negative");
  }
  const list = db.list(args[1]!) ?? [];
  const order = list.map((_, place) => place);
  if (rank < 0) order.reverse();
  const found = order
    .slice(0, maximum || undefined)
    .filter((place) => list[place] === args[2])
    .slice(Math.abs(rank) - 1, count ? Math.abs(rank) - 1 + count : undefined);
  return count === undefined ? (found[0] ?? null) : found;
}

function parseSide(text: string): Side {
  const side = text.toLowerCase();
  if (side !== "left" && side !== "right") throw syntaxError();
  return side;
}

function move(db: Call["db"], from: string, to: string, fromSide: Side, toSide: Side): Reply {
  const source = db.list(from);
  if (!source) return null;
  const target = db.list(to);
  const [item] = takeFrom(source, fromSide, 1) as [string];
  const list = target ?? [];
  if (toSide === "left") list.unshift(item);
  else list.push(item);
  if (target) db.changed(to);
  else db.put(to, list);
  if (source !== target) db.changed(from);
  return item;
}

/** @throws ErrorReply if the text is not a valid timeout */
export function parseTimeoutMs(text: string): number {
  const seconds = parseFloatOf(text);
  if (seconds === undefined || !Number.isFinite(seconds))
    throw new ErrorReply("ERR timeout is not a float or out of range");
  if (seconds < 0) throw new ErrorReply("ERR timeout is negative");
  return Math.ceil(seconds * 1000);
}

function waitAndPop({ db, args }: Call, side: Side): Reply | Wait {
  const timeoutMs = parseTimeoutMs(args.at(-1)!);
  const keys = args.slice(1, -1);
  const retry = () => {
    for (const key of keys) {
      const list = db.list(key);
      if (!list) continue;
      const [item] = takeFrom(list, side, 1) as [string];
      db.changed(key);
      return [key, item];
    }
    return undefined;
  };
  return retry() ?? new Wait({ keys, timeoutMs, retry, otherwise: NULL_ARRAY });
}

function waitAndMove({ db, args }: Call, fromSide: Side, toSide: Side, timeout: string): Reply | Wait {
  const timeoutMs = parseTimeoutMs(timeout);
  const [, from, to] = args as [string, string, string];
  const retry = () => move(db, from, to, fromSide, toSide) ?? undefined;
  return retry() ?? new Wait({ keys: [from], timeoutMs, retry, otherwise: null });
}
