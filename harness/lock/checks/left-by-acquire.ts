// Detects Redis keys that an acquire wrote without obtaining the lock. The call may have been refused, thrown, or kept
// waiting.
import type { Diagnosis } from "../../contracts/check.ts";
import { maxBy } from "../../core/collections.ts";
import { formatNanoseconds } from "../../core/words.ts";
import { overlapsInterval } from "../../history/fault-windows.ts";
import type { KeyLifetime } from "../../history/keys.ts";
import { type CommandEvent, isDirectClientCommand, listNonKeyArguments } from "../../history/trace-events.ts";
import { type Anomaly, formatCommand, provenCause, workerName } from "./checker.ts";
import { type LockRound, lockNameOf } from "./round.ts";
import { type AcquireSpan, acquiresDuring } from "./trace.ts";
import {
  annotateBlockedAcquire,
  expiryGraceNs,
  findBlockedAcquire,
  findOrphanedKeyPeriod,
  isKeyKeptByRelease,
  ranWithoutFaultOrStall,
} from "./unheld-keys.ts";

type Ending = "was refused" | "threw" | "kept waiting";

/**
 * Detects a key left by an unsuccessful acquire. It is a violation if it blocked a worker without any fault, and
 * otherwise a warning.
 */
export function detectKeyLeftByAcquire(round: LockRound, entry: KeyLifetime): Anomaly | undefined {
  const { written, startNs } = entry;
  if (round.holderOf(entry) || written.worker === undefined || isKeyKeptByRelease(round, entry)) return undefined;
  const calls = findCalls(round, entry);
  const [call] = calls;
  const ending = call && findEnding(round, entry, calls);
  if (!ending) return undefined;
  const unheld = findOrphanedKeyPeriod(round, entry);
  const blocked = findBlockedAcquire(round, call.name, unheld);
  const isLate = call.endNs + round.errorNs < startNs;
  if (isLate && hasFormerToken(round, entry)) return undefined;
  const isQuorum = round.capabilities.nodes > 1;
  // A leftover key is a violation only if no fault explains it, since a fault can deliver a command long after its
  // call. A key that a quorum lock leaves during the call is exempt, because a minority of servers blocks nobody.
  const needsNoFault = isLate
    ? startNs - call.endNs > expiryGraceNs(round) && round.faultsDuring({ startNs: 0, endNs: startNs }).length === 0
    : !isQuorum && ranWithoutFaultOrStall(round, call, entry);
  const isHarmless = !(blocked && needsNoFault);
  const hasExpired = entry.end?.how === "expired";
  if (
    ending === "kept waiting" ? !blocked : isHarmless && (!hasExpired || isExplainedByFault(round, entry, call, isLate))
  )
    return undefined;

  const tag =
    isQuorum && isHarmless
      ? "orphan lock: left after a refusal"
      : isLate
        ? "orphan lock: taken after giving up"
        : "liveness: left by a refusal";
  const answer = call.execution.acquires[0]?.end;
  const blockedNs = (hasExpired ? entry.endNs : unheld.endNs) - startNs;
  return {
    tag,
    atNs: ending === "kept waiting" ? startNs : Math.max(call.endNs, startNs),
    executions: [call.execution, ...(isLate && blocked ? [blocked.execution] : [])],
    isHarmless,
    blockedNs,
    message() {
      const ended = `The acquire of ${call.name} by ${workerName(call.execution)} ${ending}${ending === "threw" ? ` "${answer?.error}"` : ""}`;
      const link = isLate ? `. ${formatNanoseconds(startNs - call.endNs)} later,` : ", although";
      return `${ended}${link} ${formatCommand(written.event)} wrote its key on node ${entry.node}. The key stayed for ${formatNanoseconds(blockedNs)}${hasExpired ? ", until it expired" : ""}.`;
    },
    diagnosis: entry.requestedBy
      ? () => diagnoseHandOver(ending)
      : isQuorum && triesToCleanUp(round, entry, call)
        ? () => undefined
        : isQuorum || isLate
          ? undefined
          : () => diagnose(entry, ending),
    notes: () => [
      [entry.requestedBy, "the waiter sends its token"],
      [written.event, "this takes the key"],
      [answer, ending === "kept waiting" ? "the acquire returns only now" : "the acquire ends without the lock"],
      ...(isHarmless ? [] : annotateBlockedAcquire(blocked)),
      [entry.end?.event, "only now is the key gone"],
    ],
  };
}

/**
 * True if the entry has the token of one earlier hold, and not a value that all holds share. No later acquire wrote it
 * then.
 */
function hasFormerToken(round: LockRound, entry: KeyLifetime): boolean {
  const held = round.entries.filter((one) => round.holderOf(one) && one.written.worker === entry.written.worker);
  return held.length > 1 && held.filter(({ value }) => value === entry.value).length === 1;
}

/**
 * The acquire calls that may have written or requested a Redis entry: those that its worker had in flight, or else that
 * worker's latest.
 */
function findCalls(round: LockRound, entry: KeyLifetime): AcquireSpan[] {
  const endNs = entry.requestedBy ? round.timeOf(entry.requestedBy) : entry.startNs;
  const since = (startNs: number): AcquireSpan[] =>
    acquiresDuring(round.index)({ startNs, endNs }).filter(
      ({ name, execution }) => name === lockNameOf(entry) && execution.worker === entry.written.worker,
    );
  const running = since(endNs - round.errorNs);
  const earlier = running.length > 0 ? [] : since(0);
  return earlier.length > 0 ? [maxBy(earlier, ({ endNs }) => endNs)] : running;
}

const requestsOf = (round: LockRound, call: AcquireSpan): CommandEvent[] =>
  round
    .commandsOn(call.name, call)
    .filter((event) => isDirectClientCommand(event) && event.detail.worker === call.execution.worker);

/** True if the acquire sent a further command to the server on which it left its key, as a clean-up does. */
const triesToCleanUp = (round: LockRound, entry: KeyLifetime, call: AcquireSpan): boolean =>
  requestsOf(round, call).some((event) => event.detail.node === entry.node && round.timeOf(event) > entry.startNs);

/** How the acquire that left a key ended. Undefined if the lock deleted the key, or may have used it. */
function findEnding(round: LockRound, entry: KeyLifetime, calls: readonly AcquireSpan[]): Ending | undefined {
  const call = calls[0]!;
  const holds = round.holdsNamed(call.name).filter(({ execution }) => execution.worker === entry.written.worker);
  // Only definite failures count here, because an "indeterminate" acquire already admits that it may have written the
  // key.
  if (calls.every(({ execution }) => execution.acquires[0]?.end?.phase === "fail")) {
    const isUsed = holds.some((hold) => overlapsInterval(hold, entry.startNs, entry.endNs));
    if (isUsed || !entry.written.isChecked || entry.end?.by || entry.endNs <= call.endNs) return undefined;
    return call.execution.acquires[0]?.end?.outcome === "refused" ? "was refused" : "threw";
  }
  const { nodes, holders } = round.capabilities;
  const granted = holds.find(({ execution, startNs }) => execution === call.execution && startNs > entry.startNs);
  if (!granted || calls.length > 1 || nodes > 1 || holders > 1 || entry.type !== "string") return undefined;
  const isSameKey = ({ physicalKey }: { physicalKey: string }): boolean => physicalKey === entry.physicalKey;
  // Exclude multi-key locks, which may legitimately hold one key while waiting for the next.
  const isWrittenAgain =
    round.entriesOf(granted).some(isSameKey) && requestsOf(round, call).every(({ detail }) => isSameKey(detail));
  return isWrittenAgain ? "kept waiting" : undefined;
}

/**
 * True if a fault may have delayed the write until after its call, or defeated a lock's attempt to clean up its
 * servers.
 */
function isExplainedByFault(round: LockRound, entry: KeyLifetime, call: AcquireSpan, isLate: boolean): boolean {
  const since = { startNs: call.startNs - round.ttlMs * 1e6, endNs: entry.endNs };
  const faults = round.faultsDuring(since, call.execution.worker);
  if (faults.length === 0) return false;
  if (round.capabilities.nodes === 1) return isLate;
  // A merely slow server explains the leftover key only if the trace shows that the lock tried to delete it.
  return (
    faults.some(({ effects }) => effects.worker ?? effects.clock ?? effects.link ?? effects.server === "gone") ||
    round
      .commandsOn(call.name, { startNs: entry.startNs, endNs: Number.POSITIVE_INFINITY })
      .some(
        ({ detail }) =>
          detail !== entry.written.event.detail &&
          detail.node === entry.node &&
          listNonKeyArguments(detail).includes(entry.value),
      )
  );
}

const diagnoseHandOver = (ending: Ending): Diagnosis | undefined =>
  ending === "kept waiting"
    ? undefined
    : provenCause(
        "The lock was handed to a waiter that gave up: another call wrote the waiter's token to the key.",
        "When a waiter gives up, remove it from the queue, and delete the key if it already holds the waiter's token.",
      );

function diagnose(entry: KeyLifetime, ending: Ending): Diagnosis {
  const { event, isChecked } = entry.written;
  if (!isChecked)
    return provenCause(
      `${event.detail.command} writes the key even if the lock then treats its reply as a refusal.`,
      "Take the key in one step, with SET key token NX PX ttl. Grant the lock only if Redis answers OK.",
    );
  return provenCause(
    `The acquire ${ending} after Redis had written its key, and the key was not deleted.`,
    "Grant the lock if Redis wrote the key. If acquire gives up or throws instead, release each key that it may have taken.",
  );
}
