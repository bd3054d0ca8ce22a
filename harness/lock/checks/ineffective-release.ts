// Explains why a release returned without deleting its key.

import type { Diagnosis } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { KeyLifetime } from "../../history/keys.ts";
import { type CommandEvent, isDirectClientCommand } from "../../history/trace-events.ts";
import { formatCommand, observation } from "./checker.ts";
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

export function diagnoseIneffectiveRelease(round: LockRound, hold: LockHold, entry: KeyLifetime): Diagnosis {
  const sent = listReleaseCommands(round, hold);
  const last = sent.at(-1);
  if (!last)
    return observation(
      `${findJobError(hold) ? "The job had thrown an error. " : ""}During the release call, no command for the key reached Redis.`,
    );
  const hasToken = sent.some(({ detail }) => detail.command === "GET" || detail.args.includes(entry.value));
  return observation(
    `${formatCommand(last)} did not delete the key that ${formatCommand(entry.written.event)} had written.`,
    hasToken ? undefined : "Release the lock with the key and token that acquire used.",
  );
}
