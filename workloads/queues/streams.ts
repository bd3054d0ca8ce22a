import { Redis } from "ioredis";
import { ioredisOptions, type LockNode } from "../../harness/contracts/lock-adapter.ts";
import type {
  Delivery,
  DeliveryHandler,
  QueueConsumer,
  QueueContext,
  QueuedJob,
  QueueModule,
  QueueProducer,
} from "../../harness/contracts/queue.ts";

const GROUP = "workers";
/**
 * The timeout of a blocking XREADGROUP. Redis serves the longest-waiting reader first, so frequent timeouts would
 * randomize which worker gets the next job.
 */
const BLOCK_MS = 30_000;
/** A producer warms up its connection by sending `WARM_UP_TURNS` batches of `WARM_UP_JOBS` dummy jobs. */
const WARM_UP_TURNS = 20;
const WARM_UP_JOBS = 10;

/**
 * Claims the messages whose visibility timeout has passed. It also returns their delivery counts, which XAUTOCLAIM does
 * not. Both steps are in one script, so that no other worker claims in between. The first result is the cursor of the
 * scan.
 */
const CLAIM = `
local claimed = redis.call("XAUTOCLAIM", KEYS[1], ARGV[1], ARGV[2], ARGV[3], ARGV[5], "COUNT", ARGV[4])
local messages = {}
for _, message in ipairs(claimed[2]) do
  if message and message[2] then
    local pending = redis.call("XPENDING", KEYS[1], ARGV[1], message[1], message[1], 1)
    if pending[1] then messages[#messages + 1] = {message[1], message[2], pending[1][4]} end
  end
end
return {claimed[1], messages}`;

/** The cursor at which a scan of the pending messages begins, and which XAUTOCLAIM returns once it is complete. */
const START_OF_SCAN = "0-0";

/**
 * Undoes a delivery, unless another worker has claimed the message since. The next worker that looks for overdue
 * messages gets it.
 */
const GIVE_BACK = `
local pending = redis.call("XPENDING", KEYS[1], ARGV[1], ARGV[4], ARGV[4], 1, ARGV[2])[1]
if pending then redis.call("XCLAIM", KEYS[1], ARGV[1], ARGV[2], 0, ARGV[4], "IDLE", ARGV[3], "RETRYCOUNT", pending[4] - 1) end`;

/** Acknowledges a message and deletes it, so that the stream's length counts only waiting and pending jobs. */
const ACKNOWLEDGE = `
redis.call("XACK", KEYS[1], ARGV[1], ARGV[2])
return redis.call("XDEL", KEYS[1], ARGV[2])`;

type Message = [id: string, fields: string[], deliveries?: number];
type PendingEntry = [id: string, consumer: string, idleMs: number, deliveries: number];

interface QueueClient extends Redis {
  claim(
    stream: string,
    group: string,
    consumer: string,
    visibilityMs: number,
    count: number,
    cursor: string,
  ): Promise<[cursor: string, messages: Message[]]>;
  giveBack(stream: string, group: string, consumer: string, visibilityMs: number, id: string): Promise<null>;
  acknowledge(stream: string, group: string, id: string): Promise<number>;
}

/** At-least-once delivery over Redis Streams: XREADGROUP, XAUTOCLAIM after the visibility timeout, XACK. */
const streams: QueueModule = { createConsumer, createProducer };
export default streams;

function createConsumer(context: QueueContext): QueueConsumer {
  const stream = streamKey(context.keyPrefix);
  const reader = connect(context.node);
  const client = connect(context.node);
  let running = 0;
  let taking = true;
  let reading = true;
  let slotFreed = () => {};
  let claimTimer: NodeJS.Timeout | undefined;
  let loop: Promise<void> = Promise.resolve();

  function begin(handler: DeliveryHandler, [id, fields, deliveries = 1]: Message): void {
    // Return the message if there is no capacity. XREADGROUP and XAUTOCLAIM run concurrently, and may both fetch for
    // the last free slot.
    if (running >= context.concurrency) {
      // Errors can be ignored, because the message is redelivered after its visibility timeout anyway.
      client.giveBack(stream, GROUP, context.consumer, context.visibilityMs, id).catch(() => {});
      return;
    }
    running += 1;
    void handler(delivery(id, parseFields(fields), deliveries)).finally(() => {
      running -= 1;
      slotFreed();
    });
  }

  function delivery(id: string, job: QueuedJob, attempt: number): Delivery {
    return {
      ...job,
      id,
      attempt,
      async look() {
        const entries = (await client.xpending(stream, GROUP, id, id, 1)) as PendingEntry[];
        return entries[0]?.[1] === context.consumer && entries[0][3] === attempt;
      },
      async ack() {
        await client.acknowledge(stream, GROUP, id);
      },
    };
  }

  async function readNew(handler: DeliveryHandler): Promise<void> {
    while (taking) {
      const free = context.concurrency - running;
      if (free <= 0) {
        await new Promise<void>((resolve) => {
          slotFreed = resolve;
        });
        continue;
      }
      try {
        const replies = (await reader.xreadgroup(
          ...(["GROUP", GROUP, context.consumer, "COUNT", free, "BLOCK", BLOCK_MS, "STREAMS", stream, ">"] as const),
        )) as [string, Message[]][] | null;
        for (const message of replies?.[0]?.[1] ?? []) begin(handler, message);
      } catch (error) {
        if (!taking) return;
        await untilReadable(reader, error);
      }
    }
  }

  /**
   * XAUTOCLAIM scans only ten pending messages for each one that it may claim, so a nearly full worker needs several
   * calls.
   */
  async function claimOverdue(handler: DeliveryHandler, cursor = START_OF_SCAN): Promise<void> {
    const free = context.concurrency - running;
    if (free <= 0) return;
    const [next, messages] = await client.claim(stream, GROUP, context.consumer, context.visibilityMs, free, cursor);
    for (const message of messages) begin(handler, message);
    if (next !== START_OF_SCAN && taking) await claimOverdue(handler, next);
  }

  function scheduleClaims(handler: DeliveryHandler): void {
    claimTimer = setTimeout(async () => {
      await claimOverdue(handler).catch(() => {});
      if (taking) scheduleClaims(handler);
    }, context.claimIntervalMs);
  }

  /**
   * Disconnects the stream reader, at most once. Disconnecting a closed connection would leave a 2 s ioredis timer
   * running.
   */
  function endReader(): void {
    if (reading) reader.disconnect();
    reading = false;
  }

  return {
    async start(handler) {
      await Promise.all([reader.ping(), client.ping()]);
      loop = readNew(handler);
      scheduleClaims(handler);
    },
    async pause() {
      taking = false;
      clearTimeout(claimTimer);
      slotFreed();
      endReader();
      await loop;
    },
    async close() {
      taking = false;
      clearTimeout(claimTimer);
      endReader();
      client.disconnect();
    },
  };
}

function createProducer({ node, keyPrefix }: Pick<QueueContext, "node" | "keyPrefix">): QueueProducer {
  const stream = streamKey(keyPrefix);
  const client = connect(node);

  async function addTo(key: string, job: QueuedJob): Promise<void> {
    await client.xadd(key, "*", "job", job.job, "key", job.key, "durationUs", job.durationUs);
  }

  /**
   * Sends dummy jobs to a separate stream first, because a Redis client's first commands are slow and would delay real
   * jobs.
   */
  async function warmUp(): Promise<void> {
    const elsewhere = `${stream}:warm-up`;
    for (let turn = 0; turn < WARM_UP_TURNS; turn += 1) {
      const jobs = Array.from({ length: WARM_UP_JOBS }, (_, index) => ({ job: `${index}`, key: "", durationUs: 0 }));
      await Promise.all(jobs.map((job) => addTo(elsewhere, job)));
    }
    await client.del(elsewhere);
  }

  return {
    async setup() {
      await client.xgroup("CREATE", stream, GROUP, "0", "MKSTREAM");
      await warmUp();
    },
    beginBatch() {
      const socket = client.stream;
      socket.cork();
      process.nextTick(() => socket.uncork());
    },
    add: (job) => addTo(stream, job),
    async depth() {
      const [length, summary] = await Promise.all([client.xlen(stream), client.xpending(stream, GROUP)]);
      const pending = Number(summary[0]);
      return { waiting: length - pending, pending };
    },
    countOwnCommands({
      xautoclaim = 0,
      xclaim = 0,
      xack = 0,
      xadd = 0,
      xreadgroup = 0,
      xpending = 0,
      xdel = 0,
      xlen = 0,
    }) {
      // Derive the number of the queue's Lua script calls: each of its three scripts runs one command that the others
      // do not.
      const scripts = xautoclaim + xclaim + xack;
      return 2 * scripts + xadd + xreadgroup + xpending + xdel + xlen;
    },
    async close() {
      client.disconnect();
    },
  };
}

function connect(node: LockNode): QueueClient {
  const client = new Redis({
    ...ioredisOptions(node),
    // Retry commands indefinitely while Redis is unavailable.
    maxRetriesPerRequest: null,
    scripts: {
      claim: { lua: CLAIM, numberOfKeys: 1 },
      giveBack: { lua: GIVE_BACK, numberOfKeys: 1 },
      acknowledge: { lua: ACKNOWLEDGE, numberOfKeys: 1 },
    },
  }) as QueueClient;
  client.on("error", () => {});
  return client;
}

/** Waits briefly after an error, such as a missing group after a restart, to avoid a busy loop. */
async function untilReadable(reader: Redis, error: unknown): Promise<void> {
  if (reader.status === "end") throw error;
  await new Promise((resolve) => setTimeout(resolve, 50));
}

const streamKey = (keyPrefix: string) => `${keyPrefix}queue`;

function parseFields(fields: readonly string[]): QueuedJob {
  const values = new Map<string, string>();
  for (let index = 0; index + 1 < fields.length; index += 2) values.set(fields[index]!, fields[index + 1]!);
  return {
    job: values.get("job") ?? "",
    key: values.get("key") ?? "",
    durationUs: Number(values.get("durationUs") ?? 0),
  };
}
