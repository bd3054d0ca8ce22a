/** The ranks, from 1. Equal values all get the mean of their ranks. */
function midRanks(values: readonly number[]): number[] {
  const order = values.map((_, index) => index).sort((a, b) => values[a]! - values[b]!);
  const ranks = new Array<number>(values.length).fill(0);
  for (let start = 0; start < order.length;) {
    let end = start + 1;
    while (end < order.length && values[order[end]!] === values[order[start]!]) end++;
    for (let at = start; at < end; at++) ranks[order[at]!] = (start + 1 + end) / 2;
    start = end;
  }
  return ranks;
}

/**
 * The two-sided p of a statistic: the chance of a value that is at least as far from the mean as the observed one.
 * @param chances the chance of each value of the statistic, by index
 */
function twoSided(chances: ArrayLike<number>, observed: number, mean: number): number {
  const distance = Math.abs(observed - mean);
  let share = 0;
  for (let value = 0; value < chances.length; value++) if (Math.abs(value - mean) >= distance) share += chances[value]!;
  return Math.min(1, share);
}

/** The median. If the number of values is even, the mean of the two middle values. */
export function medianOf(values: readonly number[]): number {
  const sorted = Float64Array.from(values).sort();
  const half = sorted.length >>> 1;
  return sorted.length % 2 === 1 ? sorted[half]! : (sorted[half - 1]! + sorted[half]!) / 2;
}

export interface ShiftEstimate {
  estimate: number;
  /** The lower bound of the shift's confidence interval. Infinite if there are too few values. */
  lo: number;
  hi: number;
}

/**
 * Computes a confidence interval by inverting a rank test. The p-value changes only at the `steps` (Walsh averages or
 * pairwise differences), and peaks at their median.
 * @param pAt the test's p-value after this shift is subtracted from the values
 */
function invertTest(steps: readonly number[], pAt: (shift: number) => number, level: number): ShiftEstimate {
  const estimate = medianOf(steps);
  const sorted = [...new Set(steps)].sort((a, b) => a - b);
  const [first, last] = [sorted[0]!, sorted.at(-1)!];
  if (pAt(first - (last - first + 1)) > level) {
    return { estimate, lo: Number.NEGATIVE_INFINITY, hi: Number.POSITIVE_INFINITY };
  }
  const accepted = (gap: number) =>
    gap >= 0 && gap + 1 < sorted.length && pAt((sorted[gap]! + sorted[gap + 1]!) / 2) > level;
  const below = sorted.findLastIndex((step) => step <= estimate);
  const start = [below, below - 1].find(accepted);
  if (start === undefined) return { estimate, lo: estimate, hi: estimate };
  const lowest = furthest(start, -1, accepted);
  const highest = furthest(start, sorted.length, accepted);
  return { estimate, lo: sorted[lowest]!, hi: sorted[highest + 1]! };
}

/**
 * Bisects for the edge of a confidence interval: returns the last index at which the test does not reject the shift.
 */
function furthest(accepted: number, refused: number, isAccepted: (gap: number) => boolean): number {
  let [inside, outside] = [accepted, refused];
  while (Math.abs(outside - inside) > 1) {
    const middle = (inside + outside) >> 1;
    if (isAccepted(middle)) inside = middle;
    else outside = middle;
  }
  return inside;
}

/**
 * The Mann-Whitney test (Wilcoxon's rank-sum test) of two samples, exact and two-sided. It counts all ways to divide
 * the ranks between the two samples, also with ties. If a sample is empty, p is 1.
 */
export function rankSumTest(first: readonly number[], second: readonly number[]): number {
  if (first.length === 0 || second.length === 0) return 1;
  const ranks = midRanks([...first, ...second]).map((rank) => 2 * rank);
  const observed = ranks.slice(0, first.length).reduce((sum, rank) => sum + rank, 0);
  const { chances, lowest } = knownDistribution(ranks, first.length);
  return twoSided(chances, observed - lowest, first.length * (ranks.length + 1) - lowest);
}

/**
 * Estimates the shift between two samples as the median of all differences second - first, with the exact rank-sum
 * test's confidence interval.
 */
export function estimateShiftBetweenSamples(
  first: readonly number[],
  second: readonly number[],
  level = 0.05,
): ShiftEstimate {
  const differences = first.flatMap((a) => second.map((b) => b - a));
  return invertTest(
    differences,
    (shift) =>
      rankSumTest(
        first,
        second.map((value) => value - shift),
      ),
    level,
  );
}

/**
 * The smallest p-value that the rank-sum test can reach with these sample sizes. This is when all values of one are
 * below those of the other.
 */
export function smallestRankSumP(first: number, second: number): number {
  let divisions = 1;
  for (let taken = 1; taken <= first; taken++) divisions = (divisions * (second + taken)) / taken;
  return Math.min(1, 2 / divisions);
}

interface RankSumDistribution {
  chances: Float64Array;
  lowest: number;
}

const withoutTies = new Map<string, RankSumDistribution>();

/** The null distribution of the rank sum. Without ties it depends only on the sample sizes, so it is cached. */
function knownDistribution(ranks: readonly number[], size: number): RankSumDistribution {
  if (new Set(ranks).size < ranks.length) return rankSumDistribution(ranks, size);
  const sizes = `${size} of ${ranks.length}`;
  const known = withoutTies.get(sizes) ?? rankSumDistribution(ranks, size);
  withoutTies.set(sizes, known);
  return known;
}

/** The chance of each sum of `size` random ranks. The list begins with the lowest possible sum. */
function rankSumDistribution(ranks: readonly number[], size: number): RankSumDistribution {
  const sorted = ranks.toSorted((a, b) => a - b);
  const sumOfFirst = [0];
  for (const rank of sorted) sumOfFirst.push(sumOfFirst.at(-1)! + rank);
  const lowest = sumOfFirst[size]!;
  const highest = sumOfFirst.at(-1)! - sumOfFirst[sorted.length - size]!;
  // ways[k][s]: how many ways to choose k of the ranks so far with sum s. Doubles are exact enough: only ratios count.
  const ways = Array.from({ length: size + 1 }, () => new Float64Array(highest + 1));
  ways[0]![0] = 1;
  for (const [seen, rank] of sorted.entries()) {
    // Skip subsets that are too small to reach `size` with the remaining ranks.
    const fewest = Math.max(1, size - (sorted.length - 1 - seen));
    for (let taken = Math.min(size, seen + 1); taken >= fewest; taken--) {
      const [to, from] = [ways[taken]!, ways[taken - 1]!];
      // The previously chosen ranks sum to at least the smallest, and at most the largest, `taken - 1` ranks seen so
      // far.
      const [least, most] = [sumOfFirst[taken - 1]!, sumOfFirst[seen]! - sumOfFirst[seen - taken + 1]!];
      for (let total = least; total <= most; total++) to[total + rank]! += from[total]!;
    }
  }
  const counts = ways[size]!.slice(lowest);
  const all = counts.reduce((total, count) => total + count, 0);
  return { chances: counts.map((count) => count / all), lowest };
}

/**
 * Wilcoxon's signed-rank test of paired differences, exact and two-sided. Zeros keep their ranks and have no sign
 * (Pratt 1959). With ties, the distribution counts all signs of the tied ranks. If all differences are zero, p is 1.
 */
export function signedRankTest(differences: readonly number[]): number {
  const { ranks, positive } = signedRanks(differences);
  if (ranks.length === 0) return 1;
  const chances = sumsOfSubsets(ranks);
  return twoSided(chances, positive, (chances.length - 1) / 2);
}

/**
 * The Hodges-Lehmann estimate of the shift, which is the median of the means of all pairs of values, and the interval
 * of the exact test.
 * @param level such as 0.05 for a 95 % interval
 */
export function hodgesLehmann(differences: readonly number[], level = 0.05): ShiftEstimate {
  const walsh: number[] = [];
  for (let i = 0; i < differences.length; i++) {
    for (let j = i; j < differences.length; j++) walsh.push((differences[i]! + differences[j]!) / 2);
  }
  return invertTest(walsh, (shift) => signedRankTest(differences.map((difference) => difference - shift)), level);
}

/**
 * The smallest p-value that the signed-rank test can reach with this many pairs. This is when all differences have the
 * same sign.
 */
export function smallestSignedRankP(pairs: number): number {
  return pairs === 0 ? 1 : Math.min(1, 2 ** (1 - pairs));
}

/**
 * The ranks of the differences that are not zero, and the sum of the ranks of the positive ones. Ranks are doubled, so
 * that they are integers.
 */
function signedRanks(differences: readonly number[]): { ranks: number[]; positive: number } {
  const all = midRanks(differences.map(Math.abs));
  const ranks: number[] = [];
  let positive = 0;
  for (const [index, difference] of differences.entries()) {
    if (difference === 0) continue;
    const doubled = 2 * all[index]!;
    ranks.push(doubled);
    if (difference > 0) positive += doubled;
  }
  return { ranks, positive };
}

/** The null distribution of the signed-rank statistic, in which each rank is included with probability 1/2. */
function sumsOfSubsets(ranks: readonly number[]): Float64Array {
  const total = ranks.reduce((sum, rank) => sum + rank, 0);
  const chances = new Float64Array(total + 1);
  chances[0] = 1;
  let reach = 0;
  for (const rank of ranks) {
    reach += rank;
    for (let sum = reach; sum >= 0; sum--) {
      chances[sum] = (chances[sum]! + (sum >= rank ? chances[sum - rank]! : 0)) / 2;
    }
  }
  return chances;
}

/** Holm's correction for several tests. Each corrected p can be compared with the same level. */
export function holmAdjustPValues(ps: readonly number[]): number[] {
  const order = ps.map((_, index) => index).sort((a, b) => ps[a]! - ps[b]!);
  const adjusted = new Array<number>(ps.length).fill(1);
  let highest = 0;
  for (const [step, index] of order.entries()) {
    highest = Math.max(highest, Math.min(1, (ps.length - step) * ps[index]!));
    adjusted[index] = highest;
  }
  return adjusted;
}

/**
 * The samples that the median round needs for each percentile to be compared, so that five lie above the percentile.
 * With fewer, a comparison raises no false alarms, but could miss a doubled latency (few-samples.test.ts).
 */
export const MIN_SAMPLES_PER_PERCENTILE = { p50: 10, p90: 50, p99: 500, "p99.9": 5_000 } as const;

interface GatedArm {
  /** The numbers of acquire and response latency samples in the median round. `--rate max` has no response times. */
  acquiresPerRound: number;
  responsesPerRound: number;
}

/** How many metrics can fail a comparison: P50, P90 and P99 of acquire and response, and the throughput. */
export function countTestableMetrics(arms: readonly GatedArm[]): number {
  // A comparison tests p99.9 only if a threshold names it.
  const { p50, p90, p99 } = MIN_SAMPLES_PER_PERCENTILE;
  const percentiles = (samples: number) => [p50, p90, p99].filter((needed) => samples >= needed).length;
  return arms.reduce(
    (sum, { acquiresPerRound, responsesPerRound }) =>
      sum + percentiles(acquiresPerRound) + percentiles(responsesPerRound) + 1,
    0,
  );
}

/**
 * How many pairs of rounds are needed so that one of `gated` metrics can be significant: the smallest n with gated x
 * 2^(1-n) <= 0.05. The smallest p of the exact two-sided signed-rank test is 2^(1-n), and Holm's correction multiplies
 * it by `gated`.
 */
export function roundsForComparison(gated: number): number {
  let rounds = 1;
  while (gated * 2 ** (1 - rounds) > 0.05) rounds += 1;
  return rounds;
}
