import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { SweepPoint, SweptOption } from "../../results/lock-schema.ts";
import { findKnee, groupByArm } from "../../results/sweep.ts";

/** One value of a sweep. It is a usual run, with a plan of its own. */
export interface SweepStep {
  value: number;
  /** The arms that still need this value. */
  arms: readonly string[];
  roundMs: number;
}

export interface PlannedSweep {
  of: SweptOption;
  /** Undefined: the rate rises until the backlog grows. */
  values: readonly number[] | undefined;
  first: SweepStep;
  /** The length of a round that the options ask for. Undefined: a round is only as long as its rate needs. */
  roundMs: number | undefined;
  planOf(step: SweepStep): LockPlan;
}

/** The search ends when the rate that failed is at most this many times the rate that was held. It takes three halvings of a doubling. */
const PRECISION = 1.1;
const LOWEST_RATE = 1;
const HIGHEST_RATE = 100_000;
/** A backlog is seen from a growth of 5 jobs in half of the load. With this many jobs in a round, that is at most 5 % in two rounds. */
const JOBS_A_ROUND = 100;
/** Virtual time needs no warm-up, and costs by the job. So all its rounds have this many jobs. */
const JOBS_A_VIRTUAL_ROUND = 300;
/** The backlog is measured from the second quarter of a round on. By then, the first jobs must have got their locks. */
const JOB_TIMES_A_ROUND = 5;

/** The shortest round in which a growing backlog shows at this rate. */
export function shortestRoundMs(perSecond: number, askedMs: number | undefined): number {
  const jobs = askedMs === undefined ? JOBS_A_VIRTUAL_ROUND : JOBS_A_ROUND;
  return Math.ceil(Math.max(askedMs ?? 0, (1_000 * jobs) / perSecond));
}

/** How long a round must be for the jobs of these points, as they were measured. */
export const roundMsForJobs = (points: readonly SweepPoint[]): number =>
  Math.ceil(JOB_TIMES_A_ROUND * Math.max(0, ...points.map(({ service }) => service.p50Ms ?? 0)));

/** The step after these points. Undefined: the sweep is complete. */
export function nextStep(sweep: PlannedSweep, points: readonly SweepPoint[]): SweepStep | undefined {
  if (points.length === 0) return sweep.first;
  const wanted = [...groupByArm(points)].flatMap(([arm, own]) => {
    const value = sweep.values ? sweep.values[own.length] : nextRate(own, sweep.first.value);
    return value === undefined ? [] : [{ arm, value, own }];
  });
  if (wanted.length === 0) return undefined;
  const value = Math.min(...wanted.map((one) => one.value));
  const due = wanted.filter((one) => one.value === value);
  const arms = due.map(({ arm }) => arm);
  if (sweep.of !== "rate") return { ...sweep.first, value, arms };
  // At the lowest rate, the time of a job has the least waiting in it.
  const forJobsMs = roundMsForJobs(due.map(({ own }) => own[0]!));
  return { value, arms, roundMs: Math.max(shortestRoundMs(value, sweep.roundMs), forJobsMs) };
}

/**
 * Doubles the rate while it is held, and then halves the gap. All rates lie on one scale, so that locks and sweeps share their points.
 * Example: 250, 500, 1,000 (the backlog grows), 707, 841 (it grows), 771.
 */
function nextRate(points: readonly SweepPoint[], firstRate: number): number | undefined {
  const { heldPerSecond: held, failedPerSecond: failed } = findKnee(points);
  const eighths = (rate: number) => Math.round(8 * Math.log2(rate / firstRate));
  const rateAt = (place: number) => Number((firstRate * 2 ** (place / 8)).toPrecision(3));
  if (failed === null) return held !== null && 2 * held <= HIGHEST_RATE ? rateAt(eighths(held) + 8) : undefined;
  if (held !== null)
    return failed > PRECISION * held ? rateAt(Math.round((eighths(held) + eighths(failed)) / 2)) : undefined;
  // A round far above the knee takes long to drain. So the rate falls at once to below what the workers did.
  const done = points[0]!.throughputPerMin / 60;
  const lower = rateAt(8 * Math.floor(eighths(Math.min(done, failed / 2)) / 8));
  return lower >= LOWEST_RATE ? lower : undefined;
}
