import { formatNanoseconds } from "../../core/words.ts";
import { type FaultWindow, type TimeSpan, totalOverlapNs, workerPauses } from "../../history/fault-windows.ts";
import type { KeyLifetime } from "../../history/keys.ts";
import type { JobExecution, RecordedCall } from "../../history/round-index.ts";
import { type CommandEvent, isDirectClientCommand } from "../../history/trace-events.ts";
import { isReadOnly } from "../../redis/commands.ts";
import { type Anomaly, provenCause, workerName } from "./checker.ts";
import type { LockRound } from "./round.ts";
import { isBlockedByOwnKey, lockedPeriodsOf, processEndNs, processOrRoundEndNs } from "./taken-times.ts";
import { findJobRetryEndNs } from "./unheld-keys.ts";

/** If a lock declares no `budgetMs`, each call may take one TTL plus this grace period. */
const GRACE_MS = 5000;

export const lockCallTimeLimitNs = (round: LockRound): number =>
  (round.capabilities.budgetMs ?? round.ttlMs + GRACE_MS + (round.plan.ownTimerMs ?? 0)) * 1e6;

/**
 * Detects a lock call that exceeded its time limit. Time does not count while another worker may hold the key, or a
 * fault pauses the process.
 */
export function detectHang(
  round: LockRound,
  execution: JobExecution,
  { invoke, end }: RecordedCall,
): Anomaly | undefined {
  const budgetNs = lockCallTimeLimitNs(round);
  const pending = { startNs: invoke?.atNs ?? 0, endNs: end?.atNs ?? processOrRoundEndNs(round, execution) };
  if (!invoke || pending.endNs - pending.startNs <= budgetNs) return undefined;
  if (invoke.op === "release" && findJobRetryEndNs(round, execution) !== undefined) return undefined;
  const taken =
    invoke.op === "acquire"
      ? lockedPeriodsOf(round)(execution.key ?? "")
          .filter((time) => time.execution !== execution && !isBlockedByOwnKey(time, { execution, invoke }))
          .map((time) =>
            time.isGuess ? { ...time, startNs: Math.max(time.startNs, time.endNs - 2 * round.ttlMs * 1e6) } : time,
          )
      : [];
  const countedNs =
    pending.endNs -
    pending.startNs -
    totalOverlapNs(pending, [...taken, ...workerPauses(round.index, execution.worker)]);
  if (countedNs <= budgetNs) return undefined;
  const faults = round.faultsDuring(pending, execution.worker);
  // Blame a slow lock call on a fault only if the call would otherwise have met its time limit. Injected error replies
  // add no delay, so they do not count.
  const delaying = faults.filter((one) => holdsCommands(one) && one.params.error === undefined);
  const fault = countedNs - totalOverlapNs(pending, delaying) <= budgetNs ? delaying[0] : undefined;
  const shortFaults = countShortFaults(round, execution, pending, budgetNs);
  const isCutShort = faults.some(endsWorker) && processEndNs(round, execution) !== undefined;
  const isHarmless = (end !== undefined || isCutShort) && countedNs <= shortFaults * budgetNs;
  const excuse = isHarmless
    ? ` Holdfast injected ${shortFaults} Redis or network faults during the call or shortly before it, and extends the time limit for each.`
    : "";
  const missedEnd = invoke.op === "acquire" ? findMissedKeyEnd(round, execution, pending) : undefined;
  const attempts = invoke.op === "acquire" ? 0 : listRequests(round, execution, pending).filter(mayWrite).length;
  const breaking = end ? undefined : findFaultBeforeSilence(round, execution, pending);
  const diagnosis = () => {
    if (attempts >= MANY_REQUESTS)
      return provenCause(
        `The lock keeps retrying: it sent ${attempts} commands for this key during the call.`,
        "Do not retry a renewal or a release once Redis has answered that the key is lost. With redlock, pass a high retryCount only to acquire.",
      );
    if (faults.some(({ effects }) => effects.silencesConnections))
      return provenCause(
        "The primary's host vanished without closing its connections, and the call kept waiting.",
        `${round.plan.topology === "cluster" ? "With ioredis, set slotsRefreshInterval on the Cluster" : "With ioredis, set failoverDetector: true"}, so that the client finds the new primary. With other clients, set a socket timeout. A command timeout alone keeps the dead connection.`,
      );
    if (fault)
      return provenCause(
        `The call kept waiting while the fault ${fault.name} kept Redis from answering.`,
        TIMEOUT_ADVICE,
      );
    if (breaking)
      return provenCause(
        `The call was waiting during the fault ${breaking.name}. The Redis client never sent a command for it again, and the call did not fail either.`,
        TIMEOUT_ADVICE,
      );
    if (!missedEnd) return undefined;
    const ended = missedEnd.how === "expired" ? "expired without a release" : "was deleted during the call";
    return provenCause(
      `The previous holder's key ${ended}, and the waiter did not try again.`,
      "Retry after the key's TTL, even if no release notification arrives.",
    );
  };
  const ending = end ? "returned only after" : "had not returned after";
  return {
    tag: `hang: ${invoke.op}`,
    atNs: pending.endNs,
    executions: [execution],
    weight: countedNs,
    isHarmless,
    lacksTimeout: fault || breaking ? attempts < MANY_REQUESTS : !end && isSilentSinceFault(round, execution, pending),
    diagnosis,
    message: () =>
      `The ${invoke.op} call by ${workerName(execution)} on ${execution.key} ${ending} ${formatNanoseconds(countedNs)}; its time limit is ${formatNanoseconds(budgetNs)}.${excuse}`,
    notes: () => [
      [(fault ?? breaking)?.injected, "a fault begins"],
      [invoke, `the call of ${invoke.op}`],
      [missedEnd?.how === "deleted" ? missedEnd.event : undefined, "the lock is free from here"],
      end
        ? [end, "the call returns only now"]
        : [
            round.index.armRound.events.findLast(({ op }) => op !== "trace" && op !== "reference"),
            "the last event of the round; the call has not returned",
          ],
    ],
  };
}

/**
 * Finds the expiry or deletion of the previous holder's key during an acquire, if the waiter then stayed silent for its
 * time limit.
 */
function findMissedKeyEnd(round: LockRound, execution: JobExecution, pending: TimeSpan): KeyLifetime["end"] {
  const holds = round
    .holdsNamed(execution.key ?? "")
    .filter((hold) => hold.startNs < pending.endNs && hold.execution !== execution);
  return holds
    .flatMap((hold) => round.decidingKeyOf(hold) ?? [])
    .findLast(({ end, endNs }) => {
      if ((end?.how !== "expired" && end?.how !== "deleted") || endNs < pending.startNs) return false;
      const free = { startNs: endNs, endNs: endNs + lockCallTimeLimitNs(round) };
      // The waiter's silence proves nothing if the call or the round ended soon after the key did.
      return pending.endNs - endNs >= round.ttlMs * 1e6 && listRequests(round, execution, free).length === 0;
    })?.end;
}

const TIMEOUT_ADVICE = "Give each Redis command and the whole call a timeout, and return an error when it expires.";

/** A command that is sent this long before a fault may still be unanswered when the fault begins. */
const IN_FLIGHT_NS = 20e6;

/**
 * Finds a Redis or network fault at the time of a call's last command, or at the call's start if no command arrived.
 */
function findFaultBeforeSilence(round: LockRound, execution: JobExecution, pending: TimeSpan): FaultWindow | undefined {
  const last = listRequests(round, execution, pending).at(-1);
  const sentNs = last ? round.timeOf(last) : pending.startNs;
  return round
    .faultsDuring({ startNs: sentNs - IN_FLIGHT_NS, endNs: sentNs + IN_FLIGHT_NS }, execution.worker)
    .find((fault) => holdsCommands(fault) && fault.params.error === undefined);
}

/** True if a call sent nothing, soon after a connection had broken. A client can stay stuck when the fault is over. */
const isSilentSinceFault = (round: LockRound, execution: JobExecution, pending: TimeSpan): boolean =>
  !round.commandsOn(execution.key ?? "", pending).some(({ detail }) => detail.worker === execution.worker) &&
  round
    .faultsDuring({ startNs: pending.startNs - lockCallTimeLimitNs(round), endNs: pending.startNs }, execution.worker)
    .some(({ effects }) => effects.server === "gone" || effects.link === "interrupted");

/**
 * A renewal or release that sends this many commands is diagnosed as a retry loop. It normally needs fewer, even if it
 * must load a script.
 */
const MANY_REQUESTS = 6;

const mayWrite = ({ detail }: CommandEvent): boolean => !isReadOnly(detail.command);

/** The commands that a worker sent for a job's key, while none of its other jobs was calling the lock. */
const listRequests = (round: LockRound, execution: JobExecution, during: TimeSpan): CommandEvent[] =>
  round
    .commandsOn(execution.key ?? "", during)
    .filter((event) => isDirectClientCommand(event) && event.detail.worker === execution.worker)
    .filter((event) => !round.hasOtherCall(execution, round.timeOf(event)));

const holdsCommands = ({ effects }: FaultWindow): boolean => (effects.server ?? effects.link) !== undefined;

/**
 * Counts the short faults that a search or a trial injected near one call. Their delays add up, and their number
 * depends on the seed, so each extends the call's time limit. Returns 0 if the user chose the faults, if the lock
 * declares a limit, or if one fault alone outlasts the limit.
 */
function countShortFaults(round: LockRound, execution: JobExecution, pending: TimeSpan, budgetNs: number): number {
  if (!round.plan.excusesLimits || round.capabilities.budgetMs !== undefined) return 0;
  // Include faults from shortly before the lock call, because the Redis client may still be waiting to reconnect.
  const faults = round
    .faultsDuring({ ...pending, startNs: pending.startNs - budgetNs }, execution.worker)
    .filter(holdsCommands);
  return faults.some((fault) => totalOverlapNs(pending, [fault]) > budgetNs)
    ? 0
    : new Set(faults.map(({ id }) => id)).size;
}

const endsWorker = ({ effects }: FaultWindow): boolean =>
  effects.worker === "killed" || effects.worker === "told to end";
