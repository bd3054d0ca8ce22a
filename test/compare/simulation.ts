import { randomLcg, randomNormal } from "d3-random";
import { type BaseAndHeadMetric, type CompareOptions, judgeMetrics } from "../../reports/compare/judge.ts";
import type { MetricSeries } from "../../reports/compare/series.ts";

// Seeded simulations of noisy machines. A family is one comparison of seven metrics. It raises a false alarm if any
// metric changes significantly although the code is the same.
export const metricNames = [
  "acquire.p50",
  "acquire.p90",
  "acquire.p99",
  "response.p50",
  "response.p90",
  "response.p99",
  "achieved",
];

export interface Machine {
  random: () => number;
  /**
   * Standard deviations on a log scale. `weather` is the drift that neighbouring rounds share, and `noise` is each
   * round's own.
   */
  weather: number;
  noise: number;
}

/** Simulates the rounds of base and head, either interleaved ("turns") or one side after the other ("blocks"). */
export function family(
  { random, weather, noise }: Machine,
  rounds: number,
  order: "turns" | "blocks",
  change = 0,
): BaseAndHeadMetric[] {
  const normal = randomNormal.source(random)();
  let drift = 0;
  // The machine's speed drifts slowly, as an autoregressive process over the time slots.
  const slots = Array.from({ length: 2 * rounds }, () => {
    drift = 0.9 * drift + Math.sqrt(1 - 0.81) * normal();
    return drift * weather;
  });
  const slotOf = (side: 0 | 1, round: number) => {
    if (order === "blocks") return side * rounds + round;
    const turned = round % 2 === 1;
    return 2 * round + (turned ? 1 - side : side);
  };
  return metricNames.map((metric, index) => {
    const series = (side: 0 | 1): MetricSeries => ({
      group: "lock",
      metric,
      name: metric,
      unit: "ms",
      better: metric === "achieved" ? "higher" : "lower",
      gated: true,
      floor: 0,
      rounds: new Map(
        Array.from({ length: rounds }, (_, round) => {
          const share = 0.6 + 0.1 * index;
          const value =
            (slots[slotOf(side, round)] ?? 0) * share + noise * normal() + (side === 1 ? Math.log1p(change) : 0);
          return [round + 1, 5 * Math.exp(value)];
        }),
      ),
    });
    return { base: series(0), head: series(1) };
  });
}

/** Returns the fraction of simulated comparisons in which at least one metric changes significantly. */
export function alarms(
  families: number,
  make: (random: () => number) => BaseAndHeadMetric[],
  options: CompareOptions,
): number {
  const random = randomLcg(0.42);
  let count = 0;
  for (let run = 0; run < families; run++) {
    const { metrics } = judgeMetrics(make(random), options);
    if (metrics.some(({ pAdjusted }) => (pAdjusted ?? 1) < 0.05)) count++;
  }
  return count / families;
}

// The thresholds are almost zero, so that the error rates depend on the statistical tests alone.
export const bare: CompareOptions = {
  paired: true,
  thresholds: Object.fromEntries(metricNames.map((name) => [name, 1e-9])),
};
