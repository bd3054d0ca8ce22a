// Controls which worker receives a job and when, so that redelivery can be tested without waiting for the queue's
// timeouts.

import { setTimeout as sleep } from "node:timers/promises";
import { listKeyCopies } from "../../redis/key-copies.ts";
import { measureSlowdown } from "../clock.ts";
import type { ExtraWorkSources } from "../data/extra-work.ts";
import type { Answer, DequeuedJob, Outcome } from "../data/outcome.ts";
import { type BullQueue, findFinalError, listBullQueues } from "../queues/bull-keys.ts";
import { isQueueCommand } from "../queues/job-commands.ts";
import { JobCompletionDetector } from "../queues/job-completion.ts";
import { isOpen, readKnownJobs } from "../queues/known-jobs.ts";
import { QueuedJob, takeSnapshot } from "../queues/queued-job.ts";
import { queueWith } from "../queues/queues.ts";
import type { ActionTiming, JobDelivery, Testbed, TimedAction } from "../scenario/testbed.ts";
import { LONG_PAUSE, type Mode } from "../scenario/trial.ts";
import type { LongLoops } from "./long-loops.ts";
import type { TestbedDependencies } from "./testbed-parts.ts";
import type { PausedCommandHandle, ProxiedCommand } from "./traffic.ts";

/**
 * How long to wait for a worker to dequeue a job. For slow pollers, three times the previously measured delay is added.
 */
const DEQUEUE_TIMEOUT_MS = 15_000;
const toDequeueTimeoutMs = (waitedMs: number): number => (DEQUEUE_TIMEOUT_MS + 3 * waitedMs) * measureSlowdown();
/** A request that is idle this long while the workers are paused is assumed to be waiting for its job's result. */
const BLOCKED_THRESHOLD_MS = 3_000;
/** How long to wait for a worker to retry after it failed to acquire a lock. */
const LOCK_RETRY_WAIT_MS = 1_200;
/** When a second worker keeps retrying a job's lock, the test waits for at most this many retries. */
const MAX_LOCK_RETRIES = 40;
const POLL_INTERVAL_MS = 5;
/** A poll that took longer has waited for a CPU, as the workers may have. */
const MAX_IDLE_PER_POLL_MS = 15;

/**
 * The parts of the test environment that are needed to deliver a job twice: pausing commands, waiting, and controlling
 * lock expiry.
 */
export interface JobDeliveryDependencies extends Pick<Testbed, "withFaults" | "waitForBackgroundWork" | "observe"> {
  duringPause: ProxiedCommand[] | undefined;
  waitForRival(request: Promise<unknown>, timing: ActionTiming): Promise<"finished" | "blocked">;
  nextPause(): Promise<void>;
  expireLeases(pause: PausedCommandHandle | undefined, job?: DequeuedJob): Promise<boolean>;
  freezeLeases(): Promise<() => Promise<void>>;
}

/**
 * A copy of the job that the user's producer (`--start` or `--bullmq`) enqueued. Each test run puts this copy back into
 * the queue.
 */
export interface RecordedJob {
  job: QueuedJob;
  facts: DequeuedJob;
  /**
   * The last database command of the job's own code, with its values stripped. The queue library's commands do not
   * count.
   */
  lastStep: string | undefined;
  /**
   * The command that signals the job's end, such as its acknowledgement. Set only for jobs with long sleeps, where
   * waiting for an idle worker would be slow.
   */
  ending: string | undefined;
  /** The command with which a worker took the job, with its values stripped. */
  claimKind: string | undefined;
  extraWork: ExtraWorkSources;
  longLoops: LongLoops;
}

export class JobDeliveryController implements JobDelivery {
  /**
   * The job that the user's producer (`--start` or `--bullmq`) enqueued. Undefined if the tested HTTP requests enqueue
   * the jobs.
   */
  recordedJob: RecordedJob | undefined;
  runsProducer = false;
  readonly completion: JobCompletionDetector;
  private readonly parts: TestbedDependencies;
  private readonly testbed: JobDeliveryDependencies;
  /** When the first worker dequeued the job, in ms since the test run began. */
  private takenMs = 0;
  /**
   * The number of job acknowledgements (or other final commands) to wait for: one for each worker that is running the
   * job and is not paused.
   */
  private expectedFinalCommands = 0;
  /**
   * The lock commands that the worker has been seen not to retry after a failure, so that later runs need not wait for
   * a retry.
   */
  private readonly refusalsWithoutRetry = new Set<string>();

  constructor(parts: TestbedDependencies, testbed: JobDeliveryDependencies) {
    this.parts = parts;
    this.testbed = testbed;
    this.completion = new JobCompletionDetector(parts);
  }

  /** Whether every worker that is running the job, except a paused one, has sent the job's final command. */
  get haveEnded(): boolean {
    return this.recordedJob?.ending !== undefined && this.countFinalCommands() >= this.expectedFinalCommands;
  }

  /** Says how many jobs must have sent their final command in this test run, before a wait for them may end early. */
  expectEndings(count: number): void {
    this.expectedFinalCommands = count;
  }

  private countFinalCommands(): number {
    return this.parts.traffic.log.commands.filter(({ kind }) => kind === this.recordedJob?.ending).length;
  }

  /** Pauses all worker commands in the proxy, so that no worker can take a job. */
  async holdWorkers(): Promise<void> {
    const { traffic, data } = this.parts;
    traffic.gate.close(this.parts.processes.listWorkerNames("any"));
    await traffic.withdrawReads(() => data.unblockClients());
    // Wait for the workers' in-flight queue polls, which could otherwise dequeue the job too early. Stop waiting if a
    // poll is blocked on a lock.
    for (let ms = 0; traffic.hasPendingCommand() && ms < BLOCKED_THRESHOLD_MS && !(await data.hasLockWaiter()); ms += 1)
      await this.sleep(1);
  }

  /**
   * Pauses the workers, and returns a function that reads the keys and rows stored since then, which contain the new
   * job.
   */
  async beginAdding(): Promise<() => Promise<QueuedJob>> {
    const { data, traffic, processes } = this.parts;
    await this.holdWorkers();
    const before = await takeSnapshot(data);
    return async () => {
      await processes.waitUntilIdle();
      return await QueuedJob.read(data, before, traffic.log.notifications);
    };
  }

  /**
   * Sends a request while the workers are paused, to capture its job as `added`. If the request waits for a worker,
   * they are resumed and nothing is captured.
   */
  private async enqueue(
    start: () => Promise<Answer>,
    answerMs = BLOCKED_THRESHOLD_MS / 2,
  ): Promise<{ answer: Answer; added?: QueuedJob }> {
    if (this.recordedJob && this.runsProducer) {
      this.expectedFinalCommands = this.countFinalCommands() + 1;
      const readAdded = await this.beginAdding();
      return { answer: await start(), added: await readAdded() };
    }
    if (this.recordedJob) {
      this.expectedFinalCommands = 1;
      await this.holdWorkers();
      await this.recordedJob.job.put();
      return { answer: await start(), added: this.recordedJob.job };
    }
    const readAdded = await this.beginAdding();
    const answering = start();
    if ((await this.testbed.waitForRival(answering, { answerMs, backgroundMs: 0 })) === "finished")
      return { answer: await answering, added: await readAdded() };
    this.parts.traffic.gate.open();
    return { answer: await answering };
  }

  /** Waits until a paused worker sends a command, so that a short offer also reaches a worker that rarely polls. */
  async waitForPoll({ waitedMs }: DequeuedJob, worker: "first" | "second" = "first"): Promise<void> {
    const { traffic, processes } = this.parts;
    const endMs = performance.now() + toDequeueTimeoutMs(waitedMs);
    while (!traffic.gate.findNext(processes.listWorkerNames(worker)) && performance.now() < endMs)
      await this.sleep(POLL_INTERVAL_MS);
  }

  /**
   * Lets the chosen workers run one command at a time until one dequeues the job. Resolves with the queue's keys or
   * tables, or with an empty list on timeout.
   */
  async offer(
    job: QueuedJob,
    delivery: "first" | "second" | "any",
    withinMs: number,
    {
      label = `the job${delivery === "second" ? " again" : ""}`,
      staysHeld = false,
      isHopeless = (): boolean => false,
    } = {},
  ): Promise<string[]> {
    const { traffic, processes, waits } = this.parts;
    const workers = processes.listWorkerNames(delivery);
    const findTaken = await job.trackRemoval();
    for (const endMs = performance.now() + withinMs; performance.now() < endMs;) {
      // Get the worker's next paused command before checking whether the job is gone. If one exists, the previous
      // command has completed, so the check is current.
      const passNext = traffic.gate.findNext(workers);
      const sources = await findTaken();
      if (sources.length > 0) {
        traffic.addTimelineEntry(workers.length === 1 ? workers[0]! : "workers", "life", `takes ${label}`);
        traffic.isStarting = false;
        if (!staysHeld) traffic.gate.open(workers);
        return sources;
      }
      if (passNext) passNext();
      else if (isHopeless()) break;
      else {
        waits.pollNow();
        await this.sleep(POLL_INTERVAL_MS);
      }
    }
    return [];
  }

  /**
   * Lets a worker dequeue the job from the queue that an earlier run identified. Resolves with false if no job was
   * enqueued, or no worker took it.
   */
  async offerKnown(
    added: QueuedJob | undefined,
    { sources, waitedMs }: DequeuedJob,
    delivery: "first" | "second" | "any",
    staysHeld = false,
  ): Promise<boolean> {
    if (!added?.names.some((name) => sources.includes(name))) return false;
    return (
      (await this.offer(added.narrowTo(sources), delivery, toDequeueTimeoutMs(waitedMs), { staysHeld })).length > 0
    );
  }

  /**
   * Resumes all paused workers, but only once the service is idle. The chosen worker may need several commands to
   * dequeue the job, and others must not interfere.
   */
  async freeWorkers(): Promise<void> {
    const { processes, traffic, data } = this.parts;
    // A statement that waits for a paused job's lock would keep the service from ever being idle.
    const isBlocked = async () =>
      traffic.hasPausedCommand && traffic.hasPendingCommand("postgres") && (await data.hasLockWaiter());
    await processes.waitUntilIdle(undefined, isBlocked);
    traffic.gate.open();
  }

  async describe(added: QueuedJob, sources: string[], waitedMs: number): Promise<DequeuedJob> {
    const job = added.narrowTo(sources);
    const { processes } = this.parts;
    const present = await this.parts.data.listKeyNames();
    const tables = job.tables.map(({ name }) => name);
    return {
      sources,
      keys: job.keys.map(({ name }) => name),
      tables: [...new Set([...tables, ...(await added.listEventLogs(sources))])],
      library: (tables.length > 0 ? tables : [...sources, ...present])
        .map((name) => queueWith("deliversAgain", name))
        .find(Boolean),
      groups: [...new Set(processes.workers.map(({ group }) => group))],
      waitedMs,
      lastEffectMs: 0,
    };
  }

  /**
   * Waits until the worker has sent an expected command. Waiting for idleness is not enough, because on a busy machine
   * a worker can look idle in mid-job.
   */
  private async awaitStep(hasCome: () => boolean): Promise<void> {
    const { processes, data, backgroundWindowMs } = this.parts;
    const { lastStep, facts } = this.recordedJob ?? {};
    let idleForMs = 0;
    while (lastStep && !hasCome() && idleForMs < backgroundWindowMs) {
      const fromMs = performance.now();
      await this.sleep(POLL_INTERVAL_MS);
      if (!(await processes.isIdle())) continue;
      // A job that its queue lists as completed has skipped that step.
      const jobs = idleForMs > facts!.idleMs! ? await readKnownJobs(data, new Map()) : [];
      if (jobs.length > 0 && !jobs.some(isOpen)) return;
      await this.completion.hurryFollowUps();
      idleForMs += Math.min(performance.now() - fromMs, MAX_IDLE_PER_POLL_MS);
    }
  }

  /** Whether a job has sent its last own command. @param sentBefore the number of commands before that job */
  hasSentLastStep(sentBefore: number): boolean {
    return this.parts.traffic.log.commands.slice(sentBefore).some(({ kind }) => kind === this.recordedJob!.lastStep);
  }

  /** Waits until a job is paused, or has sent its last own command. */
  async awaitLastStep(sentBefore: number): Promise<void> {
    await this.awaitStep(() => this.parts.traffic.log.pauses.length > 0 || this.hasSentLastStep(sentBefore));
  }

  async discover(start: () => Promise<Answer>): ReturnType<JobDelivery["discover"]> {
    const { traffic, backgroundWindowMs, effects } = this.parts;
    const { recordedJob } = this;
    if (recordedJob) {
      const answer = await this.deliver({ start, answerMs: 0, backgroundMs: 0, job: recordedJob.facts });
      await this.completion.wait(recordedJob.facts, recordedJob.facts.idleMs!);
      const learned = { lastEffectMs: effects.lastMs, hasDelayedFollowUp: this.completion.hasDelayedFollowUp };
      return { answer, answeredMs: this.takenMs, job: { ...recordedJob.facts, ...learned } };
    }
    const { answer, added } = await this.enqueue(start);
    const answeredMs = traffic.nowMs();
    const hasStored = added !== undefined && added.names.length > 0;
    const sources = hasStored ? await this.offer(added, "first", backgroundWindowMs) : [];
    const waitedMs = traffic.nowMs() - answeredMs;
    await this.freeWorkers();
    if (!hasStored) await this.testbed.observe("background");
    if (!added || sources.length === 0) return { answer, answeredMs, job: undefined };
    const job = await this.describe(added, sources, waitedMs);
    await this.completion.wait(job, backgroundWindowMs);
    return { answer, answeredMs, job };
  }

  async deliver(action: TimedAction): Promise<Answer> {
    return (await this.deliverFirst(action)).answer;
  }

  async deliverSlowly(action: TimedAction): Promise<Answer> {
    const { testbed } = this;
    const { traffic } = this.parts;
    let answer!: Answer;
    await testbed.withFaults(async () => {
      const paused = testbed.nextPause();
      ({ answer } = await this.deliverFirst(action));
      await Promise.race([paused, testbed.waitForBackgroundWork(action.backgroundMs)]);
      const pause = traffic.log.pauses.shift();
      traffic.endFaults();
      const thaw = await testbed.freezeLeases();
      await this.sleep(pause?.fault.ms ?? 0);
      await thaw();
      pause?.release();
    });
    return answer;
  }

  /** Runs the action and delivers its job to the first worker. `job` is absent if no worker took one. */
  private async deliverFirst({
    start,
    answerMs,
    job: facts,
  }: TimedAction): Promise<{ answer: Answer; job?: QueuedJob | undefined }> {
    const { answer, added } = await this.enqueue(start, answerMs + BLOCKED_THRESHOLD_MS / 2);
    const sentBefore = this.parts.traffic.log.commands.length;
    const isTaken = await this.offerKnown(added, facts!, "first");
    this.takenMs = this.parts.traffic.nowMs();
    await this.freeWorkers();
    if (isTaken) await this.awaitLastStep(sentBefore);
    return { answer, job: isTaken ? added!.narrowTo(facts!.sources) : undefined };
  }

  async redeliver(action: TimedAction, mode: Mode): ReturnType<JobDelivery["redeliver"]> {
    const { testbed } = this;
    const { pauses } = this.parts.traffic.log;
    let result!: Awaited<ReturnType<JobDelivery["redeliver"]>>;
    await testbed.withFaults(async () => {
      const paused = testbed.nextPause();
      const { answer, job } = await this.deliverFirst(action);
      await Promise.race([paused, testbed.waitForBackgroundWork(action.backgroundMs)]);
      const pause = pauses.shift();
      const isDue = job && (pause || mode === "redelivered-afterwards" || mode === "redelivered-late");
      this.parts.traffic.endFaults();
      if (!isDue) pause?.release();
      result = { answer, ...(isDue && (await this.deliverAgain(job, action, mode, pause))) };
    });
    return result;
  }

  private async deliverAgain(
    job: QueuedJob,
    action: TimedAction,
    mode: Mode,
    pause: PausedCommandHandle | undefined,
  ): Promise<Pick<Outcome, "redelivery" | "finalError">> {
    const { testbed } = this;
    const { traffic, processes } = this.parts;
    const { commands } = traffic.log;
    const expires = mode === "redelivered-late" || pause?.fault.name === LONG_PAUSE;
    if (expires && !(await testbed.expireLeases(pause, action.job))) {
      pause?.release();
      return { redelivery: "needless" };
    }
    // Keep the first worker's locks from expiring while it is paused, because this test is about command order and not
    // lock expiry.
    const thaw = await testbed.freezeLeases();
    await this.holdWorkers();
    const sentBefore = commands.length;
    this.expectedFinalCommands = this.countFinalCommands() + 1;
    traffic.describesStatements = true;
    // If the same process receives the job both times, give the second delivery its own column in the report's
    // timeline.
    const lane = processes.workers.length === 1 ? `${processes.workers[0]!.name}, again` : undefined;
    traffic.lane = lane;
    const requeued = await job.putAgain(action.job!.row?.kept ?? []);
    const states = (await readKnownJobs(this.parts.data, new Map())).map(({ state }) => state);
    // Only Bull and BullMQ still list a job as running after it was put back, and they list it only once. Any other
    // running job is a follow-up job, such as one that an outbox's relay has added.
    const bullQueue = await this.findBullQueue(action.job!);
    const isFollowUpPaused = states.includes("running") && (states.includes("ready") || !bullQueue);
    // The paused command may be a follow-up job's, which any worker can have taken.
    const isSecondPaused = pause !== undefined && !processes.listWorkerNames("first").includes(pause.sender);
    const isTaken = await this.offerKnown(requeued, action.job!, isSecondPaused ? "first" : "second");
    const hasBegun = () =>
      !isTaken ||
      commands
        .slice(sentBefore)
        .some((command) => !isQueueCommand(command, action.job!) && !traffic.isBackgroundKind(command.kind));
    const secondRun = this.freeWorkers()
      .then(() => this.awaitStep(hasBegun))
      .then(() => testbed.waitForBackgroundWork(action.backgroundMs));
    // Extend the second worker's timeout by the idle period that detects a job's end. Otherwise that period would look
    // like waiting for a lock.
    const timing = { answerMs: action.backgroundMs + LOCK_RETRY_WAIT_MS, backgroundMs: action.backgroundMs };
    const hasEnded = (await testbed.waitForRival(secondRun, timing)) === "finished" && !(await this.retriesLock());
    testbed.duringPause = commands.slice(sentBefore);
    traffic.lane = undefined;
    traffic.gate.open();
    await thaw();
    this.expectedFinalCommands = 2;
    // A second worker that still waits for the lock has not skipped the job, and may outwait this run.
    const isKilled = mode === "redelivered-and-killed" && hasEnded;
    // Bull and BullMQ fail a job for good with the same script that completes one, so only its arguments tell.
    const sent = testbed.duringPause.map(({ words = [] }) => words);
    const finalError = isKilled && bullQueue ? findFinalError(bullQueue, sent) : undefined;
    if (isKilled) {
      traffic.addTimelineEntry(pause!.sender, "life", "is killed and restarted");
      pause!.kill();
    } else pause?.release();
    await secondRun;
    if (!hasEnded) await this.awaitLockRetries();
    if (!isTaken) return { redelivery: requeued ? "not taken" : "locked" };
    if (!hasEnded) return { redelivery: "waited" };
    return { redelivery: isFollowUpPaused ? "follow-up paused" : "ended", finalError };
  }

  private async findBullQueue({ sources }: DequeuedJob): Promise<BullQueue | undefined> {
    const queues = listBullQueues(await listKeyCopies(this.parts.data.redis));
    return queues.find(({ keyStart }) => sources.some((name) => name.startsWith(keyStart)));
  }

  async awaitLockRetries(): Promise<void> {
    for (let tries = 0; tries < MAX_LOCK_RETRIES && (await this.retriesLock()); tries++);
  }

  /**
   * Waits to see whether a worker that failed to get a lock tries again. Otherwise a worker that sleeps before retrying
   * would seem to have skipped the job.
   */
  private async retriesLock(): Promise<boolean> {
    const { traffic, processes } = this.parts;
    const job = this.recordedJob?.facts;
    const isOfQueue = (command: ProxiedCommand) => job?.library !== undefined && isQueueCommand(command, job);
    const refused = processes
      .listWorkerNames("second")
      .flatMap((name) => traffic.findRefusedLock(name, isOfQueue) ?? []);
    if (refused.every((command) => this.refusalsWithoutRetry.has(command))) return false;
    const { workCount } = traffic;
    for (let ms = 0; workCount === traffic.workCount && ms < LOCK_RETRY_WAIT_MS; ms += 10) await this.sleep(10);
    await processes.waitUntilIdle();
    if (workCount < traffic.workCount) return true;
    for (const command of refused) this.refusalsWithoutRetry.add(command);
    return false;
  }

  async overtake(action: TimedAction): Promise<Answer> {
    const { testbed } = this;
    const { traffic, backgroundWindowMs } = this.parts;
    let answer!: Answer;
    await testbed.withFaults(async () => {
      const readAdded = await this.beginAdding();
      const answering = action.start();
      await Promise.race([answering, testbed.nextPause()]);
      const pause = traffic.log.pauses.shift();
      traffic.endFaults();
      const isTaken = await this.offerKnown(await readAdded(), action.job!, "first");
      const jobRun = this.freeWorkers().then(() => testbed.waitForBackgroundWork(action.backgroundMs));
      await testbed.waitForRival(jobRun, action);
      pause?.release();
      [answer] = await Promise.all([answering, jobRun]);
      // A job that did not find its data may sleep and retry, so wait for it to finish.
      await this.completion.wait(action.job!, isTaken ? backgroundWindowMs : action.job!.waitedMs + backgroundWindowMs);
    });
    return answer;
  }

  private sleep(ms: number): Promise<void> {
    return sleep(ms, undefined, { signal: this.parts.signal });
  }
}
