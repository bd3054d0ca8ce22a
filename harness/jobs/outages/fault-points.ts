// Recognizes the point in a job at which a targeted fault must be injected, from the replies that the proxy holds back.

import type { HeldLock } from "../../service/record/activity.ts";
import { listTextAndItsWords } from "../infer/job-rows.ts";
import { type JobWrite, matchesWrite } from "../infer/job-writes.ts";
import { toSignatureWithReply } from "../infer/profile.ts";
import { kindOf, type Request, wordsOf } from "../record/redis-commands.ts";
import { isStatement } from "../record/statements.ts";
import type { ProfiledTestbed } from "./real-testbed.ts";

/**
 * A fault that must hit a worker during a job. A signal would arrive too late for a short job, so the proxy holds each
 * reply until Holdfast has inspected it. If the reply starts a job, the fault is injected before the worker receives
 * it.
 */
export interface TargetedFault {
  /** Returns the fault for the given worker, in `--faults` syntax. */
  fault(worker: number): string;
  workers: readonly number[];
  /**
   * When to inject the fault.
   * - `take`: a server has just given the worker a job or its lock. `last read`: the worker has read the data that it
   *   is about to act on.
   * - `effect`: after the job's effect, before its acknowledgement. `in the job`: while the worker is running a job.
   * - `before the TTL`: between writing a key and setting its TTL. A write: right after that write.
   * - `any command`: for a worker that takes no jobs. If it sends no command for a while, the fault is injected anyway.
   */
  at: "take" | "last read" | "effect" | "in the job" | "before the TTL" | "any command" | JobWrite;
  /**
   * Recognizes the database command with which a worker starts a job. By default, the dequeue commands seen in the
   * fault-free run are used.
   */
  isMoment?(request: Request): boolean;
  /** True if the fault should end early, once other workers have taken over and finished the affected worker's jobs. */
  endsWhenTakenOver?: boolean;
}

/** The state that the watchers of all workers share while targeted faults are armed. */
export interface Targeting {
  testbed: ProfiledTestbed;
  startedNs: number;
  /** When the latest fault was injected, or 0. */
  lastHitNs: number;
  /** The key patterns of the locks that elect a leader, as opposed to those that protect one job. */
  leaders: ReadonlySet<string>;
  /**
   * True if requests and replies are released alternately. A cron job's run is claimed only once, so that reply must
   * not pass uninspected.
   */
  takesTurns: boolean;
  /**
   * True if PostgreSQL's replies are held too. That slows each job down, so it is done only if a fault targets an SQL
   * statement.
   */
  holdsStatements: boolean;
}

/**
 * Jobs that take longer than this may need to renew their lock, so their commands must not be held back for the whole
 * job.
 */
export const LONG_JOB_THRESHOLD_MS = 2_000;
export const INJECT_ANYWAY_AFTER_MS = 3_000;

/**
 * Whether a text is distinctive enough to identify a job in a reply. A bare number is not, because replies contain many
 * numbers.
 */
const isJobName = (text: string): boolean => !/^\d*$/.test(text) && wordsOf(text).length === 1;

export const keysOf = ({ commands }: Request): string[] => commands.flatMap(({ keys }) => keys);

/**
 * Lists the words in a request that may be its job's name. Numbers count in SQL and in Redis keys, where they are
 * usually ids.
 */
const listPossibleJobNames = (request: Request): string[] =>
  isStatement(request)
    ? [...request.texts, ...request.commands.flatMap(({ values }) => values)].flatMap(listTextAndItsWords)
    : [...request.texts.flatMap(wordsOf).filter(isJobName), ...keysOf(request).flatMap(wordsOf)];

/**
 * Whether a worker has reached a fault's injection point.
 * @param held the worker's requests whose replies have been held back since `sinceNs`
 * @param holds the locks that the worker holds
 */
export function hasReachedFaultPoint(
  { testbed, startedNs, lastHitNs, leaders, holdsStatements }: Targeting,
  { at, isMoment, workers: targets }: TargetedFault,
  held: readonly Request[],
  holds: readonly HeldLock[],
  sinceNs: number,
): boolean {
  const { profile, activity, journal, observation } = testbed;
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
  if (at === "last read" && profile.lastRead !== undefined) return held.some((one) => kindOf(one) === profile.lastRead);
  if (profile.jobLocks.length > leaders.size) return holds.some((hold) => isGrantHeld(hold, held, sinceNs));
  if (receivesJobs) return held.some(observation.deliversJob);
  // A fault cannot lose a job that has had its effect, so wait for a command of another job.
  if (!isOverdue && hasEffect(testbed, held, profile.reusesNames ? startedNs : 0)) return false;
  if (profile.dequeueCommands.size > 0) return held.some((one) => isDequeue(testbed, one));
  // If no reply shows that a worker has a job, inject the fault anyway. It may then test only recovery.
  const isBusy = held.some((one) => one.value !== "null" && !profile.idleKinds.has(kindOf(one)));
  const isInvisible = !(profile.usesKeys || holdsStatements || profile.producerUsesRedis);
  return holdsMessage(testbed, sinceNs) || (activity.workedNs() > startedNs && (isBusy || isInvisible || isOverdue));
}

/**
 * Whether a worker has yet to learn that it has a lock. MONITOR may report a grant late, so its time alone does not
 * show that. But if the grant's reply is held, so are those of all later commands.
 */
const isGrantHeld = (hold: HeldLock, held: readonly Request[], heldSinceNs: number): boolean =>
  hold.sinceNs > heldSinceNs && hold.laterCommands < held.flatMap(({ commands }) => commands).length;

/**
 * Whether a Pub/Sub subscriber has a job waiting. It sends no dequeue command, so check whether the producer has
 * published since its traffic was paused.
 */
export const holdsMessage = ({ profile, observation }: ProfiledTestbed, heldSinceNs: number): boolean =>
  !profile.usesKeys && observation.producedNs() > heldSinceNs;

function isDequeue({ profile }: ProfiledTestbed, request: Request): boolean {
  const bringsJob = profile.dequeueCommands.get(kindOf(request));
  const isEmptyPoll = request.value === "null" && (!isStatement(request) || profile.claims?.isQueue);
  return bringsJob === undefined || isEmptyPoll ? false : !bringsJob || request.texts.length > 0;
}

/** Whether any job whose id appears in these paused replies has produced its side effect since `sinceNs`. */
export const hasEffect = ({ activity }: ProfiledTestbed, held: readonly Request[], sinceNs: number): boolean =>
  held.flatMap(listPossibleJobNames).some((word) => (activity.done.get(word) ?? 0) > sinceNs);
