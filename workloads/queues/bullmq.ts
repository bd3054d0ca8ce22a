import { randomUUID } from "node:crypto";
import type { Worker as BullmqWorker, Job, JobType } from "bullmq";
import type { Redis } from "ioredis";
import { z } from "zod";
import { type ChangedDefault, ioredisOptions } from "../../harness/contracts/lock-adapter.ts";
import type { NeededPackage } from "../../harness/contracts/module-ref.ts";
import type {
  Delivery,
  DeliveryGoneError,
  DeliveryHandler,
  QueueConsumer,
  QueueContext,
  QueuedJob,
  QueueEvent,
  QueueModule,
  QueueProducer,
  QueueProducerContext,
} from "../../harness/contracts/queue.ts";
import { BULLMQ_ATTEMPTS } from "../../harness/contracts/queue.ts";
import { loadPackage } from "../load-package.ts";
import { connectNode } from "../locks/support.ts";

export const bullmqPackage: NeededPackage = { name: "bullmq", version: "6.9.14" };

type BullmqJob = Job<QueuedJob>;

type Bullmq = typeof import("bullmq");

const DONE_MARKER_TTL_SECONDS = 86_400;

const bullmqChanges: readonly ChangedDefault[] = [
  { option: "lockDuration", libraryDefault: 30_000, used: "the visibility timeout", why: "it is BullMQ's own" },
  {
    option: "stalledInterval",
    libraryDefault: 30_000,
    used: "the lock duration",
    why: "same ratio as the defaults",
  },
  {
    option: "attempts",
    libraryDefault: 1,
    used: BULLMQ_ATTEMPTS,
    why: "an ordinary setting; postponing a job uses no attempt",
  },
  {
    option: "backoff",
    libraryDefault: 0,
    used: "the visibility timeout",
    why: "an unacknowledged job is redelivered after this delay",
  },
];

/**
 * The queue adapter for BullMQ 6 with its own Workers. A Worker locks a job while the processor runs, renews that lock,
 * and redelivers stalled jobs. A job is acknowledged only when its processor returns, so never while the lock under
 * test is held. If the handler does not acknowledge a job, the processor postpones it by the visibility timeout.
 */
const bullmq: QueueModule = {
  createConsumer: createWorker,
  createProducer,
  packages: [bullmqPackage],
  changedDefaults: bullmqChanges,
};

const workerOptions = (context: QueueContext) => ({
  ...bullmqSettings(context),
  connection: ioredisOptions(context.node),
  prefix: bullmqPrefix(context.keyPrefix),
  autorun: false,
  concurrency: context.concurrency,
});

function createWorker(context: QueueContext): QueueConsumer {
  const { Worker, DelayedError } = loadBullmq();
  const { node, onEvent } = context;
  let handle: DeliveryHandler = async () => {};
  let taking = true;
  const client = connectNode(node, {}, { maxRetriesPerRequest: null });
  const worker = new Worker(QUEUE_NAME, process, workerOptions(context));
  forwardEvents(worker, onEvent);

  async function process(job: BullmqJob, token = ""): Promise<void> {
    // A fetch that was in flight when the worker paused can still return a job. Postpone such a job, like any
    // unacknowledged one.
    if (taking && (await deliver(job, token))) return;
    await postpone(job, token, context);
    throw new DelayedError();
  }

  /** Resolves with true as soon as the handler acknowledges the job, and with false if it ends without doing so. */
  function deliver(job: BullmqJob, token: string): Promise<boolean> {
    return new Promise((resolve, reject) => {
      let acknowledged: Promise<void> | undefined;
      const delivery = toDelivery(job, token, {
        client,
        lockKey: `${worker.toKey(job.id ?? "")}:lock`,
        ack() {
          acknowledged ??= completionOf(job);
          resolve(true);
          return acknowledged;
        },
      });
      const doneKey = `${bullmqPrefix(context.keyPrefix)}:done:${QUEUE_NAME}:${job.data.job}`;
      delivery.doneMarker = {
        exists: async () => (await client.exists(doneKey)) === 1,
        set: async () => void (await client.set(doneKey, 1, "EX", DONE_MARKER_TTL_SECONDS)),
      };
      handle(delivery).then(() => resolve(false), reject);
    });
  }

  return {
    async start(handler) {
      handle = handler;
      await worker.waitUntilReady();
      worker.run().catch((error: Error) => onEvent?.({ event: "error", message: error.message }));
    },
    async pause() {
      taking = false;
      await worker.pause(true);
    },
    async close() {
      await worker.close(true);
      client.disconnect();
    },
  };
}

/**
 * Settles when the worker has moved the job to completed, or BullMQ has refused this. The worker retries while the
 * connection is down.
 */
function completionOf(job: BullmqJob): Promise<void> {
  const complete = job.moveToCompleted.bind(job);
  return new Promise((resolve, reject) => {
    job.moveToCompleted = async (...args) => {
      try {
        const next = await complete(...args);
        resolve();
        return next;
      } catch (error) {
        const cause = goneOr(error);
        // Reject only if BullMQ refused the completion. Other errors are connection errors, which its worker retries.
        if (cause !== error) reject(cause);
        throw error;
      }
    };
  });
}

/**
 * The queue adapter for BullMQ 6 with manual processing, as BullMQ's guide describes: `getNextJob`, then
 * `moveToCompleted`. A job can therefore be acknowledged while the lock under test is held. BullMQ does not renew the
 * job locks in this mode, so the adapter renews them every half lock duration. Like the guide's example, it never gives
 * up on a job that stalls repeatedly.
 */
const bullmqManual: QueueModule = {
  createConsumer: createManualConsumer,
  createProducer,
  packages: [bullmqPackage],
  changedDefaults: bullmqChanges,
};

function createManualConsumer(context: QueueContext): QueueConsumer {
  const { Worker } = loadBullmq();
  const { node, concurrency, onEvent } = context;
  const settings = workerOptions(context);
  const client = connectNode(node, {}, { maxRetriesPerRequest: null });
  const worker = new Worker(QUEUE_NAME, null, settings);
  forwardEvents(worker, onEvent);
  const timers = new Set<NodeJS.Timeout>();
  let running = 0;
  let taking = true;
  let slotFreed = () => {};
  let loop: Promise<void> = Promise.resolve();

  async function take(handler: DeliveryHandler): Promise<void> {
    while (taking) {
      if (running >= concurrency) {
        await new Promise<void>((resolve) => {
          slotFreed = resolve;
        });
        continue;
      }
      const token = randomUUID();
      const job = await worker.getNextJob(token).catch((error: Error) => {
        onEvent?.({ event: "error", message: error.message });
        return new Promise<undefined>((resolve) => setTimeout(() => resolve(undefined), 50));
      });
      if (job && taking) void handle(job, token, handler);
      // A fetch that was in flight when the worker paused can still return a job, so put that job back.
      else if (job) await postpone(job, token, context).catch(() => {});
    }
  }

  async function handle(job: BullmqJob, token: string, handler: DeliveryHandler): Promise<void> {
    running += 1;
    const renewal = setInterval(() => renew(job, token), settings.lockDuration / 2);
    timers.add(renewal);
    let acknowledged: Promise<void> | undefined;
    const complete = async () => {
      try {
        await job.moveToCompleted(null, token, false);
      } catch (error) {
        throw goneOr(error);
      }
    };
    const delivery = toDelivery(job, token, {
      client,
      lockKey: `${worker.toKey(job.id ?? "")}:lock`,
      ack() {
        acknowledged ??= complete().catch((error: unknown) => {
          // Let the caller retry the acknowledgement, because its reply may have been lost.
          acknowledged = undefined;
          throw error;
        });
        return acknowledged;
      },
    });
    try {
      await handler(delivery);
      if (!acknowledged) await postpone(job, token, context);
    } catch (error) {
      onEvent?.({ event: "error", job: job.id, message: (error as Error).message });
    } finally {
      clearInterval(renewal);
      timers.delete(renewal);
      running -= 1;
      slotFreed();
    }
  }

  async function renew(job: BullmqJob, token: string): Promise<void> {
    try {
      const renewed = await job.extendLock(token, settings.lockDuration);
      if (renewed !== 1)
        onEvent?.({ event: "lock lost", job: job.id, message: "the worker no longer owns the job's lock" });
    } catch (error) {
      onEvent?.({ event: "error", job: job.id, message: (error as Error).message });
    }
  }

  return {
    async start(handler) {
      await worker.waitUntilReady();
      await worker.startStalledCheckTimer();
      loop = take(handler);
      loop.catch(() => {});
    },
    async pause() {
      taking = false;
      slotFreed();
      await worker.pause(true);
    },
    async close() {
      taking = false;
      slotFreed();
      for (const timer of timers) clearInterval(timer);
      await worker.close(true);
      await loop.catch(() => {});
      client.disconnect();
    },
  };
}

export default { bullmq, "bullmq-manual": bullmqManual };

const loadBullmq = (): Bullmq => loadPackage<Bullmq>(bullmqPackage);

const QUEUE_NAME = "jobs";

/** BullMQ's usual key prefix, nested under the run's prefix. */
const bullmqPrefix = (keyPrefix: string) => `${keyPrefix}bull`;

/** BullMQ's default for how many times a job may stall before it fails. */
const MAX_STALLED_COUNT = 1;

const optionSchema = z.strictObject({
  /** How long a job's lock lasts unless it is renewed, ms. */
  lockDurationMs: z.coerce.number().int().positive().optional(),
  /** How often a worker looks for jobs that have lost their lock, ms. */
  stalledIntervalMs: z.coerce.number().int().positive().optional(),
  /** How often a job may stall before it is given up. */
  maxStalledCount: z.coerce.number().int().nonnegative().optional(),
});

/**
 * BullMQ's settings. By default, the lock duration and the stalled interval equal the visibility timeout. They are also
 * equal in BullMQ's defaults (30 s each).
 * @throws Error that names the wrong option and the valid options
 */
export function bullmqSettings({ visibilityMs, options = {} }: Pick<QueueContext, "visibilityMs" | "options">) {
  const parsed = optionSchema.safeParse(options);
  if (!parsed.success) {
    const problems = parsed.error.issues.map(({ path, message }) => [...path, message].join(": "));
    throw new Error(
      `options of bullmq: ${problems.join("; ")}. It understands ${Object.keys(optionSchema.shape).join(", ")}.`,
    );
  }
  const { lockDurationMs = visibilityMs, stalledIntervalMs, maxStalledCount = MAX_STALLED_COUNT } = parsed.data;
  return { lockDuration: lockDurationMs, stalledInterval: stalledIntervalMs ?? lockDurationMs, maxStalledCount };
}

/**
 * Schedules a job's redelivery without failing it. Failures would use up the job's attempts, perhaps before a dead
 * worker's lock has expired.
 */
const postpone = (job: BullmqJob, token: string, { visibilityMs }: QueueContext): Promise<void> =>
  job.moveToDelayed(Date.now() + visibilityMs, token);

/** A delivery of a BullMQ job. The caller provides `ack`. */
function toDelivery(
  job: BullmqJob,
  token: string,
  { client, lockKey, ack }: { client: Redis; lockKey: string; ack: () => Promise<void> },
): Delivery {
  return {
    ...job.data,
    id: job.id ?? "",
    attempt: job.attemptsStarted,
    // Checks that this worker still owns the job, by comparing the token in BullMQ's job lock.
    look: async () => (await client.get(lockKey)) === token,
    ack,
  };
}

/**
 * Converts BullMQ's refusal to update a job (no lock, wrong token, job not active) into a DELIVERY_GONE error. Refusals
 * are recognized by their numeric code, and other errors are returned unchanged.
 */
function goneOr(error: unknown): unknown {
  if (!(error instanceof Error) || typeof (error as { code?: unknown }).code !== "number") return error;
  const gone = new Error(error.message, { cause: error }) as Error & Partial<DeliveryGoneError>;
  gone.code = "DELIVERY_GONE";
  return gone;
}

/** Forwards the worker's events about stalled jobs, lost locks and failed jobs. */
function forwardEvents(worker: BullmqWorker, onEvent: QueueContext["onEvent"]): void {
  const emit = (event: QueueEvent) => onEvent?.(event);
  worker.on("stalled", (job) => emit({ event: "stalled", job }));
  worker.on("lockRenewalFailed", (jobs) => {
    for (const job of jobs) emit({ event: "lock lost", job, message: "BullMQ could not renew the job's lock" });
  });
  worker.on("failed", (job, { message }) => {
    // BullMQ also emits this event for an attempt that it will retry.
    emit({ event: job && !job.finishedOn ? "error" : "failed", job: job?.id, message });
  });
  worker.on("error", ({ message }) => emit({ event: "error", message }));
}

/**
 * Creates a BullMQ producer. Holdfast's job name is used as the BullMQ job id, so that BullMQ's events identify the
 * job.
 */
function createProducer({ node, keyPrefix, visibilityMs }: QueueProducerContext): QueueProducer {
  const { Queue } = loadBullmq();
  const queue = new Queue(QUEUE_NAME, { connection: ioredisOptions(node), prefix: bullmqPrefix(keyPrefix) });
  queue.on("error", () => {});
  return {
    async setup() {
      await queue.waitUntilReady();
    },
    async add({ job, key, durationUs }) {
      await queue.add(
        "job",
        { job, key, durationUs },
        {
          jobId: job,
          attempts: BULLMQ_ATTEMPTS,
          backoff: { type: "fixed", delay: visibilityMs },
        },
      );
    },
    async depth() {
      const {
        wait = 0,
        prioritized = 0,
        paused = 0,
        active = 0,
        delayed = 0,
      } = await queue.getJobCounts("wait", "prioritized", "paused" as JobType, "active", "delayed");
      return { waiting: wait + prioritized + paused, pending: active + delayed };
    },
    promoteRetries: () => queue.promoteJobs(),
    async close() {
      await queue.close();
    },
  };
}
