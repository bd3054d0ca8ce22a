import { expect, test } from "vitest";
import { indexRound } from "../../../../../harness/history/round-index.ts";
import { gapsOf } from "../../../../../harness/lock/explore/observe.ts";
import { event } from "../checks/hand-written.ts";

const gapsIn = (...events) => gapsOf(indexRound({ arm: "my-lock", round: 1, events }));
const released = event([3, "release", "ok", { outcome: "released" }]);
const watching = event([0, "trace", "info", { detail: { kind: "watching", node: 1 } }]);
const command = event([1, "trace", "info", { key: "k1", detail: { kind: "command", command: "SET", args: [] } }]);

test("a lock whose every release ends with an error cannot pass", () => {
  const failed = event([2, "release", "info", { outcome: "unknown", error: "ERR no such command" }]);
  expect(gapsIn(watching, command, failed).doubt).toMatch(/each release .* ERR no such command/);
  expect(gapsIn(watching, command, failed, released)).toEqual({});
});

test("a lock that never uses the keys that it names cannot pass", () => {
  expect(gapsIn(watching, released).doubt).toContain("redisKeys");
});
