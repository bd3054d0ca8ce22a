import { expect, test } from "vitest";
import { keyChangeOf } from "../../harness/history/key-changes.ts";

test.each([
  ["SET k v", { kind: "write", onlyIf: "any", ttlMs: null }],
  ["SET k v px 500 nx get", { kind: "write", onlyIf: "absent", ttlMs: 500, members: [["", "v"]] }],
  ["SET k v XX KEEPTTL", { kind: "write", onlyIf: "present", ttlMs: undefined }],
  ["SET k v IFEQ old PXAT 10500", { kind: "write", ifValue: "old", ttlMs: 500 }],
  ["SET k v PX 0", { kind: "none" }],
  ["SET k v IFDEQ digest PX 500", { kind: "unknown" }],
  ["SETEX k 2 v", { kind: "write", ttlMs: 2_000, members: [["", "v"]] }],
  ["PSETEX k 1.5 v", { kind: "none" }],
  ["GETEX k", { kind: "read" }],
  ["GETEX k EX 2", { kind: "expire", ttlMs: 2_000 }],
  ["GETEX k persist", { kind: "expire", ttlMs: null }],
  ["GETEX k PX 0", { kind: "none" }],
  ["PEXPIRE k 500 gt", { kind: "expire", ttlMs: 500, onlyIf: "GT" }],
  ["EXPIRE k 0.5", { kind: "none" }],
  ["DELEX k IFEQ v", { kind: "delete", ifValue: "v" }],
  ["EVALSHA_RO sha 1 k", { kind: "none" }],
  ["PTTL k", { kind: "read" }],
  ["SETRANGE k 0 v", { kind: "unknown" }],
  ["JSON.SET k $ 1", { kind: "unknown" }],
  ["DUMP k", { kind: "read" }],
  ["SPUBLISH k free", { kind: "none" }],
])("keyChangeOf determines how the Redis command %s changes its key", (text, change) => {
  const [command, ...args] = text.split(" ");
  expect(keyChangeOf({ command, args, serverMs: 10_000 })).toMatchObject(change);
});
