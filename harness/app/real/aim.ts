import { setMaxListeners } from "node:events";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import type { FaultWorker } from "../../faults/fault.ts";
import type { HeldLock } from "../../program/record/activity.ts";
import { keyPattern } from "../../redis/commands.ts";
import { type EarlyWrite, isEarlyWrite } from "../infer/early-writes.ts";
import { withWords } from "../infer/job-rows.ts";
import { kindWithReply } from "../infer/profile.ts";
import { isUndone } from "../judge/guarantee.ts";
import { kindOf, onlyReads, type Request, wordsOf } from "../record/redis-commands.ts";
import { isStatement } from "../record/statements.ts";
import { isQuiet } from "../trial/progress.ts";
import { type InjectedFault, inject, type ProfiledTestbed, parseFault, type RealTestbed, until } from "./testbed.ts";

/**
 * A fault that must hit a worker in a job. A signal from outside would come too late for a short job. So the proxy holds back each reply to the
 * worker until the run has read it. If the reply begins a job, the fault comes before the worker knows.
 */
export interface Aim {
  /** The fault in the fault language, for this worker. */
  fault(worker: number): string;
  workers: readonly number[];
  /**
   * `take`: a server has just given the worker a job or its lock. `last read`: the worker has read what it is about to act on.
   * `effect`: the job has had its effect, and no server knows yet. `in the job`: the worker runs, and has begun a job.
   * `before the TTL`: a key is written, and its TTL would come with the next command.
   * `any command`: for a worker that takes no jobs. If it sends none for a while, the fault comes without one.
   * An early write: a server has executed or committed it, and the job has not had its effect.
   */
  at: "take" | "last read" | "effect" | "in the job" | "before the TTL" | "any command" | EarlyWrite;
  /** Recognises the request that starts a job. By default, the baseline's profile decides. */
  isMoment?(request: Request): boolean;
  /** The pattern of the lock that the job must have. Absent: any. */
  lock?: string;
  /** True if the fault ends as soon as other workers have done the jobs of this one. */
  endsWhenTakenOver?: boolean;
}

/** An aim of the trial with this index in its round. */
type TrialAim = Aim & { trial: number };

const STEP_MS = 20;
/** How long a worker may take to start and to get a job, in ms. */
const AIM_LIMIT_MS = 15_000;
/** A job may need this many round trips to Redis before its effect. */
const MAX_ROUND_TRIPS = 12;
/** While statements are held, they are released this many times per job duration. */
const STEPS_IN_A_JOB = 50;
/** How long the output of an effect may be in progress, in ms. */
const OUTPUT_MS = 300;
/** The extra wait for an effect that names no worker, as in a file, in ms. On a busy machine, a job may take many times its usual time. */
const UNATTRIBUTED_EFFECT_MS = 5_000;
/** A job that takes this long may have to renew its lock, in ms. */
const LONG_JOB_MS = 2_000;
const IDLE_MS = 3_000;
/** How long to wait for a worker's claim of the backlog before held replies are released. */
const CLAIM_MS = 750;

const UNATTRIBUTED_EFFECT_WARNING =
  "A request to the EFFECTS_URL of the producer does not show which worker sent it. So the kill after an effect may have come too early, and a repeated job may be missed. Let each worker read its own EFFECTS_URL.";

/** Whether this name can be found in a reply. A number cannot, because replies have many other numbers. */
const isJobName = (text: string): boolean => !/^\d*$/.test(text) && wordsOf(text).length === 1;

const keysOf = ({ commands }: Request): string[] => commands.flatMap(({ keys }) => keys);

/** The words of a request that may be the name of its job. The key of a row is often a number, so in a statement numbers count. */
const listNames = (request: Request): string[] =>
  isStatement(request)
    ? [...request.texts, ...request.commands.flatMap(({ values }) => values)].flatMap(withWords)
    : [...request.texts, ...keysOf(request)].flatMap(wordsOf).filter(isJobName);

/** Holds back the bytes between a worker and these servers in one direction. */
export function gate(
  { servers: { proxy }, startedAtMonotonicNs }: RealTestbed,
  worker: number,
  direction: "requests" | "replies",
  nodes: readonly string[],
) {
  const id = `gate-${worker}-${direction}-${nodes}`;
  const targets = nodes.map((name) => `client:${worker}-${name}`);
  let isClosed = false;
  return {
    /** Releases the held bytes, and holds all later ones. Resolves with the current time in ns. */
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

interface AimedFaults {
  /** Resolves when each fault has begun, or has found no job to hit. Gives those that found none. */
  fired: Promise<readonly TrialAim[]>;
  over: Promise<void>;
}

/** Lets each fault hit the first worker that fits. Resolves when the run is ready for the jobs. */
export async function aimFaults(
  testbed: ProfiledTestbed,
  aims: readonly TrialAim[],
  hasBacklog = false,
): Promise<AimedFaults> {
  const { plan, profile, activity, load, workers, journal, observation } = testbed;
  const startedNs = journal.now();
  const waiting = [...aims];
  const injected: Promise<void>[] = [];
  const leaders = new Set(profile.jobLocks.filter(({ isLeaderLock }) => isLeaderLock).map(({ name }) => name));
  const lockedJobs = profile.jobLocks.length > leaders.size;
  /** When a fault last hit each lock's holder. A job is not hit twice, because many queues then give it up. */
  const hitNs = new Map<string, number>();
  let lastHitNs = 0;
  const { claims } = profile;
  const { topology, postgres } = testbed.servers;
  const redisNodes = topology.nodes.map(({ name }) => name);
  const aimedKinds = aims.flatMap(({ at }) => (typeof at === "object" ? at.kind : [...profile.dequeueCommands.keys()]));
  // A tick is claimed only once. Release requests and replies alternately, so that the claim's reply cannot slip through.
  const takesTurns = aims.some(({ isMoment }) => isMoment);
  // Each held reply slows a job down, so those of PostgreSQL are held only for a fault that waits for one.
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
    { at, lock, isMoment }: Aim,
    held: readonly Request[],
    holds: readonly HeldLock[],
    sinceNs: number,
  ): boolean {
    if (isMoment) {
      // Long after the effect, the same request is no longer a part of the job.
      const endNs = (activity.firstWorkNs(startedNs) ?? Number.POSITIVE_INFINITY) + LONG_JOB_MS * 1e6;
      return held.some((one) => one.atNs > sinceNs && one.atNs < endNs && isMoment(one));
    }
    if (at === "any command") return held.length > 0 || journal.now() - startedNs > IDLE_MS * 1e6;
    if (held.length === 0 && profile.usesKeys) return false;
    // A worker that does not wait for the reply may have had its effect by now. Then the next job is tried.
    if (typeof at === "object")
      return held.some(
        (one) =>
          isEarlyWrite(one, at) &&
          one.value !== "null" &&
          (at.leadMs < 2 * STEP_MS || activity.workedNs(one.worker) < one.atNs),
      );
    if (at === "before the TTL") return held.some((one) => profile.withoutTtl.has(kindWithReply(one)));
    if (profile.jobLocks.length > 0 && holds.length === 0) return false;
    if (at === "last read" && profile.lastRead !== undefined)
      return held.some((one) => kindOf(one) === profile.lastRead);
    if (lockedJobs)
      return holds.some((hold) => hold.sinceNs > sinceNs && (lock ?? keyPattern(hold.key)) === keyPattern(hold.key));
    if (profile.dequeueCommands.size > 0) return held.some(isTake);
    if (holdsMessage(sinceNs)) return true;
    // If nothing shows a job for a while, the fault comes all the same. It then tests only recovery.
    const mayBeBlind =
      !(profile.usesKeys || holdsStatements || profile.producerUsesRedis) || journal.now() - startedNs > IDLE_MS * 1e6;
    return activity.workedNs() > startedNs && (held.some(belongsToJob) || mayBeBlind);
  }

  /** A subscriber never polls. It has a job if the producer has published since its replies were held. */
  const holdsMessage = (heldSinceNs: number) => !profile.usesKeys && observation.producedNs() > heldSinceNs;

  function isTake(request: Request): boolean {
    const bringsJob = profile.dequeueCommands.get(kindOf(request));
    const isEmptyPoll = request.value === "null" && (!isStatement(request) || claims?.isQueue);
    return bringsJob === undefined || isEmptyPoll ? false : !bringsJob || request.texts.length > 0;
  }

  /** Whether a request shows that its worker has a job: an idle worker would not send it, or would get nothing by it. */
  function belongsToJob(request: Request): boolean {
    const kind = kindOf(request);
    if (profile.dequeueCommands.has(kind)) return isTake(request);
    if (isStatement(request)) return request.value !== "null" && claims?.kinds.has(kind) === true;
    const isPop = request.texts.length > 0 && !onlyReads(request);
    return isPop || (request.value !== "null" && !profile.idleKinds.has(kind));
  }

  /** A request that only removes something may be the acknowledgement, after which the worker has no job. */
  const provesJob = (request: Request) =>
    isTake(request) ||
    (belongsToJob(request) && (request.texts.length > 0 || request.commands.every(({ does }) => does !== "removes")));

  /** Whether a job that these replies name has had an effect since then. */
  const hasEffect = (held: readonly Request[], sinceNs: number) =>
    held.flatMap(listNames).some((word) => (activity.done.get(word) ?? 0) > sinceNs);

  /** Aborts once other workers have taken over the paused worker's jobs, and have changed the keys that it has read. */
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

  /** Aims faults at one worker, sequentially. */
  async function aimAtWorker(worker: number, replies: ReturnType<typeof gate>, closedNs: number): Promise<void> {
    const target = workers.all[worker - 1] as FaultWorker;
    const requests = gate(testbed, worker, "requests", redisNodes);
    const statements = postgres && gate(testbed, worker, "requests", [postgres.node]);
    const openAll = () => Promise.all([requests.open(), statements?.open(), replies.open()]);
    const own = () => waiting.filter((aim) => aim.workers.includes(worker));
    let held: Request[] = [];
    let heldSinceNs = closedNs;
    const pass = async () => {
      heldSinceNs = await replies.close();
      held = held.filter(({ atNs }) => atNs > heldSinceNs);
      if (takesTurns && own().length > 0) await Promise.all([requests.close(), statements?.close()]);
    };

    /**
     * Lets the held requests of the worker pass, unless its job is done. Resolves with false if it is. The worker stands still meanwhile,
     * or it might have its effect and acknowledge it between the look and the passing.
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

    /** Waits for an effect. Statements pass one by one meanwhile, because the effect may need them, or be one of them. */
    function stepUntil(isDone: () => boolean, limitMs: number): Promise<boolean> {
      if (!statements || !(claims || takesTurns)) return until(testbed.signal, isDone, limitMs, STEP_MS);
      const step = async () => isDone() || !(await passUnless(isDone, statements));
      return until(testbed.signal, step, limitMs, Math.max(STEP_MS, profile.jobMs / STEPS_IN_A_JOB));
    }

    /** Lets the job run to its effect, but holds back what the worker then tells the servers. Resolves with false if it saw no effect. */
    async function untilEffect(): Promise<boolean> {
      const sinceNs = journal.now();
      const isSeen = plan.effects?.in === "output" || plan.effects?.in === "requests";
      // Effects in a file or database do not identify their worker, so match them by the job name in the dequeue reply.
      const isNamed = [...profile.dequeueCommands.values()].includes(true) && [...activity.done.keys()].some(isJobName);
      // Stop at an unattributed effect too: it may be this worker's, whose next command would be the acknowledgement.
      const isDone = () =>
        isSeen ? Math.max(activity.workedNs(worker), activity.workedNs(0)) > sinceNs : hasEffect(held, sinceNs);
      const tripMs = 2 * profile.jobMs + OUTPUT_MS;
      await requests.close();
      if (claims) await statements?.close();
      await replies.open();
      for (let trips = 1; ; trips++) {
        const limitMs = (tripMs + (isSeen || trips > 1 ? 0 : UNATTRIBUTED_EFFECT_MS)) * testbed.clock.slowdown();
        if (await stepUntil(isDone, limitMs)) break;
        if (trips === (isSeen || isNamed ? MAX_ROUND_TRIPS : 1) || !(await passUnless(isDone))) break;
      }
      // The effect may have come from another worker, so wait for this worker's own.
      const isOwn = () => activity.workedNs(worker) > sinceNs || hasEffect(held, sinceNs);
      const waitMs = (tripMs + UNATTRIBUTED_EFFECT_MS) * testbed.clock.slowdown();
      if (isSeen && isDone() && !(await stepUntil(isOwn, waitMs)))
        testbed.recorder.noteWorker(worker, "warning", { text: UNATTRIBUTED_EFFECT_WARNING });
      heldSinceNs = journal.now();
      return isDone();
    }

    async function fire(aim: TrialAim): Promise<InjectedFault> {
      const fault = parseFault(testbed, aim.fault(worker));
      const isKill = fault.name === "worker-kill";
      let inJob =
        aim.at === "before the TTL" ||
        typeof aim.at === "object" ||
        (aim.at !== "effect" && holdsMessage(heldSinceNs)) ||
        holdsOf(worker).length > 0 ||
        held.some((one) => provesJob(one) || aim.isMoment?.(one) || kindOf(one) === profile.lastRead);
      if (aim.at === "effect") {
        // Without an effect, nothing proves that the worker was still in a job.
        if (!(await untilEffect()) && (claims?.isQueue || (plan.effects && holdsOf(worker).length === 0)))
          inJob = false;
      } else if (aim.at === "in the job" && profile.jobMs > OUTPUT_MS) {
        // On a busy machine, a short job is over before the signal. The worker must not get the next one meanwhile.
        if (profile.jobMs < LONG_JOB_MS) await Promise.all([requests.close(), claims?.isQueue && statements?.close()]);
        await replies.open();
        await sleepUnlessAborted(Math.min(profile.jobMs / 4, 1_000), testbed.signal);
      } else if (isKill && typeof aim.at === "string")
        await sleepUnlessAborted(Math.min(2 * profile.jobMs, 500) + 100, testbed.signal);
      if (isKill) {
        // What the worker has sent must not reach a server after its death.
        await target.stop().catch(() => {});
        await testbed.servers.proxy.setFault(`drop-${worker}`, parseFault(testbed, `reset(target=client:${worker})`));
        await testbed.servers.proxy.clearFault(`drop-${worker}`);
        await Promise.all([requests.open(), statements?.open()]);
      }
      await observation.caughtUp();
      const holds = holdsOf(worker);
      for (const { key } of holds) if (!leaders.has(keyPattern(key))) hitNs.set(key, journal.now());
      const one = inject(testbed, fault, aim.trial, aim.endsWhenTakenOver ? takenOver(holds, held) : undefined);
      testbed.recorder.mark("aimed", { fault: one.id, heldSinceNs, inJob, keys: holds.map(({ key }) => key) });
      injected.push(one.over);
      // A worker that is told to end needs its replies to do so.
      await (fault.name === "worker-terminate" ? sleepUnlessAborted(5 * STEP_MS, testbed.signal) : one.begun);
      return one;
    }

    const stopListening = observation.onRequest((request) => {
      if (isStatement(request) && !holdsStatements) return;
      // A report can arrive late. A reply from before the hold has reached the worker, whose job may be over.
      if (request.worker === worker && request.value !== "error" && request.atNs > heldSinceNs) held.push(request);
    });
    try {
      const limitNs =
        (AIM_LIMIT_MS * testbed.clock.slowdown() +
          2 * testbed.expected.startupMs +
          2 * profile.paceMs +
          (leaders.size > 0 ? profile.timeoutsMs : 0)) *
        1e6;
      for (let freeNs = journal.now(); own().length > 0 && !ending.aborted; ) {
        if (journal.now() - Math.max(freeNs, lastHitNs) > limitNs) break;
        await sleepUnlessAborted(STEP_MS, ending);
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
          // A worker that goes on after a pause acts on what it had read. The next fault must not prevent that.
          if (aim.at === "last read" && own().length > 0)
            await sleepUnlessAborted(
              Math.min(2 * profile.jobMs + OUTPUT_MS, LONG_JOB_MS) * testbed.clock.slowdown(),
              ending,
            );
          freeNs = journal.now();
        }
        // Keep holding replies until the backlog is claimed, or the claim's reply could slip through.
        const awaitsClaim = hasBacklog && held.length === 0 && journal.now() - startedNs < IDLE_MS * 1e6;
        if (!awaitsClaim || journal.now() - heldSinceNs > CLAIM_MS * 1e6) await pass();
      }
    } finally {
      stopListening();
      await openAll();
    }
  }

  const heldNodes = holdsStatements ? [...redisNodes, postgres.node] : redisNodes;
  const gates = workers.all.map((_, index) => gate(testbed, index + 1, "replies", heldNodes));
  const closedNs = await Promise.all(gates.map((each) => each.close()));
  const watching = Promise.all(gates.map((each, index) => aimAtWorker(index + 1, each, closedNs[index] ?? 0)));
  // When all jobs are done and no more can be added, nothing is left to hit.
  const isUsedUp = () =>
    load.calls > 0 &&
    !load.canAdd() &&
    load.pending() === 0 &&
    plan.effects !== undefined &&
    !testbed.ledger().some(isUndone) &&
    isQuiet(testbed, 0, profile.paceMs);
  until(ending, isUsedUp, Number.POSITIVE_INFINITY).then(
    () => noMore.abort(),
    () => {},
  );
  const fired = watching.finally(() => noMore.abort()).then(() => waiting);
  const over = fired.then(async () => void (await Promise.all(injected)));
  over.catch(() => {});
  return { fired, over };
}
