import type { Job, Queue } from "bullmq";
import { z } from "zod";
import { messageOf, UnavailableError } from "../core/errors.ts";
import { formatShard, type MergedShard, type Shard } from "../results/shards.ts";
import { sum } from "../statistics/sums.ts";
import { AGENTS_PREFIX, type Bullmq } from "./bullmq.ts";
import { type Signature, shardProgressSchema } from "./messages.ts";

export interface AgentCampaignOptions<Answer> {
  bullmq: Bullmq;
  /** Options of ioredis. */
  connection: object;
  queue: string;
  /** The unique id of the campaign. */
  campaign: string;
  makeOrder(shard: Shard): object;
  answerSchema: z.ZodType<Answer>;
  /** What an answer adds to the progress. */
  count(answer: Answer): { schedules: number; failed: number };
  shards: number;
  signal: AbortSignal;
  onAnswer(answered: AnsweredShard<Answer>): void;
  onProgress(progress: AgentsProgress): void;
  /** Prints the warning that no agent takes shards. */
  tell(line: string): void;
}

export interface AnsweredShard<Answer> {
  shard: Shard;
  answer: Answer;
  /** How many times an agent took the shard, including agents that were lost. */
  attempts: number;
}

export function describeAnswered(
  { shard, answer, attempts }: AnsweredShard<Signature>,
  durationMs: number,
): MergedShard {
  const { name, cpu, cores } = answer.agent;
  return { shard: formatShard(shard), id: name, startedAt: answer.startedAt, durationMs, cpu, cores, attempts };
}

interface AgentsProgress {
  done: number;
  of: number;
  agents: number;
  schedules: number;
  schedulesPerSecond: number;
  failed: number;
}

/** Unanswered shards are polled this often, because events are missed while a connection is down. */
const POLL_INTERVAL_MS = 2_000;
const WARN_IDLE_EVERY_MS = 15_000;
/** If one agent lacks a module, the next agent may have it. */
const ATTEMPTS = 3;
const KEPT_S = 24 * 3600;

/**
 * Puts the shards of a campaign into a queue, and collects one answer for each shard. After the signal, it returns the
 * answers so far.
 * @throws UnavailableError when agents gave a shard up, with their reason
 */
export async function runOnAgents<Answer>(options: AgentCampaignOptions<Answer>): Promise<AnsweredShard<Answer>[]> {
  const { bullmq, connection, queue: name, signal } = options;
  const queue = new bullmq.Queue(name, { connection, prefix: AGENTS_PREFIX });
  const events = new bullmq.QueueEvents(name, { connection, prefix: AGENTS_PREFIX });
  // BullMQ reconnects by itself, and polling finds what was missed.
  queue.on("error", () => {});
  events.on("error", () => {});
  const collector = new Collector(queue, options);
  try {
    await Promise.all([queue.waitUntilReady(), events.waitUntilReady()]);
    for (const event of ["completed", "failed", "progress", "active"] as const) {
      events.on(event, ({ jobId }: { jobId: string }) => collector.poll(jobId));
    }
    await queue.addBulk(collector.orders());
    const timer = setInterval(() => collector.pollAll(), POLL_INTERVAL_MS);
    const abort = () => collector.stop();
    signal.addEventListener("abort", abort, { once: true });
    if (signal.aborted) abort();
    try {
      return await collector.all;
    } finally {
      clearInterval(timer);
      signal.removeEventListener("abort", abort);
      await collector.takeBack();
    }
  } finally {
    await Promise.allSettled([events.close(), queue.close()]);
  }
}

/** What is known of the shards of one campaign. */
class Collector<Answer> {
  private readonly completion = Promise.withResolvers<AnsweredShard<Answer>[]>();
  readonly all = this.completion.promise;
  private readonly queue: Queue;
  private readonly options: AgentCampaignOptions<Answer>;
  private readonly open = new Set<string>();
  private readonly polling = new Set<string>();
  private readonly answered = new Map<number, AnsweredShard<Answer>>();
  private readonly running = new Map<string, z.infer<typeof shardProgressSchema>>();
  private warnedIdleMs = performance.now() - WARN_IDLE_EVERY_MS + 5_000;

  constructor(queue: Queue, options: AgentCampaignOptions<Answer>) {
    this.queue = queue;
    this.options = options;
    this.all.catch(() => {});
  }

  orders() {
    const { makeOrder, shards: count } = this.options;
    return Array.from({ length: count }, (_, index) => {
      const jobId = this.idOf(index);
      this.open.add(jobId);
      const kept = { age: KEPT_S };
      return {
        name: "shard",
        data: makeOrder({ index, count }),
        // BullMQ ignores a second job with the same id.
        opts: {
          jobId,
          attempts: ATTEMPTS,
          backoff: { type: "fixed", delay: 500 },
          removeOnComplete: kept,
          removeOnFail: kept,
        },
      };
    });
  }

  private idOf(index: number): string {
    return `${this.options.campaign}.${index}`;
  }

  pollAll(): void {
    for (const id of this.open) this.poll(id);
    void this.warnWhenIdle();
  }

  poll(id: string): void {
    if (!this.open.has(id) || this.polling.has(id)) return;
    this.polling.add(id);
    this.collectShard(id)
      // The connection is down. The next poll tries again.
      .catch(() => {})
      .finally(() => this.polling.delete(id));
  }

  private async collectShard(id: string): Promise<void> {
    const job = await this.queue.getJob(id);
    if (!job) {
      this.completion.reject(
        new UnavailableError(
          `Shard ${id} of the search is missing from the agents' queue, which was emptied during the run. Start the run again.`,
          {
            code: "SHARD_GONE",
          },
        ),
      );
      return;
    }
    const state = await job.getState();
    if (state === "completed") {
      // Read the job again: it may have completed after the first read.
      const ended = (await this.queue.getJob(id)) ?? job;
      this.take(id, ended);
    } else if (state === "failed") this.giveUp(job);
    else this.note(id, job);
  }

  private take(id: string, job: Job): void {
    const index = Number(id.slice(this.options.campaign.length + 1));
    if (!this.open.delete(id)) return;
    this.running.delete(id);
    const parsed = this.options.answerSchema.safeParse(job.returnvalue);
    if (!parsed.success) {
      this.completion.reject(
        new UnavailableError(`An agent's answer cannot be read: ${z.prettifyError(parsed.error)}`),
      );
      return;
    }
    const { data: answer } = parsed;
    const shard = { index, count: this.options.shards };
    const answered = { shard, answer, attempts: job.attemptsStarted };
    this.answered.set(index, answered);
    this.options.onAnswer(answered);
    this.reportProgress();
    if (this.open.size === 0) this.stop();
  }

  private giveUp({ id, failedReason }: Job): void {
    this.completion.reject(
      new UnavailableError(
        `The agents could not run shard ${id} of the search: ${failedReason?.replace(/\.$/, "") ?? "unknown error"}. The results of the other shards are in the run folder.`,
        { code: "SHARD_FAILED" },
      ),
    );
  }

  private note(id: string, { progress }: Job): void {
    const parsed = shardProgressSchema.safeParse(progress);
    if (parsed.success) this.running.set(id, parsed.data);
    this.reportProgress();
  }

  private reportProgress(): void {
    const done = [...this.answered.values()].map(({ answer }) => this.options.count(answer));
    const now = [...this.running.values()];
    this.options.onProgress({
      done: this.answered.size,
      of: this.options.shards,
      agents: new Set(now.map(({ agent }) => agent)).size,
      schedules: sum(done, ({ schedules }) => schedules) + sum(now, ({ schedules }) => schedules),
      schedulesPerSecond: sum(now, ({ schedulesPerSecond }) => schedulesPerSecond),
      failed: sum([...done, ...now], ({ failed }) => failed),
    });
  }

  private async warnWhenIdle(): Promise<void> {
    const nowMs = performance.now();
    if (nowMs - this.warnedIdleMs < WARN_IDLE_EVERY_MS || this.running.size > 0) return;
    this.warnedIdleMs = nowMs;
    const workers = await this.queue.getWorkersCount().catch(() => undefined);
    if (workers === 0) {
      this.options.tell(
        `No agent has taken any work from ${this.options.queue} yet. Start agents of the same Holdfast version: harness agent --redis URL`,
      );
    }
  }

  /** Resolves `all` with the answers so far. */
  stop(): void {
    this.completion.resolve([...this.answered.values()].sort((a, b) => a.shard.index - b.shard.index));
  }

  /** Removes the unanswered shards that no agent is running from the queue. */
  async takeBack(): Promise<void> {
    await Promise.allSettled(
      [...this.open].map(async (id) => {
        const job = await this.queue.getJob(id);
        if (job && (await job.getState()) !== "active") await job.remove();
      }),
    );
  }
}

/** The error for a Redis of the agents that cannot be used. */
export const agentsUnavailable = (address: string, error: unknown): UnavailableError =>
  new UnavailableError(
    `The agents' Redis server, ${address}, cannot be used: ${explained(messageOf(error).replace(/[.!]+$/, ""))}. ` +
      "Start it, or pass another server's URL to both `harness agent --redis` and the search's --agents option.",
    { code: "AGENTS_REDIS", cause: error },
  );

function explained(message: string): string {
  if (/ECONNREFUSED|ENOENT/.test(message)) return `nothing listens there (${message})`;
  if (/ENOTFOUND|EAI_AGAIN/.test(message)) return `there is no such host (${message})`;
  return message;
}
