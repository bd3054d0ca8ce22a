// @module-tag gate
// @module-tag build

import { randomNormal } from "d3-random";
import { describe, expect, it } from "vitest";
import { quantile, sorted } from "../../harness/statistics/quantiles.ts";
import { MIN_SAMPLES_PER_PERCENTILE } from "../../harness/statistics/significance.ts";
import type { BaseAndHeadMetric } from "../../reports/compare/judge.ts";
import { alarms, bare } from "./simulation.ts";

// These tests justify the minimum number of requests per round for each percentile (MIN_SAMPLES_PER_PERCENTILE).
// Latencies are log-normal, one request in twenty is four times as slow, and both rounds of a pair share the same
// machine drift.

const shares = { p50: 0.5, p90: 0.9, p99: 0.99 } as const;
const rounds = 7;
/** The metrics that are compared for a short round: two medians, and the fraction of jobs that were completed. */
const family = ["acquire.p50", "response.p50", "achieved"];

/**
 * Returns how often a comparison of seven pairs of rounds reports a change, if the first metric rises by the fraction
 * `change`.
 */
function found(percentile: keyof typeof shares, requests: number, change: number): number {
  const one = (random: () => number): BaseAndHeadMetric[] => {
    const normal = randomNormal.source(random)();
    const weather = Array.from({ length: rounds }, () => 0.2 * normal());
    const round = (factor: number, shared: number, count: number) => {
      const slow = () => (random() < 0.05 ? 1.4 : 0);
      const logs = Array.from({ length: count }, () => shared + 0.5 * normal() + slow());
      return factor * 5 * Math.exp(quantile(sorted(logs), shares[percentile]) ?? 0);
    };
    const side = (metric: string, factor: number, count: number) => ({
      ...({ group: "lock", metric, name: metric, unit: "ms", better: "lower", gated: true, floor: 0 } as const),
      rounds: new Map(weather.map((shared, index) => [index + 1, round(factor, shared, count)])),
    });
    const [first = "", ...others] = family;
    return [
      { base: side(first, 1, requests), head: side(first, 1 + change, requests) },
      ...others.map((metric) => ({ base: side(metric, 1, 10), head: side(metric, 1, 10) })),
    ];
  };
  return alarms(200, one, bare);
}

describe.each(["p50", "p90", "p99"] as const)(
  "comparing %s latency with the minimum number of requests per round",
  (percentile) => {
    const requests = MIN_SAMPLES_PER_PERCENTILE[percentile];

    it("keeps to a 5% false alarm rate over seven pairs of rounds", () => {
      // The bound is 5% plus three standard errors for 200 comparisons.
      expect(found(percentile, requests, 0)).toBeLessThan(0.05 + 3 * Math.sqrt((0.05 * 0.95) / 200));
    });

    it("detects a doubling over 90% of the time, unlike a comparison with a fifth as many requests", () => {
      expect(found(percentile, requests, 1)).toBeGreaterThan(0.9);
      expect(found(percentile, requests / 5, 1)).toBeLessThan(0.8);
    });
  },
);
