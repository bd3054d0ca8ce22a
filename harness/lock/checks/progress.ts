import type { HistoryEvent } from "../../contracts/history.ts";
import { formatCountWithNoun, formatNanoseconds, withArticle } from "../../core/words.ts";
import {
  type FaultWindow,
  faultAffectsWorker,
  faultCompletedAtNs,
  faultWindows,
  listDataLossOrClockFaults,
  overlapsInterval,
  type TimeSpan,
  workerOutageNs,
} from "../../history/fault-windows.ts";
import {
  type FailedAcquire,
  isRefusedAsHeld,
  isUnsuccessfulAcquire,
  type JobExecution,
  type RecordedCall,
} from "../../history/round-index.ts";
import {
  type CommandEvent,
  isCommandEvent,
  isDirectClientCommand,
  listNonKeyArguments,
} from "../../history/trace-events.ts";
import { sum } from "../../statistics/sums.ts";
import {
  type AnnotatedEvent,
  type Anomaly,
  callsOf,
  explainNoJobArrived,
  formatCommand,
  type LockPropertyChecker,
  provenCause,
  workerName,
} from "./checker.ts";
import { CLIENT_DEFECT, CLIENT_DEFECT_TAG, findConfusedClients } from "./client-defect.ts";
import { effectsByJob } from "./effects.ts";
import { listFailovers } from "./failover.ts";
import { countLockHandovers, describeStarvedKeys, requiresLockHandover } from "./hand-overs.ts";
import { detectHang, lockCallTimeLimitNs } from "./hang.ts";
import type { LockHold } from "./holds.ts";
import { findStuckWorkers } from "./idle-workers.ts";
import { type LockRound, lockNameOf } from "./round.ts";
import { DEADLOCK_CAUSE, findDeadlocks } from "./several-keys.ts";
import { isBlockedByOwnKey, type LockedPeriod, lockedPeriodsOf } from "./taken-times.ts";
import { acquiresDuring } from "./trace.ts";

const LEFTOVERS = [
  "orphan lock: no TTL",
  "orphan lock: renewed after a failed release",
  "orphan lock: kept alive",
  "liveness: left by a release",
  "liveness: left by a refusal",
];

export const progressChecker: LockPropertyChecker = {
  property: "progress",
  classes: {
    "liveness: no grant": {
      title: "Nobody got the lock, although it was free",
      why: "The previous lease had ended and workers kept retrying, but none of them acquired the lock in time.",
      followsFrom: [
        ...LEFTOVERS,
        "hygiene: forgotten script",
        "hygiene: one key for two names",
        "hang: acquire",
        "ownership: extended",
      ],
      timed: true,
    },
    "liveness: deadlock": {
      title: "Two workers each took one key of a lock, and waited until the other's key expired",
      why: DEADLOCK_CAUSE,
    },
    "hygiene: one key for two names": {
      title: "Two different lock names map to the same Redis key",
      why: "Two locks with the same key block each other, so a job that needs both deadlocks.",
      fix: "Use the whole name in the Redis key, or a long hash of it.",
    },
    "hygiene: forgotten script": {
      title: "A lock call failed because Redis had lost its Lua script",
      why: "Redis loses its script cache on a restart, a failover or SCRIPT FLUSH, and then answers EVALSHA with NOSCRIPT.",
      fix: "After a NOSCRIPT error, send the whole script with EVAL, and use that reply. Clients such as ioredis automatically resend scripts that are defined with defineCommand.",
      despiteLostWrites: true,
    },
    "hang: acquire": {
      title: "An acquire call did not return in time",
      why: "The key was free, or too few servers answered, and acquire kept waiting instead of returning.",
      followsFrom: LEFTOVERS,
      hang: true,
      timed: true,
    },
    "hang: extend": {
      title: "A call that extends the lock did not return in time",
      why: "The worker cannot know whether it still holds the lock.",
      hang: true,
      timed: true,
    },
    "hang: release": {
      title: "A release call did not return in time",
      why: "The worker is blocked in the call, and cannot take its next job.",
      hang: true,
      timed: true,
    },
    [CLIENT_DEFECT_TAG]: CLIENT_DEFECT,
    "liveness: wedged worker": {
      title: "A worker took no more jobs, although jobs were waiting",
      why: "The worker had capacity for more jobs, and no injected fault explains the delay.",
      hang: true,
      timed: true,
    },
    "linearizability: refused while free": {
      title: "The lock was refused although nobody held it",
      why: "All leases had expired, and no other worker was requesting the lock.",
      followsFrom: LEFTOVERS,
      suspicion: true,
      timed: true,
    },
    "linearizability: released without holding": {
      title: "A release succeeded although the worker no longer had the key",
      why: "The worker's key was already gone before the call.",
      fix: "If the release did not delete the worker's key, report that the worker is not the owner.",
      followsFrom: ["ownership: deleted", "exclusion: same holder", "exclusion: released early"],
      suspicion: true,
    },
    "linearizability: owner told it is not": {
      title: "A worker was told that it does not hold the lock, although it did",
      why: "The worker still owned the key when it released or renewed the lock.",
      suspicion: true,
    },
    "linearizability: failed release freed the key": {
      title: "A release reported failure, although it had freed the lock",
      why: 'The release outcome "failed" means that the worker still has the key.',
      fix: 'Return "released" if Redis deleted the key. If an error or a lost reply hides whether the key was deleted, return "unknown".',
      suspicion: true,
    },
    "linearizability: broken assumption": {
      title: "A worker lost its lock, because Redis lost the key or its clock moved",
      why: "The key disappeared before its lease ended. The job ran without a lock until the worker noticed the loss.",
      fix: "Make the protected resource check a fencing token, and keep the token counter in a store that survives Redis data loss.",
      followsFrom: ["exclusion: broken assumption"],
      suspicion: true,
    },
  },
  claim: (rounds) => (rounds.some(requiresLockHandover) ? "lock: progress" : "lock: progress without rivals"),
  tested(round) {
    const { index, holds } = round;
    // A worker journals every cycle that fails or is slow. So the cycles that it only tallied are evidence too.
    const onlyTallied = Math.max(0, sum(index.tallies, ({ detail }) => Number(detail?.grants)) - holds.length);
    return {
      calls: sum([...index.executions.values()], (execution) => callsOf(execution).length) + 2 * onlyTallied,
      grants: holds.length + onlyTallied,
      "grants after a refusal": countLockHandovers(round),
    };
  },
  whyNotTested: explainNoJobArrived,
  doubts: describeStarvedKeys,
  cases: (round) => [
    ...refusals(round),
    ...sharedKeys(round),
    ...findConfusedClients(round),
    ...findDeadlocks(round),
    ...[...round.index.executions.values()].flatMap((execution) =>
      callsOf(execution).flatMap(
        (call) => detectHang(round, execution, call) ?? forgottenScript(round, execution, call) ?? [],
      ),
    ),
    ...findStuckWorkers(round),
    ...round.holds.flatMap((hold) => wrongAnswer(round, hold) ?? []),
  ],
};

const spanOf = ({ invoke, end }: FailedAcquire): TimeSpan => ({ startNs: invoke.atNs, endNs: end.atNs + 1 });

/** The calls of acquire that did not get the lock, for jobs that were not done yet. */
function unsuccessful({ index }: LockRound): FailedAcquire[] {
  const effects = effectsByJob(index);
  return [...index.executions.values()]
    .flatMap((execution) =>
      execution.acquires.flatMap((acquire): FailedAcquire[] => {
        const { invoke, end } = acquire;
        if (!invoke || !end || !isUnsuccessfulAcquire(acquire)) return [];
        return effects.get(execution.job ?? "")?.some(({ endNs }) => endNs <= end.atNs)
          ? []
          : [{ execution, invoke, end }];
      }),
    )
    .sort((a, b) => a.invoke.atNs - b.invoke.atNs);
}

/**
 * Finds refusals of a free lock. A single refusal is a warning. Refusals for longer than the allowed wait are a
 * liveness violation.
 */
function refusals(round: LockRound): Anomaly[] {
  const { index, capabilities } = round;
  const isQuorum = capabilities.nodes > 1;
  // Allow a quorum lock one extra TTL: after a split vote, in which no worker wins a majority, the keys may stay until
  // they expire.
  const allowedNs = round.allowedWaitNs + (isQuorum ? round.ttlMs * 1e6 : 0);
  return [...Map.groupBy(unsuccessful(round), ({ execution }) => execution.key ?? "")].flatMap(([name, attempts]) => {
    const freeSince = findFreeSince(attempts, lockedPeriodsOf(round)(name), isQuorum);
    const freeSinceNs = (attempt: FailedAcquire) => freeSince.get(attempt) ?? 0;
    const needless = attempts.filter(
      (attempt) => freeSinceNs(attempt) < attempt.invoke.atNs && !isExcused(round, attempt),
    );
    const stretches = [...Map.groupBy(needless, (attempt) => String(freeSinceNs(attempt))).values()];
    return stretches.flatMap((stretch): Anomaly[] => {
      const [first, last] = [stretch[0]!, stretch.at(-1)!];
      const span = { startNs: first.invoke.atNs, endNs: last.end.atNs };
      if (span.endNs - span.startNs - workerOutageNs(index, span, last.execution.worker) > allowedNs)
        return [noGrant(round, stretch, span)];
      const isAlone = (attempt: FailedAcquire) =>
        acquiresDuring(index)(spanOf(attempt)).every(
          (call) => call.execution === attempt.execution || call.name !== name,
        );
      const alone =
        isQuorum || !capabilities.decides
          ? undefined
          : stretch.find((attempt) => isRefusedAsHeld(attempt) && isAlone(attempt) && !isInLastMs(round, attempt));
      return alone ? [refusedWhileFree(alone)] : [];
    });
  });
}

/**
 * True if the acquire came within 1 ms of a key's expiry. A refusal is then correct, because Redis counts TTLs in whole
 * milliseconds.
 */
const isInLastMs = (round: LockRound, { execution, invoke }: FailedAcquire): boolean =>
  round
    .entriesNamed(execution.key ?? "")
    .some((entry) => entry.end?.how === "expired" && Math.abs(entry.endNs - invoke.atNs) < 1e6);

/**
 * Finds since when the lock had been free at each attempt: the latest end among the `taken` periods that began before
 * its reply. Both lists are sorted by start, so one pass handles a hot key's thousands of refusals.
 */
function findFreeSince(
  attempts: readonly FailedAcquire[],
  taken: readonly LockedPeriod[],
  isQuorum: boolean,
): Map<FailedAcquire, number> {
  const freeSince = new Map<FailedAcquire, number>();
  let begun = 0;
  let beforeCallNs = 0;
  for (const attempt of attempts) {
    for (; begun < taken.length && taken[begun]!.startNs < attempt.invoke.atNs; begun += 1)
      beforeCallNs = Math.max(beforeCallNs, taken[begun]!.endNs);
    let latestNs = beforeCallNs;
    for (let at = begun; at < taken.length && taken[at]!.startNs < attempt.end.atNs; at += 1)
      if (!(isQuorum && isBlockedByOwnKey(taken[at]!, attempt))) latestNs = Math.max(latestNs, taken[at]!.endNs);
    freeSince.set(attempt, latestNs);
  }
  return freeSince;
}

/**
 * True if failing to acquire a free lock is not a defect: a fault hit the call, the client was reconnecting, or a
 * wrapper such as `withLock` sent no command for the key, perhaps because it takes another lock first.
 */
function isExcused(round: LockRound, attempt: FailedAcquire): boolean {
  const { index, capabilities, errorNs } = round;
  const { execution } = attempt;
  const span = spanOf(attempt);
  const isHit =
    capabilities.nodes > 1
      ? workerOutageNs(index, span, execution.worker) > 0
      : round.faultsDuring(span, execution.worker).some(({ effects }) => !effects.clock);
  if (isHit || wasReconnecting(round, attempt)) return true;
  if (capabilities.tellsLoss || !round.isFollowed || attempt.end.outcome !== "refused") return false;
  // A refusal is not excused after the process's own release has thrown, because the process may still think that it is
  // the holder.
  const previous = round.holdsNamed(execution.key ?? "").findLast(({ startNs }) => startNs < span.startNs)?.execution;
  const isSameProcess = previous?.worker === execution.worker && previous.incarnation === execution.incarnation;
  if (isSameProcess && previous.releases[0]?.end?.error !== undefined) return false;
  return round.commandsOn(execution.key ?? "", { ...span, endNs: span.endNs + errorNs }).length === 0;
}

/**
 * True if an acquire threw without reaching Redis after an outage, and the lock then recovered without a restart. A
 * client with no offline queue does that during its reconnect backoff. It gets the same time limit as a client that
 * queues the command.
 */
function wasReconnecting(round: LockRound, attempt: FailedAcquire): boolean {
  const { execution, invoke, end } = attempt;
  if (end.error === undefined) return false;
  const sent = round.commandsOn(execution.key ?? "", spanOf(attempt));
  if (sent.some(({ detail }) => detail.worker === execution.worker)) return false;
  const hasRecoveredFrom = (outage: FaultWindow): boolean =>
    round.holds.some(
      ({ startNs, execution: { worker, incarnation } }) =>
        startNs > end.atNs &&
        startNs <= outage.endNs + lockCallTimeLimitNs(round) &&
        incarnation <= execution.incarnation &&
        faultAffectsWorker(outage, worker),
    );
  return round
    .faultsDuring({ startNs: 0, endNs: invoke.atNs }, execution.worker)
    .some((fault) => (fault.effects.link !== undefined || fault.effects.server === "gone") && hasRecoveredFrom(fault));
}

const refusedWhileFree = ({ execution, invoke, end }: FailedAcquire): Anomaly => ({
  tag: "linearizability: refused while free",
  atNs: end.atNs,
  executions: [execution],
  message: () => `${workerName(execution)} was refused ${execution.key}, although all leases had expired.`,
  notes: () => [
    [invoke, `${workerName(execution)} asks for the free lock`],
    [end, "and is refused"],
  ],
});

function noGrant(round: LockRound, attempts: readonly FailedAcquire[], { startNs, endNs }: TimeSpan): Anomaly {
  const [first, last] = [attempts[0]!, attempts.at(-1)!];
  const { key: name = "" } = first.execution;
  const before = round.holdsNamed(name).findLast((hold) => hold.startNs < startNs);
  const said = last.end.error === undefined ? "" : ` The last error was "${last.end.error}".`;
  const silent =
    round.capabilities.nodes > 1
      ? [...new Set(round.faultsDuring({ startNs, endNs }).flatMap(({ nodes }) => nodes))]
      : [];
  const majority =
    silent.length > 0 && silent.length <= round.capabilities.nodes - round.quorum
      ? ` Faults hit only node ${silent.join(" and ")}, so a majority of the nodes was unaffected.`
      : "";
  return {
    tag: "liveness: no grant",
    atNs: endNs,
    executions: [...attempts.map(({ execution }) => execution), ...(before ? [before.execution] : [])],
    weight: endNs - startNs,
    diagnosis: () =>
      round.faultsDuring({ startNs: 0, endNs }).some(({ effects }) => effects.takesKeys === "failover") &&
      attempts.every(({ end }) => end.error?.includes("READONLY"))
        ? provenCause(
            "After a failover the lock kept its connection to the old primary, which refuses all writes.",
            "Reconnect after a READONLY error. In ioredis, the option reconnectOnError does this.",
          )
        : undefined,
    message: () =>
      `No worker acquired ${name} for ${formatNanoseconds(endNs - startNs)}, although ${before ? "its previous holder no longer held it" : "it had never been held"} and it was requested ${formatCountWithNoun(attempts.length, "time")}.${majority}${said}`,
    notes: () => [
      [before?.execution.releases.at(-1)?.end ?? before?.endEvent, "the previous holder's lock ends"],
      [first.invoke, `${workerName(first.execution)} asks for the free lock`],
      [first.end, `the answer: ${first.end.outcome}`],
      [last.invoke, "still nobody holds it"],
      [last.end, `the answer: ${last.end.outcome}`],
    ],
  };
}

/**
 * Finds two lock names that map to one Redis key, either from `redisKeys()` or because one name's holder blocked the
 * other name.
 */
function sharedKeys(round: LockRound): Anomaly[] {
  const found = { tag: "hygiene: one key for two names", atNs: 0 };
  const quoted = (name: string) =>
    name.length > 60 ? `"${name.slice(0, 20)}…${name.slice(-10)}" (${name.length} characters)` : `"${name}"`;
  for (const { ready } of round.index.incarnations.values()) {
    const same = ready?.detail?.sameKey as { names: [string, string]; key: string } | undefined;
    if (!same || (round.plan.trace && (round.holds.length === 0 || round.trace.length === 0))) continue;
    // Two lock names may safely share a Redis key if it is a hash or sorted set with one member per name.
    const hasName = ({ detail }: CommandEvent) =>
      detail.physicalKey === same.key && listNonKeyArguments(detail).some((word) => round.holdsNamed(word).length > 0);
    if (round.trace.filter(isCommandEvent).some(hasName)) break;
    const message = () =>
      `The lock's redisKeys() returns the same Redis key for the names ${same.names.map(quoted).join(" and ")}: ${quoted(same.key)}.`;
    return [{ ...found, executions: [], message, notes: () => [[ready, "Holdfast calls the lock's redisKeys()"]] }];
  }
  const held = round.holds.flatMap((hold) => round.keysOf(hold).filter(({ type }) => type === "string"));
  const shared = [...Map.groupBy(held, ({ physicalKey }) => physicalKey).values()].filter(
    (entries) => new Set(entries.map(lockNameOf)).size > 1,
  );
  return (shared.length === 0 ? [] : unsuccessful(round)).flatMap((attempt): Anomaly[] => {
    const { execution, invoke, end } = attempt;
    const blocking = shared
      .flat()
      .find((entry) => lockNameOf(entry) !== execution.key && entry.startNs < invoke.atNs && entry.endNs > end.atNs);
    const tried =
      blocking &&
      round
        .commandsOn(execution.key ?? "", spanOf(attempt))
        .find(({ detail }) => detail.physicalKey === blocking.physicalKey);
    if (!tried || round.faultsDuring({ startNs: 0, endNs: end.atNs }).length > 0) return [];
    const message = () =>
      `${workerName(execution)} was refused ${quoted(execution.key!)} while ${quoted(lockNameOf(blocking))} was held. Both lock names map to the Redis key ${quoted(blocking.physicalKey)}.`;
    const notes = (): AnnotatedEvent[] => [
      [blocking.written.event, "the key of the other lock"],
      [invoke, "a worker asks for this lock"],
      [tried, "the same key"],
      [end, "and is refused"],
    ];
    return [{ ...found, executions: [execution], message, notes }];
  });
}

/** A call that failed because it relied on a script that the server did not have any more. */
function forgottenScript(
  round: LockRound,
  execution: JobExecution,
  { invoke, end }: RecordedCall,
): Anomaly | undefined {
  if (!end?.error?.includes("NOSCRIPT")) return undefined;
  // Do not report NOSCRIPT if Redis lost its script cache during or just before the call, because the lock may have
  // reloaded the script a moment earlier.
  const isForgottenMeanwhile = faultWindows(round.index).some(
    ({ effects, startNs, endNs, injected }) =>
      (effects.forgetsScripts || effects.server === "gone") &&
      startNs <= end.atNs &&
      Math.max(endNs, injected ? faultCompletedAtNs(injected) : 0) >= (invoke ?? end).atNs - 50e6,
  );
  if (isForgottenMeanwhile) return undefined;
  return {
    tag: "hygiene: forgotten script",
    atNs: end.atNs,
    executions: [execution],
    message: () => `The ${end.op} call by ${workerName(execution)} on ${execution.key} failed with "${end.error}".`,
    notes: () => [
      [invoke, "the lock is called"],
      [end, "Redis does not know its script"],
    ],
  };
}

/**
 * Detects a release whose result contradicts what happened to its Redis key, such as success after the key had expired.
 * The server's command order is the ground truth.
 */
function wrongAnswer(round: LockRound, hold: LockHold): Anomaly | undefined {
  const { execution, acquire } = hold;
  const { invoke, end } = execution.releases[0] ?? {};
  if (!invoke || !end || !round.capabilities.tellsLoss) return undefined;
  const key = round.decidingKeyOf(hold);
  const found = (kind: string, what: string, shown: HistoryEvent | undefined, note: string): Anomaly => ({
    tag: `linearizability: ${kind}`,
    atNs: end.atNs,
    executions: [execution],
    message: () => `The release of ${hold.key} by ${workerName(execution)} returned "${end.outcome}". ${what}.`,
    notes: () => [
      [acquire.end, `${workerName(execution)} is granted ${hold.key}`],
      [shown, note],
      [invoke, "it releases the lock"],
      [end, `the answer: ${end.outcome}`],
    ],
  });
  const [fault] = listDataLossOrClockFaults(round.index, acquire.invoke?.atNs ?? hold.startNs, end.atNs);
  if (fault) {
    const isLost = end.outcome === "not-owner" && round.promiseOf(hold, end.atNs).endNs > end.atNs;
    // A lock that a planned failover lost is a violation of mutual exclusion, which says the same.
    const isReported = !round.plan.excusesLimits && listFailovers(round).some(({ lost }) => lost.includes(hold));
    return isLost && !isReported
      ? found("broken assumption", `Holdfast had injected ${withArticle(fault.name)} earlier`, fault.event, fault.name)
      : undefined;
  }
  if (!key?.end || key.end.how === "unknown" || round.capabilities.nodes > 1 || key.type !== "string") return undefined;
  const { how, by, event } = key.end;
  const isDeletedByIt =
    by?.worker === execution.worker &&
    overlapsInterval(key, invoke.atNs, end.atNs) &&
    key.endNs <= end.atNs + round.errorNs;
  const hasAnother = round
    .entriesNamed(hold.key)
    .some(
      (entry) =>
        entry !== key && entry.written.worker === execution.worker && overlapsInterval(entry, invoke.atNs, end.atNs),
    );
  if (end.phase === "ok" && key.endNs < invoke.atNs - round.errorNs && !hasAnother)
    return found("released without holding", `Its key had been ${how} before`, event, `its key is ${how}`);
  if (
    end.outcome === "not-owner" &&
    Math.min(key.endNs, round.promiseOf(hold, end.atNs).endNs) > end.atNs + round.errorNs
  )
    return found("owner told it is not", "Its key was still in Redis", key.written.event, "its key is written");
  if (end.phase !== "fail" || !isDeletedByIt) return undefined;
  // A release that is resent after a lost reply may answer "not-owner", because its first attempt already deleted the
  // key.
  const requests = round
    .commandsOn(hold.key, { startNs: invoke.atNs, endNs: end.atNs + round.errorNs })
    .filter((one) => isDirectClientCommand(one) && one.detail.worker === execution.worker);
  if (end.outcome === "not-owner" && new Set(requests.map(({ detail }) => detail.client)).size > 1) return undefined;
  const kind = end.outcome === "not-owner" ? "owner told it is not" : "failed release freed the key";
  return found(kind, `${formatCommand(by.event)} had deleted its key during this call`, event, "this deletes the key");
}
