import type { CommandFault } from "../contracts/command-fault.ts";

/**
 * Makes a schedule smaller until no single change keeps its finding.
 * @param smallerThan the schedules that are one change smaller, the boldest change first
 * @param findAgain runs a schedule. Undefined if it does not show the finding
 */
export async function shrink<Schedule, Found extends { schedule: Schedule }>(
  found: Found,
  smallerThan: (schedule: Schedule) => Iterable<Schedule>,
  findAgain: (schedule: Schedule) => Promise<Found | undefined>,
): Promise<Found> {
  let smallest = found;
  let candidates = [...smallerThan(found.schedule)];
  // After a success it goes on at the same place, because the changes before that place will mostly fail again.
  for (let at = 0, failed = 0; failed < candidates.length; ) {
    at %= candidates.length;
    const smaller = await findAgain(candidates[at]!);
    if (smaller) [smallest, candidates, failed] = [smaller, [...smallerThan(smaller.schedule)], 0];
    else [at, failed] = [at + 1, failed + 1];
  }
  return smallest;
}

/** Caches outcomes, because a schedule is deterministic. */
export function onceEach<Schedule, Outcome>(run: (schedule: Schedule) => Promise<Outcome>): typeof run {
  const known = new Map<string, Promise<Outcome>>();
  return (schedule) => {
    const text = JSON.stringify(schedule);
    if (!known.has(text)) known.set(text, run(schedule));
    return known.get(text)!;
  };
}

/** Lengths that are easy to read. A fault is not cut to the very edge of its effect, because a real run would then miss it. */
const ROUND_MS = [1, 10, 100, 1e3, 1e4, 1e5, 1e6].flatMap((unit) => [10, 20, 50].map((step) => step * unit));

/** The lists with one fault less, and then those with one fault that is rarer, or about a tenth or half as long. */
export function* smallerFaults<Fault extends Pick<CommandFault, "ms" | "times">>(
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
