// Detects deadlocks in locks that take several keys on one server, one at a time.
import { formatNanoseconds } from "../../core/words.ts";
import type { KeyLifetime } from "../../history/keys.ts";
import { type Anomaly, provenCause, workerName } from "./checker.ts";
import { type LockRound, lockNameOf } from "./round.ts";
import type { AcquireSpan } from "./trace.ts";
import { findAcquireThatWroteKey } from "./unheld-keys.ts";

export const DEADLOCK_CAUSE = "The lock keeps one key while it waits for another, which is a deadlock.";

const isTakenKey = ({ type, written }: KeyLifetime): boolean => type === "string" && written.isChecked;

const areSiblings = (one: KeyLifetime, other: KeyLifetime): boolean =>
  one.node === other.node && one.physicalKey !== other.physicalKey && isTakenKey(one) && isTakenKey(other);

/** Two acquires each had one key and kept asking for the other's, until one of the keys expired. */
export function findDeadlocks(round: LockRound): Anomaly[] {
  return round.entries
    .filter(({ end }) => end?.how === "expired")
    .flatMap((first) =>
      round
        .entriesNamed(lockNameOf(first))
        .flatMap((second) => (areSiblings(first, second) && deadlock(round, first, second)) || []),
    );
}

function deadlock(round: LockRound, first: KeyLifetime, second: KeyLifetime): Anomaly | undefined {
  const span = { startNs: Math.max(first.startNs, second.startNs), endNs: first.endNs };
  if (span.endNs <= span.startNs || second.endNs < span.endNs) return undefined;
  const [one, other] = [findAcquireThatWroteKey(round, first), findAcquireThatWroteKey(round, second)];
  if (!one || !other || one.execution.worker === other.execution.worker) return undefined;
  // Report no deadlock after a fault, because a lost reply can leave a worker holding a key without knowing it.
  if (Math.min(one.endNs, other.endNs) < span.endNs || round.faultsDuring({ ...span, startNs: 0 }).length > 0)
    return undefined;
  const findTry = ({ execution, name }: AcquireSpan, { physicalKey }: KeyLifetime) =>
    round
      .commandsOn(name, span)
      .find(({ detail }) => detail.worker === execution.worker && detail.physicalKey === physicalKey);
  const [tryOfOne, tryOfOther] = [findTry(one, second), findTry(other, first)];
  if (!tryOfOne || !tryOfOther) return undefined;
  const findFirstKey = (acquire: AcquireSpan): string | undefined =>
    round
      .entriesNamed(acquire.name)
      .find((entry) => isTakenKey(entry) && findAcquireThatWroteKey(round, entry) === acquire)?.physicalKey;
  const [who, rival] = [workerName(one.execution), workerName(other.execution)];
  return {
    tag: "liveness: deadlock",
    atNs: span.startNs,
    executions: [one.execution, other.execution],
    message: () =>
      `${who} and ${rival} each took one key of ${one.name}. Nobody held the lock, and the keys blocked all workers for ${formatNanoseconds(span.endNs - span.startNs)}, until one expired.`,
    diagnosis: () =>
      provenCause(
        DEADLOCK_CAUSE,
        findFirstKey(one) === findFirstKey(other) ? undefined : "Take all keys in one Lua script, or in sorted order.",
      ),
    notes: () => [
      [first.written.event, `${who} takes this key`],
      [second.written.event, `${rival} takes this key`],
      [tryOfOne, `${who} waits for ${rival}'s key`],
      [tryOfOther, `${rival} waits for ${who}'s key`],
      [first.end?.event, "only this ends the deadlock"],
    ],
  };
}
