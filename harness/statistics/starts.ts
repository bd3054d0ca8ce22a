import { quantile, sorted } from "./quantiles.ts";

/** When one job was planned, and when it was added to the queue, in ns. */
export interface EnqueueTiming {
  plannedNs: number;
  /** When the job was in the queue: the queue confirmed it, or a worker got it. Undefined: never. */
  addedNs?: number | undefined;
  /** True: the job was planned for a time in which a fault stopped Redis. */
  inFault: boolean;
}

interface StartFigures {
  late: number;
  dropped: number;
  droppedInFaults: number;
  lateP50Ms: number | null;
  lateP99Ms: number | null;
}

/** A job that is added later than this, in ms, counts as late. Timers of any machine are wrong by up to this time. */
const LATE_MS = 1;
/** A job that is not added within this time, in ms, counts as dropped. */
const DROPPED_MS = 1000;

/**
 * Measures how closely the load generator kept to its schedule. A job's lag is its enqueue time minus its planned time.
 */
export function summarizeEnqueueLag(starts: readonly EnqueueTiming[]): StartFigures {
  const lateMs: number[] = [];
  let late = 0;
  let dropped = 0;
  let droppedInFaults = 0;
  for (const { plannedNs, addedNs, inFault } of starts) {
    const byMs = addedNs === undefined ? Number.POSITIVE_INFINITY : (addedNs - plannedNs) / 1e6;
    if (Number.isFinite(byMs)) lateMs.push(byMs);
    if (byMs > DROPPED_MS) {
      dropped += 1;
      if (inFault) droppedInFaults += 1;
    } else if (byMs > LATE_MS) {
      late += 1;
    }
  }
  const values = sorted(lateMs);
  return { late, dropped, droppedInFaults, lateP50Ms: quantile(values, 0.5), lateP99Ms: quantile(values, 0.99) };
}
