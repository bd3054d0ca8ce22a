// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { lockFixture, measureLock } from "../support/long-use.ts";
import { folderForTest, startHarness } from "../support/run-harness.ts";

const leaksOf = async (options) => (await measureLock(lockFixture("leaks.mjs", options), { testsLeaks: true })).leaks;

test.each([
  ["members", "throw", { command: "SADD seen" }],
  ["subscriptions", "wait", { command: "SUBSCRIBE freed:*" }],
  ["timers", "refusal", { place: expect.stringMatching(/leaks\.mjs:\d+$/) }],
  ["connections", "success", { place: expect.stringMatching(/leaks\.mjs:\d+$/) }],
])("%s that leak on the path %s are found, with their origin and rate", async (what, kind, origin) => {
  const { found } = await leaksOf(`resource=${what},kind=${kind}`);
  expect(found).toMatchObject([{ what, kind, perCall: expect.closeTo(1, 1), ...origin }]);
});

test.each(["cache", "counted-interval"])("a %s is no leak", async (keeps) => {
  expect(await leaksOf(`keeps=${keeps}`)).toMatchObject({
    found: [],
    gaps: [],
    calls: expect.toSatisfy((n) => n > 2_000),
  });
});

test("a leak fails a run until it is accepted", async () => {
  const cwd = folderForTest();
  const lock = lockFixture("leaks.mjs", "resource=keys,every=10");
  const args = ["lock", "--virtual", "--lock", lock, "--faults", "none", "--rate", "60", "--seed", "1"];
  const { exitCode, stdout } = await startHarness(args, cwd);
  expect(exitCode).toBe(1);
  expect(stdout.replace(/\s+/g, " ")).toMatch(
    /The lock leaks keys in Redis .* one in 10 calls, from SET audit:\*\. At 60 such calls a minute, they take about 1 GB in Redis in 2\.5 years/,
  );
  await startHarness(["accept"], cwd);
  expect((await startHarness(args, cwd)).exitCode).toBe(0);
});
