import type { ChangedDefault, LockNode } from "./lock-adapter.ts";
import type { NeededPackage } from "./module-ref.ts";

/** A job in the queue. */
export interface QueuedJob {
  job: string;
  /** The key for the lock. */
  key: string;
  /** How long the job takes, in microseconds. */
  durationUs: number;
}

/** A job that the queue gave to a worker. */
export interface Delivery extends QueuedJob {
  /** The id of the message in the queue. */
  id: string;
  /** 1 for the first delivery of this job to any worker, 2 for the second, and so on. */
  attempt: number;
  /**
   * Resolves with `true` if this is still the latest delivery of the job. `false`: another worker has the job, or it is
   * done. Rejects if the queue cannot say.
   */
  look(): Promise<boolean>;
  /**
   * Acknowledges the job, and resolves when the queue has confirmed it. It can be called again. Rejects with a
   * `DeliveryGoneError` if another worker has the job by now. After any other error, it is not known whether the job is
   * acknowledged.
   */
  ack(): Promise<void>;
  /**
   * A record that the job is done, which outlives this delivery. Only a queue that cannot acknowledge inside a lock
   * needs it.
   */
  doneMarker?: { exists(): Promise<boolean>; set(): Promise<void> };
}

/** The delivery certainly cannot be acknowledged any more. Every error with this code counts as such an error. */
export interface DeliveryGoneError extends Error {
  code: "DELIVERY_GONE";
}

/** A message from the queue to a worker. */
export interface QueueEvent {
  /**
   * `stalled`: the job had no lock, and another worker gets it. `lock lost`: a renewal failed. `failed`: the queue does
   * not deliver it again.
   */
  event: "stalled" | "lock lost" | "failed" | "error";
  job?: string | undefined;
  message?: string;
}

/** Handles one delivery. If it does not acknowledge the delivery, the queue must deliver the job again. */
export type DeliveryHandler = (delivery: Delivery) => Promise<void>;

export interface QueueContext {
  node: LockNode;
  keyPrefix: string;
  /** The name of the consumer. It is different in each worker process. */
  consumer: string;
  /** If a message is not acknowledged after this time, in ms, the queue may deliver it again. */
  visibilityMs: number;
  /** How often a worker looks for messages whose visibility timeout has passed, in ms. */
  claimIntervalMs: number;
  /** How many deliveries the worker handles at the same time. */
  concurrency: number;
  /** The options of the queue, from the command line or the configuration. */
  options?: Readonly<Record<string, unknown>>;
  /** Gets the messages of the queue. */
  onEvent?: (event: QueueEvent) => void;
}

/** The argument of `createProducer`. */
export type QueueProducerContext = Pick<QueueContext, "node" | "keyPrefix" | "visibilityMs" | "options">;

/** The part of the queue that a worker uses. */
export interface QueueConsumer {
  /** Starts to deliver jobs. Resolves when the consumer is connected. */
  start(handler: DeliveryHandler): Promise<void>;
  /** Takes no more messages. Running deliveries go on. */
  pause(): Promise<void>;
  close(): Promise<void>;
}

/** The part of the queue that adds jobs. Network faults do not reach it, but faults of the queue's server do. */
export interface QueueProducer {
  /** An optimization for high rates: jobs that are added before the next tick may be sent in one write. */
  beginBatch?(): void;
  setup(): Promise<void>;
  /** Resolves when the queue confirmed the message. */
  add(job: QueuedJob): Promise<void>;
  /** How many messages are waiting (never delivered) and pending (delivered, but not acknowledged). */
  depth(): Promise<{ waiting: number; pending: number }>;
  /**
   * Makes all scheduled retries due now. Needed if workers schedule retries by their own clocks, which a fault may have
   * set ahead.
   */
  promoteRetries?(): Promise<void>;
  /**
   * How many of these commands, counted by their names in lower case, were the queue's. Without this, a run in which
   * queue and lock share a server cannot say how many commands the lock sends.
   */
  countOwnCommands?(calls: Readonly<Record<string, number>>): number;
  close(): Promise<void>;
}

/** The exports of a queue module, by name or in the default export. */
export interface QueueModule {
  createConsumer(context: QueueContext): QueueConsumer;
  createProducer(context: QueueProducerContext): QueueProducer;
  /** Packages that the user must install. */
  packages?: readonly NeededPackage[];
  /** The options of the library that differ from its defaults. */
  changedDefaults?: readonly ChangedDefault[];
}

/**
 * The `attempts` of the BullMQ jobs that Holdfast adds. It is an ordinary value, so that a handler which wastes
 * attempts loses jobs.
 */
export const BULLMQ_ATTEMPTS = 3;
