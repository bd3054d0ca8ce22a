// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { judgeLongUse } from "../../harness/lock/leaks/judge.ts";
import { lockFixture, measureLock } from "../support/long-use.ts";

const waitersOf = async (name) =>
  (await measureLock(lockFixture("waiters.mjs", `call="${name}(name, ttlMs, work)"`))).waiters;

test("a lock that refuses a busy key has no waiters", async () => {
  expect((await measureLock("set-nx")).waiters).toBeUndefined();
});

test("a fast poller sends hundreds of commands a second, and the releasing caller overtakes the waiters", async () => {
  const { commandsPerSecond, overtakingShare, lostWakeUp } = await waitersOf("pollsFast");
  // Each pause of 1 ms ends 1 ms late, as in Node, and is followed by a round trip.
  expect(commandsPerSecond).toBeCloseTo(1_000 / 2.13, -2);
  expect(overtakingShare).toBeGreaterThan(0.3);
  expect(lostWakeUp).toBeUndefined();
});

test("no grant overtakes a waiter of a queue", async () => {
  expect(await waitersOf("queues")).toMatchObject({ overtakingShare: 0 });
});

test("a waiter that subscribes after its failed attempt loses a wake-up, which violates progress", async () => {
  const waiters = await waitersOf("subscribesTooLate");
  expect(waiters.lostWakeUp).toMatchObject({ command: "SUBSCRIBE", sleptMs: expect.closeTo(15_000, -2) });
  expect(judgeLongUse([], [{ arm: "mine", ...waiters }]).properties).toMatchObject([
    { name: "progress", state: "violated", findings: ["liveness: lost wake-up"] },
  ]);
});

test.each([
  ["subscribesFirst", 0, 1_000],
  ["subscribesAndPolls", 500, 3_000],
  ["sleepsForTheTtl", 14_000, Number.POSITIVE_INFINITY],
])("%s loses no wake-up, and its longest wait is between %d and %d ms", async (name, leastMs, mostMs) => {
  const { lostWakeUp, longestWaitMs } = await waitersOf(name);
  expect(lostWakeUp).toBeUndefined();
  expect(longestWaitMs).toSatisfy((ms) => ms > leastMs && ms < mostMs);
});
