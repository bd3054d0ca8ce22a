import type { HistoryEvent } from "../../contracts/history.ts";
import { hasRivalLoops, isPerformanceOnly } from "../../contracts/lock-plan.ts";
import { memoizePerObject } from "../../core/collections.ts";
import { formatCountWithNoun, formatMilliseconds, formatNanoseconds, withArticle } from "../../core/words.ts";
import {
  type DataLossOrClockFault,
  type FaultWindow,
  faultAffectsNode,
  isInterruptingFault,
  listDataLossOrClockFaults,
  sampledCpuWaitMs,
  workerPauseAt,
  workerPauses,
} from "../../history/fault-windows.ts";
import { findLastLeaseChange } from "../../history/keys.ts";
import { WORKER_SAMPLE_INTERVAL_NS } from "../../history/round-index.ts";
import {
  type AnnotatedEvent,
  type Anomaly,
  explainNeverAcquired,
  type LockPropertyChecker,
  workerName,
} from "./checker.ts";
import { effectsByJob } from "./effects.ts";
import { findFailedRenewal } from "./failed-renewal.ts";
import { explainUncountedLosses, findLocksLostInFailovers, LOST_IN_FAILOVER } from "./failover.ts";
import { type LockHold, type PromisedLease, trimClockError } from "./holds.ts";
import type { LockRound } from "./round.ts";
import type { OverlappingHolders } from "./takeover.ts";
import { explainSecondHolder, type OverlapExplanation } from "./takeover.ts";
import { findGrantAfterExpiry } from "./valid-grant.ts";

const FENCE = "Make the protected resource check a fencing token.";

/**
 * In an overlap, more workers believe that they hold a lock than it allows:
 *
 * ```
 * earlier   granted ├───────────────┤ released
 * later             granted ├───────────────┤ released
 *                   startNs ╰───────╯ endNs
 * ```
 */
export const mutualExclusionChecker: LockPropertyChecker = {
  property: "mutual exclusion",
  classes: {
    "exclusion: broken promise": {
      title: "Two workers held the same lock at the same time",
      why: "The lock let another worker in, although the first one still had a valid lease.",
      followsFrom: [
        "ownership: deleted",
        "ownership: replaced",
        "validity: no key",
        "validity: no majority",
        "validity: another's key",
        "validity: short lease",
        "validity: long promise",
        "validity: dead grant",
        "validity: used-up lease",
        "renewal: shortened lease",
        "renewal: ran out",
        "renewal: stopped by an error",
      ],
    },
    "exclusion: released early": {
      title: "Two workers held the same lock, because it was released while a job was running",
      why: "The lock's holder deleted its key before the job had finished.",
      followsFrom: ["exclusion: same holder", "ownership: deleted"],
    },
    "exclusion: same holder": {
      title: "Two jobs of one worker held the same lock at the same time",
      why: "The lock used the same owner token for both jobs, so it treated the second job as the holder.",
      fix: "Generate a new random token for each acquire, not one per process or object. For a reentrant lock, track the owner per job, for example with AsyncLocalStorage.",
    },
    "exclusion: worker's clock": {
      title: "Two workers held the same lock, because the lock trusted a worker's clock",
      why: "The lock computed the lease's expiry from a worker's wall clock, which may be wrong or jump.",
      fix: "Let Redis expire the key (SET with PX). If a script compares times, take them from Redis (TIME). Measure time in the worker with a monotonic clock, such as performance.now().",
    },
    "exclusion: expired hold": {
      title: "Two workers held the same lock, because a lease had ended",
      why: "The key expired while one worker was still working, so another worker acquired the lock.",
      fix: "Renew the lock while the job runs, or use a TTL that is longer than the longest job. A paused worker cannot renew, so use fencing tokens to reject its late writes.",
      followsFrom: ["renewal: ran out", "renewal: shortened lease", "validity: short lease", "validity: dead grant"],
      outlivedLease: true,
      harmlessWhenFenced: true,
      timed: true,
    },
    "exclusion: broken assumption": {
      title: "Two workers held the same lock, because Redis lost the key or its clock moved",
      why: "A fault broke the lock's assumption that Redis keeps its keys and measures time correctly.",
      fix: `${FENCE} Keep the token counter in a store that survives Redis data loss. A longer TTL or renewal cannot protect a lost key.`,
    },
    [LOST_IN_FAILOVER]: {
      title: "A failover lost locks that were still held",
      why: "Redis replicates asynchronously, so the new primary lacked the latest locks. Their jobs ran on, and any other worker could have taken the same locks.",
      fix: `${FENCE} Keep the token counter in a store that survives Redis data loss. A longer TTL or renewal cannot protect a lost key.`,
      followsFrom: ["exclusion: broken assumption"],
      onlyInRounds: true,
    },
    // No check reports this kind of finding any more. It stays defined, because older stored results and generated
    // regression tests name it.
    "linearizability: granted while held": {
      title: "The lock was granted while another worker held it",
      why: "The other holder's lease could not have ended yet.",
      followsFrom: ["exclusion"],
    },
    "late effects: after a lost signal": {
      title: "A worker wrote although it had been told that its lock was lost",
      why: "The lock reported that it was lost, but the job kept running.",
      fix: "Pass the lock's abort signal to the job, and check it right before each write.",
    },
    "late effects: after a long stop": {
      title: "A worker wrote after a pause that was longer than its lease",
      why: "The lease expired while the whole worker was paused, as in a long garbage collection.",
      fix: `Renewal does not help, because a paused worker cannot renew. ${FENCE}`,
      followsFrom: ["exclusion: expired hold"],
      outlivedLease: true,
      harmlessWhenFenced: true,
      timed: true,
    },
    "late effects: after the promise": {
      title: "A worker wrote after its lease had expired",
      why: "The job outlasted its lease, and the lease was not renewed in time.",
      fix: "Renew the lock while the job runs, or use a longer TTL. Use a fencing token to reject any write that still comes after expiry.",
      followsFrom: ["exclusion: expired hold", "validity: dead grant"],
      outlivedLease: true,
      harmlessWhenFenced: true,
      timed: true,
    },
  },
  claim: "lock: mutual exclusion",
  tested(round) {
    const asking = [...round.index.executions.values()];
    const contested = asking.filter(
      (execution) =>
        execution.acquires.length > 0 &&
        round
          .holdsNamed(execution.key ?? "")
          .slice(0, 1)
          .some((first) => first.execution !== execution),
    );
    const hasFaults = !isPerformanceOnly(round.plan);
    const isMeant = hasRivalLoops(round.plan) || (hasFaults && round.plan.load.kind === "open");
    return contested.length === 0 && !isMeant
      ? "no two workers requested the same lock"
      : { "contested acquires": contested.length };
  },
  whyNotTested: explainNeverAcquired,
  cases: (round) => [
    ...findHolderOverlaps(round).flatMap((overlap) => (starvedMs(round, overlap) === undefined ? [overlap.case] : [])),
    ...lateEffectsOf(round),
    ...findLocksLostInFailovers(round),
  ],
  doubts: (round) => [
    ...explainUncountedLosses(round),
    ...findHolderOverlaps(round).flatMap((overlap) => {
      const waitedMs = starvedMs(round, overlap);
      if (waitedMs === undefined) return [];
      const who = workerName(overlap.earlier.execution);
      return `The machine was too busy: ${whoHeld(overlap)}, and ${who} had to wait up to ${formatMilliseconds(waitedMs)} for a CPU when its lock was due for renewal.`;
    }),
  ],
};

export interface LockHolderOverlap extends OverlappingHolders {
  startNs: number;
  endNs: number;
}

/** The time that a lock's timer may take to tell the job that its lease has ended. */
export const LOSS_SIGNAL_GRACE_NS = 25e6;
/** Servers and wall clocks count whole milliseconds. So a lease may end 1 ms early. */
const ROUNDING_NS = 1e6;

/** Finds each grant after which a lock had more holders than it allows, for a nonzero time. */
export const findHolderOverlaps = memoizePerObject((round: LockRound): (LockHolderOverlap & { case: Anomaly })[] => {
  const overlaps: (LockHolderOverlap & { case: Anomaly })[] = [];
  const active = new Map<string, LockHold[]>();
  const certain = round.holds.map((hold) => ({ ...trimClockError(hold), hold })).sort((a, b) => a.startNs - b.startNs);
  for (const { hold: later, startNs, endNs } of certain) {
    const others = (active.get(later.key) ?? []).filter(
      (hold) => trimClockError(hold).endNs > startNs + (hold.endedBy === "lost" ? LOSS_SIGNAL_GRACE_NS : 0),
    );
    active.set(later.key, endNs > startNs ? [...others, later] : others);
    if (endNs <= startNs) continue;
    // An expired holder must not mask a violation among the holders whose leases were still valid.
    const valid = others.filter((hold) => !hasExpired(hold, leaseAt(round, hold, startNs), startNs));
    const shown = valid.length >= round.capabilities.holders ? valid : others;
    if (shown.length < round.capabilities.holders) continue;
    const earlier = shown.find((hold) => !valid.includes(hold)) ?? shown[0]!;
    const holders = [...shown, later];
    const overlap = { earlier, later, holders, startNs, endNs: Math.min(endNs, trimClockError(earlier).endNs) };
    overlaps.push({ ...overlap, case: anomalyOf(round, overlap) });
  }
  return overlaps;
});

const hasExpired = ({ errorNs }: LockHold, { endNs }: PromisedLease, atNs: number): boolean =>
  endNs - errorNs - ROUNDING_NS <= atNs;

function anomalyOf(round: LockRound, overlap: LockHolderOverlap): Anomaly {
  const { earlier, later, holders, startNs, endNs } = overlap;
  const { reason, notes, ...explained } =
    endedLease(round, overlap) ?? lostKey(round, overlap) ?? explainSecondHolder(round, overlap);
  const ending = earlier.endNs <= later.endNs ? earlier : later;
  return {
    ...explained,
    atNs: startNs,
    executions: holders.map(({ execution }) => execution),
    weight: endNs - startNs,
    message: () => `${whoHeld(overlap)}: ${reason}.`,
    notes: () => [
      [earlier.acquire.invoke, `${workerName(earlier.execution)} asks for ${earlier.key}`],
      ...holders.map((hold): AnnotatedEvent => {
        const note = `${workerName(hold.execution)} is granted ${hold.key}`;
        const ends = { holdEndsAtNs: Math.round(hold.endNs) };
        return [hold.acquire.end, hold === later ? `${note} too, while the first still holds it` : note, ends];
      }),
      ...notes,
      [ending.endEvent, `${workerName(ending.execution)} ends its hold (${ending.endedBy})`],
    ],
  };
}

function whoHeld({ earlier, holders, startNs, endNs }: LockHolderOverlap): string {
  const names = [...new Set(holders.map(({ execution }) => workerName(execution)))];
  const all = names.join(", ").replace(/, (?!.*, )/, " and ");
  const who = names.length === holders.length ? all : `${formatCountWithNoun(holders.length, "job")} of ${all}`;
  return `${who} ${holders.length === 2 ? "both" : "all"} held ${earlier.key} for ${formatNanoseconds(endNs - startNs)}`;
}

/**
 * Explains two simultaneous lock holders by the expiry of one holder's lease. This takes precedence over any server or
 * clock fault.
 */
function endedLease(round: LockRound, { earlier, later, startNs }: LockHolderOverlap): OverlapExplanation | undefined {
  const leases = [earlier, later].map((hold) => ({ hold, lease: leaseAt(round, hold, startNs) }));
  const ended = leases.find(({ hold, lease }) => hasExpired(hold, lease, startNs));
  if (!ended) return undefined;
  const { hold, lease } = ended;
  const [who, since] = [workerName(hold.execution), formatNanoseconds(startNs - lease.endNs)];
  const leftNs = lease.endNs - lease.from.atNs;
  const note =
    leftNs < 0
      ? `${who} got the lock after its lease had ended`
      : `${who}'s lease expires ${formatNanoseconds(leftNs)} after this event`;
  const tag = "exclusion: expired hold";
  // Two holders after a lease has expired are normally unavoidable. It is still a violation if a quorum lock's acquire
  // returned a lease that had already expired.
  const limit = findGrantAfterExpiry(round, hold)?.isViolation ? undefined : "outlived lease";
  const promised: AnnotatedEvent = [
    hold.acquire.end,
    "it relies on its lease",
    { promiseEndsAtNs: Math.round(lease.endNs) },
  ];
  if (lease.basis !== "automatic renewal")
    return {
      tag,
      limit,
      reason: `${who}'s lease had expired ${since} earlier`,
      notes: [promised, [lease.from, note]],
    };
  const fault = `${lease.from.detail?.name ?? "a fault"} had begun ${since} earlier`;
  return {
    tag,
    limit,
    reason: `${fault}, and ${who} could not renew its lease`,
    notes: [promised, [lease.from, `${who} cannot renew from here`]],
  };
}

/**
 * The lease that a holder could rely on at this time. A self-renewing lock's lease lasts until it reports a loss, or a
 * fault prevents that.
 */
function leaseAt(round: LockRound, hold: LockHold, atNs: number): PromisedLease {
  if (round.renewal !== "auto") return round.promiseOf(hold, atNs);
  const late = findGrantAfterExpiry(round, hold);
  if (late) return { endNs: late.key.endNs, from: hold.acquire.end, basis: "ttl" };
  const fault = renewalStoppedBy(round, hold, atNs);
  const endNs = fault?.startNs ?? (hold.endedBy === "lost" ? hold.endNs : Number.POSITIVE_INFINITY);
  return { endNs, from: fault?.injected ?? hold.acquire.end, basis: "automatic renewal" };
}

/** True if the lock claims to notify this holder when its lease is lost, for example through an abort signal. */
export const signalsLostLock = ({ capabilities }: LockRound, { acquire }: LockHold): boolean =>
  capabilities.tellsLoss || acquire.end.detail?.watchesLease === true;

/** The fault that keeps a worker from renewing its lock, and from noticing that the lock is lost. */
function renewalStoppedBy(round: LockRound, hold: LockHold, atNs: number): FaultWindow | undefined {
  const { worker: number } = hold.execution;
  const pause = round.capabilities.lease === "ttl" ? workerPauseAt(round.index, number, atNs) : undefined;
  if (pause && pause.startNs >= hold.startNs) return pause;
  if (signalsLostLock(round, hold)) return undefined;
  const key = round.decidingKeyOf(hold);
  if (key && key.end?.how !== "expired" && key.end?.how !== "unknown") return undefined;
  // A fault that ended with most of the lease left does not explain a missed renewal, because the lock had time to
  // retry. Nor does a single error reply.
  const leavesTime = ({ effects, endNs }: FaultWindow) =>
    key?.end?.how === "expired" &&
    !effects.link &&
    effects.server !== "gone" &&
    key.endNs - endNs > 0.6 * round.ttlMs * 1e6;
  // Blame the fault for a failed renewal if the lock kept its usual renewal interval, even if the next attempt came too
  // late.
  const failed = findFailedRenewal(round, hold);
  if (failed && !failed.hasStopped) return failed.fault;
  const sinceNs = key
    ? Math.min(findLastLeaseChange(key).atNs, key.endNs - round.ttlMs * 1e6) - round.errorNs
    : (hold.acquire.invoke?.atNs ?? hold.startNs);
  return round
    .faultsDuring({ startNs: sinceNs, endNs: key?.end?.how === "expired" ? key.endNs : atNs }, number)
    .find((fault) => isInterruptingFault(fault) && !fault.effects.hitsOneCommand && !leavesTime(fault));
}

/**
 * Explains an overlap by a fault that removed the first holder's key. With several servers, the fault must have hit one
 * that stored that key, and that the second holder needed for its majority.
 */
function lostKey(round: LockRound, { earlier, later }: LockHolderOverlap): OverlapExplanation | undefined {
  const askedNs = Math.min(
    ...[earlier, later].map(({ acquire, startNs, errorNs }) => (acquire.invoke?.atNs ?? startNs) - errorNs),
  );
  const keys = round.keysOf(earlier);
  const broken: Pick<DataLossOrClockFault, "name" | "event" | "nodes">[] = [
    ...listDataLossOrClockFaults(round.index, askedNs, later.startNs),
    // A server can also lose a key without a planned fault, such as when its memory is full.
    ...keys.flatMap(({ node, end, endNs }) => {
      const name = end?.event?.detail.kind === "command" ? "flush" : "eviction";
      return end?.how === "lost" && end.event && endNs <= later.startNs
        ? [{ name, event: end.event, nodes: [node] } as const]
        : [];
    }),
  ];
  const mayHaveKey = (node: number) =>
    keys.some((key) => key.node === node) ||
    round.isUnknown(earlier.key, { startNs: askedNs, endNs: later.startNs }, node);
  const hitting = (node: number) => broken.find((one) => faultAffectsNode(one, node) && mayHaveKey(node));
  const taken = round.keysOf(later).map(({ node }) => node);
  const isKnown = round.capabilities.nodes > 1 && keys.length >= round.quorum;
  if (isKnown && taken.filter((node) => !hitting(node)).length >= round.quorum) return undefined;
  const fault = isKnown ? [...taken, ...keys.map(({ node }) => node)].map(hitting).find(Boolean) : broken[0];
  if (!fault) return undefined;
  const reason = `${withArticle(fault.name)} had happened in between`;
  return { tag: "exclusion: broken assumption", limit: "lost writes", reason, notes: [[fault.event, fault.name]] };
}

/**
 * How long a self-renewing lock's holder waited for a CPU. Undefined unless that wait explains why the holder's key
 * expired.
 */
function starvedMs(round: LockRound, { earlier, startNs }: LockHolderOverlap): number | undefined {
  const key = round.decidingKeyOf(earlier);
  if (round.renewal !== "auto" || key?.end?.how !== "expired" || round.capabilities.isSimulated) return undefined;
  if (key.endNs > startNs + round.errorNs) return undefined;
  const next = round.renewalsOf(earlier).find((event) => round.timeOf(event) > key.endNs);
  const actedNs = next ? round.timeOf(next) : earlier.endedBy === "release" ? Number.POSITIVE_INFINITY : earlier.endNs;
  const longestMs = longestCpuWaitMs(round, earlier, findLastLeaseChange(key).atNs, Math.min(actedNs, earlier.endNs));
  return Math.min(actedNs, earlier.endNs) - key.endNs <= longestMs * 1e6 ? longestMs : undefined;
}

/** The longest time that a lock holder waited for a CPU within the period, in ms. */
export function longestCpuWaitMs({ index }: LockRound, { execution }: LockHold, fromNs: number, toNs: number): number {
  const isWithin = ({ worker: number, atNs }: HistoryEvent) =>
    number === execution.worker && atNs >= fromNs && atNs <= toNs + WORKER_SAMPLE_INTERVAL_NS;
  return Math.max(0, ...index.samples.filter(isWithin).map((sample) => sampledCpuWaitMs(index, sample)));
}

/** Finds writes that a worker made after it could no longer rely on its lock. */
function lateEffectsOf(round: LockRound): Anomaly[] {
  const done = new Set(
    [...effectsByJob(round.index).values()].flatMap((effects) => effects.map(({ execution }) => execution)),
  );
  return round.holds
    .filter(({ execution }) => done.has(execution.id))
    .flatMap((hold) =>
      hold.execution.effects.flatMap(({ invoke }) => (invoke && lateEffect(round, hold, invoke)) || []),
    );
}

function lateEffect(round: LockRound, hold: LockHold, effect: HistoryEvent): Anomaly | undefined {
  const { execution, startNs, acquire } = hold;
  const { atNs } = effect;
  const late = (kind: string, byNs: number, when: string, ...notes: AnnotatedEvent[]): Anomaly => ({
    tag: `late effects: ${kind}`,
    atNs,
    executions: [execution],
    weight: byNs,
    limit:
      kind === "after a lost signal" || findGrantAfterExpiry(round, hold)?.isViolation ? undefined : "outlived lease",
    message: () => `${workerName(effect)} did the work of ${effect.job ?? execution.id} ${when}.`,
    notes: () => [
      [acquire.end, `${workerName(execution)} is granted ${hold.key}`],
      ...notes,
      [effect, "it does its work anyway"],
    ],
  });
  const lost = execution.lost.find((signal) => signal.atNs >= startNs && signal.atNs < atNs);
  if (lost) {
    const when = `${formatNanoseconds(atNs - lost.atNs)} after it had been told that its lock was lost`;
    return late("after a lost signal", atNs - lost.atNs, when, [lost, "it is told that the lock is lost"]);
  }
  if (round.capabilities.lease !== "ttl") return undefined;
  const ttlNs = round.ttlMs * 1e6;
  const stop = workerPauses(round.index, execution.worker).find(
    (pause) => Math.min(pause.endNs, atNs) - Math.max(pause.startNs, startNs) - hold.errorNs > ttlNs,
  );
  if (stop) {
    const note: AnnotatedEvent = [stop.healed ?? stop.injected, "it resumes after a pause longer than the TTL"];
    return late("after a long stop", atNs - startNs - ttlNs, "after a pause that was longer than the TTL", note);
  }
  if (round.renewal === "auto") return undefined;
  const { endNs, from, basis } = round.promiseOf(hold, atNs);
  // The write is not late if the lease was still running. The same goes for a lease that seems to end before acquire
  // was called, which only a clock jump can cause.
  if (endNs > atNs || endNs < (acquire.invoke?.atNs ?? 0)) return undefined;
  // Before reporting a write as late, check whether the Redis key still existed. It may outlive the requested TTL, and
  // a lock that chooses its own TTL may have renewed it unobserved.
  const key = round.decidingKeyOf(hold);
  const { choosesTtl, tellsLoss } = round.capabilities;
  // A wrapper such as `withLock` may have waited for the lock, so its lease may start as late as the grant.
  const mayStay = key ? key.endNs + round.errorNs > atNs : choosesTtl || (!tellsLoss && atNs < startNs + ttlNs);
  if (basis === "ttl" && mayStay) return undefined;
  const note: AnnotatedEvent = [from, `the lease ends ${formatNanoseconds(endNs - from.atNs)} after this`];
  const promised: AnnotatedEvent = [acquire.end, "it relies on its lease", { promiseEndsAtNs: Math.round(endNs) }];
  return late(
    "after the promise",
    atNs - endNs,
    `${formatNanoseconds(atNs - endNs)} after its lease had expired`,
    note,
    promised,
  );
}
