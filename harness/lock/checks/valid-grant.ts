import { formatMilliseconds, formatNanoseconds } from "../../core/words.ts";
import { faultWindows, findServerClockJump, overlapsInterval, workerPauses } from "../../history/fault-windows.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import {
  type AppliedKeyChange,
  expiryNsOf,
  findLastKeyChange,
  findLastLeaseChange,
  type KeyLifetime,
} from "../../history/keys.ts";
import { containsWord, isCommandEvent } from "../../history/trace-events.ts";
import { isCommandTimeKnown } from "../../history/trace-times.ts";
import { readExpiry, readTtlMs } from "../../redis/commands.ts";
import {
  type AnnotatedEvent,
  type Anomaly,
  countTracedAcquisitions,
  explainUntracedKeys,
  formatCommand,
  type LockPropertyChecker,
  observation,
  provenCause,
  TAKE_A_KEY_ADVICE,
  workerName,
} from "./checker.ts";
import type { LockHold } from "./holds.ts";
import type { LockRound } from "./round.ts";
import { findCausingClockFault } from "./takeover.ts";

export const FAIL_CLOSED_ADVICE =
  "Grant the lock only if Redis answers OK. After an error or a timeout, skip the job or rethrow.";

export const validGrantChecker: LockPropertyChecker = {
  property: "valid grant",
  classes: {
    "validity: no key": {
      title: "The lock was granted, but its key was on no server",
      why: "Any other worker can acquire the same lock at the same time.",
    },
    "validity: no majority": {
      title: "The lock was granted, but its key was on too few servers",
      why: "A lock on several servers is safe only if more than half of them have its key.",
      fix: "Count each server once, and only if it answered OK. Grant the lock only with a majority, such as 3 of 5.",
      despiteLostWrites: true,
    },
    "validity: another's key": {
      title: "The lock was granted while another worker's key was in Redis",
      why: "The acquire call reported success without writing its own key.",
    },
    "validity: no OK": {
      title: "The lock was granted without an OK from Redis",
      why: "After a fault, acquire reported success although Redis had not confirmed its key.",
      suspicion: true,
    },
    "validity: unlocked retry": {
      title: "The lock retried a failed job after it had released its key",
      why: "Any other worker can acquire the lock during the retry.",
      fix: "Await the retry before the release, or acquire the lock again for it. A `catch` for Redis errors must not also catch the job's errors.",
    },
    "validity: dead grant": {
      title: "The lock was granted after its lease had already ended",
      why: "The acquire call took longer than the TTL, and still reported success.",
      fix: "Measure with a monotonic clock how long acquire takes. Refuse the lock if too little of its lease is left.",
      followsFrom: ["validity: used-up lease"],
      harmlessWhenFenced: true,
      timed: true,
    },
    "validity: used-up lease": {
      title: "The lease ran out while acquire was still waiting for the lock",
      why: "The lock computed its expiry time before waiting for the key, and that time passed during the wait.",
      fix: "Give Redis a relative TTL (PX), and recompute any deadline for each attempt.",
    },
    "validity: short lease": {
      title: "The lock set a shorter TTL in Redis than the caller requested",
      why: "The key expires sooner than the TTL that the worker asked for.",
      fix: 'Give Redis the full TTL, in the right unit: PX takes milliseconds, EX takes seconds. If your lock deliberately ignores the requested TTL, declare the capability `lease: "own"`.',
    },
    "validity: long promise": {
      title: "The lock reported a later expiry than its key had in Redis",
      why: "The key expires before the expiry time that acquire returned.",
      fix: "Compute the expiry as the time just before the key was written, plus the TTL sent to Redis.",
      followsFrom: ["validity: short lease"],
    },
  },
  claim: "lock: keys",
  tested: countTracedAcquisitions,
  whyNotTested: explainUntracedKeys,
  cases(round) {
    if (!round.isFollowed && !round.trace.some(({ detail }) => detail.kind === "watching")) return [];
    return round.holds.flatMap((hold) =>
      [missingKey, unlockedRetry, usedUpLease, lateGrant, shortLease].flatMap((find) => find(round, hold) ?? []),
    );
  },
};

const anomalyOf = (
  hold: LockHold,
  found: Pick<Anomaly, "tag" | "message"> & Partial<Anomaly>,
  ...notes: AnnotatedEvent[]
): Anomaly => ({
  atNs: hold.startNs,
  executions: [hold.execution],
  notes: () => [[hold.acquire.invoke, `${workerName(hold.execution)} asks for ${hold.key}`], ...notes],
  ...found,
});

/**
 * Detects a grant without a key on a majority of the servers. A server counts against the lock only if it certainly
 * lacked the key.
 */
function missingKey(round: LockRound, hold: LockHold): Anomaly | undefined {
  const { key, acquire, execution, startNs, errorNs } = hold;
  const own = round.keysOf(hold);
  if (own.length >= round.quorum || !acquire.invoke || !round.capabilities.decides || !isKeyKnown(round, key))
    return undefined;
  const asking = { startNs: acquire.invoke.atNs - errorNs, endNs: startNs + errorNs + 2 * round.errorNs };
  const { nodes } = round.capabilities;
  const standing = round.entriesNamed(key).filter((entry) => overlapsInterval(entry, asking.startNs, asking.endNs));
  // Only a rival's key is evidence against the grant, because a lock may keep its key for the next job, hand it over,
  // or be reentrant.
  const isOfRival = (entry: KeyLifetime) => {
    const holder = round.holderOf(entry);
    if (entry.written.worker === undefined || entry.written.worker === execution.worker || entry.type !== "string")
      return false;
    if (!holder) return nodes > 1;
    const isThroughout = entry.endNs > asking.endNs && holder.endNs > asking.endNs;
    return (nodes > 1 || isThroughout) && entry.changes.every(({ worker: sender }) => sender === entry.written.worker);
  };
  const without = Array.from({ length: nodes }, (_, at) => at + 1).filter(
    (node) => !round.isUnknown(key, asking, node) && standing.every((entry) => entry.node !== node || isOfRival(entry)),
  );
  if (nodes - without.length >= round.quorum) return undefined;
  const rival = standing.find(({ node }) => without.includes(node));
  const [kind, what] =
    own.length > 0
      ? ["no majority", `its key was on only ${own.length} of ${nodes} servers`]
      : rival
        ? ["another's key", `node ${rival.node} had worker ${rival.written.worker}'s key`]
        : ["no key", "its key was on no server"];
  const sent = round
    .commandsOn(key, asking)
    .find(({ detail }) => detail.worker === execution.worker && keyChangeOf(detail).kind === "write");
  const [fault] = round.faultsDuring(asking, execution.worker);
  const ignoresReply = () => {
    // A lock that only obeyed SETNX would never get past a dead holder's key, which has no TTL.
    const withTtl = sent?.detail.command === "SETNX" ? "Take the key in one step, with SET key token NX PX ttl. " : "";
    const fix =
      withTtl + (fault && !fault.effects.clock ? FAIL_CLOSED_ADVICE : "Grant the lock only if Redis answers OK.");
    if (sent && nodes === 1)
      return provenCause(`${formatCommand(sent)} wrote nothing, and the lock was granted anyway.`, fix);
    if (fault)
      return observation(
        `The lock was granted during the fault ${fault.name}, although Redis had not written its key.`,
        fix,
      );
    return sent ? undefined : observation("The lock was granted without writing to Redis.", TAKE_A_KEY_ADVICE);
  };
  return anomalyOf(
    hold,
    {
      tag: `validity: ${kind}`,
      weight: without.length,
      message: () => `${workerName(execution)} was granted ${key}, and ${what}.`,
      diagnosis: own.length > 0 ? undefined : ignoresReply,
    },
    [rival?.written.event, `the key of worker ${rival?.written.worker}`],
    [fault?.injected, "a fault begins"],
    [acquire.end, "and it is granted"],
  );
}

/**
 * Detects a lock such as `withLock` that deleted its key after a job had failed, and then ran the job again without a
 * new key.
 */
function unlockedRetry(round: LockRound, hold: LockHold): Anomaly | undefined {
  const { execution } = hold;
  const { invoke, end } = execution.releases[0] ?? {};
  const afterNs = end?.detail?.retriedAfterNs;
  if (!invoke || !end || typeof afterNs !== "number") return undefined;
  const { how, by } = round.decidingKeyOf(hold)?.end ?? {};
  if (how !== "deleted" || by?.worker !== execution.worker) return undefined;
  const unlockedNs = invoke.atNs + afterNs - by.atNs;
  const call = { startNs: invoke.atNs, endNs: end.atNs + hold.errorNs + round.errorNs };
  // A fault could distort the worker's measurement of the retry's time, or hide a new key.
  if (
    unlockedNs <= hold.errorNs + round.errorNs ||
    round.faultsDuring(call).length > 0 ||
    round.isUnknown(hold.key, call)
  )
    return undefined;
  const mayBeForRetry = (entry: KeyLifetime): boolean =>
    entry.startNs >= by.atNs &&
    entry.startNs <= call.endNs &&
    (round.holderOf(entry)?.execution.worker ?? execution.worker) === execution.worker;
  if (round.entriesNamed(hold.key).some(mayBeForRetry)) return undefined;
  return anomalyOf(
    hold,
    {
      tag: "validity: unlocked retry",
      atNs: invoke.atNs + afterNs,
      message: () =>
        `${workerName(execution)} ran its failed job again ${formatNanoseconds(unlockedNs)} after ${formatCommand(by.event)} had deleted its key.`,
    },
    [invoke, "the job has thrown an error"],
    [by.event, "this deletes the key before the retry"],
    [end, "the call returns after the retry"],
  );
}

/**
 * True if the trace identifies this lock's Redis key. If keys do not contain lock names, that requires commands
 * attributed to this name.
 */
function isKeyKnown({ trace, entries }: LockRound, name: string): boolean {
  const hasName = ({ written: { event } }: KeyLifetime) => containsWord(event.detail.physicalKey, event.key ?? "\n");
  if (entries.some(hasName) || trace.some(({ detail }) => detail.kind === "watching")) return true;
  const commands = trace.filter(isCommandEvent);
  const keys = new Set(commands.filter(({ key }) => key === name).map(({ detail }) => detail.physicalKey));
  // If several lock names share a Redis key, an unattributed command may have taken it.
  return keys.size > 0 && !commands.some(({ key, detail }) => key === undefined && keys.has(detail.physicalKey));
}

/**
 * Detects an acquire that succeeded after its key had already expired. This is tolerated on one server, where it looks
 * like a pause right after acquiring. For a quorum lock it is a violation, because Redlock requires an elapsed-time
 * check, unless the worker was paused after the last reply.
 */
export function findGrantAfterExpiry(
  round: LockRound,
  hold: LockHold,
): { key: KeyLifetime; isViolation: boolean; isPaused: boolean } | undefined {
  const key = round.decidingKeyOf(hold);
  if (key?.end?.how !== "expired" || key.endNs + hold.errorNs + round.errorNs >= hold.startNs) return undefined;
  if (findServerClockJump(round.index, key.node, { startNs: key.startNs, endNs: hold.startNs })) return undefined;
  if (findCausingClockFault(round, key)) return undefined;
  const repliedNs = Math.max(...round.keysOf(hold).map(({ startNs }) => startNs));
  const holdsReplies = (atNs: number) =>
    faultWindows(round.index).some(
      ({ effects, startNs, endNs }) => effects.holdsReplies && startNs <= atNs && endNs > atNs,
    );
  const isPaused = workerPauses(round.index, hold.execution.worker).some(
    ({ startNs }) => startNs >= repliedNs - round.errorNs && startNs <= hold.startNs && !holdsReplies(startNs),
  );
  return { key, isPaused, isViolation: round.capabilities.nodes > 1 && !isPaused };
}

function lateGrant(round: LockRound, hold: LockHold): Anomaly | undefined {
  const { key, isViolation } = findGrantAfterExpiry(round, hold) ?? {};
  if (!key) return undefined;
  const byNs = hold.startNs - key.endNs;
  return anomalyOf(
    hold,
    {
      tag: "validity: dead grant",
      weight: byNs,
      limit: isViolation ? undefined : "late grant",
      message: () =>
        `${workerName(hold.execution)} was granted ${hold.key} ${formatNanoseconds(byNs)} after its lease on node ${key.node} had expired.`,
    },
    [findLastLeaseChange(key).event, `the lease on node ${key.node} starts here`],
    [hold.acquire.end, "acquire succeeds after the lease has expired"],
  );
}

/**
 * Detects an acquire that waited longer than the TTL, and then used an expiry time in the past. A delay or a clock jump
 * would look the same, and only virtual time can rule out both.
 */
function usedUpLease(round: LockRound, hold: LockHold): Anomaly | undefined {
  const { key, acquire, execution, startNs } = hold;
  const askedNs = acquire.invoke?.atNs ?? startNs;
  if (!round.capabilities.isSimulated || startNs - askedNs <= round.ttlMs * 1e6) return undefined;
  if (faultWindows(round.index).some((fault) => fault.startNs <= startNs)) return undefined;
  const tries = round
    .commandsOn(key, { startNs: askedNs, endNs: startNs })
    .filter(({ detail }) => detail.worker === execution.worker);
  const last = tries.at(-1);
  if (!last || round.timeOf(last) - askedNs <= round.ttlMs * 1e6) return undefined;
  const { command, args, serverMs } = last.detail;
  const leftMs = readTtlMs(command, args, serverMs) ?? 1;
  // An expiry time that was already in the past when acquire was called has another cause than the wait.
  const isKeyOver = leftMs <= 0 && round.timeOf(last) + leftMs * 1e6 > askedNs;
  const { basis, endNs } = round.promiseOf(hold, startNs);
  if (!isKeyOver && (basis !== "validUntil" || endNs > round.timeOf(last))) return undefined;
  const what = isKeyOver
    ? `${formatCommand(last)} set an expiry time in the past`
    : "the lock returned a deadline in the past";
  const message = () =>
    `${workerName(execution)} waited ${formatNanoseconds(startNs - askedNs)} for ${key}, and then ${what}.`;
  return anomalyOf(
    hold,
    { tag: "validity: used-up lease", weight: startNs - askedNs, message },
    [last, "its last try"],
    [acquire.end, "it is granted the lock, but the lease has already expired"],
  );
}

/**
 * A lease may be shorter than requested by this fraction plus this many ms, to allow for rounding or a library's safety
 * margin.
 */
const MARGIN = { part: 0.05, ms: 50 };
/**
 * The tolerance for a lock's reported expiry time. Clocks count whole milliseconds, and replies take time even without
 * a fault.
 */
const DEADLINE_ERROR_NS = 10e6;

/** Detects a key whose TTL in Redis is shorter than the caller requested, or than the expiry that the lock reported. */
function shortLease(round: LockRound, hold: LockHold): Anomaly | undefined {
  const given = round
    .keysOf(hold)
    .map((key) => round.leaseStartOf(hold, findLastKeyChange(key, hold.startNs + round.errorNs)))
    .filter((change) => isCommandTimeKnown(round.index)(change.event))
    .sort((a, b) => expiryNsOf(b) - expiryNsOf(a))[round.quorum - 1];
  if (!given || given.ttlMs === null || round.renewal === "auto") return undefined;
  const { endNs, basis, from } = round.promiseOf(hold, hold.startNs);
  const hasWrongClock = faultWindows(round.index).some(
    ({ effects, startNs }) => effects.clock && startNs <= hold.startNs,
  );
  const overNs = endNs - expiryNsOf(given) - hold.errorNs;
  const isOverpromised = basis === "validUntil" && !hasWrongClock && overNs > DEADLINE_ERROR_NS + round.errorNs;
  const { choosesTtl, keepsTtl } = round.capabilities;
  const promisesTtl =
    basis === "ttl" ? (!choosesTtl || keepsTtl) && !hold.acquire.end.detail?.watchesLease : isOverpromised;
  const askedMs = round.plan.ttlMs;
  const isShort = hasRelativeTtl(given) && given.ttlMs < askedMs * (1 - MARGIN.part) - MARGIN.ms;
  const note: AnnotatedEvent = [given.event, `the key is given ${formatMilliseconds(given.ttlMs)}`];
  if (promisesTtl && isShort) {
    const message = () =>
      `${workerName(hold.execution)} requested ${hold.key} for ${formatMilliseconds(askedMs)}, but ${formatCommand(given.event)} set a TTL of ${formatMilliseconds(given.ttlMs!)}.`;
    return anomalyOf(hold, { tag: "validity: short lease", weight: askedMs - given.ttlMs, message }, note, [
      hold.acquire.end,
      "and it is granted",
    ]);
  }
  if (!isOverpromised) return undefined;
  const message = () =>
    `The lock told ${workerName(hold.execution)} that ${hold.key} expires ${formatNanoseconds(overNs)} later than its key does in Redis.`;
  return anomalyOf(hold, { tag: "validity: long promise", weight: overNs, message }, note, [
    from,
    `the lock claims to be valid for another ${formatNanoseconds(endNs - from.atNs)}`,
  ]);
}

/**
 * False if the command sets an absolute expiry time, as PXAT does. The TTL then depends on the client's clock and on
 * network delay.
 */
export const hasRelativeTtl = ({ event: { detail } }: AppliedKeyChange): boolean =>
  !readExpiry(detail.command, detail.args)?.isAbsolute;
