import { randomNormal } from "d3-random";
import type { FaultParameter, FaultParameters } from "../../contracts/fault.ts";
import { numberParameter, textParameter } from "./network-fault.ts";

type DistributionName = "uniform" | "normal" | "lognormal" | "pareto";

/** The fault parameters that describe a delay's random variation around its `base`. */
export const delayParameters = {
  jitter: {
    type: "duration",
    summary:
      "Random variation of the delay: the maximum deviation (uniform), standard deviation (normal), median (lognormal) or scale (pareto)",
    min: 0,
  },
  p99: {
    type: "duration",
    summary: "The 99th percentile of the delay",
    min: 0,
    excludes: "jitter",
    atLeast: "base",
  },
  distribution: {
    type: "enum",
    summary: "Distribution of the jitter",
    values: ["uniform", "normal", "lognormal", "pareto"] satisfies DistributionName[],
  },
} as const satisfies Record<string, FaultParameter>;

/**
 * Generates random delays in ms, from the parameters `base`, `jitter`, `p99`, `distribution` and `correlation`.
 *
 * - uniform: from base - jitter to base + jitter, as in Toxiproxy. With p99, from base upwards.
 * - normal: the mean is base, and the standard deviation is jitter.
 * - lognormal: base plus a lognormal value with median jitter and sigma 1.
 * - pareto: base plus a Lomax value with shape 3 and scale jitter.
 *
 * If `p99` is set, the spread is chosen to make it the 99th percentile. No delay is negative.
 *
 * Consecutive delays are correlated through a Gaussian copula: an autoregressive series of normal numbers is mapped to
 * the distribution, which therefore stays unchanged.
 */
export function randomDelays(parameters: FaultParameters, random: () => number): () => number {
  const baseMs = numberParameter(parameters, "base", 0);
  const p99Ms = numberParameter(parameters, "p99", Number.NaN);
  const jitterMs = numberParameter(parameters, "jitter", 0);
  const hasP99 = !Number.isNaN(p99Ms);
  const name = textParameter<DistributionName>(parameters, "distribution", hasP99 ? "lognormal" : "uniform");
  if (hasP99 ? p99Ms <= baseMs : jitterMs === 0) return () => baseMs;
  const delay = hasP99 ? withP99(name, baseMs, p99Ms) : withJitter(name, baseMs, jitterMs);
  const normal = correlatedNormal(random, numberParameter(parameters, "correlation", 0));
  return () => Math.max(0, delay(normal()));
}

function withJitter(name: DistributionName, baseMs: number, jitterMs: number): (z: number) => number {
  switch (name) {
    case "uniform":
      return (z) => baseMs + jitterMs * (2 * normalShare(z) - 1);
    case "normal":
      return (z) => baseMs + jitterMs * z;
    case "lognormal":
      return (z) => baseMs + jitterMs * Math.exp(z);
    case "pareto":
      return (z) => baseMs + jitterMs * lomax(normalShare(z));
  }
}

function withP99(name: DistributionName, baseMs: number, p99Ms: number): (z: number) => number {
  const spreadMs = p99Ms - baseMs;
  switch (name) {
    case "uniform":
      return (z) => baseMs + (spreadMs / 0.99) * normalShare(z);
    case "normal":
      return (z) => baseMs + (spreadMs / z99) * z;
    case "lognormal":
      return (z) => baseMs + spreadMs * Math.exp(z - z99);
    case "pareto":
      return (z) => baseMs + (spreadMs / lomax(0.99)) * lomax(normalShare(z));
  }
}

function correlatedNormal(random: () => number, correlation: number): () => number {
  const normal = randomNormal.source(random)(0, 1);
  if (correlation === 0) return normal;
  const fresh = Math.sqrt(1 - correlation * correlation);
  let last = normal();
  return () => {
    last = correlation * last + fresh * normal();
    return last;
  };
}

/** Quantile of the Lomax distribution with shape 3 and scale 1. */
const lomax = (share: number) => (1 - share) ** (-1 / 3) - 1;

/** The 99th percentile of the standard normal distribution. */
const z99 = 2.3263478740408408;

/**
 * The cumulative distribution function of the standard normal distribution. Abramowitz and Stegun, Handbook, 26.2.17:
 * error below 7.5e-8.
 */
function normalShare(z: number): number {
  const t = 1 / (1 + 0.2316419 * Math.abs(z));
  const polynomial = t * (0.31938153 + t * (-0.356563782 + t * (1.781477937 + t * (-1.821255978 + t * 1.330274429))));
  const tail = polynomial * Math.exp((-z * z) / 2) * 0.3989422804014327;
  return z >= 0 ? 1 - tail : tail;
}
