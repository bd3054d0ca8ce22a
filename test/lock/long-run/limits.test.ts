// @module-tag gate

import { randomLcg, randomLogNormal } from "d3-random";
import { expect, test } from "vitest";
import { assertionParser } from "../../../harness/lock/assertions/assertion.ts";
import { LimitWatch } from "../../../harness/lock/long-run/limits.ts";
import { mergeRoundMetrics } from "../../../harness/results/add-figures.ts";
import { summariseLatencies } from "../../../harness/statistics/histogram.ts";
import { countExpectedAtMost } from "../../../harness/statistics/intervals.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";

const template = lockResult({ rounds: 1 });
const latency = (valuesMs) => summariseLatencies(valuesMs.map((ms) => ms * 1e6));
const fast = Array(400).fill(1);
const quietPings = latency(fast);

/** A round of 30 s with these acquires and PINGs. */
function roundOf(acquiresMs, pings = quietPings) {
  const arm = {
    ...template.arms.at(-1),
    ...mergeRoundMetrics([]),
    acquireOutsideFaults: latency(acquiresMs),
    reference: { besideAcquire: pings, besideRelease: pings },
  };
  return { ...template, plan: { ...template.plan, roundMs: 30_000, rounds: 1 }, arms: [arm] };
}

/** The whole run is judged by a good benchmark and good rounds, as if many more hours had diluted these. */
const whole = {
  ...roundOf(fast),
  latency: [{ arm: "set-nx", acquire: latency(Array(1_000).fill(1)), reference: { besideAcquire: quietPings } }],
};

function watch(rounds) {
  const limits = new LimitWatch([assertionParser.parse("acquire.p99<5ms")]);
  const news = rounds.flatMap((round, index) => {
    limits.addRound(round);
    return limits.listNews(whole).map(({ message }) => `round ${index + 1}: ${message}`);
  });
  return { news, state: limits.judge(whole)[0].state };
}

const good = (count) => Array(count).fill(roundOf(fast));
const slow = (ms, pings?) => roundOf([...fast.slice(100), ...Array(100).fill(ms)], pings);

test("a few slow minutes fail a long run, which says at once when they began", () => {
  expect(watch([...good(10), slow(310), slow(310), slow(310), ...good(8)])).toEqual({
    state: "violated",
    news: [
      "round 12: Acquire p99 rose above your limit of 5 ms after 5 min of load, and reached 310 ms in the rounds.",
    ],
  });
});

test("a limit that is missed from the start has no beginning", () => {
  expect(watch([slow(50), slow(50), slow(50)]).news).toEqual([
    "round 3: Acquire p99 is 50 ms in the rounds, above your limit of 5 ms.",
  ]);
});

test.each([
  ["one odd round", [slow(900)]],
  [
    "minutes in which the PINGs were as slow",
    Array(4).fill(slow(50, latency([...fast.slice(100), ...Array(100).fill(50)]))),
  ],
])("%s fails nothing", (_, odd) => {
  expect(watch([...good(4), ...odd, ...good(4)])).toEqual({ state: "held", news: [] });
});

test("an hour of noise raises no alarm for a lock whose true p99 is exactly at the limit", () => {
  const draw = randomLogNormal.source(randomLcg(0.5))(0, Math.log(5) / 2.326);
  const rounds = Array.from({ length: 120 }, () => roundOf(fast.map(() => draw())));
  expect(rounds.filter(({ arms }) => arms[0].acquireOutsideFaults.p99Ms > 5).length).toBeGreaterThan(20);
  expect(watch(rounds)).toEqual({ state: "held", news: [] });
});

test("the allowance for chance is exceeded as rarely as stated", () => {
  const random = randomLcg(0.25);
  const allowed = countExpectedAtMost(400, 0.01, 0.01);
  const counts = Array.from({ length: 5_000 }, () => fast.filter(() => random() < 0.01).length);
  const shareAbove = (limit) => counts.filter((count) => count > limit).length / counts.length;
  expect(shareAbove(allowed)).toBeLessThan(0.01);
  expect(shareAbove(allowed - 1)).toBeGreaterThan(0.01);
  // A month at 1,200 jobs per minute. The normal approximation gives 3.09 standard deviations.
  expect((countExpectedAtMost(5e7, 0.01, 1e-3) - 5e5) / Math.sqrt(5e7 * 0.01 * 0.99)).toBeCloseTo(3.09, 1);
});
