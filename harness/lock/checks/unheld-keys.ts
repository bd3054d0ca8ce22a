import { endOfRoundNs, findServerClockJump, type TimeSpan } from "../../history/fault-windows.ts";
import { type AppliedKeyChange, findLastKeyChange, type KeyLifetime } from "../../history/keys.ts";
import { isUnsuccessfulAcquire, type JobExecution } from "../../history/round-index.ts";
import type { AnnotatedEvent } from "./checker.ts";
import { onlyReordered } from "./held-replies.ts";
import { type LockRound, lockNameOf } from "./round.ts";
import { type AcquireSpan, acquiresDuring } from "./trace.ts";

/**
 * When a wrapper such as `withLock` returned after a failed job, which it may retry while keeping the key. Undefined if
 * the job did not fail, or the call never returned.
 */
export function findJobRetryEndNs({ capabilities }: LockRound, { skips, releases }: JobExecution): number | undefined {
  return !capabilities.tellsLoss && skips.length > 0 ? releases[0]?.end?.atNs : undefined;
}

/**
 * The final period in which a Redis entry existed without a holder. It stops at a server clock jump, after which the
 * expiry time is unknown.
 */
export function findOrphanedKeyPeriod(round: LockRound, entry: KeyLifetime): TimeSpan {
  const step =
    findLastKeyChange(entry).ttlMs === null ? undefined : findServerClockJump(round.index, entry.node, entry);
  const endNs = Math.min(entry.endNs, endOfRoundNs(round.index), step?.startNs ?? Number.POSITIVE_INFINITY);
  const holds = round
    .holdsNamed(lockNameOf(entry))
    .filter(
      ({ startNs, execution }) => startNs < endNs && execution.worker === (entry.written.worker ?? execution.worker),
    );
  return {
    startNs: Math.max(
      entry.startNs,
      ...holds.map((hold) => (findJobRetryEndNs(round, hold.execution) ?? hold.endNs) + hold.errorNs),
    ),
    endNs,
  };
}

/** An acquire within the span that did not get the lock, although nobody held it and no fault was active. */
export function findBlockedAcquire(round: LockRound, name: string, span: TimeSpan): AcquireSpan | undefined {
  if (span.endNs <= span.startNs) return undefined;
  return acquiresDuring(round.index)(span).findLast((call) => {
    const { execution, startNs, endNs } = call;
    const [acquire] = execution.acquires;
    const isKeptOut =
      acquire?.end && isUnsuccessfulAcquire(acquire) ? startNs >= span.startNs && endNs <= span.endNs : false;
    // A blocking lock never refuses, so a long wait also counts as being blocked.
    const isWaiting = Math.min(endNs, span.endNs) - Math.max(startNs, span.startNs) > (round.ttlMs * 1e6) / 2;
    if (call.name !== name || !(isKeptOut || isWaiting)) return false;
    const during = { startNs: Math.max(startNs, span.startNs), endNs: Math.min(endNs, span.endNs) };
    const isHeld = round
      .holdsNamed(name)
      .some(
        (hold) =>
          hold.startNs - round.errorNs < during.endNs && hold.endNs > during.startNs && hold.execution !== execution,
      );
    return (
      !isHeld &&
      !round
        .faultsDuring(during, execution.worker)
        .some((fault) => acquire?.end?.error || !(fault.effects.hitsOneCommand || onlyReordered(round, fault)))
    );
  });
}

export const annotateBlockedAcquire = (call: AcquireSpan | undefined): AnnotatedEvent[] => [
  [call?.execution.acquires[0]?.invoke, "nobody holds the lock"],
  [call?.execution.acquires[0]?.end, "the leftover key blocks it"],
];

/**
 * True if a release left this Redis key on purpose, by writing a marker into it or giving it a final TTL. Such a key is
 * not reported as orphaned.
 */
export function isKeyKeptByRelease(round: LockRound, entry: KeyLifetime): boolean {
  const isOfRelease = (change: AppliedKeyChange) =>
    [0, round.errorNs].some((earlierNs) =>
      round.isOfRelease(lockNameOf(entry), { ...change, atNs: change.atNs - earlierNs }),
    );
  const hold = round.holderOf(entry);
  if (!hold) return isOfRelease(entry.written) || entry.written.event.detail.client === "fault";
  // Check all of the holder's entries on this server, because the release may have changed a different field of the
  // same hash.
  const isChanged = (own: KeyLifetime) =>
    own.node === entry.node &&
    (own.end?.by ? isOfRelease(own.end.by) : own.changes.length > 0 && isOfRelease(findLastKeyChange(own)));
  return round.entriesOf(hold).some(isChanged);
}

/**
 * Finds the acquire call that wrote a Redis key. Undefined if there is none, or if several of that worker's acquires
 * were in flight.
 */
export function findAcquireThatWroteKey(round: LockRound, entry: KeyLifetime): AcquireSpan | undefined {
  const calls = acquiresDuring(round.index)({ startNs: entry.startNs - round.errorNs, endNs: entry.startNs }).filter(
    ({ name, execution }) => name === lockNameOf(entry) && execution.worker === entry.written.worker,
  );
  return calls.length === 1 ? calls[0] : undefined;
}

/**
 * Lock calls shorter than this cannot have hit a client timeout. In a longer call, a machine stall may have acted as a
 * fault.
 */
const PROMPT_CALL_NS = 50e6;

/** True if neither an injected fault nor a busy machine can have made this call leave its key behind. */
export const ranWithoutFaultOrStall = (round: LockRound, call: TimeSpan, entry: KeyLifetime): boolean =>
  round.faultsDuring({ startNs: 0, endNs: Math.min(call.endNs, entry.endNs) }).length === 0 &&
  (round.capabilities.isSimulated || call.endNs - call.startNs < PROMPT_CALL_NS);

/**
 * The grace period before a key counts as left behind. A real server expires keys slightly late, and a renewal may be
 * in flight during the release.
 */
export const expiryGraceNs = ({ capabilities }: LockRound): number => (capabilities.isSimulated ? 100e6 : 1e9);
