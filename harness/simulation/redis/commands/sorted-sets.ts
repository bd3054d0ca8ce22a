import { Double, formatDouble, NULL_ARRAY, PairList, type Reply } from "../../../redis/resp.ts";
import { type Keyspace, NEVER } from "../keyspace.ts";
import { partitionPoint, type ScoredMember, SortedSet } from "../sorted-set.ts";
import { parseFloatOrFail } from "./arithmetic.ts";
import {
  type Call,
  type Command,
  fail,
  failSyntax,
  pairsOf,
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
import { parseCursor, parseSample, SMALL_COLLECTION, sample, scanPage } from "./sampling.ts";

type End = "MIN" | "MAX";
type By = "RANK" | "SCORE" | "LEX";
type Operation = "union" | "inter" | "diff";

const setOf = ({ db, key }: Call) => db.as("zset", key) ?? new SortedSet();
const nameOf = ({ member }: ScoredMember) => member;
const pairOf = ({ member, score }: ScoredMember): [string, Reply] => [member, new Double(score)];
const replyOf = (members: readonly ScoredMember[], withScores: unknown): Reply =>
  withScores ? new PairList(members.map(pairOf)) : members.map(nameOf);

const ranging = (by: By, isReversed: boolean): Command => ({
  arity: -4,
  run: (call) => range(call, { by, isReversed }),
});
const counting = (by: By): Command => ({ arity: 4, run: (call) => within(call, by).reduce((from, to) => to - from) });
const removing = (by: By): Command => ({ arity: 4, run: (call) => removeRange(call, by) });

export const sortedSetCommands: Record<string, Command> = {
  zadd: { arity: -4, run: (call) => add(call, call.args.slice(2)) },
  zincrby: { arity: 4, run: (call) => add(call, ["INCR", ...call.args.slice(2)]) },
  zrem: { arity: -3, run: remove },
  zcard: { arity: 2, run: (call) => setOf(call).size },
  zscore: { arity: 3, run: (call) => scoreOf(call, call.args[2]!) },
  zmscore: { arity: -3, run: (call) => call.args.slice(2).map((member) => scoreOf(call, member)) },
  zrank: { arity: -3, run: (call) => rankOf(call, false) },
  zrevrank: { arity: -3, run: (call) => rankOf(call, true) },
  zcount: counting("SCORE"),
  zlexcount: counting("LEX"),
  zrange: { arity: -4, run: (call) => range(call) },
  zrangestore: {
    arity: -5,
    run: (call) => range({ ...call, key: call.args[2]!, args: call.args.slice(1) }, undefined, call.key),
  },
  zrevrange: ranging("RANK", true),
  zrangebyscore: ranging("SCORE", false),
  zrevrangebyscore: ranging("SCORE", true),
  zrangebylex: ranging("LEX", false),
  zrevrangebylex: ranging("LEX", true),
  zremrangebyrank: removing("RANK"),
  zremrangebyscore: removing("SCORE"),
  zremrangebylex: removing("LEX"),
  zpopmin: { arity: -2, run: (call) => pop(call, "MIN") },
  zpopmax: { arity: -2, run: (call) => pop(call, "MAX") },
  zmpop: { arity: -4, run: (call) => popMany(call) },
  bzpopmin: { arity: -3, run: (call) => waitAndPop(call, "MIN") },
  bzpopmax: { arity: -3, run: (call) => waitAndPop(call, "MAX") },
  bzmpop: { arity: -5, run: (call) => popMany(call, call.args[1]) },
  zunion: { arity: -3, run: (call) => combine(call, "union", "reply") },
  zinter: { arity: -3, run: (call) => combine(call, "inter", "reply") },
  zdiff: { arity: -3, run: (call) => combine(call, "diff", "reply") },
  zunionstore: { arity: -4, run: (call) => combine(call, "union", "store") },
  zinterstore: { arity: -4, run: (call) => combine(call, "inter", "store") },
  zdiffstore: { arity: -4, run: (call) => combine(call, "diff", "store") },
  zintercard: { arity: -3, run: (call) => combine(call, "inter", "count") },
  zrandmember: { arity: -2, run: randomMembers },
  zscan: { arity: -3, run: scan },
};

function scoreOf(call: Call, member: string): Reply {
  const score = setOf(call).score(member);
  return score === undefined ? null : new Double(score);
}

function rankOf(call: Call, isReversed: boolean): Reply {
  const { WITHSCORE } = parseOptions(call.args, 3, { WITHSCORE: 0 });
  const set = setOf(call);
  const rank = set.rank(call.args[2]!);
  if (rank === undefined) return WITHSCORE ? NULL_ARRAY : null;
  const place = isReversed ? set.size - 1 - rank : rank;
  return WITHSCORE ? [place, scoreOf(call, call.args[2]!)] : place;
}

function add(call: Call, words: readonly string[]): Reply {
  const first = words.findIndex((word) => !/^(nx|xx|gt|lt|ch|incr)$/i.test(word));
  if (first < 0 || (words.length - first) % 2 === 1) failSyntax();
  const { NX, XX, GT, LT, CH, INCR } = parseOptions(words.slice(0, first), 0, {
    NX: 0,
    XX: 0,
    GT: 0,
    LT: 0,
    CH: 0,
    INCR: 0,
  });
  if (NX && XX) fail("XX and NX options at the same time are not compatible");
  if ((GT && LT) || (NX && (GT || LT))) fail("GT, LT, and/or NX options at the same time are not compatible");
  if (INCR && words.length - first > 2) fail("INCR option supports a single increment-element pair");
  const given = pairsOf(words.slice(first)).map(([score, member]) => ({ member, amount: parseFloatOrFail(score) }));
  const set = setOf(call);
  const sizeBefore = set.size;
  let changed = 0;
  let result: Reply = null;
  for (const { member, amount } of given) {
    const old = set.score(member);
    if (old === undefined ? XX : NX) continue;
    const score = INCR ? (old ?? 0) + amount : amount;
    if (Number.isNaN(score)) fail("resulting score is not a number (NaN)");
    if (old !== undefined && ((GT && score <= old) || (LT && score >= old))) continue;
    result = new Double(score);
    if (old === score) continue;
    set.put(member, score);
    changed += 1;
  }
  if (changed > 0) call.db.save(call.key, set, INCR ? "zincr" : "zadd");
  return INCR ? result : CH ? changed : set.size - sizeBefore;
}

function remove(call: Call): Reply {
  const set = setOf(call);
  const removed = call.args.slice(2).filter((member) => set.delete(member)).length;
  if (removed > 0) call.db.save(call.key, set, "zrem");
  return removed;
}

/**
 * Parses a range bound: `5`, `(5` or `-inf` for scores, and `[a`, `(a`, `-` or `+` for members. Returns a predicate for
 * the members that sort before the bound.
 */
function parseBound(text: string, by: By, isUpper: boolean): (one: ScoredMember) => boolean {
  const takesEqual = text.startsWith("(") !== isUpper;
  if (by === "SCORE") {
    const bound = parseFloatOrFail(text.replace(/^\(/, "") || "0", "min or max is not a float");
    return ({ score }) => score < bound || (takesEqual && score === bound);
  }
  if (text === "-" || text === "+") return () => text === "+";
  if (!/^[[(]/.test(text)) fail("min or max not valid string range item");
  const bound = text.slice(1);
  return ({ member }) => member < bound || (takesEqual && member === bound);
}

/** Converts a command's min and max arguments to a half-open range of ranks, for `slice`. */
function within(call: Call, by: By, isReversed = false): [from: number, to: number] {
  const [, , first, second] = call.args as [string, string, string, string];
  if (by === "RANK") {
    const [start, stop] = [parseInteger(first), parseInteger(second)];
    const { size } = setOf(call);
    const [from, to] = sliceOf(size, start, stop);
    return isReversed ? [size - to, size - from] : [from, to];
  }
  const [low, high] = [
    parseBound(isReversed ? second : first, by, false),
    parseBound(isReversed ? first : second, by, true),
  ];
  const { members } = setOf(call);
  const from = partitionPoint(members, low);
  return [from, Math.max(from, partitionPoint(members, high))];
}

/**
 * Implements ZRANGE. Legacy commands such as ZRANGEBYSCORE pass their range type and direction as `named`, instead of
 * as options.
 */
function range(call: Call, named?: { by: By; isReversed: boolean }, target?: string): Reply {
  const { REV, BYSCORE, BYLEX, LIMIT, WITHSCORES } = parseOptions(call.args, 4, {
    REV: 0,
    BYSCORE: 0,
    BYLEX: 0,
    LIMIT: 2,
    WITHSCORES: 0,
  });
  const [offset = 0, count = -1] = LIMIT?.map((text) => parseInteger(text)) ?? [];
  if ((named && (REV || BYSCORE || BYLEX)) || (BYSCORE && BYLEX) || (target !== undefined && WITHSCORES)) failSyntax();
  const { by, isReversed } = named ?? { by: BYSCORE ? "SCORE" : BYLEX ? "LEX" : "RANK", isReversed: REV !== undefined };
  if (count !== -1 && by === "RANK")
    fail("syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
  if (WITHSCORES && by === "LEX") fail("syntax error, WITHSCORES not supported in combination with BYLEX");
  const [from, to] = within(call, by, isReversed);
  const skipped = by === "RANK" ? 0 : offset < 0 ? to - from : Math.min(offset, to - from);
  const length = Math.min(to - from - skipped, count < 0 ? to : count);
  const { members } = setOf(call);
  const start = isReversed ? to - skipped - length : from + skipped;
  const found = members.slice(start, start + length);
  if (target === undefined) return replyOf(isReversed ? found.reverse() : found, WITHSCORES);
  call.db.put(target, new SortedSet(found), NEVER, "zrangestore");
  return length;
}

function removeRange(call: Call, by: By): Reply {
  const ranks = within(call, by);
  const set = setOf(call);
  const removed = set.take(...ranks).length;
  if (removed > 0) call.db.save(call.key, set, call.args[0]!.toLowerCase());
  return removed;
}

/** Pops up to `count` of the lowest or highest members. Returns undefined if the sorted set does not exist. */
function take(db: Keyspace, key: string, end: End, count: number): ScoredMember[] | undefined {
  const set = db.as("zset", key);
  if (!set || count === 0) return set && [];
  const taken = end === "MIN" ? set.take(0, count) : set.take(Math.max(0, set.size - count), set.size).reverse();
  db.save(key, set, `zpop${end.toLowerCase()}`);
  return taken;
}

function pop({ db, key, args }: Call, end: End): Reply {
  if (args.length > 3) failSyntax();
  const pairs = take(db, key, end, parseCount(args[2] ?? "1"))?.map(pairOf) ?? [];
  return args[2] === undefined ? pairs.flat() : new PairList(pairs);
}

function waitAndPop({ db, args }: Call, end: End): Reply | Wait {
  return takeOrWait(db, { type: "zset", keys: args.slice(1, -1), timeout: args.at(-1)! }, (key) => {
    const taken = take(db, key, end, 1);
    return taken && [key, ...pairOf(taken[0]!)];
  });
}

function popMany({ db, args }: Call, timeout?: string): Reply | Wait {
  const { keys, end, count } = parseMultiPop(args, timeout === undefined ? 1 : 2, "MIN", "MAX");
  const from = (key: string) => {
    const taken = take(db, key, end, count);
    return taken && [key, taken.map(pairOf)];
  };
  return timeout === undefined
    ? (takeFirst(keys, from) ?? NULL_ARRAY)
    : takeOrWait(db, { type: "zset", keys, timeout }, from);
}

/** Maps NaN (from inf - inf or 0 * inf) and -0 to 0, as Redis does when it aggregates scores. */
const orZero = (score: number) => score || 0;
const sum = (a: number, b: number) => orZero(a + b);
const AGGREGATES = { SUM: sum, COUNT: sum, MIN: Math.min, MAX: Math.max };

/** Returns each member's score. As in ZUNION, the key may also hold a plain set, whose members all get the score 1. */
function scoresOf(db: Keyspace, key: string): Map<string, number> {
  const value = db.get(key);
  if (value instanceof Set) return new Map([...value].map((member) => [member, 1]));
  return new Map(db.as("zset", key)?.members.map(({ member, score }) => [member, score]));
}

function combine({ db, key, args }: Call, operation: Operation, result: "reply" | "store" | "count"): Reply {
  const name = args[0]!.toLowerCase();
  const first = result === "store" ? 3 : 2;
  const count = parseInteger(args[first - 1]);
  if (count < 1) fail(`at least 1 input key is needed for '${name}' command`);
  if (first + count > args.length) failSyntax();
  const sources = args.slice(first, first + count).map((source) => scoresOf(db, source));
  const lengths: Record<string, number> = {
    ...(operation !== "diff" && result !== "count" && { WEIGHTS: count, AGGREGATE: 1 }),
    ...{ reply: { WITHSCORES: 0 }, store: {}, count: { LIMIT: 1 } }[result],
  };
  const { WEIGHTS, AGGREGATE, WITHSCORES, LIMIT } = parseOptions(args, first + count, lengths);
  const weights = WEIGHTS?.map((text) => parseFloatOrFail(text, "weight value is not a float"));
  const aggregate = parseChoice(AGGREGATE?.[0] ?? "SUM", "SUM", "COUNT", "MIN", "MAX");
  const limit = parseAtLeast(0, LIMIT?.[0] ?? "0", "LIMIT can't be negative");
  const names = operation === "union" ? new Set(sources.flatMap((source) => [...source.keys()])) : sources[0]!.keys();
  const found = [...names].flatMap((member) => {
    const scores = sources.flatMap((source, at) =>
      source.has(member) ? orZero((aggregate === "COUNT" ? 1 : source.get(member)!) * (weights?.[at] ?? 1)) : [],
    );
    if (operation !== "union" && scores.length !== (operation === "inter" ? count : 1)) return [];
    return { member, score: scores.reduce((a, b) => AGGREGATES[aggregate](a, b)) };
  });
  if (result === "reply") return replyOf(new SortedSet(found).members, WITHSCORES);
  if (result === "store") db.put(key, new SortedSet(found), NEVER, name);
  return Math.min(found.length, limit || found.length);
}

function randomMembers(call: Call): Reply {
  const { count, isPaired } = parseSample(call.args, "WITHSCORES");
  const drawn = sample(call, setOf(call).members, count ?? -1);
  return count === undefined ? (drawn[0]?.member ?? null) : replyOf(drawn, isPaired);
}

function scan(call: Call): Reply {
  parseCursor(call.args[2]!);
  const set = setOf(call);
  if (set.size === 0) return ["0", []];
  const members = { names: set.members.map(nameOf), isWhole: set.size <= SMALL_COLLECTION };
  const { cursor, page, options } = scanPage(call.args, 2, members, { NOSCORES: 0 });
  return [cursor, options.NOSCORES ? page : page.flatMap((member) => [member, formatDouble(set.score(member)!)])];
}
