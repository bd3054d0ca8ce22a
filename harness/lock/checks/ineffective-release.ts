// Explains why a release returned without deleting its key.

import type { Diagnosis } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { KeyLifetime } from "../../history/keys.ts";
import { type CommandEvent, isDirectClientCommand } from "../../history/trace-events.ts";
import { formatCommand, observation, provenCause } from "./checker.ts";
import type { LockHold } from "./holds.ts";
import type { LockRound } from "./round.ts";

/**
 * The event with which a holder's job failed. That includes a skipped stale delivery, whose lock is also released with
 * an error.
 */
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
 * Finds the same process's previous hold of this lock, if its release freed the key but returned only after this
 * acquire had begun.
 */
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

/** Whether a release's last command was refused with NOSCRIPT. Only a run that explains its findings has replies. */
export function endsWithNoScript(round: LockRound, hold: LockHold): boolean {
  const { detail } = (listReleaseCommands(round, hold).at(-1) as HistoryEvent | undefined) ?? {};
  return String(detail?.reply).startsWith("NOSCRIPT");
}

export const IGNORED_NOSCRIPT = provenCause(
  "Redis had lost its scripts, as it does in a restart or a failover, and answered NOSCRIPT. The release did not send its script again.",
  "When EVALSHA fails with NOSCRIPT, send the whole script with EVAL, and use that reply. No error handler may swallow NOSCRIPT before that.",
);

export function diagnoseIneffectiveRelease(round: LockRound, hold: LockHold, entry: KeyLifetime): Diagnosis {
  if (endsWithNoScript(round, hold)) return IGNORED_NOSCRIPT;
  const sent = listReleaseCommands(round, hold);
  const last = sent.at(-1);
  const previous = findUnfinishedRelease(round, hold);
  if (previous)
    return provenCause(
      `Job ${hold.execution.job} requested the lock while job ${previous.execution.job} of the same process was still releasing it. Its own release then ${last ? "did not delete" : "sent no command for"} the key.`,
      "Keep all state of an acquisition, such as its token or a flag, in a local variable, not in an object that jobs share.",
    );
  if (!last) {
    const seen = "During the release call, no command for the key reached Redis.";
    if (!findJobError(hold)) return observation(seen);
    // If a successful job's release sends nothing either, the error is not the reason.
    const isAlwaysSilent = round.holds.some(
      (other) => other.endedBy === "release" && !findJobError(other) && listReleaseCommands(round, other).length === 0,
    );
    const fix = "Release the lock even if the job throws, in a `finally` block.";
    return observation(`The job had thrown an error. ${seen}`, isAlwaysSilent ? undefined : fix);
  }
  const hasToken = sent.some(({ detail }) => detail.command === "GET" || detail.args.includes(entry.value));
  return observation(
    `${formatCommand(last)} did not delete the key that ${formatCommand(entry.written.event)} had written.`,
    hasToken ? undefined : "Release the lock with the key and token that acquire used.",
  );
}
