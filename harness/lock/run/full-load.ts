import type { QueueProducer } from "../../contracts/queue.ts";
import { sleepUnlessAborted, unlessAborted } from "../../core/waiting.ts";
import { lockName } from "../plan/lock-name.ts";
import type { RoundWorkers } from "./worker-process.ts";

/** New workers run code that is not optimized yet. So the first jobs do not count. */
const WARM_UP_MS = 500;
const MEASURE_MS = 800;
const TOP_UP_EVERY_MS = 20;
/** More jobs than the workers can do between two top-ups. */
const BACKLOG = 1_000;

/** How many jobs a second the workers do if the queue never runs dry, and a job takes no time. Each job has a key of its own. */
export async function jobsPerSecond(queue: QueueProducer, workers: RoundWorkers, signal: AbortSignal): Promise<number> {
  let added = 0;
  const add = () => queue.add({ job: `j${++added}`, key: lockName(`j${added}`), durationUs: 0 });
  async function topUp(): Promise<{ done: number; atMs: number }> {
    const { waiting, pending } = await queue.depth();
    const reading = { done: added - waiting - pending, atMs: performance.now() };
    await Promise.all(Array.from({ length: Math.max(0, BACKLOG - waiting) }, add));
    return reading;
  }
  async function keepBusy(forMs: number) {
    for (const endsMs = performance.now() + forMs; ; await sleepUnlessAborted(TOP_UP_EVERY_MS, signal)) {
      const reading = await unlessAborted(signal, topUp());
      if (reading.atMs >= endsMs) return reading;
    }
  }
  await unlessAborted(signal, queue.setup().then(topUp));
  await unlessAborted(signal, workers.connect());
  await unlessAborted(
    signal,
    workers.takeJobs(() => []),
  );
  const from = await keepBusy(WARM_UP_MS);
  const to = await keepBusy(MEASURE_MS);
  return ((to.done - from.done) * 1_000) / (to.atMs - from.atMs);
}
