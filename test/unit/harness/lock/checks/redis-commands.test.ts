import { expect, test } from "vitest";
import { keyChangeOf } from "../../../../../harness/lock/checks/redis-commands.ts";

const read = (text: string, serverMs = 1000) => {
  const [name = "", ...args] = text.split(" ");
  return keyChangeOf({ command: name, args, serverMs });
};
const write = (over: Record<string, unknown>) => ({
  kind: "write",
  onlyIf: "any",
  value: "v",
  ttlMs: null,
  keepsTtl: false,
  ...over,
});

test.each([
  ["SET k v", write({})],
  ["SET k v NX PX 500", write({ onlyIf: "absent", ttlMs: 500 })],
  ["SET k v EX 2 XX", write({ onlyIf: "present", ttlMs: 2000 })],
  ["SET k v PXAT 1800", write({ ttlMs: 800 })],
  ["SET k v EXAT 2", write({ ttlMs: 1000 })],
  ["SET k v KEEPTTL", write({ keepsTtl: true })],
  ["SET k v px 500 nx", write({ onlyIf: "absent", ttlMs: 500 })],
  ["SET k v NX PX 1500.5", { kind: "none" }],
  ["SET k v EX 0", { kind: "none" }],
  ["SETNX k v", write({ onlyIf: "absent" })],
  ["GETSET k v", write({})],
  ["PSETEX k 500 v", write({ ttlMs: 500 })],
  ["SETEX k 2 v", write({ ttlMs: 2000 })],
  ["DEL k", { kind: "delete" }],
  ["UNLINK k", { kind: "delete" }],
  ["GETDEL k", { kind: "delete" }],
  ["PEXPIRE k 500", { kind: "expire", ttlMs: 500 }],
  ["EXPIRE k 2", { kind: "expire", ttlMs: 2000 }],
  ["PEXPIREAT k 1800", { kind: "expire", ttlMs: 800 }],
  ["EXPIREAT k 2", { kind: "expire", ttlMs: 1000 }],
  ["PERSIST k", { kind: "expire", ttlMs: null }],
  ["FLUSHDB", { kind: "flush" }],
  ["SET k v IFEQ u PX 500", write({ ifValue: "u", ttlMs: 500 })],
  ["SET k v IFNE u", undefined],
  ["DELIFEQ k v", { kind: "delete", ifValue: "v" }],
  ["DELEX k IFEQ v", { kind: "delete", ifValue: "v" }],
  ["DELEX k IFNE v", undefined],
  ["GETEX k PX 500", { kind: "expire", ttlMs: 500 }],
  ["GETEX k", { kind: "none" }],
  ["GET k", { kind: "none" }],
  ["EVALSHA abc 1 k v", { kind: "none" }],
  ["HSET k f v", undefined],
])("%s", (text, change) => {
  expect(read(text)).toEqual(change);
});

test("a lease in the value counts, if Redis keeps the key for much longer", () => {
  const nowMs = 1_798_000_000_000;
  const at = (leaseMs: number) => `t1|${nowMs + leaseMs}`;
  const ttlOf = (...args: string[]) => {
    const change = keyChangeOf({ command: "SET", args: ["k1", ...args], serverMs: nowMs });
    return change?.kind === "write" ? change.ttlMs : undefined;
  };
  expect(ttlOf(at(1_000), "PX", "3600000")).toBe(1_000);
  expect(ttlOf(at(1_000), "NX")).toBe(1_000);
  // This is only the time at which the key expires, or was written.
  expect(ttlOf(at(1_000), "PX", "1000")).toBe(1_000);
  expect(ttlOf(at(-5), "PX", "30000")).toBe(30_000);
});
