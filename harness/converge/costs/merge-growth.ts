// Measures how the processor time of catching up grows with the number of missed changes. A factor of 4 for four times
// the changes is linear, and 16 is quadratic. Allocation would be steadier, but V8 itself allocates quadratically while
// an object gains its first thousand properties.

import { countRoundsToAgree, type WithReplicas } from "./measured-replicas.ts";

/** The compiler and the garbage collector only ever add time, so the least of several attempts counts. */
const ATTEMPTS = { least: 3, most: 8 };
/** Further attempts only confirm a factor above this. */
const SUSPICIOUS_GROWTH = 5.5;
/** Noise cannot explain a factor if catching up takes this long. */
const UNMISTAKABLE_MS = 200;

/** Returns the factor from a quarter of `changes` to all of them, or undefined if it cannot be measured. */
export async function measureMergeGrowth(withReplicas: WithReplicas, changes: number): Promise<number | undefined> {
  let [smallMs, largeMs] = [Infinity, Infinity];
  for (let attempt = 1; attempt <= ATTEMPTS.most; attempt++) {
    smallMs = Math.min(smallMs, await timeCatchUpMs(withReplicas, changes / 4));
    largeMs = Math.min(largeMs, await timeCatchUpMs(withReplicas, changes));
    if (!(smallMs > 0 && largeMs > 0)) return undefined;
    if (attempt > 1 && largeMs > UNMISTAKABLE_MS) break;
    if (attempt >= ATTEMPTS.least && largeMs / smallMs < SUSPICIOUS_GROWTH) break;
  }
  return largeMs / smallMs;
}

/** Returns NaN if the replicas do not agree. */
function timeCatchUpMs(withReplicas: WithReplicas, changes: number): Promise<number> {
  return withReplicas(async (replicas) => {
    let totalMs = 0;
    await replicas.makeBacklog(changes);
    const rounds = await countRoundsToAgree(replicas, async () => {
      const startMs = readThreadTimeMs();
      await replicas.sync(true);
      totalMs += readThreadTimeMs() - startMs;
    });
    return rounds === undefined ? Number.NaN : totalMs;
  });
}

function readThreadTimeMs(): number {
  // Linux updates a thread's time only at each scheduler tick, or when the thread asks for the time of its process.
  process.cpuUsage();
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}
