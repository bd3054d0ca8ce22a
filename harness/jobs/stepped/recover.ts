// Restores the data that a crash would leave, and starts new workers with the clock further and further ahead, until
// the job finishes or is clearly lost.

import type { TimelineEntry } from "../../results/simulation-schema.ts";
import {
  JUMPS_MS,
  MAX_REAL_WAIT_MS,
  planRecovery,
  RETRY_JUMP_MS,
  type RecoveryPeriod,
  SWEEPER_WAIT_MS,
} from "../../service/clock-jumps.ts";
import type { CheckFailure } from "../../service/host/user-checks.ts";
import { type AppPlan, CRASH_IDS, explainEqualJobs } from "../../service/plan.ts";
import { lacksStalledCheck } from "../../service/queues/bull-keys.ts";
import { listKnownJobs } from "../../service/queues/known-jobs.ts";
import type { CrashTestbed } from "./crash-testbed.ts";
import { FAST_WAIT_MS, FastClock, FULL_FAST_WAIT_MS } from "./fast-clock.ts";
import { hasOpenJob, isCompleted, isRetrying, usesKnownQueue } from "./job-state.ts";
import { type Aftermath, hasResent, type RecoveryChecker } from "./judge.ts";
import type { CrashState, JobRecording } from "./record.ts";
import { DEQUEUE_TIMEOUT_MS, runWorkers, type TimedJob } from "./run-workers.ts";
import type { Snapshot } from "./snapshot.ts";
import { addJob } from "./source/producer.ts";
import { listWriteKinds } from "./stepper.ts";
import { hasOwnData, isHeldByRedeliveringLibrary, listCrashLeftovers, listJobLocations } from "./stored-job.ts";

export interface PlayedPeriod extends RecoveryPeriod {
  isFast?: boolean;
}

export interface Recovery extends Aftermath {
  /** When the workers ran before each snapshot, so that a control run can do the same. */
  periods: PlayedPeriod[];
  /** What the new workers did, in ms since the crash. */
  timeline: TimelineEntry[];
  /** How long new workers ran in the wait for a sweeper, by their own clock. */
  waitedMs?: number;
  /** True if the job did not return during the full wait on the fast clock. */
  hasHadFullWait?: boolean;
  /**
   * True if the job did not return within the real wait, although the fast clock or its queue library suggests that it
   * will.
   */
  isUnconfirmed?: boolean;
  /** True if the job stayed in Bull's queue, and no process ever checked that queue for stalled jobs. */
  lacksStalledCheck?: boolean;
  /** An upper bound on the time from the crash until a new worker finished the job. Absent if none did. */
  backAfterMs?: number | undefined;
  /** Whether the job was still unfinished at the deadline of `--recover-within`. */
  isLate?: boolean;
  /** True if the crash blocked the queue, so that even a newly added job was never executed. */
  blocksQueue?: boolean;
  /** How the `--check` command failed after the recovery. */
  checkFailure?: CheckFailure | undefined;
}

interface RecoveryOptions {
  /** A failed attempt, which this one confirms with more clock jumps and longer waits. */
  earlier?: Recovery | undefined;
  /**
   * An attempt in which a sweeper picked the job up on the fast clock. This one waits for that sweeper in real time.
   */
  fastAttempt?: Recovery;
  /** The step that removes the job from its queue, if it is known. */
  acknowledgement?: CrashState | undefined;
  /** If given, only the job's fate is of interest. The recovery stops once this is true, and runs no further check. */
  isDecided?(now: Snapshot): boolean;
  /** Called before a wait for a periodic task that may requeue the job. */
  onSweeperWait(activity: string): void;
  /** Called if the job is still missing after all clock jumps, before the long wait that decides whether it is lost. */
  onSuspectedLoss(): void;
}

/**
 * The wait is repeated while a library that redelivers jobs still holds the job. It may sweep at random, as Dramatiq
 * does once in 1,000 commands.
 */
const MAX_FAST_WAITS = 5;
/**
 * Additional points in time to which the clock is advanced when a failure is confirmed, in case one large jump skipped
 * the moment of redelivery.
 */
const EXTRA_CLOCK_JUMPS_MS = [15_000, 45_000, 360_000, 28_800_000];
/** Clocks jump by whole seconds, so a dead worker's claim gets this much longer to expire. */
const CLAIM_EXPIRY_MARGIN_MS = 1_000;
/** The time that new workers get to repeat a call before its provider forgets the key. */
const KEY_WINDOW_MARGIN_MS = 30_000;
/** How long new workers may spend on a job's retries between two clock jumps. */
const MAX_RETRY_WAIT_MS = 20_000;

/** How long after a crash a known queue takes back the dead worker's jobs. Undefined if it lists none as running. */
function findReturnMs(crash: Snapshot): number | undefined {
  const timesMs = listKnownJobs(crash).flatMap(({ returnsAfterMs }) => returnsAfterMs ?? []);
  return timesMs.length > 0 ? Math.ceil(Math.max(...timesMs)) + CLAIM_EXPIRY_MARGIN_MS : undefined;
}

/**
 * Whether a timer in a running worker may have to take the job back. A further jump before that would return the job
 * too late.
 */
const awaitsTimer = (now: Snapshot): boolean =>
  listKnownJobs(now).some(({ state, markStalled }) => state === "running" && !markStalled);

export class CrashRecovery {
  private readonly job: TimedJob;
  private readonly judge: RecoveryChecker;
  private readonly testbed: CrashTestbed;
  private readonly recording: JobRecording;
  private readonly plan: AppPlan;
  private readonly fastClock: FastClock;
  /**
   * The interval of the workers' slowest timer, which may be the one that requeues a dead worker's jobs. Undefined
   * until it has been measured.
   */
  private sweeperMs: number | undefined;
  /** Whether any wait on the fast clock has brought a job back. Undefined before the first wait. */
  private hasSweeper: boolean | undefined;

  constructor(job: TimedJob, judge: RecoveryChecker) {
    this.job = job;
    this.judge = judge;
    this.testbed = job.testbed;
    this.recording = job.recording;
    this.plan = job.testbed.deployment.options.plan;
    this.fastClock = new FastClock(job);
  }

  /** Whether the crashed job could still be redelivered, and so turn out to be finished or duplicated after all. */
  isPending(state: CrashState, aftermath: Aftermath): boolean {
    const now = aftermath.snapshots.at(-1) ?? state.snapshot;
    const { missing, reused } = this.judge.compare(state, aftermath);
    // No later delivery can undo the reuse of a key.
    if (reused.length > 0) return false;
    if (aftermath.snapshots.length === 0 || missing.length > 0) return listJobLocations(this.recording, now).length > 0;
    return (
      this.plan.guarantee !== "at-least-once" && listCrashLeftovers(this.recording, state.snapshot, now).length > 0
    );
  }

  /** Tests recovery from a crash at one point in the job. */
  async recover(state: CrashState, options: RecoveryOptions): Promise<Recovery> {
    const { testbed, plan, judge, job } = this;
    const { earlier, fastAttempt, onSweeperWait } = options;
    const crash = state.snapshot;
    const recovery: Recovery = { snapshots: [], periods: [], timeline: [], writeKinds: [] };
    const returnMs = findReturnMs(crash);
    const crashMs = testbed.fixedClockReason ? testbed.nowMs() : crash.timeMs;
    const elapsedMs = () => testbed.nowMs() - crashMs;
    const including = (now: Snapshot): Aftermath => ({
      snapshots: [...recovery.snapshots, now],
      writeKinds: [...recovery.writeKinds, ...listWriteKinds(testbed.deployment.traffic.log.commands)],
    });
    const restored = { ...crash, effects: testbed.hasEffectsInData ? crash.effects : [] };
    const wasComplete = judge.compare(state, { snapshots: [restored], writeKinds: [] }).missing.length === 0;
    const hasReturned = (now: Snapshot) => {
      const { missing, repeated, reused } = judge.compare(state, including(now));
      const isBack = reused.length > 0 || (missing.length === 0 && (!wasComplete || repeated.length > 0));
      if (isBack) recovery.backAfterMs ??= elapsedMs();
      return isBack;
    };
    const isResolved = (now: Snapshot) => (hasReturned(now) && wasComplete) || !this.isPending(state, including(now));
    // A job that had done all its work shows no sign of returning, except that its queue completes it.
    const isClosed = () =>
      wasComplete &&
      recovery.snapshots.slice(-1).some((now) => isCompleted(this.recording, now)) &&
      !this.isPending(state, recovery);
    const isDecidedEarly = () => recovery.snapshots.some((now) => options.isDecided?.(now));
    const isSettled = () =>
      isDecidedEarly() ||
      isClosed() ||
      (recovery.backAfterMs !== undefined && (wasComplete || !this.isPending(state, recovery)));
    const noteDeadline = () => {
      recovery.isLate = !wasComplete && recovery.backAfterMs === undefined;
    };
    const notePeriod = (period: PlayedPeriod, end: Snapshot) => {
      Object.assign(recovery, including(end));
      recovery.periods.push(period);
      recovery.timeline.push(
        ...testbed.timeline.read("worker-2", Math.max(0, elapsedMs() - testbed.deployment.traffic.nowMs())),
      );
      recovery.lacksStalledCheck = recovery.lacksStalledCheck !== false && this.lacksStalledCheck(end);
    };
    const play = async (period: RecoveryPeriod, stopsWaiting = hasReturned) => {
      await testbed.restartAt(crashMs + period.fromMs, {
        snapshot: recovery.snapshots.length === 0 ? crash : undefined,
        earlierCalls: state.effectsAfter,
        areStalled: period.fromMs === returnMs,
      });
      const until: Parameters<typeof runWorkers>[1] = {
        patience: earlier ? 2 : 1,
        mustWait: (now) =>
          (elapsedMs() < period.untilMs ||
            (isRetrying(now, testbed.isRunningJob(now)) && testbed.deployment.traffic.nowMs() < MAX_RETRY_WAIT_MS)) &&
          !stopsWaiting(now) &&
          !options.isDecided?.(now),
        isDone: (now) => hasReturned(now) && plan.guarantee === "at-least-once" && !judge.comparesWrites && !plan.check,
      };
      let run = await runWorkers(job, until);
      if (period.fromMs === returnMs && awaitsTimer(run.snapshot)) {
        testbed.deployment.waits.fireTimers("sweep");
        run = await runWorkers(job, until);
      }
      notePeriod({ ...period, untilMs: Math.min(period.untilMs, elapsedMs()) }, run.snapshot);
      if (period.untilMs === plan.recoverWithinMs) noteDeadline();
      return run;
    };

    const isOverdue = (before: Snapshot, now: Snapshot) =>
      !wasComplete &&
      !recovery.lacksStalledCheck &&
      !this.isPickedUp(state, before, now) &&
      isHeldByRedeliveringLibrary(this.recording, crash, now);
    /** Resolves with false if the fast clock proved nothing, so that the real wait is needed. */
    const waitOnFastClock = async () => {
      const [before, fromMs] = [recovery.snapshots.at(-1)!, elapsedMs()];
      // Once a full wait has found no sweeper, another step gets one only to confirm its failure.
      const isFull = !job.hasConfirmedLoss && (earlier ? !earlier.hasHadFullWait : this.hasSweeper !== false);
      const waitMs = Math.max(
        isFull ? FULL_FAST_WAIT_MS : FAST_WAIT_MS,
        (plan.recoverWithinMs ?? 0) * (earlier ? 2 : 1),
      );
      onSweeperWait("waiting on a fast clock for the job to be redelivered");
      let run = await this.fastClock.run(waitMs, isResolved);
      const waitedMs = Math.max(run.elapsedMs, earlier?.waitedMs ?? 0);
      for (let waits = 1; waits < MAX_FAST_WAITS && isOverdue(before, run.snapshot); waits++)
        run = await this.fastClock.run(FAST_WAIT_MS * (earlier ? 2 : 1), isResolved);
      const isPickedUp = this.isPickedUp(state, before, run.snapshot);
      this.hasSweeper ||= isPickedUp;
      if (isPickedUp) {
        notePeriod({ fromMs, untilMs: elapsedMs(), isFast: true }, run.snapshot);
        if (!isSettled()) await play({ fromMs: elapsedMs() + RETRY_JUMP_MS, untilMs: 0 });
        return true;
      }
      const isConclusive = run.hasRunTimers && (await this.fastClock.canDoJob());
      if (isConclusive) recovery.waitedMs = waitedMs;
      recovery.hasHadFullWait = isFull;
      // Discard whatever else happened on the fast clock.
      await testbed.restartAt(before.timeMs, {
        snapshot: before,
        keepsEffects: true,
        earlierCalls: state.effectsAfter,
      });
      await runWorkers(job);
      return isConclusive;
    };
    const waitInRealTime = async () => {
      const before = recovery.snapshots.at(-1) ?? restored;
      const waitMs = this.chooseSweeperWaitMs((earlier ?? fastAttempt) !== undefined);
      onSweeperWait(`waiting up to ${Math.round(waitMs / 1_000)} s for the job to be redelivered`);
      const run = await play({ fromMs: elapsedMs(), untilMs: elapsedMs() + waitMs }, isResolved);
      recovery.waitedMs = run.elapsedMs;
      // Without clock jumps, this wait is the deadline. The restart below may still bring the job back, but too late.
      if (testbed.fixedClockReason && plan.recoverWithinMs !== undefined) noteDeadline();
      this.noteSweeper(isResolved(run.snapshot) ? run.elapsedMs : 0);
      if (!isSettled()) await play({ fromMs: elapsedMs() + RETRY_JUMP_MS, untilMs: 0 });
      const end = recovery.snapshots.at(-1)!;
      recovery.isUnconfirmed = fastAttempt
        ? !this.isPickedUp(state, before, end)
        : plan.recoverWithinMs === undefined && isOverdue(before, end);
    };

    let hasWaited = false;
    const waitForSweeper = async () => {
      hasWaited = true;
      const isDecided = !testbed.fixedClockReason && !fastAttempt && (await waitOnFastClock());
      if (!isDecided) await waitInRealTime();
    };

    // Once its queue has ended an unfinished job, only a task of the program can repair it. The confirmation tries
    // every jump for that.
    const isGivenUp = (now: Snapshot) =>
      !earlier &&
      !wasComplete &&
      plan.recoverWithinMs === undefined &&
      usesKnownQueue(this.recording) &&
      !hasOpenJob(this.recording, now);

    const periods = this.planPeriods(state, earlier);
    for (const period of periods) {
      if (isSettled()) break;
      if (period !== periods.at(-1) && recovery.snapshots.slice(-1).some(isGivenUp)) continue;
      await play(period);
      if (period.fromMs === returnMs && !isSettled() && awaitsTimer(recovery.snapshots.at(-1)!)) await waitForSweeper();
    }
    // If only Bull knows of the job, then only its check for stalled jobs could return it.
    const isAbandoned = recovery.lacksStalledCheck && !hasOwnData(this.recording, recovery.snapshots.at(-1)!);
    if (
      !isSettled() &&
      !isAbandoned &&
      !hasWaited &&
      this.isPending(state, recovery) &&
      !this.hasLeftQueue(state, recovery, options)
    ) {
      if (!wasComplete && recovery.backAfterMs === undefined) options.onSuspectedLoss();
      await waitForSweeper();
    }
    if (options.isDecided) return recovery;
    if (!recovery.isUnconfirmed && !recovery.periods.some(({ isFast }) => isFast))
      recovery.checkFailure = await testbed.runCheck(state.effectsAfter);
    if (recovery.backAfterMs === undefined) recovery.blocksQueue = await this.blocksQueue(crash);
    return recovery;
  }

  private lacksStalledCheck({ keys }: Snapshot): boolean {
    return lacksStalledCheck(keys, [
      ...[...this.recording.empty.keys.values()].map(({ key }) => String(key)),
      ...this.testbed.deployment.traffic.log.commands.flatMap(({ words = [] }) => words),
    ]);
  }

  /** Whether the workers did some of the job's work between two snapshots, or touched what the crash had left. */
  private isPickedUp(state: CrashState, before: Snapshot, after: Snapshot): boolean {
    const measure = (now: Snapshot) => [
      -now.effects.length,
      listCrashLeftovers(this.recording, state.snapshot, now).length,
      this.judge.compare(state, { snapshots: [now], writeKinds: [] }).missing.length,
    ];
    const earlier = measure(before);
    return measure(after).some((count, index) => count < earlier[index]!);
  }

  /**
   * Whether the job was acknowledged, so that its queue cannot return it. A periodic task might still repair a
   * half-done job, so this shortcut is only for a first attempt whose failure would be confirmed.
   */
  private hasLeftQueue(state: CrashState, recovery: Recovery, options: RecoveryOptions): boolean {
    const { acknowledgement, earlier } = options;
    const { states } = this.recording;
    if (!acknowledgement || earlier || this.plan.guarantee === "at-most-once" || this.testbed.fixedClockReason)
      return false;
    if (states.indexOf(state) >= states.indexOf(acknowledgement)) return true;
    return !acknowledgement.isBackground && hasResent(recovery, acknowledgement);
  }

  private planPeriods(state: CrashState, earlier: Recovery | undefined): RecoveryPeriod[] {
    const { snapshot } = state;
    const { recording } = this;
    const { recoverWithinMs } = this.plan;
    // Without clock jumps, a stored job gets only the real wait, because a second restart could hide that running
    // workers never take it.
    if (this.testbed.fixedClockReason)
      return this.isPending(state, { snapshots: [], writeKinds: [] }) ? [] : planRecovery([0], [], 0);
    if (listJobLocations(recording, snapshot).length === 0) return planRecovery(JUMPS_MS.slice(-1), [], 0);
    const ttlsMs = [...snapshot.keys.values()].flatMap(({ key, ttlMs }) =>
      recording.library?.owns(String(key)) ? [] : ttlMs,
    );
    // A jump past the time at which a provider forgets a key must not delay a job that would have returned before it.
    const windowsMs = state.effectsAfter.flatMap(({ providerKey, atMs = 0 }) =>
      providerKey?.windowMs ? atMs + providerKey.windowMs - snapshot.timeMs - KEY_WINDOW_MARGIN_MS : [],
    );
    const leadMs = 2 * (this.job.jobMs + this.job.idleLimitMs) + (this.sweeperMs ?? 0);
    const hasData = hasOwnData(recording, snapshot);
    const returnMs = findReturnMs(snapshot);
    const immediateMs = (earlier || hasData) && returnMs === undefined ? [0] : [];
    // Before a known queue takes the job back, only the program's own data can give workers anything to do.
    const jumpsMs = [...JUMPS_MS, ...(earlier && returnMs === undefined ? EXTRA_CLOCK_JUMPS_MS : [])].filter(
      (ms) => hasData || ms > (returnMs ?? 0),
    );
    const periods = planRecovery(
      [...immediateMs, ...(returnMs === undefined ? [] : [returnMs]), ...jumpsMs],
      [...ttlsMs, ...windowsMs.filter((ms) => ms > (returnMs ?? 0))],
      leadMs,
    );
    if (recoverWithinMs === undefined) return periods;
    // Confirm a missed deadline by waiting in real time, because timers inside a worker ignore clock jumps.
    const fromMs = recoverWithinMs - (earlier?.isLate && earlier.backAfterMs !== undefined ? MAX_REAL_WAIT_MS : leadMs);
    return [
      ...periods.filter(({ untilMs }) => untilMs < fromMs),
      { fromMs, untilMs: recoverWithinMs },
      ...periods.filter(({ untilMs }) => untilMs > recoverWithinMs),
    ];
  }

  private chooseSweeperWaitMs(isConfirming: boolean): number {
    const waitMs = this.plan.recoverWithinMs ?? SWEEPER_WAIT_MS;
    if (this.testbed.fixedClockReason) return waitMs + this.job.jobMs;
    const sufficientMs = isConfirming ? waitMs : 2 * (this.sweeperMs ?? waitMs);
    return Math.min(waitMs, MAX_REAL_WAIT_MS, sufficientMs) + this.job.jobMs;
  }

  /**
   * Estimates the workers' slowest timer from when they last sent a new type of command, so that later crash tests need
   * not wait any longer for a redelivery.
   */
  private noteSweeper(resolvedAfterMs: number): void {
    const { commands } = this.testbed.deployment.traffic.log;
    const firstSentMs = new Map(commands.toReversed().map(({ kind, atMs = 0 }) => [kind, atMs]));
    this.sweeperMs = Math.max(this.sweeperMs ?? 0, resolvedAfterMs, ...firstSentMs.values());
  }

  /**
   * Adds a new job, and returns true if no worker does it. A crash can block the queue, for example by leaving a lock
   * without a TTL.
   */
  private async blocksQueue(crash: Snapshot): Promise<boolean> {
    const { testbed, recording } = this;
    const before = await testbed.takeSnapshot();
    const leftovers = listCrashLeftovers(recording, crash, before).filter((place) => !recording.library?.owns(place));
    // Without `{id}`, the new job would be the same one again, which the program may rightly skip as done or
    // dead-lettered.
    if (leftovers.length === 0 || explainEqualJobs(this.plan) || testbed.hasOnlyData) return false;
    if (await this.doesNewJob()) return false;
    // A control run: the new job may have no effect even without a crash, because it repeats the first job's data.
    await testbed.restartAt(before.timeMs, { snapshot: recording.finished });
    return await this.doesNewJob();
  }

  private async doesNewJob(): Promise<boolean> {
    const { testbed } = this;
    const before = await testbed.takeSnapshot();
    await addJob(testbed.deployment, CRASH_IDS.probe);
    const isDone = ({ effects }: Snapshot) => effects.length > before.effects.length;
    // If the running workers do not take the job, restart them, because workers that rarely poll still look for jobs at
    // start-up.
    if (isDone((await runWorkers(this.job, { isDone })).snapshot)) return true;
    await testbed.restartAt(testbed.nowMs() + RETRY_JUMP_MS);
    return isDone(
      (await runWorkers(this.job, { idleLimitMs: this.job.idleLimitMs + DEQUEUE_TIMEOUT_MS, isDone })).snapshot,
    );
  }
}
