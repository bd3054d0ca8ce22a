// Measures two costs that appear only when one instance of a lock stays in use, and that the best case therefore hides:
// calls that get more expensive with each call, and periodic work that blocks the event loop.
//
// Both are measured in processor time, which excludes the wait for a busy machine.

import { setTimeout as sleep } from "node:timers/promises";
import type { LongUse } from "../../results/lock-schema.ts";
import { quantile, sorted } from "../../statistics/quantiles.ts";
import { type BenchmarkCaller, openThreadCpuClock, readOwnCpuNs, timeSingleCycleMs } from "./time-calls.ts";

/** The lock ages by this many calls before each checkpoint. The first checkpoint thus follows a warm-up. */
const CALLS_PER_CHECKPOINT = 2_000;
const CHECKPOINTS = 16;
/** The calls between checkpoints are not timed, so they run concurrently, which is faster. */
const CONCURRENT_CALLS = 50;
const SAMPLES_PER_CHECKPOINT = 60;
/**
 * The lock ages no further after this much processor time or, on a busy machine or for a lock that sleeps, elapsed
 * time.
 */
const AGING_BUDGET_MS = { processor: 6_000, elapsed: 20_000 };
export const LONG_USE_LIMIT_MS = 60_000;

/** Only a stall that recurs this often counts, because a single one may be a garbage collection. */
const STALL_REPEATS = 4;
/** Long enough to see work that runs once a second `STALL_REPEATS` times. */
const STALL_WINDOW_MS = STALL_REPEATS * 1_000 + 200;
/** The pause between calls while stalls are watched. Few calls make little garbage. */
const STALL_GAP_MS = 5;

/** Uses a lock heavily. It may leave the lock with a lot of state, so the process must not be reused. */
export async function measureLongUse(worker: BenchmarkCaller, reference: BenchmarkCaller): Promise<LongUse> {
  let keys = 0;
  const call = async (caller: BenchmarkCaller): Promise<boolean> =>
    Number.isFinite(await timeSingleCycleMs(caller, `long-${++keys}`));
  const stallMs = await measureStall(() => call(worker));
  const [startMs, startNs] = [performance.now(), readOwnCpuNs()];
  const hasTime = (): boolean =>
    performance.now() - startMs < AGING_BUDGET_MS.elapsed &&
    (readOwnCpuNs() - startNs) / 1e6 < AGING_BUDGET_MS.processor;
  const costs: number[] = [];
  while (costs.length < CHECKPOINTS && (await age(() => call(worker), hasTime))) {
    const samples: Record<"lock" | "pings", number[]> = { lock: [], pings: [] };
    for (let sample = 0; sample < SAMPLES_PER_CHECKPOINT; sample += 1) {
      samples.lock.push(await measureCpuNs(() => call(worker)));
      samples.pings.push(await measureCpuNs(() => call(reference)));
    }
    const cost = median(samples.lock) / median(samples.pings);
    // The processor's clock is too coarse on some systems.
    if (!(cost > 0 && Number.isFinite(cost))) break;
    costs.push(cost);
  }
  return { stallMs, callsPerCheckpoint: CALLS_PER_CHECKPOINT, costs };
}

const median = (values: readonly number[]): number => quantile(sorted(values), 0.5) ?? 0;

async function measureCpuNs(work: () => Promise<unknown>): Promise<number> {
  const startNs = readOwnCpuNs();
  await work();
  return readOwnCpuNs() - startNs;
}

/** Makes the calls up to the next checkpoint. Returns false if the time is up, or if a call fails. */
async function age(call: () => Promise<boolean>, hasTime: () => boolean): Promise<boolean> {
  for (let done = 0; done < CALLS_PER_CHECKPOINT; done += CONCURRENT_CALLS) {
    if (!hasTime()) return false;
    if ((await Promise.all(Array.from({ length: CONCURRENT_CALLS }, call))).includes(false)) return false;
  }
  return true;
}

/**
 * The processor time by which the slowest recurring call, with the pause after it, exceeds a usual one. Undefined if
 * the lock is too slow for that, or the system cannot tell the event loop's time from that of V8's helper threads.
 */
async function measureStall(call: () => Promise<unknown>): Promise<number | undefined> {
  const clock = openThreadCpuClock();
  if (!clock) return undefined;
  const endMs = performance.now() + STALL_WINDOW_MS;
  const usedMs: number[] = [];
  for (let beforeNs = clock.readNs(); performance.now() < endMs;) {
    await call();
    await sleep(STALL_GAP_MS);
    const nowNs = clock.readNs();
    usedMs.push((nowNs - beforeNs) / 1e6);
    beforeNs = nowNs;
  }
  clock.close();
  return usedMs.length < 10 * STALL_REPEATS ? undefined : sorted(usedMs).at(-STALL_REPEATS)! - median(usedMs);
}
