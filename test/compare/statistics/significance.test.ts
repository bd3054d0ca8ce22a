import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import {
  estimateShiftBetweenSamples,
  hodgesLehmann,
  holmAdjustPValues,
  rankSumTest,
  signedRankTest,
  smallestRankSumP,
  smallestSignedRankP,
} from "../../../harness/statistics/significance.ts";

/**
 * Computes the rank-sum p-value by its definition: enumerates every way to split the pooled values into two samples.
 */
function byCounting(first: readonly number[], second: readonly number[]): number {
  const pooled = [...first, ...second];
  const rank = (value: number) =>
    pooled.filter((other) => other < value).length + (pooled.filter((other) => other === value).length + 1) / 2;
  const middle = (first.length * (pooled.length + 1)) / 2;
  const distance = (sum: number) => Math.abs(sum - middle) + 1e-9;
  const observed = first.reduce((sum, value) => sum + rank(value), 0);
  let [extreme, all] = [0, 0];
  for (let deal = 0; deal < 2 ** pooled.length; deal++) {
    const chosen = pooled.filter((_, index) => (deal >> index) & 1);
    if (chosen.length !== first.length) continue;
    all++;
    if (distance(chosen.reduce((sum, value) => sum + rank(value), 0)) >= distance(observed) - 1e-6) extreme++;
  }
  return extreme / all;
}

const values = fc.array(fc.integer({ min: 0, max: 12 }), { minLength: 1, maxLength: 5 });

describe("the rank-sum test", () => {
  it("the rank-sum p-value matches published examples", () => {
    // Hollander and Wolfe, example 4.1 (permeability at term and before): W = 30, two-sided p = 0.254.
    const term = [0.8, 0.83, 1.89, 1.04, 1.45, 1.38, 1.91, 1.64, 0.73, 1.46];
    const before = [1.15, 0.88, 0.9, 0.74, 1.21];
    expect(rankSumTest(term, before)).toBeCloseTo(0.2544, 3);
    expect(rankSumTest([1, 2, 3], [4, 5, 6])).toBeCloseTo(0.1, 10);
    expect([smallestRankSumP(3, 3), smallestRankSumP(6, 6)]).toEqual([0.1, 2 / 924]);
  });

  it("the rank-sum p-value matches a full permutation count, including ties", async () => {
    await fc.assert(
      fc.property(values, values, (first, second) => {
        expect(rankSumTest(first, second)).toBeCloseTo(byCounting(first, second), 9);
      }),
    );
  });

  it("the rank-sum test is symmetric in its samples", async () => {
    await fc.assert(
      fc.property(values, values, (a, b) => {
        expect(rankSumTest(a, b)).toBeCloseTo(rankSumTest(b, a), 10);
      }),
    );
  });

  it("the rank-sum test finds no difference in empty samples", () => {
    expect([rankSumTest([], [1]), rankSumTest([1], [])]).toEqual([1, 1]);
  });
});

describe("the shift between two samples", () => {
  it("the confidence interval contains exactly the shifts that the rank-sum test does not reject", async () => {
    const sample = fc.array(fc.integer({ min: 0, max: 60 }), { minLength: 5, maxLength: 8 });
    await fc.assert(
      fc.property(sample, sample, (first, second) => {
        const { lo, hi } = estimateShiftBetweenSamples(first, second);
        const p = (shift: number) =>
          rankSumTest(
            first,
            second.map((value) => value - shift),
          );
        expect(p(lo - 0.3)).toBeLessThanOrEqual(0.05);
        expect(p(hi + 0.3)).toBeLessThanOrEqual(0.05);
        if (hi - lo > 1) expect(Math.min(p(lo + 0.3), p(hi - 0.3))).toBeGreaterThan(0.05);
      }),
    );
  });

  it("the estimated shift between two samples equals the constant added to every value", () => {
    const first = [1, 2, 3, 4, 5, 6, 7, 8];
    const second = first.map((value) => value + 10);
    expect(estimateShiftBetweenSamples(first, second).estimate).toBe(10);
  });
});

describe("Holm's adjustment", () => {
  it("Holm's step-down correction matches a worked example", () => {
    const adjusted = holmAdjustPValues([0.01, 0.04, 0.03, 0.005]);
    [0.03, 0.06, 0.06, 0.02].forEach((p, index) => {
      expect(adjusted[index]).toBeCloseTo(p, 12);
    });
  });

  it("Holm-adjusted p-values lie between the raw and Bonferroni values, and keep their order", async () => {
    await fc.assert(
      fc.property(fc.array(fc.double({ min: 0, max: 1, noNaN: true }), { maxLength: 20 }), (ps) => {
        const adjusted = holmAdjustPValues(ps);
        for (const [index, p] of ps.entries()) {
          expect(adjusted[index]).toBeGreaterThanOrEqual(p);
          expect(adjusted[index]).toBeLessThanOrEqual(Math.min(1, p * ps.length) + 1e-12);
          for (const [other, q] of ps.entries())
            if (p < q) expect(adjusted[index]).toBeLessThanOrEqual(adjusted[other] ?? 1);
        }
      }),
    );
  });
});

const sample = fc.array(fc.integer({ min: -20, max: 20 }), { minLength: 1, maxLength: 12 });

/** Computes the signed-rank p-value by its definition: enumerates every assignment of signs to the ranks. */
function byCountingSigns(differences: readonly number[]): number {
  const sizes = differences.map(Math.abs);
  const rank = (size: number) => {
    const lower = sizes.filter((other) => other < size).length;
    const equal = sizes.filter((other) => other === size).length;
    return lower + (equal + 1) / 2;
  };
  const ranks = differences.filter((difference) => difference !== 0).map((difference) => rank(Math.abs(difference)));
  const middle = ranks.reduce((sum, one) => sum + one, 0) / 2;
  const positive = differences
    .filter((difference) => difference > 0)
    .reduce((sum, difference) => sum + rank(difference), 0);
  let extreme = 0;
  for (let signs = 0; signs < 2 ** ranks.length; signs++) {
    const sum = ranks.reduce((total, one, index) => total + ((signs >> index) & 1 ? one : 0), 0);
    if (Math.abs(sum - middle) >= Math.abs(positive - middle) - 1e-9) extreme++;
  }
  return extreme / 2 ** ranks.length;
}

describe("the signed-rank test", () => {
  it("the signed-rank p-value matches published examples", () => {
    // Wilcoxon 1945, Darwin's maize: W- = 24 of 15 pairs, two-sided p = 0.0413 in exact tables.
    const darwin = [49, -67, 8, 16, 6, 23, 28, 41, 14, 29, 56, 24, 75, 60, -48];
    expect(signedRankTest(darwin)).toBeCloseTo(0.0413, 3);
    // If all n differences have the same sign, p = 2^(1-n).
    expect(signedRankTest([1, 2, 3, 4, 5, 6, 7, 8, 9])).toBe(2 ** -8);
    expect(smallestSignedRankP(9)).toBe(2 ** -8);
  });

  it("the signed-rank p-value matches a count of all sign flips, with ties and Pratt's zeros", async () => {
    await fc.assert(
      fc.property(sample, (differences) => {
        expect(signedRankTest(differences)).toBeCloseTo(byCountingSigns(differences), 10);
      }),
    );
  });

  it("the signed-rank test is invariant to sign, order and scale", async () => {
    await fc.assert(
      fc.property(sample, (differences) => {
        const p = signedRankTest(differences);
        expect(signedRankTest(differences.map((one) => -one))).toBeCloseTo(p, 12);
        expect(signedRankTest(differences.toReversed())).toBeCloseTo(p, 12);
        expect(signedRankTest(differences.map((one) => one * 3))).toBeCloseTo(p, 12);
      }),
    );
  });

  it("the signed-rank test finds no shift without nonzero differences", () => {
    expect([signedRankTest([]), signedRankTest([0, 0, 0])]).toEqual([1, 1]);
  });
});

describe("the Hodges-Lehmann estimate", () => {
  it("the Hodges-Lehmann interval matches exact tables", () => {
    // n = 10, level 0.05: the 9th smallest and the 9th greatest Walsh average (Hollander and Wolfe, table A.4).
    const values = [1.1, 2.3, 2.9, 4.2, 5.6, 6.1, 7.7, 8.4, 9.9, 12.5];
    const walsh = values.flatMap((a, i) => values.slice(i).map((b) => (a + b) / 2)).sort((a, b) => a - b);
    const { estimate, lo, hi } = hodgesLehmann(values);
    expect(estimate).toBeCloseTo(((walsh[27] ?? 0) + (walsh[27] ?? 0)) / 2, 10);
    expect([lo, hi]).toEqual([walsh[8], walsh[walsh.length - 9]]);
  });

  it("the Hodges-Lehmann interval contains exactly the shifts that the test does not reject", async () => {
    await fc.assert(
      fc.property(fc.array(fc.integer({ min: -50, max: 50 }), { minLength: 6, maxLength: 12 }), (values) => {
        const { lo, hi } = hodgesLehmann(values);
        const p = (shift: number) => signedRankTest(values.map((value) => value - shift));
        expect(lo).toBeLessThanOrEqual(hi);
        expect(p(lo - 0.2)).toBeLessThanOrEqual(0.05);
        expect(p(hi + 0.2)).toBeLessThanOrEqual(0.05);
        if (hi - lo > 0.5) {
          expect(p(lo + 0.2)).toBeGreaterThan(0.05);
          expect(p(hi - 0.2)).toBeGreaterThan(0.05);
        }
      }),
    );
  });

  it("the Hodges-Lehmann interval is unbounded with too few pairs, and a single point if all differences are equal", () => {
    expect(hodgesLehmann([1, 2, 3, 4, 5])).toEqual({
      estimate: 3,
      lo: Number.NEGATIVE_INFINITY,
      hi: Number.POSITIVE_INFINITY,
    });
    expect(hodgesLehmann([2, 2, 2, 2, 2, 2, 2])).toEqual({ estimate: 2, lo: 2, hi: 2 });
  });
});
