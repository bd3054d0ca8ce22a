import type { Diagnosis } from "../../contracts/check.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import type { AppliedKeyChange, KeyLifetime } from "../../history/keys.ts";
import type { JobExecution } from "../../history/round-index.ts";
import { type CommandEvent, isDirectClientCommand } from "../../history/trace-events.ts";
import { provenCause } from "./checker.ts";
import { type LockRound, lockNameOf } from "./round.ts";
import { acquiresDuring } from "./trace.ts";

/** An acquire that found the key free, and wrote it without a condition after another job had taken it. */
export interface RacedAcquire {
  execution: JobExecution;
  read: CommandEvent;
}

/**
 * Finds the acquire that overwrote this entry in a check-then-set race. Values are ignored, because both acquires may
 * write the same one.
 */
export function findRacedAcquire(
  round: LockRound,
  entry: KeyLifetime,
  change: AppliedKeyChange,
): RacedAcquire | undefined {
  const { event, atNs, worker, isChecked } = change;
  if (isChecked || !isDirectClientCommand(event) || keyChangeOf(event.detail).kind !== "write") return undefined;
  const name = lockNameOf(entry);
  const isOnKey = ({ node, physicalKey }: Pick<KeyLifetime, "node" | "physicalKey">) =>
    node === entry.node && physicalKey === entry.physicalKey;
  const wasFree = (readNs: number) =>
    readNs <= entry.startNs &&
    !round.entriesNamed(name).some((other) => isOnKey(other) && other.startNs < readNs && other.endNs > readNs);
  for (const { execution, startNs } of acquiresDuring(round.index)({ startNs: atNs - round.errorNs, endNs: atNs })) {
    if (execution.worker !== worker || execution.key !== name || execution === round.holderOf(entry)?.execution)
      continue;
    const read = round
      .commandsOn(name, { startNs, endNs: atNs })
      .findLast(
        (one) =>
          isDirectClientCommand(one) &&
          one.detail.worker === worker &&
          isOnKey(one.detail) &&
          keyChangeOf(one.detail).kind === "read",
      );
    if (read && wasFree(round.timeOf(read))) return { execution, read };
  }
  return undefined;
}

export function diagnoseRace({ read }: RacedAcquire, { event: { detail } }: AppliedKeyChange): Diagnosis {
  const lacks = detail.command === "SET" ? "The SET lacks NX" : `${detail.command} writes without a condition`;
  return provenCause(
    `${lacks}. The lock found the key free with ${read.detail.command}, and another job took it before the ${detail.command}.`,
    "Take the key in one step, with SET key token NX PX ttl. Grant the lock only if Redis answers OK.",
  );
}
