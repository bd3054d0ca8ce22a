// Restores the data that a crash would leave, and starts new workers with the clock further and further ahead, until the job finishes or is clearly lost.
import {
  JUMPS_MS,
  MAX_REAL_WAIT_MS,
  planRecovery,
  RETRY_JUMP_MS,
  type RecoveryPeriod,
  SWEEPER_WAIT_MS,
} from "../../program/clock-jumps.ts";
import { type AppPlan, CRASH_IDS, isReadFromData } from "../../program/plan.ts";
import { keyPattern } from "../../redis/commands.ts";
import { addJob } from "../jobs/producer.ts";
import { UntestableJob } from "../jobs/source.ts";
import { hasOwnData, listCrashLeftovers, listJobLocations, listResultKeys, RecoveryChecker } from "./judge.ts";
import { type CrashState, type JobRecording, listCommandsUpToEffect } from "./record.ts";
import { createCounter, listChangedData, type Snapshot } from "./snapshot.ts";
import type { CrashTestbed } from "./testbed.ts";

export interface Recovery {
  /** The data and the new workers' side effects, captured each time the workers have run after a clock jump. */
  snapshots: Snapshot[];
  /** An upper bound on the time from the crash until a new worker finished the job. Absent if none did. */
  backAfterMs?: number | undefined;
  /** The last commands of the new worker that did the job. */
  redeliveryCommands?: string[] | undefined;
  /** Whether the job was still unfinished at the deadline of `--recover-within`. */
  isLate?: boolean;
  /** True if the crash blocked the queue, so that even a newly added job was never executed. */
  blocksQueue?: boolean;
}

/** Polling slows down while the workers are idle, because each poll copies all data. */
const POLL_INTERVAL_MS = { min: 40, max: 1_000 };
/** How long idle workers get to take a job that is ready. */
const DEQUEUE_TIMEOUT_MS = 15_000;
const IDLE_TIMEOUT_MARGIN_MS = 400;
/** Additional points in time to which the clock is advanced when a failure is confirmed, in case one large jump skipped the moment of redelivery. */
const EXTRA_CLOCK_JUMPS_MS = [15_000, 45_000, 360_000, 28_800_000];

export class CrashRecovery {
  judge!: RecoveryChecker;
  private readonly testbed: CrashTestbed;
  private readonly recording: JobRecording;
  readonly plan: AppPlan;
  /** Workers that have been idle for this long have nothing left to do. */
  private idleLimitMs = 0;
  /** How long new workers take to start and to do a job that is ready. */
  private jobMs = 0;
  /** The interval of the workers' slowest timer, which may be the one that requeues a dead worker's jobs. Undefined until it has been measured. */
  private sweeperMs: number | undefined;

  constructor(testbed: CrashTestbed, recording: JobRecording) {
    this.testbed = testbed;
    this.recording = recording;
    this.plan = testbed.deployment.options.plan;
  }

  /** Reruns the job from a snapshot without a crash, to verify that restoring works and to learn which data varies between runs. @throws UntestableJob */
  async runControl(ignored: readonly string[]): Promise<void> {
    const { queued, finished, longestIdleMs } = this.recording;
    const survivingEffects = await this.testbed.restartAt(queued.timeMs + JUMPS_MS[0]!, queued);
    if (survivingEffects.length > 0)
      throw new UntestableJob("The job's effects are stored outside this run's Redis and PostgreSQL.");
    const isDone = ({ effects }: Snapshot) => effects.length >= finished.effects.length;
    const run = await this.runWorkers({ idleLimitMs: longestIdleMs + DEQUEUE_TIMEOUT_MS, isDone });
    this.jobMs = run.elapsedMs;
    this.idleLimitMs = 1.2 * Math.max(longestIdleMs, run.longestIdleMs) + IDLE_TIMEOUT_MARGIN_MS;
    const comparesData = finished.journals.size + listResultKeys(this.recording, finished).length > 0;
    // A producer without {id} may have added further jobs, which would later look like duplicates.
    const { snapshot } = comparesData || this.plan.work.from === "command" ? await this.runWorkers({}) : run;
    if (snapshot.effects.length !== finished.effects.length)
      throw new UntestableJob(
        "The job behaved differently on restored data, so it may keep state outside Redis and PostgreSQL.",
      );
    this.judge = new RecoveryChecker(this.recording, snapshot, ignored);
  }

  /** Whether the crashed job could still be redelivered, and so turn out to be finished or duplicated after all. */
  isPending(state: CrashState, { snapshots }: Recovery): boolean {
    const now = snapshots.at(-1) ?? state.snapshot;
    if (!snapshots.some((one) => this.isComplete(state, one))) return listJobLocations(this.recording, now).length > 0;
    return (
      this.plan.guarantee !== "at-least-once" && listCrashLeftovers(this.recording, state.snapshot, now).length > 0
    );
  }

  /**
   * Tests recovery from a crash at one point in the job. If an `earlier` attempt failed, this one confirms it with more clock jumps and longer waits.
   * @param onSweeperWait called before the real-time wait for a periodic task that may requeue the job
   */
  async recover(
    state: CrashState,
    earlier: Recovery | undefined,
    onSweeperWait: (waitMs: number) => void,
  ): Promise<Recovery> {
    const { testbed, plan } = this;
    const crash = state.snapshot;
    const recovery: Recovery = { snapshots: [] };
    const crashMs = testbed.fixedClockReason ? testbed.nowMs() : crash.timeMs;
    const elapsedMs = () => testbed.nowMs() - crashMs;
    const restoredEffects = isReadFromData(plan.effects) ? crash.effects.length : 0;
    const wasComplete = this.isComplete(state, { ...crash, effects: crash.effects.slice(0, restoredEffects) });
    const hasReturned = (now: Snapshot) => {
      const isBack =
        this.isComplete(state, now) &&
        (!wasComplete || this.judge.compare(state.effectsBefore, now).repeated.length > 0);
      if (isBack) recovery.backAfterMs ??= elapsedMs();
      return isBack;
    };
    const isSettled = () => recovery.backAfterMs !== undefined && (wasComplete || !this.isPending(state, recovery));
    const noteDeadline = () => {
      recovery.isLate = !wasComplete && recovery.backAfterMs === undefined;
    };
    const play = async ({ fromMs, untilMs }: RecoveryPeriod, stopsWaiting = hasReturned) => {
      await testbed.restartAt(crashMs + fromMs, recovery.snapshots.length === 0 ? crash : undefined);
      const run = await this.runWorkers({
        idleLimitMs: this.idleLimitMs * (earlier ? 2 : 1),
        mustWait: (now) => elapsedMs() < untilMs && !stopsWaiting(now),
        isDone: (now) => hasReturned(now) && plan.guarantee === "at-least-once",
      });
      recovery.snapshots.push(run.snapshot);
      recovery.redeliveryCommands ??= listCommandsUpToEffect(testbed.deployment);
      if (untilMs === plan.recoverWithinMs) noteDeadline();
      return run;
    };
    for (const period of this.planPeriods(state, earlier)) if (!isSettled()) await play(period);
    if (!isSettled() && this.isPending(state, recovery)) {
      const isResolved = (now: Snapshot) =>
        (hasReturned(now) && wasComplete) || !this.isPending(state, { snapshots: [now] });
      const waitMs = this.chooseSweeperWaitMs();
      onSweeperWait(waitMs);
      const run = await play({ fromMs: 0, untilMs: elapsedMs() + waitMs }, isResolved);
      // Without clock jumps, this wait is the deadline. The restart below may still bring the job back, but too late.
      if (testbed.fixedClockReason && plan.recoverWithinMs !== undefined) noteDeadline();
      this.noteSweeper(isResolved(run.snapshot) ? run.elapsedMs : 0);
      if (!isSettled()) await play({ fromMs: elapsedMs() + RETRY_JUMP_MS, untilMs: 0 });
    }
    if (recovery.backAfterMs === undefined) recovery.blocksQueue = await this.blocksQueue(crash);
    return recovery;
  }

  private isComplete({ effectsBefore }: CrashState, now: Snapshot): boolean {
    return this.judge.compare(effectsBefore, now).missing.length === 0;
  }

  private planPeriods(state: CrashState, earlier: Recovery | undefined): RecoveryPeriod[] {
    const { snapshot } = state;
    const { recording } = this;
    const { recoverWithinMs } = this.plan;
    // Without clock jumps, a stored job gets only the real wait, because a second restart could hide that running workers never take it.
    if (this.testbed.fixedClockReason) return this.isPending(state, { snapshots: [] }) ? [] : planRecovery([0], [], 0);
    if (listJobLocations(recording, snapshot).length === 0) return planRecovery(JUMPS_MS.slice(-1), [], 0);
    const ttlsMs = [...snapshot.keys.values()].flatMap(({ key, ttlMs }) =>
      recording.library?.owns(String(key)) ? [] : ttlMs,
    );
    const leadMs = 2 * (this.jobMs + this.idleLimitMs) + (this.sweeperMs ?? 0);
    const immediateMs = earlier || hasOwnData(recording, snapshot) ? [0] : [];
    const periods = planRecovery(
      [...immediateMs, ...JUMPS_MS, ...(earlier ? EXTRA_CLOCK_JUMPS_MS : [])],
      ttlsMs,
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

  private chooseSweeperWaitMs(): number {
    const waitMs = this.plan.recoverWithinMs ?? SWEEPER_WAIT_MS;
    if (this.testbed.fixedClockReason) return waitMs + this.jobMs;
    return Math.min(waitMs, MAX_REAL_WAIT_MS, 2 * (this.sweeperMs ?? waitMs)) + this.jobMs;
  }

  /** Estimates the workers' slowest timer from when they last sent a new type of command, so that later crash tests need not wait any longer for a redelivery. */
  private noteSweeper(resolvedAfterMs: number): void {
    const { commands } = this.testbed.deployment.traffic.log;
    const firstSentMs = new Map(commands.toReversed().map(({ kind, atMs = 0 }) => [kind, atMs]));
    this.sweeperMs = Math.max(this.sweeperMs ?? 0, resolvedAfterMs, ...firstSentMs.values());
  }

  /** Adds a new job, and returns true if no worker does it. A crash can block the queue, for example by leaving a lock without a TTL. */
  private async blocksQueue(crash: Snapshot): Promise<boolean> {
    const { testbed, recording } = this;
    const before = await testbed.takeSnapshot();
    const leftovers = listCrashLeftovers(recording, crash, before).filter((place) => !recording.library?.owns(place));
    // Skip this check if the producer takes no `{id}`. It would enqueue the same job again, which the program may rightly ignore as a duplicate.
    if (leftovers.length === 0 || this.plan.work.from === "command") return false;
    await addJob(testbed.deployment, CRASH_IDS.probe);
    const isDone = ({ effects }: Snapshot) => effects.length > before.effects.length;
    // If the running workers do not take the job, restart them, because workers that rarely poll still look for jobs at start-up.
    if (isDone((await this.runWorkers({ isDone })).snapshot)) return false;
    await testbed.restartAt(testbed.nowMs() + RETRY_JUMP_MS);
    return !isDone((await this.runWorkers({ idleLimitMs: this.idleLimitMs + DEQUEUE_TIMEOUT_MS, isDone })).snapshot);
  }

  /** Lets the workers run until `isDone`, or until they are idle and `mustWait` is false. */
  private async runWorkers(until: {
    idleLimitMs?: number;
    isDone?(now: Snapshot): boolean;
    mustWait?(now: Snapshot): boolean;
  }): Promise<{ snapshot: Snapshot; elapsedMs: number; longestIdleMs: number }> {
    const { testbed, recording } = this;
    const { idleLimitMs = this.idleLimitMs, isDone, mustWait } = until;
    const startMs = performance.now();
    const measureIdleMs = testbed.createIdleMeter();
    const countChange = createCounter();
    let [idleMs, longestIdleMs] = [0, 0];
    let snapshot = await testbed.takeSnapshot();
    while (!isDone?.(snapshot) && (idleMs < idleLimitMs || mustWait?.(snapshot))) {
      idleMs += await measureIdleMs(Math.min(Math.max(POLL_INTERVAL_MS.min, idleMs / 10), POLL_INTERVAL_MS.max));
      const before = snapshot;
      snapshot = await testbed.takeSnapshot();
      const changes = [
        ...listChangedData(before, snapshot),
        ...(snapshot.effects.length > before.effects.length ? ["effect"] : []),
      ];
      // Ignore keys and tables that change more often than the job has steps. They hold heartbeats, which are not progress.
      const progress = changes.filter((place) => countChange(keyPattern(place)) <= recording.states.length);
      if (progress.length > 0) [longestIdleMs, idleMs] = [Math.max(longestIdleMs, idleMs), 0];
    }
    return { snapshot, longestIdleMs, elapsedMs: performance.now() - startMs };
  }
}
