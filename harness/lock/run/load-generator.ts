import type { PlannedArrival } from "../../contracts/lock-plan.ts";
import type { QueuedJob, QueueProducer } from "../../contracts/queue.ts";
import { messageOf } from "../../core/errors.ts";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import { type Journal, nullJournal } from "../../history/journal.ts";

/**
 * Node's timers can be up to 1 ms late, so the load generator wakes this early, and covers the rest with short blocking
 * sleeps (naps).
 */
const WAKE_EARLY_US = 1_200;
/**
 * The longest blocking sleep. The event loop runs between sleeps, so replies are read at most this late. Busy-waiting
 * would take a whole core from the workers.
 */
const NAP_US = 200;
/** The longest blocking sleep while a job awaits the queue's confirmation. */
const NAP_WHILE_UNCONFIRMED_US = 50;
/** How much longer than requested a short blocking sleep takes, because of the kernel's timer slack. */
const NAP_SLACK_US = 60;

/**
 * Precise sleeps cost CPU time before every job. If the mean gap between jobs is below this, a timer sends them in
 * batches instead.
 */
const MIN_GAP_FOR_NAPS_US = 4_000;
/** A generator that is behind its schedule still lets the event loop read replies after this many jobs. */
const MAX_BATCH = 200;

const WARM_UP_JOBS = 50;
const WARM_UP_EVERY_US = 200;

interface Production {
  /** Resolves when every job was sent. The queue may not have confirmed all of them yet. */
  sent: Promise<void>;
  /** Resolves when the queue has confirmed or refused every job that was sent. */
  settled(): Promise<void>;
}

/**
 * The open loop: sends each job at its planned moment, whether or not the jobs before it are done.
 * @param loadStartNs start of the round's load, ns since the start of the run
 */
export function produceJobs(
  arrivals: readonly PlannedArrival[],
  {
    queue,
    journal,
    loadStartNs,
    signal,
    waitUntil,
  }: {
    queue: Pick<QueueProducer, "add" | "beginBatch">;
    journal: Journal;
    loadStartNs: number;
    signal: AbortSignal;
    /** Waits until a time in the run. If given, it replaces the short blocking sleeps. */
    waitUntil?: ((atNs: number) => Promise<void>) | undefined;
  },
): Production {
  const unsettled = new Set<Promise<void>>();
  let sentCount = 0;

  /** Turns a synchronous throw from the queue's `add` into a rejection. */
  async function send(job: QueuedJob): Promise<void> {
    await queue.add(job);
  }

  async function add({ job, key, atUs, durationUs }: PlannedArrival): Promise<void> {
    const plannedAtNs = loadStartNs + atUs * 1000;
    const atNs = journal.now();
    const adding = send({ job, key, durationUs });
    // Recorded after the job was sent, so that recording makes no job late.
    journal.record({ atNs, op: "arrive", phase: "invoke", job, key, detail: { plannedAtNs } });
    try {
      await adding;
      journal.record({ op: "arrive", phase: "ok", job, key });
    } catch (error) {
      journal.record({ op: "arrive", phase: "info", job, key, error: messageOf(error) });
    }
  }

  const nowUs = (): number => journal.now() / 1000;
  const longestNapUs = (): number => (unsettled.size > 0 ? NAP_WHILE_UNCONFIRMED_US : NAP_US);
  const isDense = arrivals.length > MAX_BATCH && (arrivals.at(-1)?.atUs ?? 0) / arrivals.length < MIN_GAP_FOR_NAPS_US;

  async function sendAll(): Promise<void> {
    for (const arrival of arrivals) {
      const atUs = loadStartNs / 1000 + arrival.atUs;
      if (waitUntil) await waitUntil(atUs * 1000);
      else if (!isDense) await until(atUs, { nowUs, longestNapUs, signal });
      else if (nowUs() < atUs || sentCount % MAX_BATCH === 0) {
        await new Promise((resolve) => setImmediate(resolve));
        while (nowUs() < atUs && !signal.aborted) await sleepUnlessAborted((atUs - nowUs()) / 1000, signal);
        queue.beginBatch?.();
      }
      if (signal.aborted) return;
      sentCount += 1;
      const adding = add(arrival);
      unsettled.add(adding);
      void adding.finally(() => unsettled.delete(adding));
    }
  }

  return {
    sent: sendAll(),
    async settled() {
      await Promise.all(unsettled);
    },
  };
}

/**
 * Runs the open loop for some milliseconds with a queue that does nothing. JavaScript that runs for the first time is
 * compiled first, which would make the first jobs of a round late.
 */
export async function warmUpProducer(): Promise<void> {
  const journal = nullJournal(process.hrtime.bigint());
  const nowhere = { add: async () => {} };
  const arrivals = Array.from({ length: WARM_UP_JOBS }, (_, index) => ({
    job: `warm-up-${index}`,
    key: "warm-up",
    durationUs: 0,
    atUs: index * WARM_UP_EVERY_US,
  }));
  const { signal } = new AbortController();
  const production = produceJobs(arrivals, { queue: nowhere, journal, loadStartNs: journal.now(), signal });
  await production.sent;
  await production.settled();
}

async function until(
  atUs: number,
  { nowUs, longestNapUs, signal }: { nowUs(): number; longestNapUs(): number; signal: AbortSignal },
): Promise<void> {
  for (;;) {
    const leftUs = atUs - nowUs();
    if (leftUs <= 0 || signal.aborted) return;
    if (leftUs > WAKE_EARLY_US)
      await sleepUnlessAborted(Math.max(1, Math.floor((leftUs - WAKE_EARLY_US) / 1000)), signal);
    else {
      await new Promise((resolve) => setImmediate(resolve));
      nap(Math.min(atUs - nowUs() - NAP_SLACK_US, longestNapUs()));
    }
  }
}

const napCell = new Int32Array(new SharedArrayBuffer(4));

function nap(us: number): void {
  if (us > 0) Atomics.wait(napCell, 0, 0, us / 1000);
}
