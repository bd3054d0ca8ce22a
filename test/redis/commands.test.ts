import { expect, test } from "vitest";
import { findKeys, isWrite, readExpiry, readTtlMs } from "../../harness/redis/commands.ts";

test.each([
  ["SET k v NX", ["k"]],
  ["DEL a b", ["a", "b"]],
  ["WATCH a b", ["a", "b"]],
  ["EVALSHA sha 2 a b t", ["a", "b"]],
  ["FCALL_RO name 1 a t", ["a"]],
  ["EVAL text 0 t", []],
  ["EVAL text -3 a b", []],
  ["EVAL text many a", []],
  ["EVAL", []],
  ["MSETNX a 1 b 2", ["a", "b"]],
  ["XREAD COUNT 1 STREAMS a b 0 0", ["a", "b"]],
  ["JSON.SET a $ 1", ["a"]],
  ["SENTINEL masters", []],
  ["FLUSHALL ASYNC", []],
  ["MULTI", []],
])("findKeys extracts the keys of the Redis command %s", (text, keys) => {
  const [command, ...args] = text.split(" ");
  expect(findKeys(command, args)).toEqual(keys);
  const bytes = args.map((arg) => Buffer.from(arg));
  expect(findKeys(command, bytes).map(String)).toEqual(keys);
});

test.each([
  ["SET k v PX 500", 500],
  ["SET k v nx ex 2", 2_000],
  ["SET k v PXAT 10500", 500],
  ["SET k v EXAT 12", 2_000],
  ["SET k v IFNE old PX 500", 500],
  ["SET k v IFEQ PX EX 2", 2_000],
  ["SET EX PX", undefined],
  ["SET k v KEEPTTL", undefined],
  ["SET k v PX 0", undefined],
  ["SET k v PX 1.5", undefined],
  ["SET k v PX", undefined],
  ["SETEX k 2 v", 2_000],
  ["PSETEX k 500 v", 500],
  ["PSETEX k -1 v", undefined],
  ["GETEX k px 500", 500],
  ["GETEX k PERSIST", undefined],
  ["GETEX k", undefined],
  ["EXPIRE k 2 NX", 2_000],
  ["PEXPIRE k 500", 500],
  ["PEXPIRE k 0", 0],
  ["PEXPIRE k -1", -1],
  ["PEXPIRE k NaN", undefined],
  ["EXPIREAT k 12", 2_000],
  ["PEXPIREAT k 9000", -1_000],
  ["HSET k PX 500", undefined],
])("with the clock at 10 s, readTtlMs reads %s as a TTL of %s ms", (text, ttlMs) => {
  const [command, ...args] = text.split(" ");
  expect(readTtlMs(command, args, 10_000)).toBe(ttlMs);
});

test("readExpiry recognizes PXAT as an option of SET, but not as its value", () => {
  expect(readExpiry("SET", ["k", "v", "pxat", "5"])).toEqual({ ms: 5, isAbsolute: true });
  expect(readExpiry("SET", ["k", "pxat", "PX", "5"])).toEqual({ ms: 5, isAbsolute: false });
});

test.each([
  ["XGROUP DELCONSUMER", true],
  ["xgroup help", false],
  ["FUNCTION LOAD", true],
  ["FUNCTION LIST", false],
  ["SET key", true],
  ["GET key", false],
])("isWrite classifies the Redis command %s", (text, expected) => {
  expect(isWrite(...text.split(" "))).toBe(expected);
});
