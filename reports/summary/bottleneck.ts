import type { ArmFigures, MachineUsage } from "../../harness/results/lock-schema.ts";
import { formatMs, formatNumber } from "../format.ts";

/** What limited a measurement, other than the lock. */
export interface Bottleneck {
  what: "machine" | "harness";
  /** The evidence for the bottleneck, as a clause such as "its processors were 95% busy". */
  why: string;
}

/** The utilization at which a processor or event loop counts as saturated, because work then mostly waits. */
const SATURATED = 0.9;
/**
 * If the median job is enqueued more than this long after its planned time, the load generator is reported as the
 * bottleneck.
 */
const LATE_JOBS_MS = 20;
/** The tolerance for late timers. Node's timers fire up to 1 ms late on any machine. */
const LATE_TIMER_MS = 2;

const percent = (share: number): string => `${formatNumber(100 * share)}%`;

/**
 * Finds a bottleneck other than the lock. Undefined if there is no sign of one, as is always the case in virtual time.
 * @param holdMs the planned hold time, if workers competed for keys
 */
export function findBottleneck(
  { machine, hotKeys, rounds }: ArmFigures & { rounds: readonly ArmFigures[] },
  holdMs?: number,
): Bottleneck | undefined {
  if (machine === undefined) return undefined;
  const saturation = findSaturatedResource(machine);
  if (saturation?.what === "machine") return saturation;
  const heldMs = hotKeys?.meanHoldMs ?? 0;
  if (holdMs !== undefined && heldMs > 1.1 * holdMs + LATE_TIMER_MS)
    return { what: "machine", why: `a hold of ${formatMs(holdMs)} took ${formatMs(heldMs)}` };
  if (saturation) return saturation;
  const lateMs = Math.max(0, ...rounds.map(({ starts }) => starts.lateP50Ms ?? 0));
  if (lateMs < LATE_JOBS_MS) return undefined;
  return { what: "harness", why: `in one round, half of the jobs were enqueued at least ${formatMs(lateMs)} late` };
}

/** Reports saturated CPUs or a saturated worker event loop as the bottleneck. Undefined if neither was saturated. */
export function findSaturatedResource({ busyShare = 0, workerBusyShare }: MachineUsage): Bottleneck | undefined {
  if (busyShare >= SATURATED) return { what: "machine", why: `its processors were ${percent(busyShare)} busy` };
  if (workerBusyShare < SATURATED) return undefined;
  const why = `a worker's event loop, which also runs the lock's client, was ${percent(workerBusyShare)} busy`;
  return { what: "harness", why };
}
