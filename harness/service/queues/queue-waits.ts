// Cuts short the times in which a known queue only waits: for its next poll, or for the end of a job's delay.
import type { Databases } from "../data/data.ts";
import type { QueueTimer } from "../host/preload/settings.ts";
import type { TrafficProxy } from "../host/traffic.ts";
import type { KnownJob, QueueData } from "./known-job.ts";
import { isBrieflyDelayed, isOpen, isRetryDue, listKnownJobs, readQueueData } from "./known-jobs.ts";
import { findLibrary } from "./queues.ts";

/** A worker that is asked to poll more often would never be idle. */
const MIN_POLL_GAP_MS = 100;
/** A shorter delay is waited out. */
const MIN_SKIP_MS = 100;
/** The delays that one run skips are far shorter than this, so a later expiry or job is not affected. */
const HORIZON_MS = 60_000;
/** A date with a time, or the seconds or milliseconds since 1970. */
const TIMESTAMP = /\d{4}-\d\d-\d\d[T ]\d\d:|(?<!\d)[12]\d{9}(\d{3})?(?!\d)/;

/**
 * Whether the program has stored something by which an early job could differ from a punctual one: a short TTL, or a
 * time.
 */
export function dependsOnTime({ keys, tables }: QueueData): boolean {
  const library = findLibrary([...[...keys.values()].map(({ key }) => String(key)), ...Object.keys(tables)]);
  const isOwn = (name: unknown) => !library?.owns(String(name));
  const rows = Object.entries(tables).flatMap(([table, { source, rows }]) =>
    rows.filter((row) => isOwn(source === "rows" ? table : row.key)),
  );
  const expiresSoon = [...keys.values()].some(({ key, ttlMs }) => isOwn(key) && ttlMs >= 0 && ttlMs < HORIZON_MS);
  return expiresSoon || TIMESTAMP.test(JSON.stringify(rows));
}

export class QueueWaits {
  private readonly data: Databases;
  private readonly traffic: TrafficProxy;
  /** Fires these timers in the workers of a known queue. */
  readonly fireTimers: (kind: QueueTimer) => void;
  private polledAtMs = 0;

  constructor(data: Databases, traffic: TrafficProxy, fireTimers: (kind: QueueTimer) => void) {
    this.data = data;
    this.traffic = traffic;
    this.fireTimers = fireTimers;
  }

  /** Ends the sleep of the workers that poll a known queue. */
  pollNow(): void {
    if (performance.now() < this.polledAtMs + MIN_POLL_GAP_MS) return;
    this.polledAtMs = performance.now();
    this.fireTimers("poll");
  }

  /** Makes the workers poll if a job is ready. */
  offerReadyJobs(now: QueueData): void {
    if (listKnownJobs(now).some(({ state }) => state === "ready")) this.pollNow();
  }

  /**
   * Makes the next delayed job due, if nothing else can happen before it. The other delayed jobs keep their distance
   * from it.
   * @param skipsBackoff whether a failed job's backoff may be skipped, and not only the delay of a follow-up job
   * @returns the time that was skipped
   */
  async skipDelay(now: QueueData, skipsBackoff = false): Promise<number> {
    const { data, traffic } = this;
    const jobs = listKnownJobs(now);
    const delayed = jobs.filter(({ state, dueAtMs }) => state === "delayed" && dueAtMs < now.timeMs + HORIZON_MS);
    const skipMs = Math.min(...delayed.map(({ dueAtMs }) => dueAtMs)) - now.timeMs;
    const isAwaited = (job: KnownJob) =>
      isBrieflyDelayed(job, now.timeMs) || (skipsBackoff && isRetryDue(job, now.timeMs));
    const isBusy = traffic.hasPausedCommand || jobs.some(({ state }) => state === "running" || state === "ready");
    if (delayed.length === 0 || skipMs < MIN_SKIP_MS || isBusy || !delayed.every(isAwaited) || dependsOnTime(now))
      return 0;
    for (const job of delayed) await job.setDueAt(data, job.dueAtMs - skipMs);
    await this.lookForDueJobs();
    return skipMs;
  }

  /**
   * Makes the delayed jobs that are due before `untilMs` run now, if the workers are idle and an early run cannot
   * differ.
   */
  async skipBackoff(untilMs: number): Promise<void> {
    const now = await readQueueData(this.data, new Map());
    const open = listKnownJobs(now).filter(isOpen);
    const due = open.filter(({ state, dueAtMs }) => state === "delayed" && dueAtMs < untilMs);
    if (due.length === 0 || open.some(({ state }) => state !== "delayed") || dependsOnTime(now)) return;
    const skipMs = Math.min(...due.map(({ dueAtMs }) => dueAtMs)) - now.timeMs;
    for (const job of skipMs > MIN_SKIP_MS ? due : []) await job.setDueAt(this.data, job.dueAtMs - skipMs);
    await this.lookForDueJobs();
  }

  /** Makes the workers notice that a delayed job has an earlier time. */
  async lookForDueJobs(): Promise<void> {
    // BullMQ looks for due jobs when its blocking read times out.
    if (!this.traffic.mayBlockForever) await this.data.unblockClients();
    this.pollNow();
  }
}
