import { MapReply, OK, PairList, type Reply } from "../../../redis/resp.ts";
import { addFloats, addIntegers, parseFloatOrFail } from "./arithmetic.ts";
import { type Call, type Command, fail, failArity, pairsOf, parseBigInteger } from "./command.ts";
import { parseCursor, parseSample, SMALL_COLLECTION, sample, scanPage } from "./sampling.ts";

const hashOf = ({ db, key }: Call) => db.as("hash", key) ?? new Map<string, string>();

export const hashCommands: Record<string, Command> = {
  hset: { arity: -4, run: (call) => putFields(call, call.args.slice(2)) },
  hmset: {
    arity: -4,
    run(call) {
      putFields(call, call.args.slice(2));
      return OK;
    },
  },
  hsetnx: { arity: 4, run: (call) => (hashOf(call).has(call.args[2]!) ? 0 : putFields(call, call.args.slice(2))) },
  hget: { arity: 3, run: (call) => hashOf(call).get(call.args[2]!) ?? null },
  hmget: { arity: -3, run: (call) => call.args.slice(2).map((field) => hashOf(call).get(field) ?? null) },
  hgetall: { arity: 2, run: (call) => new MapReply([...hashOf(call)].flat()) },
  hkeys: { arity: 2, run: (call) => [...hashOf(call).keys()] },
  hvals: { arity: 2, run: (call) => [...hashOf(call).values()] },
  hlen: { arity: 2, run: (call) => hashOf(call).size },
  hstrlen: { arity: 3, run: (call) => hashOf(call).get(call.args[2]!)?.length ?? 0 },
  hexists: { arity: 3, run: (call) => Number(hashOf(call).has(call.args[2]!)) },
  hdel: { arity: -3, run: deleteFields },
  hincrby: { arity: 4, run: increment },
  hincrbyfloat: { arity: 4, run: incrementFloat },
  hrandfield: { arity: -2, run: randomFields },
  hscan: { arity: -3, run: scan },
};

/** Writes the fields, and returns how many of them are new. */
function putFields(call: Call, flat: readonly string[], event = "hset"): number {
  if (flat.length % 2 === 1) failArity(call.args);
  const hash = hashOf(call);
  const before = hash.size;
  for (const [field, value] of pairsOf(flat)) hash.set(field, value);
  call.db.save(call.key, hash, event);
  return hash.size - before;
}

function deleteFields(call: Call): Reply {
  const hash = hashOf(call);
  const deleted = call.args.slice(2).filter((field) => hash.delete(field)).length;
  if (deleted > 0) call.db.save(call.key, hash, "hdel");
  return deleted;
}

function increment(call: Call): Reply {
  const by = parseBigInteger(call.args[3]);
  const sum = addIntegers(hashOf(call).get(call.args[2]!) ?? "0", by, "hash value is not an integer");
  putFields(call, [call.args[2]!, String(sum)], "hincrby");
  return sum;
}

function incrementFloat(call: Call): Reply {
  const [, , field, by] = call.args as [string, string, string, string];
  if (!Number.isFinite(parseFloatOrFail(by))) fail("value is NaN or Infinity");
  const old = hashOf(call).get(field) ?? "0";
  parseFloatOrFail(old, "hash value is not a float");
  const sum = addFloats(old, by);
  putFields(call, [field, sum], "hincrbyfloat");
  return sum;
}

function randomFields(call: Call): Reply {
  const { count, isPaired } = parseSample(call.args, "WITHVALUES");
  const drawn = sample(call, [...hashOf(call)], count ?? -1);
  if (count === undefined) return drawn[0]?.[0] ?? null;
  return isPaired ? new PairList(drawn) : drawn.map(([field]) => field);
}

function scan(call: Call): Reply {
  parseCursor(call.args[2]!);
  const hash = hashOf(call);
  if (hash.size === 0) return ["0", []];
  const fields = { names: [...hash.keys()], isWhole: hash.size <= SMALL_COLLECTION };
  const { cursor, page, options } = scanPage(call.args, 2, fields, { NOVALUES: 0 });
  return [cursor, options.NOVALUES ? page : page.flatMap((field) => [field, hash.get(field)!])];
}
