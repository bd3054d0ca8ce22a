import { formatMilliseconds, formatNanoseconds } from "../../core/words.ts";
import { faultWindows, overlapsInterval, workerPauseAt } from "../../history/fault-windows.ts";
import { expiryNsOf, findLastLeaseChange, type KeyLifetime } from "../../history/keys.ts";
import { eventLoopDelayMs } from "../../history/round-index.ts";
import { type CommandEvent, isDirectClientCommand } from "../../history/trace-events.ts";
import {
  type AnnotatedEvent,
  type Anomaly,
  countTracedAcquisitions,
  explainUntracedKeys,
  formatCommand,
  type LockPropertyChecker,
  observation,
  provenCause,
  workerName,
} from "./checker.ts";
import { LOSS_SIGNAL_GRACE_NS, longestCpuWaitMs, signalsLostLock } from "./exclusion.ts";
import { findFailedRenewal } from "./failed-renewal.ts";
import { lockCallTimeLimitNs } from "./hang.ts";
import type { LockHold } from "./holds.ts";
import { type LockRound, SAME_CALL_NS } from "./round.ts";
import { hasRelativeTtl } from "./valid-grant.ts";

export const renewalChecker: LockPropertyChecker = {
  property: "renewal",
  classes: {
    "renewal: ran out": {
      title: "A self-renewing lock expired while its job was running",
      why: "No renewal extended the key before the end of its lease.",
      followsFrom: ["renewal: shortened lease"],
      timed: true,
    },
    "renewal: stopped by an error": {
      title: "The lock stopped renewing its key after one error",
      why: "One renewal got an error reply, and the lock did not try again although Redis was available.",
      fix: "Keep renewing after an error, until the release. A retry must come before the key expires.",
      timed: true,
    },
    "renewal: no time to retry": {
      title: "The lock renews so rarely that one failed renewal lets a second worker acquire it",
      why: "The next renewal is not due before the end of the lease.",
      fix: "Renew after a third of the TTL, or retry a failed renewal sooner.",
      timed: true,
    },
    "renewal: given up": {
      title: "The lock stopped renewing its key, and aborted a job although nothing had gone wrong",
      why: "Redis was available throughout, but the lock sent no further renewal.",
      timed: true,
    },
    "renewal: not resumed": {
      title: "The lock did not resume renewing after a fault, and its key expired during the job",
      why: "The fault ended in time to save the key, but no further renewal reached Redis.",
      fix: "Keep renewing after an error, and retry before the key expires.",
      followsFrom: ["renewal: ran out"],
      suspicion: true,
    },
    "renewal: shortened lease": {
      title: "A renewal made the lease shorter",
      why: "After the renewal the key's TTL was shorter than before, or shorter than requested.",
      fix: "Reset the key to its full TTL at each renewal, in milliseconds (PEXPIRE).",
    },
    "linearizability: extended without holding": {
      title: "A renewal succeeded although the worker no longer had the key",
      why: "The worker's key was gone before the renewal, and the job was not notified.",
      fix: "Compare the token and extend the key in one Lua script. If the script extended nothing, report that the worker is not the owner.",
      followsFrom: ["renewal: taken again", "ownership: extended", "ownership: replaced"],
      despiteLostWrites: true,
    },
    "renewal: taken again": {
      title: "A renewal reacquired a lock that had expired",
      why: "The renewal recreated an expired key, so another worker may have held the lock in between.",
      fix: "Extend the key only if it still has the token (compare and PEXPIRE in one Lua script). If the token is gone, report that the worker is not the owner.",
      suspicion: true,
    },
    "hygiene: too many commands": {
      title: "The lock sent too many commands to Redis",
      why: "One use of the lock exceeded the limit per server: 10 commands, plus 10 for each TTL period that the lock was held.",
      suspicion: true,
    },
    "hygiene: lost after release": {
      title: "The lock reported that it was lost after it had already been released",
      why: "Part of the lock, such as a timer, kept running after the release.",
      suspicion: true,
    },
  },
  claim: "lock: renewal",
  tested(round) {
    const { plan, holds, ttlMs } = round;
    const isRenewed = round.renewal === "auto" || (round.renewal === "manual" && plan.renewEveryMs !== undefined);
    const hasLongJob = plan.rounds.some(({ arrivals }) =>
      arrivals.some(({ durationUs }) => durationUs > ttlMs * 1_000),
    );
    if (!isRenewed || !round.capabilities.decides) return "the lock is not renewed";
    if (!hasLongJob) return "no job is longer than the lease";
    return { "long jobs": holds.filter(({ startNs, endNs }) => endNs - startNs > ttlMs * 1e6).length };
  },
  whyNotTested(round) {
    const followed = countTracedAcquisitions(round);
    return typeof followed === "object" && followed.grants === 0 ? explainUntracedKeys(round) : undefined;
  },
  cases: (round) =>
    round.holds.flatMap((hold) =>
      [
        lostKey,
        afterError,
        notResumed,
        ignoredLoss,
        shortened,
        extendedNothing,
        takenAgain,
        detectCommandFlood,
        lostAfterRelease,
      ].flatMap((find) => find(round, hold) ?? []),
    ),
};

const anomalyOf = (
  hold: LockHold,
  found: Pick<Anomaly, "tag" | "atNs" | "message"> & Partial<Anomaly>,
  ...notes: AnnotatedEvent[]
): Anomaly => ({
  executions: [hold.execution],
  notes: () => [[hold.acquire.end, `${workerName(hold.execution)} is granted ${hold.key}`], ...notes],
  ...found,
});

/** The fraction of the TTL by which a lock must have sent its renewal. */
const DUE_PART = 0.75;

/** Detects a self-renewing lock whose key expired during the job, or that gave up renewing. */
function lostKey(round: LockRound, hold: LockHold): Anomaly | undefined {
  const key = round.decidingKeyOf(hold);
  if (round.renewal !== "auto" || round.capabilities.lease !== "ttl" || !key) return undefined;
  const last = findLastLeaseChange(key, hold.endNs);
  if (last.ttlMs === null || last.worker !== hold.execution.worker) return undefined;
  const ttlNs = last.ttlMs * 1e6;
  const who = workerName(hold.execution);
  const notes: AnnotatedEvent[] = [
    [last.event, `the key expires ${formatNanoseconds(ttlNs)} after this`],
    [key.end?.how === "expired" ? key.end.event : undefined, "it has expired"],
    [hold.endEvent, hold.endedBy === "lost" ? "the job is told that the lock is lost" : "the job ends"],
  ];
  const next = round
    .renewalsOf(hold)
    .find((event) => round.timeOf(event) > last.atNs + 1e6 && event.detail.node === key.node);
  const isFaultFree = (sinceNs = last.atNs - ttlNs) =>
    !isDisturbed(round, hold, sinceNs, Math.min(hold.endNs, expiryNsOf(last)));
  const afterNs = hold.endNs - key.endNs;
  const found = { tag: "renewal: ran out", atNs: key.endNs, weight: afterNs };
  const expired = `The key for ${hold.key} expired on node ${key.node}`;
  const idle = round.idleRenewalOf(hold, key);
  if (
    idle &&
    key.end?.how === "expired" &&
    afterNs >= (hold.endedBy === "lost" ? 0 : 2 * round.errorNs) &&
    isFaultFree(last.atNs)
  ) {
    const message = () => `${expired} while ${who} held it, although its renewals reached the server in time.`;
    const diagnosis = () =>
      provenCause(
        `The renewal, ${formatCommand(idle)}, found the key but did not reset its TTL.`,
        idle.detail.command.includes("EXPIRE")
          ? undefined
          : "Reset the key's full TTL at each renewal: PEXPIRE, or SET with PX.",
      );
    const leftNs = key.endNs - round.timeOf(idle);
    return anomalyOf(hold, { ...found, message, diagnosis }, ...notes, [
      idle,
      `after this renewal, the key's TTL is still only ${formatNanoseconds(leftNs)}`,
    ]);
  }
  if (hold.endedBy === "lost" && hold.endNs <= key.endNs + LOSS_SIGNAL_GRACE_NS) {
    const isUnderWay = key.changes.some(({ setsTtl, atNs }) => setsTtl && atNs > last.atNs);
    if (next || idle || isUnderWay || hold.endNs - last.atNs <= DUE_PART * ttlNs || !isFaultFree()) return undefined;
    const message = () =>
      `${who} was told that it had lost ${hold.key}. The lock had sent no renewal for ${formatNanoseconds(hold.endNs - last.atNs)}, although node ${key.node} was available throughout.`;
    return anomalyOf(hold, { tag: "renewal: given up", atNs: hold.endNs, message }, ...notes);
  }
  if (key.end?.how !== "expired" || key.endNs < hold.startNs || afterNs <= LOSS_SIGNAL_GRACE_NS + 2 * round.errorNs)
    return undefined;
  // The renewal must be clearly late, because a real server may be slow even without a fault.
  const lateNs = (next ? round.timeOf(next) : hold.endNs) - key.endNs;
  // A recent network fault can explain a missing renewal, because the lock may still be waiting for the previous
  // renewal's reply.
  const mayWait = round
    .faultsDuring({ startNs: last.atNs - ttlNs, endNs: last.atNs })
    .some(({ effects }) => effects.link);
  // If the lock computes the expiry from the time of the call, its lease begins before Redis runs the command.
  const begunNs = Math.min(last.atNs, key.endNs - ttlNs);
  if (
    isFaultFree(next || mayWait ? undefined : begunNs + 5e6) &&
    lateNs > (round.capabilities.isSimulated ? 0 : ttlNs / 2)
  ) {
    const message = () => `${expired} while ${who} held it, although the server was available throughout.`;
    const diagnosis = () =>
      next
        ? provenCause(
            `The key's TTL was ${formatNanoseconds(ttlNs)}, and the next renewal came after ${formatNanoseconds(round.timeOf(next) - last.atNs)}.`,
            renewsOften(round, ttlNs) ? undefined : "Renew after a third of the TTL.",
          )
        : provenCause(`The lock sent no renewal for ${formatNanoseconds(hold.endNs - last.atNs)}.`);
    return anomalyOf(hold, { ...found, message, diagnosis }, ...notes, [next, "the next renewal arrives only now"]);
  }
  const waitedNs = longestCpuWaitMs(round, hold, last.atNs, hold.endNs) * 1e6;
  const wasPaused =
    workerPauseAt(round.index, hold.execution.worker, key.endNs) ??
    round
      .faultsDuring({ startNs: key.endNs, endNs: hold.endNs }, hold.execution.worker)
      .find(({ effects }) => effects.worker);
  const isMoved = faultWindows(round.index).some(
    ({ effects, startNs }) => effects.clock && effects.clock.of !== "worker" && startNs < hold.endNs,
  );
  if (!signalsLostLock(round, hold) || wasPaused || isMoved || afterNs <= LOSS_SIGNAL_GRACE_NS + 2 * waitedNs)
    return undefined;
  const message = () =>
    `${expired}, and ${who}'s job kept running for ${formatNanoseconds(afterNs)} without being notified.`;
  const diagnosis = () =>
    observation(
      "The lock did not abort the job when its lease ended.",
      "Use a timer to abort the job before the lease expires. Measure the lease with a monotonic clock, from when the last successful renewal was sent.",
    );
  // Give this advice only for a single-server lock whose renewals reset the TTL. Otherwise a miscounted majority or an
  // ineffective renewal could equally explain the expiry.
  return anomalyOf(
    hold,
    { ...found, message, ...(round.capabilities.nodes === 1 && !idle && { diagnosis }) },
    ...notes,
  );
}

/**
 * Whether some holder's renewals followed each other within half a TTL. A late renewal then has another cause than
 * their interval.
 */
const renewsOften = (round: LockRound, ttlNs: number): boolean =>
  round.holds.some((hold) => {
    const times = round.renewalsOf(hold).map(round.timeOf);
    const gaps = times.slice(1).map((atNs, index) => atNs - times[index]!);
    return gaps.some((gapNs) => gapNs > SAME_CALL_NS && gapNs < ttlNs / 2);
  });

/** Detects a key that expired after a single failed renewal. `lostKey` judges locks that can abort their job. */
function afterError(round: LockRound, hold: LockHold): Anomaly | undefined {
  const failed = signalsLostLock(round, hold) ? undefined : findFailedRenewal(round, hold);
  if (!failed) return undefined;
  const { error, key, hasStopped } = failed;
  // If an earlier renewal had left the TTL unchanged, the key would have expired without the error, too.
  const leasedNs = findLastLeaseChange(key).atNs;
  const isEarlier = (event: CommandEvent): boolean =>
    round.timeOf(event) > leasedNs + SAME_CALL_NS && round.timeOf(event) < error.atNs - SAME_CALL_NS;
  if (!hasStopped && round.renewalsOf(hold).some(isEarlier)) return undefined;
  const tag = hasStopped ? "renewal: stopped by an error" : "renewal: no time to retry";
  const { why, fix } = renewalChecker.classes[tag]!;
  const message = () =>
    `A renewal of ${hold.key} by ${workerName(hold.execution)} got an error reply. The key expired ${formatNanoseconds(key.endNs - error.atNs)} later without another attempt, while the job was still running.`;
  return anomalyOf(
    hold,
    {
      tag,
      beganWith: "renewal: stopped by an error",
      atNs: key.endNs,
      message,
      diagnosis: () => observation(why, fix),
    },
    [error, "this renewal fails"],
    [key.end?.event, "no renewal has followed"],
    [hold.endEvent, "the job ends"],
  );
}

/** The usual interval between renewals, as a fraction of the TTL. */
const USUAL_RENEWAL_INTERVAL = 1 / 3;

/**
 * Finds a lock that sent no renewal after a fault, although the fault ended in time to save the key. A client's backoff
 * leaves the same history as a dead renewal loop, unless the fault was brief and the silence long. Otherwise this is a
 * warning, which the search follows up with a longer job. `lostKey` judges locks that can abort their job.
 */
function notResumed(round: LockRound, hold: LockHold): Anomaly | undefined {
  const key = round.decidingKeyOf(hold);
  if (round.renewal !== "auto" || signalsLostLock(round, hold) || key?.end?.how !== "expired") return undefined;
  if (key.endNs < hold.startNs || key.endNs >= hold.endNs) return undefined;
  const last = findLastLeaseChange(key, hold.endNs);
  const faults = round.faultsDuring({ startNs: last.atNs, endNs: hold.endNs }, hold.execution.worker);
  if (last.ttlMs === null || !faults.some(({ effects }) => effects.link)) return undefined;
  const recoveredNs = Math.max(...faults.map(({ endNs }) => endNs));
  const leftNs = key.endNs - recoveredNs;
  if (leftNs < USUAL_RENEWAL_INTERVAL * last.ttlMs * 1e6) return undefined;
  const isResumed = round.renewalsOf(hold).some((event) => round.timeOf(event) > recoveredNs);
  if (isResumed || round.isUnknown(hold.key, { startNs: recoveredNs, endNs: hold.endNs })) return undefined;
  const message = () =>
    `${workerName(hold.execution)} sent no renewal for ${hold.key} after a connection fault had ended. The key expired ${formatNanoseconds(leftNs)} later, while the job was still running.`;
  const outageNs = recoveredNs - Math.min(...faults.map(({ startNs }) => startNs));
  const hasStopped =
    outageNs <= USUAL_RENEWAL_INTERVAL * last.ttlMs * 1e6 && hold.endNs - recoveredNs > lockCallTimeLimitNs(round);
  const tag = "renewal: not resumed";
  const { why, fix } = renewalChecker.classes[tag]!;
  return anomalyOf(
    hold,
    {
      tag,
      beganWith: "renewal: stopped by an error",
      atNs: key.endNs,
      isHarmless: !hasStopped,
      message,
      diagnosis: () => observation(why, fix),
    },
    [key.end.event, "the key has expired"],
    [hold.endEvent, "the job ends"],
  );
}

/** Detects a lock that has still not notified its job a whole lease after Redis lost the key. */
function ignoredLoss(round: LockRound, hold: LockHold): Anomaly | undefined {
  const key = round.decidingKeyOf(hold);
  if (round.renewal !== "auto" || key?.end?.how !== "lost" || !signalsLostLock(round, hold)) return undefined;
  const { worker: number } = hold.execution;
  const after = { startNs: key.endNs, endNs: hold.endNs };
  const isLong = hold.endNs - key.endNs > round.ttlMs * 1e6 + LOSS_SIGNAL_GRACE_NS + 2 * round.errorNs;
  const isWrittenAgain = round
    .entriesNamed(hold.key)
    .some(({ written }) => written.worker === number && written.atNs > key.endNs && written.atNs < hold.endNs);
  const isPaused = round.faultsDuring(after, number).some(({ effects }) => effects.worker);
  const renewed = round.renewalsOf(hold).find((event) => round.timeOf(event) > key.endNs);
  if (!isLong || !renewed || isWrittenAgain || isPaused || round.capabilities.nodes > 1) return undefined;
  const message = () =>
    `Redis lost the key for ${hold.key}, and ${workerName(hold.execution)}'s job kept running for ${formatNanoseconds(hold.endNs - key.endNs)} without being notified.`;
  const diagnosis = () =>
    observation(
      `${formatCommand(renewed)} reached Redis after the key was gone, and the lock still did not abort the job.`,
      "Abort the job if a renewal did not extend the key.",
    );
  return anomalyOf(
    hold,
    { tag: "linearizability: extended without holding", atNs: hold.endNs, message, diagnosis },
    [key.end.event, "the key is gone"],
    [renewed, "this renewal finds no key"],
    [hold.endEvent, "the job ends"],
  );
}

/** Any lock must be able to renew in time if its event loop is blocked for less than this, ms. */
const SMALL_DELAY_MS = 50;

/**
 * True if a fault, a gap in the trace or a blocked event loop could explain a missing renewal. Also true if the history
 * cannot tell.
 */
function isDisturbed(round: LockRound, hold: LockHold, startNs: number, endNs: number): boolean {
  const { index, capabilities } = round;
  const disturbs = faultWindows(index).some(
    (fault) => overlapsInterval(fault, startNs, endNs) && fault.effects.clock?.of !== "worker",
  );
  if (disturbs || round.isUnknown(hold.key, { startNs, endNs })) return true;
  if (capabilities.isSimulated) return false;
  const own = index.samples.filter((sample) => sample.worker === hold.execution.worker && sample.atNs >= startNs);
  const delaysMs = own.slice(0, own.findIndex(({ atNs }) => atNs >= endNs) + 1).map(eventLoopDelayMs);
  return (
    delaysMs.length === 0 ||
    delaysMs.some((delayMs) => delayMs === undefined || delayMs > Math.max(SMALL_DELAY_MS, round.ttlMs / 10))
  );
}

/** TTL differences below this are treated as rounding. */
const CLOSE_MS = 50;

function shortened(round: LockRound, hold: LockHold): Anomaly | undefined {
  const { extends: extensions, worker: number } = hold.execution;
  // Expect a manual extend to set at least 95% of the TTL, unless the lock reports its own expiry time.
  const isAsked = extensions.length > 0 && extensions.every(({ end }) => end?.validUntilMs === undefined);
  const askedMs = isAsked ? 0.95 * round.ttlMs : 0;
  for (const { written, changes, node } of round.keysOf(hold)) {
    for (const [at, change] of changes.entries()) {
      const before = changes[at - 1] ?? written;
      const isRenewal =
        change.worker === number && change.atNs > hold.startNs && change.atNs < hold.endNs - CLOSE_MS * 1e6;
      if (!isRenewal || !change.setsTtl || change.ttlMs === null || before.ttlMs === null || !hasRelativeTtl(change))
        continue;
      const sinceMs = Math.max(
        (change.atNs - before.atNs) / 1e6,
        change.event.detail.serverMs - before.event.detail.serverMs,
      );
      const dueMs = Math.max(before.ttlMs - sinceMs, askedMs);
      if (change.ttlMs >= Math.min(dueMs, round.plan.ttlMs) - CLOSE_MS) continue;
      const given = change.ttlMs > 0 ? `only ${formatMilliseconds(change.ttlMs)}` : "no time, which deletes it";
      const message = () =>
        `A renewal by ${workerName(hold.execution)} shortened its lease on ${hold.key}: on node ${node}, ${formatCommand(change.event)} gave the key ${given}, instead of at least ${formatMilliseconds(dueMs)}.`;
      const notes: AnnotatedEvent[] = [
        [before.event, `the key expires ${formatMilliseconds(before.ttlMs)} after this`],
        [change.event, `the renewal gives it ${given}`],
      ];
      return anomalyOf(
        hold,
        { tag: "renewal: shortened lease", atNs: change.atNs, weight: dueMs - change.ttlMs, message },
        ...notes,
      );
    }
  }
  return undefined;
}

/** A call of extend that succeeded although the key had been gone before it. */
function extendedNothing(round: LockRound, hold: LockHold): Anomaly | undefined {
  const key = round.decidingKeyOf(hold);
  if (!key?.end || key.end.how === "unknown" || key.end.by?.worker === hold.execution.worker) return undefined;
  const { invoke, end } =
    hold.execution.extends.find(
      (call) => call.end?.phase === "ok" && (call.invoke?.atNs ?? 0) > key.endNs + round.errorNs,
    ) ?? {};
  // With a quorum lock, an earlier renewal may have recreated the key on other servers.
  const isOwn = (entry: KeyLifetime) =>
    entry.written.worker === hold.execution.worker && !round.holderOf(entry) && entry.startNs > hold.startNs;
  const later = round.entriesNamed(hold.key).filter(isOwn);
  if (!invoke || !end || later.some(({ startNs }) => startNs < invoke.atNs)) return undefined;
  // Report nothing if the next holder got the same token because Redis lost its token counter. The renewal could not
  // tell that key from its own.
  const hasSameToken = (entry: KeyLifetime) =>
    entry !== key && !isOwn(entry) && entry.value === key.value && entry.startNs > key.endNs;
  if (key.end.how === "lost" && key.type === "string" && round.entriesNamed(hold.key).some(hasSameToken))
    return undefined;
  const anew = later.find(({ startNs }) => startNs <= end.atNs + round.errorNs);
  const message = () =>
    `The key that ${workerName(hold.execution)} held for ${hold.key} was ${key.end!.how}. The worker's next renewal ${anew ? "recreated the key, and " : ""}reported success.`;
  return anomalyOf(
    hold,
    { tag: anew ? "renewal: taken again" : "linearizability: extended without holding", atNs: end.atNs, message },
    [key.end.event, `its key is ${key.end.how}`],
    [invoke, "it extends the lock"],
    [end, "the renewal reports success"],
  );
}

/**
 * Detects a self-renewing lock that recreated its expired key and let the job continue. Expiry during a pause is
 * unavoidable, but if another worker held the key in between, a lock that can abort its job must do so.
 */
function takenAgain(round: LockRound, hold: LockHold): Anomaly | undefined {
  const key = round.decidingKeyOf(hold);
  if (round.renewal !== "auto" || key?.end?.how !== "expired" || key.endNs < hold.startNs) return undefined;
  const { execution } = hold;
  const since = round.entriesNamed(hold.key).filter(({ startNs }) => startNs > hold.startNs && startNs < hold.endNs);
  const anew = since.find(
    (entry) =>
      entry.written.worker === execution.worker &&
      !round.holderOf(entry) &&
      entry.physicalKey === key.physicalKey &&
      (entry.member ?? entry.value) === (key.member ?? key.value),
  );
  // Ignore a key that was rewritten before the lock was lost: a quorum lock may restore it on some servers while a
  // majority still has it.
  if (!anew || anew.startNs < key.endNs) return undefined;
  const wentOnNs = hold.endNs - anew.startNs;
  const waitedNs = longestCpuWaitMs(round, hold, anew.startNs, hold.endNs) * 1e6;
  const isDelayed = round.faultsDuring({ startNs: anew.startNs + 1e6, endNs: hold.endNs }, execution.worker).length > 0;
  if (wentOnNs <= LOSS_SIGNAL_GRACE_NS + 2 * (waitedNs + round.errorNs) || (isDelayed && hold.endedBy === "lost"))
    return undefined;
  const rival = round
    .holdsNamed(hold.key)
    .find((other) => other !== hold && other.startNs > key.endNs && other.startNs < anew.startNs);
  const meanwhile = rival ? `, and ${workerName(rival.execution)} had held the lock in the meantime` : "";
  const message = () =>
    `The key that ${workerName(execution)} held for ${hold.key} had expired${meanwhile}. The next renewal recreated the key, with ${formatCommand(anew.written.event)}. The job kept running for ${formatNanoseconds(wentOnNs)} without being notified.`;
  const isHarmless = !rival || isDelayed || !signalsLostLock(round, hold) || round.capabilities.holders > 1;
  const found = anomalyOf(
    hold,
    { tag: "renewal: taken again", atNs: anew.startNs, weight: rival ? 1 : 0, message, isHarmless },
    [key.end.event, "its key has expired"],
    [rival?.acquire.end, `${rival && workerName(rival.execution)} is granted it`],
    [anew.written.event, "the renewal recreates the key"],
    [hold.endEvent, "the job ends"],
  );
  return rival ? { ...found, executions: [execution, rival.execution] } : found;
}

/** The most commands that a holder sent to any one server during one hold of the lock. */
export function countCommandsWhileHeld(round: LockRound, hold: LockHold): number {
  const { key, execution, endNs } = hold;
  const untilNs = (execution.releases.at(-1)?.end?.atNs ?? endNs) + round.errorNs;
  const counts = round.keysOf(hold).map(({ node, startNs }) => {
    const later = round.commandsOn(key, { startNs, endNs: untilNs }).filter(isDirectClientCommand);
    return (
      1 +
      later.filter(
        (event) =>
          event.detail.node === node && event.detail.worker === execution.worker && round.timeOf(event) > startNs,
      ).length
    );
  });
  return Math.max(0, ...counts);
}

function detectCommandFlood(round: LockRound, hold: LockHold): Anomaly | undefined {
  // The duration can be negative, because a lease may expire before acquire returns.
  const heldNs = Math.max(0, hold.endNs - hold.startNs);
  // The command budget per server is 10, plus 10 for each TTL that the lock was held, plus 2 for each explicit call of
  // extend.
  const allowed =
    round.capabilities.nodes *
    (10 + (10 * heldNs) / (Math.max(1, round.ttlMs) * 1e6) + 2 * hold.execution.extends.length);
  const sent = round.renewal === "none" ? [] : round.renewalsOf(hold, 0);
  if (sent.length <= allowed) return undefined;
  const message = () =>
    `One acquisition of ${hold.key} took ${sent.length} commands in ${formatNanoseconds(heldNs)}, with a TTL of ${formatMilliseconds(round.ttlMs)}. The last command was ${formatCommand(sent.at(-1)!)}.`;
  return anomalyOf(
    hold,
    { tag: "hygiene: too many commands", atNs: hold.endNs, weight: sent.length / allowed, message },
    [hold.endEvent, "the hold ends"],
  );
}

/** A renewal that was on its way when release was called may be answered this long after it, ns. */
const UNDER_WAY_NS = 50e6;

function lostAfterRelease(round: LockRound, hold: LockHold): Anomaly | undefined {
  const { execution, key, endNs } = hold;
  const returned = execution.releases.find(({ end }) => end?.phase === "ok")?.end;
  const lost = returned && execution.lost.find(({ atNs }) => atNs > returned.atNs + UNDER_WAY_NS);
  if (!lost || round.faultsDuring({ startNs: endNs, endNs: lost.atNs }, execution.worker).length > 0) return undefined;
  const message = () =>
    `${workerName(execution)} was told that its lock on ${key} is lost, ${formatNanoseconds(lost.atNs - returned.atNs)} after its release had returned.`;
  return anomalyOf(
    hold,
    { tag: "hygiene: lost after release", atNs: lost.atNs, message },
    [returned, "its release has returned"],
    [lost, "the lock reports that it is lost"],
  );
}
