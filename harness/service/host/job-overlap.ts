// Runs a second, different job while the first job, or its producer, is paused at one of its commands.

import { setTimeout as sleep } from "node:timers/promises";
import { listKeyCopies } from "../../redis/key-copies.ts";
import { measureSlowdown } from "../clock.ts";
import type { Answer, DequeuedJob, JobOverlap } from "../data/outcome.ts";
import { isOpen, isRunning, readKnownJobs } from "../queues/known-jobs.ts";
import { hasRole } from "../queues/queues.ts";
import type { TimedAction } from "../scenario/testbed.ts";
import type { Mode } from "../scenario/trial.ts";
import type { JobDeliveryController, JobDeliveryDependencies } from "./deliveries.ts";
import { FollowUpOrder } from "./follow-up-order.ts";
import type { TestbedDependencies } from "./testbed-parts.ts";

/** How long the second job is offered. A global limit, or a worker that is busy, may rightly keep it waiting. */
const OFFER_MS = { second: 2_000, first: 300 };
/** Added to a producer's usual duration, after which it is assumed to wait for the paused job. */
const PRODUCER_MARGIN_MS = 1_000;
const POLL_INTERVAL_MS = 10;

export class JobOverlapper {
  private readonly parts: TestbedDependencies;
  private readonly testbed: JobDeliveryDependencies;
  private readonly deliveries: JobDeliveryController;

  constructor(parts: TestbedDependencies, testbed: JobDeliveryDependencies, deliveries: JobDeliveryController) {
    this.parts = parts;
    this.testbed = testbed;
    this.deliveries = deliveries;
  }

  /**
   * In the mode `queued-together`, the first job is held before it has done anything. That run is sequential, with both
   * producers ahead of both jobs. `jobs-in-one-worker` without a pause begins in the same way, but one worker then gets
   * both jobs, as from a backlog.
   */
  async play(first: TimedAction, second: TimedAction, mode: Mode): Promise<{ answers: Answer[]; overlap: JobOverlap }> {
    const { testbed, deliveries } = this;
    const { traffic, processes } = this.parts;
    const job = first.job!;
    const overlap: JobOverlap = { isSecondQueued: true, isSecondTaken: false, mayHaveOpenJob: true };
    const isBacklog = mode === "jobs-in-one-worker" && traffic.faults.length === 0;
    const waitsForSecond = isBacklog || mode === "queued-together" || mode === "before-follow-ups";
    const order = mode.endsWith("before-follow-ups") ? new FollowUpOrder(this.parts) : undefined;
    if (isBacklog) await this.timeOutReads();
    let answers: Answer[] = [];
    await testbed.withFaults(async () => {
      const adding = await this.startFirst(first, waitsForSecond, order);
      if (waitsForSecond && !isBacklog) await this.finishTaking();
      await order?.notePause();
      const pause = traffic.log.pauses.shift();
      traffic.endFaults();
      // This test is about the order of commands, so the paused job's locks must not expire.
      const thaw = await testbed.freezeLeases();
      const readAdded = await deliveries.beginAdding();
      const addingSecond = second.start();
      const answerMs = second.answerMs + PRODUCER_MARGIN_MS * measureSlowdown();
      if ((await testbed.waitForRival(addingSecond, { answerMs, backgroundMs: 0 })) === "finished") {
        const added = (await readAdded()).narrowTo(job.sources);
        await order?.noteProducer();
        const worker = mode === "jobs-in-one-worker" ? "first" : "second";
        const offerMs = OFFER_MS[worker] * measureSlowdown() + 3 * job.waitedMs;
        const sentBefore = traffic.log.commands.length;
        // In a single process, the second job needs its own column in the report's timeline.
        if (!waitsForSecond && (worker === "first" || processes.workers.length === 1))
          traffic.lane = `${processes.workers[0]!.name}, job 2`;
        overlap.isSecondQueued = added.names.some((name) => job.sources.includes(name));
        const isTaken =
          overlap.isSecondQueued && (await deliveries.offer(added, worker, offerMs, { label: "job 2" })).length > 0;
        overlap.isSecondTaken = isTaken && (pause !== undefined || !deliveries.hasSentLastStep(0));
        if (mode === "overlapping-jobs") await deliveries.freeWorkers();
        if (isTaken && mode === "before-follow-ups") await order!.awaitOrigins(1);
        else if (isTaken) await this.awaitSecond(second, sentBefore, order);
        traffic.lane = undefined;
      }
      const seemsBusy = deliveries.completion.trackWorker(deliveries.recordedJob!.job);
      await thaw();
      deliveries.expectEndings(2);
      pause?.release();
      traffic.gate.open();
      answers = await Promise.all([adding.answer, addingSecond]);
      overlap.followUps = await order?.conclude();
      await deliveries.completion.wait(job, job.idleMs! + job.waitedMs, seemsBusy);
      await deliveries.awaitLockRetries();
      overlap.mayHaveOpenJob = await this.mayHaveOpenJob(job);
    });
    return { answers, overlap };
  }

  /**
   * Lets the workers' blocking reads time out, as in a long idle period. Only after that does BullMQ start two waiting
   * jobs in the same tick.
   */
  private async timeOutReads(): Promise<void> {
    const { traffic, data, processes } = this.parts;
    await processes.waitUntilIdle();
    if (!traffic.mayBlockForever) await data.unblockClients();
    await processes.waitUntilIdle();
  }

  /**
   * A BullMQ worker pops a marker before it takes its job. If it were held in between, another worker could run both
   * jobs concurrently.
   */
  private async finishTaking(): Promise<void> {
    const { traffic, processes, data, signal } = this.parts;
    const workers = processes.listWorkerNames("first");
    for (const endMs = performance.now() + OFFER_MS.second * measureSlowdown(); performance.now() < endMs;) {
      const passNext = traffic.gate.findNext(workers);
      const jobs = await readKnownJobs(data, new Map());
      if (jobs.some(isRunning)) break;
      if (!jobs.some(({ state }) => state === "ready")) return;
      passNext?.();
      await sleep(POLL_INTERVAL_MS, undefined, { signal });
    }
    // Taking a job sets the marker again. The other workers must pop it, or the second job could not be told by its
    // own.
    traffic.gate.open(processes.listWorkerNames("any").filter((name) => !workers.includes(name)));
    await processes.waitUntilIdle();
  }

  /**
   * Runs the first producer and its job up to the planned pause.
   * @param staysHeld whether the job is only taken, and not begun
   */
  private async startFirst(
    first: TimedAction,
    staysHeld: boolean,
    order?: FollowUpOrder,
  ): Promise<{ answer: Promise<Answer> }> {
    const { testbed, deliveries } = this;
    const { pauses } = this.parts.traffic.log;
    const paused = testbed.nextPause();
    deliveries.expectEndings(1);
    const readAdded = await deliveries.beginAdding();
    const answer = first.start();
    await Promise.race([answer, paused]);
    if (pauses.length > 0) return { answer };
    await order?.noteProducer();
    const isTaken = await deliveries.offerKnown(await readAdded(), first.job!, "first", staysHeld);
    if (!isTaken || staysHeld) return { answer };
    await deliveries.freeWorkers();
    await deliveries.awaitLastStep(0);
    await Promise.race([paused, testbed.waitForBackgroundWork(first.backgroundMs)]);
    return { answer };
  }

  /**
   * Waits until the second job has ended, or waits for something that the first one holds.
   * @param order excludes its follow-up jobs
   */
  private async awaitSecond({ backgroundMs }: TimedAction, sentBefore: number, order?: FollowUpOrder): Promise<void> {
    const { testbed, deliveries } = this;
    const running =
      order?.awaitOrigins(1) ??
      deliveries.awaitLastStep(sentBefore).then(() => testbed.waitForBackgroundWork(backgroundMs));
    await testbed.waitForRival(running, { answerMs: backgroundMs, backgroundMs });
  }

  /** False only if the queue shows that no job waits, now or for a later time. */
  private async mayHaveOpenJob({ sources, tables }: DequeuedJob): Promise<boolean> {
    const known = await readKnownJobs(this.parts.data, new Map());
    if (known.length > 0) return known.some(isOpen);
    const names = [...(await listKeyCopies(this.parts.data.redis)).values()].map(({ key }) => String(key));
    const holdsJobs = (name: string) => hasRole("open", name) || (sources.includes(name) && !hasRole("noJobs", name));
    return tables.length > 0 || names.some(holdsJobs);
  }
}
