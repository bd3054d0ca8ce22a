import type { ScenarioJob, ScenarioLock } from "../../contracts/scenario.ts";
import type { RandomStream } from "../../core/random-stream.ts";
import {
  after,
  clockStep,
  commandAfter,
  commandFaults,
  cutOff,
  deathOf,
  drawFault,
  errorReply,
  faultKindsOf,
  lateReply,
  lateRequest,
  ORDINALS,
  redisPause,
  refusedWrites,
  silentServers,
  slowReplies,
  stopOf,
} from "./faults.ts";
import {
  IDLE_MS,
  LONGEST_WITHIN_LEASE_MS,
  MAX_WORKERS,
  outlivesLease,
  PAST_LEASE_MS,
  RENEW_EVERY_MS,
  type Schedule,
  type ScheduledFault,
  TTL_MS,
} from "./schedule.ts";

// The four ways in which a search comes to its next schedule: `aimedAt`, `drawSchedule`, `varySchedule` and `provoke`.

/** One worker gets the key, and others ask for it again and again. */
export function contention({ capabilities: { renewal } }: ScenarioLock): Schedule {
  const holdMs = renewal === "none" ? 300 : 2.1 * TTL_MS;
  // A rival has the key when a late acquire goes on, and when a late release does.
  const takeOvers = [0, holdMs].map((atMs) => jobAt(atMs + PAST_LEASE_MS - 50, 500));
  return {
    workers: MAX_WORKERS,
    renewEveryMs: renewal === "manual" ? RENEW_EVERY_MS : undefined,
    jobs: inOrder([jobAt(0, holdMs), ...takeOvers, ...[100, 700, 1_700, 2_100, 2_400].map((atMs) => jobAt(atMs, 300))]),
    faults: [],
    seed: 0,
  };
}

const jobAt = (atMs: number, forMs: number, key = "k1"): ScenarioJob => ({ key, atMs, forMs });

/** The worker that gets the key first in a `contention`, and the commands that it sends for this job. */
export interface Holder {
  worker: number;
  commands: readonly { name: string; atMs: number }[];
}

/** Variants of a `contention` in which one or two things go wrong at the worst moment. */
export function* aimedAt(holder: Holder, schedule: Schedule, lock: ScenarioLock): Generator<Schedule> {
  const { nodes, renewal, fencing } = lock.capabilities;
  for (const fault of faultsAtCommands(holder)) yield { ...schedule, faults: [fault] };
  if (nodes > 1) yield* withFewerServers(holder, schedule, nodes);
  if (schedule.jobs.some(outlivesLease)) yield* withRenewals(holder, schedule, nodes);
  const rival = (holder.worker % schedule.workers) + 1;
  const refusals = refusedWrites({ forMs: 2 * TTL_MS, when: after(0) });
  const others = [clockStep(rival, "+60s", SOON), clockStep(holder.worker, "-60s", SOON), refusals];
  for (const fault of others) yield { ...schedule, faults: [fault] };
  // One worker gets all the errors, and no other one does its jobs if it gives up.
  yield { ...schedule, workers: 1, jobs: [jobAt(0, 300), jobAt(100, 300)], faults: [refusals] };
  // A lock that rounds down to whole seconds loses half of this lease.
  yield { ...schedule, ttlMs: 1_900 };
  // A command times out, but Redis carries it out.
  yield { ...schedule, commandTimeoutMs: 300, faults: [redisPause({ forMs: 700, when: after(0) })] };
  yield { ...schedule, workers: 1, concurrency: 3, jobs: schedule.jobs.slice(0, 2) };
  yield {
    ...schedule,
    workers: 2,
    concurrency: 3,
    jobs: schedule.jobs.flatMap((job) => [job, jobAt(job.atMs + 10, 50, "k2"), jobAt(job.atMs + 20, 50, "k3")]),
  };
  yield* withMixedCommands(holder, schedule);
  // A job outlives its lease, and another job of the same worker gets the key. The late release must not free the key for a third job.
  const overdue = [jobAt(0, TTL_MS + 300), jobAt(PAST_LEASE_MS, 600), jobAt(TTL_MS + 400, 100)];
  if (renewal !== "auto") yield { ...schedule, workers: 1, concurrency: 3, renewEveryMs: undefined, jobs: overdue };
  // The counter of the fencing tokens must not expire while nobody uses the lock.
  if (fencing !== "none")
    yield { ...schedule, roundMs: IDLE_MS + 1_000, jobs: [0, 200, IDLE_MS].map((atMs) => jobAt(atMs, 50)) };
}

/** Right after the grant. */
const SOON = after(50);
/** Of commands with the same name, only the first ones get a fault of their own. */
const MAX_SAME_COMMANDS = 3;

/** Each command goes wrong in each way. Between two commands, the holder stands still once, and dies once. */
function* faultsAtCommands({ worker, commands }: Holder): Generator<ScheduledFault> {
  const counted = commands.map(({ name }, index) => {
    const nth = commands.slice(0, index + 1).filter((one) => one.name === name).length;
    return { name, nth, told: `its ${ORDINALS[nth - 1]} ${name}` };
  });
  // The release comes first. Most simple locks fail at a late acquire, and that says less about this lock.
  for (const [index, { name, nth }] of [...counted.entries()].reverse()) {
    const before = counted[index - 1];
    if (before && before.nth <= MAX_SAME_COMMANDS) {
      const when = {
        plan: `on=command(${before.name}), nth=${before.nth}`,
        told: `Between ${before.told} and the next ${name}`,
      };
      yield stopOf({ worker, forMs: PAST_LEASE_MS, when });
      yield deathOf({ worker, when });
    }
    if (nth > MAX_SAME_COMMANDS) continue;
    const command = commandAfter(0, nth, name);
    for (const draw of commandFaults) yield draw({ worker, forMs: PAST_LEASE_MS, command });
  }
}

/**
 * Two jobs of one worker have different keys, and may share a connection or a variable. If a call of the lock has several commands, a short
 * pause of Redis makes both jobs send them in turns. Then the second job gets a reply late, and another worker takes its key.
 */
function* withMixedCommands({ worker, commands }: Holder, schedule: Schedule): Generator<Schedule> {
  const holdMs = schedule.jobs[0]!.forMs;
  const followed = commands.filter(({ name, atMs }, index) => {
    const next = commands[index + 1];
    return next !== undefined && next.name !== name && next.atMs - atMs < SAME_CALL_MS;
  });
  for (const { name, atMs } of followed.slice(-MAX_MIXED_COMMANDS)) {
    // The two workers get the jobs in turns. So one of them gets the first job and the third.
    const first = [jobAt(30, holdMs, "k2"), jobAt(40, 20, "k3"), jobAt(50, holdMs)];
    const late = lateReply({ worker, forMs: PAST_LEASE_MS, command: commandAfter(atMs, 2, name) });
    const faults = [redisPause({ forMs: 100, when: after(atMs) }), late];
    yield { ...schedule, workers: 2, concurrency: 3, jobs: [...first, jobAt(atMs + PAST_LEASE_MS + 20, 300)], faults };
  }
}

/** Commands that are closer than this belong to one call of the lock, ms. */
const SAME_CALL_MS = 20;
const MAX_MIXED_COMMANDS = 6;

/** About twice as long as a call of a lock may take (`checks/hang.ts`). */
const SILENCE_MS = 12_000;

/** A lock has several servers so that it works while some of them do not answer. Without a majority, it must give up in time. */
function* withFewerServers({ worker }: Holder, schedule: Schedule, nodes: number): Generator<Schedule> {
  const size = Math.floor(nodes / 2) + 1;
  const first = { from: 1, to: size };
  const last = { from: nodes - size + 1, to: nodes };
  yield { ...schedule, faults: [slowReplies({ worker, forMs: PAST_LEASE_MS, when: after(0) })] };
  for (const majority of [first, last])
    yield { ...schedule, faults: [cutOff({ ...majority, worker, forMs: 2 * TTL_MS, when: SOON })] };
  // A renewal may take the TTL away. This shows only if the holder dies after it.
  yield { ...schedule, faults: [deathOf({ worker, when: after(PAST_LEASE_MS) })] };
  if (nodes < 3) return;
  // The network splits. One worker reaches only a majority of the servers, and the other only the rest.
  const split = [{ from: size + 1, to: nodes }, first].map((servers, index) =>
    cutOff({ ...servers, worker: index + 1, forMs: 2 * TTL_MS, when: after(0) }),
  );
  yield { ...schedule, workers: 2, jobs: [jobAt(50, 600), jobAt(150, 600)], faults: split };
  const silent = { ...schedule, roundMs: SILENCE_MS, jobs: [jobAt(0, 300), jobAt(100, 300)] };
  yield { ...silent, faults: [silentServers({ from: nodes, to: nodes }, SILENCE_MS)] };
  yield { ...silent, faults: [silentServers(last, SILENCE_MS)] };
}

/** Schedules for a lock that is renewed. */
function* withRenewals({ worker, commands }: Holder, schedule: Schedule, nodes: number): Generator<Schedule> {
  const renewalMs = commands.find(({ atMs }) => atMs > 100)?.atMs;
  if (renewalMs === undefined) return;
  const slow = (forMs: number) => slowReplies({ worker, forMs, when: after(renewalMs - 20) });
  // The job ends while the reply to its first renewal is on its way.
  const ending = { ...schedule, jobs: [jobAt(0, renewalMs + 30), jobAt(renewalMs + 400, 300)] };
  yield { ...ending, faults: [slow(100)] };
  // The same, but one server lacks the key. A renewal may write it there, and must not do so after the release.
  const lacksKey = errorReply({ worker, forMs: 0, command: commandAfter(0, 1, commands[0]!.name) });
  if (nodes > 1) yield { ...ending, faults: [lacksKey, slow(100)] };
  // The release gets an error. The renewals must stop anyway, so that the key expires.
  const failedRelease = errorReply({ worker, forMs: 0, command: commandAfter(70, 1, commands.at(-1)!.name) });
  yield { ...schedule, jobs: [jobAt(0, 100), jobAt(400, 300)], faults: [failedRelease] };
  // Another job of the same worker ends right after a renewal. This must not stop the renewals.
  const beside = [jobAt(0, 2.1 * TTL_MS), jobAt(renewalMs - 50, 100, "k2")];
  yield { ...schedule, workers: 1, concurrency: 3, jobs: beside };
  // No further renewal arrives. The holder must learn of its loss in time: also after a late reply, after a step of its clock, and beside other jobs.
  const cut = (afterMs: number) =>
    cutOff({ worker, from: 1, to: nodes, forMs: 2 * TTL_MS, when: after(renewalMs + afterMs) });
  const rivals = [40, 50].map((afterMs) => jobAt(renewalMs + TTL_MS + afterMs, 300));
  const jobs = [jobAt(0, 2.1 * TTL_MS), ...rivals];
  yield { ...schedule, jobs, faults: [slow(250), cut(260)] };
  yield { ...schedule, jobs, faults: [clockStep(worker, "-60s", after(renewalMs + 10)), cut(20)] };
  // One server lacks the key, and others are cut off. A lock that counts every reply as a success still sees a majority.
  const majority = Math.floor(nodes / 2) + 1;
  const fewer = cutOff({ worker, from: 2, to: majority, forMs: 2 * TTL_MS, when: after(renewalMs + 20) });
  if (nodes > 2) yield { ...schedule, jobs, faults: [lacksKey, fewer] };
  const others = ["k2", "k3", "k4"].map((key, index) => jobAt(20 * (index + 1), 100, key));
  yield { ...schedule, concurrency: 3, jobs: inOrder([...jobs, ...others]), faults: [cut(20)] };
}

const MAX_FAULTS = 3;

/** @param commands names of commands that the lock is known to send */
export function drawSchedule(random: RandomStream, lock: ScenarioLock, commands: readonly string[] = []): Schedule {
  const { renewal } = lock.capabilities;
  const faultKinds = faultKindsOf(lock);
  const workers = random.whole(2, MAX_WORKERS);
  // A lock that leaves renewal to its user is renewed in most schedules, as a user would.
  const isRenewedByUser = renewal === "manual" && random.float() < 0.7;
  const draw = isRenewedByUser || renewal === "auto" ? drawRenewedJob : drawJob;
  // Swarm testing: a schedule has some kinds of faults, and not the others.
  const kinds = random.float() < 0.4 ? [random.pick(faultKinds)] : faultKinds.filter(() => random.float() < 0.4);
  const faults = kinds.length === 0 ? 0 : random.whole(1, MAX_FAULTS);
  // A worker with several jobs may mix up their holds, of one key or of two.
  const isConcurrent = random.float() < 0.25;
  const keys = isConcurrent && random.float() < 0.5 ? ["k1", "k2"] : ["k1"];
  return {
    workers,
    concurrency: isConcurrent ? 3 : undefined,
    renewEveryMs: isRenewedByUser ? RENEW_EVERY_MS : undefined,
    commandTimeoutMs: random.float() < 0.2 ? random.pick([50, 300]) : undefined,
    jobsThrow: lock.capabilities.fencing === "none" && random.float() < 0.1 ? true : undefined,
    jobs: inOrder(Array.from({ length: random.whole(2, 6) }, () => ({ ...draw(random), key: random.pick(keys) }))),
    faults: Array.from({ length: faults }, () => drawFault(random, { workers, kinds, commands })),
    seed: random.whole(0, 0x7fff_ffff),
  };
}

/** The same schedule with one thing changed: the search tries the neighbours of a schedule that showed something new. */
export function varySchedule(
  schedule: Schedule,
  random: RandomStream,
  lock: ScenarioLock,
  commands: readonly string[] = [],
): Schedule {
  const seed = random.whole(0, 0x7fff_ffff);
  const { faults, jobs, workers } = schedule;
  const fault = drawFault(random, { workers, kinds: faultKindsOf(lock), commands });
  const chance = random.float();
  if (chance < 0.4 && faults.length > 0)
    return { ...schedule, seed, faults: faults.with(random.whole(0, faults.length - 1), fault) };
  if (chance < 0.7 && faults.length < MAX_FAULTS) return { ...schedule, seed, faults: [...faults, fault] };
  const draw = jobs.some(outlivesLease) ? drawRenewedJob : drawJob;
  return { ...schedule, seed, jobs: inOrder(jobs.with(random.whole(0, jobs.length - 1), draw(random))) };
}

/** When something looked wrong, ms since the start, and the jobs that had the lock: `j1` is the first of the schedule. */
export interface Moment {
  atMs: number;
  holders: ReadonlySet<string | undefined>;
  /** The command that looked wrong, if it is known who sent it. */
  sent: { command: string; worker: number } | undefined;
}

/**
 * Variants of a schedule in which a suspicious command would do harm. Other workers want the key right after the moment.
 * In addition, the holder keeps the key for longer, or a worker dies, or the command arrives after the lease has ended.
 */
export function provoke(schedule: Schedule, { atMs, holders, sent }: Moment, random: RandomStream): Schedule[] {
  const { jobs, faults } = schedule;
  const death = deathOf({ worker: random.whole(1, schedule.workers), when: after(atMs + 1) });
  const withRivals = (holdMs: number, ...more: ScheduledFault[]): Schedule => ({
    ...schedule,
    workers: random.pick([schedule.workers, MAX_WORKERS]),
    jobs: inOrder([
      ...jobs.map((job, index) =>
        holders.has(`j${index + 1}`) ? { ...job, forMs: Math.max(job.forMs, holdMs) } : job,
      ),
      ...[5, 100, 600, PAST_LEASE_MS - 100].map((afterMs) => jobAt(atMs + afterMs, 300)),
    ]),
    faults: [...faults, ...more],
  });
  const next = [withRivals(random.pick([600, LONGEST_WITHIN_LEASE_MS])), withRivals(600, death)];
  if (!sent) return next;
  const command = commandAfter(Math.max(0, atMs - 1), 1, sent.command);
  const late = lateRequest({ worker: sent.worker, forMs: PAST_LEASE_MS, command });
  return [...next, withRivals(300, late)];
}

const inOrder = (jobs: readonly ScenarioJob[]) => jobs.toSorted((a, b) => a.atMs - b.atMs);

/** The job ends well within its lease, so that a lock without renewal can hold. */
const drawJob = (random: RandomStream): ScenarioJob => ({
  key: "k1",
  atMs: random.whole(0, 15) * 100,
  forMs: random.float() < 0.03 ? LONGEST_WITHIN_LEASE_MS : random.pick([20, 50, 100, 200, 300]),
});

/** Some of these jobs last longer than the lease: the lock has to be renewed for them. */
const drawRenewedJob = (random: RandomStream): ScenarioJob =>
  random.float() < 0.25 ? { ...drawJob(random), forMs: random.pick([1_500, 3_000]) } : drawJob(random);
