import { z } from "zod";
import { statusSchema } from "../../results/common-schema.ts";
import { convergeCrdtSchema } from "../../results/converge-schema.ts";
import { convergePlanSchema } from "../plan.ts";

/** The order for an agent: one shard of a campaign. */
export const shardOrderSchema = z.object({
  schema: z.literal("harness.shard/1"),
  /** Id of the campaign's result. */
  campaign: z.string(),
  /** The whole plan, with `shard`. Paths in it are those of the machine that started the campaign. */
  plan: convergePlanSchema.required({ shard: true }),
  /** The SHA-256 of each user's module, by its name on the command line. */
  modules: z.record(z.string(), z.string()),
});

export type ShardOrder = z.infer<typeof shardOrderSchema>;

const fileName = z.string().regex(/^counterexamples\/[\w.-]+$/, "is no file name of a counterexample");

export const shardAnswerSchema = z.object({
  schema: z.literal("harness.shard-answer/1"),
  agent: z.object({ name: z.string(), cpu: z.string(), cores: z.int() }),
  startedAt: z.iso.datetime(),
  run: z.object({
    mode: z.enum(["fuzz", "zoo", "exhaustive"]),
    seed: z.int(),
    threads: z.int(),
    status: statusSchema,
    statusReason: z.string(),
    crdts: z.array(convergeCrdtSchema),
    warnings: z.array(z.string()),
    durationMs: z.number(),
    files: z.record(fileName, z.string()),
  }),
});

export type ShardAnswer = z.infer<typeof shardAnswerSchema>;

/** The progress that an agent reports while it runs a shard. */
export const shardProgressSchema = z.object({
  agent: z.string(),
  schedules: z.number(),
  schedulesPerSecond: z.number(),
  failed: z.number(),
});

/** The part of BullMQ that is used here. The user installs the package. The command loads it only for agents, and passes it in. */
export interface Bullmq {
  Queue: new (name: string, options: BullmqOptions) => BullmqQueue;
  QueueEvents: new (name: string, options: BullmqOptions) => BullmqQueueEvents;
  Worker: new (
    name: string,
    process: (job: BullmqJob, token?: string) => Promise<unknown>,
    options: BullmqOptions & {
      name: string;
      autorun: boolean;
      concurrency: number;
      lockDuration: number;
      stalledInterval: number;
      maxStalledCount: number;
      drainDelay: number;
    },
  ) => BullmqWorker;
  /** Thrown by a processor that has put its job back. */
  WaitingError: new () => Error;
  /** Thrown for a job that no retry will fix. */
  UnrecoverableError: new (
    message: string,
  ) => Error;
}

interface BullmqOptions {
  connection: object;
  prefix: string;
}

export interface BullmqJob {
  id?: string;
  data: unknown;
  progress: unknown;
  returnvalue: unknown;
  failedReason?: string;
  /** Counts the times that a worker took it. */
  attemptsStarted: number;
  updateProgress(progress: object): Promise<void>;
  moveToWait(token?: string): Promise<unknown>;
  getState(): Promise<string>;
  remove(): Promise<void>;
}

export interface BullmqQueue {
  on(event: "error", listener: (error: Error) => void): void;
  waitUntilReady(): Promise<unknown>;
  addBulk(jobs: { name: string; data: object; opts: object }[]): Promise<unknown>;
  getJob(id: string): Promise<BullmqJob | undefined>;
  getWorkersCount(): Promise<number>;
  close(): Promise<void>;
}

interface BullmqQueueEvents {
  on(event: "error", listener: (error: Error) => void): void;
  on(event: "active" | "completed" | "failed" | "progress", listener: (told: { jobId: string }) => void): void;
  waitUntilReady(): Promise<unknown>;
  close(): Promise<void>;
}

export interface BullmqWorker {
  on(event: "error", listener: (error: Error) => void): void;
  on(event: "active" | "completed" | "failed", listener: (job: BullmqJob | undefined) => void): void;
  on(event: "lockRenewalFailed", listener: (ids: string[]) => void): void;
  on(event: "drained", listener: () => void): void;
  waitUntilReady(): Promise<unknown>;
  run(): Promise<void>;
  close(force?: boolean): Promise<void>;
}

/** The prefix of all Redis keys of agents and their campaigns. */
export const AGENTS_PREFIX = "holdfast";
