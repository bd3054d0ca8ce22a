// A leftover is harmless only if the lock still works afterwards. These schedules try that, and the usual checks judge them.
import type { LockCapabilities } from "../../contracts/lock-adapter.ts";
import type { Aftereffect } from "./leftovers.ts";
import type { OwnTimes } from "./own-times.ts";
import { jobAt, LONG_JOB, ROUND_MS, type Schedule, TTL_MS } from "./schedule.ts";

/** A search follows so many different aftereffects. */
const MAX_FOLLOWED = 24;
const GAP_MS = 100;

/** Compares the aftereffects of each schedule with those of a run without faults, and continues the first schedule with each difference. */
export class ReusePlanner {
  private known: Set<string> | undefined;
  private differences = 0;
  private readonly holdMs: number;
  private readonly ownTimes: OwnTimes | undefined;

  constructor({ renewal }: LockCapabilities, ownTimes: OwnTimes | undefined) {
    // Only a job that outlasts the lease shows whether the renewals still work.
    this.holdMs = renewal === "auto" ? LONG_JOB.jobs[0]!.forMs : GAP_MS;
    this.ownTimes = ownTimes;
  }

  /** The first schedule is the baseline, so it must have no faults. */
  follow(schedule: Schedule, aftereffects: readonly Aftereffect[]): Schedule[] {
    this.known ??= new Set(aftereffects.map(({ name }) => name));
    const { known } = this;
    const news = aftereffects.filter(({ name }) => !known.has(name));
    for (const { name } of news) known.add(name);
    return news.length > 0 && ++this.differences <= MAX_FOLLOWED ? [this.withReuse(schedule, news)] : [];
  }

  /** As an entry of `leftOut`. */
  listUnfollowed(): string[] {
    return this.differences > MAX_FOLLOWED
      ? [`using the lock again after more than ${MAX_FOLLOWED} kinds of leftover`]
      : [];
  }

  /** After the faults, each worker acquires, holds and releases the lock. The queue gives a job to the worker that has been idle longest. */
  private withReuse(schedule: Schedule, news: readonly Aftereffect[]): Schedule {
    const past = schedule.jobs.filter((job, index) => index === 0 || news.some(({ atMs }) => job.atMs <= atMs));
    const startMs =
      Math.max(...news.map(({ quietAtMs }) => quietAtMs), ...past.map(({ atMs, forMs }) => atMs + forMs)) + GAP_MS;
    const stepMs = this.holdMs + GAP_MS;
    const reuses = Array.from({ length: schedule.workers }, (_, index) =>
      jobAt(startMs + index * stepMs, this.holdMs, past[0]!.key),
    );
    // A wait is too long only after the previous holder's lease, and then one more.
    const { leaseMs = TTL_MS, longestWaitMs = 0 } = this.ownTimes ?? {};
    const waitMs = news.some(({ outlastsLease }) => outlastsLease) && leaseMs <= longestWaitMs ? 2 * leaseMs : 0;
    const roundMs = Math.ceil(Math.max(schedule.roundMs ?? ROUND_MS, startMs + reuses.length * stepMs + waitMs));
    return { ...schedule, jobs: [...past, ...reuses], roundMs };
  }
}
