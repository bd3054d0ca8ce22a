// Keys that are in Redis while nobody holds their lock, and the workers that they keep out.
import { duration } from "../../core/words.ts";
import { endOfRoundNs, intersects, type Span, serverClockStep } from "../../history/fault-windows.ts";
import { type Change, type Entry, lastChangeOf } from "../../history/keys.ts";
import { isUnsuccessful } from "../../history/round-index.ts";
import { isRequest } from "../../history/trace-events.ts";
import { type Case, commandOf, likely, type Note, proven, worker } from "./checker.ts";
import { type LockRound, nameOf } from "./round.ts";
import { type Asking, askingDuring } from "./trace.ts";

/** The time at the end of an entry in which nobody held its lock. After a step of the server's clock, nobody can say when a TTL is over. */
export function unheldSpan(round: LockRound, entry: Entry): Span {
  const step = lastChangeOf(entry).ttlMs === null ? undefined : serverClockStep(round.index, entry.node, entry);
  const endNs = Math.min(entry.endNs, endOfRoundNs(round.index), step?.startNs ?? Number.POSITIVE_INFINITY);
  const holds = round
    .holdsNamed(nameOf(entry))
    .filter(
      ({ startNs, execution }) => startNs < endNs && execution.worker === (entry.written.worker ?? execution.worker),
    );
  return { startNs: Math.max(entry.startNs, ...holds.map((hold) => hold.endNs + hold.errorNs)), endNs };
}

/** An acquire within the span that did not get the lock, although nobody held it and no fault was active. */
export function blockedDuring(round: LockRound, name: string, span: Span): Asking | undefined {
  if (span.endNs <= span.startNs) return undefined;
  return askingDuring(round.index)(span).findLast((call) => {
    const { execution, startNs, endNs } = call;
    const [acquire] = execution.acquires;
    const isKeptOut = acquire?.end && isUnsuccessful(acquire) ? startNs >= span.startNs && endNs <= span.endNs : false;
    // A lock that waits refuses nobody.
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
        .some(({ effects }) => !effects.hitsOneCommand || acquire?.end?.error)
    );
  });
}

export const blockedNotes = (call: Asking | undefined): Note[] => [
  [call?.execution.acquires[0]?.invoke, `${call && worker(call.execution)} asks for the lock, which nobody holds`],
  [call?.execution.acquires[0]?.end, `the answer: ${call?.execution.acquires[0]?.end?.outcome}`],
];

/** A release may leave a key on purpose: it writes a marker into it, or gives it a last TTL. */
export function isMarker(round: LockRound, entry: Entry): boolean {
  const isOfRelease = (change: Change) =>
    [0, round.errorNs].some((earlierNs) =>
      round.isOfRelease(nameOf(entry), { ...change, atNs: change.atNs - earlierNs }),
    );
  const hold = round.holderOf(entry);
  if (!hold) return isOfRelease(entry.written) || entry.written.event.detail.client === "fault";
  // The release may have changed another field of the hash.
  const isChanged = (own: Entry) =>
    own.node === entry.node &&
    (own.end?.by ? isOfRelease(own.end.by) : own.changes.length > 0 && isOfRelease(lastChangeOf(own)));
  return round.entriesOf(hold).some(isChanged);
}

/** The acquire that wrote an entry. Undefined: none did, or several jobs of its worker were asking. */
export function findWriter(round: LockRound, entry: Entry): Asking | undefined {
  const calls = askingDuring(round.index)({ startNs: entry.startNs - round.errorNs, endNs: entry.startNs }).filter(
    ({ name, execution }) => name === nameOf(entry) && execution.worker === entry.written.worker,
  );
  return calls.length === 1 ? calls[0] : undefined;
}

/** No client times out this soon. After a longer call on a real machine, a stall may have acted as a fault. */
const PROMPT_CALL_NS = 50e6;

/** True if neither an injected fault nor a busy machine can have made this call leave its key behind. */
export const isUndisturbed = (round: LockRound, call: Span, entry: Entry): boolean =>
  round.faultsDuring({ startNs: 0, endNs: Math.min(call.endNs, entry.endNs) }).length === 0 &&
  (round.capabilities.isSimulated || call.endNs - call.startNs < PROMPT_CALL_NS);

/** An acquire wrote the lock's key without noticing, and then waited for that key like everybody else. */
export function unnoticedKeys(round: LockRound): Case[] {
  if (round.capabilities.nodes > 1 || round.capabilities.holders > 1) return [];
  return round.entries.flatMap((entry): Case[] => {
    if (round.holderOf(entry) || entry.type !== "string") return [];
    const [name, call] = [nameOf(entry), findWriter(round, entry)];
    const granted = call && round.holdsNamed(name).find(({ execution }) => execution === call.execution);
    // The call was granted only when it had written the same key again.
    if (!call || !granted || !round.entriesOf(granted).some(({ physicalKey }) => physicalKey === entry.physicalKey))
      return [];
    const unheld = unheldSpan(round, entry);
    const blocked = blockedDuring(round, name, unheld);
    if (!blocked || isMarker(round, entry)) return [];
    const { event, isChecked } = entry.written;
    const who = worker(call.execution);
    const blockedNs = unheld.endNs - unheld.startNs;
    const requests = round
      .commandsOn(name, call)
      .filter((one) => isRequest(one) && one.detail.worker === event.detail.worker);
    // A lock with several keys rightly keeps one while it waits for the next.
    if (requests.some(({ detail }) => detail.physicalKey !== entry.physicalKey)) return [];
    return [
      {
        tag: "liveness: left by a refusal",
        atNs: entry.startNs,
        executions: [call.execution],
        isHarmless: !isUndisturbed(round, call, entry),
        blockedNs,
        message: () =>
          `${who} wrote the key for ${name} with ${commandOf(event)}, but kept waiting. Nobody held the lock, and the key blocked all workers for ${duration(blockedNs)}.`,
        diagnosis: () =>
          isChecked
            ? likely(
                "The lock did not recognize a key that it had written itself.",
                "After a refusal, read the key: if it contains your token, you hold the lock.",
              )
            : proven(
                `${event.detail.command} writes the key even if the lock then treats its reply as a refusal.`,
                "Take the key in one step, with SET key token NX PX ttl. Grant the lock only if Redis answers OK.",
              ),
        notes: () => [
          [call.execution.acquires[0]?.invoke, `${who} asks for ${name}`],
          [
            round
              .entriesNamed(name)
              .find(
                (other) =>
                  other !== entry && other.endNs <= entry.startNs && intersects(other, call.startNs, entry.startNs),
              )?.end?.event,
            "the previous holder's key is gone",
          ],
          [event, "this takes the key, but acquire keeps waiting"],
          [entry.end?.event, "only now is the key gone"],
        ],
      },
    ];
  });
}
