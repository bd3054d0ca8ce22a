import type { CommandFault } from "../contracts/command-fault.ts";

/**
 * Shrinks a failing schedule until no single simplification still reproduces the finding.
 * @param smallerThan returns the candidates that are one step simpler, most aggressive first
 * @param findAgain runs a schedule, and returns undefined if the finding does not reproduce
 */
export async function shrinkCounterexample<Schedule, Found extends { schedule: Schedule }>(
  found: Found,
  smallerThan: (schedule: Schedule) => Iterable<Schedule>,
  findAgain: (schedule: Schedule) => Promise<Found | undefined>,
): Promise<Found> {
  let smallest = found;
  let candidates = [...smallerThan(found.schedule)];
  // After a successful step, resume at the same candidate index, because earlier candidates would mostly fail again.
  for (let at = 0, failed = 0; failed < candidates.length;) {
    at %= candidates.length;
    const smaller = await findAgain(candidates[at]!);
    if (smaller) [smallest, candidates, failed] = [smaller, [...smallerThan(smaller.schedule)], 0];
    else [at, failed] = [at + 1, failed + 1];
  }
  return smallest;
}

/** Caches outcomes, because a schedule is deterministic. */
export function memoizeBySchedule<Schedule, Outcome>(run: (schedule: Schedule) => Promise<Outcome>): typeof run {
  const known = new Map<string, Promise<Outcome>>();
  return (schedule) => {
    const text = JSON.stringify(schedule);
    if (!known.has(text)) known.set(text, run(schedule));
    return known.get(text)!;
  };
}

/**
 * When a failing schedule is minimized, fault durations are reduced only to these round numbers. An exact minimum would
 * not reproduce on real processes.
 */
const ROUND_MS = [1, 10, 100, 1e3, 1e4, 1e5, 1e6].flatMap((unit) => [10, 20, 50].map((step) => step * unit));

/**
 * Yields shrink candidates: first with one fault removed, then with one fault repeated less often or cut to about a
 * tenth or half of its duration.
 */
export function* listFaultShrinkCandidates<Fault extends Pick<CommandFault, "ms" | "times">>(
  faults: readonly Fault[],
): Generator<Fault[]> {
  for (const index of faults.keys()) yield faults.toSpliced(index, 1);
  for (const [index, fault] of faults.entries()) {
    const { ms = 0, times } = fault;
    if (times) yield faults.with(index, { ...fault, times: undefined });
    if (times && times > 3) yield faults.with(index, { ...fault, times: Math.ceil(times / 2) });
    for (const share of [0.1, 0.6]) {
      const shorterMs = ROUND_MS.findLast((round) => round <= share * Math.abs(ms));
      if (shorterMs) yield faults.with(index, { ...fault, ms: Math.sign(ms) * shorterMs });
    }
  }
}
