import { type ScoredMember, SortedSet } from "../keyspace.ts";
import { Double, ErrorReply, NULL_ARRAY, type Reply, ScoredReply } from "../resp.ts";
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
import { parseTimeoutMs } from "./lists.ts";

export const sortedSetCommands: Record<string, Command> = {
  zadd: { arity: -4, run: add },
  zincrby: {
    arity: 4,
    run: ({ db, args, nowMs }) => add({ db, args: ["zadd", args[1]!, "INCR", ...args.slice(2)], nowMs }),
  },
  zrem: { arity: -3, run: ({ db, args }) => removeAll({ db, args }, args.slice(2)) },
  zcard: { arity: 2, run: ({ db, args }) => db.sortedSet(args[1]!)?.size ?? 0 },
  zscore: { arity: 3, run: ({ db, args }) => scoreOf(db.sortedSet(args[1]!), args[2]!) },
  zmscore: {
    arity: -3,
    run({ db, args }) {
      const set = db.sortedSet(args[1]!);
      return args.slice(2).map((member) => scoreOf(set, member));
    },
  },
  zrank: { arity: 3, run: ({ db, args }) => db.sortedSet(args[1]!)?.rank(args[2]!) ?? null },
  zrevrank: {
    arity: 3,
    run({ db, args }) {
      const set = db.sortedSet(args[1]!);
      const rank = set?.rank(args[2]!);
      return set && rank !== undefined ? set.size - 1 - rank : null;
    },
  },
  zcount: { arity: 4, run: ({ db, args }) => within(db, args[1]!, parseScores(args[2]!, args[3]!)).length },
  zlexcount: { arity: 4, run: ({ db, args }) => within(db, args[1]!, parseNames(args[2]!, args[3]!)).length },
  zrange: { arity: -4, run: (call) => range(call, {}) },
  zrevrange: { arity: -4, run: (call) => range(call, { by: "rank", isReversed: true }) },
  zrangebyscore: { arity: -4, run: (call) => range(call, { by: "score" }) },
  zrevrangebyscore: { arity: -4, run: (call) => range(call, { by: "score", isReversed: true }) },
  zrangebylex: { arity: -4, run: (call) => range(call, { by: "name" }) },
  zrevrangebylex: { arity: -4, run: (call) => range(call, { by: "name", isReversed: true }) },
  zremrangebyscore: {
    arity: 4,
    run: (call) =>
      removeAll(call, within(call.db, call.args[1]!, parseScores(call.args[2]!, call.args[3]!)).map(nameOf)),
  },
  zremrangebylex: {
    arity: 4,
    run: (call) =>
      removeAll(call, within(call.db, call.args[1]!, parseNames(call.args[2]!, call.args[3]!)).map(nameOf)),
  },
  zremrangebyrank: {
    arity: 4,
    run(call) {
      const start = parseInteger(call.args[2]);
      const stop = parseInteger(call.args[3]);
      const members = call.db.sortedSet(call.args[1]!)?.members ?? [];
      return removeAll(call, members.slice(...sliceOf(members.length, start, stop)).map(nameOf));
    },
  },
  zpopmin: { arity: -2, run: (call) => pop(call, "lowest") },
  zpopmax: { arity: -2, run: (call) => pop(call, "highest") },
  bzpopmin: { arity: -3, run: (call) => waitAndPop(call, "lowest") },
  bzpopmax: { arity: -3, run: (call) => waitAndPop(call, "highest") },
};

const nameOf = ({ member }: ScoredMember) => member;

function scoreOf(set: SortedSet | undefined, member: string): Reply {
  const score = set?.score(member);
  return score === undefined ? null : new Double(score);
}

function parseScore(text: string | undefined): number {
  const score = parseFloatOf(text ?? "");
  if (score === undefined) throw new ErrorReply("ERR value is not a valid float");
  return score;
}

function add({ db, args }: Call): Reply {
  const key = args[1]!;
  const options = new Set<string>();
  let at = 2;
  for (; at < args.length; at++) {
    const option = args[at]!.toUpperCase();
    if (!["NX", "XX", "GT", "LT", "CH", "INCR"].includes(option)) break;
    options.add(option);
  }
  const pairs = args.slice(at);
  if (pairs.length === 0 || pairs.length % 2 === 1) throw syntaxError();
  if (options.has("NX") && options.has("XX"))
    throw new ErrorReply("ERR XX and NX options at the same time are not compatible");
  if ((options.has("GT") && (options.has("LT") || options.has("NX"))) || (options.has("LT") && options.has("NX")))
    throw new ErrorReply("ERR GT, LT, and/or NX options at the same time are not compatible");
  const increments = options.has("INCR");
  if (increments && pairs.length > 2) throw new ErrorReply("ERR INCR option supports a single increment-element pair");
  const scores = pairs.filter((_, place) => place % 2 === 0).map(parseScore);

  const old = db.sortedSet(key);
  if (!old && options.has("XX")) return increments ? null : 0;
  const set = old ?? new SortedSet();
  let added = 0;
  let updated = 0;
  let result: number | undefined;
  for (const [place, given] of scores.entries()) {
    const member = pairs[2 * place + 1]!;
    const before = set.score(member);
    if (before === undefined ? options.has("XX") : options.has("NX")) continue;
    const score = increments ? (before ?? 0) + given : given;
    if (Number.isNaN(score)) throw new ErrorReply("ERR resulting score is not a number (NaN)");
    if (before !== undefined && ((options.has("GT") && score <= before) || (options.has("LT") && score >= before)))
      continue;
    result = score;
    if (before === undefined) added += 1;
    else if (before !== score) updated += 1;
    if (before !== score) set.put(member, score);
  }
  if (!old && set.size > 0) db.put(key, set);
  else if (added + updated > 0) db.changed(key);
  if (increments) return result === undefined ? null : new Double(result);
  return options.has("CH") ? added + updated : added;
}

function removeAll({ db, args }: Pick<Call, "db" | "args">, members: readonly string[]): Reply {
  const set = db.sortedSet(args[1]!);
  const removed = members.filter((member) => set?.delete(member)).length;
  if (removed > 0) db.changed(args[1]!);
  return removed;
}

type Accepts = (member: ScoredMember) => boolean;

/** `5`, `(5`, `-inf`. */
function parseScores(from: string, to: string): Accepts {
  const [low, high] = [from, to].map((text) => {
    const score = parseFloatOf(text.replace(/^\(/, ""));
    if (score === undefined) throw new ErrorReply("ERR min or max is not a float");
    return { score, isOpen: text.startsWith("(") };
  }) as [{ score: number; isOpen: boolean }, { score: number; isOpen: boolean }];
  return ({ score }) =>
    (low.isOpen ? score > low.score : score >= low.score) && (high.isOpen ? score < high.score : score <= high.score);
}

/** `[a`, `(a`, `-`, `+`. */
function parseNames(from: string, to: string): Accepts {
  const compare = (text: string) => {
    if (text === "-") return () => 1;
    if (text === "+") return () => -1;
    if (!/^[[(]/.test(text)) throw new ErrorReply("ERR min or max not valid string range item");
    const name = text.slice(1);
    return (member: string) => (member === name ? (text.startsWith("[") ? 0 : Number.NaN) : member < name ? -1 : 1);
  };
  const low = compare(from);
  const high = compare(to);
  return ({ member }) => low(member) >= 0 && high(member) <= 0;
}

const within = (db: Call["db"], key: string, accepts: Accepts) => db.sortedSet(key)?.members.filter(accepts) ?? [];

interface RangeKind {
  by?: "rank" | "score" | "name";
  isReversed?: boolean;
}

/** Runs ZRANGE or an older range command. ZRANGE has the kind of range in its options, and the older commands in their names. */
function range({ db, args }: Call, named: RangeKind): Reply {
  const [, key, first, second] = args as [string, string, string, string];
  const isZrange = named.by === undefined;
  let by = named.by ?? "rank";
  let isReversed = named.isReversed ?? false;
  let withScores = false;
  let limit: { offset: number; count: number } | undefined;
  for (let at = 4; at < args.length; at++) {
    const option = args[at]!.toUpperCase();
    if (option === "WITHSCORES") withScores = true;
    else if (option === "LIMIT" && at + 2 < args.length)
      limit = { offset: parseInteger(args[++at]), count: parseInteger(args[++at]) };
    else if (isZrange && option === "REV") isReversed = true;
    else if (isZrange && option === "BYSCORE") by = "score";
    else if (isZrange && option === "BYLEX") by = "name";
    else throw syntaxError();
  }
  // Redis ignores a LIMIT with the count -1.
  if (limit && limit.count !== -1 && by === "rank")
    throw new ErrorReply("ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
  if (withScores && by === "name")
    throw new ErrorReply("ERR syntax error, WITHSCORES not supported in combination with BYLEX");

  let found: readonly ScoredMember[];
  if (by === "rank") {
    const start = parseInteger(first);
    const stop = parseInteger(second);
    const members = db.sortedSet(key)?.members ?? [];
    found = (isReversed ? members.toReversed() : members).slice(...sliceOf(members.length, start, stop));
  } else {
    const [low, high] = isReversed ? [second, first] : [first, second];
    found = within(db, key, by === "score" ? parseScores(low, high) : parseNames(low, high));
    if (isReversed) found = found.toReversed();
    if (limit)
      found =
        limit.offset < 0 ? [] : found.slice(limit.offset, limit.count < 0 ? undefined : limit.offset + limit.count);
  }
  return withScores ? new ScoredReply(found) : found.map(nameOf);
}

function pop({ db, args }: Call, end: "lowest" | "highest"): Reply {
  if (args.length > 3) throw syntaxError();
  const count = args[2] === undefined ? 1 : parsePositiveCount(args[2]);
  const members = db.sortedSet(args[1]!)?.members ?? [];
  const popped = end === "lowest" ? members.slice(0, count) : members.toReversed().slice(0, count);
  removeAll({ db, args }, popped.map(nameOf));
  return args[2] === undefined
    ? popped.flatMap(({ member, score }) => [member, new Double(score)])
    : new ScoredReply(popped);
}

function waitAndPop({ db, args }: Call, end: "lowest" | "highest"): Reply | Wait {
  const timeoutMs = parseTimeoutMs(args.at(-1)!);
  const keys = args.slice(1, -1);
  const retry = () => {
    for (const key of keys) {
      const members = db.sortedSet(key)?.members;
      const first = end === "lowest" ? members?.[0] : members?.at(-1);
      if (!first) continue;
      removeAll({ db, args: ["", key] }, [first.member]);
      return [key, first.member, new Double(first.score)];
    }
    return undefined;
  };
  return retry() ?? new Wait({ keys, timeoutMs, retry, otherwise: NULL_ARRAY });
}
