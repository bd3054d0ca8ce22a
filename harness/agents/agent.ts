import { availableParallelism, cpus, hostname } from "node:os";
import type { Job, Worker } from "bullmq";
import { z } from "zod";
import { messageOf } from "../core/errors.ts";
import { formatShard, type Shard } from "../results/shards.ts";
import { commandPid } from "../sandbox/current.ts";
import { AGENTS_PREFIX, type Bullmq } from "./bullmq.ts";
import type { ShardProgress, Signature } from "./messages.ts";

/** An order that an agent has read. */
export interface AgentWork {
  campaign: string;
  shard: Shard;
  /** Resolves with the answer, without its signature. */
  run(signal: AbortSignal, onProgress: (progress: ShardProgress) => void): Promise<object>;
}

interface AgentOptions {
  bullmq: Bullmq;
  /** Options of ioredis. */
  connection: object;
  queue: string;
  name: string;
  /** If an agent is silent for this long, another agent takes its shard. */
  leaseMs: number;
  /** The agent ends after this time without a shard. Absent: it runs until the signal. */
  untilIdleMs?: number | undefined;
  /** @throws ZodError if the data of a job are no order */
  read(data: unknown): AgentWork;
  /** Ends the agent. Its running shard goes back into the queue. */
  signal: AbortSignal;
  /** Prints a line of the agent's log. */
  tell(line: string): void;
}

/** If this many agents ended without an answer while they ran a shard, the shard itself probably ends them. */
const MAX_LOSSES = 5;
const PROGRESS_EVERY_MS = 500;

/**
 * Runs shards from a queue, one at a time, until the signal comes or `untilIdleMs` has passed. Returns the number of
 * finished shards.
 */
export async function runAgent(options: AgentOptions): Promise<number> {
  const { bullmq, connection, queue, name, leaseMs, signal, tell } = options;
  let finished = 0;
  let idleSinceMs = performance.now();
  let running = 0;
  /** By job id: aborted when the lease is lost, because another agent may have the shard then. */
  const lost = new Map<string, AbortController>();

  const worker: Worker = new bullmq.Worker(
    queue,
    async (job, token) => {
      running += 1;
      const loss = new AbortController();
      lost.set(job.id ?? "", loss);
      try {
        return await runShard(job, token, loss.signal, options);
      } finally {
        lost.delete(job.id ?? "");
        running -= 1;
        idleSinceMs = performance.now();
      }
    },
    {
      connection,
      prefix: AGENTS_PREFIX,
      name,
      autorun: false,
      concurrency: 1,
      drainDelay: 1,
      lockDuration: leaseMs,
      stalledInterval: Math.max(500, leaseMs / 2),
      maxStalledCount: MAX_LOSSES,
    },
  );
  worker.on("error", (error) => tell(`agent ${name}: ${messageOf(error)}`));
  worker.on("lockRenewalFailed", (ids) => {
    for (const id of ids) lost.get(id)?.abort();
  });
  worker.on("completed", () => {
    finished += 1;
  });
  await worker.waitUntilReady();
  const ended = worker.run();
  tell(`agent ${name} takes shards from ${queue}`);
  await untilOver(options, () => (running > 0 ? 0 : performance.now() - idleSinceMs));
  // On the signal, a running shard goes back into the queue. So closing does not take long.
  await worker.close();
  await ended.catch((error) => tell(`agent ${name}: ${messageOf(error)}`));
  if (signal.aborted) tell(`agent ${name} is exiting after finishing ${finished}`);
  return finished;
}

async function untilOver({ signal, untilIdleMs }: AgentOptions, idleMs: () => number): Promise<void> {
  await new Promise<void>((resolve) => {
    const timer = setInterval(() => {
      if (signal.aborted || (untilIdleMs !== undefined && idleMs() >= untilIdleMs)) over();
    }, 100);
    const over = () => {
      clearInterval(timer);
      signal.removeEventListener("abort", over);
      resolve();
    };
    signal.addEventListener("abort", over);
    if (signal.aborted) over();
  });
}

async function runShard(
  job: Job,
  token: string | undefined,
  lost: AbortSignal,
  options: AgentOptions,
): Promise<Signature> {
  const { bullmq, name, tell, signal } = options;
  const work = readOrder(job, options);
  const shard = `part ${formatShard(work.shard)} of ${work.campaign}`;
  const putBack = async () => {
    await job.moveToWait(token);
    tell(`agent ${name}: ${shard} goes back`);
    return new bullmq.WaitingError();
  };
  // A job that was taken when the signal came has not begun.
  if (signal.aborted) throw await putBack();
  tell(`agent ${name}: ${shard}${job.attemptsStarted > 1 ? `, attempt ${job.attemptsStarted}` : ""}`);
  const startedAt = new Date().toISOString();
  const answer = await work.run(AbortSignal.any([signal, lost]), progressReporter(job, name));
  if (lost.aborted) throw new Error(`agent ${name} timed out: ${shard} was reassigned`);
  if (signal.aborted) throw await putBack();
  const [cpu] = cpus();
  return {
    ...answer,
    agent: { name, cpu: cpu?.model.trim() || "unknown", cores: availableParallelism() },
    startedAt,
  };
}

function readOrder({ data }: Job, { read, bullmq }: AgentOptions): AgentWork {
  try {
    return read(data);
  } catch (error) {
    if (!(error instanceof z.ZodError)) throw error;
    throw new bullmq.UnrecoverableError(`the agent cannot parse this task: ${z.prettifyError(error)}`);
  }
}

function progressReporter(job: Job, agent: string) {
  let reportedMs = Number.NEGATIVE_INFINITY;
  return ({ schedules, schedulesPerSecond, failed }: ShardProgress): void => {
    const nowMs = performance.now();
    if (nowMs - reportedMs < PROGRESS_EVERY_MS) return;
    reportedMs = nowMs;
    // Progress is only displayed, so a lost update does not matter.
    job.updateProgress({ agent, schedules, schedulesPerSecond, failed }).catch(() => {});
  };
}

/** A name that is unique among the agents of all machines. */
export const defaultAgentName = (): string => `${hostname()}.${commandPid()}`;
