// The control runs, which decide what a crash is not to blame for. Only the first always runs. The others run when
// there is a difference to explain.

import { setTimeout as sleep } from "node:timers/promises";
import { measureSlowdown } from "../../service/clock.ts";
import { JUMPS_MS } from "../../service/clock-jumps.ts";
import type { CrashTestbed } from "./crash-testbed.ts";
import { FastClock } from "./fast-clock.ts";
import { diffFields } from "./fields.ts";
import { listFieldNames, type RecoveryChecker } from "./judge.ts";
import { stepWorkers } from "./other-crashes.ts";
import { type CrashState, findDequeue, IDLE_TIMEOUT_MARGIN_MS, type JobRecording } from "./record.ts";
import type { PlayedPeriod, Recovery } from "./recover.ts";
import { DEQUEUE_TIMEOUT_MS, runWorkers, type TimedJob } from "./run-workers.ts";
import type { Snapshot } from "./snapshot.ts";
import { UntestableJob } from "./source/first-run.ts";

const toIdleLimitMs = (...gapsMs: number[]): number => 1.2 * Math.max(...gapsMs) + IDLE_TIMEOUT_MARGIN_MS;
/** Two or three control runs can underestimate the spread of a random value, so an outlier gets this many more. */
const RERUNS_PER_OUTLIER = 3;
/** How long a reply is held to see whether the job sends further calls without it. */
const HELD_REPLY_MS = 300;

/**
 * Reruns the job from a snapshot without a crash, to verify that restoring works and to learn which data varies between
 * runs.
 * @throws UntestableJob
 */
export async function rerunJob(
  testbed: CrashTestbed,
  recording: JobRecording,
  judge: RecoveryChecker,
): Promise<TimedJob> {
  const { queued, finished, longestIdleMs, longestRestMs } = recording;
  const survivingEffects = await testbed.restartAt(queued.timeMs + JUMPS_MS[0]!, { snapshot: queued });
  if (survivingEffects.length > 0)
    throw new UntestableJob("The job's effects are stored outside this run's Redis and PostgreSQL.");
  const isDone = ({ effects }: Snapshot) => effects.length >= finished.effects.length;
  const firstLimitMs = longestIdleMs + DEQUEUE_TIMEOUT_MS;
  const run = await runWorkers(
    { testbed, recording, idleLimitMs: firstLimitMs, restLimitMs: firstLimitMs },
    { isDone },
  );
  const job = {
    testbed,
    recording,
    idleLimitMs: toIdleLimitMs(longestIdleMs, run.longestIdleMs),
    restLimitMs: toIdleLimitMs(longestRestMs, run.longestRestMs),
    jobMs: run.elapsedMs,
  };
  // A producer without {id} may have added further jobs, which would later look like duplicates.
  const mayContinue = judge.comparesWrites || testbed.deployment.options.plan.work.from === "command";
  const { snapshot } = mayContinue ? await runWorkers(job) : run;
  if (snapshot.effects.length !== finished.effects.length)
    throw new UntestableJob(
      "The job behaved differently on restored data, so it may keep state outside Redis and PostgreSQL.",
    );
  judge.learnFromRerun(snapshot);
  return job;
}

export class ControlRuns {
  /** The step that reserves the job for its worker, and after which the queue returns the job. */
  claim: CrashState | undefined;
  private readonly job: TimedJob;
  private readonly judge: RecoveryChecker;
  private isPastClaim = false;
  private hasRerunLate = false;
  private readonly playedPeriods = new Set<string>();

  constructor(job: TimedJob, judge: RecoveryChecker) {
    this.job = job;
    this.judge = judge;
  }

  /** The last step that changes what the claim wrote. */
  get acknowledgement(): CrashState | undefined {
    const { claim, job } = this;
    const last = job.recording.states.findLast(({ changed }) =>
      changed.some((place) => claim?.changed.includes(place)),
    );
    return last === claim ? undefined : last;
  }

  /**
   * If the job writes a date, learns that early. Otherwise the first recovery on another day would wait for the
   * recorded date in vain.
   */
  async anticipateDates(): Promise<void> {
    const { queued, finished } = this.job.recording;
    const values = [...diffFields(queued, finished).values()].flatMap(({ change }) => [...change.keys()]);
    if (values.some((value) => /^"\d{4}-\d\d-\d\d"$/.test(value))) await this.rerunLate();
  }

  /** Runs the controls that could explain a recovery's differences. Call it for the job's steps in their order. */
  async explain(state: CrashState, recovery: Recovery): Promise<void> {
    if (!this.isPastClaim) this.learnIfClaim(state, recovery);
    const listOutliers = () =>
      Object.values(this.judge.compare(state, recovery))
        .flat()
        .filter(({ isOutlier }) => isOutlier);
    const hasOutlier = () => listOutliers().length > 0;
    if (this.listSuspectPeriods(state, recovery).length > 0 || listOutliers().some(({ effect }) => effect))
      await this.rerunLate();
    // Rerun at the time of the recovery, because the job may round a time, for example to the next hour.
    const { timeMs } = recovery.snapshots[this.listSuspectPeriods(state, recovery).length - 1] ?? state.snapshot;
    for (let reruns = 0; reruns < RERUNS_PER_OUTLIER && hasOutlier(); reruns++) await this.rerunAt(timeMs);
    await this.ageFinishedJob(this.listSuspectPeriods(state, recovery));
  }

  /** Runs the job with slow replies, and counts the most calls that await theirs together. */
  async countConcurrentCalls(): Promise<number> {
    const { testbed, recording, idleLimitMs } = this.job;
    let [waiting, most] = [0, 1];
    await testbed.restartAt(recording.queued.timeMs, { snapshot: recording.queued });
    testbed.onCall = async () => {
      most = Math.max(most, ++waiting);
      await sleep(HELD_REPLY_MS * measureSlowdown());
      await testbed.deployment.processes.waitUntilIdle().catch(() => {});
      waiting -= 1;
      return undefined;
    };
    const isDone = ({ effects }: Snapshot) => effects.length >= recording.finished.effects.length && waiting === 0;
    await runWorkers(this.job, { idleLimitMs: idleLimitMs + DEQUEUE_TIMEOUT_MS, isDone });
    testbed.onCall = undefined;
    return most;
  }

  /** Whether the `--check` command also fails if the finished job's data is as old as it was after this recovery. */
  async failsCheckWithoutFault({ snapshots }: Recovery): Promise<boolean> {
    const { testbed, recording } = this.job;
    await testbed.restartAt(snapshots.at(-1)!.timeMs, { snapshot: recording.finished });
    await runWorkers(this.job);
    return (await testbed.runCheck(recording.finished.effects)) !== undefined;
  }

  private listWrongFields(state: CrashState, recovery: Recovery): string[] {
    return listFieldNames(Object.values(this.judge.compare(state, recovery)).flat());
  }

  /**
   * The crash right after the claim is itself a control run: no work has been done, so what differs is the queue's
   * bookkeeping.
   */
  private learnIfClaim(state: CrashState, recovery: Recovery): void {
    const { recording } = this.job;
    const { queued, finished, states } = recording;
    if (state.followsEffect || state === states[0]) return;
    const dequeue = findDequeue(recording);
    const returnedAt = recovery.snapshots.findIndex(({ effects }) => effects.length > 0);
    if (returnedAt < 0) {
      if (state === dequeue) this.judge.learnFromClaim(state, recovery);
      return;
    }
    // Some workers take a job without a write, so that their first write is work. A claim hides the job for a while, or
    // sets a temporary marker.
    const wrong = this.listWrongFields(state, recovery);
    const later = diffFields(state.snapshot, finished);
    const hasMarker = [...diffFields(queued, state.snapshot).keys()].some(
      (name) => later.has(name) && !wrong.includes(name) && !this.judge.isVolatile(name),
    );
    const isDequeued = dequeue !== undefined && states.indexOf(state) >= states.indexOf(dequeue);
    const isClaim = returnedAt > 0 || (isDequeued && (hasMarker || recovery.periods[0]!.untilMs > 0));
    this.isPastClaim = isClaim || wrong.length > 0 || isDequeued;
    if (isClaim || (isDequeued && wrong.length === 0)) this.claim = state;
    if (isClaim && recovery.snapshots.every(({ effects }) => effects.length <= finished.effects.length))
      this.judge.learnFromClaim(state, recovery);
  }

  /**
   * The recovery's periods up to the last in which a wrong field changed. Time cannot be to blame for a value that
   * stayed as the crash left it.
   */
  private listSuspectPeriods(state: CrashState, recovery: Recovery): PlayedPeriod[] {
    const { snapshots, periods } = recovery;
    const wrong = this.listWrongFields(state, recovery);
    const last = snapshots.findLastIndex((snapshot, index) => {
      const changed = diffFields(snapshots[index - 1] ?? state.snapshot, snapshot);
      return wrong.some((name) => changed.has(name));
    });
    return periods.slice(0, last + 1);
  }

  /** Runs the job without a crash after the longest clock jump, which shows the fields that depend on the date. */
  private async rerunLate(): Promise<void> {
    if (this.hasRerunLate) return;
    this.hasRerunLate = true;
    await this.rerunAt(this.job.recording.queued.timeMs + JUMPS_MS.at(-1)!);
  }

  /**
   * Runs the job with nothing but the delay that a fault has added to its first reply. A stored duration then differs
   * here too.
   */
  async rerunWithDelay(delayMs: number): Promise<void> {
    const { testbed, recording } = this.job;
    let isFirst = true;
    const delay = async () => {
      if (isFirst) await sleep(delayMs);
      isFirst = false;
      return undefined;
    };
    await testbed.restartAt(recording.queued.timeMs, { snapshot: recording.queued, isPaused: testbed.hasOnlyData });
    if (testbed.hasOnlyData) {
      for await (const { snapshot } of stepWorkers(this.job, recording.queued)) if (snapshot.effects.length > 0) break;
      await delay();
      testbed.deployment.traffic.gate.open();
    } else testbed.onCall = delay;
    const { snapshot } = await runWorkers(this.job, { idleLimitMs: this.job.idleLimitMs + delayMs });
    testbed.onCall = undefined;
    if (snapshot.effects.length === recording.finished.effects.length) this.judge.learnFromRerun(snapshot);
  }

  private async rerunAt(timeMs: number): Promise<void> {
    const { queued, finished } = this.job.recording;
    await this.job.testbed.restartAt(timeMs, { snapshot: queued });
    const { snapshot } = await runWorkers(this.job);
    // A program may rightly discard a job that is a day old.
    if (snapshot.effects.length === finished.effects.length) this.judge.learnFromRerun(snapshot);
  }

  /** Gives the finished job the same clock jumps as a recovery had, which shows the program's housekeeping. */
  private async ageFinishedJob(periods: readonly PlayedPeriod[]): Promise<void> {
    const { testbed, recording } = this.job;
    const { finished } = recording;
    const names = periods.map(
      ({ fromMs, untilMs, isFast }) => `${[fromMs, untilMs].map((ms) => ms.toPrecision(2))} ${isFast}`,
    );
    if (names.every((name) => this.playedPeriods.has(name))) return;
    const startMs = testbed.fixedClockReason ? testbed.nowMs() : finished.timeMs;
    for (const [index, { fromMs, untilMs, isFast }] of periods.entries()) {
      if (!isFast) await testbed.restartAt(startMs + fromMs, { snapshot: index === 0 ? finished : undefined });
      const { snapshot } = isFast
        ? await new FastClock(this.job).run(untilMs - fromMs, () => false)
        : await runWorkers(this.job, { mustWait: () => testbed.nowMs() < startMs + untilMs });
      this.judge.learnFromAging(snapshot);
      this.playedPeriods.add(names[index]!);
    }
  }
}
