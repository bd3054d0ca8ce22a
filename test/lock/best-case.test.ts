import { expect, test } from "vitest";
import { randomStream } from "../../harness/core/random-stream.ts";
import { needsAnotherPass, summarisePasses } from "../../harness/lock/benchmark/best-case.ts";

/** Passes in which the machine delays `noisyShare` of all calls by 4 ms. */
function passesOf(costMs, { noisyShare = 0, passes = 20, calls = 200 } = {}) {
  const random = randomStream(1, "noise");
  const time = (ms) => Array.from({ length: calls }, (_, call) => ms(call) + (random.float() < noisyShare ? 4 : 0));
  return Array.from({ length: passes }, () => ({ lockMs: time(costMs), referenceMs: time(() => 0.5) }));
}

test.each([0, 0.05, 0.5])(
  "a lock's best-case latency (each call's best time over repeated passes) is unchanged by random delays in a fraction %d of the calls",
  (noisyShare) => {
    expect(summarisePasses(passesOf(() => 1, { noisyShare }))).toMatchObject({
      p50Ms: 1,
      p99Ms: 1,
      noiseMs: 0,
      referenceMs: 0.5,
    });
  },
);

test.each([5, 25, 50])(
  "a lock's best-case p99 latency still shows a delay that the lock itself causes once every %d calls",
  (every) => {
    const passes = passesOf((call) => (call % every === 0 ? 3 : 1), { noisyShare: 0.3 });
    expect(summarisePasses(passes)).toMatchObject({ p50Ms: 1, p99Ms: 3, noiseMs: 0 });
  },
);

test("if a lock's best-case benchmark has too few passes to remove random delays from the p99, it reports their size as noise", () => {
  expect(summarisePasses(passesOf(() => 1, { noisyShare: 0.5, passes: 4 }))).toMatchObject({
    p50Ms: 1,
    p99Ms: 5,
    noiseMs: 4,
  });
});

test("a slow lock's best-case benchmark, with only 10 calls per pass, reports a median but no p99", () => {
  expect(summarisePasses(passesOf(() => 200, { calls: 10 }))).toEqual({
    calls: 10,
    passes: 20,
    p50Ms: 200,
    referenceMs: 0.5,
  });
});

test("a lock's best-case benchmark ignores calls that fail in every pass, and throws if most calls fail", () => {
  const failing = (fails) => passesOf((call) => (fails(call) ? Number.POSITIVE_INFINITY : 1));
  expect(summarisePasses(failing((call) => call % 5 === 0)).p99Ms).toBe(1);
  expect(() => summarisePasses(failing((call) => call > 50))).toThrow("most of its calls failed");
  expect(() => summarisePasses(passesOf(() => 1, { passes: 3 }))).toThrow("fewer than 4 passes");
});

test("a lock's best-case benchmark runs past its usual time budget only while its timings are noisy, up to a hard limit", () => {
  const noisy = passesOf(() => 1, { noisyShare: 0.5, passes: 4 });
  const quiet = passesOf((call) => (call % 25 === 0 ? 6 : 1), { passes: 4 });
  expect([5_000, 7_000, 21_000].map((measuredMs) => needsAnotherPass(noisy, measuredMs))).toEqual([true, true, false]);
  expect([5_000, 7_000].map((measuredMs) => needsAnotherPass(quiet, measuredMs))).toEqual([true, false]);
  expect(needsAnotherPass(quiet.slice(1), 21_000)).toBe(true);
  expect(needsAnotherPass(Array(5).fill(noisy).flat(), 1_000)).toBe(false);
});
