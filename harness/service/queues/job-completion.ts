// Detects when a worker has finished a job, telling the job's commands apart from periodic ones such as heartbeats.

import { setTimeout as sleep } from "node:timers/promises";
import { listKeyCopies } from "../../redis/key-copies.ts";
import type { DequeuedJob } from "../data/outcome.ts";
import { LONG_LOOP_REPETITIONS } from "../host/long-loops.ts";
import type { TestbedDependencies } from "../host/testbed-parts.ts";
import type { ProxiedCommand } from "../host/traffic.ts";
import { isQueueCommand } from "./job-commands.ts";
import { identifyJob, type KnownJob } from "./known-job.ts";
import {
  isAboutToRun,
  isBrieflyDelayed,
  isRunning,
  listKnownJobs,
  readJobData,
  readKnownJobs,
  readQueueData,
} from "./known-jobs.ts";
import type { QueuedJob } from "./queued-job.ts";
import { hasRole } from "./queues.ts";

/**
 * A job counts as finished after a period without commands. If that never happens, the wait ends after this many such
 * periods.
 */
const JOB_TIMEOUT_IN_IDLE_PERIODS = 40;
/**
 * A worker's command that comes after more than this much idle time may be from a periodic timer, and not from the job.
 */
const MIN_BACKGROUND_TIMER_INTERVAL_MS = 300;
/** How long to keep waiting for a worker that sends no commands, while its queue still shows the job as running. */
const MAX_SILENCE_OF_RUNNING_JOB_MS = 40_000;
const POLL_INTERVAL_MS = 10;

export class JobCompletionDetector {
  private readonly parts: TestbedDependencies;
  /**
   * Whether the first job added a follow-up job that had to wait for a short delay or a poll. Undefined until that job
   * has ended.
   */
  hasDelayedFollowUp: boolean | undefined;
  /** The queues in PostgreSQL from which the workers have taken a follow-up job. */
  private readonly polledQueues = new Set<string>();

  constructor(parts: TestbedDependencies) {
    this.parts = parts;
  }

  /**
   * Waits until the workers have been idle for `idleMs` with no open transaction. Resolves with the job's longest idle
   * gap.
   * @param seemsBusy extends the wait while it returns true
   */
  async wait(job: DequeuedJob, idleMs: number, seemsBusy = async () => false): Promise<number> {
    const { traffic, processes, effects, backgroundWindowMs } = this.parts;
    const { commands } = traffic.log;
    const workers = this.parts.processes.listWorkerNames("any");
    const endMs = traffic.nowMs() + JOB_TIMEOUT_IN_IDLE_PERIODS * Math.max(idleMs, backgroundWindowMs);
    let [idleForMs, longestMs, seen, effectMs] = [0, 0, commands.length, effects.lastMs];
    const followsDelays = job.library !== undefined && !this.parts.processes.servesRequests;
    const readFollowUps = this.trackFollowUps();
    let [isFollowUpOpen, hasSeenFollowUp, polledAtMs] = [false, false, traffic.nowMs()];
    const goesOn = async () =>
      idleForMs < idleMs ||
      isFollowUpOpen ||
      traffic.hasOpenTransaction(workers) ||
      (idleForMs < MAX_SILENCE_OF_RUNNING_JOB_MS && (await seemsBusy()));
    while ((await goesOn()) && traffic.nowMs() < endMs) {
      const wasBusy = idleForMs <= MIN_BACKGROUND_TIMER_INTERVAL_MS || (await seemsBusy());
      await sleep(POLL_INTERVAL_MS, undefined, { signal: this.parts.signal });
      if (await processes.isIdle()) idleForMs += traffic.nowMs() - polledAtMs;
      polledAtMs = traffic.nowMs();
      const fresh = commands.slice(seen);
      // A delayed follow-up job also begins after an idle period, but its commands are the job's work.
      if (idleForMs > MIN_BACKGROUND_TIMER_INTERVAL_MS && !isFollowUpOpen)
        this.learnTimers(fresh, commands.slice(0, seen), job, wasBusy);
      if (effects.lastMs > effectMs || fresh.some(({ kind }) => !traffic.isBackgroundKind(kind)))
        [longestMs, idleForMs] = [Math.max(longestMs, idleForMs), 0];
      // Reading the queue scans all changed data, so it waits until a long loop has ended.
      const isInLongLoop = fresh.some(
        ({ at, kind }) => at.nth > LONG_LOOP_REPETITIONS && !traffic.isBackgroundKind(kind),
      );
      if (followsDelays && !isInLongLoop && (isFollowUpOpen || idleForMs < MIN_BACKGROUND_TIMER_INTERVAL_MS)) {
        const { open, jobs } = await readFollowUps();
        const isAnyJobRunning = jobs.some(isRunning);
        if (this.hasDelayedFollowUp === undefined && job.tables.length > 0) this.learnPolledQueues(jobs);
        isFollowUpOpen = open.length > 0;
        hasSeenFollowUp ||= isFollowUpOpen;
        // The queue tells when a delay ends, so the delay is no gap that later waits must sit out.
        if (isFollowUpOpen && !isAnyJobRunning) idleForMs = 0;
      }
      [seen, effectMs] = [seen + fresh.length, effects.lastMs];
    }
    this.hasDelayedFollowUp ??= hasSeenFollowUp || this.polledQueues.size > 0;
    return longestMs;
  }

  /** Starts a follow-up job that only waits for its delay or a poll. */
  async hurryFollowUps(): Promise<void> {
    if (this.hasDelayedFollowUp) await this.trackFollowUps()();
  }

  /** Waits until no follow-up job that is due soon is still waiting for its start. */
  async awaitDelayedJobs(): Promise<void> {
    const readFollowUps = this.trackFollowUps();
    while (this.hasDelayedFollowUp && !(await readFollowUps()).open.every(isRunning))
      await sleep(POLL_INTERVAL_MS, undefined, { signal: this.parts.signal });
  }

  /**
   * Call this when a worker has taken a job. The returned function tells whether the job is still running: the queue
   * lists it as active, or the worker has not polled again.
   */
  trackWorker(job: QueuedJob): () => Promise<boolean> {
    const { traffic } = this.parts;
    const { commands } = traffic.log;
    const workers = this.parts.processes.listWorkerNames("first");
    const claims = commands.map(({ kind }) => kind).filter((kind) => traffic.isBackgroundKind(kind));
    const sentBefore = commands.length;
    // Whether the worker has asked for its next job. A worker that uses LISTEN never polls, so it always counts as
    // having asked.
    const hasAsked = () =>
      job.isNotified ||
      workers.some((name) => traffic.isBlocked(name)) ||
      commands.slice(sentBefore).some(({ sender, kind }) => workers.includes(sender) && claims.includes(kind));
    return async () => {
      if (!hasAsked()) return true;
      const keys = await listKeyCopies(this.parts.data.redis);
      if ([...keys.values()].some(({ key }) => hasRole("running", String(key)))) return true;
      return (await readKnownJobs(this.parts.data, new Map())).some(isRunning);
    };
  }

  /** The oldest job is the origin. A follow-up job in a queue without a worker stays ready, and must not be awaited. */
  private learnPolledQueues(jobs: readonly KnownJob[]): void {
    const followUps = jobs.toSorted((a, b) => a.addedAtMs - b.addedAtMs).slice(1);
    for (const { queue, state } of followUps)
      if (state === "running" || state === "completed") this.polledQueues.add(queue);
  }

  /**
   * Returns a function that hurries a known queue, and lists its jobs. `open` are those that were seen to wait for a
   * short delay or a poll, and have not finished.
   */
  private trackFollowUps(): () => Promise<{ open: KnownJob[]; jobs: KnownJob[] }> {
    const { data, waits } = this.parts;
    const awaited = new Set<string>();
    return async () => {
      const ofQueues = await readJobData(data, new Map());
      const hasDelay = listKnownJobs(ofQueues).some((job) => isBrieflyDelayed(job, ofQueues.timeMs));
      // Whether a delay may be skipped depends on all that the program has stored.
      const now = hasDelay ? await readQueueData(data, new Map()) : ofQueues;
      const jobs = listKnownJobs(now);
      for (const job of jobs)
        if (isBrieflyDelayed(job, now.timeMs) || (job.state === "ready" && this.polledQueues.has(job.queue)))
          awaited.add(identifyJob(job));
      waits.offerReadyJobs(now);
      if (hasDelay) await waits.skipDelay(now);
      const open = jobs.filter(
        (job) => awaited.has(identifyJob(job)) && (isRunning(job) || isAboutToRun(job, now.timeMs)),
      );
      return { open, jobs };
    };
  }

  /**
   * Marks commands that followed an idle period as periodic background traffic, if several workers send them, or they
   * are queue commands other than the job's ack.
   */
  private learnTimers(
    fresh: readonly ProxiedCommand[],
    earlier: readonly ProxiedCommand[],
    job: DequeuedJob,
    wasBusy: boolean,
  ): void {
    for (const command of fresh) {
      const same = earlier.filter(({ kind }) => kind === command.kind);
      const isFromTimer = isQueueCommand(command, job)
        ? !wasBusy || same.length > 0
        : same.some(({ sender }) => sender !== command.sender);
      if (isFromTimer) this.parts.traffic.routineKinds.add(command.kind);
    }
  }
}
