// Leftover state is harmless only if the lock still works afterwards, so these schedules use the lock again.
import type { LockCapabilities } from "../../contracts/lock-adapter.ts";
import { type LingeringLockState, RELEASE_THREW } from "./leftovers.ts";
import type { LockTimings } from "./own-times.ts";
import { jobAt, LONG_JOB_SCHEDULE, ROUND_MS, type Schedule, TTL_MS } from "./schedule.ts";

/** The most kinds of leftover state for which a search adds a schedule. */
const MAX_FOLLOWED = 24;
const GAP_MS = 100;

/**
 * Finds leftover state that a fault-free run does not produce. The first schedule that leaves each kind is extended to
 * use the lock again.
 */
export class LeftoverStateTestPlanner {
  private known: Set<string> | undefined;
  private differences = 0;
  private readonly holdMs: number;
  private readonly ownTimes: LockTimings | undefined;

  constructor({ renewal }: LockCapabilities, ownTimes: LockTimings | undefined) {
    // Only a job that outlasts the lease shows whether the renewals still work.
    this.holdMs = renewal === "auto" ? LONG_JOB_SCHEDULE.jobs[0]!.forMs : GAP_MS;
    this.ownTimes = ownTimes;
  }

  /**
   * Returns schedules that use the lock again, if this one left a new kind of state behind. The first call defines what
   * is normal, so its schedule must have no faults.
   */
  follow(schedule: Schedule, aftereffects: readonly LingeringLockState[]): Schedule[] {
    this.known ??= new Set(aftereffects.map(({ name }) => name));
    const { known } = this;
    const news = aftereffects.filter(({ name }) => !known.has(name));
    for (const { name } of news) known.add(name);
    if (news.length === 0 || ++this.differences > MAX_FOLLOWED) return [];
    const alone = news.some(({ name }) => name === RELEASE_THREW) && schedule.faults.length === 1;
    return [this.withReuse(schedule, news), ...(alone ? [this.withReuseAlone(schedule, news)] : [])];
  }

  /**
   * Says, for the report's list of untested cases, if the lock left more kinds of state behind than the search could
   * follow up.
   */
  listUnfollowed(): string[] {
    return this.differences > MAX_FOLLOWED
      ? [`using the lock again after more than ${MAX_FOLLOWED} kinds of leftover`]
      : [];
  }

  /**
   * One worker is hit by the fault, and uses the lock again once its key has expired. If its process still believes
   * that it holds the lock, other workers would hide that by taking its jobs.
   */
  private withReuseAlone(schedule: Schedule, news: readonly LingeringLockState[]): Schedule {
    const { leaseMs = TTL_MS, longestWaitMs = TTL_MS } = this.ownTimes ?? {};
    const waitMs = leaseMs <= longestWaitMs ? leaseMs : 0;
    const faults = schedule.faults.map((fault) =>
      "worker" in fault && fault.worker ? { ...fault, worker: 1 } : fault,
    );
    return this.withReuse(
      { ...schedule, workers: 1, jobs: schedule.jobs.slice(0, 1), faults },
      news.map((state) => ({ ...state, quietAtMs: state.quietAtMs + waitMs })),
    );
  }

  /**
   * After the faults, each worker acquires, holds and releases the lock. The queue gives a job to the worker that has
   * been idle longest.
   */
  private withReuse(schedule: Schedule, news: readonly LingeringLockState[]): Schedule {
    const past = schedule.jobs.filter((job, index) => index === 0 || news.some(({ atMs }) => job.atMs <= atMs));
    const startMs =
      Math.max(...news.map(({ quietAtMs }) => quietAtMs), ...past.map(({ atMs, forMs }) => atMs + forMs)) + GAP_MS;
    const stepMs = this.holdMs + GAP_MS;
    const reuses = Array.from({ length: schedule.workers }, (_, index) =>
      jobAt(startMs + index * stepMs, this.holdMs, past[0]!.key),
    );
    // If a leftover key outlasts its TTL, extend the schedule by two TTLs, because the checks report a blocked acquire
    // only one TTL after the previous lease has ended.
    const { leaseMs = TTL_MS, longestWaitMs = 0 } = this.ownTimes ?? {};
    const waitMs = news.some(({ outlastsLease }) => outlastsLease) && leaseMs <= longestWaitMs ? 2 * leaseMs : 0;
    const roundMs = Math.ceil(Math.max(schedule.roundMs ?? ROUND_MS, startMs + reuses.length * stepMs + waitMs));
    return { ...schedule, jobs: [...past, ...reuses], roundMs };
  }
}
