import type { QueueProducer } from "../../contracts/queue.ts";
import { sleepUnlessAborted, unlessAborted } from "../../core/waiting.ts";
import type { FullLoadSlices } from "../../results/lock-schema.ts";
import { lockName } from "../plan/lock-name.ts";
import type { RoundWorkers } from "./worker-process.ts";

/** New workers run code that is not optimized yet. So the first jobs do not count. */
const WARM_UP_MS = 600;
const SLICE_MS = 150;
/** Enough pairs of slices for an interval by ranks. */
const PAIRS = 8;
/** How long a slice waits for the jobs of the slice before it. Only a lock that hardly grants takes so long. */
const HAND_OVER_LIMIT_MS = 500;
const TOP_UP_EVERY_MS = 20;
/** More jobs than the workers can do between two top-ups. */
const BACKLOG = 1_000;

interface Reading {
  done: number;
  atMs: number;
}

/**
 * How many jobs a second the workers do if the queue never runs dry, and a job takes no time. Each job has a key of its own. The same workers
 * run short slices with the lock and without it, in turns. So whatever slows the machine slows both.
 * @param inFlight how many jobs all workers handle at once
 */
export async function measureSlices(
  queue: QueueProducer,
  workers: RoundWorkers,
  inFlight: number,
  signal: AbortSignal,
): Promise<FullLoadSlices> {
  let added = 0;
  const add = () => queue.add({ job: `j${++added}`, key: lockName(`j${added}`), durationUs: 0 });
  async function topUp(): Promise<Reading> {
    const { waiting, pending } = await queue.depth();
    const reading = { done: added - waiting - pending, atMs: performance.now() };
    await Promise.all(Array.from({ length: Math.max(0, BACKLOG - waiting) }, add));
    return reading;
  }
  async function keepBusy(forMs: number, untilDone = Number.POSITIVE_INFINITY): Promise<Reading> {
    for (const endsMs = performance.now() + forMs; ; await sleepUnlessAborted(TOP_UP_EVERY_MS, signal)) {
      const reading = await unlessAborted(signal, topUp());
      if (reading.atMs >= endsMs || reading.done >= untilDone) return reading;
    }
  }
  let isBypassed = false;
  async function measure(bypassesLock: boolean, forMs: number): Promise<number> {
    const isSwitch = bypassesLock !== isBypassed;
    isBypassed = bypassesLock;
    if (isSwitch) await unlessAborted(signal, workers.bypassLock(bypassesLock));
    let from = await keepBusy(0);
    if (isSwitch) from = await keepBusy(HAND_OVER_LIMIT_MS, from.done + inFlight);
    const to = await keepBusy(forMs);
    return ((to.done - from.done) * 1_000) / (to.atMs - from.atMs);
  }
  await unlessAborted(signal, queue.setup().then(topUp));
  await unlessAborted(signal, workers.connect());
  await unlessAborted(
    signal,
    workers.takeJobs(() => []),
  );
  for (const bypassesLock of [false, true]) await measure(bypassesLock, WARM_UP_MS / 2);
  const slices: FullLoadSlices = { withLock: [], withoutLock: [] };
  for (let pair = 0; pair < PAIRS; pair += 1) {
    // The two take turns in going first, so that a drift favours neither.
    for (const bypassesLock of pair % 2 === 0 ? [true, false] : [false, true])
      slices[bypassesLock ? "withoutLock" : "withLock"].push(await measure(bypassesLock, SLICE_MS));
  }
  return slices;
}
