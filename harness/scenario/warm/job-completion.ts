// Finds out when a job has ended, and which commands of the workers belong to their timers.
import { setTimeout as sleep } from "node:timers/promises";
import { hasRole } from "../../program/queues.ts";
import type { TakenJob } from "../outcome.ts";
import { isQueueCommand } from "../search/job.ts";
import type { QueuedJob } from "./queued-job.ts";
import type { TestbedParts } from "./testbed-parts.ts";
import type { WarmCommand } from "./traffic.ts";

/** A job that never rests is watched this many times as long as the rest that would end it. */
const MAX_IDLE_PERIODS = 40;
/** A command that comes after a longer rest is no part of a burst. */
const MIN_TIMER_GAP_MS = 300;
/** A job that seems to be under way is given up after this rest. */
const MAX_IDLE_WHILE_BUSY_MS = 40_000;
const POLL_INTERVAL_MS = 10;

export class JobCompletion {
  private readonly parts: TestbedParts;

  constructor(parts: TestbedParts) {
    this.parts = parts;
  }

  /**
   * A job has no answer, so it has ended when the workers have rested this long, with no open transaction. Resolves with its longest rest before.
   * Unlike a silence, a rest is as long on a busy machine.
   * @param seemsBusy while this is true, the job may rest for longer
   */
  async wait(job: TakenJob, idleMs: number, seemsBusy = async () => false): Promise<number> {
    const { traffic, processes, effects, backgroundWindowMs } = this.parts;
    const { commands } = traffic.log;
    const workers = this.parts.processes.listWorkerNames("any");
    const endMs = traffic.nowMs() + MAX_IDLE_PERIODS * Math.max(idleMs, backgroundWindowMs);
    let [idleForMs, longestMs, seen, effectMs] = [0, 0, commands.length, effects.lastMs];
    const goesOn = async () =>
      idleForMs < idleMs ||
      traffic.hasOpenTransaction(workers) ||
      (idleForMs < MAX_IDLE_WHILE_BUSY_MS && (await seemsBusy()));
    while ((await goesOn()) && traffic.nowMs() < endMs) {
      const wasBusy = idleForMs <= MIN_TIMER_GAP_MS || (await seemsBusy());
      const polledAtMs = traffic.nowMs();
      await sleep(POLL_INTERVAL_MS, undefined, { signal: this.parts.signal });
      if (await processes.isIdle()) idleForMs += traffic.nowMs() - polledAtMs;
      const fresh = commands.slice(seen);
      if (idleForMs > MIN_TIMER_GAP_MS) this.learnTimers(fresh, commands.slice(0, seen), job, wasBusy);
      if (effects.lastMs > effectMs || fresh.some(({ kind }) => !traffic.isBackgroundKind(kind)))
        [longestMs, idleForMs] = [Math.max(longestMs, idleForMs), 0];
      [seen, effectMs] = [seen + fresh.length, effects.lastMs];
    }
    return longestMs;
  }

  /**
   * Call it when the first worker has taken a job. Returns a function that tells whether that job is still under way: its queue says so, or its
   * worker has not asked for the next one. A worker that does several jobs at once asks at any time.
   */
  trackWorker(job: QueuedJob): () => Promise<boolean> {
    const { traffic } = this.parts;
    const { commands } = traffic.log;
    const workers = this.parts.processes.listWorkerNames("first");
    const claims = commands.map(({ kind }) => kind).filter((kind) => traffic.isBackgroundKind(kind));
    const sentBefore = commands.length;
    // A worker that listens need not ask.
    const hasAsked = () =>
      job.isNotified ||
      workers.some((name) => traffic.isBlocked(name)) ||
      commands.slice(sentBefore).some(({ sender, kind }) => workers.includes(sender) && claims.includes(kind));
    return async () => !hasAsked() || (await this.parts.data.listKeyNames()).some((key) => hasRole("running", key));
  }

  /**
   * Takes commands that have come after a rest. One of the queue is that of a timer, unless it is new and may acknowledge a job that is under way.
   * So is any that another process has sent, too.
   */
  private learnTimers(
    fresh: readonly WarmCommand[],
    earlier: readonly WarmCommand[],
    job: TakenJob,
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
