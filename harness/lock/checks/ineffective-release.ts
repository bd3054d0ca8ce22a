// Explains why a release returned without deleting its key.

import type { Diagnosis } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { KeyLifetime } from "../../history/keys.ts";
import { findLastLeaseChange } from "../../history/keys.ts";
import { type CommandEvent, isDirectClientCommand } from "../../history/trace-events.ts";
import { formatCommand, observation, provenCause } from "./checker.ts";
import type { LockHold } from "./holds.ts";
import type { LockRound } from "./round.ts";

/** The event with which a holder's job failed. That includes a skipped stale delivery, whose lock is also released with an error. */
export const findJobError = ({ execution }: LockHold): HistoryEvent | undefined =>
  execution.skips.find(({ error, outcome }) => error !== undefined || outcome === "stale");

/** The commands that a holder's worker sent for the lock's keys during the release call. */
export function listReleaseCommands(round: LockRound, { key, execution }: LockHold): CommandEvent[] {
  const { invoke, end } = execution.releases[0] ?? {};
  if (!invoke || !end) return [];
  return round
    .commandsOn(key, { startNs: invoke.atNs, endNs: end.atNs + round.errorNs })
    .filter((event) => isDirectClientCommand(event) && event.detail.worker === execution.worker);
}

/**
 * The commands with which a holder may have tried to release outside its release call, for example because the lock does not await
 * them. Those that look like the holder's acquire belong to the worker's next job.
 */
function listUnawaitedCommands(round: LockRound, hold: LockHold, entry: KeyLifetime): CommandEvent[] {
  const listSent = (startNs: number, endNs: number): CommandEvent[] =>
    round
      .commandsOn(hold.key, { startNs, endNs })
      .filter((event) => isDirectClientCommand(event) && event.detail.worker === hold.execution.worker);
  const shapeOf = ({ detail }: CommandEvent): string =>
    `${detail.command.replace("EVALSHA", "EVAL")} ${detail.args.length}`;
  const leasedNs = Math.max(hold.startNs + round.errorNs, findLastLeaseChange(entry).atNs);
  const known = new Set(listSent(hold.acquire.invoke?.atNs ?? hold.startNs, leasedNs).map(shapeOf));
  return listSent(leasedNs, entry.endNs).filter((event) => !known.has(shapeOf(event)));
}

/** Finds the same process's previous hold of this lock, if its release freed the key but returned only after this acquire had begun. */
function findUnfinishedRelease(round: LockRound, hold: LockHold): LockHold | undefined {
  const askedNs = hold.acquire.invoke?.atNs ?? hold.startNs;
  return round
    .holdsNamed(hold.key)
    .find(
      (other) =>
        other.execution.worker === hold.execution.worker &&
        other.endNs <= askedNs &&
        round.decidingKeyOf(other)?.end?.how === "deleted" &&
        other.execution.releases.some(({ end }) => end !== undefined && end.atNs > askedNs),
    );
}

export function diagnoseIneffectiveRelease(round: LockRound, hold: LockHold, entry: KeyLifetime): Diagnosis {
  const during = listReleaseCommands(round, hold);
  const sent = during.length > 0 ? during : listUnawaitedCommands(round, hold, entry);
  const last = sent.at(-1);
  const previous = findUnfinishedRelease(round, hold);
  if (previous)
    return provenCause(
      `Job ${hold.execution.job} requested the lock while job ${previous.execution.job} of the same process was still releasing it. Its own release then ${last ? "did not delete" : "sent no command for"} the key.`,
      "Keep all state of an acquisition, such as its token or a flag, in a local variable, not in an object that jobs share.",
    );
  if (last && sent.every(({ detail }) => detail.command === "GET" && detail.physicalKey === entry.physicalKey))
    return observation(
      `The release read the key with ${formatCommand(last)} while it still had this holder's value, and sent nothing to delete it.`,
    );
  if (last)
    return observation(
      `${formatCommand(last)} did not delete the key that ${formatCommand(entry.written.event)} had written.`,
      sent.some(({ detail }) => detail.args.includes(entry.value))
        ? undefined
        : "Release the lock with the key and token that acquire used.",
    );
  // The job's error is not the cause if the lock also skips the release after a successful job.
  const isSkippedAfterSuccess = round.holds.some(
    (other) =>
      !findJobError(other) &&
      other.execution.releases[0]?.end?.phase === "ok" &&
      listReleaseCommands(round, other).length === 0 &&
      round.decidingKeyOf(other)?.end?.how === "expired",
  );
  if (findJobError(hold) && !isSkippedAfterSuccess)
    return provenCause(
      "After the job had thrown an error, the lock sent no command for the key.",
      "Release the lock after a failed job too, on a path that the error cannot skip.",
    );
  return provenCause(
    "The release sent no command for the key.",
    "Make sure that a command to delete the key reaches Redis after each job. If the key is meant to stay until it expires, accept this finding.",
  );
}
