// Measures a lock's best-case cost, which a busy machine barely changes.
//
// One worker repeats the same sequence of acquires and releases in several passes, and keeps each call's best time.
// Noise only adds time, and hits different calls in each pass. A lock's own slow calls recur at the same position, so
// they remain.

import { Random } from "../../core/random-stream.ts";
import { isStillNoisy } from "../../results/best-case-noise.ts";
import type { BestCaseCost } from "../../results/lock-schema.ts";
import { quantile, sorted } from "../../statistics/quantiles.ts";
import { type BenchmarkCaller, timeSingleCycleMs } from "./time-calls.ts";

const CALLS_PER_PASS = 200;
/** The length of a pass for a lock that is too slow for `CALLS_PER_PASS`. It gives a median, but no p99. */
const CALLS_PER_SHORT_PASS = 10;
const MIN_PASSES = 4;
const MAX_PASSES = 20;
/** After this time, a pass starts only to reach `MIN_PASSES`, or to remove noise. */
const BUDGET_MS = 6_000;
/**
 * The longer budget while noise remains. A very busy machine needs about ten passes, and each takes over a second
 * there.
 */
const NOISY_BUDGET_MS = 20_000;
/** After this time, even an unfinished pass is abandoned. */
export const BEST_CASE_LIMIT_MS = 30_000;
/** The number of untimed calls in which a new lock connects and loads its scripts. */
const WARM_UP_CALLS = 3;

/**
 * The duration of each acquire and release in a pass, and of the two PINGs after it. A failed call takes infinitely
 * long.
 */
export interface TimedPass {
  lockMs: number[];
  referenceMs: number[];
}

/**
 * Runs the passes. It replaces `Math.random` and leaves each pass's lock open, so the process must not be reused.
 * @param createFreshLock resolves with undefined if the lock cannot be created again. The pass then uses the worker's
 * own lock
 */
export async function measureBestCase(
  worker: BenchmarkCaller,
  reference: BenchmarkCaller,
  createFreshLock: () => Promise<BenchmarkCaller["lock"] | undefined>,
): Promise<BestCaseCost> {
  const startMs = performance.now();
  const elapsedMs = (): number => performance.now() - startMs;
  const random = new Random();
  Math.random = (): number => random.fraction();
  let keys = 0;

  async function timePass(caller: BenchmarkCaller, calls: number): Promise<TimedPass> {
    const pass: TimedPass = { lockMs: [], referenceMs: [] };
    for (let call = 0; call < calls && elapsedMs() < BEST_CASE_LIMIT_MS; call += 1) {
      // Reseed before each call, because a background timer that draws a number would shift the rest of the sequence.
      random.seed(1, call);
      keys += 1;
      pass.lockMs.push(await timeSingleCycleMs(caller, `best-${keys}`));
      pass.referenceMs.push(await timeSingleCycleMs(reference, `best-${keys}`));
    }
    return pass;
  }

  const fastestMs = Math.min(...(await timePass(worker, CALLS_PER_SHORT_PASS)).lockMs);
  const calls = fastestMs * CALLS_PER_PASS * MIN_PASSES <= BUDGET_MS ? CALLS_PER_PASS : CALLS_PER_SHORT_PASS;
  const passes: TimedPass[] = [];
  let hasFreshCopies = true;
  let measuredMs = 0;
  while (needsAnotherPass(passes, measuredMs)) {
    const fresh: BenchmarkCaller["lock"] | undefined = hasFreshCopies ? await createFreshLock() : undefined;
    const caller = { ...worker, lock: fresh ?? worker.lock };
    hasFreshCopies = fresh !== undefined;
    const passStartMs = elapsedMs();
    if (fresh) await timePass(caller, WARM_UP_CALLS);
    const pass = await timePass(caller, calls);
    if (pass.lockMs.length < calls) break;
    passes.push(pass);
    measuredMs += elapsedMs() - passStartMs;
  }
  return { ...summarisePasses(passes), hasFreshCopies };
}

/** Whether to time one more pass, after `passes` took `measuredMs` in all. */
export function needsAnotherPass(passes: readonly TimedPass[], measuredMs: number): boolean {
  if (passes.length < MIN_PASSES) return true;
  const budgetMs = isStillNoisy(summarisePasses(passes)) ? NOISY_BUDGET_MS : BUDGET_MS;
  return passes.length < MAX_PASSES && measuredMs < budgetMs;
}

/** @throws Error if too few passes or calls succeeded */
export function summarisePasses(passes: readonly TimedPass[]): Omit<BestCaseCost, "hasFreshCopies"> {
  if (passes.length < MIN_PASSES)
    throw new Error(`fewer than ${MIN_PASSES} passes finished within ${BEST_CASE_LIMIT_MS / 1_000} s.`);
  const lockMs = passes.map((pass) => pass.lockMs);
  const calls = lockMs[0]!.length;
  const bestMs = listBestTimesMs(lockMs);
  const referenceMs = quantile(listBestTimesMs(passes.map((pass) => pass.referenceMs)), 0.5);
  if (bestMs.length < calls / 2 || referenceMs === null) throw new Error("most of its calls failed in every pass.");
  const p50Ms = quantile(bestMs, 0.5)!;
  const summary = { calls, passes: passes.length, p50Ms, referenceMs };
  if (calls < CALLS_PER_PASS) return summary;
  // As a control, misalign the passes. That removes the lock's own slow calls, so any tail that remains is noise.
  const noiseMs = Math.max(...[1, 3, 7].flatMap((shift) => [...listBestTimesMs(lockMs, shift)]), p50Ms) - p50Ms;
  return { ...summary, p99Ms: quantile(bestMs, 0.99)!, noiseMs };
}

/**
 * The best time of each call that succeeded in some pass, in ascending order.
 * @param shift the number of calls by which each pass is rotated against the previous one
 */
function listBestTimesMs(passesMs: readonly (readonly number[])[], shift = 0): Float64Array {
  const bestMs = passesMs[0]!.map((_, call) =>
    Math.min(...passesMs.map((timesMs, pass) => timesMs[(call + pass * shift) % timesMs.length]!)),
  );
  return sorted(bestMs.filter(Number.isFinite));
}
