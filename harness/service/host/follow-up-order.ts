// Postpones delayed follow-up jobs until two jobs have both ended, and observes whether that order was kept.
import { setTimeout as sleep } from "node:timers/promises";
import type { JobOverlap } from "../data/outcome.ts";
import { identifyJob, type KnownJob, POSTPONED_BY_MS } from "../queues/known-job.ts";
import { isOpen, readKnownJobs } from "../queues/known-jobs.ts";
import type { TestbedDependencies } from "./testbed-parts.ts";

const JOB_TIMEOUT_MS = 30_000;

export class FollowUpOrder {
  private readonly parts: TestbedDependencies;
  /** For each job seen so far, whether a producer added it. */
  private readonly isOrigin = new Map<string, boolean>();
  private readonly postponed = new Map<string, KnownJob>();
  private isFollowUpPaused = false;
  private hasConcluded = false;
  private postponing: Promise<unknown> = Promise.resolve();

  constructor(parts: TestbedDependencies) {
    this.parts = parts;
  }

  /** Call this when a producer has ended, before a worker may take its job. */
  async noteProducer(): Promise<void> {
    await this.read(true);
  }

  /** Call this when the first job is paused. */
  async notePause(): Promise<void> {
    this.isFollowUpPaused = this.hasFollowUpBegun(await this.read(false));
  }

  /** Waits until at most `count` of the producers' jobs are ready or running. Resolves with all jobs. */
  async awaitOrigins(count: number): Promise<KnownJob[]> {
    const isActive = (job: KnownJob) => this.isOrigin.get(identifyJob(job)) && isOpen(job) && job.state !== "delayed";
    for (
      const endMs = performance.now() + JOB_TIMEOUT_MS;
      ;
      await sleep(10, undefined, { signal: this.parts.signal })
    ) {
      const jobs = await this.read(false);
      if (jobs.filter(isActive).length <= count || performance.now() > endMs) return jobs;
    }
  }

  /** Call this once the first job has been released. The follow-up jobs then get their times back. */
  async conclude(): Promise<JobOverlap["followUps"]> {
    const { data, waits } = this.parts;
    const jobs = await this.awaitOrigins(0);
    this.hasConcluded = true;
    await this.postponing;
    for (const job of this.postponed.values()) await job.setDueAt(data, job.dueAtMs);
    await waits.lookForDueJobs();
    if (this.isFollowUpPaused) return "paused";
    const hasOpenOrigin = jobs.some((job) => this.isOrigin.get(identifyJob(job)) && isOpen(job));
    return hasOpenOrigin || this.hasFollowUpBegun(jobs) ? "overlapped" : "last";
  }

  private hasFollowUpBegun(jobs: readonly KnownJob[]): boolean {
    const delayed = jobs.filter(({ state }) => state === "delayed").map(identifyJob);
    return [...this.isOrigin].some(([id, isOrigin]) => !isOrigin && !delayed.includes(id));
  }

  private async read(isOrigin: boolean): Promise<KnownJob[]> {
    const jobs = await readKnownJobs(this.parts.data, new Map());
    for (const id of jobs.map(identifyJob)) if (!this.isOrigin.has(id)) this.isOrigin.set(id, isOrigin);
    for (const job of jobs) {
      const id = identifyJob(job);
      if (this.hasConcluded || job.state !== "delayed" || this.isOrigin.get(id) || this.postponed.has(id)) continue;
      this.postponed.set(id, job);
      this.postponing = this.postponing.then(() => job.setDueAt(this.parts.data, job.dueAtMs + POSTPONED_BY_MS));
    }
    await this.postponing;
    return jobs;
  }
}
