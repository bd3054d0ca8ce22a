import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { createRenewals, type RenewedHold } from "../../../workloads/locks/set-nx-renewing.ts";

// The fake monotonic clock, which advances in step with the fake timers.
let now = 0;
let answers: (boolean | Error | "never")[] = [];
let asked: RenewedHold[] = [];
let lost: string[] = [];

beforeEach(() => {
  vi.useFakeTimers();
  now = 0;
  answers = [];
  asked = [];
  lost = [];
});
afterEach(() => {
  vi.useRealTimers();
});

const hold = { key: "k", token: "t", ttlMs: 300 };

function begin({ everyMs = 100 } = {}) {
  const renewals = createRenewals({
    nowMs: () => now,
    async renew(renewed) {
      asked.push(renewed);
      const answer = answers.shift() ?? true;
      if (answer === "never") return new Promise(() => {});
      if (answer instanceof Error) throw answer;
      return answer;
    },
  });
  renewals.onLost(({ reason }) => lost.push(reason));
  renewals.begin(hold, { askedAtMs: 0, everyMs });
  return renewals;
}

async function pass(durationMs: number) {
  for (let passed = 0; passed < durationMs; passed += 10) {
    now += 10;
    await vi.advanceTimersByTimeAsync(10);
  }
}

test("automatic renewal keeps a lock well beyond its first TTL", async () => {
  begin();
  await pass(1_000);
  expect(asked.length).toBeGreaterThanOrEqual(9);
  expect(lost).toEqual([]);
});

test("automatic lock renewal stops and clears its timers on release", async () => {
  const renewals = begin();
  await pass(150);
  renewals.end("t");
  await pass(1_000);
  expect(asked).toHaveLength(1);
  expect(lost).toEqual([]);
  expect(vi.getTimerCount()).toBe(0);
});

test("automatic renewal reports a lost lock and stops if the key has another owner", async () => {
  answers = [true, false];
  begin();
  await pass(1_000);
  expect(lost).toEqual(["a renewal found that this holder no longer owns the key"]);
  expect(asked).toHaveLength(2);
});

test("automatic lock renewal retries after an error while the lease is still valid", async () => {
  answers = [new Error("LOADING"), true];
  begin();
  await pass(1_000);
  expect(lost).toEqual([]);
});

test("automatic renewal reports a lost lock with the last error if every attempt fails until expiry", async () => {
  answers = Array.from({ length: 9 }, () => new Error("LOADING"));
  begin();
  await pass(1_000);
  expect(lost).toEqual(["the lease ended before a renewal was confirmed: LOADING"]);
});

test("automatic renewal reports a lost lock exactly at expiry if Redis does not answer", async () => {
  answers = ["never"];
  begin();
  await pass(290);
  expect(lost).toEqual([]);
  await pass(10);
  expect(lost).toEqual(["the lease ended before a renewal was confirmed"]);
});

test("an unanswered lock renewal does not extend the lease, which is timed from the acquire call", async () => {
  answers = ["never"];
  begin({ everyMs: 250 });
  await pass(250);
  expect(asked).toHaveLength(1);
  await pass(50);
  expect(lost).toHaveLength(1);
});

test("automatic renewal reports a lost lock without contacting Redis if the event loop was blocked past expiry", async () => {
  begin();
  now = 750;
  await vi.advanceTimersByTimeAsync(100);
  expect(lost).toEqual(["the lease ended before a renewal was confirmed"]);
  expect(asked).toEqual([]);
});
