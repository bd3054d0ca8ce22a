import type { HistoryEvent } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { greatest, groupBy, oncePerObject } from "../../core/collections.ts";
import { endOfRoundNs, faultWindows, intersects, isInterruption } from "../../history/fault-windows.ts";
import {
  capabilitiesOf,
  clockErrorNs,
  type Execution,
  type RecordedCall,
  type RoundIndex,
} from "../../history/round-index.ts";
import { commandOf } from "./findings.ts";
import { renewalOf } from "./hold-commands.ts";
import { type Hold, holdsOf, isGranted } from "./holds.ts";
import type { StoredKey } from "./key-replay/known-keys.ts";
import { isCollectionChange, isTry, ttlOf } from "./redis-commands.ts";
import { serverKeys } from "./server-keys.ts";
import { senderOfCommand } from "./trace-senders.ts";
import { COMMAND_TIME_ERROR_NS, carriedOutNs } from "./trace-times.ts";

// A refusal is wrong only if the key was surely free. So the checks must know when a key may have been taken.
// A hold takes the key. An acquire that was not granted may have taken it, too, in four ways:
// 1. The acquire never returned, or it reported that its outcome is unknown.
// 2. It threw an error, and the trace does not rule out that it wrote the key (`mayHaveTakenAndThrown`).
// 3. It may have taken the key and deleted it again, and the trace cannot show this (`mayHaveGivenBack`).
// 4. The trace shows that it took the key, and until when (`takenWithoutGrant`).
// `isOutcomeUnknown` is true in the first three cases. `takenTimesOf` combines all four with the holds.
// `leftoverOf` excuses nothing: it finds a key that the lock left behind by mistake, as evidence for a finding.

/** A time in which a key may be taken in Redis. It is never shorter than the truth, so that no lock is accused wrongly. */
export interface TakenTime {
  execution: Execution;
  startNs: number;
  endNs: number;
  /** Nobody knows whether this acquire took the key. If it did, then once, for one TTL, at some moment within this time. */
  isUncertain?: boolean | undefined;
}

/**
 * True if a call may hide an error, because a fault was active during it. A wrapper such as `withLock` can swallow the
 * error of the command that deletes its key. Then the key stays until its lease ends.
 */
export function mayHaveFailed(index: RoundIndex, { invoke, end }: RecordedCall): boolean {
  if (capabilitiesOf(index).tellsLoss || !end) return false;
  return isInFault(index, (invoke ?? end).atNs, end.atNs);
}

/** A wrapper such as `withLock` may delete its key after it has returned. True if a fault may have prevented that deletion. */
const mayMissLateDeletion = (index: RoundIndex, { atNs }: HistoryEvent, withinNs: number): boolean =>
  !capabilitiesOf(index).tellsLoss && isInFault(index, atNs, atNs + withinNs);

const isInFault = (index: RoundIndex, fromNs: number, toNs: number): boolean =>
  faultWindows(index).some((window) => intersects(window, fromNs, toNs));

/**
 * The taken times of each key, in the order in which they began. A taken time ends when the release is confirmed. Without a
 * release it ends one TTL after the last sign that the worker used the lock. An acquire without a known answer may have taken
 * the key as well.
 */
export function takenTimesOf(index: RoundIndex, { ttlMs }: LockPlan): Map<string, TakenTime[]> {
  const { lease, choosesTtl } = capabilitiesOf(index);
  // A wrapper such as `withLock` declares neither its TTL nor its renewals, and the checks follow only keys that are strings.
  const isLeaseHidden = choosesTtl && serverKeys(index).storedKeys.length === 0;
  const ttlNs = (isLeaseHidden ? longestTracedTtlMs(index, ttlMs) : ttlMs) * 1e6;
  const renewing = isLeaseHidden || renewalOf(index) === "auto";
  const takenTimes = new Map<string, TakenTime[]>();
  const add = (key: string | undefined, taken: TakenTime) => {
    if (key === undefined) return;
    const others = takenTimes.get(key);
    if (others) others.push(taken);
    else takenTimes.set(key, [taken]);
  };
  for (const { key, execution, acquire, endNs: believedNs, errorNs } of holdsOf(index)) {
    const startNs = (acquire.invoke ?? acquire.end).atNs;
    const released = execution.releases.find(
      (release) =>
        release.end?.phase === "ok" &&
        release.end.atNs >= startNs &&
        !mayHaveFailed(index, release) &&
        !mayMissLateDeletion(index, release.end, ttlNs),
    )?.end;
    const signs = [
      acquire.end.atNs,
      ...execution.extends.filter(mayHaveWorked).map((extend) => returnedNs(index, execution, extend)),
    ];
    const lastSign = Math.max(...signs, renewing ? believedNs : 0);
    const endNs = released ? released.atNs : lastSign + ttlNs;
    add(key, { execution, startNs: startNs - errorNs, endNs: endNs + errorNs });
  }
  for (const { key, ...taken } of takenWithoutGrant(index).values()) add(key, taken);
  for (const execution of index.executions.values()) {
    for (const acquire of execution.acquires) {
      if (acquire.invoke && isOutcomeUnknown(index, acquire)) {
        const errorNs = clockErrorNs(index, execution);
        const takenNs = lastUngrantedWriteNs(index).get(execution.key ?? "") ?? 0;
        const endNs = Math.max(carriedOutByNs(index, execution, acquire), takenNs) + ttlNs + errorNs;
        const startNs = acquire.invoke.atNs - errorNs;
        add(execution.key, { execution, startNs, endNs, isUncertain: lease === "ttl" });
      }
    }
  }
  for (const list of takenTimes.values()) list.sort((a, b) => a.startNs - b.startNs);
  return takenTimes;
}

/** A lease that is this many times longer than asked has a mistaken unit. Rounding, or the shortest TTL of a library, adds less. */
export const LONG_LEASE_FACTOR = 100;

function longestTracedTtlMs({ trace }: RoundIndex, askedMs: number): number {
  return trace
    .flatMap((event) => (event.detail?.kind === "command" ? (ttlOf(event) ?? []) : []))
    .filter((ttlMs) => ttlMs < LONG_LEASE_FACTOR * askedMs)
    .reduce((longest, ttlMs) => Math.max(longest, ttlMs), askedMs);
}

/**
 * When each key was last written with a token that no worker was granted. A delayed command can write it long after its
 * acquire gave up.
 */
const lastUngrantedWriteNs = oncePerObject((index: RoundIndex): ReadonlyMap<string, number> => {
  const ungranted = groupBy(ungrantedKeys(index), ({ key }) => key);
  const atNs = carriedOutNs(index);
  return new Map([...ungranted].map(([key, storedKeys]) => [key, Math.max(...storedKeys.map(({ set }) => atNs(set)))]));
});

function ungrantedKeys(index: RoundIndex): StoredKey[] {
  const granted = new Set(holdsOf(index).map(({ acquire }) => acquire.end.token));
  return serverKeys(index).storedKeys.filter(({ token }) => !granted.has(token));
}

/** True if it is not known whether this acquire took the key. */
export function isOutcomeUnknown(index: RoundIndex, { end }: RecordedCall): boolean {
  return !end || end.phase === "info" || mayHaveTakenAndThrown(index).has(end) || mayHaveGivenBack(index).has(end);
}

/** The times in which a key was still there because the release had given it a last, short TTL. Locks for scheduled jobs do so. */
const keptKeys = oncePerObject((index: RoundIndex): readonly { key: string; fromNs: number; untilNs: number }[] => {
  const atNs = carriedOutNs(index);
  const stored = groupBy(serverKeys(index).storedKeys, ({ key }) => key);
  return holdsOf(index).flatMap(({ key, execution }) =>
    execution.releases.flatMap(({ invoke, end }) => {
      const fromNs = (invoke ?? end)?.atNs ?? 0;
      const untilNs = end?.atNs ?? Number.POSITIVE_INFINITY;
      return (stored.get(key) ?? []).flatMap(({ extensions, ttlMs }) => {
        const last = extensions.at(-1);
        const isGiven = last !== undefined && atNs(last) >= fromNs && atNs(last) <= untilNs;
        // Redis takes the time in whole milliseconds.
        return isGiven ? [{ key, fromNs, untilNs: atNs(last) + (ttlMs ?? 0) * 1e6 + COMMAND_TIME_ERROR_NS }] : [];
      });
    }),
  );
});

/**
 * The returns of unsuccessful acquires that may have taken the key and deleted it again, because the reply came too
 * late. Other workers were then rightly refused. (For a string key, see `takenWithoutGrant`.) Any of these is enough:
 * - The key is a hash, a list or a set, and it changed during the call. The contents of such keys are not tracked.
 * - The trace does not have the key, and a fault may have made the call fail.
 * - A release had left the key with a last, short TTL (`keptKeys`).
 */
const mayHaveGivenBack = oncePerObject((index: RoundIndex): ReadonlySet<HistoryEvent> => {
  const traced = new Set(index.trace.map(({ key }) => key));
  const changes = groupBy(index.trace.filter(isCollectionChange), ({ key = "" }) => key);
  const atNs = carriedOutNs(index);
  return new Set(
    [...index.executions.values()].flatMap(({ key = "", acquires }) =>
      acquires.flatMap((call) => {
        const { invoke, end } = call;
        if (!invoke || end?.phase !== "fail") return [];
        const isWithin = (event: HistoryEvent) => atNs(event) >= invoke.atNs && atNs(event) <= end.atNs;
        const mayHave = traced.has(key)
          ? (changes.get(key) ?? []).some(isWithin)
          : mayHaveFailed(index, call) || (end.outcome === "failed" && isInFault(index, invoke.atNs, end.atNs));
        const isKept = keptKeys(index).some(
          (kept) => kept.key === key && kept.fromNs <= end.atNs && kept.untilNs >= invoke.atNs,
        );
        return mayHave || isKept ? [end] : [];
      }),
    ),
  );
});

/**
 * The returns of acquires that threw an error, but may have taken the key. A wrapper such as `withLock` throws both
 * when it is refused and when a reply times out, so the trace decides. If the trace has no command for the key, every
 * such call counts. Other locks throw only after a failure.
 */
const mayHaveTakenAndThrown = oncePerObject((index: RoundIndex): ReadonlySet<HistoryEvent> => {
  const atNs = carriedOutNs(index);
  const threw = groupBy(
    [...index.executions.values()].flatMap(({ key = "", acquires }) =>
      acquires.flatMap(({ invoke, end }) => (invoke && end?.outcome === "failed" ? [{ key, invoke, end }] : [])),
    ),
    ({ key }) => key,
  );
  const traced = new Set(index.trace.map(({ key }) => key));
  if (capabilitiesOf(index).tellsLoss) {
    // Only string keys are tracked. For other types, it is not known whether the lock took the key before it gave up.
    const followed = new Set(serverKeys(index).storedKeys.map(({ key }) => key));
    const isFollowed = (key: string) => followed.has(key) || !traced.has(key);
    return new Set([...threw].flatMap(([key, calls]) => (isFollowed(key) ? [] : calls.map(({ end }) => end))));
  }
  const untraced = [...threw].flatMap(([key, calls]) => (traced.has(key) ? [] : calls.map(({ end }) => end)));
  return new Set([
    ...untraced,
    ...ungrantedKeys(index).flatMap(({ key, set }) => {
      const before = (threw.get(key) ?? []).filter(({ invoke }) => invoke.atNs <= atNs(set));
      return before.length === 0 ? [] : [before.reduce((a, b) => (b.end.atNs > a.end.atNs ? b : a)).end];
    }),
  ]);
});

const mayHaveWorked = ({ end }: RecordedCall) => end?.phase !== "fail";

/** When a call returned. If it never did: when its process died, or the round ended. */
function returnedNs(index: RoundIndex, { worker, incarnation }: Execution, { end }: RecordedCall): number {
  return end?.atNs ?? index.incarnations.get(`${worker}.${incarnation}`)?.ended?.atNs ?? endOfRoundNs(index);
}

/**
 * The latest time at which a server may have carried out a call. A stopped server does so when it resumes, even if the
 * sender is gone.
 */
function carriedOutByNs(index: RoundIndex, execution: Execution, call: RecordedCall): number {
  const returned = returnedNs(index, execution, call);
  const startNs = call.invoke?.atNs ?? returned;
  const held = faultWindows(index).filter((window) => isInterruption(window) && intersects(window, startNs, returned));
  return Math.max(returned, ...held.map(({ endNs }) => endNs));
}

/** A key that is still on its server although no worker holds the lock. */
interface Leftover {
  by: "release" | "refusal";
  message: string;
  evidence: readonly (readonly [HistoryEvent | undefined, string])[];
}

/** Finds the key that was left on a server at a moment without a holder. Undefined: the trace shows none, or not its cause. */
export function leftoverOf(index: RoundIndex, key: string, momentNs: number): Leftover | undefined {
  const atNs = carriedOutNs(index);
  const standing = serverKeys(index).storedKeys.find(({ key: of, set, extensions, ttlMs, end, doubtful }) => {
    const expiresNs = ttlMs === null ? Number.POSITIVE_INFINITY : atNs(extensions.at(-1) ?? set) + ttlMs * 1e6;
    const endNs = Math.min(expiresNs, end ? atNs(end.event) : expiresNs);
    return of === key && !doubtful && atNs(set) < momentNs && endNs >= momentNs;
  });
  if (!standing) return undefined;
  const { set, token, node } = standing;
  const written = [set, "this takes the key"] as const;
  const holder = holdsOf(index).find((hold) => hold.key === key && hold.acquire.end.token === token);
  if (holder) {
    if (holder.endedBy !== "release") return undefined;
    const name = `worker ${holder.execution.worker}`;
    const sent = releaseCommandOf(index, holder, node);
    const commands = sent ? ` The key was written by ${commandOf(set)}, and the release sent ${commandOf(sent)}.` : "";
    return {
      by: "release",
      message: `Node ${node} still has the token of ${name}, whose release has left the key there.${commands}`,
      evidence: [
        written,
        [holder.endEvent, `${name} releases it, and the key stays`],
        [sent, "the release sends this"],
      ],
    };
  }
  const refused = refusedWriterOf(index, standing);
  if (!refused) return undefined;
  const how = refused.outcome === "refused" ? "refused" : "with an error";
  return {
    by: "refusal",
    message: `Node ${node} has the key with a token that nobody was granted: an acquire wrote it, and came back ${how}.`,
    evidence: [written, [refused, `and the acquire that wrote it comes back ${how}`]],
  };
}

/** The last command for the key that the worker sent to a node during its release. */
function releaseCommandOf(index: RoundIndex, { key, execution, endNs }: Hold, node: number): HistoryEvent | undefined {
  const atNs = carriedOutNs(index);
  const untilNs = (execution.releases.at(-1)?.end?.atNs ?? endNs) + COMMAND_TIME_ERROR_NS;
  return index.trace
    .filter(
      (event) => event.key === key && event.detail?.node === node && atNs(event) >= endNs && atNs(event) <= untilNs,
    )
    .findLast((event) => senderOfCommand(index, event) === execution.worker && !isTry(event));
}

/** The key of an acquire that was not granted is deleted at most this long after its return, ns. */
const DELETED_BY_NS = 100e6;

/**
 * Acquires that took the key although they were not granted, by the event of their return. This happens when the answer of Redis comes so
 * late that too little of the lease is left. Some locks then delete the key, and others let it expire. Meanwhile it was not free.
 */
export const takenWithoutGrant = oncePerObject((index: RoundIndex) => {
  const atNs = carriedOutNs(index);
  const granted = new Set(holdsOf(index).map(({ key, acquire }) => `${key}\n${acquire.end.token}`));
  const found = new Map<HistoryEvent, TakenTime & { key: string }>();
  for (const stored of serverKeys(index).storedKeys) {
    const { key, token, set, end } = stored;
    if (!end || !["deleted", "expired", "replaced"].includes(end.how) || granted.has(`${key}\n${token}`)) continue;
    const endNs = atNs(end.event);
    const calls = ungrantedDuring(index, stored);
    const returns = calls.map((acquire) => acquire.end);
    const mayHaveLeftIt = new Set(calls.flatMap((acquire) => (mayHaveFailed(index, acquire) ? acquire.end : [])));
    // An acquire with an unknown outcome already explains the key.
    if (returns.some((returned) => returned?.phase !== "fail")) continue;
    const inOrder = returns.flatMap((returned) => returned ?? []).sort((a, b) => a.atNs - b.atNs);
    const returnedAfterEnd = (returned: HistoryEvent) => returned.atNs >= endNs;
    // A refused acquire must leave no key behind. A failed acquire may not know that it took the key.
    const returned =
      end.how === "deleted"
        ? (inOrder.find(returnedAfterEnd) ?? inOrder.at(-1))
        : inOrder.every(returnedAfterEnd)
          ? inOrder[0]
          : inOrder.find((event) => event.outcome === "failed" || mayHaveLeftIt.has(event));
    const execution = index.executions.get(returned?.execution ?? "");
    if (!returned || !execution || (end.how === "deleted" && endNs > returned.atNs + DELETED_BY_NS)) continue;
    // A script may write a placeholder before the value.
    const startNs = Math.min(atNs(set), found.get(returned)?.startNs ?? Number.POSITIVE_INFINITY);
    const taken = { key, execution, startNs, endNs: Math.max(returned.atNs, endNs) };
    // On several servers, this acquire may never have had a majority. Its keys explain refusals for only one TTL, even
    // if it waited longer for other servers.
    const isUncertain = capabilitiesOf(index).nodes > 1 && (end.how === "expired" || found.get(returned)?.isUncertain);
    found.set(returned, { ...taken, isUncertain });
  }
  return found;
});

/**
 * The refusal of the acquire that wrote a key whose token no worker was granted. Granted acquires are ruled out,
 * because they wrote their own tokens. Undefined: there is no such refusal, or an acquire with an error or an unknown
 * outcome may have written the key. Of several refusals it is the latest: the key may have been in use until then.
 */
export function refusedWriterOf(index: RoundIndex, stored: StoredKey): HistoryEvent | undefined {
  const others = ungrantedDuring(index, stored);
  const isRefusal = ({ end }: RecordedCall) => end?.phase === "fail" && end.outcome === "refused";
  return others.every(isRefusal) ? greatest([undefined, ...others], (call) => call?.end?.atNs ?? 0)?.end : undefined;
}

/** The acquires that were not granted, and during which this stored key was written. */
function ungrantedDuring(index: RoundIndex, { key, set }: StoredKey): RecordedCall[] {
  const setNs = carriedOutNs(index)(set);
  return [...index.executions.values()]
    .filter((execution) => execution.key === key)
    .flatMap(({ acquires }) => acquires)
    .filter((acquire) => !isGranted(acquire) && (acquire.invoke?.atNs ?? Number.POSITIVE_INFINITY) <= setNs)
    .filter(({ end }) => !end || end.atNs >= setNs);
}
