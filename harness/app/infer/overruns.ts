// Finds the leases that ended while their holders still worked. A key that is meant to expire, such as the claim of a tick, has none:
// nobody comes back to release it.
import { groupBy } from "../../core/collections.ts";
import { count } from "../../core/words.ts";
import { hasRole } from "../../program/queues.ts";
import { type AppEvent, isLockEvent, listEffects, listMarks, processOf } from "../../program/record/events.ts";
import { keyPattern } from "../../redis/commands.ts";
import type { Guess, UserAssumptions } from "./guess.ts";
import { isNamedLock, nameLockGuess, OUTPUT_SKEW_NS, type SeenHold, seenHolds } from "./locks.ts";

export interface Overrun {
  hold: SeenHold;
  /** What the holder did after its lease had ended: it tried to release the lock, or had the effect of its job. */
  sign: AppEvent;
  /** Why the key counts as a lock. */
  guess: Guess;
  /** True if the key may be a throttle: it has no token or lock-like name, and its writer held another lock. */
  isInconclusive: boolean;
}

/**
 * A guess: the holders of a lock come back so often to release it. A key without a token or a telling name needs more, because the writer
 * of a cache entry also deletes it now and then. A wrong guess fails a sound program, so the report prints it.
 */
const MIN_RETURNS = { lock: { share: 0.5, times: 1 }, otherKey: { share: 0.9, times: 3 } };
/** If other workers delete more than this share of such keys, they mark queued jobs and are not locks. */
const MAX_HANDED_ON_SHARE = 0.1;

/** The locks of a known queue are left out. If one of those ends too early, its job runs twice, which is a finding of its own. */
export function findOverruns(events: readonly AppEvent[], stated: UserAssumptions): Overrun[] {
  const holds = seenHolds(events).filter(({ key }) => !hasRole("owns", key));
  const effects = listEffects(events).length;
  const overNs = listMarks(events, "healed")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  return [...groupBy(holds, ({ key }) => keyPattern(key))].flatMap(([name, same]) => {
    // A late effect can be attributed to a lock only if every job takes that lock.
    const isTakenByEveryJob = effects > 0 && same.length >= effects;
    const nextEffects = isTakenByEveryJob ? indexNextEffects(events, name) : undefined;
    const findLateEffect = ({ grant, release, leaseEndNs }: SeenHold) => {
      const effect = nextEffects?.get(grant);
      return !release && effect && effect.worker > 0 && effect.atNs > leaseEndNs ? effect : undefined;
    };
    const comparisons = indexLateComparisons(same);
    const late = same.flatMap((hold) => {
      const sign = hold.lateRelease ?? findLateEffect(hold) ?? comparisons.get(hold);
      return sign && sign.atNs > hold.leaseEndNs ? { hold, sign } : [];
    });
    if (!late[0]) return [];

    const returned = new Set(same.filter((hold) => comparisons.has(hold) || hasReturned(hold, findLateEffect(hold))));
    // The last holders may still work when the round is over.
    const lastGrantNs = overNs - (late[0].sign.atNs - late[0].hold.grant.atNs);
    const known = same.filter((hold) => returned.has(hold) || (hold.worker > 0 && hold.grant.atNs < lastGrantNs));
    const guess = describeGuess(name, known.length, returned.size);
    const isLock = stated?.[guess.name] ?? looksLikeLock(name, known, returned);
    if (!isLock) return [];
    const isWeak = !stated?.[guess.name] && !hasTokenOrName(name, same);
    return late.map((one) => ({ ...one, guess, isInconclusive: isWeak && isUnderLock(one.hold, holds) }));
  });
}

/** Finds GETs after an expiry that start a GET-and-DEL release. Reused tokens suggest a leader that only polls its key, and are skipped. */
function indexLateComparisons(holds: readonly SeenHold[]): Map<SeenHold, AppEvent> {
  const tokens = new Set(holds.map(({ grant }) => grant.token));
  const processes = new Set(holds.map(({ grant }) => processOf(grant)));
  if (tokens.size < holds.length || tokens.size <= processes.size) return new Map();
  return new Map(holds.flatMap((hold) => (hold.lateRead?.detail.checked ? [[hold, hold.lateRead]] : [])));
}

const hasTokenOrName = (name: string, holds: readonly SeenHold[]): boolean =>
  isNamedLock(name) || holds.some(({ lateRelease, release }) => (lateRelease ?? release)?.detail.checked);

/** Whether the process had a real lock at the start or the end of this lease, which it released or renewed. */
function isUnderLock({ grant, leaseEndNs }: SeenHold, holds: readonly SeenHold[]): boolean {
  return holds.some((lock) => {
    const endNs = lock.release?.atNs ?? (lock.renewal ? lock.leaseEndNs : 0);
    const isHeld = [grant.atNs, leaseEndNs].some((atNs) => lock.grant.atNs <= atNs && atNs <= endNs);
    return isHeld && processOf(lock.grant) === processOf(grant) && hasTokenOrName(lock.key, [lock]);
  });
}

function looksLikeLock(name: string, holds: readonly SeenHold[], returned: ReadonlySet<SeenHold>): boolean {
  const handedOn = holds.filter((hold) => hold.release && !returned.has(hold));
  if (handedOn.length > MAX_HANDED_ON_SHARE * holds.length) return false;
  const { share, times } = MIN_RETURNS[hasTokenOrName(name, holds) ? "lock" : "otherKey"];
  return returned.size >= Math.max(times, share * holds.length);
}

/** Whether the holder came back to release the lock. A plain read counts only if it coincides with the job's effect. */
function hasReturned(hold: SeenHold, lateEffect: AppEvent | undefined): boolean {
  const { worker, release, lateRelease, lateRead } = hold;
  if (lateRelease || release?.worker === worker || hold.isStolen) return true;
  return (
    lateRead !== undefined && lateEffect !== undefined && Math.abs(lateRead.atNs - lateEffect.atNs) < OUTPUT_SKEW_NS
  );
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
  evidence: `${name} was treated as a lock that must outlast its job, because its holder tried to release it after ${returned} of ${count(granted, "grant")}.`,
});
