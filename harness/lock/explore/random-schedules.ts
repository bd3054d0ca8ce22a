import type { LockSearchFaultName } from "../../contracts/command-fault.ts";
import type { ScenarioJob, ScenarioLock } from "../../contracts/scenario.ts";
import type { RandomStream } from "../../core/random-stream.ts";
import { type Fault, type FaultStart, faultStartAt, nthCommand, PROXY_FAULTS, type ServerRange } from "./faults.ts";
import {
  JUST_OVER_TTL_MS,
  jobAt,
  MAX_JOB_WITHIN_TTL_MS,
  MAX_WORKERS,
  outlivesLease,
  RENEW_EVERY_MS,
  type Schedule,
  sortJobsByArrival,
} from "./schedule.ts";

/** The lock, and the names of the commands that it was seen to send. */
export interface LockWithObservedCommands extends Pick<ScenarioLock, "capabilities"> {
  commands: readonly string[];
}

const MAX_FAULTS = 3;

export function drawRandomSchedule(random: RandomStream, lock: LockWithObservedCommands): Schedule {
  const { renewal, fencing } = lock.capabilities;
  const all = listApplicableFaults(lock);
  const workers = random.whole(2, MAX_WORKERS);
  // A lock that leaves renewal to its user is renewed in most schedules, as a user would.
  const isRenewedByUser = renewal === "manual" && random.float() < 0.7;
  const draw = isRenewedByUser || renewal === "auto" ? drawRenewedJob : drawJob;
  // Swarm testing: one kind of fault may hide a defect, so a schedule has only some kinds.
  const names = random.float() < 0.4 ? [random.pick(all)] : all.filter(() => random.float() < 0.3);
  const faults = names.length === 0 ? 0 : random.whole(1, MAX_FAULTS);
  // Sometimes run jobs concurrently in one worker, to expose a lock that mixes up their state.
  const isConcurrent = random.float() < 0.25;
  const keys = isConcurrent && random.float() < 0.5 ? ["k1", "k2"] : ["k1"];
  return {
    workers,
    concurrency: isConcurrent ? 3 : undefined,
    renewEveryMs: isRenewedByUser ? RENEW_EVERY_MS : undefined,
    commandTimeoutMs: random.float() < 0.2 ? random.pick([50, 300]) : undefined,
    jobsThrow: fencing === "none" && random.float() < 0.1 ? true : undefined,
    jobs: sortJobsByArrival(
      Array.from({ length: random.whole(2, 6) }, () => ({ ...draw(random), key: random.pick(keys) })),
    ),
    faults: Array.from({ length: faults }, () => drawRandomFault(random, random.pick(names), workers, lock)),
    seed: random.whole(0, 0x7fff_ffff),
  };
}

/** Mutates a schedule: reseeds it, and adds a fault or replaces one fault or job. */
export function mutateSchedule(schedule: Schedule, random: RandomStream, lock: LockWithObservedCommands): Schedule {
  const seed = random.whole(0, 0x7fff_ffff);
  const { faults, jobs, workers } = schedule;
  const fault = drawRandomFault(random, random.pick(listApplicableFaults(lock)), workers, lock);
  const chance = random.float();
  if (chance < 0.4 && faults.length > 0)
    return { ...schedule, seed, faults: faults.with(random.whole(0, faults.length - 1), fault) };
  if (chance < 0.7 && faults.length < MAX_FAULTS) return { ...schedule, seed, faults: [...faults, fault] };
  const draw = jobs.some(outlivesLease) ? drawRenewedJob : drawJob;
  return { ...schedule, seed, jobs: sortJobsByArrival(jobs.with(random.whole(0, jobs.length - 1), draw(random))) };
}

/** A time at which a check saw suspicious lock behavior. */
export interface SuspiciousMoment {
  atMs: number;
  /** The jobs that held the lock at that time. `j1` is the schedule's first job. */
  holders: readonly string[];
  /** The command that looked wrong, if its sender is known. */
  sent: { command: string; worker: number } | undefined;
}

/**
 * Builds schedule variants that could turn a suspicious command into a violation. Each adds competing acquires right
 * after the command, plus a longer job, a worker crash, or a delay of the command past its lease.
 */
export function followUpSchedules(schedule: Schedule, moment: SuspiciousMoment, random: RandomStream): Schedule[] {
  const { atMs, holders, sent } = moment;
  const { jobs, faults } = schedule;
  const withRivals = (holdMs: number, ...more: Fault[]): Schedule => ({
    ...schedule,
    workers: random.pick([schedule.workers, MAX_WORKERS]),
    jobs: sortJobsByArrival([
      ...jobs.map((job, index) =>
        holders.includes(`j${index + 1}`) ? { ...job, forMs: Math.max(job.forMs, holdMs) } : job,
      ),
      ...[5, 100, 600, JUST_OVER_TTL_MS - 100].map((afterMs) => jobAt(atMs + afterMs, 300)),
    ]),
    faults: [...faults, ...more],
  });
  const next = [
    withRivals(random.pick([600, MAX_JOB_WITHIN_TTL_MS])),
    withRivals(600, { name: "worker-kill", worker: random.whole(1, schedule.workers), when: faultStartAt(atMs + 1) }),
  ];
  if (!sent) return next;
  const command = nthCommand(1, sent.command, Math.max(0, atMs - 1));
  return [...next, withRivals(300, { name: "delay-request", worker: sent.worker, forMs: JUST_OVER_TTL_MS, command })];
}

/** Draws a job that ends within its lease, so that a lock without renewal can pass. */
const drawJob = (random: RandomStream): ScenarioJob =>
  jobAt(
    random.whole(0, 15) * 100,
    random.float() < 0.03 ? MAX_JOB_WITHIN_TTL_MS : random.pick([20, 50, 100, 200, 300]),
  );

/** Some of these jobs last longer than the lease: the lock has to be renewed for them. */
const drawRenewedJob = (random: RandomStream): ScenarioJob =>
  random.float() < 0.25 ? { ...drawJob(random), forMs: random.pick([1_500, 3_000]) } : drawJob(random);

/**
 * The faults that apply to a lock. A quorum lock also gets partitions and latency, since one late reply does not delay
 * it. Only a single server has a replica to fail over to.
 */
export const listApplicableFaults = ({
  capabilities: { nodes },
}: LockWithObservedCommands): readonly LockSearchFaultName[] => [
  ...(["worker-stop", "worker-kill", "worker-terminate", "worker-clock", "reset", ...PROXY_FAULTS] as const),
  ...(["redis-pause", "redis-oom", "redis-kill", "redis-script-flush", "redis-restart"] as const),
  ...(nodes > 1 ? (["partition", "latency"] as const) : (["redis-failover"] as const)),
];

/** Commands by which most locks acquire, read, release and renew. `EVAL` stands for scripts sent by their hash, too. */
const USUAL_COMMANDS = ["SET|SETNX|EVAL", "GET|EVAL", "DEL|UNLINK|EVAL", "PEXPIRE|EXPIRE|SET|EVAL"];

/**
 * Drops command names that the lock never sent, which would confuse the fault's description. Keeps all if it sent none
 * of them.
 */
const onlySent = (names: string, sent: readonly string[]): string =>
  names
    .split("|")
    .filter((name) => sent.includes(name))
    .join("|") || names;

export function drawRandomFault(
  random: RandomStream,
  name: LockSearchFaultName,
  workers: number,
  lock: LockWithObservedCommands,
): Fault {
  const { commands, capabilities } = lock;
  const nth = random.whole(1, 4);
  // Start the fault 30 ms before a possible job arrival. If both coincided, their order on real processes would be
  // random.
  const atMs = Math.max(0, random.whole(0, 15) * 100 - 30);
  const isKnown = commands.length > 0 && random.float() < 0.5;
  const names = isKnown ? random.pick(commands) : onlySent(random.pick(USUAL_COMMANDS), commands);
  const worker = random.whole(1, workers);
  // Pick a fault duration that may be shorter or longer than the lock's 1.2 s TTL.
  const forMs = random.pick([200, 700, 1_300, 1_700, 2_400]);
  const when = drawMoment();
  switch (name) {
    case "worker-stop":
    case "latency":
      return { name, worker, when, forMs };
    case "reset":
      return { name, worker, when, forMs: random.pick([20, forMs]) };
    case "worker-kill":
    case "worker-terminate":
      return { name, worker, when };
    case "worker-clock":
      return { name, worker, when, stepMs: random.pick([-60_000, -600, 600, 1_500, 60_000]) };
    case "partition":
      return { name, worker, when, forMs, servers: someOf(random, capabilities.nodes) };
    case "redis-pause":
    case "redis-oom":
    case "redis-kill":
      return { name, when, forMs };
    case "redis-restart": {
      const restart = { name, when, keepsKeys: random.float() < 0.7 };
      return capabilities.nodes === 1 ? restart : { ...restart, servers: someOf(random, capabilities.nodes) };
    }
    case "redis-script-flush":
      return { name, when };
    case "redis-failover":
      return { name, when, lagMs: random.pick([10, 200]) };
    default:
      return { name, worker, forMs, command: nthCommand(nth, names, atMs) };
  }

  function drawMoment(): FaultStart {
    if (isKnown && random.float() < 0.5) return { command: names, nth };
    if (random.float() < 0.4) return faultStartAt(atMs);
    const event = random.pick(["grant", "release", "effect"] as const);
    // Only a worker's pause or kill can start exactly at an event. Other faults get a delay, because they would precede
    // the worker's next command in virtual time, but follow it on real processes.
    const stopsItself = name === "worker-stop" || name === "worker-kill";
    return { event, nth, afterMs: random.pick(stopsItself ? [0, 0, 20, 150] : [10, 10, 30, 150]) };
  }
}

/** Draws a range of the first or last servers, never all of them. */
function someOf(random: RandomStream, nodes: number): ServerRange {
  const count = random.whole(1, nodes - 1);
  return random.pick([
    { from: 1, to: count },
    { from: nodes - count + 1, to: nodes },
  ]);
}
