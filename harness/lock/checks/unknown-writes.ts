// Keeps a lock from passing if it changes its key in a way that the checks cannot follow.
import { keyChangeOf } from "../../history/key-changes.ts";
import type { TraceEvent } from "../../history/trace-events.ts";
import type { Property } from "../../verdict/property.ts";
import type { LockRound } from "./round.ts";

/** The property has a row only if it is untested. So no other round or schedule can make it pass. */
const PROPERTY = "writes to the lock's key";

export function listUnknownWrites(arm: string, rounds: readonly LockRound[]): Property[] {
  const [message] = rounds.flatMap((round) => explainUnknownWrite(round) ?? []);
  return message === undefined ? [] : [{ arm, name: PROPERTY, state: "not tested", message }];
}

function explainUnknownWrite(round: LockRound): string | undefined {
  // Only what exists at the grant is the lock. Its other keys, such as a queue of waiters, may have any type.
  const lockKeys = new Set(
    round.holds.flatMap((hold) =>
      round.entriesOf(hold).flatMap(({ physicalKey, endNs }) => (endNs >= hold.startNs ? physicalKey : [])),
    ),
  );
  const isOnLockKey = ({ detail }: TraceEvent): boolean =>
    "physicalKey" in detail && (detail.physicalKey === "" || lockKeys.has(detail.physicalKey));
  for (const { detail } of round.trace.filter(isOnLockKey)) {
    if (detail.kind === "unknown" && detail.command)
      return `The lock changes its key with ${detail.command}, which Holdfast cannot follow without MONITOR. Use \`--trace on\`.`;
    if (detail.kind === "command" && detail.client !== "fault" && /unknown|count/.test(keyChangeOf(detail).kind))
      return `The lock changes its key with ${detail.command}, and Holdfast cannot tell from the command what becomes of the key. To get a verdict, use a command such as SET, PEXPIRE or DEL, in a script if it must be atomic.`;
  }
  return undefined;
}
