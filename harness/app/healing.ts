import { sleepUnlessAborted } from "../core/waiting.ts";
import { isUndone } from "./judge/guarantee.ts";
import type { Attempt, Healing, Probe } from "./judge/record.ts";
import { isServed } from "./judge/recovery.ts";
import { lockName } from "./locks.ts";
import type { AppPlan } from "./plan.ts";
import type { Profile } from "./profile.ts";
import { type Stage, slowdown, type TrialStage, until } from "./stage.ts";

/** Clients wait up to about this long between two tries to connect, and after an error, in ms. */
const RECONNECT_MS = 30_000;
/** How long a missing job may take if Redis shows no trace of it, in ms, beside the program's timeouts. */
const UNSEEN_MS = 5_000;
/** How long restarted workers may take to look for abandoned jobs, in ms. Celery first looks after 10 s. */
const RESTARTED_MS = 15_000;
const RESTART_GRACE_MS = 2_000;
/** How long to wait for the last effects when no work is left, in ms. */
const SETTLE_MS = 500;
/** So many keys reach each of three shards, with a chance of 99 %. */
const KEYS_FOR_ALL_SHARDS = 14;

/** How long work may take to resume after a fault has healed, in ms. */
export const recoveryBoundMs = (
  { recoverWithinMs }: AppPlan,
  { timeoutsMs, paceMs }: Pick<Profile, "timeoutsMs" | "paceMs">,
): number => recoverWithinMs ?? Math.ceil((RECONNECT_MS + timeoutsMs + 2 * paceMs) / 1000) * 1000;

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

/** The locks of jobs that nobody has touched since then. */
function leftBehind({ live, workers, profile }: TrialStage, sinceNs: number) {
  const hasLeader = profile.jobLocks.some(({ ofLeader }) => ofLeader);
  return live
    .holds()
    .filter(
      (hold) => hold.renewedNs <= sinceNs && !(hasLeader && hold.incarnation === workers.incarnationOf(hold.worker)),
    );
}

interface Wait {
  /** Only work that was offered from then on is awaited, ns. */
  offeredNs: number;
  /** How long nothing may move, in ms: while there is work in Redis, and when there is none. */
  stuckMs(): number;
  goneMs: number;
  /** Absent: it is enough that the ledger has no open work. Otherwise Redis must have none either, and this must hold. */
  isOver?(): boolean;
}

/** Waits while work moves. Resolves with the places where work still waits. If there are none, all work is done or lost. */
async function awaitWork(stage: TrialStage, wait: Wait): Promise<string[]> {
  const { plan, servers, live, load, journal, observation, signal } = stage;
  const stalledBeforeMs = stage.stalledMs();
  let [movedNs, least, waiting] = [journal.now(), Number.POSITIVE_INFINITY, [] as string[]];
  const countMissing = () => stage.ledger().filter((unit) => unit.offeredNs >= wait.offeredNs && isUndone(unit)).length;
  const hasEnded = async () => {
    const missing = countMissing();
    const isOpen = missing + load.pending() > 0;
    if (!isOpen && !wait.isOver) return true;
    const stored = plan.work.from === "program" ? new Map<string, number>() : await openWork(stage, missing > 0);
    const depth = sum(stored.values());
    if (!isOpen && depth === 0) return wait.isOver?.() !== false;
    // Workers that only put a job back again and again make no progress.
    const open = missing + depth + load.pending();
    if (open < least) movedNs = journal.now();
    least = load.pending() > 0 ? open : Math.min(least, open);
    const lastNs = Math.max(movedNs, plan.effects || stage.isClient() ? live.workedNs() : 0);
    const idleMs = (journal.now() - lastNs) / 1e6 - (stage.stalledMs() - stalledBeforeMs);
    const isLocked = live.holds().some(({ untilNs }) => untilNs > journal.now());
    const isGone = servers.node.owned && depth + load.pending() === 0 && !isLocked;
    if (idleMs < (isGone ? Math.min(wait.goneMs, wait.stuckMs()) : wait.stuckMs())) return false;
    await observation.effects.caughtUp();
    if (countMissing() < missing) return false;
    waiting = [...stored.keys(), ...(load.pending() > 0 && stage.isClient() ? ["a request"] : [])];
    return true;
  };
  await until(signal, hasEnded, Number.POSITIVE_INFINITY);
  return waiting;
}

const unseenMs = ({ profile }: TrialStage): number => (UNSEEN_MS + 2 * profile.paceMs) * slowdown();

/** Offers enough fresh work to reach every worker and every shard, and waits for it. */
async function offerProbe(stage: TrialStage, sinceNs: number, leftMs: number): Promise<Omit<Probe, "excusedMs">> {
  const { plan, profile, servers, live, load, journal, observation, signal } = stage;
  const offeredNs = journal.now();
  const each =
    servers.topology.cluster && plan.work.from === "requests" ? KEYS_FOR_ALL_SHARDS : profile.jobMs > 1_000 ? 1 : 2;
  const [isEndless, hasWorked] = [plan.work.from === "program", () => live.workedNs() > offeredNs];
  const stuckMs = () => Math.max(leftMs, unseenMs(stage));
  // A retry would go to another worker, and hide the one that has failed.
  await load.add(each * plan.workers, { tries: 1 });
  await awaitWork(stage, { offeredNs, stuckMs, goneMs: unseenMs(stage) });
  if (isEndless || !plan.effects || stage.isClient()) await until(signal, hasWorked, plan.http ? 0 : unseenMs(stage));
  await observation.noteBlocked();
  return {
    offeredNs,
    endNs: journal.now(),
    resumedNs: live.firstWorkNs(offeredNs),
    silentWorkers: profile.regulars.filter((worker) => live.activeNs(worker) <= sinceNs),
    silentLocks: isEndless
      ? profile.recurring.filter((key) => live.grantedNs(key) > 0 && live.grantedNs(key) <= sinceNs)
      : [],
  };
}

/** Offers probes until one is served, or the time is over. Resolves with the last. */
async function probeUntilServed(
  stage: TrialStage,
  sinceNs: number,
  boundMs: number,
  excusedMs: number,
): Promise<Probe> {
  const { journal, signal } = stage;
  const stalledBeforeMs = stage.stalledMs();
  const excused = () => excusedMs + stage.stalledMs() - stalledBeforeMs;
  const leftMs = () => boundMs + excused() - (journal.now() - sinceNs) / 1e6;
  const openedNs = stage.plan.work.from === "program" ? journal.now() : sinceNs;
  let served: Probe | undefined;
  for (;;) {
    const probe = { ...(await offerProbe(stage, openedNs, leftMs())), excusedMs: excused() };
    const isGood = isServed(probe, stage.ledger());
    // The probe is repeated until each worker has had a part. The time of recovery is that of the first one that was served.
    served = isGood ? (served ?? probe) : undefined;
    const excusedMs = served ? served.excusedMs + (probe.resumedNs! - served.resumedNs!) / 1e6 : probe.excusedMs;
    if ((isGood && probe.silentWorkers.length === 0) || leftMs() <= 0 || !stage.canProbe())
      return { ...probe, excusedMs };
    await sleepUnlessAborted(Math.min(Math.max(300, (journal.now() - sinceNs) / 1e7), leftMs()), signal);
  }
}

/** The first part of a trial: work flows, and is done. Resolves with how long the first work took, in ms, or with undefined if it fails. */
export async function warmUp(stage: TrialStage): Promise<number | undefined> {
  const { plan, profile, journal, startupMs } = stage;
  // A batch that can be added only once is kept for the fault.
  if (!profile.canRepeat) return profile.paceMs + 1_000;
  const boundMs = recoveryBoundMs({ ...plan, recoverWithinMs: undefined }, profile) + startupMs;
  const calm = { ...stage, profile: { ...profile, regulars: [] } };
  const probe = await probeUntilServed(calm, journal.now(), boundMs, 0);
  if (!isServed(probe, stage.ledger())) return undefined;
  await until(stage.signal, () => plan.work.from === "program" || !isAtWork(stage), unseenMs(stage));
  return (probe.resumedNs! - probe.offeredNs) / 1e6;
}

interface HealingOptions {
  /** How long the first work took before the fault, in ms. */
  usualMs: number;
  /** True: the harm is only a limit, so the run does not wait for the program's timeouts to tell a lost job from a late one. */
  isTolerated: boolean;
}

/**
 * The last two parts of a trial: the program gets its time to finish older work, and then a probe. If it fails, new workers show whether
 * the processes are stuck, or the data in Redis. Resolves with true if the old processes did well.
 */
export async function heal(stage: TrialStage, { usualMs, isTolerated }: HealingOptions): Promise<boolean> {
  const { plan, profile, servers, workers, live, load, journal, mark, show } = stage;
  const healedNs = journal.now();
  const isEndless = plan.work.from === "program";
  // The user's bound is a promise. The default one allows for workers that start again, and for a busy machine.
  const extraMs = plan.recoverWithinMs === undefined ? stage.startupMs + (slowdown() - 1) * RESTARTED_MS : 0;
  const timeoutsMs = isTolerated ? 0 : profile.timeoutsMs;
  const bound = (timeoutsMs: number) => recoveryBoundMs(plan, { ...profile, timeoutsMs }) + extraMs;
  const mustWait = profile.jobLocks.length === 0 || leftBehind(stage, healedNs).length > 0;
  const boundMs = bound(mustWait ? timeoutsMs : 0);
  mark("healing", { healedNs, boundMs, longTimeoutMs: profile.longTimeoutMs } satisfies Omit<Healing, "attempts">);

  async function attempt(after: Attempt["after"], offeredNs: number, firstMs: number, laterMs: number) {
    const sinceNs = journal.now();
    const stuckMs = () => (live.workedNs() > sinceNs ? laterMs : firstMs);
    const goneMs = unseenMs(stage) + timeoutsMs + stage.startupMs;
    const older = await awaitWork(stage, { offeredNs, stuckMs, goneMs, isOver: () => true });
    // What began before the healing proves nothing.
    if (isEndless) await sleepUnlessAborted((2 * profile.paceMs + SETTLE_MS) * slowdown(), stage.signal);
    const [probedNs, resumedNs] = [journal.now(), live.firstWorkNs(sinceNs)];
    // The wait for older work is not held against the program, unless it did nothing while jobs or requests waited.
    const busyMs = (probedNs - (resumedNs ?? (older.length > 0 || stage.isClient() ? probedNs : sinceNs))) / 1e6;
    let probe: Probe | undefined;
    if (stage.canProbe() && !(profile.reusesNames && older.length > 0))
      probe = await probeUntilServed(stage, sinceNs, firstMs, busyMs + usualMs);
    // Without fresh work, the rest of the batch is the probe.
    else if (resumedNs)
      probe = {
        offeredNs: sinceNs,
        endNs: probedNs,
        resumedNs,
        excusedMs: usualMs,
        silentWorkers: [],
        silentLocks: [],
      };
    const works = !probe || isServed(probe, stage.ledger());

    // Where the run cannot see the queue, the job of a lock that nobody has released may come again when the lease is over.
    const seesQueue = servers.node.owned && profile.asks.size > 0 && !isEndless;
    const mayReturn = ({ untilNs }: { untilNs: number }) =>
      untilNs + UNSEEN_MS * 1e6 > journal.now() && untilNs < sinceNs + laterMs * 1e6;
    const isOver = () =>
      !works ||
      journal.now() - probedNs > laterMs * 1e6 ||
      ((seesQueue || !leftBehind(stage, sinceNs).some(mayReturn)) && (isEndless || isQuiet(stage, 0, profile.paceMs)));
    const patienceMs = older.length === 0 && works ? laterMs : 0;
    const left = await awaitWork(stage, {
      offeredNs: probedNs,
      stuckMs: () => patienceMs,
      goneMs: unseenMs(stage),
      isOver,
    });
    // A job that is done, and not acknowledged, is no stuck work.
    const ledger = stage.ledger();
    const isAllDone = ledger.some(({ owesEffect }) => owesEffect) && !ledger.some(isUndone) && load.pending() === 0;
    const waiting = isAllDone ? [] : left;
    mark("attempt", { after, probe, waiting } satisfies Attempt);
    return { isWell: works && !probe?.silentWorkers.length && waiting.length === 0, works, left };
  }

  async function retry(after: Attempt["after"], previous: { works: boolean }, meanwhile?: () => Promise<void>) {
    await workers.restart(RESTART_GRACE_MS, meanwhile);
    const soonMs = (RESTARTED_MS + 2 * profile.paceMs) * slowdown() + stage.startupMs;
    // The stuck processes may have left locks.
    const laterMs = soonMs + (previous.works || leftBehind(stage, journal.now()).length === 0 ? 0 : timeoutsMs);
    return await attempt(after, journal.now(), laterMs, laterMs);
  }

  show("waiting for recovery");
  const first = await attempt("healing", 0, boundMs, bound(timeoutsMs));
  if (!first.isWell) show("stuck: trying new workers");
  const last = first.isWell ? first : await retry("new workers", first);
  if (last.works && last.left.length === 0) return first.isWell;

  // Some queues wait for an hour until they give the job of a dead worker to another.
  const nowNs = journal.now();
  const locks = live.holds().filter(({ untilNs }) => untilNs > nowNs && untilNs < nowNs + 3_600e9);
  const abandoned = locks.filter(({ worker, incarnation }) => incarnation < workers.incarnationOf(worker));
  const sets = await servers.stored.keptUntilLater(last.left).catch(() => []);
  const kept = [...sets, ...new Set(abandoned.map(({ key }) => lockName(key)))];
  if (kept.length === 0 || !servers.node.owned || isTolerated) return first.isWell;
  show("letting an hour pass in Redis");
  mark("hour-passed", { kept });
  await retry("an hour", { works: true }, () => servers.stored.letAnHourPass(sets));
  return false;
}
