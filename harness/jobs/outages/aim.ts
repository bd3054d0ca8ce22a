// Injects faults at chosen points in a job. Each worker has a watcher, which inspects its held replies before
// forwarding them.

import { setMaxListeners } from "node:events";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import { keyPattern } from "../../redis/commands.ts";
import { listWorkers } from "../../service/plan.ts";
import type { HeldLock } from "../../service/record/activity.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import { kindOf, onlyReads, type Request } from "../record/redis-commands.ts";
import { areWorkersIdle } from "../trial/progress.ts";
import {
  hasEffect,
  hasReachedFaultPoint,
  holdsMessage,
  INJECT_ANYWAY_AFTER_MS,
  keysOf,
  LONG_JOB_THRESHOLD_MS,
  type TargetedFault,
  type Targeting,
} from "./fault-points.ts";
import { HeldWorker, MAX_STDOUT_LAG_MS, POLL_MS } from "./held-worker.ts";
import { type InjectedFault, inject, type ProfiledTestbed, parseFault, until } from "./real-testbed.ts";

/** How long a worker may take to start and to get a job, in ms. */
const WAIT_FOR_JOB_TIMEOUT_MS = 15_000;
/**
 * While jobs are queued, a worker's replies stay paused for up to this long, to catch the reply with which it claims
 * them.
 */
const JOB_CLAIM_TIMEOUT_MS = 750;

interface ArmedFaults {
  /** Resolves once every fault has begun or given up, with the faults that found no job to hit. */
  fired: Promise<readonly TargetedFault[]>;
  over: Promise<void>;
  /** Whether a fault has kept a cron job's lock from getting its TTL, so that no further job will start. */
  isLockedOut(): boolean;
  /**
   * The kills that were injected without the side effect that they had to follow. Complete once `fired` has resolved.
   */
  premature: readonly TargetedFault[];
}

interface Injections extends Targeting {
  /** The faults that have not been injected yet. */
  waiting: TargetedFault[];
  premature: TargetedFault[];
  /** One promise for each injected fault, which resolves when the fault ends. */
  injected: Promise<void>[];
  /**
   * For each job lock, when a fault last hit its holder. No job is interrupted twice, because many queues would then
   * mark it as failed.
   */
  hitNs: Map<string, number>;
  hasBacklog: boolean;
  /** Aborts when no further job can be hit. */
  ending: AbortSignal;
}

/**
 * Prepares each fault to hit the first worker that reaches the chosen point in a job. Resolves when the caller may
 * start submitting jobs.
 */
export async function armTargetedFaults(
  testbed: ProfiledTestbed,
  aims: readonly TargetedFault[],
  hasBacklog = false,
): Promise<ArmedFaults> {
  const noMore = new AbortController();
  const ending = AbortSignal.any([testbed.signal, noMore.signal]);
  setMaxListeners(0, ending);
  const state: Injections = {
    ...planTargeting(testbed, aims),
    waiting: [...aims],
    premature: [],
    injected: [],
    hitNs: new Map(),
    hasBacklog,
    ending,
  };
  const late = testbed.workers.listLate();
  const workers = listWorkers(testbed.plan).flatMap((worker) =>
    late.includes(worker) ? [] : new HeldWorker(state, worker),
  );
  await Promise.all(workers.map((worker) => worker.forwardReplies()));
  const watching = Promise.all(workers.map((worker) => watchWorker(state, worker)));
  until(ending, () => areJobsUsedUp(testbed) || isLockedOut(state), Number.POSITIVE_INFINITY).then(
    () => noMore.abort(),
    () => {},
  );
  const fired = watching.finally(() => noMore.abort()).then(() => state.waiting);
  const over = fired.then(async () => void (await Promise.all(state.injected)));
  over.catch(() => {});
  return { fired, over, isLockedOut: () => isLockedOut(state), premature: state.premature };
}

function planTargeting(testbed: ProfiledTestbed, aims: readonly TargetedFault[]): Targeting {
  const { profile, journal, servers } = testbed;
  const leaders = new Set(profile.jobLocks.filter(({ isLeaderLock }) => isLeaderLock).map(({ name }) => name));
  const aimedKinds = aims.flatMap(({ at }) => (typeof at === "object" ? at.kind : [...profile.dequeueCommands.keys()]));
  const takesTurns = aims.some(({ isMoment }) => isMoment);
  const awaitsStatement = takesTurns || aimedKinds.some((kind) => profile.claims?.kinds.has(kind));
  const holdsStatements = servers.postgres !== undefined && awaitsStatement;
  return { testbed, startedNs: journal.now(), lastHitNs: 0, leaders, takesTurns, holdsStatements };
}

/** Watches one worker's commands, and injects the faults that target it, one at a time. */
async function watchWorker(state: Injections, worker: HeldWorker): Promise<void> {
  const { testbed, waiting, takesTurns, ending } = state;
  const { journal, observation } = testbed;
  const own = (): TargetedFault[] => waiting.filter((aim) => aim.workers.includes(worker.worker));
  const stopCollecting = worker.collectHeldRequests();
  try {
    const limitNs = chooseJobWaitMs(state) * 1e6;
    for (let freeNs = journal.now(); own().length > 0 && !ending.aborted;) {
      if (journal.now() - Math.max(freeNs, state.lastHitNs) > limitNs) break;
      await sleepUnlessAborted(POLL_MS, ending);
      if (worker.held.length > 0 || takesTurns) await observation.caughtUp();
      const aim = findDueFault(state, worker, own());
      if (aim) {
        waiting.splice(waiting.indexOf(aim), 1);
        const { over } = await injectInJob(state, worker, aim);
        state.lastHitNs = journal.now();
        if (aim.at === "effect") testbed.workers.startLate();
        await worker.openGates();
        await Promise.race([over, until(ending, () => own().length === 0, Number.POSITIVE_INFINITY).catch(() => {})]);
        freeNs = journal.now();
      }
      if (awaitsClaim(state, worker)) continue;
      await worker.forwardReplies();
      if (takesTurns && own().length > 0) await Promise.all([worker.requests.close(), worker.statements?.close()]);
    }
  } finally {
    stopCollecting();
    await worker.openGates();
  }
}

const chooseJobWaitMs = ({ testbed: { clock, expected, profile }, leaders }: Targeting): number =>
  WAIT_FOR_JOB_TIMEOUT_MS * clock.slowdown() +
  2 * expected.startupMs +
  2 * profile.paceMs +
  (leaders.size > 0 ? profile.timeoutsMs : 0);

/**
 * Finds a fault whose injection point the worker has reached, unless the worker is retrying a job that a fault already
 * hit.
 */
function findDueFault(
  state: Injections,
  worker: HeldWorker,
  aims: readonly TargetedFault[],
): TargetedFault | undefined {
  const holds = worker.listHeldLocks();
  const isRetry = holds.some(({ key, sinceNs }) => {
    const atNs = state.hitNs.get(key) ?? Number.POSITIVE_INFINITY;
    return sinceNs > atNs && state.testbed.activity.releasedNs(key) < atNs;
  });
  return isRetry
    ? undefined
    : aims.find((aim) => hasReachedFaultPoint(state, aim, worker.held, holds, worker.heldSinceNs));
}

/**
 * Whether to keep holding a worker's replies until it claims the queued jobs. Otherwise the claim could complete before
 * the fault is injected.
 */
function awaitsClaim({ testbed, hasBacklog, startedNs }: Injections, { held, heldSinceNs }: HeldWorker): boolean {
  const nowNs = testbed.journal.now();
  return (
    hasBacklog &&
    held.length === 0 &&
    nowNs - startedNs < INJECT_ANYWAY_AFTER_MS * 1e6 &&
    nowNs - heldSinceNs <= JOB_CLAIM_TIMEOUT_MS * 1e6
  );
}

async function injectInJob(state: Injections, worker: HeldWorker, aim: TargetedFault): Promise<InjectedFault> {
  const { testbed, leaders, hitNs } = state;
  const fault = parseFault(testbed, aim.fault(worker.worker));
  const isKill = fault.name === "worker-kill";
  const effect = aim.at === "effect" ? await worker.advanceToEffect() : undefined;
  const hasJob = effect
    ? effect === "own" && testbed.profile.usesKeys
    : await advanceToFaultPoint(state, worker, aim, isKill);
  const steppedEffect = canKillCauseViolatingDuplicate(testbed) ? effect : undefined;
  if (steppedEffect && steppedEffect !== "own") state.premature.push(aim);
  if (steppedEffect === "own") testbed.hasCutOffAcknowledgement = true;
  if (isKill) await worker.dropRequests();
  await testbed.observation.caughtUp();
  const holds = worker.listHeldLocks();
  for (const { key } of holds) if (!leaders.has(keyPattern(key))) hitNs.set(key, testbed.journal.now());
  const one = inject(testbed, fault, aim.endsWhenTakenOver ? watchTakeover(state, holds, worker.held) : undefined);
  testbed.recorder.mark("aimed", {
    fault: one.id,
    heldSinceNs: worker.heldSinceNs,
    inJob: hasJob || holds.length > 0,
    isAfterEffect: aim.at === "effect",
    steppedEffect,
    keys: holds.map(({ key }) => key),
  });
  state.injected.push(one.over);
  // After SIGTERM, wait only briefly, because the worker needs its paused replies in order to shut down.
  await (fault.name === "worker-terminate" ? sleepUnlessAborted(5 * POLL_MS, testbed.signal) : one.begun);
  return one;
}

/** Pub/Sub never redelivers a message, and at-least-once allows the duplicate. */
const canKillCauseViolatingDuplicate = ({ plan, profile }: ProfiledTestbed): boolean =>
  plan.effects !== undefined && plan.guarantee !== "at-least-once" && profile.usesKeys;

/**
 * Lets the job run as far as the fault requires. Resolves with whether the worker's traffic shows that it has a job.
 */
async function advanceToFaultPoint(
  { testbed, lastHitNs }: Targeting,
  worker: HeldWorker,
  aim: TargetedFault,
  isKill: boolean,
): Promise<boolean> {
  const { profile, activity, observation } = testbed;
  // A worker has a job if the reply that delivers it is paused, or if the worker has had no effect since that reply.
  const hasJob =
    holdsMessage(testbed, worker.heldSinceNs) ||
    worker.held.some((one) => observation.deliversJob(one) || aim.isMoment?.(one)) ||
    worker.deliveredNs > Math.max(activity.workedNs(worker.worker), activity.workedNs(0), lastHitNs);
  if (aim.at === "in the job" && profile.jobMs > MAX_STDOUT_LAG_MS) {
    // Pause the worker's requests, so that it cannot take another job if a short one finishes before the signal
    // arrives.
    if (profile.jobMs < LONG_JOB_THRESHOLD_MS)
      await Promise.all([worker.requests.close(), profile.claims?.isQueue && worker.statements?.close()]);
    await worker.replies.open();
    await sleepUnlessAborted(Math.min(profile.jobMs / 4, 1_000), testbed.signal);
  } else if (isKill && typeof aim.at === "string")
    await sleepUnlessAborted(Math.min(2 * profile.jobMs, 500) + 100, testbed.signal);
  return hasJob;
}

/**
 * Returns a signal that aborts once other workers have finished the paused worker's jobs, and have changed the keys
 * that it had read.
 */
function watchTakeover(
  { testbed, leaders }: Targeting,
  holds: readonly HeldLock[],
  held: readonly Request[],
): AbortSignal {
  const { profile, activity, journal, observation } = testbed;
  const taken = new AbortController();
  const sinceNs = journal.now();
  const given = [...held];
  const isDone = ({ key }: HeldLock) =>
    activity.grantedNs(key) > sinceNs &&
    (leaders.has(keyPattern(key)) ? activity.workedNs() > activity.grantedNs(key) : activity.releasedNs(key) > sinceNs);
  const reads = held.filter((one) => profile.lateWrite && kindOf(one) === profile.lastRead);
  let isStale = reads.length === 0;
  const stopListening = observation.onRequest((one) => {
    if (one.value === "error" || onlyReads(one)) return;
    isStale ||= reads.some(
      (read) => read.worker !== one.worker && keysOf(read).some((key) => keysOf(one).includes(key)),
    );
  });
  const isOver = () => (holds.length > 0 ? isStale && holds.every(isDone) : hasEffect(testbed, given, sinceNs));
  until(testbed.signal, isOver, Number.POSITIVE_INFINITY)
    .then(() => taken.abort())
    .catch(() => {})
    .finally(stopListening);
  return taken.signal;
}

/** Whether all jobs are done and no more can be added, so that no fault can hit one. */
function areJobsUsedUp(testbed: ProfiledTestbed): boolean {
  const { load, plan, profile } = testbed;
  return (
    load.calls > 0 &&
    !load.canAdd() &&
    load.pending() === 0 &&
    plan.effects !== undefined &&
    !testbed.ledger().some(lacksEffect) &&
    areWorkersIdle(testbed, 0, profile.paceMs)
  );
}

function isLockedOut({ testbed, lastHitNs }: Targeting): boolean {
  const { profile, observation, activity } = testbed;
  return (
    testbed.ticker !== undefined &&
    profile.withoutTtl.size > 0 &&
    observation.persistentKeys
      .list()
      .some(
        ({ wasRefused, writtenNs, askedNs }) =>
          wasRefused &&
          writtenNs < lastHitNs &&
          askedNs - Math.max(lastHitNs, activity.workedNs()) > 2 * profile.paceMs * 1e6,
      )
  );
}
