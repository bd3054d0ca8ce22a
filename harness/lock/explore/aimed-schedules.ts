import type { ScenarioLock } from "../../contracts/scenario.ts";
import {
  type Fault,
  type FaultStart,
  type FaultTargetCommand,
  faultStartAt,
  majorityServerRange,
  nthCommand,
  type ServerRange,
} from "./faults.ts";
import { type FirstLockHolder, MAX_GAP_WITHIN_CALL_MS, withFaultsAtCommands } from "./faults-at-commands.ts";
import {
  JUST_OVER_TTL_MS,
  jobAt,
  LOCK_IDLE_PERIOD_MS,
  MAX_SIMULATED_WAIT_MS,
  MAX_WORKERS,
  outlivesLease,
  RENEW_EVERY_MS,
  ROUND_MS,
  type Schedule,
  sortJobsByArrival,
  TTL_MS,
} from "./schedule.ts";

// Schedules in which one or two things go wrong at the worst moment. They depend on the lock alone, and not on the
// seed.

type Lock = Pick<ScenarioLock, "capabilities">;

/** Builds the basic fault-free schedule: one worker acquires the lock, and the others request it repeatedly. */
export function contentionSchedule({ capabilities: { renewal } }: Lock): Schedule {
  const holdMs = renewal === "none" ? 300 : 2.1 * TTL_MS;
  // Time two competing jobs so that one holds the key when a delayed acquire completes, and the other when a delayed
  // release arrives.
  const takeOvers = [0, holdMs].map((atMs) => jobAt(atMs + JUST_OVER_TTL_MS - 50, 500));
  return {
    workers: MAX_WORKERS,
    renewEveryMs: renewal === "manual" ? RENEW_EVERY_MS : undefined,
    jobs: sortJobsByArrival([
      jobAt(0, holdMs),
      ...takeOvers,
      ...[100, 700, 1_700, 2_100, 2_400].map((atMs) => jobAt(atMs, 300)),
    ]),
    faults: [],
    seed: 0,
  };
}

/** Generates the targeted schedules for a lock, as variants of the fault-free `contentionSchedule`. */
export function* targetedSchedules(holder: FirstLockHolder, schedule: Schedule, lock: Lock): Generator<Schedule> {
  const { nodes, renewal, fencing, holders = 1 } = lock.capabilities;
  const { worker } = holder;
  const rival = (worker % schedule.workers) + 1;
  const refusals: Fault = { name: "redis-oom", forMs: 2 * TTL_MS, when: faultStartAt(0) };
  yield* withFaultsAtCommands(holder, schedule, nodes);
  const single = [
    clockStep(rival, 60_000, SOON),
    clockStep(worker, -60_000, SOON),
    refusals,
    ...serverLosses(worker, nodes),
  ];
  for (const fault of single) yield { ...schedule, faults: [fault] };
  if (nodes > 1) yield* withFewerServers(holder, schedule, nodes);
  if (schedule.jobs.some(outlivesLease)) yield* withRenewals(holder, schedule, nodes);
  yield* atEndOfLease(holder, schedule);
  // A single worker gets all the Redis errors, so that no other worker can finish its jobs if it gives up.
  yield { ...schedule, workers: 1, jobs: [jobAt(0, 300), jobAt(100, 300)], faults: [refusals] };
  // Test a TTL of 1.9 s, because a lock that rounds down to whole seconds loses nearly half of it.
  yield { ...schedule, ttlMs: 1_900 };
  // Test a command that times out in the client during a Redis pause, but still runs afterwards.
  yield { ...schedule, commandTimeoutMs: 300, faults: [{ name: "redis-pause", forMs: 700, when: faultStartAt(0) }] };
  yield { ...schedule, workers: 1, concurrency: 3, jobs: schedule.jobs.slice(0, 2) };
  yield {
    ...schedule,
    workers: 2,
    concurrency: 3,
    jobs: schedule.jobs.flatMap((job) => [job, jobAt(job.atMs + 10, 50, "k2"), jobAt(job.atMs + 20, 50, "k3")]),
  };
  yield* withMixedCommands(holder, schedule);
  yield withLongWait(schedule);
  yield* withSimultaneousCalls(schedule);
  // Separate hosts expose a lock that puts the host name in its key. The single-host schedules expose one that uses it
  // as a token.
  yield { ...schedule, hasOwnHosts: true };
  if (holders > 1) yield* withAllHolders(holders, schedule);
  if (renewal !== "auto") yield withOverdueJob(schedule, TTL_MS);
  // If the lock rounds its TTL up or chooses its own, a longer job is needed to outlast the lease.
  const { longestTtlMs: leaseMs } = holder;
  if (renewal !== "auto" && leaseMs > JUST_OVER_TTL_MS && leaseMs <= MAX_SIMULATED_WAIT_MS)
    yield { ...withOverdueJob(schedule, leaseMs), roundMs: leaseMs + ROUND_MS };
  // Redis forgets its scripts between two jobs of one worker, which may have loaded them only at its first release.
  const flush: Fault = { name: "redis-script-flush", when: faultStartAt(150) };
  yield { ...schedule, workers: 1, jobs: [0, 300, 450].map((atMs) => jobAt(atMs, 50)), faults: [flush] };
  if (fencing === "none") {
    // Test that the lock is released after a job throws. Locks with fencing tokens are skipped, because their test job
    // cannot throw.
    yield { ...schedule, jobsThrow: true, jobs: [jobAt(0, 50), jobAt(100, 50)] };
    return;
  }
  // Leave the lock idle for a long time, to test that its fencing token counter does not expire.
  const idleMs = Math.min(Math.max(LOCK_IDLE_PERIOD_MS, holder.longestTtlMs + 5_000), LONGEST_IDLE_MS);
  yield { ...schedule, roundMs: idleMs + 1_000, jobs: [0, 200, idleMs].map((atMs) => jobAt(atMs, 50)) };
}

/**
 * A schedule in which a blocking acquire waits behind other jobs for longer than the TTL. If the lock counts its lease
 * from the call instead of the grant, the next waiting job acquires too early.
 */
function withLongWait(schedule: Schedule): Schedule {
  const jobs = [0, 10, 20, 30].map((atMs) => jobAt(atMs, 0.6 * TTL_MS));
  return { ...schedule, workers: MAX_WORKERS, jobs };
}

/**
 * Two workers ask in the same millisecond, and the one that wins pauses until the other has the key. If the token comes
 * from the clock or from a counter in each process, the late release then matches the other's key.
 */
function* withSimultaneousCalls(schedule: Schedule): Generator<Schedule> {
  const jobs = [jobAt(0, 600), jobAt(0, 600)];
  for (const worker of [1, 2]) {
    const when = { event: "grant", nth: 1, afterMs: 50 } as const;
    yield { ...schedule, workers: 2, jobs, faults: [{ name: "worker-stop", worker, forMs: TTL_MS + 400, when }] };
  }
}

/**
 * A job outlives its lease, and another job of the same worker gets the key. The late release must not free the key for
 * a third job.
 */
function withOverdueJob(schedule: Schedule, leaseMs: number): Schedule {
  const jobs = [jobAt(0, leaseMs + 300), jobAt(leaseMs + 100, 600), jobAt(leaseMs + 400, 100)];
  return { ...schedule, workers: 1, concurrency: 3, renewEveryMs: undefined, jobs };
}

/** The longest idle period in a schedule, because Node's timers are limited to about 24 days. */
const LONGEST_IDLE_MS = 21 * 24 * 3_600_000;
/** A fault trigger shortly after the first worker acquires the lock. */
const SOON = faultStartAt(50);

const clockStep = (worker: number, stepMs: number, when: FaultStart): Fault => ({
  name: "worker-clock",
  worker,
  stepMs,
  when,
});
const slowReplies = (worker: number, forMs: number, when: FaultStart): Fault => ({
  name: "latency",
  worker,
  forMs,
  when,
});
const errorAt = (worker: number, command: FaultTargetCommand): Fault => ({
  name: "error-reply",
  worker,
  forMs: 0,
  command,
});
const cutOff = (worker: number, servers: ServerRange, when: FaultStart): Fault => ({
  name: "partition",
  worker,
  servers,
  forMs: 2 * TTL_MS,
  when,
});

/**
 * Generates faults that hit just after a worker acquires the lock: a connection reset, a script cache flush, a restart
 * without data, and a failover.
 */
function* serverLosses(worker: number, nodes: number): Generator<Fault> {
  yield { name: "reset", worker, forMs: 20, when: SOON };
  yield { name: "redis-script-flush", when: SOON };
  yield {
    name: "redis-restart",
    keepsKeys: false,
    when: SOON,
    ...(nodes > 1 && { servers: majorityServerRange(nodes) }),
  };
  // Test a failover that keeps the lock's key: it starts only after the key has been replicated.
  if (nodes === 1) yield { name: "redis-failover", lagMs: 30, when: SOON };
}

/**
 * Schedules in which an acquire's replies arrive just after its lease has expired and another worker has the key. They
 * expose a lock that applies its clock drift allowance with the wrong sign.
 */
function* atEndOfLease({ worker }: FirstLockHolder, schedule: Schedule): Generator<Schedule> {
  const jobs = [jobAt(0, 300), jobAt(TTL_MS + 3, 300)];
  for (const lateMs of [1, 6])
    yield { ...schedule, jobs, faults: [slowReplies(worker, TTL_MS + lateMs, faultStartAt(0))] };
}

/**
 * Interleaves two jobs in one worker, which have different keys but may share a connection or a variable. A short Redis
 * pause makes their multi-command lock calls overlap. The second job then gets a late reply, and another worker takes
 * its key.
 */
function* withMixedCommands({ worker, commands }: FirstLockHolder, schedule: Schedule): Generator<Schedule> {
  const holdMs = schedule.jobs[0]!.forMs;
  const followed = commands.filter(({ name, atMs }, index) => {
    const next = commands[index + 1];
    return next !== undefined && next.name !== name && next.atMs - atMs < MAX_GAP_WITHIN_CALL_MS;
  });
  for (const { name, atMs } of followed.slice(-MAX_MIXED_COMMANDS)) {
    // Jobs alternate between the two workers, so one worker gets the first and the third.
    const first = [jobAt(30, holdMs, "k2"), jobAt(40, 20, "k3"), jobAt(50, holdMs)];
    const faults: Fault[] = [
      { name: "redis-pause", forMs: 100, when: faultStartAt(atMs) },
      { name: "delay-reply", worker, forMs: JUST_OVER_TTL_MS, command: nthCommand(2, name, atMs) },
    ];
    yield {
      ...schedule,
      workers: 2,
      concurrency: 3,
      jobs: [...first, jobAt(atMs + JUST_OVER_TTL_MS + 20, 300)],
      faults,
    };
  }
}

/**
 * Gives a semaphore more jobs than permits, in one worker and in several. The first job finishes early, and the last
 * ones then compete for its permit.
 */
function* withAllHolders(holders: number, schedule: Schedule): Generator<Schedule> {
  const inside = Array.from({ length: holders + 1 }, (_, index) =>
    jobAt(10 * index, index === 0 ? 100 + 10 * holders : 600),
  );
  const jobs = [...inside, ...[200, 220, 240].map((afterMs) => jobAt(10 * holders + afterMs, 300))];
  for (const workers of [1, MAX_WORKERS]) yield { ...schedule, workers, concurrency: jobs.length, jobs };
}

const MAX_MIXED_COMMANDS = 6;

/** The length of a server outage: about twice a lock call's time limit. */
const SILENCE_MS = 12_000;

/**
 * Schedules in which some of a quorum lock's servers are unreachable. The lock must work with a majority, and give up
 * in time without one.
 */
function* withFewerServers({ worker }: FirstLockHolder, schedule: Schedule, nodes: number): Generator<Schedule> {
  const first = majorityServerRange(nodes);
  const size = first.to;
  const last = { from: nodes - size + 1, to: nodes };
  yield { ...schedule, faults: [slowReplies(worker, JUST_OVER_TTL_MS, faultStartAt(0))] };
  for (const majority of [first, last]) yield { ...schedule, faults: [cutOff(worker, majority, SOON)] };
  // A renewal may remove the key's TTL, which shows only if the holder then dies.
  yield { ...schedule, faults: [{ name: "worker-kill", worker, when: faultStartAt(JUST_OVER_TTL_MS) }] };
  if (nodes < 3) return;
  // The network splits. One worker reaches only a majority of the servers, and the other only the rest.
  const split = [{ from: size + 1, to: nodes }, first].map((servers, index) =>
    cutOff(index + 1, servers, faultStartAt(0)),
  );
  yield { ...schedule, workers: 2, jobs: [jobAt(50, 600), jobAt(150, 600)], faults: split };
  const silent = { ...schedule, roundMs: SILENCE_MS, jobs: [jobAt(0, 300), jobAt(100, 300)] };
  for (const servers of [{ from: nodes, to: nodes }, last])
    yield { ...silent, faults: [{ name: "redis-pause", servers, forMs: SILENCE_MS, when: faultStartAt(0) }] };
}

/** Generates schedules that aim faults and job endings at a lock's lease renewals. */
function* withRenewals({ worker, commands }: FirstLockHolder, schedule: Schedule, nodes: number): Generator<Schedule> {
  const renewalMs = commands.find(({ atMs }) => atMs > 100)?.atMs;
  if (renewalMs === undefined) return;
  const slow = (forMs: number) => slowReplies(worker, forMs, faultStartAt(renewalMs - 20));
  // The job ends while the reply to its first renewal is on its way.
  const ending = { ...schedule, jobs: [jobAt(0, renewalMs + 30), jobAt(renewalMs + 400, 300)] };
  yield { ...ending, faults: [slow(100)] };
  // The job ends during a renewal while one server lacks the key. The renewal may write the key there, but not after
  // the release.
  const lacksKey = errorAt(worker, nthCommand(1, commands[0]!.name));
  if (nodes > 1) yield { ...ending, faults: [lacksKey, slow(100)] };
  // The release gets an error. The renewals must stop anyway, so that the key expires.
  const failedRelease = (of: number) => errorAt(of, nthCommand(1, commands.at(-1)!.name, 70));
  yield { ...schedule, jobs: [jobAt(0, 100), jobAt(400, 300)], faults: [failedRelease(worker)] };
  // A release fails while the worker keeps renewing another job's key. The two keys may share a renewal timer.
  const sharing = [jobAt(0, 100), jobAt(20, 6 * TTL_MS, "k2"), jobAt(3 * TTL_MS, 100)];
  yield { ...schedule, workers: 1, concurrency: 3, jobs: sharing, faults: [failedRelease(1)] };
  // Another job of the same worker ends right after a renewal. This must not stop the renewals.
  const beside = [jobAt(0, 2.1 * TTL_MS), jobAt(renewalMs - 50, 100, "k2")];
  yield { ...schedule, workers: 1, concurrency: 3, jobs: beside };
  // The holder pauses for longer than its lease, and a rival comes and goes. The next renewal finds no key, and must
  // tell the job.
  const pause: Fault = { name: "worker-stop", worker, forMs: TTL_MS + 300, when: SOON };
  yield { ...schedule, workers: 2, jobs: [jobAt(0, 2.1 * TTL_MS), jobAt(JUST_OVER_TTL_MS, 100)], faults: [pause] };
  // A partition blocks further renewals. The holder must notice its loss in time, even after a late reply, after a
  // clock jump, or while running other jobs.
  const cut = (afterMs: number) => cutOff(worker, { from: 1, to: nodes }, faultStartAt(renewalMs + afterMs));
  const rivals = [4, 40, 50].map((afterMs) => jobAt(renewalMs + TTL_MS + afterMs, 300));
  const jobs = [jobAt(0, 2.1 * TTL_MS), ...rivals];
  yield { ...schedule, jobs, faults: [cut(20)] };
  yield { ...schedule, jobs, faults: [slow(250), cut(260)] };
  yield { ...schedule, jobs, faults: [clockStep(worker, -60_000, faultStartAt(renewalMs + 10)), cut(20)] };
  // Test a quorum renewal in which one server lacks the key and others are unreachable. A lock that counts every reply
  // as a success wrongly sees a majority.
  const fewer = cutOff(worker, { from: 2, to: Math.floor(nodes / 2) + 1 }, faultStartAt(renewalMs + 20));
  if (nodes > 2) yield { ...schedule, jobs, faults: [lacksKey, fewer] };
  const others = ["k2", "k3", "k4"].map((key, index) => jobAt(20 * (index + 1), 100, key));
  yield { ...schedule, concurrency: 3, jobs: sortJobsByArrival([...jobs, ...others]), faults: [cut(20)] };
}
