import { setMaxListeners } from "node:events";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import type { FaultWorker } from "../../faults/fault.ts";
import type { HeldLock } from "../../program/record/activity.ts";
import { keyPattern } from "../../redis/commands.ts";
import { listTextAndItsWords } from "../infer/job-rows.ts";
import { type JobWrite, matchesWrite } from "../infer/job-writes.ts";
import { toSignatureWithReply } from "../infer/profile.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import { kindOf, onlyReads, type Request, wordsOf } from "../record/redis-commands.ts";
import { isStatement } from "../record/statements.ts";
import { areWorkersIdle } from "../trial/progress.ts";
import { type InjectedFault, inject, type ProfiledTestbed, parseFault, type RealTestbed, until } from "./testbed.ts";

/**
 * A fault that must hit a worker during a job. A signal would arrive too late for a short job, so the proxy holds each reply until Holdfast
 * has inspected it. If the reply starts a job, the fault is injected before the worker receives it.
 */
export interface TargetedFault {
  /** Returns the fault for the given worker, in `--faults` syntax. */
  fault(worker: number): string;
  workers: readonly number[];
  /**
   * When to inject the fault.
   * - `take`: a server has just given the worker a job or its lock. `last read`: the worker has read the data that it is about to act on.
   * - `effect`: after the job's effect, before its acknowledgement. `in the job`: while the worker is running a job.
   * - `before the TTL`: between writing a key and setting its TTL. A write: right after that write.
   * - `any command`: for a worker that takes no jobs. If it sends no command for a while, the fault is injected anyway.
   */
  at: "take" | "last read" | "effect" | "in the job" | "before the TTL" | "any command" | JobWrite;
  /** Recognizes the database command with which a worker starts a job. By default, the dequeue commands seen in the fault-free run are used. */
  isMoment?(request: Request): boolean;
  /** True if the fault should end early, once other workers have taken over and finished the affected worker's jobs. */
  endsWhenTakenOver?: boolean;
}

const POLL_MS = 20;
/** How long a worker may take to start and to get a job, in ms. */
const WAIT_FOR_JOB_TIMEOUT_MS = 15_000;
/** When a job is stepped command by command up to its side effect, the stepping gives up after this many Redis round trips. */
const MAX_ROUND_TRIPS_PER_JOB = 12;
/** When a job is stepped statement by statement, its paused SQL is released this many times per typical job duration. */
const SQL_RELEASES_PER_JOB_DURATION = 50;
/** How long it may take for a line that a worker prints to reach Holdfast. */
const MAX_STDOUT_LAG_MS = 300;
/** Extra time to wait for a job's side effect if it is read from a file or database. On a busy machine, a job may take many times longer than usual. */
const EXTRA_EFFECT_WAIT_MS = 5_000;
/** Jobs that take longer than this may need to renew their lock, so their commands must not be held back for the whole job. */
const LONG_JOB_THRESHOLD_MS = 2_000;
const INJECT_ANYWAY_AFTER_MS = 3_000;
/** While jobs are queued, a worker's replies stay paused for up to this long, to catch the reply with which it claims them. */
const JOB_CLAIM_TIMEOUT_MS = 750;

const UNATTRIBUTED_EFFECT_WARNING =
  "An effect was sent to the producer's EFFECTS_URL, so Holdfast cannot tell which worker sent it. It may therefore have killed a worker too early, and missed a duplicate job. Make each worker read EFFECTS_URL from its own environment.";

/** Whether a text is distinctive enough to identify a job in a reply. A bare number is not, because replies contain many numbers. */
const isJobName = (text: string): boolean => !/^\d*$/.test(text) && wordsOf(text).length === 1;

const keysOf = ({ commands }: Request): string[] => commands.flatMap(({ keys }) => keys);

/** Lists the words in a request that may be its job's name. In SQL, numbers are included, because primary keys are often numeric. */
const listPossibleJobNames = (request: Request): string[] =>
  isStatement(request)
    ? [...request.texts, ...request.commands.flatMap(({ values }) => values)].flatMap(listTextAndItsWords)
    : [...request.texts, ...keysOf(request)].flatMap(wordsOf).filter(isJobName);

/** Creates a gate that pauses the traffic between a worker and the given servers, in one direction. */
export function createTrafficGate(
  { servers: { proxy }, startedAtMonotonicNs }: RealTestbed,
  worker: number,
  direction: "requests" | "replies",
  nodes: readonly string[],
) {
  const id = `gate-${worker}-${direction}-${nodes}`;
  const targets = nodes.map((name) => `client:${worker}-${name}`);
  let isClosed = false;
  return {
    /** Forwards the bytes paused so far, and pauses all later ones. Resolves with the current time in ns. */
    async close(): Promise<number> {
      isClosed = true;
      const parameters = { direction, mode: "hold", way: "both", toxicity: 1 };
      const { atNs } = await proxy.setFault(id, { name: "partition", targets, parameters });
      return Number(atNs - BigInt(startedAtMonotonicNs));
    },
    async open(): Promise<void> {
      if (!isClosed) return;
      isClosed = false;
      await proxy.clearFault(id);
    },
  };
}

interface ArmedFaults {
  /** Resolves once every fault has begun or given up, with the faults that found no job to hit. */
  fired: Promise<readonly TargetedFault[]>;
  over: Promise<void>;
  /** Whether a fault has kept a cron job's lock from getting its TTL, so that no further job will start. */
  isLockedOut(): boolean;
}

/** Prepares each fault to hit the first worker that reaches the chosen point in a job. Resolves when the caller may start submitting jobs. */
export async function armTargetedFaults(
  testbed: ProfiledTestbed,
  aims: readonly TargetedFault[],
  hasBacklog = false,
): Promise<ArmedFaults> {
  const { plan, profile, activity, load, workers, journal, observation } = testbed;
  const startedNs = journal.now();
  const waiting = [...aims];
  const injected: Promise<void>[] = [];
  const leaders = new Set(profile.jobLocks.filter(({ isLeaderLock }) => isLeaderLock).map(({ name }) => name));
  const lockedJobs = profile.jobLocks.length > leaders.size;
  /** For each job lock, when a fault last hit its holder. No job is interrupted twice, because many queues would then mark it as failed. */
  const hitNs = new Map<string, number>();
  let lastHitNs = 0;
  const { claims } = profile;
  const { topology, postgres } = testbed.servers;
  const redisNodes = topology.nodes.map(({ name }) => name);
  const aimedKinds = aims.flatMap(({ at }) => (typeof at === "object" ? at.kind : [...profile.dequeueCommands.keys()]));
  // For cron jobs, release requests and replies alternately. Each scheduled run is claimed only once, so that reply must not slip through uninspected.
  const takesTurns = aims.some(({ isMoment }) => isMoment);
  // Pause PostgreSQL's replies only if a fault targets an SQL statement, because each paused reply slows the job down.
  const awaitsStatement = takesTurns || aimedKinds.some((kind) => claims?.kinds.has(kind));
  const holdsStatements = postgres !== undefined && awaitsStatement;
  const noMore = new AbortController();
  const ending = AbortSignal.any([testbed.signal, noMore.signal]);
  setMaxListeners(0, ending);
  const holdsOf = (worker: number) =>
    activity
      .heldLocks()
      .filter((hold) => hold.worker === worker && hold.incarnation === testbed.recorder.incarnationOf(worker));

  function fits(
    { at, isMoment, workers: targets }: TargetedFault,
    held: readonly Request[],
    holds: readonly HeldLock[],
    sinceNs: number,
  ): boolean {
    if (isMoment) {
      // Ignore matching commands that come long after the job's side effect, because they are no longer part of the job.
      const endNs = (activity.firstWorkNs(startedNs) ?? Number.POSITIVE_INFINITY) + LONG_JOB_THRESHOLD_MS * 1e6;
      return held.some((one) => one.atNs > sinceNs && one.atNs < endNs && isMoment(one));
    }
    const isOverdue = journal.now() - Math.max(startedNs, lastHitNs) > INJECT_ANYWAY_AFTER_MS * 1e6;
    const receivesJobs = targets.some((worker) => observation.receivers.has(worker));
    if (at === "any command") return receivesJobs ? held.some(observation.deliversJob) : held.length > 0 || isOverdue;
    if (held.length === 0 && profile.usesKeys) return false;
    // Prefer a later job if the worker did not await the write's reply, and has had its effect meanwhile.
    if (typeof at === "object")
      return held.some((one) => matchesWrite(one, at) && (isOverdue || activity.workedNs(one.worker) < one.atNs));
    if (at === "before the TTL") return held.some((one) => profile.withoutTtl.has(toSignatureWithReply(one)));
    if (profile.jobLocks.length > 0 && holds.length === 0) return false;
    if (at === "last read" && profile.lastRead !== undefined)
      return held.some((one) => kindOf(one) === profile.lastRead);
    if (lockedJobs) return holds.some((hold) => hold.sinceNs > sinceNs);
    if (receivesJobs) return held.some(observation.deliversJob);
    // A fault cannot lose a job that has had its effect, so wait for a command of another job.
    if (!isOverdue && hasEffect(held, profile.reusesNames ? startedNs : 0)) return false;
    if (profile.dequeueCommands.size > 0) return held.some(isTake);
    // If no reply shows that a worker has a job, inject the fault anyway. It may then test only recovery.
    const isBusy = held.some((one) => one.value !== "null" && !profile.idleKinds.has(kindOf(one)));
    const isInvisible = !(profile.usesKeys || holdsStatements || profile.producerUsesRedis);
    return holdsMessage(sinceNs) || (activity.workedNs() > startedNs && (isBusy || isInvisible || isOverdue));
  }

  /** Whether a Pub/Sub subscriber has a job waiting. It sends no dequeue command, so check whether the producer has published since its traffic was paused. */
  const holdsMessage = (heldSinceNs: number) => !profile.usesKeys && observation.producedNs() > heldSinceNs;

  function isTake(request: Request): boolean {
    const bringsJob = profile.dequeueCommands.get(kindOf(request));
    const isEmptyPoll = request.value === "null" && (!isStatement(request) || claims?.isQueue);
    return bringsJob === undefined || isEmptyPoll ? false : !bringsJob || request.texts.length > 0;
  }

  /** Whether any job whose id appears in these paused replies has produced its side effect since `sinceNs`. */
  const hasEffect = (held: readonly Request[], sinceNs: number) =>
    held.flatMap(listPossibleJobNames).some((word) => (activity.done.get(word) ?? 0) > sinceNs);

  /** Returns a signal that aborts once other workers have finished the paused worker's jobs, and have changed the keys that it had read. */
  function takenOver(holds: readonly HeldLock[], held: readonly Request[]): AbortSignal {
    const taken = new AbortController();
    const sinceNs = journal.now();
    const given = [...held];
    const isDone = ({ key }: HeldLock) =>
      activity.grantedNs(key) > sinceNs &&
      (leaders.has(keyPattern(key))
        ? activity.workedNs() > activity.grantedNs(key)
        : activity.releasedNs(key) > sinceNs);
    const reads = held.filter((one) => profile.lateWrite && kindOf(one) === profile.lastRead);
    let isStale = reads.length === 0;
    const stopListening = observation.onRequest((one) => {
      if (one.value === "error" || onlyReads(one)) return;
      isStale ||= reads.some(
        (read) => read.worker !== one.worker && keysOf(read).some((key) => keysOf(one).includes(key)),
      );
    });
    const isOver = () => (holds.length > 0 ? isStale && holds.every(isDone) : hasEffect(given, sinceNs));
    until(testbed.signal, isOver, Number.POSITIVE_INFINITY)
      .then(() => taken.abort())
      .catch(() => {})
      .finally(stopListening);
    return taken.signal;
  }

  /** Watches one worker's commands, and injects the faults that target it, one at a time. */
  async function aimAtWorker(
    worker: number,
    replies: ReturnType<typeof createTrafficGate>,
    closedNs: number,
  ): Promise<void> {
    const target = workers.all[worker - 1] as FaultWorker;
    const requests = createTrafficGate(testbed, worker, "requests", redisNodes);
    const statements = postgres && createTrafficGate(testbed, worker, "requests", [postgres.node]);
    const openAll = () => Promise.all([requests.open(), statements?.open(), replies.open()]);
    const own = () => waiting.filter((aim) => aim.workers.includes(worker));
    let held: Request[] = [];
    let heldSinceNs = closedNs;
    let deliveredNs = 0;
    const pass = async () => {
      heldSinceNs = await replies.close();
      deliveredNs = held.findLast(observation.deliversJob)?.atNs ?? deliveredNs;
      held = held.filter(({ atNs }) => atNs > heldSinceNs);
      if (takesTurns && own().length > 0) await Promise.all([requests.close(), statements?.close()]);
    };

    /**
     * Forwards the worker's paused requests, or resolves with false if its job is done. The process is suspended meanwhile, or it could finish and
     * acknowledge the job between the check and the forwarding.
     */
    async function passUnless(isDone: () => boolean, closed = requests): Promise<boolean> {
      await target.stop().catch(() => {});
      try {
        await Promise.all([observation.effects.caughtUp(), observation.caughtUp()]);
        if (isDone()) return false;
        await closed.close();
        return true;
      } finally {
        await target.resume();
      }
    }

    /** Waits for a job's side effect while forwarding its SQL statements one at a time, because the side effect may need a statement or be one. */
    function stepUntil(isDone: () => boolean, limitMs: number): Promise<boolean> {
      if (!statements || !(claims || takesTurns)) return until(testbed.signal, isDone, limitMs, POLL_MS);
      const step = async () => isDone() || !(await passUnless(isDone, statements));
      return until(testbed.signal, step, limitMs, Math.max(POLL_MS, profile.jobMs / SQL_RELEASES_PER_JOB_DURATION));
    }

    /** Lets the job run up to its side effect, but holds back the acknowledgement that follows. Resolves with false if no side effect was seen. */
    async function untilEffect(): Promise<boolean> {
      const sinceNs = journal.now();
      const isSeen = plan.effects?.in === "output" || plan.effects?.in === "requests";
      // Side effects in a file or database do not identify their worker, so match them by the job id in the worker's dequeue reply.
      const isNamed = [...profile.dequeueCommands.values()].includes(true) && [...activity.done.keys()].some(isJobName);
      // Also stop stepping at a side effect from an unknown worker. It may be this worker's, whose next command would acknowledge the job.
      const isDone = () =>
        isSeen ? Math.max(activity.workedNs(worker), activity.workedNs(0)) > sinceNs : hasEffect(held, sinceNs);
      const tripMs = 2 * profile.jobMs + MAX_STDOUT_LAG_MS;
      await requests.close();
      if (claims) await statements?.close();
      await replies.open();
      for (let trips = 1; ; trips++) {
        const limitMs = (tripMs + (isSeen || trips > 1 ? 0 : EXTRA_EFFECT_WAIT_MS)) * testbed.clock.slowdown();
        if (await stepUntil(isDone, limitMs)) break;
        if (trips === (isSeen || isNamed ? MAX_ROUND_TRIPS_PER_JOB : 1) || !(await passUnless(isDone))) break;
      }
      // The side effect that ended the stepping may have come from another worker, so wait for this worker's own.
      const isOwn = () => activity.workedNs(worker) > sinceNs || hasEffect(held, sinceNs);
      const waitMs = (tripMs + EXTRA_EFFECT_WAIT_MS) * testbed.clock.slowdown();
      if (isSeen && isDone() && !(await stepUntil(isOwn, waitMs)))
        testbed.recorder.noteWorker(worker, "warning", { text: UNATTRIBUTED_EFFECT_WARNING });
      heldSinceNs = journal.now();
      return isDone();
    }

    async function fire(aim: TargetedFault): Promise<InjectedFault> {
      const fault = parseFault(testbed, aim.fault(worker));
      const isKill = fault.name === "worker-kill";
      // A worker has a job if the reply that delivers it is paused, or if the worker has had no effect since that reply.
      let inJob =
        holdsMessage(heldSinceNs) ||
        held.some((one) => observation.deliversJob(one) || aim.isMoment?.(one)) ||
        deliveredNs > Math.max(activity.workedNs(worker), activity.workedNs(0), lastHitNs);
      const isAfterEffect = aim.at === "effect";
      if (isAfterEffect) {
        inJob = (await untilEffect()) && profile.usesKeys;
      } else if (aim.at === "in the job" && profile.jobMs > MAX_STDOUT_LAG_MS) {
        // Pause the worker's requests, so that it cannot take another job if a short one finishes before the signal arrives.
        if (profile.jobMs < LONG_JOB_THRESHOLD_MS)
          await Promise.all([requests.close(), claims?.isQueue && statements?.close()]);
        await replies.open();
        await sleepUnlessAborted(Math.min(profile.jobMs / 4, 1_000), testbed.signal);
      } else if (isKill && typeof aim.at === "string")
        await sleepUnlessAborted(Math.min(2 * profile.jobMs, 500) + 100, testbed.signal);
      if (isKill) {
        // Drop the worker's paused requests before the kill, so that they do not reach a server after its death.
        await target.stop().catch(() => {});
        await testbed.servers.proxy.setFault(`drop-${worker}`, parseFault(testbed, `reset(target=client:${worker})`));
        await testbed.servers.proxy.clearFault(`drop-${worker}`);
        await Promise.all([requests.open(), statements?.open()]);
      }
      await observation.caughtUp();
      const holds = holdsOf(worker);
      inJob ||= holds.length > 0;
      for (const { key } of holds) if (!leaders.has(keyPattern(key))) hitNs.set(key, journal.now());
      const one = inject(testbed, fault, aim.endsWhenTakenOver ? takenOver(holds, held) : undefined);
      testbed.recorder.mark("aimed", {
        fault: one.id,
        heldSinceNs,
        inJob,
        isAfterEffect,
        keys: holds.map(({ key }) => key),
      });
      injected.push(one.over);
      // After SIGTERM, wait only briefly, because the worker needs its paused replies in order to shut down.
      await (fault.name === "worker-terminate" ? sleepUnlessAborted(5 * POLL_MS, testbed.signal) : one.begun);
      return one;
    }

    const stopListening = observation.onRequest((request) => {
      if (isStatement(request) && !holdsStatements) return;
      // Collect only the replies that the proxy is still holding back. It may report an older reply late, after the worker has already received it.
      if (request.worker === worker && request.value !== "error" && request.atNs > heldSinceNs) held.push(request);
    });
    try {
      const limitNs =
        (WAIT_FOR_JOB_TIMEOUT_MS * testbed.clock.slowdown() +
          2 * testbed.expected.startupMs +
          2 * profile.paceMs +
          (leaders.size > 0 ? profile.timeoutsMs : 0)) *
        1e6;
      for (let freeNs = journal.now(); own().length > 0 && !ending.aborted; ) {
        if (journal.now() - Math.max(freeNs, lastHitNs) > limitNs) break;
        await sleepUnlessAborted(POLL_MS, ending);
        if (held.length > 0 || takesTurns) await observation.caughtUp();
        const holds = holdsOf(worker);
        const isSecondTry = ({ key, sinceNs }: HeldLock) => {
          const atNs = hitNs.get(key) ?? Number.POSITIVE_INFINITY;
          return sinceNs > atNs && activity.releasedNs(key) < atNs;
        };
        const aim = holds.some(isSecondTry) ? undefined : own().find((each) => fits(each, held, holds, heldSinceNs));
        if (aim) {
          waiting.splice(waiting.indexOf(aim), 1);
          const { over } = await fire(aim);
          lastHitNs = journal.now();
          await openAll();
          await Promise.race([over, until(ending, () => own().length === 0, Number.POSITIVE_INFINITY).catch(() => {})]);
          freeNs = journal.now();
        }
        // Keep holding the worker's replies until it claims the queued jobs. If they were released now, the claim could complete before the fault is injected.
        const awaitsClaim = hasBacklog && held.length === 0 && journal.now() - startedNs < INJECT_ANYWAY_AFTER_MS * 1e6;
        if (!awaitsClaim || journal.now() - heldSinceNs > JOB_CLAIM_TIMEOUT_MS * 1e6) await pass();
      }
    } finally {
      stopListening();
      await openAll();
    }
  }

  const heldNodes = holdsStatements ? [...redisNodes, postgres.node] : redisNodes;
  const gates = workers.all.map((_, index) => createTrafficGate(testbed, index + 1, "replies", heldNodes));
  const closedNs = await Promise.all(gates.map((each) => each.close()));
  const watching = Promise.all(gates.map((each, index) => aimAtWorker(index + 1, each, closedNs[index] ?? 0)));
  // Stop waiting for a job to hit once all jobs are done and no more can be added.
  const isUsedUp = () =>
    load.calls > 0 &&
    !load.canAdd() &&
    load.pending() === 0 &&
    plan.effects !== undefined &&
    !testbed.ledger().some(lacksEffect) &&
    areWorkersIdle(testbed, 0, profile.paceMs);
  const isLockedOut = () =>
    testbed.ticker !== undefined &&
    profile.withoutTtl.size > 0 &&
    observation.persistentKeys
      .list()
      .some(
        ({ wasRefused, writtenNs, askedNs }) =>
          wasRefused &&
          writtenNs < lastHitNs &&
          askedNs - Math.max(lastHitNs, activity.workedNs()) > 2 * profile.paceMs * 1e6,
      );
  until(ending, () => isUsedUp() || isLockedOut(), Number.POSITIVE_INFINITY).then(
    () => noMore.abort(),
    () => {},
  );
  const fired = watching.finally(() => noMore.abort()).then(() => waiting);
  const over = fired.then(async () => void (await Promise.all(injected)));
  over.catch(() => {});
  return { fired, over, isLockedOut };
}
