import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { SweepPoint, SweptOption } from "../../results/lock-schema.ts";
import { findSaturationPoint, groupSweepPointsByLock } from "../../results/sweep.ts";
import { nextLongerTtlMs } from "./ttl.ts";

/** One step of a sweep: an ordinary run at one value, with its own plan. */
export interface SweepStep {
  value: number;
  /** The locks and baselines that have yet to be measured at this value. */
  arms: readonly string[];
  roundMs: number;
  /** Set for a run that confirms a chosen TTL. Each number, from 1, stands for another seed. */
  confirmation?: number;
  /** True for the one longer round that checks a lock's highest sustained rate. */
  checksCapacity?: boolean;
}

export interface PlannedSweep {
  of: SweptOption;
  /** The values to sweep. If undefined, the rate rises until the backlog grows. */
  values: readonly number[] | undefined;
  /** In a sweep of the servers: the topology or the binary's path that each value stands for. */
  names?: readonly string[] | undefined;
  /**
   * True if Holdfast chose the values, to find the shortest safe TTL. Some are meant to fail, so only the confirmations
   * are judged.
   */
  choosesTtl?: boolean;
  first: SweepStep;
  /**
   * The round length from the options. If undefined, each round is just long enough to detect a backlog at its rate.
   */
  roundMs: number | undefined;
  /** How many jobs a round of a rate sweep needs, so that its limits have enough samples. */
  minJobsPerRound: number;
  planOf(step: SweepStep): LockPlan;
}

/**
 * The rate search ends when the failed rate is within this factor of the sustained rate, which takes three bisections
 * of a doubling.
 */
const PRECISION = 1.1;
const LOWEST_RATE = 1;
/** The search goes no lower than the rate at which a round collects its samples in this time. */
const LONGEST_SAMPLING_S = 20;
const HIGHEST_RATE = 100_000;
/**
 * The fewest jobs per round when searching for the highest sustainable rate. Overload is detected once the backlog
 * grows by 5 jobs over half of the load, so two such rounds detect a 5% shortfall.
 */
const JOBS_A_ROUND = 100;
/** Simulated sweep rounds have a fixed job count, because they need no warm-up, and their cost grows with each job. */
const JOBS_A_VIRTUAL_ROUND = 300;
/**
 * When searching for the highest sustainable rate, a round lasts at least this many job durations, so that startup is
 * over before the backlog is measured in its second quarter.
 */
const JOB_TIMES_A_ROUND = 5;

/** The shortest round in which a growing backlog shows at this rate, and which has enough samples for the limits. */
export function shortestRoundMs(
  perSecond: number,
  { roundMs: askedMs, minJobsPerRound }: Pick<PlannedSweep, "roundMs" | "minJobsPerRound">,
): number {
  const jobs = Math.max(minJobsPerRound, askedMs === undefined ? JOBS_A_VIRTUAL_ROUND : JOBS_A_ROUND);
  return Math.ceil(Math.max(askedMs ?? 0, (1_000 * jobs) / perSecond));
}

/** The minimum round length: a multiple of the longest median job duration among these sweep results. */
export const roundMsForJobs = (points: readonly SweepPoint[]): number =>
  Math.ceil(JOB_TIMES_A_ROUND * Math.max(0, ...points.map(({ service }) => service.p50Ms ?? 0)));

/** Chooses a sweep's next step from the results so far. Undefined once the sweep is complete. */
export function nextSweepStep(sweep: PlannedSweep, points: readonly SweepPoint[]): SweepStep | undefined {
  if (points.length === 0) return sweep.first;
  const wanted = [...groupSweepPointsByLock(points)].flatMap(([arm, own]) => {
    const value = sweep.values
      ? (sweep.values[own.length] ?? (sweep.choosesTtl ? nextLongerTtlMs(own) : undefined))
      : nextRate(own, sweep);
    return value === undefined ? [] : [{ arm, value, own }];
  });
  if (wanted.length === 0) return undefined;
  const value = Math.min(...wanted.map((one) => one.value));
  const due = wanted.filter((one) => one.value === value);
  const arms = due.map(({ arm }) => arm);
  if (sweep.of !== "rate") return { ...sweep.first, value, arms };
  // Use the job duration at the lowest rate, which includes the least waiting.
  const forJobsMs = roundMsForJobs(due.map(({ own }) => own[0]!));
  return { value, arms, roundMs: Math.max(shortestRoundMs(value, sweep), forJobsMs) };
}

/** A step's short rounds can be served from a rate limiter's burst, or end before a slow backlog shows. */
const CAPACITY_ROUND = { ms: 10_000, maxJobs: { real: 36_000, virtual: 3_000 } } as const;

/** The longer round for the next lock whose highest sustained rate rests only on short ones. */
export function nextCapacityCheck(
  { of, minJobsPerRound }: PlannedSweep,
  points: readonly SweepPoint[],
  time: keyof typeof CAPACITY_ROUND.maxJobs,
): SweepStep | undefined {
  if (of !== "rate") return undefined;
  const steps = [...groupSweepPointsByLock(points)].flatMap(([arm, own]): SweepStep[] => {
    const held = own.find(({ value }) => value === findSaturationPoint(own).heldPerSecond);
    if (held?.role !== "lock" || held.confirmedMs !== undefined || held.roundMs >= CAPACITY_ROUND.ms) return [];
    const { value, roundMs, rounds } = held;
    const affordableMs = Math.min(CAPACITY_ROUND.ms, (1_000 * CAPACITY_ROUND.maxJobs[time]) / value);
    const forLimitsMs = (1_000 * minJobsPerRound * rounds.length) / value;
    const longerMs = Math.ceil(Math.max(affordableMs, forLimitsMs, 2 * roundMs));
    return [{ value, arms: [arm], roundMs: longerMs, checksCapacity: true }];
  });
  return steps[0];
}

/**
 * Doubles the rate while it is sustained, and then bisects. All rates lie on one logarithmic grid, so that different
 * locks and sweeps are measured at the same rates. Example: 250, 500, 1,000 (overloaded), 707, 841 (overloaded), 771.
 */
function nextRate(points: readonly SweepPoint[], { first, minJobsPerRound }: PlannedSweep): number | undefined {
  const firstRate = first.value;
  const { heldPerSecond: held, failedPerSecond: failed } = findSaturationPoint(points);
  const eighths = (rate: number) => Math.round(8 * Math.log2(rate / firstRate));
  const rateAt = (place: number) => Number((firstRate * 2 ** (place / 8)).toPrecision(3));
  if (failed === null) return held !== null && 2 * held <= HIGHEST_RATE ? rateAt(eighths(held) + 8) : undefined;
  if (held !== null)
    return failed > PRECISION * held ? rateAt(Math.round((eighths(held) + eighths(failed)) / 2)) : undefined;
  // An overloaded round is slow to drain, so drop straight to a rate below the measured throughput.
  const done = points[0]!.throughputPerMin / 60;
  const lower = rateAt(8 * Math.floor(eighths(Math.min(done, failed / 2)) / 8));
  return lower >= Math.max(LOWEST_RATE, minJobsPerRound / LONGEST_SAMPLING_S) ? lower : undefined;
}
