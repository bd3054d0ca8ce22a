// Tests a lock's built-in durations that outlast the normal schedules, such as a 30 s lease or a 5 s acquire timeout.

import { LONGEST_OUTAGE_MS } from "../../contracts/scenario.ts";
import { formatMilliseconds } from "../../core/words.ts";
import { isUnsuccessfulAcquire } from "../../history/round-index.ts";
import { isDirectClientCommand } from "../../history/trace-events.ts";
import type { LockRound } from "../checks/round.ts";
import { acquiresDuring } from "../checks/trace.ts";
import { type Fault, faultStartAt, nthCommand } from "./faults.ts";
import type { SchedulePlayer } from "./play.ts";
import { JUST_OVER_TTL_MS, jobAt, MAX_SIMULATED_WAIT_MS, ROUND_MS, type Schedule, TTL_MS } from "./schedule.ts";

export interface LockTimings {
  /** The TTL that the lock gives its key in the usual schedules. */
  leaseMs: number;
  /** The longest wait for this lock that is still fast to simulate. It is shorter for a lock that retries often. */
  longestWaitMs: number;
  /**
   * How long a worker waited for a taken key, when it last tried, and whether it then gave up. Absent: the lock never
   * waits.
   */
  wait?: { forMs: number; lastTryAfterMs: number; hasGivenUp: boolean } | undefined;
  /** The mean time between a waiter's commands. */
  tryIntervalMs?: number | undefined;
  /** After this time without a reply, an acquire gives up. Absent: it keeps waiting. */
  replyTimeoutMs?: number | undefined;
  /** How long the lock takes to retry a job that has thrown. Absent if it returns immediately. */
  jobRetryMs?: number | undefined;
}

/** A lock call that takes longer than this counts as having waited. */
const AT_ONCE_MS = 50;
/** The most acquire retries that one schedule should simulate for a waiting worker. */
const MOST_TRIES = 3_000;
/** The longest lease whose renewals the search tests. */
const LONGEST_RENEWED_MS = 3_600_000;
/**
 * The first hold time used to measure an acquire timeout. Most locks give up sooner, so longer probes are rarely
 * needed.
 */
const FIRST_HOLD_MS = 7_000;
/** The delay between the holder's acquire and its rival's. */
export const COMPETING_ACQUIRE_AT_MS = 100;

/**
 * Measures a lock's built-in durations, such as its acquire timeout and retry interval, by running probe schedules.
 * @param contended a round in which workers requested a lock that was already held
 */
export async function observeLockTimings(contended: LockRound, play: SchedulePlayer): Promise<LockTimings> {
  const times = await observeWaits(contended, play);
  if (contended.holds.length === 0) return times;
  const jobRetryMs = contended.capabilities.tellsLoss ? undefined : await measureJobRetryMs(play);
  return { ...times, jobRetryMs, replyTimeoutMs: await measureReplyTimeoutMs(play) };
}

/**
 * A probe schedule for measuring a lock's timeouts: a single job, which is not redelivered even during the longest
 * Redis outage.
 */
const ALONE: Schedule = {
  workers: 1,
  jobs: [jobAt(0, 50)],
  faults: [],
  roundMs: LONGEST_OUTAGE_MS,
  visibilityMs: LONGEST_OUTAGE_MS,
  seed: 0,
};

/** The duration of the first job's acquire or release. Undefined if it returned immediately or never. */
function measureCallMs({ index }: LockRound, calls: "acquires" | "releases"): number | undefined {
  const { invoke, end } = index.executions.values().next().value?.[calls][0] ?? {};
  const tookMs = invoke && end ? Math.ceil((end.atNs - invoke.atNs) / 1e6) : 0;
  return tookMs > AT_ONCE_MS ? tookMs : undefined;
}

const measureJobRetryMs = async (play: SchedulePlayer): Promise<number | undefined> =>
  measureCallMs((await play({ ...ALONE, jobsThrow: true }))!.round, "releases");

async function measureReplyTimeoutMs(play: SchedulePlayer): Promise<number | undefined> {
  const stall: Fault = { name: "latency", worker: 1, forMs: LONGEST_OUTAGE_MS, when: faultStartAt(0) };
  const tookMs = measureCallMs((await play({ ...ALONE, faults: [stall] }))!.round, "acquires");
  return tookMs !== undefined && tookMs < LONGEST_OUTAGE_MS - TTL_MS ? tookMs : undefined;
}

/** Extends a schedule to wait for the lock's retry of a failed job, since a job can fail in any schedule. */
export const extendForJobRetry = (schedule: Schedule, times: LockTimings | undefined): Schedule =>
  times?.jobRetryMs === undefined
    ? schedule
    : { ...schedule, ownTimerMs: Math.max(times.jobRetryMs, schedule.ownTimerMs ?? 0) };

async function observeWaits(contended: LockRound, play: SchedulePlayer): Promise<LockTimings> {
  const { ttlMs: leaseMs, capabilities, renewal } = contended;
  const everyMs = measureTryIntervalMs(contended);
  if (everyMs === undefined || contended.holds.length === 0) return { leaseMs, longestWaitMs: MAX_SIMULATED_WAIT_MS };
  const longestWaitMs = Math.round(Math.min(MAX_SIMULATED_WAIT_MS, MOST_TRIES * everyMs));
  const hasFixedLease = capabilities.choosesTtl && !capabilities.keepsTtl && renewal !== "auto";
  const mostMs = hasFixedLease ? Math.min(longestWaitMs, Math.round(0.95 * leaseMs)) : longestWaitMs;
  for (let holdMs = FIRST_HOLD_MS; ; holdMs *= 10) {
    const wait = await measureWait(Math.min(holdMs, mostMs), play);
    if (wait?.hasGivenUp !== false || holdMs >= mostMs) return { leaseMs, longestWaitMs, wait, tryIntervalMs: everyMs };
  }
}

async function measureWait(holdMs: number, play: SchedulePlayer): Promise<LockTimings["wait"]> {
  const { round } = (await play(waiterSchedule(holdMs)))!;
  const waiter = [...round.index.executions.values()].find(({ job }) => job === "j2");
  const acquire = waiter?.acquires[0];
  if (!waiter || !acquire?.invoke || !acquire.end) return undefined;
  const lastTry = round
    .commandsOn(waiter.key ?? "", { startNs: acquire.invoke.atNs, endNs: acquire.end.atNs })
    .findLast(({ detail }) => detail.worker === waiter.worker);
  const forMs = Math.ceil((acquire.end.atNs - acquire.invoke.atNs) / 1e6);
  return {
    lastTryAfterMs: Math.floor(((lastTry ?? acquire.end).atNs - acquire.invoke.atNs) / 1e6),
    forMs,
    // An acquire that succeeds while the holder still works has given up too, and runs the job without the lock.
    hasGivenUp: isUnsuccessfulAcquire(acquire) || COMPETING_ACQUIRE_AT_MS + forMs < holdMs - AT_ONCE_MS,
  };
}

/** The mean time between the commands of the longest acquire. Undefined: none waited. */
function measureTryIntervalMs(round: LockRound): number | undefined {
  const calls = acquiresDuring(round.index)({ startNs: 0, endNs: Number.POSITIVE_INFINITY });
  const [longest] = calls
    .filter(({ execution }) => execution.acquires[0]?.end)
    .sort((a, b) => b.endNs - b.startNs - (a.endNs - a.startNs));
  const waitedMs = longest ? (longest.endNs - longest.startNs) / 1e6 : 0;
  if (!longest || waitedMs <= AT_ONCE_MS) return undefined;
  const tries = round
    .commandsOn(longest.name, longest)
    .filter((event) => isDirectClientCommand(event) && event.detail.worker === longest.execution.worker);
  return waitedMs / Math.max(1, tries.length);
}

/**
 * A schedule in which one worker holds the lock within its lease, and another requests it once. The refused job is
 * redelivered only at the end.
 */
export function waiterSchedule(holdMs: number, lateAtMs?: number): Schedule {
  const roundMs = (lateAtMs === undefined ? holdMs : lateAtMs + holdMs) + TTL_MS;
  const late = lateAtMs === undefined ? [] : [jobAt(lateAtMs, 100)];
  const jobs = [jobAt(0, holdMs), jobAt(COMPETING_ACQUIRE_AT_MS, 100), ...late];
  // The number of workers is constant, so that a waiter with random backoff draws the same delays in each of these
  // schedules.
  return { workers: 3, ttlMs: roundMs, roundMs, visibilityMs: roundMs, jobs, faults: [], seed: 0 };
}

/**
 * A Redis outage that exhausts the client's retries, so that the lock sees a connection error. One job runs beforehand
 * to identify the lock's key.
 */
const LONG_OUTAGE: Schedule = {
  workers: 1,
  jobs: [jobAt(0, 50), jobAt(500, 50, "k2")],
  faults: [{ name: "redis-kill", forMs: LONGEST_OUTAGE_MS, when: faultStartAt(300) }],
  visibilityMs: LONGEST_OUTAGE_MS,
  judgesOnlyGrants: true,
  seed: 0,
};

/**
 * Generates schedules that are long enough to reach the lock's own TTL and timeouts.
 * @param holder the worker that gets the first job of the base schedule `usual`
 */
export function* schedulesForLockTimings(times: LockTimings, holder: number, usual: Schedule): Generator<Schedule> {
  const { leaseMs, longestWaitMs, wait } = times;
  yield LONG_OUTAGE;
  if (wait) {
    // Kill a worker while it waits for the lock, to test whether its stale entry in a wait queue blocks others.
    const death: Fault = {
      name: "worker-kill",
      worker: (holder % usual.workers) + 1,
      when: faultStartAt(COMPETING_ACQUIRE_AT_MS + AT_ONCE_MS),
    };
    yield { ...usual, jobs: [jobAt(0, 300), jobAt(COMPETING_ACQUIRE_AT_MS, 100)], faults: [death] };
  }
  if (wait?.hasGivenUp) {
    // The key is freed after the waiter has given up. A third job arrives once a stray retry has had time to take the
    // key.
    const holdMs = COMPETING_ACQUIRE_AT_MS + Math.ceil(1.1 * wait.forMs) + TTL_MS;
    for (const afterMs of [300, holdMs]) yield waiterSchedule(holdMs, holdMs + afterMs);
  }
  if (leaseMs <= JUST_OVER_TTL_MS) return;
  if (leaseMs <= longestWaitMs) {
    // The holder dies, and the others must get the key when its lease ends.
    const faults: Schedule["faults"] = [{ name: "worker-kill", worker: holder, when: faultStartAt(50) }];
    const visibilityMs = Math.max(TTL_MS, Math.ceil(leaseMs / 10));
    yield { ...usual, jobs: [jobAt(0, 300)], faults, visibilityMs, roundMs: leaseMs + 2 * visibilityMs + 2 * ROUND_MS };
    // The holder is paused until a rival has the key. One of the two later jobs goes to another worker.
    const rivals = [1, 2].map((nth) => jobAt(leaseMs + nth * COMPETING_ACQUIRE_AT_MS, TTL_MS));
    const pause: Fault = { name: "worker-stop", worker: holder, forMs: leaseMs + TTL_MS / 2, when: faultStartAt(50) };
    const roundMs = leaseMs + ROUND_MS;
    yield { ...usual, jobs: [jobAt(0, 300), ...rivals], faults: [pause], visibilityMs: roundMs, roundMs };
  }
  if (leaseMs <= LONGEST_RENEWED_MS && usual.renewEveryMs === undefined) {
    // Run a job for about twice the lock's own TTL, because a shorter job would not exercise renewal.
    const forMs = Math.ceil(2.1 * leaseMs);
    const long = { ...usual, workers: 1, jobs: [jobAt(0, forMs)], visibilityMs: forMs + ROUND_MS, roundMs: forMs };
    yield long;
    // Fail the second renewal with an error reply. The first must succeed, so that the checks can see that the lock
    // renews itself.
    const command = nthCommand(2, "EVAL|PEXPIRE|EXPIRE|SET", COMPETING_ACQUIRE_AT_MS);
    yield { ...long, faults: [{ name: "error-reply", worker: 1, forMs: 2 * leaseMs, command }] };
  }
}

/** Describes the leases and waits that were too long to simulate, so that the report can list them as not tested. */
export function listUntestedWaits({ leaseMs, longestWaitMs, wait }: LockTimings): string[] {
  return [
    ...(leaseMs > longestWaitMs
      ? [`what happens when a crashed holder's ${formatMilliseconds(leaseMs)} lease expires`]
      : []),
    ...(wait?.hasGivenUp === false && wait.forMs > AT_ONCE_MS
      ? [`waits of more than ${formatMilliseconds(wait.forMs)}`]
      : []),
  ];
}
