import type { Check, CheckedRun, Evidence } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { oncePerObject } from "../../core/collections.ts";
import { duration, withArticle } from "../../core/words.ts";
import { brokenAssumptionsBetween } from "../../history/fault-windows.ts";
import {
  capabilitiesOf,
  clockErrorNs,
  type Execution,
  indexRound,
  isPlainRefusal,
  lockRounds,
  type RecordedCall,
  type RoundIndex,
} from "../../history/round-index.ts";
import { type Case, commandOf, excerpt, findingsOf, worker } from "./findings.ts";
import { shortestTtlMs, storedKeysOfToken } from "./hold-commands.ts";
import { isGranted } from "./holds.ts";
import { FREE, linearize, MAX_ORDERS, type ModelOperation, type Unexplained } from "./linearize.ts";
import { serverKeys } from "./server-keys.ts";
import { isOutcomeUnknown, leftoverOf, mayHaveFailed, takenWithoutGrant } from "./taken-times.ts";
import { carriedOutNs } from "./trace-times.ts";

const CLASSES = {
  "granted while held": {
    title: "The lock was granted although somebody held it",
    why: "No order of the calls explains this answer: the key was held, and its lease could not have ended yet.",
    fix: "Take the key with one command (SET NX PX), and grant the lock only if Redis answers OK.",
    followsFrom: [
      "exclusion: broken promise",
      "exclusion: released early",
      "exclusion: same holder",
      "exclusion: worker's clock",
    ],
    suspicion: true,
  },
  "released without holding": {
    title: "A release succeeded although the worker did not hold the lock",
    why: "No order of the calls explains this answer: the lease was over, or the key belonged to somebody else.",
    fix: "Compare the token and delete the key in one Lua script. If the script deleted nothing, answer that the worker is not the owner.",
    followsFrom: ["ownership: deleted", "exclusion: same holder", "exclusion: released early"],
  },
  "extended without holding": {
    title: "A renewal succeeded although the worker did not hold the lock",
    why: "No order of the calls explains this answer: the lease was over, or the key belonged to somebody else.",
    fix: "Compare the token and extend the key in one Lua script. If the script extended nothing, answer that the worker is not the owner.",
  },
  "owner told it is not": {
    title: "A worker was told that it does not hold the lock, although it did",
    why: "No order of the calls explains this answer: the key was its own, and its lease could not have ended yet.",
    fix: "Check how the lock compares its token with the value in Redis, and what it answers when a command is sent a second time.",
    followsFrom: ["ownership: deleted", "ownership: replaced", "exclusion: worker's clock", "exclusion: same holder"],
  },
  "failed release freed the key": {
    title: "A release answered that it had failed, but the key was free after it",
    why: 'The answer "failed" says that the worker still has the key. The next worker was right to take it.',
    fix: 'Answer "released" if Redis deleted the key. If an error or a lost reply leaves this open, answer "unknown".',
    suspicion: true,
  },
  "broken assumption": {
    title: "A worker lost its lock, because Redis lost the key or its clock moved",
    why: "The lock told the truth: the key was gone before the end of its lease. Until then, the job went on without a lock.",
    fix: "Let the resource check a fencing token, and keep the counter of the tokens where such a fault cannot reach it. A longer TTL or renewal does not help.",
    followsFrom: ["exclusion: broken assumption"],
  },
  "refused while free": {
    title: "The lock was refused although nobody held it",
    why: "No order of the calls explains this answer: no lease could still have run.",
    fix: "Look in the evidence for a key that was left behind. Delete the key at the release, and write it together with its TTL. A fair lock that lets another worker go first must give this as the reason of its refusal.",
    followsFrom: ["liveness: left by a release", "liveness: left by a refusal"],
    suspicion: true,
  },
} as const;

/**
 * The answers of all operations on a key must fit one order in which the operations can have happened.
 * @param maxOrders how many orders are looked at before the check gives up
 */
export const linearizabilityWithin = (maxOrders: number): Check => ({
  name: "linearizability",
  summary: "The answers of a lock make sense in some order of its calls",
  classes: CLASSES,
  timed: true,
  check(run) {
    const cases = lockRounds(run)
      .map(indexRound)
      .filter((index) => capabilitiesOf(index).decides)
      .flatMap((index) => casesIn(index, run, maxOrders));
    return findingsOf(linearizability.name, cases, "key");
  },
  // There is a doubt only if no key could be judged. A wrapper such as `withLock` causes no doubt: its releases carry
  // too little information for this check to matter.
  doubts: (run) =>
    lockRounds(run)
      .map(indexRound)
      .filter((index) => capabilitiesOf(index).decides && capabilitiesOf(index).tellsLoss)
      .map((index) => verdictsOf(index, run.plan, maxOrders))
      .filter((keys) => keys.length > 0 && keys.every(({ verdict }) => verdict.linearizable === "too many orders"))
      .map(
        ([first]) =>
          `The calls on ${first!.key} can have happened in too many orders to look at them all, because many of them were under way at once. So nobody knows whether their answers make sense.`,
      )
      .slice(0, 1),
});

export const linearizability = linearizabilityWithin(MAX_ORDERS);

function casesIn(index: RoundIndex, { plan }: CheckedRun, maxOrders: number): Case[] {
  return verdictsOf(index, plan, maxOrders).flatMap(({ key, operations, verdict }) =>
    verdict.linearizable === false ? [describe(index, key, operations, verdict.unexplained)] : [],
  );
}

interface KeyVerdict {
  key: string;
  operations: readonly LockOperation[];
  verdict: ReturnType<typeof linearize<Source>>;
}

const knownVerdicts = oncePerObject((_: RoundIndex): { verdicts?: readonly KeyVerdict[] } => ({}));

/** The verdict for each key. Verdicts are cached: the search is slow, and both findings and doubts need it. */
function verdictsOf(index: RoundIndex, plan: LockPlan, maxOrders: number): readonly KeyVerdict[] {
  const known = knownVerdicts(index);
  known.verdicts ??= [...lockOperations(index, plan)].map(([key, operations]) => ({
    key,
    operations,
    verdict: linearize(operations, maxOrders),
  }));
  return known.verdicts;
}

const CLASS_OF: Record<ModelOperation["kind"], keyof typeof CLASSES> = {
  acquire: "granted while held",
  release: "released without holding",
  leave: "released without holding",
  extend: "extended without holding",
  "not-owner": "owner told it is not",
  refused: "refused while free",
  expire: "refused while free",
};

function describe(
  index: RoundIndex,
  key: string,
  operations: readonly LockOperation[],
  { operation: unexplained, possible }: Unexplained<Source>,
): Case {
  const denied = deniedRelease(index, key, operations, { operation: unexplained, possible });
  const operation = denied?.release ?? unexplained;
  const hasFailed = denied?.release.kind === "release";
  const answer = hasFailed ? "told that its release had failed" : ANSWERS[operation.kind];
  const holders = operations.filter((each) => each.kind === "acquire" && possible.includes(each.hold));
  const fromNs = Math.min(operation.calledNs, ...holders.map(({ calledNs }) => calledNs));
  const [assumption] = brokenAssumptionsBetween(index, fromNs, operation.returnedNs);
  const isLost = assumption && !denied && operation.kind === "not-owner";
  const ownClass = hasFailed ? "failed release freed the key" : CLASS_OF[operation.kind];
  const kind = isLost ? "broken assumption" : ownClass;
  const execution = operation.source?.execution;
  const leftover =
    kind === "refused while free" && !assumption ? leftoverOf(index, key, operation.returnedNs) : undefined;
  const label = assumption ? ` ${capital(withArticle(assumption.name))} had happened in between.` : "";
  const deleted = denied?.deletion ? ` ${commandOf(denied.deletion)} had deleted its key during this call.` : "";
  const resent =
    denied && !hasFailed ? " If a client sends a release again after a lost reply, the second one finds no key." : "";
  return {
    index,
    class: kind,
    weight: assumption ? 0 : 1,
    message: `On ${key}, ${execution ? worker(execution) : "a worker"} was ${answer}, and no order of the operations explains it.${label}${deleted}${resent}${leftover ? ` ${leftover.message}` : ""}`,
    evidence: () => [
      ...excerpt(
        ...holders.slice(0, 3).flatMap((holder) => evidenceOfHolder(holder, operations)),
        ...(possible.includes(FREE) ? lastRelease(operations, operation) : []),
        ...(leftover?.evidence ?? []),
        [assumption?.event, assumption?.name ?? ""],
        [denied?.deletion, "this deletes the key"],
        [operation.source?.invoke, "this is asked for"],
        [operation.source?.end, `and answered: ${answer}`],
      ),
    ],
  };
}

/**
 * A release of the holder that deleted its key, and still answered "not the owner" or "failed". The search may then stop at
 * the grant to the next worker, although this grant is right.
 */
function deniedRelease(
  index: RoundIndex,
  key: string,
  operations: readonly LockOperation[],
  { operation, possible }: Unexplained<Source>,
): { release: LockOperation; deletion?: HistoryEvent } | undefined {
  const atNs = carriedOutNs(index);
  const { interferences } = serverKeys(index);
  for (const { kind, hold, source } of operations) {
    if (kind !== "acquire" || !source || !possible.includes(hold)) continue;
    const { execution, end: grant } = source;
    const call = execution.releases.find(({ end }) => end && end.atNs >= (grant?.atNs ?? 0));
    if (call?.end?.phase !== "fail") continue;
    const times = timesOf(call, clockErrorNs(index, execution));
    const release: LockOperation = {
      kind: wasNotOwner(call) ? "not-owner" : "release",
      hold,
      source: { execution, ...call },
      ...times,
    };
    const untilNs = Math.min(times.returnedNs, operation.returnedNs);
    const stored = storedKeysOfToken(index)(key, grant?.token).at(-1);
    // The trace shows only the end of a key that is a string. For other keys, the next grant shows it.
    if (!stored && release.kind === "release" && operation.kind === "acquire" && times.calledNs <= untilNs)
      return { release };
    const end = stored?.end;
    if (end?.how !== "deleted" || interferences.some(({ event }) => event === end.event)) continue;
    if (atNs(end.event) >= times.calledNs && atNs(end.event) <= untilNs) return { release, deletion: end.event };
  }
  return undefined;
}

const ANSWERS: Record<ModelOperation["kind"], string> = {
  acquire: "granted the key",
  release: "told that it released the key",
  leave: "told that it released the key",
  extend: "told that it extended its hold",
  "not-owner": "told that it is not the owner",
  refused: "refused",
  expire: "past its time",
};

type Line = readonly [Evidence | undefined, string];

/** A hold that had the key in one of the possible orders, and the time from which it could have expired. */
function evidenceOfHolder(holder: LockOperation, operations: readonly LockOperation[]): Line[] {
  const of = operations.filter(({ hold }) => hold === holder.hold);
  const expires = of.find((each) => each.kind === "expire");
  const renewal = of.findLast((each) => each.kind === "extend");
  const from = (renewal ?? holder).source?.invoke;
  const until = expires && from ? `; it cannot expire within ${duration(expires.calledNs - from.atNs)} from here` : "";
  const { source } = holder;
  return [
    [source?.invoke, `a hold is asked for${from === source?.invoke ? until : ""}`],
    [source?.end, source?.end?.phase === "ok" ? "and granted" : "and nobody knows whether it was granted"],
    ...(renewal ? [[renewal.source?.invoke, `the hold is extended${until}`] as const] : []),
  ];
}

/** The release after which the key was free. */
function lastRelease(operations: readonly LockOperation[], { returnedNs }: LockOperation): Line[] {
  const released = operations
    .filter(
      (each) => (each.kind === "release" || each.kind === "leave") && !each.optional && each.calledNs < returnedNs,
    )
    .reduce<LockOperation | undefined>(
      (last, each) => (last && last.returnedNs > each.returnedNs ? last : each),
      undefined,
    );
  const { source } = released ?? {};
  const threw = source?.execution?.skips.find(({ outcome }) => outcome === "failed");
  return [
    [threw, "its job threw"],
    [source?.end, "the key is released, and free"],
  ];
}

const capital = (text: string): string => `${text.charAt(0).toUpperCase()}${text.slice(1)}`;

/** The call in the history to which an operation of the model belongs. */
interface Source {
  execution: Execution;
  invoke?: HistoryEvent;
  end?: HistoryEvent;
}

type LockOperation = ModelOperation<Source>;

/**
 * The operations of each key for the model.
 *
 * - A call that surely failed is left out.
 * - An acquire or a release without a known answer may take effect at any later time, or never.
 * - A refusal counts only for a lock on one node, and only if it has no reason of its own. On several nodes, all who ask at
 *   once may be refused.
 */
function lockOperations(index: RoundIndex, plan: LockPlan): Map<string, LockOperation[]> {
  const ttlNs = shortestTtlMs(index, plan) * 1e6;
  const { nodes, lease, tellsLoss } = capabilitiesOf(index);
  const quorum = nodes > 1;
  const byKey = new Map<string, LockOperation[]>();
  let holds = 0;
  for (const execution of index.executions.values()) {
    const { key, acquires } = execution;
    const errorNs = clockErrorNs(index, execution);
    if (key === undefined || acquires.length === 0) continue;
    let operations = byKey.get(key);
    if (!operations) {
      operations = [];
      byKey.set(key, operations);
    }
    acquires.forEach((acquire, position) => {
      const { invoke, end } = acquire;
      if (isGranted(acquire) || !end || isOutcomeUnknown(index, acquire)) {
        if (!invoke && !end) return;
        const until = acquires.slice(position + 1).find(isGranted)?.end.atNs ?? Number.POSITIVE_INFINITY;
        // If the key outlives the lease, a worker can release its own key after the lease has ended.
        const outlivesLease = storedKeysOfToken(index)(key, end?.token).some(
          ({ leaseEndMs }) => leaseEndMs !== undefined,
        );
        const hold: HoldToDescribe = {
          hold: holds,
          execution,
          acquire,
          until,
          ttlNs,
          errorNs,
          quorum,
          tellsLoss: tellsLoss && !outlivesLease,
          mayHaveFailed: (release) => mayHaveFailed(index, release),
        };
        if (lease === "connection") hold.endsWithProcessNs = diedAfterNs(index, execution);
        holdOperations(operations, hold);
        holds += 1;
      } else if (takenWithoutGrant(index).has(end)) {
        // This acquire had the key for a while. Other workers may have been refused because of that.
        const times = timesOf(acquire, errorNs);
        const source = { execution, ...acquire };
        for (const kind of ["acquire", "release"] as const) {
          operations.push({ kind, hold: holds, ...times, optional: true, source });
        }
        holds += 1;
      } else if (!quorum && isPlainRefusal(acquire)) {
        operations.push({
          kind: "refused",
          hold: FREE,
          ...timesOf(acquire, errorNs),
          source: { execution, ...acquire },
        });
      }
    });
  }
  return byKey;
}

interface HoldToDescribe {
  hold: number;
  execution: Execution;
  acquire: RecordedCall;
  /** When the same execution was granted the lock again. Later calls belong to that grant. */
  until: number;
  ttlNs: number;
  /** How far the times may be from the truth, ns. */
  errorNs: number;
  /** True: the lock has several servers. */
  quorum: boolean;
  /** False: a release that succeeded may have found that the hold was over. */
  tellsLoss: boolean;
  mayHaveFailed(release: RecordedCall): boolean;
  /** For a lock that is held as long as the connection is open: from when on it may have been closed. */
  endsWithProcessNs?: number;
}

/** When the connections of a process may have closed: after its last event. A process that has not ended keeps them. */
function diedAfterNs(index: RoundIndex, { worker, incarnation }: Execution): number {
  const process = index.incarnations.get(`${worker}.${incarnation}`);
  return (process?.ended && process.lastOwn?.atNs) ?? Number.POSITIVE_INFINITY;
}

/** Scripts read the time of Redis in whole milliseconds. So a lease may end this much earlier, ns. */
const WHOLE_MS_NS = 1e6;

function holdOperations(operations: LockOperation[], described: HoldToDescribe): void {
  const { hold, execution, acquire, until, ttlNs, errorNs } = described;
  const optional = !isGranted(acquire);
  const push = (kind: LockOperation["kind"], call: RecordedCall, mayNeverHappen: boolean) => {
    const operation = { kind, hold, ...timesOf(call, errorNs), source: { execution, ...call } };
    operations.push(
      mayNeverHappen ? { ...operation, optional: true, returnedNs: Number.POSITIVE_INFINITY } : operation,
    );
  };
  push("acquire", acquire, optional);
  // A lock that got no answer in time may delete the key that it may have taken.
  if (optional) push("release", acquire, true);

  const { calledNs } = timesOf(acquire, errorNs);
  const own = (call: RecordedCall) => {
    const atNs = timesOf(call, 0).calledNs;
    return atNs >= timesOf(acquire, 0).calledNs && atNs < until;
  };
  let renewedNs = calledNs;
  for (const extension of execution.extends.filter(own)) {
    if (extension.end?.phase === "ok") {
      push("extend", extension, false);
      renewedNs = Math.max(renewedNs, timesOf(extension, errorNs).calledNs);
    } else if (wasNotOwner(extension)) push("not-owner", extension, false);
    // Some locks give the hold up when they could not extend it.
    else push("release", extension, true);
  }
  const diedNs = described.endsWithProcessNs;
  const expiresNs = diedNs === undefined ? renewedNs + ttlNs - WHOLE_MS_NS : diedNs - errorNs;
  for (const release of execution.releases.filter(own)) {
    // The release may delete the key on some servers at once, and reach the others only after the lease.
    if (described.quorum && wasNotOwner(release) && timesOf(release, errorNs).returnedNs >= expiresNs)
      push("release", release, true);
    if (release.end?.phase === "ok" && described.tellsLoss) push("release", release, false);
    else if (release.end?.phase === "ok") push("leave", release, described.mayHaveFailed(release));
    else if (!release.end || release.end.phase === "info") push("release", release, true);
    else if (wasNotOwner(release)) push("not-owner", release, false);
  }
  operations.push({ kind: "expire", hold, calledNs: expiresNs, returnedNs: Number.POSITIVE_INFINITY, optional: true });
}

function wasNotOwner({ end }: RecordedCall): boolean {
  return end?.phase === "fail" && end.outcome === "not-owner";
}

/**
 * The time of a call, which is never taken to be shorter than it was. If the event says how long the call took, that counts.
 */
function timesOf({ invoke, end }: RecordedCall, errorNs: number): { calledNs: number; returnedNs: number } {
  const tookNs = end?.detail?.tookNs;
  const calledNs = end && typeof tookNs === "number" ? end.atNs - tookNs : ((invoke ?? end)?.atNs ?? 0);
  return { calledNs: calledNs - errorNs, returnedNs: (end?.atNs ?? Number.POSITIVE_INFINITY) + errorNs };
}
