import type { CheckedRun } from "../../contracts/check.ts";
import type { CommandDetail, HistoryEvent } from "../../contracts/history.ts";
import {
  type BrokenAssumption,
  brokenAssumptionsBetween,
  type FaultWindow,
  faultWindows,
  makesServerUnreachable,
  pausesWorker,
  reachesNode,
  reachesWorker,
  workerPauseAt,
} from "./fault-windows.ts";
import {
  commandsByToken,
  lastStoredKeyOf,
  renewalCommandsOf,
  renewalOf,
  storedKeysOf,
  storedKeysOfToken,
} from "./hold-commands.ts";
import { certainPart, type Hold, holdsOf, type PromiseOptions, promiseOf } from "./holds.ts";
import type { StoredKey } from "./key-replay/known-keys.ts";
import { findMistake, type Lease, type Mistake } from "./overlap-mistakes.ts";
import { ttlOf } from "./redis-commands.ts";
import { capabilitiesOf, type RoundIndex } from "./round-index.ts";
import { serverKeys } from "./server-keys.ts";
import { carriedOutNs } from "./trace-times.ts";

// In an overlap, two workers believe at the same time that they hold a key:
//
//   earlier   granted ├───────────────┤ released
//   later             granted ├───────────────┤ released
//                     startNs ╰───────╯ endNs
//
// Not every overlap is a mistake of the lock. `causeOf` decides what is to blame.

export type Overlap = Cause & { index: RoundIndex; earlier: Hold; later: Hold; startNs: number; endNs: number };

/** Why two holds overlap. `exclusion.ts` explains each class. */
type Cause =
  | { class: "expired hold"; lease: Lease }
  | { class: "broken assumption"; assumption: NamedEvent }
  | Mistake
  | { class: "broken promise"; lease: Lease };

type NamedEvent = Pick<BrokenAssumption, "name" | "event" | "nodes">;

/** A lock notices by a timer that a lease has ended, and notifies its job within this time, ns. */
const NOTICES_WITHIN_NS = 25e6;

const wasLossReported = ({ execution, startNs, endNs }: Hold): boolean =>
  execution.lost.some(({ atNs }) => atNs >= startNs && atNs <= endNs);

/** Every pair of holds of one key that share more than a point in time. */
export function overlapsOf(index: RoundIndex, run: CheckedRun): Overlap[] {
  const overlaps: Overlap[] = [];
  const active = new Map<string, Hold[]>();
  const certain = holdsOf(index).map(certainPart);
  if (certain.some(({ errorNs }) => errorNs > 0)) certain.sort((a, b) => a.startNs - b.startNs);
  for (const later of certain) {
    const holders = (active.get(later.key) ?? []).filter(
      (earlier) => earlier.endNs > later.startNs + (wasLossReported(earlier) ? NOTICES_WITHIN_NS : 0),
    );
    if (later.endNs > later.startNs) {
      for (const earlier of holders) {
        const endNs = Math.min(earlier.endNs, later.endNs);
        overlaps.push({ index, earlier, later, startNs: later.startNs, endNs, ...causeOf(index, run, earlier, later) });
      }
      holders.push(later);
    }
    active.set(later.key, holders);
  }
  return overlaps;
}

/** Servers and wall clocks count whole milliseconds. So a lease may end 1 ms early. */
const ROUNDING_NS = 1e6;

/** Tries the causes in order. The first one that fits counts. */
function causeOf(index: RoundIndex, run: CheckedRun, earlier: Hold, later: Hold): Cause {
  const { startNs } = later;
  const leases = [leaseAt(index, run, earlier, startNs), leaseAt(index, run, later, startNs)] as const;

  // 1. A lease may have ended. Its worker then holds nothing any more, whatever a fault did to the server or to a clock.
  const expired = leases.find(({ hold, promise }) => promise.endNs - hold.errorNs - ROUNDING_NS <= startNs);
  if (expired) return { class: "expired hold", lease: expired };

  // 2. The server lost the key, or a fault moved the clock of the server.
  const assumption = assumptionBehind(index, earlier, later);
  if (assumption) return { class: "broken assumption", assumption };

  // 3. The lock is wrong. The history may show which mistake it made.
  return (
    findMistake(index, { earlier, later, leases, ttlMs: run.plan.ttlMs }) ?? {
      class: "broken promise",
      lease: leases[0],
    }
  );
}

/**
 * The broken assumption that let the second worker in. With several servers, it must have hit a server on which the first worker had its key,
 * and the second worker must have needed this server for its majority.
 */
function assumptionBehind(index: RoundIndex, earlier: Hold, later: Hold): NamedEvent | undefined {
  const { nodes } = capabilitiesOf(index);
  const fromNs = Math.min(askedNs(earlier), askedNs(later));
  const ofEarlier = storedKeysOfToken(index)(earlier.key, earlier.acquire.end.token);
  const broken = [
    ...brokenAssumptionsBetween(index, fromNs, later.startNs),
    ...(nodes > 1 ? ofEarlier : ofEarlier.slice(-1)).flatMap((stored) => lossInTrace(stored, later.startNs) ?? []),
  ];
  // If the trace does not show the majority of the first worker, any server may have belonged to it.
  if (nodes === 1 || new Set(ofEarlier.map(({ node }) => node)).size <= nodes / 2) return broken[0];
  const gaps = serverKeys(index).gaps.filter((gap) => gap.startNs <= later.startNs && gap.endNs >= fromNs);
  const mayHaveHeld = [...ofEarlier, ...gaps].map(({ node }) => node);
  const hitting = (node: number) => broken.find((one) => mayHaveHeld.includes(node) && reachesNode(one, node));
  const taken = nodesHeldAtGrant(index, later);
  if (taken.filter((node) => !hitting(node)).length > nodes / 2) return undefined;
  return [...taken, ...mayHaveHeld].map(hitting).find((one) => one !== undefined);
}

/** The servers that certainly had the key of a hold when it was granted. */
function nodesHeldAtGrant(index: RoundIndex, hold: Hold): number[] {
  const isBefore = (event: HistoryEvent) => carriedOutNs(index)(event) <= hold.startNs;
  return storedKeysOf(index)(hold)
    .filter(({ set, end, doubtful }) => isBefore(set) && !doubtful && !(end && isBefore(end.event)))
    .map(({ node }) => node);
}

const LOSSES: Readonly<Record<string, NamedEvent["name"]>> = {
  evicted: "eviction",
  flushed: "flush",
  "server died": "amnesia",
};

/** A server can also lose a key without a planned fault, such as when its memory is full. */
function lossInTrace({ node, end, goneNotice }: StoredKey, untilNs: number): NamedEvent | undefined {
  if (goneNotice?.detail?.kind === "evicted" && goneNotice.atNs <= untilNs)
    return { name: "eviction", event: goneNotice, nodes: [node] };
  const name = end && LOSSES[end.how];
  return name && end.event.atNs <= untilNs ? { name, event: end.event, nodes: [node] } : undefined;
}

/** The earliest time at which the worker may have asked for the lock. */
const askedNs = ({ acquire, startNs, errorNs }: Hold): number => (acquire.invoke?.atNs ?? startNs) - errorNs;

/** What the lock had promised to a holder at this time. */
function leaseAt(index: RoundIndex, { plan, askedTtlMs }: CheckedRun, hold: Hold, atNs: number): Lease {
  const chosenTtlMs = capabilitiesOf(index).choosesTtl ? givenTtlMs(index, hold, atNs) : undefined;
  const promise = promiseOf(hold, {
    // A key may outlive the lease that the lock was asked for.
    ttlMs: Math.min(chosenTtlMs || plan.ttlMs, askedTtlMs ?? plan.ttlMs),
    renewsByItself: renewalOf(index) === "auto",
    atNs,
    renewalStopped: renewalStoppedAt(index, hold, atNs),
  });
  return { hold, promise };
}

/**
 * The TTL that the key of a hold had been given by then. A release may give the key another TTL, so that the key stays
 * as a marker.
 */
function givenTtlMs(index: RoundIndex, hold: Hold, atNs: number): number | undefined {
  const { set, extensions } = lastStoredKeyOf(index, hold) ?? {};
  const given = [set, ...(extensions ?? [])].filter((event) => event && carriedOutNs(index)(event) <= atNs).at(-1);
  return given && ttlOf(given);
}

/** The fault that keeps the worker from renewing its lock at this moment, and from noticing that the lock is lost. */
function renewalStoppedAt(index: RoundIndex, hold: Hold, atNs: number): PromiseOptions["renewalStopped"] {
  const { lease, tellsLoss } = capabilitiesOf(index);
  const pause = lease === "ttl" ? workerPauseAt(index, hold.execution.worker, atNs) : undefined;
  if (pause) return pause.startNs >= hold.startNs ? pause : undefined;
  // The worker runs. So no fault excuses a lock that has promised to report a loss.
  if (tellsLoss || hold.acquire.end.detail?.watchesLease === true) return undefined;
  const fault = expiredUnderFault(index, hold, atNs);
  // Redis may stop while its reply to the acquire is on the way.
  return fault && fault.startNs >= (hold.acquire.invoke?.atNs ?? hold.startNs) ? fault : undefined;
}

/** Redis may need this long to delete an expired key after it stood still, ns. */
const DELETES_WITHIN_NS = 200e6;

/**
 * The fault during which the key expired because its worker or the server stood still, or because the network held up
 * the renewals. Only string keys are tracked. A key of another type is assumed to be gone when another worker got the
 * lock. Then any fault since the grant may be the reason.
 */
function expiredUnderFault(index: RoundIndex, hold: Hold, takenNs: number): PromiseOptions["renewalStopped"] {
  const stored = lastStoredKeyOf(index, hold);
  if (stored && stored.end?.how !== "expired") return undefined;
  const expiredNs = stored?.end?.event.atNs ?? takenNs;
  const fromNs = stored ? expiredNs - DELETES_WITHIN_NS : hold.startNs;
  for (const window of faultWindows(index)) {
    if (window.startNs > expiredNs || window.endNs < fromNs) continue;
    const isReached = reachesWorker(window, hold.execution.worker);
    if (makesServerUnreachable(window) || (pausesWorker(window) && isReached)) return window;
    const { link, hitsOneCommand } = window.effects;
    const heldUp = link !== undefined && !hitsOneCommand && isReached;
    const lastNs = heldUp ? lastRenewalInTimeNs(index, hold, window, expiredNs) : undefined;
    if (lastNs !== undefined) return { startNs: lastNs, injected: window.injected };
  }
  return undefined;
}

/**
 * The time of the last renewal before the network held up the next renewals. Any of these shows that it did:
 * - A renewal arrived after the key had expired.
 * - No renewal has arrived since the fault or the hold began.
 * - The fault holds replies back, and the lock may wait for each reply.
 *
 * Undefined: the lock stopped renewing by itself.
 */
function lastRenewalInTimeNs(
  index: RoundIndex,
  hold: Hold,
  { startNs, effects }: FaultWindow,
  expiredNs: number,
): number | undefined {
  const atNs = carriedOutNs(index);
  const inTime = renewalCommandsOf(index)(hold).filter(({ event }) => atNs(event) <= expiredNs);
  const lastNs = Math.max(hold.startNs, ...inTime.map(({ event }) => atNs(event)));
  const own = commandsByToken(index).get(hold.acquire.end.token ?? "") ?? [];
  const comesLate = () =>
    own.some(({ event }) => atNs(event) > expiredNs && inTime.some((before) => isSameCall(before.event, event)));
  const cannotSend = inTime.length === 0 || lastNs < startNs || effects.holdsReplies === true;
  return cannotSend || comesLate() ? lastNs : undefined;
}

/** Are both the same command? For EVAL and EVALSHA, the script must be the same, too. */
function isSameCall(one: HistoryEvent, other: HistoryEvent): boolean {
  const [a, b] = [one, other].map(({ detail }) => detail as CommandDetail);
  return a!.command === b!.command && (!/^EVAL/.test(a!.command) || a!.args[0] === b!.args[0]);
}
