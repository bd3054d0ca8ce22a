// Tests a cron job whose scheduled runs (ticks) are too far apart to wait for. Before each, it stops the workers,
// advances a fake clock, and restarts them.

import { hasRunnableThread } from "../../core/process-state.ts";
import { measureSlowdown, waitUntil } from "../../service/clock.ts";
import type { MovedClock } from "../../service/moved-clock.ts";
import { type AppPlan, findTimetable } from "../../service/plan.ts";
import { type EffectEvent, listEffects } from "../../service/record/events.ts";
import type { Recorder } from "../../service/record/recorder.ts";
import { type Tick, Ticker } from "../../service/ticker.ts";
import { findNextTick } from "../../service/timetable.ts";
import type { Workers } from "../../service/workers.ts";
import { listLockHolds } from "../infer/locks.ts";
import type { CronJobProfile } from "../infer/tick-profile.ts";
import { kindOf, type Request } from "../record/redis-commands.ts";
import { isStatement } from "../record/statements.ts";
import { holdsJobLock, MISSING_JOB_WAIT_MS } from "../trial/progress.ts";
import { msToNs, nsToMs, type TrialTestbed } from "../trial/trial-testbed.ts";
import { listWorkerPids } from "./machine.ts";

const MIN_STARTUP_MS = 3_000;
const MAX_STARTUP_MS = 48_000;
const STARTUP_BACKOFF_FACTOR = 4;
/** Workers must be ready this long before the cron job is due. Faults are injected from that moment on. */
const READY_BEFORE_CRON_DUE_MS = 700;
/** A cron job may run this much before its scheduled time and still count, to allow for timers that fire early. */
const EARLY_TIMER_SLACK_MS = 50;
/** After a cron job has run, how long to wait for another worker to run it again, in addition to the job's duration. */
const WAIT_FOR_DUPLICATE_RUN_MS = 1_500;
/** How long to wait for a worker to release its lock after the cron job's side effect. */
const LOCK_RELEASE_TIMEOUT_MS = 50_000;
/** Workers are idle if none of their threads was runnable in this many consecutive polls. */
const REQUIRED_IDLE_POLLS = 3;

interface CronTestbed extends TrialTestbed {
  recorder: Recorder;
  workers: Pick<Workers, "pidOf">;
  observation: { onRequest(listener: (request: Request) => void): unknown };
}

export interface CronRunResult {
  tick: Tick;
  effects: EffectEvent[];
  /** The database commands that the workers have sent since the previous cron run finished. */
  requests: Request[];
}

/**
 * Advances the fake clock to shortly before the cron job is due, and returns the ms that remain. Call this before the
 * workers start.
 */
export function moveToFirstTick(plan: AppPlan, clock: MovedClock, tickProfile: CronJobProfile | undefined): number {
  const leadMs = tickProfile?.leadMs ?? plan.startWithinMs ?? MIN_STARTUP_MS * measureSlowdown();
  const tickMs = findNextTick(findTimetable(plan)!, Math.max(clock.nowMs(), tickProfile?.endMs ?? 0) + leadMs);
  clock.advance(tickMs - leadMs - clock.nowMs());
  return leadMs;
}

/**
 * Drives a cron job through its scheduled runs (ticks) on a fake clock. For each, call `approach`, inject any faults,
 * and call `finish`.
 */
export class TickRunner {
  readonly ticker: Ticker;
  /**
   * The cron job's timing, as measured without faults. The time allowed for worker start-up grows if the machine slows
   * down.
   */
  readonly tickProfile: CronJobProfile;
  private readonly testbed: CronTestbed;
  private readonly clock: MovedClock;
  private readonly requests: Request[] = [];
  private startedNs: number;

  constructor(
    testbed: CronTestbed,
    clock: MovedClock,
    known: Partial<CronJobProfile> & Pick<CronJobProfile, "leadMs">,
  ) {
    this.testbed = testbed;
    this.clock = clock;
    this.tickProfile = { runMs: 0, claims: [], endMs: 0, ...known };
    this.startedNs = testbed.recorder.now();
    // Skip the cron runs that are due while the workers are still starting, because missing those is not a failure.
    const moved = { nowMs: clock.nowMs(), earlyMs: EARLY_TIMER_SLACK_MS, skipsMs: known.leadMs - MIN_STARTUP_MS };
    this.ticker = new Ticker(findTimetable(testbed.plan)!, testbed.recorder, moved);
    testbed.observation.onRequest((request) => {
      // Ignore uncommitted statements, because a claim inside a transaction takes effect only at its COMMIT.
      if (!isStatement(request) || request.isCommitted) this.requests.push(request);
    });
  }

  /**
   * Waits until just before the cron job is next due. If the workers did not start in time for that run, moves on to a
   * later one.
   */
  async approach(): Promise<Tick> {
    const { testbed, ticker, tickProfile } = this;
    for (;;) {
      await this.skipWait();
      const tick = ticker.next;
      testbed.show("waiting for the tick");
      const readyByNs = tick.dueNs - msToNs(READY_BEFORE_CRON_DUE_MS);
      const becameIdle = await this.waitUntilIdle(readyByNs);
      const hasHadLead = nsToMs(tick.dueNs - this.startedNs) > tickProfile.leadMs - MIN_STARTUP_MS;
      await testbed.clock.sleep(Math.max(0, nsToMs(readyByNs - testbed.recorder.now())));
      // Test this cron run if the workers finished starting (became idle) in time, or already had the maximum start-up
      // time, since some programs are never idle.
      if (hasHadLead && (becameIdle || !this.lengthenLead())) return tick;
      await this.waitUntilIdle(Math.min(readyByNs + msToNs(tickProfile.leadMs), this.findLastNs(tick)));
      await this.finish(tick, 0);
      this.close(tick, false);
    }
  }

  /** Waits for a scheduled cron run to produce its side effect, for any duplicates, and for the job to finish. */
  async finish(tick: Tick, maxWaitMs = this.maxWaitMs): Promise<CronRunResult> {
    const { testbed, ticker, tickProfile } = this;
    const { clock, recorder, activity } = testbed;
    await waitUntil(clock, () => ticker.next.wallMs > tick.wallMs);
    const lastNs = this.findLastNs(tick);
    const wait = (holds: () => boolean, limitMs: number) =>
      waitUntil(clock, holds, Math.min(limitMs, nsToMs(lastNs - recorder.now())));
    testbed.show("waiting for the cron job to take effect");
    await wait(() => activity.workedNs() >= tick.opensNs, maxWaitMs);
    await wait(() => false, (WAIT_FOR_DUPLICATE_RUN_MS + tickProfile.runMs) * clock.slowdown());
    await this.waitUntilIdle(Math.min(lastNs, recorder.now() + msToNs(this.maxWaitMs)));
    await wait(() => !this.hasOpenLock(tick), LOCK_RELEASE_TIMEOUT_MS);
    await testbed.catchUp();
    const effects = listEffects(recorder.events).filter(({ atNs }) => atNs >= tick.opensNs && atNs <= lastNs);
    return { tick, effects, requests: this.requests.splice(0) };
  }

  /**
   * Lets the cron job run once without faults. If no worker reacts, they may have started too late, so it tries a later
   * run with more start-up time.
   */
  async play(): Promise<CronRunResult> {
    for (;;) {
      const played = await this.finish(await this.approach());
      const counts = played.effects.length > 0 || this.wasAwake(played) || !this.lengthenLead();
      this.close(played.tick, counts);
      if (counts) return played;
    }
  }

  /** Records that a scheduled cron run is over. If `counts` is false, the run is excluded from the verdict. */
  close({ dueNs }: Tick, counts: boolean): void {
    this.testbed.recorder.mark("tick-over", { dueNs, counts });
  }

  /**
   * Starts the workers earlier before future cron runs. Returns false if they already get the maximum start-up time.
   */
  lengthenLead(): boolean {
    if (this.tickProfile.leadMs >= MAX_STARTUP_MS) return false;
    this.tickProfile.leadMs = Math.min(STARTUP_BACKOFF_FACTOR * this.tickProfile.leadMs, MAX_STARTUP_MS);
    return true;
  }

  private get maxWaitMs(): number {
    return (MISSING_JOB_WAIT_MS + 2 * this.tickProfile.runMs) * this.testbed.clock.slowdown();
  }

  /** The deadline for waiting on one cron run, which leaves enough time to prepare for the next scheduled run. */
  private findLastNs({ wallMs, dueNs }: Tick): number {
    const gapMs = findNextTick(this.ticker.timetable, wallMs) - wallMs;
    return dueNs + msToNs(gapMs - Math.min(2 * READY_BEFORE_CRON_DUE_MS, gapMs / 2));
  }

  private async skipWait(): Promise<void> {
    const { testbed, ticker, clock, tickProfile } = this;
    const spareMs = () => ticker.next.wallMs - tickProfile.leadMs - clock.nowMs();
    if (spareMs() < MISSING_JOB_WAIT_MS) return;
    testbed.show("advancing the clocks to the next cron tick");
    const before = ticker.next;
    await testbed.restartWorkers(async () => {
      await testbed.catchUp();
      // Exclude from the verdict any cron run that became due while Holdfast was shutting the workers down.
      for (const { tick } of testbed.ledger())
        if (tick && tick.dueNs >= before.dueNs) this.close({ ...before, dueNs: tick.dueNs }, false);
      ticker.skip(clock.advance(spareMs()));
    });
    this.startedNs = testbed.recorder.now();
  }

  /**
   * Waits until no worker thread is running or waiting for a CPU. Resolves with false if that does not happen by
   * `endNs`.
   */
  private waitUntilIdle(endNs: number): Promise<boolean> {
    const { clock, recorder } = this.testbed;
    let idlePolls = 0;
    const isIdle = () => {
      idlePolls = listWorkerPids(this.testbed).some(hasRunnableThread) ? 0 : idlePolls + 1;
      return idlePolls >= REQUIRED_IDLE_POLLS;
    };
    return waitUntil(clock, isIdle, nsToMs(endNs - recorder.now()));
  }

  /** Whether any worker tried to claim this scheduled cron run, which proves that its scheduler had started. */
  private wasAwake({ tick, requests }: CronRunResult): boolean {
    const isTry = (request: Request) => this.tickProfile.claims.some(({ kind }) => kind === kindOf(request));
    return requests.some((request) => request.atNs >= tick.opensNs && isTry(request));
  }

  /**
   * Whether restarting the workers now would leave a lock that blocks the next cron run. A key with a multi-digit
   * number is assumed to be for one run only.
   */
  private hasOpenLock({ opensNs }: Tick): boolean {
    const { testbed, ticker } = this;
    const open = listLockHolds(testbed.recorder.events).filter(
      (hold) => hold.grant.atNs >= opensNs && !hold.release && testbed.isRunning(hold),
    );
    return open.some(
      ({ key, leaseEndNs }) => holdsJobLock(testbed) || (leaseEndNs > ticker.next.dueNs && !/\d\d/.test(key)),
    );
  }
}
