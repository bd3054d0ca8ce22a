// Finds the leases that ended while their holders still worked. A key that is meant to expire, such as the claim of a tick, has none:
// nobody comes back to release it.
import { groupBy } from "../../core/collections.ts";
import { count } from "../../core/words.ts";
import { hasRole } from "../../program/queues.ts";
import { type AppEvent, isLockEvent, listEffects, processOf } from "../../program/record/events.ts";
import { keyPattern } from "../../redis/commands.ts";
import type { Guess, Stated } from "./guess.ts";
import { isNamedLock, nameLockGuess, READ_LATE_NS, type SeenHold, seenHolds } from "./locks.ts";

export interface Overrun {
  hold: SeenHold;
  /** What the holder did after its lease had ended: it tried to release the lock, or had the effect of its job. */
  sign: AppEvent;
  /** Why the key counts as a lock. */
  guess: Guess;
}

/**
 * A guess: the holders of a lock come back for this share of its grants. Without a token or a telling name the share must be higher, because
 * the writer of a cache entry also deletes it now and then. A wrong guess fails a sound program, so the report prints it.
 */
const MIN_RETURNED_SHARE = { lock: 0.5, otherKey: 0.9 };

/** The locks of a known queue are left out. If one of those ends too early, its job runs twice, which is a finding of its own. */
export function findOverruns(events: readonly AppEvent[], stated: Stated): Overrun[] {
  const holds = seenHolds(events).filter(({ key, worker }) => worker > 0 && !hasRole("owns", key));
  const effects = listEffects(events).length;
  return [...groupBy(holds, ({ key }) => keyPattern(key))].flatMap(([name, same]) => {
    if (!same.some((hold) => hold.release || hold.lateRelease || hold.lateLook) && !stated?.[nameLockGuess({ name })])
      return [];
    // An effect tells of a lock only if each job takes that lock.
    const nextEffects = same.length >= effects ? indexNextEffects(events, name) : new Map<AppEvent, AppEvent>();
    const findLateEffect = ({ grant, release, leaseEndNs }: SeenHold) => {
      const effect = nextEffects.get(grant);
      return !release && effect && effect.atNs > leaseEndNs ? effect : undefined;
    };
    const returned = same.filter((hold) => hasReturned(hold, findLateEffect(hold))).length;
    const hasToken = same.some(({ lateRelease, release }) => (lateRelease ?? release)?.detail.checked);
    const minShare = MIN_RETURNED_SHARE[hasToken || isNamedLock(name) ? "lock" : "otherKey"];
    const guess = describeGuess(name, same.length, returned);
    if (!(stated?.[guess.name] ?? returned >= minShare * same.length)) return [];
    return same.flatMap((hold) => {
      const sign = hold.lateRelease ?? findLateEffect(hold);
      return sign && sign.atNs > hold.leaseEndNs ? { hold, sign, guess } : [];
    });
  });
}

/** A mere look at the key counts as a release only if it comes with the effect, at the end of the job. */
function hasReturned(hold: SeenHold, lateEffect: AppEvent | undefined): boolean {
  const { worker, release, lateRelease, lateLook } = hold;
  if (lateRelease || release?.worker === worker || hold.isStolen) return true;
  return lateLook !== undefined && lateEffect !== undefined && Math.abs(lateLook.atNs - lateEffect.atNs) < READ_LATE_NS;
}

/** For each grant: the next effect of its process, unless that process asked for such a lock again before. */
function indexNextEffects(events: readonly AppEvent[], pattern: string): Map<AppEvent, AppEvent> {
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
  name: nameLockGuess({ name }),
  isAssumed: true,
  evidence: `${name} was taken for a lock that must last until its holder is done. It was acquired ${count(granted, "time")}, and its holder came back to release it ${count(returned, "time")}.`,
});
