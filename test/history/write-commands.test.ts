// @module-tag gate

// `.ci/run` also runs this file on the newest Redis and the newest Valkey.
import { expect, test } from "vitest";
import { keyChangeOf } from "../../harness/history/key-changes.ts";
import { reconstructKeyStates } from "../../harness/history/keys.ts";
import { createMonitorInterpreter } from "../../harness/lock/trace/interpreter.ts";
import { client } from "../support/faulted-redis.ts";

const split = (text) => text.trim().split(/\s+/);

/** They work only on other types than a lock's string, hash, set or sorted set, or on no key. */
const CANNOT_AFFECT_A_LOCK = split(`
  ARDEL ARDELRANGE ARINSERT ARMSET ARRING ARSEEK ARSET
  BLMOVE BLMPOP BLPOP BRPOP BRPOPLPUSH LINSERT LMOVE LMPOP LPOP LPUSH LPUSHX LREM LSET LTRIM RPOP RPOPLPUSH RPUSH RPUSHX
  XACK XACKDEL XADD XAUTOCLAIM XCFGSET XCLAIM XDEL XDELEX XGROUP XIDMPRECORD XNACK XREADGROUP XSETID XTRIM
  VADD VREM VSETATTR FUNCTION`);

/** Only for administering a cluster. A client cannot aim them at a key. */
const FOR_ADMINISTRATORS = split("CLUSTER TRIMSLOTS");

/** Their result is random, part of a value, computed from other keys, or elsewhere. On a lock's key, none passes. */
const CANNOT_BE_FOLLOWED = split(`
  SPOP BZMPOP BZPOPMAX BZPOPMIN
  APPEND BITFIELD BITOP SETBIT SETRANGE PFADD PFDEBUG PFMERGE GEOADD RESTORE RESTORE-ASKING
  GEORADIUS GEORADIUSBYMEMBER GEOSEARCHSTORE SDIFFSTORE SINTERSTORE SUNIONSTORE SORT
  ZDIFFSTORE ZINTERSTORE ZRANGESTORE ZUNIONSTORE
  MIGRATE MOVE SWAPDB`);

/** They are understood as counters, such as fencing tokens. On a lock's key, they never pass either. */
const COUNTERS = split("INCR INCRBY INCRBYFLOAT INCREX DECR DECRBY");

const STRING = "SET a 1 PX 50000";
const HASH = "HSET a f 1";
const SORTED = "ZADD a 1 x 2 y 3 z";

/** Each line begins on an empty server, and is compared with it after every command. */
const EXAMPLES = `
  ${STRING}; SET a 2 NX; SET b 2 XX; SET a 3 XX KEEPTTL; GETSET a 4; SETNX a 5; SETNX b 5
  SETEX a 50 1; PSETEX b 70000 2; GETEX a PX 90000; GETEX b PERSIST; GETDEL a; DEL b
  ${STRING}; EXPIRE a 20 GT; PEXPIRE a 90000 GT; PERSIST a; EXPIREAT a 4000000000; PEXPIREAT a 1; SET b 1; UNLINK a b
  ${STRING}; SET a 2 IFEQ 0; SET a 2 IFEQ 1 PX 70000
  ${STRING}; SET a 2 IFNE 1; SET a 2 IFNE 0; SET b 1 IFNE 0; DELEX a IFNE 2; DELEX a IFEQ 1; DELEX a IFNE 1; DELEX b IFEQ 1
  ${STRING}; DELIFEQ a 0; DELIFEQ a 1
  ${STRING}; MSETNX b 2 a 2; MSET a 3 b 4; DEL a b; MSETNX a 5 b 6
  MSETEX 1 b 1 NX PX 50000; MSETEX 2 a 2 b 2 NX EX 70; MSETEX 2 b 3 a 3 XX; MSETEX 2 a PX b NX KEEPTTL; MSETEX 2 a 4 b 5 XX EX 90
  ${STRING}; COPY a b; SET a 2; COPY a b; RENAMENX a b; COPY a b REPLACE; SET a 3 EX 70; RENAME a b
  ${STRING}; FLUSHDB; ${STRING}; FLUSHALL
  ${HASH}; HSETNX a f 2; HSETNX a g 2; HMSET a h 3; HINCRBY a i 1; HINCRBYFLOAT a j 1; HDEL a f g
  ${HASH} g 2; HGETDEL a FIELDS 1 f; HGETDEL a FIELDS 2 f g
  ${HASH}; HPEXPIRE a 50000 FIELDS 1 f; HEXPIRE a 70 FIELDS 1 f; HPERSIST a FIELDS 1 f; HEXPIREAT a 4000000000 FIELDS 1 f; HPEXPIREAT a 1 FIELDS 1 f
  ${HASH}; HGETEX a PX 50000 FIELDS 1 f; HGETEX a FIELDS 1 f; HGETEX a PERSIST FIELDS 1 f
  HSETEX a FNX PX 50000 FIELDS 1 f 1; HSETEX a FNX PX 70000 FIELDS 2 g 2 f 2; HSETEX a FXX EX 90 FIELDS 1 f 3; HSETEX b FNX EX 50 FIELDS 2 f 1 g 2
  HSETEX a XX FIELDS 1 f 0; HSETEX a NX PX 50000 FIELDS 1 f 1; HSETEX a NX PX 70000 FIELDS 1 g 2
  SADD a x y; SMOVE a b z; SMOVE a b x; SREM a y
  ${SORTED}; ZADD a GT 0 x 5 y; ZADD a LT 0 x 9 z; ZADD a XX 1 w; ZADD a NX 7 x; ZADD a INCR 2 x; ZINCRBY a 3 z; ZREM a y
  ${SORTED} 0 w; ZPOPMIN a; ZPOPMAX a 2; ${SORTED}; ZMPOP 1 a MAX; ZMPOP 1 a MIN COUNT 2
  ${SORTED}; ZREMRANGEBYSCORE a -inf (2; ${SORTED}; ZREMRANGEBYRANK a 0 -3; ZREMRANGEBYRANK a 1 -1
  ZADD a 0 x 0 y 0 z; ZREMRANGEBYLEX a (x [y; ZREMRANGEBYLEX a - (z; ZREMRANGEBYLEX a [z +`
  .trim()
  .split("\n")
  .map((line) => line.split(";").map(split));

const kindOf = (command, args = ["a", "1"]) => keyChangeOf({ command, args, serverMs: 0 }).kind;

test("each write command of the server is understood, or in a reviewed list", async () => {
  const table = await client.call("COMMAND");
  const writes = table
    .filter((entry) => [entry, ...(entry[9] ?? [])].some(([, , flags]) => flags.includes("write")))
    .map(([name]) => name.toUpperCase());
  const understood = EXAMPLES.flat().map(([command]) => command);
  const known = [...understood, ...CANNOT_AFFECT_A_LOCK, ...FOR_ADMINISTRATORS, ...CANNOT_BE_FOLLOWED, ...COUNTERS];
  expect(writes).toContain("SET");
  expect(writes.filter((command) => !known.includes(command))).toEqual([]);
});

test("a write that is not followed is never mistaken for a harmless command", () => {
  expect(CANNOT_BE_FOLLOWED.filter((command) => kindOf(command) !== "unknown")).toEqual([]);
  expect(COUNTERS.filter((command) => kindOf(command) !== "count")).toEqual([]);
});

/** Rounds an expiry to 10 s after the example's start, so that a slow machine changes nothing. */
const roundExpiry = (ttlMs) => (ttlMs > 1e9 ? "far" : ttlMs > 0 ? Math.ceil(ttlMs / 10_000) : null);

async function readFromServer(key) {
  const type = await client.type(key);
  const ttl = roundExpiry(await client.pttl(key));
  if (type === "string") return [[key, "", await client.get(key), ttl]];
  if (type === "set") return (await client.smembers(key)).map((member) => [key, member, "", ttl]);
  if (type === "zset")
    return await Array.fromAsync(await client.zrange(key, 0, -1), async (member) => [
      key,
      member,
      String(await client.zscore(key, member)),
      ttl,
    ]);
  return await Array.fromAsync(Object.entries(await client.hgetall(key)), async ([field, value]) => {
    const [fieldTtlMs] = await client.call("HPTTL", key, "FIELDS", 1, field).catch(() => []);
    // The replay does not compute the values of the fields that the examples increment.
    return [key, field, "ij".includes(field) ? "" : value, roundExpiry(fieldTtlMs)];
  });
}

function replay(commands) {
  const interpret = createMonitorInterpreter({ node: 1, readKey() {}, senderOf: () => 1, timeErrorNs: 0 });
  const trace = commands.flatMap((words) => interpret({ serverMs: 1e12, db: 0, client: "c", words }));
  const { entries, unknown } = reconstructKeyStates(trace.map((event) => ({ op: "trace", atNs: 0, ...event })));
  expect(unknown).toEqual([]);
  return entries
    .filter(({ endNs }) => endNs > 0)
    .map(({ physicalKey, member, value, endNs }) => [
      physicalKey,
      member,
      value,
      endNs < Infinity ? roundExpiry(endNs / 1e6) : null,
    ]);
}

test("after each write that is understood, the replayed keys equal the server's", async () => {
  let compared = 0;
  for (const commands of EXAMPLES) {
    await client.flushall();
    for (const [index, words] of commands.entries()) {
      const error = await client.call(...words).then(() => undefined, String);
      // No server has every command and option.
      if (/unknown command|syntax error|argument|numfields/i.test(error)) break;
      const stored = [...(await readFromServer("a")), ...(await readFromServer("b"))];
      expect([error, replay(commands.slice(0, index + 1)).sort()], words.join(" ")).toEqual([undefined, stored.sort()]);
      compared++;
    }
  }
  expect(compared).toBeGreaterThan(60);
});
