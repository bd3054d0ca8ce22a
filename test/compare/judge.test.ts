import { describe, expect, test } from "vitest";
import { judgeMetrics, regressionThresholdOf, thresholdNames } from "../../reports/compare/judge.ts";

/** Builds the series of a metric whose regression threshold is 10%. */
const series = (values, more = {}) => ({
  group: "a",
  metric: "acquire.p90",
  name: "p90",
  unit: "ms",
  better: "lower",
  gated: true,
  floor: 0,
  rounds: new Map(values.map((value, index) => [index + 1, value])),
  ...more,
});
const pair = (base, head, more = {}, ofHead = {}) => ({
  base: series(base, more),
  head: series(head, { ...more, ...ofHead }),
});
const paired = { paired: true };
const stored = { paired: false };
const simulated = { paired: false, simulated: true };
const judge = (one, options = paired) => judgeMetrics([one] as never, options).metrics[0]!;
const flat = (rounds, value = 100) => Array.from({ length: rounds }, () => value);
/** Returns values that differ slightly, so that there are no tied ranks. */
const near = (rounds, value) => flat(rounds).map((_, index) => value * (1 + index / 1e4));

describe("comparing a metric over eight pairs of rounds", () => {
  test.each([
    [111, "lower", "regressed"],
    [109, "lower", "unchanged"],
    [92, "lower", "unchanged"],
    [90, "lower", "improved"],
    [111, "higher", "improved"],
    [90, "higher", "regressed"],
    [92, "higher", "unchanged"],
  ])("a metric that goes from 100 to %d, where %s is better, is judged %s", (value, better, verdict) => {
    expect(judge(pair(flat(8), near(8, value), { better }))).toMatchObject({ verdict, note: null, looksWorse: false });
  });

  test("comparing eight pairs of rounds gives a metric's medians, change, interval and p-values", () => {
    const metric = judge(pair(flat(8), near(8, 150), { overall: 7 }));
    expect(metric).toMatchObject({ name: "a: p90", gated: true, base: 100, threshold: 0.1, isRange: undefined });
    expect([metric.p, metric.pAdjusted]).toEqual([2 / 256, 2 / 256]);
    for (const value of [metric.effect, metric.lo, metric.hi]) expect(value).toBeCloseTo(0.5, 2);
    expect(judge(pair(flat(8), flat(8), {}, { group: "b" })).name).toBe("a → b: p90");
  });

  test.each([
    [[50, 200, 60, 190, 70, 180, 80, 170]],
    [[99, 98, 101, 102, 130, 135, 140, 100.5]],
    [[101, 102, 99, 98, 70, 75, 72, 99.5]],
  ])("a metric whose head rounds are %j is inconclusive because of noise", (head) => {
    expect(judge(pair(flat(8), head))).toMatchObject({
      verdict: "inconclusive",
      note: "too noisy to tell",
      looksWorse: false,
    });
  });

  test("a metric's minimum absolute change raises its regression threshold if it exceeds the relative threshold", () => {
    expect(judge(pair(flat(8), near(8, 140), { floor: 50 }))).toMatchObject({ threshold: 0.5, verdict: "unchanged" });
    expect(judge(pair(flat(8, 0), flat(8, 0), { floor: 50 })).threshold).toBe(0.1);
  });
});

test("a comparison pairs only the rounds that both runs have, in order and without the warm-up", () => {
  const rounds = (...numbers) => ({ rounds: new Map(numbers.map((round) => [round, 10 * round])) });
  const uneven = pair([], [], rounds(4, 2, 1, 3), rounds(1, 4, 5, 2));
  expect(judge(uneven, { ...paired, warmupRounds: 1 })).toMatchObject({ baseRounds: [20, 40], headRounds: [20, 40] });
  expect(judge(uneven, stored)).toMatchObject({ baseRounds: [10, 20, 30, 40], headRounds: [10, 20, 40, 50] });
  for (const one of [pair([], [1]), pair([1], [])])
    expect(judgeMetrics([one] as never, stored)).toEqual({ metrics: [], rounds: { base: 0, head: 0, needed: 0 } });
});

test.each([
  [paired, 1, 6],
  [paired, 2, 7],
  [stored, 1, 4],
  [stored, 2, 5],
  [simulated, 2, 1],
])("with the options %j, comparing %d metrics needs %d rounds", (options, metrics, needed) => {
  const tested = flat(metrics).map((_, index) => pair(flat(3 + index), flat(3 + index)));
  const untested = pair([1], [1], { gated: false });
  expect(judgeMetrics([...tested, untested] as never, options).rounds).toEqual({ base: 3, head: 3, needed });
});

test("six pairs of rounds can show a significant regression if one metric is tested, but not if two are", () => {
  const slower = pair(flat(6), near(6, 150));
  expect(judge(slower).verdict).toBe("regressed");
  expect(judgeMetrics([slower, slower] as never, paired).metrics[0]).toMatchObject({
    note: "not enough rounds",
    looksWorse: true,
  });
});

describe("comparing a metric between two stored real-time runs", () => {
  test("a comparison of stored runs shows the range of their rounds, and each run's overall value", () => {
    const metric = judge(pair([100, 200], [300, 400], { overall: 7 }), stored);
    expect(metric).toMatchObject({ isRange: true, base: 7, head: 7 });
    expect([metric.lo, metric.hi]).toEqual([expect.closeTo(0.5), expect.closeTo(3)]);
  });

  test.each([
    [150, "regressed"],
    [900, "regressed"],
    [50, "improved"],
  ])(
    "between stored runs, a change from 100 to %d is inconclusive and noted as 'looks %s', unless --gate-unpaired is set",
    (value, verdict) => {
      const changed = pair(near(8, 100), near(8, value));
      expect(judge(changed, stored)).toMatchObject({
        verdict: "inconclusive",
        note: `looks ${verdict}, but the two runs were measured at different times`,
        looksWorse: verdict === "regressed",
      });
      expect(judge(changed, { ...stored, gateUnpaired: true }).verdict).toBe(verdict);
    },
  );
});

test.each([
  [[100, 100], [201, 300], true],
  [[100, 100], [199, 300], false],
  [[100], [900], false],
  [[100, 100], [900], false],
])(
  "with too few rounds for a statistical test, a metric is flagged as looking worse only if each of several rounds is twice as bad (%j to %j: %s)",
  (base, head, looksWorse) => {
    expect(judge(pair(base, head), stored)).toMatchObject({ note: "not enough rounds", looksWorse });
  },
);

test("a metric's change has no confidence interval if there are too few pairs of rounds", () => {
  expect(judge(pair([100, 100], [400, 901]))).toMatchObject({ verdict: "inconclusive", lo: null, hi: null });
});

test("few pairs fail if each is far worse", () => {
  expect(judge(pair([100, 100], [900, 901])).verdict).toBe("regressed");
  expect(judge(pair([100], [900])).verdict).toBe("inconclusive");
});

test.each([
  [[150, 151], "regressed", null],
  [[100, 100.1], "unchanged", null],
  [[60, 60.1], "improved", null],
  [[100, 150], "regressed", null],
  [[102, 112], "unchanged", null],
  [[90, 150], "unchanged", null],
  [[10, 99], "improved", null],
  [[120, 120, 9_000], "regressed", null],
  [[100, 300, 300], "regressed", "far beyond the threshold"],
  [[150], "regressed", null],
  [[221], "regressed", "far beyond the threshold"],
  [[219], "regressed", null],
  [[230, 9_000], "regressed", "far beyond the threshold"],
])("in virtual time, a metric that goes from 100 to %j is judged %s", (head, verdict, note) => {
  expect(judge(pair(flat(head.length), head), simulated)).toMatchObject({
    verdict,
    note,
    isRange: head.length > 1 || undefined,
  });
});

test("a virtual-time comparison uses the median and range for few rounds, and a rank-based interval for many", () => {
  const few = judge(pair(flat(3), [100, 100, 800]), simulated);
  expect(few).toMatchObject({ effect: 0, lo: 0, hi: expect.closeTo(7) });
  expect(judge(pair(flat(8), [...flat(7), 25_600]), simulated).effect).toBe(0);
});

describe("a metric that is undersampled or for information only", () => {
  const few = { gated: false, requests: { perRound: 20, needed: 50 } };

  test("only the base run's sample count decides whether a metric is tested for a regression, and an untested metric has a note with the reason", () => {
    const many = { gated: true, requests: { perRound: 90, needed: 50 } };
    expect(judge(pair(flat(8), flat(8), many, few)).gated).toBe(true);
    expect(judge(pair(flat(8), flat(8), few, many))).toMatchObject({
      ...few,
      verdict: "inconclusive",
      note: "not tested: 20 samples per round, 50 needed",
      pAdjusted: null,
    });
  });

  test("an undersampled metric fails a comparison only far beyond its threshold, and an informational one never does", () => {
    expect(judge(pair(flat(8), near(8, 221), few))).toMatchObject({ gated: true, verdict: "regressed" });
    expect(judge(pair(flat(8), near(8, 219), few))).toMatchObject({ gated: false, looksWorse: true });
    expect(judge(pair(flat(8), near(8, 900), { gated: false }))).toMatchObject({
      gated: false,
      note: "for information only",
    });
  });

  test.each([
    ["regressed", pair(flat(8), near(8, 150)), false],
    ["looks worse", pair(flat(2), near(2, 300)), false],
    ["is unchanged", pair(flat(8), flat(8)), true],
    ["of another lock regressed", pair(flat(8), near(8, 150), { group: "b" }), true],
  ])(
    "a slower metric with too few samples is flagged only if no statistically tested metric of its lock shows the slowdown (the tested metric %s)",
    (name, gated, isShown) => {
      const { metrics } = judgeMetrics([gated, pair(flat(8), near(8, 150), few)] as never, paired);
      expect(metrics.map(({ looksWorse }) => looksWorse)).toEqual([name === "looks worse", isShown]);
    },
  );
});

test.each([
  [[2], [3], "regressed"],
  [[3], [2], "improved"],
  [[2, 2.1], [2, 2.1], "unchanged"],
  [[2, 2.19], [3, 3], "regressed"],
  [[2, 2.21], [3, 3], undefined],
  [[2], [3.5], "regressed"],
  [[2.5], [4], undefined],
])(
  "a count is compared without a statistical test, but only if it barely varies between rounds (%j to %j: %s)",
  (base, head, verdict) => {
    expect(judge(pair(base, head, { isCount: true }), stored)).toMatchObject(
      verdict
        ? { verdict, gated: true, p: null }
        : { gated: false, note: "not tested: the count varies between rounds" },
    );
  },
);

test("a user's threshold overrides the default, and acquire.p99 overrides p99", () => {
  const defaults = ["response.p50", "acquire.p99", "commands", "other"].map((metric) => regressionThresholdOf(metric));
  expect(defaults).toEqual([0.05, 0.1, 0.1, 0.05]);
  const own = { p99: 0.3, "acquire.p99": 0.2 };
  expect(["acquire.p99", "response.p99"].map((metric) => regressionThresholdOf(metric, own))).toEqual([0.2, 0.3]);
  expect(thresholdNames).toEqual(expect.arrayContaining(["cycles", "acquire.p50", "acquire.p90", "response.p99"]));
});
