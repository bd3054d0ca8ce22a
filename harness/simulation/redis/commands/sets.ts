import { type Reply, SetReply } from "../../../redis/resp.ts";
import { NEVER } from "../keyspace.ts";
import {
  type Call,
  type Command,
  fail,
  failSyntax,
  parseAtLeast,
  parseCount,
  parseOptions,
  parseSigned,
} from "./command.ts";
import { parseCursor, SMALL_COLLECTION, sample, scanPage } from "./sampling.ts";

const setOf = ({ db, key }: Pick<Call, "db" | "key">) => db.as("set", key) ?? new Set<string>();

type Combine = (sets: Set<string>[]) => string[];
const intersection: Combine = (sets) => [...sets[0]!].filter((member) => sets.every((set) => set.has(member)));
const union: Combine = (sets) => sets.flatMap((set) => [...set]);
const difference: Combine = ([first, ...others]) =>
  [...first!].filter((member) => !others.some((set) => set.has(member)));

const combined = ({ db }: Call, keys: readonly string[], combine: Combine) =>
  new Set(combine(keys.map((key) => setOf({ db, key }))));

const reading = (combine: Combine): Command => ({
  arity: -2,
  run: (call) => new SetReply(membersOf(combined(call, call.args.slice(1), combine))),
});

const storing = (combine: Combine): Command => ({
  arity: -3,
  run(call) {
    const set = combined(call, call.args.slice(2), combine);
    call.db.put(call.key, set, NEVER, call.args[0]!.toLowerCase());
    return set.size;
  },
});

export const setCommands: Record<string, Command> = {
  sadd: { arity: -3, run: (call) => add(call, call.args.slice(2)) },
  srem: { arity: -3, run: (call) => remove(call, call.args.slice(2), "srem") },
  scard: { arity: 2, run: (call) => setOf(call).size },
  sismember: { arity: 3, run: (call) => Number(setOf(call).has(call.args[2]!)) },
  smismember: { arity: -3, run: (call) => call.args.slice(2).map((member) => Number(setOf(call).has(member))) },
  smembers: { arity: 2, run: (call) => new SetReply(membersOf(setOf(call))) },
  smove: { arity: 4, run: move },
  spop: { arity: -2, run: pop },
  srandmember: { arity: -2, run: randomMembers },
  sinter: reading(intersection),
  sunion: reading(union),
  sdiff: reading(difference),
  sinterstore: storing(intersection),
  sunionstore: storing(union),
  sdiffstore: storing(difference),
  sintercard: { arity: -3, run: countCommon },
  sscan: { arity: -3, run: scan },
};

/**
 * Whether Redis would store this set as a sorted intset. Redis promises no order for sets, but users' tests often rely
 * on this one.
 */
const isOfIntegers = (members: readonly string[]) =>
  members.length <= 512 && members.every((member) => /^(0|-?[1-9]\d{0,17})$/.test(member));

export function membersOf(set: Set<string>): string[] {
  const members = [...set];
  return isOfIntegers(members) ? members.sort((a, b) => Number(BigInt(a) - BigInt(b))) : members;
}

function add({ db, key }: Pick<Call, "db" | "key">, members: readonly string[]): number {
  const set = setOf({ db, key });
  const before = set.size;
  for (const member of members) set.add(member);
  if (set.size > before) db.save(key, set, "sadd");
  return set.size - before;
}

function remove(call: Call, members: readonly string[], event: string): number {
  const set = setOf(call);
  const removed = members.filter((member) => set.delete(member)).length;
  if (removed > 0) call.db.save(call.key, set, event);
  return removed;
}

function move(call: Call): Reply {
  const [, from, to, member] = call.args as [string, string, string, string];
  const { db } = call;
  if (!db.has(from)) return 0;
  db.as("set", to);
  if (!setOf(call).has(member)) return 0;
  if (from === to) return 1;
  remove(call, [member], "srem");
  add({ db, key: to }, [member]);
  return 1;
}

function pop(call: Call): Reply {
  const [, , counted, surplus] = call.args;
  if (surplus !== undefined) failSyntax();
  const count = counted === undefined ? -1 : parseCount(counted);
  const drawn = sample(call, [...setOf(call)], count);
  remove(call, drawn, "spop");
  return counted === undefined ? (drawn[0] ?? null) : new SetReply(drawn);
}

function randomMembers(call: Call): Reply {
  const [, , counted, surplus] = call.args;
  if (surplus !== undefined) failSyntax();
  const count = parseSigned(counted ?? "-1");
  const drawn = sample(call, [...setOf(call)], count);
  return counted === undefined ? (drawn[0] ?? null) : drawn;
}

function countCommon(call: Call): Reply {
  const { args } = call;
  const end = 2 + parseAtLeast(1, args[1], "numkeys should be greater than 0");
  if (end > args.length) fail("Number of keys can't be greater than number of args");
  const limit = parseAtLeast(0, parseOptions(args, end, { LIMIT: 1 }).LIMIT?.[0] ?? "0", "LIMIT can't be negative");
  return Math.min(combined(call, args.slice(2, end), intersection).size, limit || Number.POSITIVE_INFINITY);
}

function scan(call: Call): Reply {
  parseCursor(call.args[2]!);
  const names = membersOf(setOf(call));
  if (names.length === 0) return ["0", []];
  const { cursor, page } = scanPage(
    call.args,
    2,
    { names, isWhole: names.length <= SMALL_COLLECTION || isOfIntegers(names) },
    {},
  );
  return [cursor, page];
}
