import type { Check, CheckedRun, Evidence, Finding } from "../../contracts/check.ts";
import type { CommandDetail, FaultDetail, HistoryEvent } from "../../contracts/history.ts";
import { greatest, groupBy, oncePerObject } from "./collections.ts";
import {
  type BrokenAssumption,
  brokenAssumptionBetween,
  type FaultWindow,
  faultWindows,
  intersects,
  isInterruption,
  makesServerUnreachable,
  pausesWorker,
  reachesWorker,
  workerPauseAt,
} from "./fault-windows.ts";
import { commandOf, count, duration, endsAfter, excerpt, withArticle, withEnd, worker } from "./findings.ts";
import { commandsByToken, renewalCommandsOf, renewalOf, storedKeysOf } from "./hold-commands.ts";
import { certainPart, type Hold, holdsOf, type LeasePromise, type PromiseOptions, promiseOf } from "./holds.ts";
import { isChange, isTry, MIN_TOKEN_LENGTH, ttlOf } from "./redis-commands.ts";
import { lateByMachineMs } from "./renewal.ts";
import { capabilitiesOf, type Execution, indexRound, lockRounds, type RoundIndex } from "./round-index.ts";
import { type StoredKey, serverKeys } from "./server-keys.ts";
import { senderOfCommand } from "./trace-senders.ts";
import { carriedOutNs } from "./trace-times.ts";
import { isSameToken } from "./value-owners.ts";

/** Two workers believe at the same time that they hold a key. */
export interface Overlap {
  index: RoundIndex;
  earlier: Hold;
  later: Hold;
  startNs: number;
  endNs: number;
  class: "broken promise" | "released early" | "same holder" | "expired hold" | "broken assumption" | "worker's clock";
  /** For an expired hold, the promise that had ended. Otherwise, the promise of the earlier hold. */
  promise: { of: Hold; promise: LeasePromise };
  assumption: BrokenAssumption | undefined;
  mistake: Mistake | undefined;
}

/** At most one execution at a time believes that it holds a key. */
export const exclusion: Check = {
  name: "exclusion",
  summary: "Only one worker at a time holds a lock",
  classes: {
    "broken promise": {
      title: "Two workers held the same lock at the same time",
      why: "The lock let a second worker in, although the first one could still rely on it. The lock itself is wrong.",
      fix: "Follow the steps: which command gives the key to the second worker, or takes it from the first? Correct the lock there, or use another one. If the key expired, the renewals stopped or came too late: go on after an error or a late answer, and tell the job when the lock is lost.",
      followsFrom: [
        "validity: no key",
        "validity: no majority",
        "validity: another's key",
        "validity: dead grant",
        "ownership: deleted",
        "ownership: replaced",
        "renewal: ran out",
      ],
    },
    "released early": {
      title: "Two workers held the same lock, because it was released while a job still ran",
      why: "The worker that had the lock deleted the key in Redis before its job had ended. So the next worker could take it.",
      fix: "Find the code that sends this command too early. If your lock runs a function, it must wait for it before the release: in a `try` block, write `return await work()`, not `return work()`.",
      followsFrom: ["exclusion: same holder"],
    },
    "same holder": {
      title: "Two jobs of one worker held the same lock at the same time",
      why: "For both jobs, the lock sent Redis the same value to say who the holder is. So it took the second job for the holder, and let it in.",
      fix: "Make a new random value for each acquire, not one for each process. If a job may acquire a lock that it already has, tell the jobs of a process apart, such as with AsyncLocalStorage.",
    },
    "expired hold": {
      title: "Two workers held the same lock, because a lease ran out too early",
      why: "One worker went on working after its lease had ended. The key was free by then, and another worker took it.",
      fix: "Renew the lock while the job runs, or take a TTL that is longer than the longest job. A worker that stands still cannot renew: only a fencing token that the resource checks helps then.",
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
    const overlaps = lockRounds(run)
      .flatMap((armRound) => overlapsOf(indexRound(armRound), run))
      .filter((overlap) => machineDelayOf(overlap) === undefined);
    const groups = groupBy(overlaps, (overlap) =>
      [overlap.index.armRound.arm, overlap.class, overlap.assumption?.name ?? ""].join("\n"),
    );
    return [...groups.values()].map(toFinding);
  },
  doubts(run) {
    return lockRounds(run).flatMap((armRound): string[] => {
      const late = overlapsOf(indexRound(armRound), run).find((overlap) => machineDelayOf(overlap) !== undefined);
      if (!late) return [];
      const { earlier, later, startNs, endNs } = late;
      return [
        `The machine was too busy: ${holders(earlier.execution, later.execution)} both held ${earlier.key} for ${duration(endNs - startNs)}, and ${worker(earlier.execution)} had to wait up to ${duration(machineDelayOf(late)! * 1e6)} for a processor when it wanted to renew its lock.`,
      ];
    });
  },
};

/** For a lock that renews itself: how long a busy machine delayed the worker, ms. Undefined: the machine is not the reason. */
function machineDelayOf({ index, earlier, class: kind }: Overlap): number | undefined {
  const isAboutTime = kind === "broken promise" || kind === "expired hold";
  return isAboutTime && renewalOf(index) === "auto" ? lateByMachineMs(index, earlier) : undefined;
}

/** A lock notices by a timer that a lease has ended, and notifies its job within this time, ns. */
const NOTICES_WITHIN_NS = 25e6;

const wasLossReported = ({ execution, startNs, endNs }: Hold): boolean =>
  execution.lost.some(({ atNs }) => atNs >= startNs && atNs <= endNs);

/** Every pair of holds of one key that share more than a point in time. */
function overlapsOf(index: RoundIndex, run: CheckedRun): Overlap[] {
  const overlaps: Overlap[] = [];
  const renewing = renewalOf(index) === "auto";
  const active = new Map<string, Hold[]>();
  const certain = holdsOf(index).map(certainPart);
  if (certain.some(({ errorNs }) => errorNs > 0)) certain.sort((a, b) => a.startNs - b.startNs);
  for (const later of certain) {
    const holders = (active.get(later.key) ?? []).filter(
      (earlier) => earlier.endNs > later.startNs + (wasLossReported(earlier) ? NOTICES_WITHIN_NS : 0),
    );
    if (later.endNs > later.startNs) {
      for (const earlier of holders) overlaps.push(classify(index, earlier, later, run, renewing));
      holders.push(later);
    }
    active.set(later.key, holders);
  }
  return overlaps;
}

/** Servers and wall clocks count whole milliseconds. So a lease may end 1 ms early. */
const ROUNDING_NS = 1e6;

function classify(index: RoundIndex, earlier: Hold, later: Hold, run: CheckedRun, renewing: boolean): Overlap {
  const startNs = later.startNs;
  const { ttlMs } = run.plan;
  const { choosesTtl } = capabilitiesOf(index);
  const promises = [earlier, later].map((of) => ({
    of,
    promise: promiseOf(of, {
      // A key may outlive the lease that the lock was asked for.
      ttlMs: Math.min((choosesTtl && givenTtlMs(index, of, startNs)) || ttlMs, run.askedTtlMs ?? ttlMs),
      renewsByItself: renewing,
      atNs: startNs,
      renewalStopped: renewalStoppedAt(index, of, startNs),
    }),
  }));
  // The lock is blamed only if the leases of both surely still ran.
  const expired = promises.find(({ of, promise }) => promise.endNs - of.errorNs - ROUNDING_NS <= startNs);
  const askedNs = Math.min(
    ...[earlier, later].map(({ acquire, startNs: granted, errorNs }) => (acquire.invoke?.atNs ?? granted) - errorNs),
  );
  // A worker whose lease has ended holds nothing any more, whatever a fault did to the server or to a clock.
  const assumption = expired ? undefined : brokenAssumptionBetween(index, askedNs, startNs);
  const overlapping = { earlier, later, promises, ttlMs };
  const mistake =
    expired || assumption
      ? undefined
      : (clockMistake(index, overlapping) ?? ownRelease(index, overlapping) ?? sameHolder(index, overlapping));
  return {
    index,
    earlier,
    later,
    startNs,
    endNs: Math.min(earlier.endNs, later.endNs),
    class: expired ? "expired hold" : assumption ? "broken assumption" : (mistake?.class ?? "broken promise"),
    promise: expired ?? promises[0]!,
    assumption,
    mistake,
  };
}

/** The fault that keeps the worker from renewing its lock at this moment, and from noticing that the lock is lost. */
function renewalStoppedAt(index: RoundIndex, hold: Hold, atNs: number): PromiseOptions["renewalStopped"] {
  const { lease, tellsLoss } = capabilitiesOf(index);
  const reportsLoss = tellsLoss || hold.acquire.end.detail?.watchesLease === true;
  const pause = lease === "ttl" ? workerPauseAt(index, hold.execution.worker, atNs) : undefined;
  const fault = pause ?? (reportsLoss ? undefined : expiredUnderFault(index, hold, atNs));
  // Redis may stop while its reply to the acquire is on the way.
  const fromNs = pause ? hold.startNs : (hold.acquire.invoke?.atNs ?? hold.startNs);
  return fault && fault.startNs >= fromNs ? fault : undefined;
}

/** Redis may need this long to delete an expired key after it stood still, ns. */
const DELETES_WITHIN_NS = 200e6;

/**
 * The fault during which the key expired because its worker or the server stood still, or because the network held up
 * the renewals. Only string keys are tracked. A key of another type is assumed to be gone when another worker got the
 * lock. Then any fault since the grant may be the reason.
 */
function expiredUnderFault(index: RoundIndex, hold: Hold, takenNs: number): PromiseOptions["renewalStopped"] {
  const stored = storedKeyOf(index, hold);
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

function reason({ class: kind, assumption, mistake, promise: { of, promise }, startNs }: Overlap): string {
  if (assumption) return `${withArticle(assumption.name)} had happened in between`;
  if (mistake) return mistake.reason;
  if (kind === "broken promise") {
    return promise.basis === "automatic renewal"
      ? `${worker(of.execution)} had not been told that its lock was lost`
      : "the leases of both still ran";
  }
  const [holder, since] = [worker(of.execution), duration(startNs - promise.endNs)];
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
  const before = storedKeyOf(index, earlier);
  const end = before?.end;
  const set = storedKeyOf(index, later)?.set;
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

/** If it is not known which command gave the key away, the evidence shows at most this many candidates. */
const MAX_COMMANDS = 4;

/** The commands that gave the key to the second worker while the first worker still relied on its lease. */
function takeoverCommands({ index, earlier, later, class: kind }: Overlap): [HistoryEvent | undefined, string][] {
  if (kind !== "broken promise") return [];
  const [first, second] = [worker(earlier.execution), worker(later.execution)];
  const { end, extensions = [] } = storedKeyOf(index, earlier) ?? {};
  const { set } = storedKeyOf(index, later) ?? {};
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

function evidenceOf(overlap: Overlap): Evidence[] {
  const {
    earlier,
    later,
    endNs,
    assumption,
    mistake,
    promise: { of, promise },
    class: kind,
  } = overlap;
  const ending = earlier.endNs === endNs ? earlier : later;
  const holder = of === earlier ? "the first" : "the second";
  const until = endsAfter(`the lease of ${holder}`, promise.endNs - promise.from.atNs);
  const boundary: readonly [Hold["acquire"]["end"], string][] =
    kind === "expired hold"
      ? [
          [
            promise.from,
            promise.endNs >= promise.from.atNs ? until : `${holder} got the lock after its lease had ended`,
          ],
        ]
      : [];
  const events = excerpt(
    [earlier.acquire.invoke, `${worker(earlier.execution)} asks for ${earlier.key}`],
    [earlier.acquire.end, `${worker(earlier.execution)} is granted ${earlier.key}`],
    ...boundary,
    [assumption?.event, assumption?.name ?? ""],
    [mistake?.event, mistake?.note ?? ""],
    ...takeoverCommands(overlap),
    [later.acquire.end, `${worker(later.execution)} is granted ${later.key} too, while the first still holds it`],
    [ending.endEvent, `${worker(ending.execution)} ends its hold (${ending.endedBy}): only now is there one holder`],
  );
  const held = [earlier, later].reduce(
    (all, hold) => withEnd(all, hold.acquire.end, "holdEndsAtNs", hold.endNs),
    events,
  );
  return kind === "expired hold" ? withEnd(held, of.acquire.end, "promiseEndsAtNs", promise.endNs) : held;
}

/** Why the second worker was let in, where the history shows the reason. */
interface Mistake {
  class: "worker's clock" | "released early" | "same holder";
  /** What the lock did, and for a clock also what to do instead. */
  reason: string;
  /** The event that shows the mistake. `note` describes this event in the evidence. */
  event: HistoryEvent;
  note: string;
}

type ClockMistake = Pick<Mistake, "reason" | "event"> & Partial<Mistake>;

interface Overlapping {
  earlier: Hold;
  later: Hold;
  promises: readonly { of: Hold; promise: LeasePromise }[];
  ttlMs: number;
}

/**
 * Finds an overlap that comes from the lock's use of a worker's wall clock. A clock step alone is no proof, because
 * most locks never read that clock. The history must show how the lock used it.
 */
function clockMistake(index: RoundIndex, overlap: Overlapping): Mistake | undefined {
  const mistake =
    comparesClocks(index, overlap) ??
    removedByScore(index, overlap) ??
    promisedTooLong(index, overlap) ??
    stoppedRenewing(index, overlap);
  return mistake && { class: "worker's clock", note: "the worker's wall clock moves", ...mistake };
}

/** The first worker deleted its own key while its job still ran: the command has the value of the key, or comes from the same connection. */
function ownRelease(index: RoundIndex, { earlier, later }: Overlapping): Mistake | undefined {
  const atNs = carriedOutNs(index);
  const storedKeys = storedKeysOf(index)(earlier);
  const isOwn = ({ value, end }: StoredKey) =>
    end?.how === "deleted" &&
    atNs(end.event) <= later.startNs &&
    (wordsOf(end.event).some((word) => isSameToken(word, value)) ||
      senderOfCommand(index, end.event) === earlier.execution.worker);
  const event = storedKeys[0]?.end?.event;
  if (!event || !storedKeys.every(isOwn)) return undefined;
  const who = worker(earlier.execution);
  return {
    class: "released early",
    reason: `${who} had deleted its own key by ${commandOf(event)} while its job still ran`,
    event,
    note: `${who} deletes its own key, and its job still runs`,
  };
}

/** Both acquires came from one process, and changed the key with the same value: it stands for the process, and not for a job. */
function sameHolder(index: RoundIndex, { earlier, later }: Overlapping): Mistake | undefined {
  const [one, other] = [earlier.execution, later.execution];
  if (one.worker !== other.worker || one.incarnation !== other.incarnation) return undefined;
  const [first, second] = [earlier, later].map((hold) => storedKeyOf(index, hold));
  // Each job wrote its own value, on different servers. A later command with the first value is only a renewal.
  if (first && second && first.node !== second.node && first.value !== second.value) return undefined;
  const ofFirst = changesDuring(index, earlier);
  const writes = ofFirst.filter(({ detail }) => !/EXPIRE|DEL|UNLINK/.test(String(detail?.command)));
  for (const event of changesDuring(index, later)) {
    const { command, node } = event.detail as CommandDetail;
    if (isTry(event) || /DEL|UNLINK/.test(command)) continue;
    // If both acquires ran at once, the commands of one of them are in both lists. Then the same command must have come twice.
    const sent = writes
      .filter((write) => write !== event && write.detail?.node === node)
      .filter((write) => !ofFirst.includes(event) || write.detail?.command === command)
      .flatMap(wordsOf);
    if (!wordsOf(event).some((word) => isName(word) && sent.includes(word))) continue;
    return {
      class: "same holder",
      reason: `the lock sent the same value for both, in ${commandOf(event)}`,
      event,
      note: "the lock sends the same value as for the first job",
    };
  }
  return undefined;
}

/** Can a word be the name of a holder? Numbers are times or counters. */
const isName = (word: string): boolean => word.length >= MIN_TOKEN_LENGTH && !/^[\d.]+$/.test(word);

/** The words of a command, and of the script that called it, without the key. */
function wordsOf({ detail }: HistoryEvent): string[] {
  const { args, scriptArgs = [], physicalKey } = detail as CommandDetail;
  return [...args, ...scriptArgs].filter((word) => word !== physicalKey);
}

/** The commands that changed the key of a hold while its acquire was under way. */
function changesDuring(index: RoundIndex, { key, acquire, startNs }: Hold): HistoryEvent[] {
  const atNs = carriedOutNs(index);
  const calledNs = acquire.invoke?.atNs ?? startNs;
  return (changesByKey(index).get(key) ?? []).filter((event) => atNs(event) >= calledNs && atNs(event) <= startNs);
}

const changesByKey = oncePerObject(
  (index: RoundIndex): ReadonlyMap<string, HistoryEvent[]> =>
    groupBy(index.trace.filter(isChange), ({ key = "" }) => key),
);

/**
 * The lock keeps the end of the lease as a time of day in Redis. By the clock of the first worker that time had not come, and by
 * the clock of the second it had passed. So the second one took the lock.
 */
function comparesClocks(index: RoundIndex, { earlier, later }: Overlapping): ClockMistake | undefined {
  const { wallMs: grantedMs, token = "" } = earlier.acquire.end;
  const secondMs = later.acquire.end.wallMs;
  if (grantedMs === undefined || secondMs === undefined) return undefined;
  const firstMs = grantedMs + (later.startNs - earlier.startNs) / 1e6;
  const stored = storedKeyOf(index, earlier);
  const ends = timesIn(`${token} ${stored?.token ?? ""}`).find((ms) => ms > firstMs && ms <= secondMs);
  if (ends === undefined || (stored?.end && !["replaced", "deleted"].includes(stored.end.how))) return undefined;
  const moved = clockFaults(index).findLast(
    (window) => window.startNs <= later.startNs && [earlier, later].some((hold) => isClockOf(window, hold)),
  );
  if (!moved?.injected) return undefined;
  const [first, second] = [worker(earlier.execution), worker(later.execution)];
  return {
    reason:
      `the lock keeps the end of a lease as a time of ${first}'s clock, and ${second} compared it with its own clock, ` +
      `which is ${duration((secondMs - firstMs) * 1e6)} ahead. Let Redis end the lease (SET with PX)`,
    event: moved.injected,
  };
}

/**
 * A sorted set has the end of each lease as the score of its holder, and a worker that asks removes all holders whose
 * end has passed. Here a worker removed a holder whose lease still ran, because a time in these commands did not come
 * from the clock of Redis.
 */
function removedByScore(index: RoundIndex, { earlier, later, ttlMs }: Overlapping): ClockMistake | undefined {
  const changes = changesByKey(index).get(earlier.key) ?? [];
  const isAdded = ({ detail }: HistoryEvent) => detail?.command === "ZADD";
  // The order at the server counts. The grants may have returned in a different order.
  const [one, other] = [earlier, later]
    .map((hold) => {
      const { token = "" } = hold.acquire.end;
      const named = changes.findLast(
        (event) => isAdded(event) && wordsOf(event).some((word) => isSameToken(word, token)),
      );
      return { hold, added: named ?? changesDuring(index, hold).findLast(isAdded) };
    })
    .sort((a, b) => (a.added?.atNs ?? 0) - (b.added?.atNs ?? 0));
  const added = one?.added;
  const endMs = added && timesIn(wordsOf(added).at(-2) ?? "")[0];
  if (!endMs || !other?.added) return undefined;
  const untilMs = ({ detail }: HistoryEvent) => timesIn((detail as CommandDetail).args[2] ?? "")[0] ?? 0;
  const removal = changes
    .slice(changes.indexOf(added) + 1, changes.indexOf(other.added))
    .find((event) => event.detail?.command === "ZREMRANGEBYSCORE" && untilMs(event) >= endMs);
  if (!removal) return undefined;
  const aheadMs = untilMs(removal) - Number(removal.detail?.serverMs);
  const behindMs = Number(added.detail?.serverMs) + ttlMs - endMs;
  if (Math.max(aheadMs, behindMs) < WRONG_CLOCK_MS) return undefined;
  const who = worker(one.hold.execution);
  const wrong =
    aheadMs > behindMs
      ? `The time in this command is ${duration(aheadMs * 1e6)} ahead of`
      : `The end of its lease in ${commandOf(added)} is ${duration(behindMs * 1e6)} behind`;
  return {
    reason: `${commandOf(removal)} removed ${who}, whose lease still ran. ${wrong} the clock of Redis: it comes from a worker's clock`,
    event: removal,
    note: `this removes ${who} from the sorted set`,
  };
}

/** Clocks that differ by less than this count as equal, ms. */
const WRONG_CLOCK_MS = 500;

/** Times of day in a text, ms: as `Date.now()` gives them, or in seconds. */
function timesIn(text: string): number[] {
  return [...text.matchAll(/(?<!\d)(\d{13}|\d{10})(?!\d)/g)].map(([digits]) =>
    digits.length === 13 ? Number(digits) : Number(digits) * 1_000,
  );
}

/** The clock stepped back during the call of acquire. So the lock promised more time than the lease has. */
function promisedTooLong(index: RoundIndex, { later, promises, ttlMs }: Overlapping): ClockMistake | undefined {
  for (const { of, promise } of promises) {
    if (promise.basis !== "validUntil") continue;
    const asked = [of.acquire, ...of.execution.extends].find(({ end }) => end === promise.from)?.invoke;
    if (!asked || asked.atNs + ttlMs * 1e6 > later.startNs) continue;
    const step = stepBetween(index, of, asked.atNs, promise.from.atNs);
    if (!step) continue;
    const who = worker(of.execution);
    return {
      reason: `the lock reckoned until when ${who} holds it by ${who}'s wall clock, which stepped meanwhile. Use a monotonic clock (performance.now())`,
      event: step,
    };
  }
  return undefined;
}

/** The lock renews its holds, but let this one expire after the clock had stepped. No fault prevented the renewal. */
function stoppedRenewing(index: RoundIndex, { earlier, later, promises }: Overlapping): ClockMistake | undefined {
  if (!promises.some(({ of, promise }) => of === earlier && promise.basis === "automatic renewal")) return undefined;
  const lapse = lapses(index).get(earlier.acquire.end);
  if (!lapse?.step || lapse.atNs > later.startNs) return undefined;
  const others = [...lapses(index).values()].some(({ step }) => step === undefined);
  if (others || !renewsAnyKey(index)) return undefined;
  const who = worker(earlier.execution);
  return {
    reason: `the lock stopped renewing for ${who} when ${who}'s wall clock stepped. Decide by a monotonic clock when to renew (performance.now(), setInterval)`,
    event: lapse.step,
  };
}

interface Lapse {
  /** When the key expired. */
  atNs: number;
  /** A step of the worker's clock since the last renewal. */
  step: HistoryEvent | undefined;
}

/** The holds whose key expired although the worker still held the lock and no fault prevented a renewal, by their grant. */
const lapses = oncePerObject((index: RoundIndex): ReadonlyMap<HistoryEvent, Lapse> => {
  const found = new Map<HistoryEvent, Lapse>();
  const interruptions = faultWindows(index).filter(isInterruption);
  for (const hold of holdsOf(index)) {
    const stored = storedKeyOf(index, hold);
    if (!stored || stored.ttlMs === null) continue;
    const renewedNs = (stored.extensions.at(-1) ?? stored.set).atNs;
    const atNs = renewedNs + stored.ttlMs * 1e6;
    if (atNs >= hold.endNs) continue;
    const { worker: number } = hold.execution;
    if (interruptions.some((window) => reachesWorker(window, number) && intersects(window, renewedNs, atNs))) continue;
    const step = stepBetween(index, hold, renewedNs, atNs);
    found.set(hold.acquire.end, { atNs, step });
  }
  return found;
});

const renewsAnyKey = (index: RoundIndex): boolean =>
  serverKeys(index).storedKeys.some(({ extensions }) => extensions.length > 0);

/**
 * The TTL that the key of a hold had been given by then. A release may give the key another TTL, so that the key stays
 * as a marker.
 */
function givenTtlMs(index: RoundIndex, of: Hold, atNs: number): number | undefined {
  const { set, extensions } = storedKeyOf(index, of) ?? {};
  const given = [set, ...(extensions ?? [])].filter((event) => event && carriedOutNs(index)(event) <= atNs).at(-1);
  return given && ttlOf(given);
}

const storedKeyOf = (index: RoundIndex, { key, acquire }: Hold): StoredKey | undefined =>
  storedByToken(index).get(`${key} ${acquire.end.token}`);

const storedByToken = oncePerObject(
  (index: RoundIndex): ReadonlyMap<string, StoredKey> =>
    new Map(serverKeys(index).storedKeys.map((stored) => [`${stored.key} ${stored.token}`, stored])),
);

const clockFaults = (index: RoundIndex): FaultWindow[] =>
  faultWindows(index).filter(({ effects }) => effects.clock?.of === "worker");

const isClockOf = (window: FaultWindow, { execution }: Hold): boolean => window.workers.includes(execution.worker);

/**
 * A clock fault steps the clock when it begins and when it ends. A clock that runs too fast or too slow is wrong all the time.
 */
function stepBetween(index: RoundIndex, hold: Hold, fromNs: number, toNs: number): HistoryEvent | undefined {
  const within = (event: HistoryEvent | undefined) =>
    event !== undefined && event.atNs >= fromNs && event.atNs <= toNs ? event : undefined;
  for (const window of clockFaults(index)) {
    if (!isClockOf(window, hold)) continue;
    const { injected, healed, effects } = window;
    const runs = (effects.clock?.speed ?? 1) !== 1 && intersects(window, fromNs, toNs);
    const step = runs ? injected : (within(injected) ?? within(healed));
    if (step) return step;
  }
  return undefined;
}
