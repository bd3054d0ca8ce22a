import { expect, test } from "vitest";
import { lockRoundOf } from "../../../../../harness/lock/checks/round.ts";
import { doubtOf } from "../../../../../harness/lock/explore/observe.ts";
import { event, planOf } from "../checks/hand-written.ts";

const doubtIn = (...events) => doubtOf(lockRoundOf({ arm: "my-lock", round: 1, events }, planOf()));
const released = event([3, "release", "ok", { outcome: "released" }]);

test("a lock whose every release ends with an error cannot pass", () => {
  const failed = event([2, "release", "info", { outcome: "unknown", error: "ERR no such command" }]);
  expect(doubtIn(failed)).toMatch(/each release .* ERR no such command/);
  expect(doubtIn(failed, released)).toBeUndefined();
});
