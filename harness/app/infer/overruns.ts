// Finds locks that expired while their holders were still working. Keys that are meant to expire, such as a cron job's "already ran" marker,
// are excluded, because nobody tries to release them.
import { groupBy } from "../../core/collections.ts";
import { count } from "../../core/words.ts";
import { hasRole } from "../../program/queues.ts";
import { type AppEvent, isLockEvent, listEffects, listMarks, processOf } from "../../program/record/events.ts";
import { keyPattern } from "../../redis/commands.ts";
import type { Guess, UserAssumptions } from "./guess.ts";
import { hasLockName, type LockHold, listLockHolds, lockAssumptionName, OUTPUT_DELAY_NS } from "./locks.ts";

export interface LeaseOverrun {
  hold: LockHold;
  /** The event that shows that the holder was still working after the expiry: a release attempt, or its job's effect. */
  sign: AppEvent;
  /** Why the key counts as a lock. */
  guess: Guess;
  /** True if the key may be a throttle: it has no token or lock-like name, and its writer held another lock. */
  isInconclusive: boolean;
}

/**
 * How often holders must try to release a key before it counts as a lock. A key without a token or a lock-like name needs more, because cache
 * entries are sometimes deleted too. A wrong guess would fail a correct program, so the report states it.
 */
const MIN_RELEASE_ATTEMPTS = { lock: { share: 0.5, times: 1 }, otherKey: { share: 0.9, times: 3 } };
/** If more than this fraction of a pattern's keys are deleted by a worker other than their writer, the keys are job markers and not locks. */
const MAX_SHARE_DELETED_BY_OTHERS = 0.1;

/** Finds locks that expired while in use. A known queue library's locks are skipped, because their expiry is already reported as a duplicate job. */
export function findLeaseOverruns(events: readonly AppEvent[], stated: UserAssumptions): LeaseOverrun[] {
  const holds = listLockHolds(events).filter(({ key }) => !hasRole("owns", key));
  const effects = listEffects(events).length;
  const overNs = listMarks(events, "healed")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  return [...groupBy(holds, ({ key }) => keyPattern(key))].flatMap(([name, same]) => {
    // Attribute an effect after the expiry to this lock only if every job takes such a lock.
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
    // Ignore locks acquired shortly before the round ended, whose holders had no time to release them.
    const lastGrantNs = overNs - (late[0].sign.atNs - late[0].hold.grant.atNs);
    const known = same.filter((hold) => returned.has(hold) || (hold.worker > 0 && hold.grant.atNs < lastGrantNs));
    const guess = describeGuess(name, known.length, returned.size);
    const isLock = stated?.[guess.name] ?? looksLikeLock(name, known, returned);
    if (!isLock) return [];
    const isWeak = !stated?.[guess.name] && !hasTokenOrLockName(name, same);
    return late.map((one) => ({ ...one, guess, isInconclusive: isWeak && heldAnotherLock(one.hold, holds) }));
  });
}

/** Finds GETs after an expiry that start a GET-and-DEL release. Reused tokens suggest a leader that only polls its key, and are skipped. */
function findTokenChecksAfterExpiry(holds: readonly LockHold[]): Map<LockHold, AppEvent> {
  const tokens = new Set(holds.map(({ grant }) => grant.token));
  const processes = new Set(holds.map(({ grant }) => processOf(grant)));
  if (tokens.size < holds.length || tokens.size <= processes.size) return new Map();
  return new Map(holds.flatMap((hold) => (hold.lateRead?.detail.checked ? [[hold, hold.lateRead]] : [])));
}

const hasTokenOrLockName = (name: string, holds: readonly LockHold[]): boolean =>
  hasLockName(name) || holds.some(({ lateRelease, release }) => (lateRelease ?? release)?.detail.checked);

/** Whether the key's writer also held a real lock (one that it released or renewed) when this key was written or expired. */
function heldAnotherLock({ grant, leaseEndNs }: LockHold, holds: readonly LockHold[]): boolean {
  return holds.some((lock) => {
    const endNs = lock.release?.atNs ?? (lock.renewal ? lock.leaseEndNs : 0);
    const isHeld = [grant.atNs, leaseEndNs].some((atNs) => lock.grant.atNs <= atNs && atNs <= endNs);
    return isHeld && processOf(lock.grant) === processOf(grant) && hasTokenOrLockName(lock.key, [lock]);
  });
}

function looksLikeLock(name: string, holds: readonly LockHold[], returned: ReadonlySet<LockHold>): boolean {
  const handedOn = holds.filter((hold) => hold.release && !returned.has(hold));
  if (handedOn.length > MAX_SHARE_DELETED_BY_OTHERS * holds.length) return false;
  const { share, times } = MIN_RELEASE_ATTEMPTS[hasTokenOrLockName(name, holds) ? "lock" : "otherKey"];
  return returned.size >= Math.max(times, share * holds.length);
}

/** Whether the holder came back to release the lock. A plain read counts only if it coincides with the job's effect. */
function triedToRelease(hold: LockHold, lateEffect: AppEvent | undefined): boolean {
  const { worker, release, lateRelease, lateRead } = hold;
  if (lateRelease || release?.worker === worker || hold.isStolen) return true;
  return (
    lateRead !== undefined && lateEffect !== undefined && Math.abs(lateRead.atNs - lateEffect.atNs) < OUTPUT_DELAY_NS
  );
}

/** Maps each lock acquire to the same process's next effect, unless the process tried to acquire such a lock again first. */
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

const describeGuess = (name: string, granted: number, returned: number): Guess => ({
  name: lockAssumptionName({ name }),
  isAssumed: true,
  evidence: `${name} was treated as a lock that must outlast its job, because its holder tried to release it after ${returned} of ${count(granted, "grant")}.`,
});
