// @module-tag gate

import { randomBeta, randomBinomial, randomLcg } from "d3-random";
import { describe, expect, test } from "vitest";
import { rateOverRounds, regularisedBeta, studentT975, upperBound95 } from "../../../harness/statistics/intervals.ts";

describe("the 95% upper confidence bound of a failure rate", () => {
  test("zero failures in 72 hours of jobs bound the failure rate at 5.8e-7", () => {
    expect(upperBound95(0, 5_184_000)).toBeCloseTo(5.779e-7, 10);
    expect(upperBound95(0, 5_184_000)).toBeCloseTo(1 - 0.05 ** (1 / 5_184_000), 12);
  });

  test("at the failure rate that upperBound95 returns, seeing at most the observed count has probability 0.05", () => {
    // Reference values: the upper bound is 10.225% for 5 of 100, and 21.611% for 1 of 20.
    expect(upperBound95(5, 100)).toBeCloseTo(0.10225, 4);
    expect(upperBound95(1, 20)).toBeCloseTo(0.21611, 4);
    for (const [seen, n] of [
      [1, 50],
      [7, 30],
      [40, 1000],
    ] as const) {
      expect(binomialUpTo(seen, n, upperBound95(seen, n))).toBeCloseTo(0.05, 8);
    }
  });

  test("the failure rate's 95% upper bound is 1 with no samples, or if every sample failed", () => {
    expect(upperBound95(0, 0)).toBe(1);
    expect(upperBound95(3, 3)).toBe(1);
  });
});

/** The binomial cumulative probability P(X <= seen), summed term by term. */
function binomialUpTo(seen: number, n: number, p: number): number {
  let term = (1 - p) ** n;
  let sum = term;
  for (let k = 0; k < seen; k += 1) {
    term *= ((n - k) / (k + 1)) * (p / (1 - p));
    sum += term;
  }
  return sum;
}

test("regularisedBeta matches known values of the regularised beta function", () => {
  expect(regularisedBeta(0.5, 2, 2)).toBeCloseTo(0.5, 12);
  expect(regularisedBeta(0.3, 1, 1)).toBeCloseTo(0.3, 12);
  expect(regularisedBeta(0.2, 2, 5)).toBeCloseTo(0.34464, 5);
});

test("studentT975 matches tabulated quantiles of Student's t distribution", () => {
  expect(studentT975(2)).toBeCloseTo(4.303, 3);
  expect(studentT975(10)).toBeCloseTo(2.228, 3);
});

test("rateOverRounds handles zero cases, a single round and no rounds", () => {
  expect(rateOverRounds([{ seen: 0, n: 299 }]).interval).toEqual([0, upperBound95(0, 299)]);
  const [lower, upper] = rateOverRounds([{ seen: 10, n: 100 }]).interval;
  expect(lower).toBeCloseTo(0.049, 4);
  expect(upper).toBeCloseTo(0.1762, 4);
  expect(rateOverRounds([])).toEqual({ rate: 0, interval: [0, 1] });
});

describe("95% confidence intervals contain the true value in at least 93% of simulated runs", () => {
  const coverage = (truth: number, draw: () => readonly number[]) =>
    Array.from({ length: 2_000 }, draw).filter(([lower, upper]) => lower! <= truth && truth <= upper!).length / 2_000;

  // The lower the concentration, the more the rounds differ, as when a pause hits many jobs at once.
  test.each([
    [3, 10_000],
    [3, 100],
    [3, 20],
    [12, 20],
  ])(
    "a pooled rate's 95% interval covers the true rate with %i rounds whose rates vary with a beta concentration of %i",
    (length, concentration) => {
      const random = randomLcg(0.7);
      const drawRate = randomBeta.source(random)(0.08 * concentration, 0.92 * concentration);
      const drawRound = () => ({ seen: randomBinomial.source(random)(100, drawRate())(), n: 100 });
      expect(coverage(0.08, () => rateOverRounds(Array.from({ length }, drawRound)).interval)).toBeGreaterThan(0.93);
    },
  );
});
