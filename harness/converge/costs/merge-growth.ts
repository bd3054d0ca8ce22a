// Measures how the processor time of catching up grows with the number of missed changes. A factor of 4 for four times
// the changes is linear, and 16 is quadratic. Allocation would be steadier, but V8 itself allocates quadratically while
// an object gains its first thousand properties.

import type { ChangeKind, ReplicaCosts } from "../../results/converge-costs.ts";
import { medianOf } from "../../statistics/significance.ts";
import { countRoundsToAgree, type WithReplicas } from "./measured-replicas.ts";

/** On a busy machine, the same work varies by a factor of two in either direction. So the median counts. */
const ATTEMPTS = { least: 3, most: 7 };
/** Further attempts only confirm a factor above this. */
const SUSPICIOUS_GROWTH = 5.5;
/** An action often scans all items, so a large backlog can take seconds to make. This much time ends the attempts. */
const ENOUGH_MS = { unsuspicious: 2_000, suspicious: 4_000 };

/** For each kind of change, the times of catching up on it. */
type TimesMs = Map<ChangeKind, number[]>;

/**
 * Compares a quarter of `changes` with all of them. Each kind of change is timed alone, because the linear merges of
 * the others would dilute a quadratic one. The slowest kind counts, since the factor of a tiny time is mostly noise.
 */
export async function measureMergeGrowth(withReplicas: WithReplicas, changes: number): Promise<ReplicaCosts["merge"]> {
  const [small, large]: [TimesMs, TimesMs] = [new Map(), new Map()];
  const startMs = readThreadTimeMs();
  await timeCatchingUp(withReplicas, changes / 4, small);
  for (let attempt = 1; ; attempt++) {
    await timeCatchingUp(withReplicas, changes / 4, small);
    await timeCatchingUp(withReplicas, changes, large);
    await timeCatchingUp(withReplicas, changes / 4, small);
    const [before, after] = [findSlowest(small), findSlowest(large)];
    if (!before?.ms || !after?.ms) return undefined;
    const growth = after.ms / before.ms;
    const spentMs = readThreadTimeMs() - startMs;
    const isSettled =
      growth < SUSPICIOUS_GROWTH
        ? attempt >= ATTEMPTS.least || spentMs > ENOUGH_MS.unsuspicious
        : attempt === ATTEMPTS.most || (attempt > 1 && spentMs > ENOUGH_MS.suspicious);
    if (isSettled) return { changes, kind: after.kind, growth };
  }
}

function findSlowest(times: TimesMs): { kind: ChangeKind; ms: number } | undefined {
  const medians = Array.from(times, ([kind, timesMs]) => ({ kind, ms: medianOf(timesMs) }));
  return medians.toSorted((one, other) => other.ms - one.ms)[0];
}

/** Adds one attempt to `times`. It ends at the first kind of change on which the replicas do not agree. */
function timeCatchingUp(withReplicas: WithReplicas, changes: number, times: TimesMs): Promise<void> {
  return withReplicas(async (replicas) => {
    for (const kind of replicas.backlogKinds) {
      let totalMs = 0;
      await replicas.makeBacklog(kind, changes);
      const rounds = await countRoundsToAgree(replicas, async () => {
        const startMs = readThreadTimeMs();
        await replicas.sync(true);
        totalMs += readThreadTimeMs() - startMs;
      });
      if (rounds === undefined) return;
      times.getOrInsert(kind, []).push(totalMs);
    }
  });
}

function readThreadTimeMs(): number {
  // Linux updates a thread's time only at each scheduler tick, or when the thread asks for the time of its process.
  process.cpuUsage();
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
}
