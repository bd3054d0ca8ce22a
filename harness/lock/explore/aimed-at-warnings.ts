import { COMMAND_FAULT_WINDOW_MS, type Fault, faultStartAt, nthCommand } from "./faults.ts";
import { MAX_GAP_WITHIN_CALL_MS } from "./faults-at-commands.ts";
import {
  jobAt,
  MAX_SIMULATED_WAIT_MS,
  MAX_WORKERS,
  outlivesLease,
  ROUND_MS,
  type Schedule,
  sortJobsByArrival,
} from "./schedule.ts";

// A warning marks an unsafe command that happened not to race with another worker. These schedules use the command's
// timing to force that race.

/** The Redis request that caused a warning. Times are relative to the start of the load. */
export interface SuspiciousRequest {
  name: string;
  worker: number;
  /** The 1-based number of a job that uses the same lock as the request. */
  job: number;
  atMs: number;
  /** When the same worker sent earlier requests with this command name. */
  earlierMs: readonly number[];
  /** When the key would become free without this request. Infinite if the key has no TTL. */
  freeAtMs: number;
  /** The highest job number that had acquired the lock before the request. */
  lastGrantedJob: number;
  /** The TTL that the lock gives its key, which may differ from the requested one. */
  leaseMs: number;
}

const RIVAL_MS = 300;
/** How long a rival holds the lock before the delayed command arrives. */
const HEAD_START_MS = 100;

/**
 * Builds schedules that try to turn a warning into a violation, by making the unsafe command race with another worker.
 * They use no randomness.
 */
export function schedulesForWarning(
  schedule: Schedule,
  tag: string,
  target: SuspiciousRequest | undefined,
): Schedule[] {
  if (tag === "renewal: not resumed") return [withLongerJobs(schedule)];
  if (!target) return [];
  const raced = raceWithRivals(schedule, target);
  return tag === "hygiene: token used again" ? [...overtakenByWaiter(schedule, target), ...raced] : raced;
}

/** Longer than the grace period of a lock call's time limit. */
const SILENCE_MS = 6_000;

/** Lets each job that needs renewals run for so long that no backoff can explain a missing renewal. */
function withLongerJobs(schedule: Schedule): Schedule {
  const lastLong = schedule.jobs.findLastIndex(outlivesLease);
  const jobs = schedule.jobs
    .slice(0, lastLong < 0 ? undefined : lastLong + 1)
    .map((job) => (outlivesLease(job) ? { ...job, forMs: 2 * job.forMs + SILENCE_MS } : job));
  const roundMs = Math.max(schedule.roundMs ?? ROUND_MS, ...jobs.map(({ atMs, forMs }) => atMs + forMs));
  return { ...schedule, jobs, roundMs, visibilityMs: undefined };
}

/**
 * Delays a holder's release until a job that was already waiting has the key. A new rival would not do, because it may
 * draw another token than that job did.
 */
function overtakenByWaiter(schedule: Schedule, target: SuspiciousRequest): Schedule[] {
  const { atMs, freeAtMs, lastGrantedJob } = target;
  const forMs = Math.ceil(Math.max(0, freeAtMs - atMs) + RIVAL_MS);
  if (forMs > MAX_SIMULATED_WAIT_MS) return [];
  const jobs = schedule.jobs.map((job, index) =>
    index + 1 === lastGrantedJob ? job : { ...job, forMs: Math.max(job.forMs, 2 * RIVAL_MS) },
  );
  return [{ ...schedule, jobs, faults: [...schedule.faults, delayRequest(target, forMs)] }];
}

function delayRequest({ name, worker, atMs, earlierMs }: SuspiciousRequest, forMs: number): Fault {
  const fromMs = Math.max(0, atMs - MAX_GAP_WITHIN_CALL_MS);
  const command = nthCommand(1 + earlierMs.filter((sentMs) => sentMs >= fromMs).length, name, fromMs);
  return { name: "delay-request", worker, forMs, command };
}

function raceWithRivals(schedule: Schedule, target: SuspiciousRequest): Schedule[] {
  const { key } = schedule.jobs[target.job - 1]!;
  const arrived = schedule.jobs.filter(({ atMs }) => atMs <= target.atMs);
  // Build the schedules from two lists of earlier jobs. Keeping all of them is sure to reproduce the unsafe command.
  // Dropping those that were refused the lock lets the added competitor acquire it on its first attempt.
  const pasts = [arrived.slice(0, Math.max(1, target.lastGrantedJob)), arrived];
  return pasts
    .slice(0, pasts[0]!.length < arrived.length ? 2 : 1)
    .flatMap((jobs) => [overtaken, abandoned].flatMap((build) => build({ ...schedule, jobs }, target, key)));
}

/** Schedules in which a network delay or a worker pause makes the command arrive while the next holder has the key. */
function overtaken(past: Schedule, target: SuspiciousRequest, key: string): Schedule[] {
  const { worker, atMs, freeAtMs } = target;
  const rivalMs = Math.max(freeAtMs + MAX_GAP_WITHIN_CALL_MS, atMs - HEAD_START_MS);
  const forMs = Math.ceil((rivalMs + HEAD_START_MS - atMs) / 100) * 100;
  if (forMs > MAX_SIMULATED_WAIT_MS) return [];
  // Add two rival jobs, so that at least one goes to a worker other than the sender.
  const rivals = [rivalMs, rivalMs + MAX_GAP_WITHIN_CALL_MS].map((startMs) => jobAt(startMs, RIVAL_MS, key));
  if (forMs <= 0) return [extendSchedule(past, rivals)];
  const fromMs = Math.max(0, atMs - MAX_GAP_WITHIN_CALL_MS);
  return [
    extendSchedule(past, rivals, delayRequest(target, forMs)),
    extendSchedule(past, rivals, {
      name: "worker-stop",
      worker,
      forMs: forMs + MAX_GAP_WITHIN_CALL_MS,
      when: faultStartAt(fromMs),
    }),
  ];
}

/**
 * Schedules in which rivals request the key right after the command, and again after its lease. The sender either
 * continues or is killed.
 */
function abandoned(past: Schedule, { worker, atMs, leaseMs }: SuspiciousRequest, key: string): Schedule[] {
  if (leaseMs > MAX_SIMULATED_WAIT_MS) return [];
  const rivals = [MAX_GAP_WITHIN_CALL_MS, leaseMs + RIVAL_MS].map((afterMs) => jobAt(atMs + afterMs, RIVAL_MS, key));
  return [
    extendSchedule(past, rivals),
    extendSchedule(past, rivals, { name: "worker-kill", worker, when: faultStartAt(atMs + MAX_GAP_WITHIN_CALL_MS) }),
  ];
}

/** Adds competing jobs and faults to a schedule, and lengthens it so that they fit. */
export function extendSchedule(past: Schedule, rivals: Schedule["jobs"], ...faults: Fault[]): Schedule {
  const neededMs = rivals.at(-1)!.atMs + COMMAND_FAULT_WINDOW_MS;
  return {
    ...past,
    ...(neededMs > (past.roundMs ?? ROUND_MS) && { roundMs: neededMs }),
    workers: past.workers === 1 ? MAX_WORKERS : past.workers,
    jobs: sortJobsByArrival([...past.jobs, ...rivals]),
    faults: [...past.faults, ...faults],
  };
}
