import type { Check, CheckedRun, Evidence, Finding } from "../../contracts/check.ts";
import type { CommandDetail, FaultDetail, HistoryEvent } from "../../contracts/history.ts";
import { greatest, groupBy, oncePerObject } from "../../core/collections.ts";
import { count, duration, withArticle } from "../../core/words.ts";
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
} from "../../history/fault-windows.ts";
import { capabilitiesOf, type Execution, indexRound, lockRounds, type RoundIndex } from "../../history/round-index.ts";
import { commandOf, endsAfter, excerpt, withEnd, worker } from "./findings.ts";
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
import { isChange, isTry, ttlOf } from "./redis-commands.ts";
import { lateByMachineMs } from "./renewal.ts";
import { serverKeys } from "./server-keys.ts";
import { carriedOutNs } from "./trace-times.ts";

/**
 * At most one execution at a time believes that it holds a key. In an overlap, two do:
 *
 * ```
 * earlier   granted ├───────────────┤ released
 * later             granted ├───────────────┤ released
 *                   startNs ╰───────╯ endNs
 * ```
 *
 * `overlapsOf` finds the overlaps. Not every overlap is a mistake of the lock, so `causeOf` decides what is to blame.
 * `toFinding` puts it into words.
 */
export const exclusion: Check = {
  name: "exclusion",
  summary: "Only one worker at a time holds a lock",
  classes: {
    "broken promise": {
      title: "Two workers held the same lock at the same time",
      why: "The lock let a second worker in, although the first one could still rely on it. The lock itself is wrong.",
      fix: "Follow the steps: which command gives the key to the second worker, or takes it from the first? Correct the lock there, or use another one. If the key expired, the renewals stopped or came too late: go on after an error, count the lease from the moment at which a renewal was sent, and tell the job before the lease ends. With several servers, count only those that still had the key.",
      followsFrom: [
        "validity: no key",
        "validity: no majority",
        "validity: another's key",
        "validity: dead grant",
        "validity: long promise",
        "ownership: deleted",
        "ownership: replaced",
        "renewal: ran out",
      ],
    },
    "released early": {
      title: "Two workers held the same lock, because it was released while a job still ran",
      why: "The worker that had the lock deleted the key in Redis before its job had ended. So the next worker could take it.",
      fix: "Find the code that sends this command too early. If your lock runs a function, it must wait for it before the release: in a `try` block, write `return await work()`, not `return work()`. If another job of the same process sent it, keep the token with each hold, and not with the key.",
      followsFrom: ["exclusion: same holder", "ownership: deleted"],
    },
    "same holder": {
      title: "Two jobs of one worker held the same lock at the same time",
      why: "For both jobs, the lock sent Redis the same value to say who the holder is. So it treated the second job as the holder, and let it in.",
      fix: "Make a new random value for each acquire, not one for each process. If a job may acquire a lock that it already has, tell the jobs of a process apart, such as with AsyncLocalStorage.",
    },
    "expired hold": {
      title: "Two workers held the same lock, because a lease had ended",
      why: "One worker went on working after its lease had ended. The key was free by then, and another worker took it.",
      fix: "Renew the lock while the job runs, or take a TTL that is longer than the longest job. If the renewals fail, stop the job before the lease ends. A worker that stands still cannot renew: only a fencing token that the resource checks helps then.",
      followsFrom: ["renewal: ran out", "renewal: shortened lease", "validity: short lease", "validity: dead grant"],
      outlivedLease: true,
      harmlessWhenFenced: true,
      timed: true,
    },
    "broken assumption": {
      title: "Two workers held the same lock, because Redis lost the key or its clock moved",
      why: "A lock in Redis relies on a server that keeps its keys and measures time correctly. A fault took this away, and the first lease ended too early.",
      fix: "Let the resource check a fencing token, and keep the counter of the tokens where such a fault cannot reach it. A longer TTL or renewal does not help.",
    },
    "worker's clock": {
      title: "Two workers held the same lock, because the lock trusted a worker's clock",
      why: "The wall clock of a worker may be wrong, and it may jump. The lock used it to decide until when a lease runs.",
      fix: "Let Redis end the lease (SET with PX). If a script compares times, take them from Redis (TIME). Measure time in the worker with a monotonic clock, such as performance.now().",
    },
  },
  gravest: ["broken promise", "released early", "same holder"],
  check(run) {
    const overlaps = overlapsByRound(run)
      .flat()
      .filter((overlap) => machineDelayOf(overlap) === undefined);
    const groups = groupBy(overlaps, (overlap) =>
      [overlap.index.armRound.arm, overlap.class, "assumption" in overlap ? overlap.assumption.name : ""].join("\n"),
    );
    return [...groups.values()].map(toFinding);
  },
  doubts(run) {
    return overlapsByRound(run).flatMap((overlaps): string[] => {
      const late = overlaps.find((overlap) => machineDelayOf(overlap) !== undefined);
      if (!late) return [];
      const { earlier, later, startNs, endNs } = late;
      return [
        `The machine was too busy: ${holders(earlier.execution, later.execution)} both held ${earlier.key} for ${duration(endNs - startNs)}, and ${worker(earlier.execution)} had to wait up to ${duration(machineDelayOf(late)! * 1e6)} for a processor when it wanted to renew its lock.`,
      ];
    });
  },
};

type Overlap = Cause & { index: RoundIndex; earlier: Hold; later: Hold; startNs: number; endNs: number };

/** Why two holds overlap. */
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

const overlapsByRound = oncePerObject((run: CheckedRun) =>
  lockRounds(run).map((armRound) => overlapsOf(indexRound(armRound), run)),
);

/** Every pair of holds of one key that share more than a point in time. */
function overlapsOf(index: RoundIndex, run: CheckedRun): Overlap[] {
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

/** For a lock that renews itself: how long a busy machine delayed the worker, ms. Undefined: the machine is not the reason. */
function machineDelayOf({ index, earlier, class: kind }: Overlap): number | undefined {
  const isAboutTime = kind === "broken promise" || kind === "expired hold";
  return isAboutTime && renewalOf(index) === "auto" ? lateByMachineMs(index, earlier) : undefined;
}

function toFinding(overlaps: readonly Overlap[]): Finding {
  const longest = greatest(overlaps, ({ startNs, endNs }) => endNs - startNs);
  const { index, earlier, later } = longest;
  const [first, second] = [earlier.execution, later.execution];
  const others = overlaps.length > 1 ? ` ${count(overlaps.length, "overlap")} in all; this one is the longest.` : "";
  return {
    check: exclusion.name,
    class: longest.class,
    arm: index.armRound.arm,
    count: overlaps.length,
    message:
      `${holders(first, second)} both held ${earlier.key} for ` +
      `${duration(longest.endNs - longest.startNs)}: ${reason(longest)}.${describeTakeover(longest)}${others}`,
    evidence: evidenceOf(longest),
  };
}

function holders(first: Execution, second: Execution): string {
  const [one, other] = [worker(first), worker(second)];
  return one === other ? `Two executions of ${one}` : `${one} and ${other}`;
}

function reason(overlap: Overlap): string {
  switch (overlap.class) {
    case "expired hold":
      return whyExpired(overlap.lease, overlap.startNs);
    case "broken assumption":
      return `${withArticle(overlap.assumption.name)} had happened in between`;
    case "broken promise":
      return overlap.lease.promise.basis === "automatic renewal"
        ? `${worker(overlap.earlier.execution)} had not been told that its lock was lost`
        : "the leases of both still ran";
    default:
      return overlap.reason;
  }
}

function whyExpired({ hold, promise }: Lease, atNs: number): string {
  const [holder, since] = [worker(hold.execution), duration(atNs - promise.endNs)];
  // A lock that renews itself loses its hold only when its process, Redis or the network between them stands still.
  if (promise.basis === "automatic renewal") {
    const { effects }: Partial<FaultDetail> = promise.from.detail ?? {};
    if (effects?.worker !== undefined) return `${holder} had stopped ${since} earlier, and could not renew its lease`;
    const cause = effects?.server === undefined ? "the network had held up its commands" : "Redis had stopped";
    return `${cause} ${since} earlier, and ${holder} could not renew its lease`;
  }
  return `the lease of ${holder} had expired ${since} earlier`;
}

/**
 * Which commands took the key from the first worker and gave it to the second, as a sentence. Empty if the trace does
 * not show them.
 */
function describeTakeover({ index, earlier, later, class: kind }: Overlap): string {
  const before = lastStoredKeyOf(index, earlier);
  const end = before?.end;
  const set = lastStoredKeyOf(index, later)?.set;
  if (kind !== "broken promise" || !set) return "";
  const [first, second] = [worker(earlier.execution), worker(later.execution)];
  if (!end || end.event === set || end.event.atNs > later.startNs)
    return ` ${commandOf(set)} gave the key to ${second}.`;
  const given = `${commandOf(set)} gave it to ${second}`;
  if (end.how !== "expired") return ` The key of ${first} was ${end.how} by ${commandOf(end.event)}, and ${given}.`;
  const last = before?.extensions.at(-1);
  const renewed = last
    ? `${duration(end.event.atNs - carriedOutNs(index)(last))} after its last renewal (${commandOf(last)})`
    : "and no command had renewed it";
  return ` The key of ${first} had expired in Redis, ${renewed}. Then ${given}.`;
}

function evidenceOf(overlap: Overlap): Evidence[] {
  const { earlier, later, endNs } = overlap;
  const ending = earlier.endNs === endNs ? earlier : later;
  const events = excerpt(
    [earlier.acquire.invoke, `${worker(earlier.execution)} asks for ${earlier.key}`],
    [earlier.acquire.end, `${worker(earlier.execution)} is granted ${earlier.key}`],
    ...eventsOfCause(overlap),
    [later.acquire.end, `${worker(later.execution)} is granted ${later.key} too, while the first still holds it`],
    [ending.endEvent, `${worker(ending.execution)} ends its hold (${ending.endedBy}): only now is there one holder`],
  );
  const held = [earlier, later].reduce(
    (all, hold) => withEnd(all, hold.acquire.end, "holdEndsAtNs", hold.endNs),
    events,
  );
  if (overlap.class !== "expired hold") return held;
  const { hold, promise } = overlap.lease;
  return withEnd(held, hold.acquire.end, "promiseEndsAtNs", promise.endNs);
}

type NotedEvent = [event: HistoryEvent | undefined, note: string];

function eventsOfCause(overlap: Overlap): NotedEvent[] {
  switch (overlap.class) {
    case "expired hold": {
      const { hold, promise } = overlap.lease;
      const holder = worker(hold.execution);
      const leftNs = promise.endNs - promise.from.atNs;
      const note =
        leftNs >= 0 ? endsAfter(`the lease of ${holder}`, leftNs) : `${holder} got the lock after its lease had ended`;
      return [[promise.from, note]];
    }
    case "broken assumption":
      return [[overlap.assumption.event, overlap.assumption.name]];
    case "broken promise":
      return takeoverCommands(overlap);
    default:
      return [...(overlap.call ? [overlap.call] : []), [overlap.event, overlap.note]];
  }
}

/** If it is not known which command gave the key away, the evidence shows at most this many candidates. */
const MAX_COMMANDS = 4;

/** The commands that gave the key to the second worker while the first worker still relied on its lease. */
function takeoverCommands({ index, earlier, later }: Overlap): NotedEvent[] {
  const [first, second] = [worker(earlier.execution), worker(later.execution)];
  const { end, extensions = [] } = lastStoredKeyOf(index, earlier) ?? {};
  const { set } = lastStoredKeyOf(index, later) ?? {};
  if (set === undefined) {
    const atNs = carriedOutNs(index);
    return index.trace
      .filter((event) => event.key === later.key && isChange(event))
      .filter((event) => atNs(event) > earlier.startNs && atNs(event) < later.startNs)
      .slice(-MAX_COMMANDS)
      .map((event) => [event, `this ${isTry(event) ? "asks for" : "changes"} the key while ${first} has the lock`]);
  }
  const isGone = end && end.event !== set && end.event.atNs <= later.startNs;
  return [
    [isGone && end.how === "expired" ? extensions.at(-1) : undefined, `${first} renews its key for the last time`],
    [isGone ? end.event : undefined, `the key of ${first} is gone here: ${end?.how}`],
    [set, `this command gives the key to ${second}`],
  ];
}
