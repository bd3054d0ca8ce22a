import { type Count, countJobs } from "./jobs.ts";
import { lockName } from "./locks.ts";
import type { AppPlan } from "./plan.ts";
import type { Profile } from "./profile.ts";
import { type Stage, slowdown, until } from "./stage.ts";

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
  // The user's bound is a promise. Ours is a guess at the program's patience, which a busy machine stretches.
  const extraMs = plan.recoverWithinMs === undefined ? (slowdown() - 1) * RESTARTED_MS : 0;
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
    const sinceNs = journal.now();
    const boundMs = (RESTARTED_MS + 2 * profile.paceMs) * slowdown();
    const still = await awaitWork(stage, sinceNs, { resumeMs: boundMs, boundMs, extraMs: 0 });
    const hasHelped = !still || (open.isSilent && !still.isSilent) || (open.workers.length > 0 && open.jobs === 0);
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

/** Resolves with what is still open when the time is over, or with undefined as soon as nothing is. */
async function awaitWork(stage: Stage, sinceNs: number, bounds: Bounds): Promise<Stuck | undefined> {
  const { plan, servers, live, load, journal, observation, signal } = stage;
  const profile = stage.profile as Profile;
  const isEndless = plan.work.from === "program";
  const isOneByOne = "perSecond" in plan.work;
  // A worker can show that it is back only if it gets work, or asks for work by itself.
  const judgesWorkers = profile.isSpread && (isEndless || isOneByOne || profile.asks.size > 0);
  const recurring = isEndless ? profile.recurring.filter((key) => live.grantedNs(key) > 0) : [];
  let [offeredNs, movedNs, leastDepth] = [0, sinceNs, Number.POSITIVE_INFINITY];
  let hasOffered = isEndless || load.calledNs >= sinceNs;
  let result: Stuck | undefined;

  await until(
    signal,
    async () => {
      const count = countOf(stage);
      const missing = Math.max(0, (count?.missing ?? 0) - stage.lostJobs);
      const stored = isEndless ? new Map<string, number>() : await openWork(stage, missing > 0);
      const [nowNs, depth] = [journal.now(), sum(stored.values())];
      const msSince = (ns: number) => (nowNs - ns) / 1e6;
      const hasWorked = live.workedNs() > sinceNs;
      const workers = Array.from({ length: judgesWorkers ? plan.workers : 0 }, (_, index) => index + 1).filter(
        (worker) => live.activeNs(worker) <= sinceNs,
      );
      const holds = live.holds().filter(({ renewedNs }) => renewedNs <= sinceNs);
      const blocking = holds.filter(({ untilNs, refusedNs }) => untilNs > nowNs && refusedNs > sinceNs);
      const keys = [
        ...new Set([...blocking.map(({ key }) => key), ...recurring.filter((key) => live.grantedNs(key) <= sinceNs)]),
      ];
      const isWaiting = missing + depth + load.pending() > 0;

      const needsWork = isOneByOne
        ? (!hasWorked && !isAtWork(stage)) || workers.length > 0
        : !hasWorked && !isWaiting && !hasOffered;
      if (needsWork && stage.canAdd() && msSince(offeredNs) > Math.max(OFFER_EVERY_MS, msSince(sinceNs) / 5)) {
        [offeredNs, hasOffered] = [nowNs, true];
        await load.add(isOneByOne ? Math.min(plan.workers, 8) : 1);
        return false;
      }
      const isSilent = !hasWorked && (hasOffered || missing + load.pending() > 0);
      // If workers only put a job back again and again, this is no progress. Without effects, only the queue shows progress.
      if (depth < leastDepth) movedNs = nowNs;
      leastDepth = load.pending() > 0 ? depth : Math.min(leastDepth, depth);
      const idleMs = msSince(Math.max(movedNs, plan.effects || plan.http || depth === 0 ? live.workedNs() : 0));
      const open = {
        isSilent,
        workers,
        keys,
        jobs: missing,
        names: count?.names.slice(0, 50) ?? [],
        left: [...stored.keys()],
      };

      const hasResumed = !isSilent && workers.length + keys.length === 0;
      const needsNoTimeout = !hasResumed && profile.jobLocks.length > 0 && holds.length === 0;
      const saidMs = needsNoTimeout ? bounds.resumeMs : bounds.boundMs;
      const boundMs = saidMs + bounds.extraMs;
      if (!hasResumed && msSince(sinceNs) <= boundMs) return false;
      // The job of a lock that nobody has released may be done again when the lease is over.
      const isLockOpen = holds.some(({ untilNs }) => msSince(untilNs) < UNSEEN_MS && untilNs - sinceNs < boundMs * 1e6);
      const isLate = idleMs > boundMs || (isEndless && msSince(sinceNs) > boundMs);
      if (hasResumed && !isWaiting) {
        const isOver = isEndless ? msSince(sinceNs) > 2 * SETTLE_MS : isQuiet(stage, sinceNs, profile.paceMs);
        return isLate || (isOver && (!isLockOpen || (servers.node.owned && profile.asks.size > 0 && !isEndless)));
      }
      // Jobs of which Redis has no trace are lost, unless they are under way.
      const isGone =
        hasResumed &&
        depth + load.pending() === 0 &&
        servers.node.owned &&
        !holds.some(({ untilNs }) => untilNs > nowNs);
      if (
        hasResumed &&
        !isLate &&
        !(isGone && idleMs > (UNSEEN_MS + 2 * profile.paceMs) * slowdown() + profile.timeoutsMs)
      )
        return false;
      await observation.effects.caughtUp();
      if (hasResumed && live.workedNs() > nowNs && plan.effects) return false;
      if (isGone) stage.lostJobs += missing;
      else result = { ...open, boundMs: saidMs, jobs: missing + (stage.isClient() ? load.pending() : 0) };
      return true;
    },
    Number.POSITIVE_INFINITY,
    250,
  );
  return result;
}
