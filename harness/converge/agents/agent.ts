import { availableParallelism, cpus, hostname } from "node:os";
import { z } from "zod";
import { messageOf } from "../../core/errors.ts";
import type { ConvergeProgress, ConvergeRun } from "../crdt-run.ts";
import { refuseOtherGenerator } from "../generator.ts";
import type { CrdtRef } from "../plan.ts";
import { counterexampleText } from "../replay-file.ts";
import type { ConvergeOptions } from "../run-converge.ts";
import {
  AGENTS_PREFIX,
  type Bullmq,
  type BullmqJob,
  type BullmqWorker,
  type ShardAnswer,
  type ShardOrder,
  shardOrderSchema,
} from "./messages.ts";

interface AgentOptions {
  bullmq: Bullmq;
  /** Options of ioredis. */
  connection: object;
  queue: string;
  name: string;
  threads: number;
  /** If an agent is silent for this long, another agent takes its shard. */
  leaseMs: number;
  /** The agent ends after this time without a shard. Absent: it runs until the signal. */
  untilIdleMs?: number | undefined;
  /** Runs a shard. */
  run(options: ConvergeOptions): Promise<ConvergeRun>;
  /**
   * Finds the data type of an order on this machine.
   * @param sha256 the hash of the module, if it is a user's module
   * @throws HarnessError if the module is missing or has another hash
   */
  find(ref: CrdtRef, sha256: string | undefined): CrdtRef;
  /** Ends the agent. Its running shard goes back into the queue. */
  signal: AbortSignal;
  /** Prints a line of the agent's log. */
  tell(line: string): void;
}

/** If this many agents ended without an answer while they ran a shard, the shard itself probably ends them. */
const MAX_LOSSES = 5;
const PROGRESS_EVERY_MS = 500;

/** Runs shards from a queue, one at a time, until the signal comes or `untilIdleMs` has passed. Returns the number of finished shards. */
export async function runAgent(options: AgentOptions): Promise<number> {
  const { bullmq, connection, queue, name, leaseMs, signal, tell } = options;
  let finished = 0;
  let idleSinceMs = performance.now();
  let running = 0;
  /** By job id: aborted when the lease is lost, because another agent may have the shard then. */
  const lost = new Map<string, AbortController>();

  const worker: BullmqWorker = new bullmq.Worker(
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
  if (signal.aborted) tell(`agent ${name} ends, and has finished ${finished}`);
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
  job: BullmqJob,
  token: string | undefined,
  lost: AbortSignal,
  options: AgentOptions,
): Promise<ShardAnswer> {
  const { bullmq, name, tell, signal } = options;
  const order = readOrder(job, bullmq);
  const { index, count } = order.plan.shard;
  const shard = `part ${index + 1}/${count} of ${order.campaign}`;
  const putBack = async () => {
    await job.moveToWait(token);
    tell(`agent ${name}: ${shard} goes back`);
    return new bullmq.WaitingError();
  };
  // A job that was taken when the signal came has not begun.
  if (signal.aborted) throw await putBack();
  tell(`agent ${name}: ${shard}${job.attemptsStarted > 1 ? `, attempt ${job.attemptsStarted}` : ""}`);
  const startedAt = new Date().toISOString();
  const run = await options.run(optionsOf(order, job, AbortSignal.any([signal, lost]), options));
  if (lost.aborted) throw new Error(`agent ${name} was silent for too long: ${shard} is another's`);
  if (signal.aborted) throw await putBack();
  const files = Object.fromEntries(Object.entries(run.files).map(([path, file]) => [path, counterexampleText(file)]));
  const [cpu] = cpus();
  return {
    schema: "harness.shard-answer/1",
    agent: { name, cpu: cpu?.model.trim() || "unknown", cores: availableParallelism() },
    startedAt,
    run: { ...run, files },
  };
}

function readOrder({ data }: BullmqJob, { UnrecoverableError }: Bullmq): ShardOrder {
  const parsed = shardOrderSchema.safeParse(data);
  if (parsed.success) return parsed.data;
  throw new UnrecoverableError(`this is no order that an agent can read: ${z.prettifyError(parsed.error)}`);
}

function optionsOf(
  { plan, modules }: ShardOrder,
  job: BullmqJob,
  signal: AbortSignal,
  { threads, find, name }: AgentOptions,
): ConvergeOptions {
  refuseOtherGenerator(plan.generator);
  const { seed, regions, ops, schedules, timeMs, oracles, shard, stepDeadlineMs } = plan;
  return {
    crdts: plan.crdts.map((crdt) => find(crdt, modules[crdt.argument ?? crdt.name])),
    seed,
    shard,
    threads,
    signal,
    regions,
    ops,
    schedules,
    timeMs,
    oracles,
    stepDeadlineMs,
    onProgress: progressReporter(job, name),
  };
}

function progressReporter(job: BullmqJob, agent: string) {
  let reportedMs = Number.NEGATIVE_INFINITY;
  return ({ schedules, schedulesPerSecond, failed }: ConvergeProgress): void => {
    const nowMs = performance.now();
    if (nowMs - reportedMs < PROGRESS_EVERY_MS) return;
    reportedMs = nowMs;
    // Progress is only displayed, so a lost update does not matter.
    job.updateProgress({ agent, schedules, schedulesPerSecond, failed }).catch(() => {});
  };
}

/** A name that is unique among the agents of all machines. */
export const defaultAgentName = (): string => `${hostname()}.${process.pid}`;
