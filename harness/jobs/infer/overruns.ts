// Finds locks that expired while their holders were still working. Keys that are meant to expire, such as a cron job's
// "already ran" marker, are excluded, because nobody tries to release them.
import { formatCountWithNoun } from "../../core/words.ts";
import { keyPattern } from "../../redis/commands.ts";
import { hasRole } from "../../service/queues/queues.ts";
import { type AppEvent, isLockEvent, listEffects, listMarks, processOf } from "../../service/record/events.ts";
import type { Guess, UserAssumptions } from "./guess.ts";
import { hasLockLikeName, type LockHold, listLockHolds, lockAssumptionName, MAX_STDOUT_LAG_NS } from "./locks.ts";

export interface LeaseOverrun {
  hold: LockHold;
  /**
   * The event that proves that the holder was still working after its lock expired: a release attempt, or its job's
   * side effect.
   */
  sign: AppEvent;
  /** The report's explanation of why this Redis key was treated as a lock. */
  guess: Guess;
  /**
   * True if the key may be a rate limit that is meant to expire: it has no token or lock-like name, and its writer also
   * held a real lock.
   */
  isInconclusive: boolean;
}

/**
 * How often holders must try to release a key before it counts as a lock. A key without a token or a lock-like name
 * needs more, because cache entries are sometimes deleted too. A wrong guess would fail a correct program, so the
 * report states it.
 */
const MIN_RELEASES_TO_COUNT_AS_LOCK = { lock: { share: 0.5, times: 1 }, otherKey: { share: 0.9, times: 3 } };
/**
 * If workers often delete keys that another worker wrote (more than this fraction), the keys are status markers for
 * jobs, and not locks.
 */
const MAX_SHARE_DELETED_BY_OTHERS = 0.1;

/**
 * Finds locks that expired while in use. A known queue library's locks are skipped, because their expiry is already
 * reported as a duplicate job.
 */
export function findLeaseOverruns(events: readonly AppEvent[], stated: UserAssumptions): LeaseOverrun[] {
  const holds = listLockHolds(events).filter(({ key }) => !hasRole("owns", key));
  const effects = listEffects(events).length;
  const overNs = listMarks(events, "healed")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  return [...Map.groupBy(holds, ({ key }) => keyPattern(key))].flatMap(([name, same]) => {
    // A job that finishes after the lock expired shows an overrun only if every job takes this lock. Otherwise the job
    // may be unrelated to it.
    const isTakenByEveryJob = effects > 0 && same.length >= effects;
    const nextEffects = isTakenByEveryJob ? mapAcquiresToEffects(events, name) : undefined;
    const findLateEffect = ({ grant, release, leaseEndNs }: LockHold) => {
      const effect = nextEffects?.get(grant);
      return !release && effect && effect.worker > 0 && effect.atNs > leaseEndNs ? effect : undefined;
    };
    const comparisons = findTokenChecksAfterExpiry(same);
    const late = same.flatMap((hold) => {
      const sign = hold.lateRelease ?? findLateEffect(hold) ?? comparisons.get(hold);
      return sign && sign.atNs > hold.leaseEndNs ? { hold, sign } : [];
    });
    if (!late[0]) return [];

    const returned = new Set(
      same.filter((hold) => comparisons.has(hold) || triedToRelease(hold, findLateEffect(hold))),
    );
    // Ignore locks acquired shortly before the test ended, because their holders had no time to release them.
    const lastGrantNs = overNs - (late[0].sign.atNs - late[0].hold.grant.atNs);
    const known = same.filter((hold) => returned.has(hold) || (hold.worker > 0 && hold.grant.atNs < lastGrantNs));
    const guess = makeLockAssumption(name, known.length, returned.size);
    const isLock = stated?.[guess.name] ?? looksLikeLock(name, known, returned);
    if (!isLock) return [];
    const isWeak = !stated?.[guess.name] && !hasTokenOrLockName(name, same);
    return late.map((one) => ({ ...one, guess, isInconclusive: isWeak && didWriterHoldAnotherLock(one.hold, holds) }));
  });
}

/**
 * Finds GETs of an expired lock that are the token check of a GET-then-DEL release. Finds none if tokens are reused,
 * which suggests a leader polling its key.
 */
function findTokenChecksAfterExpiry(holds: readonly LockHold[]): Map<LockHold, AppEvent> {
  const tokens = new Set(holds.map(({ grant }) => grant.token));
  const processes = new Set(holds.map(({ grant }) => processOf(grant)));
  if (tokens.size < holds.length || tokens.size <= processes.size) return new Map();
  return new Map(holds.flatMap((hold) => (hold.lateRead?.detail.checked ? [[hold, hold.lateRead]] : [])));
}

const hasTokenOrLockName = (name: string, holds: readonly LockHold[]): boolean =>
  hasLockLikeName(name) || holds.some(({ lateRelease, release }) => (lateRelease ?? release)?.detail.checked);

/**
 * Whether the process that wrote this key also held a separate, real lock at the time. If so, this key may be a rate
 * limit that is meant to expire.
 */
function didWriterHoldAnotherLock({ grant, leaseEndNs }: LockHold, holds: readonly LockHold[]): boolean {
  return holds.some((lock) => {
    const endNs = lock.release?.atNs ?? (lock.renewal ? lock.leaseEndNs : 0);
    const isHeld = [grant.atNs, leaseEndNs].some((atNs) => lock.grant.atNs <= atNs && atNs <= endNs);
    return isHeld && processOf(lock.grant) === processOf(grant) && hasTokenOrLockName(lock.key, [lock]);
  });
}

function looksLikeLock(name: string, holds: readonly LockHold[], returned: ReadonlySet<LockHold>): boolean {
  const handedOn = holds.filter((hold) => hold.release && !returned.has(hold));
  if (handedOn.length > MAX_SHARE_DELETED_BY_OTHERS * holds.length) return false;
  const { share, times } = MIN_RELEASES_TO_COUNT_AS_LOCK[hasTokenOrLockName(name, holds) ? "lock" : "otherKey"];
  return returned.size >= Math.max(times, share * holds.length);
}

/**
 * Whether the holder tried to release its lock. A GET after expiry counts if it came as the job finished, since
 * GET-then-DEL releases stop at a missing key.
 */
function triedToRelease(hold: LockHold, lateEffect: AppEvent | undefined): boolean {
  const { worker, release, lateRelease, lateRead } = hold;
  if (lateRelease || release?.worker === worker || hold.isStolen) return true;
  return (
    lateRead !== undefined && lateEffect !== undefined && Math.abs(lateRead.atNs - lateEffect.atNs) < MAX_STDOUT_LAG_NS
  );
}

/**
 * Maps each lock acquisition to the side effect of the job that it protected: the process's next one, unless it first
 * tried to lock again.
 */
function mapAcquiresToEffects(events: readonly AppEvent[], pattern: string): Map<AppEvent, AppEvent> {
  const lastAcquires = new Map<string, AppEvent>();
  const nextEffects = new Map<AppEvent, AppEvent>();
  for (const event of events) {
    if (isLockEvent(event) && event.op === "acquire" && keyPattern(event.key) === pattern)
      lastAcquires.set(processOf(event), event);
    const acquire = event.op === "effect" && lastAcquires.get(processOf(event));
    if (acquire && !nextEffects.has(acquire)) nextEffects.set(acquire, event);
  }
  return nextEffects;
}

const makeLockAssumption = (name: string, granted: number, returned: number): Guess => ({
  name: lockAssumptionName({ name }),
  isAssumed: true,
  evidence: `${name} was treated as a lock that must not expire during a job, because its holder tried to release it in ${returned} of ${formatCountWithNoun(granted, "acquisition")}.`,
});
