// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { lockFixture } from "../../support/long-use.ts";
import { folderForTest, startHarness } from "../../support/run-harness.ts";

const explore = (name) => {
  const lock = lockFixture("ignores-noscript.mjs", `call="${name}(name, ttlMs, work)"`);
  return startHarness(["explore", "--lock", lock, "--schedules", "1", "--seed", "1"], folderForTest());
};

test("a release that fails for ever after NOSCRIPT is reported as that", async () => {
  const { exitCode, stdout } = await explore("ignoresNoScript");
  expect(exitCode).toBe(1);
  expect(stdout.replace(/\s+/g, " ")).toMatch(
    /every release fails.* all \d+ later releases of worker 1 failed.* Fix: When EVALSHA fails with NOSCRIPT, send the whole script with EVAL/,
  );
});

test("the lock passes with the fix that the report advises", async () => {
  expect((await explore("sendsTheScript")).exitCode).toBe(0);
});
