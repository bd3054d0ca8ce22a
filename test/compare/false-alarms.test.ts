// @module-tag gate
// @module-tag build

import { randomLcg } from "d3-random";
import { describe, expect, it } from "vitest";
import { judgeMetrics } from "../../reports/compare/judge.ts";
import { alarms, bare, family } from "./simulation.ts";

// Checks on simulated machines that performance comparisons have the promised false alarm rate and statistical power.

describe("performance comparisons of a configuration with itself", () => {
  it.each([
    { weather: 0.05, noise: 0.02 },
    { weather: 0.3, noise: 0.05 },
    { weather: 0, noise: 0.1 },
  ])(
    "raise a false alarm less than 5% of the time with interleaved rounds (machine drift $weather, noise $noise)",
    (machine) => {
      const rate = alarms(1000, (random) => family({ random, ...machine }, 12, "turns"), bare);
      // The bound is 5% plus three standard errors for 1,000 simulated comparisons.
      expect(rate).toBeLessThan(0.05 + 3 * Math.sqrt((0.05 * 0.95) / 1000));
    },
  );

  it("raise a false alarm over 20% of the time if all base rounds run before all head rounds", () => {
    const rate = alarms(200, (random) => family({ random, weather: 0.3, noise: 0.05 }, 12, "blocks"), {
      ...bare,
      paired: false,
    });
    expect(rate).toBeGreaterThan(0.2);
  });
});

describe("a real performance change between two compared configurations", () => {
  const power = (change: number, noise: number, rounds = 12) =>
    alarms(300, (random) => family({ random, weather: 0.1, noise }, rounds, "turns", change), bare);

  it("is detected over 97% of the time if the change is 10% and the noise is 3%", () => {
    expect(power(0.1, 0.03)).toBeGreaterThan(0.97);
  });

  it("is detected more often the larger it is", () => {
    const [small, middle, large] = [power(0.02, 0.05), power(0.05, 0.05), power(0.12, 0.05)];
    expect(small).toBeLessThan(middle);
    expect(middle).toBeLessThan(large);
    expect(large).toBeGreaterThan(0.9);
  });

  // The expected power is that of a t-test on 0.955 times as many pairs, because the signed-rank test has an efficiency
  // of 3 / pi for normal noise (Lehmann, Nonparametrics, 1975). 2.093 is the 97.5th percentile of t with 19 degrees of
  // freedom.
  it.each([0.4, 0.7, 1])(
    "of %f standard deviations is detected in 20 pairs of benchmark rounds as often as statistical theory predicts",
    (deviations) => {
      const noise = 0.05;
      const change = Math.expm1(deviations * Math.SQRT2 * noise);
      const one = (random: () => number) => family({ random, weather: 0, noise }, 20, "turns", change).slice(0, 1);
      const theory = normalShare(deviations * Math.sqrt((3 / Math.PI) * 20) - 2.093);
      // The tolerance covers up to three standard errors for 800 simulated comparisons, plus the error of the
      // approximation.
      expect(Math.abs(alarms(800, one, bare) - theory)).toBeLessThan(0.075);
    },
  );

  it("is never detected with fewer than the minimum number of pairs of rounds", () => {
    expect(power(3, 0.01, 8)).toBe(0);
    expect(power(3, 0.01, 9)).toBe(1);
  });
});

/** The standard normal cumulative distribution function (Abramowitz and Stegun 26.2.17). */
function normalShare(z: number): number {
  const t = 1 / (1 + 0.2316419 * Math.abs(z));
  const tail =
    Math.exp((-z * z) / 2) *
    0.3989423 *
    t *
    (0.3193815 + t * (-0.3565638 + t * (1.781478 + t * (-1.821256 + t * 1.330274))));
  return z > 0 ? 1 - tail : tail;
}

it("fewer than 1% of comparisons of identical configurations show the same regression in two batches of rounds", () => {
  const machine = { random: randomLcg(0.7), weather: 0.1, noise: 0.1 };
  const regressed = () =>
    judgeMetrics(family(machine, 11, "turns"), { paired: true })
      .metrics.filter(({ verdict }) => verdict === "regressed")
      .map(({ metric }) => metric);
  const failures = Array.from({ length: 2_000 }, regressed).filter(
    (first) => first.length > 0 && regressed().some((metric) => first.includes(metric)),
  );
  expect(failures.length).toBeLessThan(20);
});
