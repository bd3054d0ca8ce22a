import type { Check, CheckedRun } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { groupBy } from "../../core/collections.ts";
import { count, duration } from "../../core/words.ts";
import {
  allowedWaitNs,
  coveredNs,
  endOfRoundNs,
  faultWindows,
  interruptedNs,
  interruptionsDuring,
  intersects,
  isInterruption,
  machineWaitNs,
  reachesWorker,
  type Span,
} from "../../history/fault-windows.ts";
import {
  type Attempt,
  capabilitiesOf,
  clockErrorNs,
  indexRound,
  isPlainRefusal,
  isUnsuccessful,
  lockRounds,
  type RoundIndex,
} from "../../history/round-index.ts";
import { effectsByJob } from "./effects.ts";
import { type Case, excerpt, findingsOf, worker } from "./findings.ts";
import { leftoverOf, type TakenTime, takenTimesOf } from "./taken-times.ts";
import { carriedOutNs } from "./trace-times.ts";

/** A free key is granted to someone who asks, and a worker takes the jobs that wait. */
export const liveness: Check = {
  name: "liveness",
  summary: "A free lock is granted to those who ask for it, and workers take the jobs that wait",
  classes: {
    "no grant": {
      title: "Nobody got the lock, although it was free",
      why: "The last lease was over and workers kept asking, but none of them got the lock in time.",
      fix: "Find out what keeps the others out: a key of a worker that has died, a place in a queue that nobody gives up, a message that never comes. On several servers, wait for a random time between two tries, so that workers do not block each other.",
      followsFrom: ["orphan lock: no TTL", "hang: acquire", "ownership: extended"],
    },
    "left by a release": {
      title: "The lock was released, but its key stayed in Redis",
      why: "The lock sent no release, or its release deleted nothing. The key keeps everybody out until it expires.",
      fix: "Release in a `finally`, so that it also happens when the job throws. Release the same key with the same token as at the acquire, and in the same database. Check that the release deleted it.",
      followsFrom: [
        "orphan lock: renewed after a failed release",
        "hygiene: renewal after release",
        "ownership: extended",
        "orphan lock: no TTL",
      ],
    },
    "left by a refusal": {
      title: "An acquire took the key, but did not grant the lock",
      why: "Often a command is answered too late and sent again. The second one finds the key that the first one wrote, and takes it for another worker's. The key keeps everybody out until it expires.",
      fix: "After a refusal, read whose token the key has: with your own, the lock is yours. On several servers, delete your keys if there is no majority.",
      followsFrom: ["orphan lock: no TTL", "ownership: extended"],
    },
    "wedged worker": {
      title: "A worker took no more jobs, although jobs were waiting",
      why: "The worker had room for more jobs, and no fault held it up for that long. Often its connection to the queue did not recover.",
      fix: "The evidence shows what the worker did last. Give each command a time limit, and let the client connect again.",
      hang: true,
    },
  },
  timed: true,
  followsFromHang: true,
  check(run) {
    const cases = lockRounds(run).flatMap((armRound) => {
      const index = indexRound(armRound);
      return [...keysWithoutGrant(index, run), ...wedgedWorkers(index, run.plan)];
    });
    return findingsOf(liveness.name, cases);
  },
};

function keysWithoutGrant(index: RoundIndex, { plan }: CheckedRun): Case[] {
  const attempts = groupBy(unsuccessful(index), ({ execution }) => execution.key ?? "");
  if (attempts.size === 0) return [];
  const takenTimes = takenTimesOf(index, plan);
  const quorum = capabilitiesOf(index).nodes > 1;
  const ttlNs = plan.ttlMs * 1e6;
  // If several workers ask at once, each may get some of the servers, and none a majority. Such keys may stay for a TTL.
  const limitNs = allowedWaitNs(plan) + (quorum ? ttlNs : 0);
  return [...attempts].flatMap(([key, tries]) => {
    const all = takenTimes.get(key) ?? [];
    const isPending = ({ isUncertain, startNs, endNs }: TakenTime) =>
      isUncertain === true && endNs - startNs > ttlNs + limitNs;
    const found = longestDenial(index, tries, {
      limitNs,
      ttlNs,
      quorum,
      takenTimes: all.filter((taken) => !isPending(taken)),
      pending: all.filter(isPending),
    });
    return found ? [describe(index, key, found)] : [];
  });
}

interface KnownTimes {
  takenTimes: readonly TakenTime[];
  /** Leases of acquires that had no answer for a long time. Each may have taken the key once, at any time, for one TTL. */
  pending: readonly TakenTime[];
  limitNs: number;
  ttlNs: number;
  quorum: boolean;
}

/** A time in which a key was free, and all who asked for it were refused. */
interface Denial extends Span {
  first: Attempt;
  last: Attempt;
  /** The number of attempts. */
  tries: number;
  /** How long the longest attempt took. */
  longestNs: number;
  /** The last lease before. Absent: nobody had held the key. */
  taken: TakenTime | undefined;
}

/**
 * Finds the denial that went most over its limit. It lasts from the first attempt to the last one. If the last attempt was told
 * that the lock is held, it lasts from the time at which the key became free: then its key was on the server all the time.
 */
function longestDenial(
  index: RoundIndex,
  tries: readonly Attempt[],
  { takenTimes, pending, limitNs, ttlNs, quorum }: KnownTimes,
): Denial | undefined {
  let worst: { denial: Denial; overNs: number } | undefined;
  let stretch: Denial | undefined;
  for (const attempt of tries) {
    const taken = latestTaken(takenTimes, attempt.end.atNs);
    const freeNs = taken?.endNs ?? index.armRound.events[0]!.atNs;
    if (freeNs > attempt.invoke.atNs - clockErrorNs(index, attempt.execution)) {
      stretch = undefined;
      continue;
    }
    const tookNs = attempt.end.atNs - attempt.invoke.atNs;
    if (!stretch || stretch.taken !== taken) {
      stretch = {
        startNs: attempt.invoke.atNs,
        endNs: attempt.end.atNs,
        first: attempt,
        last: attempt,
        tries: 1,
        longestNs: tookNs,
        taken,
      };
    } else {
      stretch = {
        ...stretch,
        endNs: attempt.end.atNs,
        last: attempt,
        tries: stretch.tries + 1,
        longestNs: Math.max(stretch.longestNs, tookNs),
      };
    }
    // If an attempt failed during a fault, the lock may still have worked before that fault.
    const span = { startNs: attempt.invoke.atNs, endNs: attempt.end.atNs + 1 };
    if ((quorum || !isPlainRefusal(attempt)) && interruptedNs(index, span, attempt.execution.worker) > 0) continue;
    const isSaidToBeHeld = !quorum && taken !== undefined && isPlainRefusal(attempt);
    // A pending acquire may have written the key. Then the key was not on the server all the time.
    const pendingEndsNs = pending.filter(({ startNs }) => startNs < attempt.end.atNs).map(({ endNs }) => endNs);
    const heldFromNs = Math.min(stretch.startNs, Math.max(freeNs, ...pendingEndsNs));
    const denial = isSaidToBeHeld ? { ...stretch, startNs: heldFromNs } : stretch;
    const between = pending.filter(
      ({ execution, startNs, endNs }) =>
        execution !== attempt.execution && startNs < denial.endNs && endNs > denial.startNs,
    ).length;
    // If the pending acquires had the key one after the other, there was a wait before, between and after them.
    const allowedNs = limitNs * (between + 1) + ttlNs * between;
    const overNs = denial.endNs - denial.startNs - interruptedNs(index, denial, attempt.execution.worker) - allowedNs;
    if (overNs > 0 && (!worst || overNs > worst.overNs)) worst = { denial, overNs };
  }
  return worst?.denial;
}

/** The taken time that ends last, among those that began before a moment. */
function latestTaken(takenTimes: readonly TakenTime[], atNs: number): TakenTime | undefined {
  let latest: TakenTime | undefined;
  for (const taken of takenTimes) {
    if (taken.startNs >= atNs) break;
    if (!latest || taken.endNs > latest.endNs) latest = taken;
  }
  return latest;
}

/**
 * The attempts that did not get the lock. Two kinds are left out:
 * - The job was done already, so it needs no lock.
 * - A wrapper such as `withLock` sent no command for the key. It may take another lock first.
 */
function unsuccessful(index: RoundIndex): Attempt[] {
  const effects = effectsByJob(index);
  const asked = capabilitiesOf(index).tellsLoss ? undefined : commandTimes(index);
  const attempts: Attempt[] = [];
  for (const execution of index.executions.values()) {
    for (const acquire of execution.acquires) {
      const { invoke, end } = acquire;
      if (!invoke || !end || !isUnsuccessful(acquire)) continue;
      const done =
        execution.job !== undefined &&
        effects.get(execution.job)?.some(({ endNs }) => endNs <= end.atNs + clockErrorNs(index, execution));
      const times = asked?.get(execution.key ?? "");
      const isElsewhere = times !== undefined && !times.some((atNs) => atNs >= invoke.atNs && atNs <= end.atNs);
      if (!done && !isElsewhere) attempts.push({ execution, invoke, end });
    }
  }
  return attempts.sort((a, b) => a.invoke.atNs - b.invoke.atNs);
}

/** When the servers got commands for each key, ns. */
function commandTimes(index: RoundIndex): ReadonlyMap<string, number[]> {
  const atNs = carriedOutNs(index);
  const commands = index.trace.filter(({ key, detail }) => key !== undefined && detail?.kind === "command");
  return new Map([...groupBy(commands, ({ key = "" }) => key)].map(([key, events]) => [key, events.map(atNs)]));
}

function describe(index: RoundIndex, key: string, denial: Denial): Case {
  const { first, last, tries, longestNs, taken, startNs, endNs } = denial;
  const leftover = leftoverOf(index, key, first.end.atNs) ?? leftoverOf(index, key, last.end.atNs);
  const freed = taken?.execution.releases.at(-1)?.end ?? taken?.execution.last;
  return {
    index,
    class: leftover ? `left by a ${leftover.by}` : "no grant",
    weight: endNs - startNs,
    message: `Nobody was granted ${key} for ${duration(endNs - startNs)} although ${taken ? "the last hold was over" : "nobody had held it"} and it was asked for ${count(tries, "time")}, last by ${worker(last.execution)}; a try took up to ${duration(longestNs)}.${silentNodes(index, denial)}${leftover ? ` ${leftover.message}` : ""}`,
    evidence: () =>
      excerpt(
        [freed, "the last event of the hold before"],
        ...(leftover?.evidence ?? []),
        [first.invoke, "someone asks for the free key"],
        [first.end, `and is ${first.end.outcome}`],
        [last.invoke, "still nobody holds it"],
        ...commandsWithin(index, key, last).map((event) => [event, "what it sends for that"] as const),
        [last.end, `and still it is ${last.end.outcome}`],
      ),
  };
}

/** Names the nodes that a fault held up meanwhile. The others were a majority. */
function silentNodes(index: RoundIndex, span: Span): string {
  const { nodes } = capabilitiesOf(index);
  if (nodes === 1) return "";
  const interruptions = faultWindows(index).filter(
    (window) => isInterruption(window) && intersects(window, span.startNs, span.endNs),
  );
  const silent = [...new Set(interruptions.flatMap(({ nodes }) => nodes))].sort((a, b) => a - b);
  if (silent.length === 0) return "";
  return ` Only ${silent.map((node) => `node ${node}`).join(", ")} of ${nodes} did not answer: the others are a majority.`;
}

/** The evidence shows this many commands of one attempt at the most. */
const MAX_COMMANDS = 5;

function commandsWithin(index: RoundIndex, key: string, { invoke, end }: Attempt): HistoryEvent[] {
  const atNs = carriedOutNs(index);
  return index.trace
    .filter(({ detail, key: of }) => of === key && detail?.kind === "command" && detail.client !== "lua")
    .filter((event) => atNs(event) >= invoke.atNs && atNs(event) <= end.atNs)
    .slice(0, MAX_COMMANDS);
}

/** Finds workers that took no job for a long time, although jobs waited and the worker had room for them. */
function wedgedWorkers(index: RoundIndex, plan: LockPlan): Case[] {
  return idleStretches(index, plan).flatMap((idle): Case[] => {
    const lengthNs = idle.endNs - idle.startNs;
    const allowedNs =
      allowedWaitNs(plan) + interruptedNs(index, idle, idle.worker) + STEPS_TO_TAKE_A_JOB * machineWaitNs(index, idle);
    if (lengthNs <= allowedNs) return [];
    return [
      {
        index,
        class: "wedged worker",
        weight: lengthNs,
        message: `Worker ${idle.worker} took no job for ${duration(lengthNs)} while jobs waited and it had room for more.`,
        evidence: () =>
          excerpt(
            [idle.last, `the last that worker ${idle.worker} is known to have done before`],
            [index.arrivals.get(idle.waitingJob)?.end, `${idle.waitingJob} waits in the queue`],
            [idle.next, "the stretch ends"],
          ),
      },
    ];
  });
}

/**
 * To take a job, a worker needs a processor core several times: to ask the queue, to read the answer, to call acquire, to
 * write this down.
 */
const STEPS_TO_TAKE_A_JOB = 4;

interface IdleStretch extends Span {
  worker: number;
  /** A job that waited during this time. */
  waitingJob: string;
  last: HistoryEvent | undefined;
  next: HistoryEvent | undefined;
}

/** An event that changes which jobs wait, or which workers have room for a job. */
type LoadChange = { atNs: number } & (
  | { kind: "arrived"; job: string }
  | { kind: "delivered"; worker: number; job: string | undefined; event: HistoryEvent }
  | { kind: "concluded" | "ready" | "gone"; worker: number; event: HistoryEvent }
);

interface WorkerState {
  alive: boolean;
  open: number;
  idleSinceNs?: number | undefined;
  last?: HistoryEvent;
}

function idleStretches(index: RoundIndex, plan: LockPlan): IdleStretch[] {
  const { concurrency } = plan;
  const stretches: IdleStretch[] = [];
  const workers = new Map<number, WorkerState>();
  const waiting = new Set<string>();
  const taken = new Set<string>();
  let waitingSinceNs = 0;

  const end = (worker: number, state: WorkerState, endNs: number, next?: HistoryEvent) => {
    const [waitingJob] = waiting;
    const startNs = Math.max(state.idleSinceNs ?? endNs, waitingSinceNs);
    if (waitingJob !== undefined && endNs > startNs) {
      stretches.push({ startNs, endNs, worker, waitingJob, last: state.last, next });
    }
  };
  for (const change of loadChangesOf(index, plan)) {
    const { atNs } = change;
    if (change.kind === "arrived") {
      // A worker may get the job before the queue has confirmed it to the producer.
      if (taken.has(change.job)) continue;
      if (waiting.size === 0) waitingSinceNs = atNs;
      waiting.add(change.job);
      continue;
    }
    const state = workers.get(change.worker) ?? { alive: false, open: 0 };
    workers.set(change.worker, state);
    end(change.worker, state, atNs, change.event);
    if (change.kind === "delivered" && change.job !== undefined) taken.add(change.job);
    if (change.kind === "delivered" && change.job !== undefined && waiting.has(change.job)) {
      // The last waiting job is taken. So the idle stretches of the other workers end here.
      if (waiting.size === 1) for (const [other, its] of workers) if (its !== state) end(other, its, atNs);
      waiting.delete(change.job);
    }
    if (change.kind === "delivered") state.open += 1;
    if (change.kind === "concluded") state.open -= 1;
    if (change.kind === "ready" || change.kind === "gone") [state.alive, state.open] = [change.kind === "ready", 0];
    state.idleSinceNs = state.alive && state.open < concurrency ? atNs : undefined;
    state.last = change.event;
  }
  for (const [worker, state] of workers) end(worker, state, endOfRoundNs(index));
  return stretches;
}

function loadChangesOf(index: RoundIndex, plan: LockPlan): LoadChange[] {
  const changes: LoadChange[] = [];
  for (const { job, sinceNs } of jobsInTheQueue(index, plan)) changes.push({ atNs: sinceNs, kind: "arrived", job });
  for (const { deliver, job, worker, last, acquires, releases } of index.executions.values()) {
    if (!deliver) continue;
    changes.push({ atNs: deliver.atNs, kind: "delivered", worker, job, event: deliver });
    // An execution that still waits for an answer, or has the lock, counts as running until the end.
    const isAtWork = releases.length === 0 && acquires.some(({ end }) => end?.phase === "ok");
    if (last.phase !== "invoke" && !isAtWork) changes.push({ atNs: last.atNs, kind: "concluded", worker, event: last });
  }
  for (const { worker, ready, stopping, ended } of index.incarnations.values()) {
    const gone = stopping ?? ended;
    if (ready) changes.push({ atNs: ready.atNs, kind: "ready", worker, event: ready });
    if (gone) changes.push({ atNs: gone.atNs, kind: "gone", worker, event: gone });
  }
  return changes.sort((a, b) => a.atNs - b.atNs);
}

/** A job that lay in the queue, for any worker to take, from this time to its first delivery. */
interface QueuedJob {
  job: string;
  sinceNs: number;
}

/**
 * The jobs that any worker could surely have taken. A queue gives a job to one worker, and hides it from the others
 * until the visibility timeout. The history only shows this if the worker records it. So these jobs are left out:
 * - a job whose first recorded delivery is not its first one: the first worker ended before it could record it;
 * - a job whose first worker was held up by a fault meanwhile: it may have had the job all the time.
 *
 * A job without any recorded delivery may be hidden, too, but only until the visibility timeout.
 */
function jobsInTheQueue(index: RoundIndex, { visibilityMs }: LockPlan): QueuedJob[] {
  const first = firstDeliveries(index);
  return [...index.arrivals].flatMap(([job, { end }]): QueuedJob[] => {
    if (end?.phase !== "ok") return [];
    const delivery = first.get(job);
    if (!delivery) return [{ job, sinceNs: end.atNs + visibilityMs * 1e6 }];
    if ((delivery.attempt ?? 1) > 1 || delivery.outcome === "redelivered") return [];
    const wait = { startNs: end.atNs, endNs: delivery.atNs };
    const held = interruptionsDuring(index)(wait).filter((window) => reachesWorker(window, delivery.worker));
    return coveredNs(wait, held) > 0 ? [] : [{ job, sinceNs: end.atNs }];
  });
}

function firstDeliveries(index: RoundIndex): Map<string, HistoryEvent> {
  const first = new Map<string, HistoryEvent>();
  for (const { job, deliver } of index.executions.values()) {
    if (job === undefined || !deliver) continue;
    const known = first.get(job);
    if (!known || deliver.atNs < known.atNs) first.set(job, deliver);
  }
  return first;
}
