import { randomStream } from "../../core/random-stream.ts";
import { memoizeBySchedule, shrinkCounterexample } from "../../search/shrink.ts";
import { type Fault, faultStartAt } from "./faults.ts";
import { describeScheduleSteps, needsProxy, outlivesLease, type Schedule } from "./schedule.ts";

/** Any result that carries the schedule which produced it. */
interface HasSchedule {
  schedule: Schedule;
}

/** Runs a schedule, and looks for one known cause in it. Undefined: the schedule does not show this cause. */
export type ReproduceFinding<Found> = (schedule: Schedule) => Promise<Found | undefined>;

/**
 * True if a schedule is short enough for a reader to follow. Otherwise the search tries harder to find a smaller one.
 */
export const isShortSchedule = ({ schedule }: HasSchedule): boolean => describeScheduleSteps(schedule).length <= 3;

export const isFaultFree = ({ schedule }: HasSchedule): boolean => schedule.faults.length === 0;

/** A failing schedule counts as reproducible if it also fails under this many random variations of its timing. */
const OTHER_TIMINGS = 6;

/**
 * A generous limit on the schedules run to shrink one defect. Unlike a time limit, it gives the same result on any
 * machine.
 */
const MAX_SCHEDULES = 400;

/** Removes the jobs, faults and workers that a schedule does not need to reproduce its findings. */
export const shrinkSchedule = <Found extends HasSchedule>(
  found: Found,
  findAgain: ReproduceFinding<Found>,
): Promise<Found> => shrinkCounterexample(found, smallerThan, findAgain);

/**
 * Shrinks a schedule for replay on real processes, preferring a reliable one to a smaller one that fails only by luck.
 * Testing every candidate under all timing variants is slow, so it tries with none first, then a few, then all.
 */
export async function shrinkForReplay<Found extends HasSchedule>(
  found: Found,
  play: ReproduceFinding<Found>,
  isTimeOver = () => false,
): Promise<Found & { needsExactTiming: boolean }> {
  let left = MAX_SCHEDULES;
  const findAgain = memoizeBySchedule((schedule: Schedule) => {
    left -= 1;
    return play(schedule);
  });
  let smallest: Found | undefined;
  for (const timings of [0, 2, OTHER_TIMINGS]) {
    if (!(await reproducesReliably(found, findAgain, timings))) break;
    const small = await shrinkSchedule(found, async (schedule) => {
      const smaller = left < 0 || isTimeOver() ? undefined : await findAgain(schedule);
      return smaller && (await reproducesReliably(smaller, findAgain, timings)) ? smaller : undefined;
    });
    if (await reproducesReliably(small, findAgain)) return { ...small, needsExactTiming: false };
    smallest ??= small;
    // Keep a fault-free schedule even if it is unreliable. Readers would mistake a fault that only makes the race
    // likelier for its cause.
    if (isTimeOver() || (isFaultFree(small) && !isFaultFree(found))) break;
  }
  return { ...smallest!, needsExactTiming: true };
}

export async function reproducesReliably<Found>(
  { schedule }: HasSchedule,
  findAgain: ReproduceFinding<Found>,
  timings = OTHER_TIMINGS,
): Promise<boolean> {
  for (let variant = 1; variant <= timings; variant++)
    if (!(await findAgain(withOtherTiming(schedule, variant)))) return false;
  return true;
}

/** On real processes, a job may come this much earlier or later, compared with a fault or another job, ms. */
const JITTER_MS = 8;

/**
 * The same schedule with other delays of packets, and with jobs that are not on time. Real runs differ from each other
 * in this way.
 */
function withOtherTiming(schedule: Schedule, variant: number): Schedule {
  const random = randomStream(schedule.seed, "timing", variant);
  let lastMs = 0;
  const jobs = schedule.jobs.map((job) => {
    // Jitter each job's arrival without reordering the jobs, because in a real run one process sends them all.
    lastMs = Math.max(lastMs, job.atMs + random.whole(-JITTER_MS, JITTER_MS));
    // Shorten the job to mimic a late fault. Never lengthen it, because it could then outlive its lease.
    return { key: job.key, atMs: lastMs, forMs: Math.max(1, job.forMs - random.whole(0, JITTER_MS)) };
  });
  // Use exact timers in half of the variants, because a punctual real timer can renew the key at the very end of its
  // lease.
  return { ...schedule, jobs, areTimersExact: variant % 2 === 1, seed: random.whole(0, 0x7fff_ffff) };
}

/**
 * Generates shrink candidates. Faults and settings are removed before jobs, because more jobs give more ways to
 * reproduce the defect without them.
 */
function* smallerThan(schedule: Schedule): Generator<Schedule> {
  const { faults, jobs, workers } = schedule;
  const shorter = [...withFewerSteps(schedule)];
  yield* shorter;
  if (jobs.length > 3) yield { ...schedule, jobs: jobs.slice(0, Math.ceil(jobs.length / 2)) };
  if (jobs.length > 1) for (const index of jobs.keys()) yield { ...schedule, jobs: jobs.toSpliced(-1 - index, 1) };
  if (workers > 1) for (let worker = workers; worker >= 1; worker--) yield* withoutWorker(schedule, worker);
  // Try moving a fault to the start, where it hits the same jobs in every run.
  for (const [index, fault] of faults.entries()) {
    if ("when" in fault && !("atMs" in fault.when))
      yield { ...schedule, faults: faults.with(index, { ...fault, when: faultStartAt(0) }) };
  }
  // A fault may matter only because it steers a job to the right worker. Another seed can do that too.
  if (!isShortSchedule({ schedule }))
    for (const variant of [1, 2, 3]) yield* shorter.map((one) => ({ ...one, seed: one.seed + variant }));
}

export const withoutEachFault = (schedule: Schedule): Schedule[] =>
  schedule.faults.map((_, index) => ({ ...schedule, faults: schedule.faults.toSpliced(index, 1) }));

function* withFewerSteps(schedule: Schedule): Generator<Schedule> {
  const { faults, jobs, concurrency } = schedule;
  for (const without of withoutEachFault(schedule)) {
    yield without;
    // A fault may matter only because it puts the proxy between the workers and a server that fails.
    if (faults.length > 1 && needsProxy(schedule) && !needsProxy(without)) yield { ...without, isProxied: true };
  }
  for (const name of [
    "hasOwnHosts",
    "isProxied",
    "commandTimeoutMs",
    "renewEveryMs",
    "jobsThrow",
    "concurrency",
    "ttlMs",
  ] as const) {
    const isNeeded = name === "renewEveryMs" && jobs.some(outlivesLease);
    if (schedule[name] !== undefined && !isNeeded) yield { ...schedule, [name]: undefined };
  }
  // If two workers show the defect too, it does not depend on jobs that share a process.
  if (concurrency && schedule.workers === 1) yield { ...schedule, concurrency: undefined, workers: 2 };
  if (concurrency && jobs.some(outlivesLease))
    yield { ...schedule, jobs: jobs.map((job) => (outlivesLease(job) ? { ...job, forMs: SHORT_JOB_MS } : job)) };
}

const SHORT_JOB_MS = 300;

const workerOf = (fault: Fault): number | undefined => ("worker" in fault ? fault.worker : undefined);

/** Removes one worker and its faults from a schedule, unless no fault would remain. Later workers are renumbered. */
function* withoutWorker(schedule: Schedule, worker: number): Generator<Schedule> {
  // Workers that no fault targets are interchangeable, so try removing only the last of adjacent ones.
  const hasFault = (one: number) => schedule.faults.some((fault) => workerOf(fault) === one);
  if (worker < schedule.workers && !hasFault(worker) && !hasFault(worker + 1)) return;
  const faults = schedule.faults
    .filter((fault) => workerOf(fault) !== worker)
    .map((fault) => ("worker" in fault && fault.worker > worker ? { ...fault, worker: fault.worker - 1 } : fault));
  if (faults.length > 0 || schedule.faults.length === 0) yield { ...schedule, workers: schedule.workers - 1, faults };
}
