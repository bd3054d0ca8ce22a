import { mean } from "./quantiles.ts";
import { sum } from "./sums.ts";

/** A confidence interval for a proportion, with bounds from 0 to 1. */
type Interval = [lower: number, upper: number];

/**
 * The one-sided 95 % upper bound of a rate. With a higher true rate, the chance of at most `seen` cases is below 5 %.
 * The bound is exact (Clopper and Pearson 1934). With 0 cases, it is 1 - 0.05^(1/n). With n = 0, it is 1.
 */
export function upperBound95(seen: number, n: number): number {
  if (seen >= n) return 1;
  return seen === 0 ? -Math.expm1(Math.log(0.05) / n) : betaQuantile(0.95, seen + 1, n - seen);
}

/** The exact two-sided 95 % interval of a share (Clopper and Pearson 1934). The counts need not be whole. */
function exactInterval(seen: number, n: number): Interval {
  return [betaQuantile(0.025, seen, n - seen + 1), seen >= n ? 1 : betaQuantile(0.975, seen + 1, n - seen)];
}

/** The 97.5th percentile of Student's t distribution. */
export function studentT975(degreesOfFreedom: number): number {
  const share = betaQuantile(0.05, degreesOfFreedom / 2, 0.5);
  return Math.sqrt((degreesOfFreedom * (1 - share)) / share);
}

/**
 * Half the width of the 95% interval for the ratio of two means from paired values, by Student's t. Undefined: too few
 * values.
 */
export function ratioMargin95(numerators: readonly number[], denominators: readonly number[]): number | undefined {
  const [numerator, denominator, pairs] = [mean(numerators), mean(denominators), numerators.length];
  if (numerator === null || !denominator || pairs < 2) return undefined;
  const residuals = numerators.map(
    (value, pair) => value - (numerator / denominator) * (denominators[pair] ?? denominator),
  );
  return (
    (studentT975(pairs - 1) * Math.sqrt(sum(residuals, (residual) => residual ** 2) / (pairs - 1) / pairs)) /
    denominator
  );
}

/** 97.5th percentile of the standard normal distribution. */
const Z = 1.959963984540054;

function betaQuantile(probability: number, a: number, b: number): number {
  let low = 0;
  let high = 1;
  for (let step = 0; step < 60; step += 1) {
    const middle = (low + high) / 2;
    if (regularisedBeta(middle, a, b) < probability) low = middle;
    else high = middle;
  }
  return (low + high) / 2;
}

/** I_x(a, b) by Lentz's continued fraction (Numerical Recipes, 6.4). */
export function regularisedBeta(x: number, a: number, b: number): number {
  if (x <= 0) return 0;
  if (x >= 1) return 1;
  const front = Math.exp(logGamma(a + b) - logGamma(a) - logGamma(b) + a * Math.log(x) + b * Math.log1p(-x));
  return x < (a + 1) / (a + b + 2) ? (front * betaFraction(x, a, b)) / a : 1 - (front * betaFraction(1 - x, b, a)) / b;
}

function betaFraction(x: number, a: number, b: number): number {
  const tiny = 1e-300;
  const guard = (value: number) => (Math.abs(value) < tiny ? tiny : value);
  let c = 1;
  let d = 1 / guard(1 - ((a + b) * x) / (a + 1));
  let fraction = d;
  for (let m = 1; m <= 1000; m += 1) {
    const even = (m * (b - m) * x) / ((a + 2 * m - 1) * (a + 2 * m));
    d = 1 / guard(1 + even * d);
    c = guard(1 + even / c);
    fraction *= d * c;
    const odd = (-(a + m) * (a + b + m) * x) / ((a + 2 * m) * (a + 2 * m + 1));
    d = 1 / guard(1 + odd * d);
    c = guard(1 + odd / c);
    const change = d * c;
    fraction *= change;
    if (Math.abs(change - 1) < 1e-14) break;
  }
  return fraction;
}

/** The logarithm of the gamma function, by Lanczos's approximation with g = 7. */
function logGamma(value: number): number {
  const terms = [
    676.5203681218851, -1259.1392167224028, 771.3234287776531, -176.6150291621406, 12.507343278686905,
    -0.13857109526572012, 9.984369578019572e-6, 1.5056327351493116e-7,
  ];
  const x = value - 1;
  const sum = terms.reduce((total, term, index) => total + term / (x + index + 1), 0.9999999999998099);
  const t = x + 7.5;
  return 0.5 * Math.log(2 * Math.PI) + (x + 0.5) * Math.log(t) - t + Math.log(sum);
}

interface Rate {
  /** The observed proportion, from 0 to 1. It is 0 for an empty sample. */
  rate: number;
  /** The 95 % interval. With 0 cases, it goes from 0 to the one-sided upper bound. */
  interval: Interval;
}

/** An observed proportion: `seen` occurrences, such as duplicate jobs, in a sample of size `n`. */
export interface Proportion {
  seen: number;
  n: number;
}

/**
 * The pooled rate of all rounds, with its 95% interval. One pause hits many jobs, so rounds are independent but jobs
 * are not. The interval uses the effective sample size implied by the variance between rounds (Korn and Graubard 1998).
 * With one round, jobs count as independent.
 */
export function rateOverRounds(rounds: readonly Proportion[]): Rate {
  const seen = sum(rounds, (round) => round.seen);
  const n = sum(rounds, (round) => round.n);
  const rate = n === 0 ? 0 : seen / n;
  if (seen === 0) return { rate, interval: [0, upperBound95(0, n)] };
  const { length } = rounds;
  if (length === 1) return { rate, interval: exactInterval(seen, n) };
  const variance = ((length / (length - 1)) * sum(rounds, (round) => (round.seen - rate * round.n) ** 2)) / n ** 2;
  const independent = variance === 0 ? n : Math.min(n, (rate * (1 - rate)) / variance);
  // Reduce the effective sample size further, because the variance is estimated from few rounds.
  const effective = independent * (Z / studentT975(length - 1)) ** 2;
  return { rate, interval: exactInterval(rate * effective, effective) };
}

/**
 * The exact 95% interval for the ratio of two rates, from how their cases divide between them (Przyborowski and
 * Wilenski 1940).
 */
export function rateRatio95(base: Proportion, head: Proportion): [lower: number, upper: number] {
  if (base.seen + head.seen === 0 || base.n === 0 || head.n === 0) return [0, Number.POSITIVE_INFINITY];
  const [lower, upper] = exactInterval(head.seen, base.seen + head.seen);
  const ratioAt = (share: number): number => (share / (1 - share)) * (base.n / head.n);
  return [head.seen === 0 ? 0 : ratioAt(lower), ratioAt(upper)];
}

/**
 * The relative rise that a count must significantly exceed to be a regression. One pause hits several jobs, so counts
 * are overdispersed.
 */
export const COUNT_REGRESSION_THRESHOLD = 0.25;

export interface EstimateWithInterval {
  value: number;
  interval: readonly [low: number, high: number];
}

/** The interval of the ratio of two independent, positive estimates. Their relative errors add in quadrature. */
export function confidenceIntervalOfRatio(
  numerator: EstimateWithInterval,
  denominator: EstimateWithInterval,
): [low: number, high: number] {
  const logError = ({ value, interval }: EstimateWithInterval, end: 0 | 1): number => Math.log(interval[end] / value);
  const ratio = numerator.value / denominator.value;
  return [
    ratio / Math.exp(Math.hypot(logError(numerator, 0), logError(denominator, 1))),
    ratio * Math.exp(Math.hypot(logError(numerator, 1), logError(denominator, 0))),
  ];
}

/**
 * The largest number of events that chance alone gives in `n` independent trials. More occur with a probability of at
 * most `falseAlarmRate`.
 */
export function countExpectedAtMost(n: number, probability: number, falseAlarmRate: number): number {
  let [low, high] = [Math.floor(n * probability), n];
  while (low < high) {
    const middle = Math.floor((low + high) / 2);
    const chanceOfMore = regularisedBeta(probability, middle + 1, n - middle);
    if (chanceOfMore <= falseAlarmRate) high = middle;
    else low = middle + 1;
  }
  return low;
}
