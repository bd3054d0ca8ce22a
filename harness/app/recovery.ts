import { sleepUnlessAborted } from "../core/waiting.ts";
import { type Count, countJobs } from "./jobs.ts";
import { lockName } from "./locks.ts";
import type { AppPlan } from "./plan.ts";
import type { Profile } from "./profile.ts";
import { type Stage, slowdown } from "./stage.ts";

/** Clients wait up to about this long between two tries to connect, and after an error, in ms. */
const RECONNECT_MS = 30_000;
/** How long a missing job may take if Redis shows no trace of it, in ms, beside the program's timeouts. */
const UNSEEN_MS = 5_000;
/** How long restarted workers may take to look for abandoned jobs, in ms. Celery first looks after 10 s. */
const RESTARTED_MS = 15_000;
const RESTART_GRACE_MS = 2_000;
/** How long to wait for the last effects when no work is left, in ms. */
const SETTLE_MS = 700;
/** While a worker has not shown that it works, it is offered a job this often, in ms. */
const OFFER_EVERY_MS = 700;
/** Most idle workers ask for work within this time, in ms. So the producer's command need not run again for them. */
const ASKS_WITHIN_MS = 6_000;
const MAX_OFFER = 8;
const LOOK_EVERY_MS = 250;

/** How long work may take to resume after a fault has healed, in ms. */
export const recoveryBoundMs = (
  { recoverWithinMs }: AppPlan,
  { timeoutsMs, paceMs }: Pick<Profile, "timeoutsMs" | "paceMs">,
): number => recoverWithinMs ?? Math.ceil((RECONNECT_MS + timeoutsMs + 2 * paceMs) / 1000) * 1000;

/** The detail of the mark `stuck`: what has not resumed. */
export interface Stuck {
  boundMs: number;
  /** True: no work at all was done since the fault healed. */
  isSilent: boolean;
  /** Workers that have neither worked nor asked for work. */
  workers: number[];
  /** Locks that nobody has got again. */
  keys: string[];
  /** How many jobs wait for their effect. */
  jobs: number;
  names: readonly string[];
  /** The keys in which Redis has work. */
  left: string[];
  /** A timeout of the program that is longer than a run waits, in ms. */
  longTimeoutMs?: number | undefined;
}

export const countOf = ({ plan, load, live, profile }: Stage): Count | undefined =>
  plan.effects && countJobs({ ...load, done: live.done }, profile?.tally);

/** If a server does not answer, there is no known work. */
export const openWork = ({ servers }: Stage, areJobsMissing: boolean): Promise<ReadonlyMap<string, number>> =>
  servers.stored.open({ areJobsMissing }).catch(() => new Map());

export const sum = (numbers: Iterable<number>): number => [...numbers].reduce((all, one) => all + one, 0);

/** Whether a running worker has the lock of a job. A leader has its lock all the time. */
export function isAtWork({ live, workers, journal, profile }: Stage): boolean {
  if (profile?.jobLocks.some(({ ofLeader }) => ofLeader)) return false;
  const nowNs = journal.now();
  return live.holds().some((hold) => hold.untilNs > nowNs && hold.incarnation === workers.incarnationOf(hold.worker));
}

/** Whether nothing has happened for so long that no job can be under way. Without locks, this takes longer. */
export function isQuiet(stage: Stage, sinceNs: number, paceMs: number): boolean {
  const { live, journal, profile } = stage;
  const settleMs = SETTLE_MS + (profile?.jobLocks.length ? 0 : 2 * paceMs);
  return journal.now() - Math.max(sinceNs, live.workedNs()) > settleMs * 1e6 && !isAtWork(stage);
}

/**
 * Waits until the program has recovered from the faults that have just healed: its jobs are done, and each worker and each recurring lock is
 * in use again. If it does not recover, new workers show whether the processes are stuck, or the data in Redis.
 * @param healedNs when the last fault ended
 */
export async function untilRecovered(stage: Stage, healedNs = stage.journal.now()): Promise<"done" | "stuck"> {
  const { plan, servers, workers, live, journal, mark, show } = stage;
  const profile = stage.profile as Profile;
  show("waiting for recovery");
  // The user's bound is a promise. The default one allows for workers that start again, and for a busy machine.
  const extraMs = plan.recoverWithinMs === undefined ? stage.startupMs + (slowdown() - 1) * RESTARTED_MS : 0;
  const bounds = {
    resumeMs: recoveryBoundMs(plan, { ...profile, timeoutsMs: 0 }),
    boundMs: recoveryBoundMs(plan, profile),
    extraMs,
  };
  const open = await awaitWork(stage, healedNs, bounds);
  if (!open) return "done";
  const isStuck = open.isSilent || open.workers.length + open.keys.length + open.jobs > 0;
  const isUncounted = countOf(stage) === undefined && open.left.length > 0;
  if (isStuck || isUncounted) mark("stuck", { ...open, longTimeoutMs: profile.longTimeoutMs } satisfies Stuck);

  const retry = async (outcome: string, meanwhile?: () => Promise<void>, detail = {}) => {
    show(outcome === "restarted" ? "stuck: trying new workers" : "stuck: letting an hour pass in Redis");
    mark(outcome, detail);
    await workers.restart(RESTART_GRACE_MS, meanwhile);
    const [sinceNs, lostBefore] = [journal.now(), stage.lostJobs];
    const boundMs = (RESTARTED_MS + 2 * profile.paceMs) * slowdown();
    const still = await awaitWork(stage, sinceNs, { resumeMs: boundMs, boundMs, extraMs: stage.startupMs });
    const hasHelped = still
      ? open.isSilent && !still.isSilent
      : stage.lostJobs === lostBefore || live.workedNs() > sinceNs;
    mark("retried", { by: outcome, hasHelped });
    return hasHelped;
  };
  if ((isStuck || isUncounted) && (await retry("restarted"))) return "stuck";
  // Some queues wait for an hour until they give the job of a dead worker to another.
  const nowNs = journal.now();
  const locks = live.holds().filter(({ untilNs }) => untilNs > nowNs && untilNs < nowNs + 3_600e9);
  const abandoned = locks.filter(({ worker, incarnation }) => incarnation < workers.incarnationOf(worker));
  const sets = await servers.stored.keptUntilLater(open.left).catch(() => []);
  const kept = [...sets, ...new Set(abandoned.map(({ key }) => lockName(key)))];
  if (kept.length > 0 && servers.node.owned)
    await retry("hour-passed", () => servers.stored.letAnHourPass(sets), { kept });
  return "stuck";
}

interface Bounds {
  /** For work to resume, if no lock of a job is left behind, and for everything else, in ms. */
  resumeMs: number;
  boundMs: number;
  /** The run waits this much longer than it says. */
  extraMs: number;
}

/** What has not shown since `sinceNs` that it works: workers, and locks. `leftBehind` has the locks that nobody has touched since then. */
function lagging({ plan, profile, live, workers: processes, journal }: Stage, sinceNs: number) {
  const { isSpread, asks, recurring, jobLocks } = profile as Profile;
  const isEndless = plan.work.from === "program";
  // A worker can show that it is back only if it gets work, or asks for work by itself.
  const judged = isSpread && (plan.work.from !== "command" || asks.size > 0) ? plan.workers : 0;
  const hasLeader = jobLocks.some(({ ofLeader }) => ofLeader);
  const leftBehind = live
    .holds()
    .filter(
      ({ renewedNs, worker, incarnation }) =>
        renewedNs <= sinceNs && !(hasLeader && incarnation === processes.incarnationOf(worker)),
    );
  const blocking = leftBehind.filter(({ untilNs, refusedNs }) => untilNs > journal.now() && refusedNs > sinceNs);
  const unused = recurring.filter((key) => isEndless && live.grantedNs(key) > 0 && live.grantedNs(key) <= sinceNs);
  return {
    workers: Array.from({ length: judged }, (_, index) => index + 1).filter(
      (worker) => live.activeNs(worker) <= sinceNs,
    ),
    keys: [...new Set([...blocking.map(({ key }) => key), ...unused])],
    leftBehind,
  };
}

/** Resolves with what is still open when the time is over, or with undefined as soon as nothing is. */
async function awaitWork(stage: Stage, sinceNs: number, bounds: Bounds): Promise<Stuck | undefined> {
  const { plan, servers, live, load, journal, observation, signal } = stage;
  const { jobLocks, asks, paceMs, timeoutsMs } = stage.profile as Profile;
  const isEndless = plan.work.from === "program";
  const msSince = (ns: number) => (journal.now() - ns) / 1e6;
  const stalledBeforeMs = stage.stalledMs();
  let [movedNs, leastDepth] = [sinceNs, Number.POSITIVE_INFINITY];
  for (; ; await sleepUnlessAborted(LOOK_EVERY_MS, signal)) {
    signal.throwIfAborted();
    const count = countOf(stage);
    const missing = Math.max(0, (count?.missing ?? 0) - stage.lostJobs);
    const stored = isEndless ? new Map<string, number>() : await openWork(stage, missing > 0);
    await observation.noteBlocked();
    const [depth, workedNs] = [sum(stored.values()), live.workedNs()];
    const { workers: idle, keys, leftBehind } = lagging(stage, sinceNs);
    const isWaiting = missing + depth + load.pending() > 0;
    // If there is no job to give a worker, its silence proves nothing.
    const workers = isEndless || isWaiting || stage.canAdd() ? idle : [];
    const hasOffered = isEndless || load.calledNs >= sinceNs;
    // If each worker asks for work and Redis has none, the missing jobs are not waiting for a worker.
    const asksInVain =
      servers.node.owned && depth === 0 && stage.workers.all.every((_, index) => live.activeNs(index + 1) > sinceNs);
    const isSilent = workedNs <= sinceNs && (hasOffered || load.pending() > 0 || (missing > 0 && !asksInVain));

    // Only new work shows whether a program works again. Offers become rarer while they find no taker.
    const needsWork =
      plan.work.from === "command"
        ? !isWaiting &&
          ((workedNs <= sinceNs && !hasOffered) || (workers.length > 0 && msSince(workedNs) > ASKS_WITHIN_MS))
        : ((workedNs <= sinceNs && !isAtWork(stage)) || workers.length > 0) &&
          (!hasOffered || msSince(load.calledNs) > Math.max(OFFER_EVERY_MS, msSince(sinceNs) / 5));
    if (needsWork && stage.canAdd()) {
      await load.add(Math.min(plan.workers, MAX_OFFER));
      continue;
    }
    // If workers only put a job back again and again, this is no progress. Without effects, only the queue shows progress.
    if (depth < leastDepth) movedNs = journal.now();
    leastDepth = load.pending() > 0 ? depth : Math.min(leastDepth, depth);
    const idleMs = msSince(
      isEndless ? sinceNs : Math.max(movedNs, plan.effects || plan.http || depth === 0 ? workedNs : 0),
    );
    const hasResumed = !isSilent && workers.length + keys.length === 0;
    const boundMs = !hasResumed && jobLocks.length > 0 && leftBehind.length === 0 ? bounds.resumeMs : bounds.boundMs;
    const isLate =
      (hasResumed ? idleMs : msSince(sinceNs)) > boundMs + bounds.extraMs + stage.stalledMs() - stalledBeforeMs;

    if (hasResumed && !isWaiting) {
      // Where the run cannot see the queue, the job of a lock that nobody has released may come again when the lease is over.
      const seesQueue = servers.node.owned && asks.size > 0 && !isEndless;
      const mayReturn =
        !seesQueue &&
        leftBehind.some(({ untilNs }) => msSince(untilNs) < UNSEEN_MS && untilNs - sinceNs < boundMs * 1e6);
      if (isLate || (!mayReturn && (isEndless ? idleMs > 2 * SETTLE_MS : isQuiet(stage, sinceNs, paceMs))))
        return undefined;
      continue;
    }
    // Jobs of which Redis has no trace are lost, unless they are under way.
    const isGone =
      hasResumed && depth + load.pending() === 0 && leftBehind.every(({ untilNs }) => untilNs < journal.now());
    const isLost =
      isGone && servers.node.owned && idleMs > (UNSEEN_MS + 2 * paceMs) * slowdown() + timeoutsMs + stage.startupMs;
    if (!isLate && !isLost) continue;
    await observation.effects.caughtUp();
    if (hasResumed && plan.effects && live.workedNs() > workedNs) continue;
    if (isGone) {
      stage.lostJobs += missing;
      return undefined;
    }
    // A request that hangs while others are answered is stuck work, too.
    const jobs = missing + (stage.isClient() && hasResumed ? load.pending() : 0);
    return { boundMs, isSilent, workers, keys, jobs, names: count?.names.slice(0, 50) ?? [], left: [...stored.keys()] };
  }
}
