// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { judgeLongUse, withoutEvictedScripts } from "../../harness/lock/leaks/judge.ts";
import { lockFixture, measureLock } from "../support/long-use.ts";
import { folderForTest, startHarness } from "../support/run-harness.ts";

const leaksOf = async (options) => (await measureLock(lockFixture("leaks.mjs", options), { testsLeaks: true })).leaks;

test.each([
  ["members", "throw", { command: "SADD seen" }],
  ["timers", "refusal", { place: expect.stringMatching(/leaks\.mjs:\d+$/) }],
])("%s that leak on the path %s are found, with their origin and rate", async (what, kind, origin) => {
  const { found } = await leaksOf(`resource=${what},kind=${kind}`);
  expect(found).toMatchObject([{ what, kind, perCall: expect.closeTo(1, 1), ...origin }]);
});

test("a cache of 1,000 entries is no leak", async () => {
  expect(await leaksOf("keeps=cache")).toMatchObject({ found: [], gaps: [], hasWatchedHeap: true });
});

test("a lock that loses a permit at each error is exhausted", async () => {
  const leaks = await leaksOf("resource=permits,kind=error");
  expect(judgeLongUse([{ arm: "mine", ...leaks }], []).findings).toMatchObject([
    { class: "exhausted", message: expect.stringContaining("After 7 calls that got an error from Redis") },
  ]);
});

test.each([
  ["EVAL", "7.2.4", 1],
  ["EVAL", "7.4.0", 0],
  ["SCRIPT LOAD", "8.8.0", 1],
])("new scripts from %s on Redis %s are %i leaks", (command, version, count) => {
  expect(withoutEvictedScripts([{ found: [{ what: "scripts", command }] }], version)[0].found).toHaveLength(count);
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
