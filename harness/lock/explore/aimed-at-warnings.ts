import { at, type Fault, nthCommand, WAITS_MS } from "./faults.ts";
import { SAME_CALL_MS } from "./faults-at-commands.ts";
import { inOrder, jobAt, LONGEST_WAIT_MS, MAX_WORKERS, ROUND_MS, type Schedule } from "./schedule.ts";

// A warning is a command that met no rival. These schedules are built from the times of the schedule that showed it, so that it meets one.

/** The request behind a warning. Its times count from the start of the load. */
export interface Target {
  name: string;
  worker: number;
  /** The number of a job that wants the same lock. The first job has 1. */
  job: number;
  atMs: number;
  /** When its worker had sent other requests of this name. */
  earlierMs: readonly number[];
  /** From when the key would be free if the request did not arrive. Infinite for a key without a TTL. */
  freeAtMs: number;
  /** The highest number of a job that had been granted by then. */
  lastGrantedJob: number;
  /** The lease that the lock gives its key. It may be its own choice. */
  leaseMs: number;
}

const RIVAL_MS = 300;
/** A rival is inside for this long before the command arrives. */
const HEAD_START_MS = 100;

/** The schedules in which the command of a warning would do harm. They depend on no seed. */
export function aimAtWarning(schedule: Schedule, target: Target): Schedule[] {
  const { key } = schedule.jobs[target.job - 1]!;
  const arrived = schedule.jobs.filter(({ atMs }) => atMs <= target.atMs);
  // All jobs so far lead to the command for sure. Without the refused ones, the rival is the next holder, at its first try.
  const pasts = [arrived.slice(0, Math.max(1, target.lastGrantedJob)), arrived];
  return pasts
    .slice(0, pasts[0]!.length < arrived.length ? 2 : 1)
    .flatMap((jobs) => [overtaken, abandoned].flatMap((build) => build({ ...schedule, jobs }, target, key)));
}

/** The command arrives while the next holder has the key: the network delays it, or its sender pauses before it. */
function overtaken(past: Schedule, { name, worker, atMs, earlierMs, freeAtMs }: Target, key: string): Schedule[] {
  const rivalMs = Math.max(freeAtMs + SAME_CALL_MS, atMs - HEAD_START_MS);
  const forMs = Math.ceil((rivalMs + HEAD_START_MS - atMs) / 100) * 100;
  if (forMs > LONGEST_WAIT_MS) return [];
  // One of the two goes to another worker than the sender.
  const rivals = [rivalMs, rivalMs + SAME_CALL_MS].map((startMs) => jobAt(startMs, RIVAL_MS, key));
  if (forMs <= 0) return [withMore(past, rivals)];
  const fromMs = Math.max(0, atMs - SAME_CALL_MS);
  const command = nthCommand(1 + earlierMs.filter((sentMs) => sentMs >= fromMs).length, name, fromMs);
  return [
    withMore(past, rivals, { name: "delay-request", worker, forMs, command }),
    withMore(past, rivals, { name: "worker-stop", worker, forMs: forMs + SAME_CALL_MS, when: at(fromMs) }),
  ];
}

/** Others ask for the key at once, and when its lease should be over. Its sender goes on, or dies right after the command. */
function abandoned(past: Schedule, { worker, atMs, leaseMs }: Target, key: string): Schedule[] {
  if (leaseMs > LONGEST_WAIT_MS) return [];
  const rivals = [SAME_CALL_MS, leaseMs + RIVAL_MS].map((afterMs) => jobAt(atMs + afterMs, RIVAL_MS, key));
  return [
    withMore(past, rivals),
    withMore(past, rivals, { name: "worker-kill", worker, when: at(atMs + SAME_CALL_MS) }),
  ];
}

/** The schedule with rivals and further faults, in a round that is long enough for them. */
export function withMore(past: Schedule, rivals: Schedule["jobs"], ...faults: Fault[]): Schedule {
  const neededMs = rivals.at(-1)!.atMs + WAITS_MS;
  return {
    ...past,
    ...(neededMs > (past.roundMs ?? ROUND_MS) && { roundMs: neededMs }),
    workers: past.workers === 1 ? MAX_WORKERS : past.workers,
    jobs: inOrder([...past.jobs, ...rivals]),
    faults: [...past.faults, ...faults],
  };
}
