import { NULL_ARRAY, OK, type Reply } from "../../../redis/resp.ts";
import type { Keyspace } from "../keyspace.ts";
import {
  type Call,
  type Command,
  fail,
  failArity,
  parseAtLeast,
  parseChoice,
  parseCount,
  parseInteger,
  parseMultiPop,
  parseOptions,
  sliceOf,
  takeFirst,
  takeOrWait,
  type Wait,
} from "./command.ts";

type Side = "LEFT" | "RIGHT";

const listOf = ({ db, key }: Call) => db.as("list", key) ?? [];
const sidesOf = ({ args }: Call) =>
  [args[3], args[4]].map((text) => parseChoice(text, "LEFT", "RIGHT")) as [Side, Side];

const pushing = (side: Side, onlyIfThere = false): Command => ({
  arity: -3,
  run: ({ db, key, args }) => (onlyIfThere && !db.has(key) ? 0 : push(db, key, side, args.slice(2))),
});

export const listCommands: Record<string, Command> = {
  lpush: pushing("LEFT"),
  rpush: pushing("RIGHT"),
  lpushx: pushing("LEFT", true),
  rpushx: pushing("RIGHT", true),
  lpop: { arity: -2, run: (call) => pop(call, "LEFT") },
  rpop: { arity: -2, run: (call) => pop(call, "RIGHT") },
  lmpop: { arity: -4, run: (call) => popMany(call) },
  llen: { arity: 2, run: (call) => listOf(call).length },
  lindex: { arity: 3, run: ({ db, key, args }) => db.as("list", key)?.at(parseInteger(args[2])) ?? null },
  lrange: { arity: 4, run: range },
  lset: { arity: 4, run: setItem },
  lrem: { arity: 4, run: removeItems },
  ltrim: { arity: 4, run: trim },
  linsert: { arity: 5, run: insert },
  lpos: { arity: -3, run: positions },
  rpoplpush: { arity: 3, run: (call) => move(call, "RIGHT", "LEFT") ?? null },
  lmove: { arity: 5, run: (call) => move(call, ...sidesOf(call)) ?? null },
  blpop: { arity: -3, run: (call) => waitAndPop(call, "LEFT") },
  brpop: { arity: -3, run: (call) => waitAndPop(call, "RIGHT") },
  blmpop: { arity: -5, run: (call) => popMany(call, call.args[1]) },
  brpoplpush: { arity: 4, run: (call) => waitAndMove(call, "RIGHT", "LEFT") },
  blmove: { arity: 6, run: (call) => waitAndMove(call, ...sidesOf(call)) },
};

function push(db: Keyspace, key: string, side: Side, items: readonly string[]): number {
  const list = db.as("list", key) ?? [];
  // Push in chunks, because spreading too many arguments overflows the stack.
  for (let at = 0; at < items.length; at += 10_000) {
    const some = items.slice(at, at + 10_000);
    if (side === "LEFT") list.unshift(...some.reverse());
    else list.push(...some);
  }
  db.save(key, list, side === "LEFT" ? "lpush" : "rpush");
  return list.length;
}

/** Pops up to `count` items from one end of a list. Returns undefined if the list does not exist. */
function take(
  db: Keyspace,
  key: string,
  side: Side,
  count: number,
  before?: (items: string[]) => void,
): string[] | undefined {
  const list = db.as("list", key);
  if (!list || count === 0) return list && [];
  const items = side === "LEFT" ? list.splice(0, count) : list.splice(-count).reverse();
  before?.(items);
  db.save(key, list, side === "LEFT" ? "lpop" : "rpop");
  return items;
}

function pop({ db, key, args }: Call, side: Side): Reply {
  if (args.length > 3) failArity(args);
  if (args[2] === undefined) return take(db, key, side, 1)?.[0] ?? null;
  return take(db, key, side, parseCount(args[2])) ?? NULL_ARRAY;
}

function waitAndPop({ db, args }: Call, side: Side): Reply | Wait {
  return takeOrWait(db, { type: "list", keys: args.slice(1, -1), timeout: args.at(-1)! }, (key) => {
    const items = take(db, key, side, 1);
    return items && [key, items[0]!];
  });
}

function popMany({ db, args }: Call, timeout?: string): Reply | Wait {
  const { keys, end, count } = parseMultiPop(args, timeout === undefined ? 1 : 2, "LEFT", "RIGHT");
  const from = (key: string) => {
    const items = take(db, key, end, count);
    return items && [key, items];
  };
  return timeout === undefined
    ? (takeFirst(keys, from) ?? NULL_ARRAY)
    : takeOrWait(db, { type: "list", keys, timeout }, from);
}

function move({ db, key, args }: Call, from: Side, to: Side): Reply | undefined {
  if (db.as("list", key)) db.as("list", args[2]!);
  // Push to the destination before saving the source, so that rotating a one-item list does not delete the key and its
  // expiry.
  return take(db, key, from, 1, (items) => push(db, args[2]!, to, items))?.[0];
}

const waitAndMove = (call: Call, from: Side, to: Side): Reply | Wait =>
  takeOrWait(call.db, { type: "list", keys: [call.key], timeout: call.args.at(-1)!, inTransaction: null }, () =>
    move(call, from, to),
  );

function range(call: Call): string[] {
  const [start, stop] = [parseInteger(call.args[2]), parseInteger(call.args[3])];
  const list = listOf(call);
  return list.slice(...sliceOf(list.length, start, stop));
}

function trim(call: Call): Reply {
  const kept = range(call);
  if (call.db.has(call.key)) call.db.save(call.key, kept, "ltrim");
  return OK;
}

function setItem({ db, key, args }: Call): Reply {
  const list = db.as("list", key) ?? fail("no such key");
  const index = parseInteger(args[2]);
  if (list.at(index) === undefined) fail("index out of range");
  list[index < 0 ? list.length + index : index] = args[3]!;
  db.save(key, list, "lset");
  return OK;
}

function placesOf(list: readonly string[], item: string): number[] {
  const places = [];
  for (let at = list.indexOf(item); at >= 0; at = list.indexOf(item, at + 1)) places.push(at);
  return places;
}

/**
 * Implements LREM. A positive count removes matches from the head, a negative count from the tail, and 0 removes all
 * matches.
 */
function removeItems(call: Call): Reply {
  const count = parseInteger(call.args[2]);
  const list = listOf(call);
  const places = placesOf(list, call.args[3]!);
  const chosen = count > 0 ? places.slice(0, count) : places.slice(count);
  for (const place of chosen.reverse()) list.splice(place, 1);
  if (chosen.length > 0) call.db.save(call.key, list, "lrem");
  return chosen.length;
}

function insert({ db, key, args }: Call): Reply {
  const where = parseChoice(args[2], "BEFORE", "AFTER");
  const list = db.as("list", key);
  if (!list) return 0;
  const place = list.indexOf(args[3]!);
  if (place < 0) return -1;
  list.splice(where === "BEFORE" ? place : place + 1, 0, args[4]!);
  db.save(key, list, "linsert");
  return list.length;
}

function positions(call: Call): Reply {
  const { RANK, COUNT, MAXLEN } = parseOptions(call.args, 3, { RANK: 1, COUNT: 1, MAXLEN: 1 });
  const rank = parseInteger(RANK?.[0] ?? "1");
  if (rank === 0)
    fail(
      "RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list",
    );
  const count = parseAtLeast(0, COUNT?.[0] ?? "1", "COUNT can't be negative");
  const longest = parseAtLeast(0, MAXLEN?.[0] ?? "0", "MAXLEN can't be negative");
  const list = listOf(call);
  const places = placesOf(list, call.args[2]!);
  const found = (rank < 0 ? places.reverse() : places)
    .filter((place) => longest === 0 || (rank < 0 ? list.length - 1 - place : place) < longest)
    .slice(Math.abs(rank) - 1)
    .slice(0, count || undefined);
  return COUNT ? found : (found[0] ?? null);
}
