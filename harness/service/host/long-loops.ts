// Recognizes a job that sends the same commands hundreds of times. Reading all that it has written after each command,
// or at each poll, would take quadratic time.

import { setTimeout as sleep } from "node:timers/promises";
import { sum } from "../../statistics/sums.ts";
import type { TestbedDependencies } from "./testbed-parts.ts";

/** A command belongs to a long loop once the job has sent it this often. */
export const LONG_LOOP_REPETITIONS = 100;
/** Workers that have repeated a loop this many times as often as the recorded job no longer make progress. */
const MAX_LOOP_RUNS = 10;
const LOOP_POLL_INTERVAL_MS = 40;

/** For each command of a job's long loops, without its values, how often one run of the job sends it. */
export type LongLoops = ReadonlyMap<string, number>;

export function findLongLoops(commands: readonly { kind: string }[]): LongLoops {
  const counts = [...Map.groupBy(commands, ({ kind }) => kind)].map(([kind, { length }]) => [kind, length] as const);
  return new Map(counts.filter(([, count]) => count >= LONG_LOOP_REPETITIONS));
}

export const countLoopCommands = (loops: LongLoops = new Map()): number => sum([...loops], ([, count]) => count);

/** Recognizes the commands of a long loop while a job is stepped. A side effect begins a new loop. */
export class LoopDetector {
  private readonly repetitions = new Map<string, number>();
  private effectCount = 0;

  /** @param effectCount how many side effects the job had produced before it sent these commands */
  note(kinds: readonly string[], effectCount: number): void {
    if (effectCount > this.effectCount) this.repetitions.clear();
    this.effectCount = effectCount;
    for (const kind of kinds) this.repetitions.set(kind, (this.repetitions.get(kind) ?? 0) + 1);
  }

  /** Whether these commands only repeat a long loop, with no side effect since the last commands. */
  isRepetition(kinds: readonly string[], effectCount = this.effectCount): boolean {
    const isRepeated = (kind: string) => (this.repetitions.get(kind) ?? 0) >= LONG_LOOP_REPETITIONS;
    return effectCount === this.effectCount && kinds.length > 0 && kinds.every(isRepeated);
  }
}

/**
 * Returns a function that waits while freely running workers are in one of the job's long loops. It resolves with
 * whether they have been in one since its last call.
 */
export function watchLongLoops(
  { traffic, signal }: Pick<TestbedDependencies, "traffic" | "signal">,
  loops: LongLoops = new Map(),
): () => Promise<boolean> {
  const countSent = () => sum([...loops.keys()], (kind) => traffic.log.counts.get(kind) ?? 0);
  let seen = countSent();
  const limit = seen + MAX_LOOP_RUNS * countLoopCommands(loops);
  return async () => {
    const before = seen;
    while (seen < countSent() && seen < limit) {
      seen = countSent();
      await sleep(LOOP_POLL_INTERVAL_MS, undefined, { signal });
    }
    return seen > before;
  };
}
