import type { CommandDetail, HistoryEvent } from "../../contracts/history.ts";
import { groupBy, oncePerObject } from "../../core/collections.ts";
import { duration } from "../../core/words.ts";
import {
  type FaultWindow,
  faultWindows,
  intersects,
  isInterruption,
  reachesWorker,
} from "../../history/fault-windows.ts";
import type { RecordedCall, RoundIndex } from "../../history/round-index.ts";
import { commandOf, worker } from "./findings.ts";
import { lastStoredKeyOf, storedKeysOf } from "./hold-commands.ts";
import { type Hold, holdsOf, type LeasePromise } from "./holds.ts";
import type { StoredKey } from "./key-replay/known-keys.ts";
import { isChange, isTry, MIN_TOKEN_LENGTH } from "./redis-commands.ts";
import { serverKeys } from "./server-keys.ts";
import { ownerOfWrite, senderOfCommand } from "./trace-senders.ts";
import { carriedOutNs } from "./trace-times.ts";
import { isSameToken, valueOwners } from "./value-owners.ts";

/** Why the second worker was let in, where the history shows the reason. */
export interface Mistake {
  class: "worker's clock" | "released early" | "same holder";
  /** What the lock did, and for a clock also what to do instead. */
  reason: string;
  /** The event that shows the mistake. `note` describes this event in the evidence. */
  event: HistoryEvent;
  note: string;
  /** The call of another job that led to `event`. */
  call?: [event: HistoryEvent | undefined, note: string];
}

/** A hold, and what the lock had promised to its worker when the overlap began. */
export interface Lease {
  hold: Hold;
  promise: LeasePromise;
}

interface Overlapping {
  earlier: Hold;
  later: Hold;
  leases: readonly [earlier: Lease, later: Lease];
  ttlMs: number;
}

/** Looks for seven common mistakes of locks. Each has one function, which can be read without the others. */
export function findMistake(index: RoundIndex, overlap: Overlapping): Mistake | undefined {
  return (
    comparesClocks(index, overlap) ??
    removedByScore(index, overlap) ??
    promisedTooLong(index, overlap) ??
    stoppedRenewing(index, overlap) ??
    sharedValue(index, overlap) ??
    releasedEarly(index, overlap) ??
    sameHolder(index, overlap)
  );
}

/**
 * The first four mistakes are about the wall clock of a worker. A clock step alone is no proof, because most locks never read that
 * clock. The history must show how the lock used it.
 */
const CLOCK_MISTAKE = { class: "worker's clock", note: "the worker's wall clock moves" } as const;

/**
 * The lock keeps the end of the lease as a time of day in Redis. By the clock of the first worker that time had not come, and by
 * the clock of the second it had passed. So the second one took the lock.
 */
function comparesClocks(index: RoundIndex, { earlier, later }: Overlapping): Mistake | undefined {
  const { wallMs: grantedMs, token = "" } = earlier.acquire.end;
  const secondMs = later.acquire.end.wallMs;
  if (grantedMs === undefined || secondMs === undefined) return undefined;
  const firstMs = grantedMs + (later.startNs - earlier.startNs) / 1e6;
  const stored = lastStoredKeyOf(index, earlier);
  const ends = timesIn(`${token} ${stored?.token ?? ""}`).find((ms) => ms > firstMs && ms <= secondMs);
  if (ends === undefined || (stored?.end && !["replaced", "deleted"].includes(stored.end.how))) return undefined;
  const moved = clockFaults(index).findLast(
    (window) => window.startNs <= later.startNs && [earlier, later].some((hold) => isClockOf(window, hold)),
  );
  if (!moved?.injected) return undefined;
  const [first, second] = [worker(earlier.execution), worker(later.execution)];
  return {
    ...CLOCK_MISTAKE,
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
function removedByScore(index: RoundIndex, { earlier, later, ttlMs }: Overlapping): Mistake | undefined {
  const changes = changesByKey(index).get(earlier.key) ?? [];
  const isAdded = ({ detail }: HistoryEvent) => detail?.command === "ZADD";
  // The order at the server counts. The grants may have returned in a different order.
  const [first, second] = [earlier, later]
    .map((hold) => {
      const { token = "" } = hold.acquire.end;
      const named = changes.findLast(
        (event) => isAdded(event) && wordsOf(event).some((word) => isSameToken(word, token)),
      );
      return { hold, added: named ?? changesDuring(index, hold).findLast(isAdded) };
    })
    .sort((a, b) => (a.added?.atNs ?? 0) - (b.added?.atNs ?? 0));
  const added = first?.added;
  const endMs = added && timesIn((added.detail as CommandDetail).args.at(-2) ?? "")[0];
  if (!endMs || !second?.added) return undefined;
  const untilMs = ({ detail }: HistoryEvent) => timesIn((detail as CommandDetail).args[2] ?? "")[0] ?? 0;
  const removal = changes
    .slice(changes.indexOf(added) + 1, changes.indexOf(second.added))
    .find((event) => event.detail?.command === "ZREMRANGEBYSCORE" && untilMs(event) >= endMs);
  if (!removal || ![added, removal].some(mayHaveWorkersTime)) return undefined;
  const aheadMs = untilMs(removal) - Number(removal.detail?.serverMs);
  const behindMs = Number(added.detail?.serverMs) + ttlMs - endMs;
  if (Math.max(aheadMs, behindMs) < WRONG_CLOCK_MS) return undefined;
  const who = worker(first.hold.execution);
  const wrong =
    aheadMs > behindMs
      ? `The time in this command is ${duration(aheadMs * 1e6)} ahead of`
      : `The end of its lease in ${commandOf(added)} is ${duration(behindMs * 1e6)} behind`;
  return {
    ...CLOCK_MISTAKE,
    reason: `${commandOf(removal)} removed ${who}, whose lease still ran. ${wrong} the clock of Redis: it comes from a worker's clock`,
    event: removal,
    note: `this removes ${who} from the sorted set`,
  };
}

/** A script that gets no time of day has asked Redis for it. */
function mayHaveWorkersTime({ detail }: HistoryEvent): boolean {
  const { scriptArgs } = detail as CommandDetail;
  return scriptArgs === undefined || timesIn(scriptArgs.join(" ")).length > 0;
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
function promisedTooLong(index: RoundIndex, { later, leases, ttlMs }: Overlapping): Mistake | undefined {
  for (const { hold, promise } of leases) {
    if (promise.basis !== "validUntil") continue;
    const asked = [hold.acquire, ...hold.execution.extends].find(({ end }) => end === promise.from)?.invoke;
    if (!asked || asked.atNs + ttlMs * 1e6 > later.startNs) continue;
    const step = stepBetween(index, hold, asked.atNs, promise.from.atNs);
    if (!step) continue;
    const who = worker(hold.execution);
    return {
      ...CLOCK_MISTAKE,
      reason: `the lock reckoned until when ${who} holds it by ${who}'s wall clock, which stepped meanwhile. Use a monotonic clock (performance.now())`,
      event: step,
    };
  }
  return undefined;
}

/** The lock renews its holds, but let this one expire after the clock had stepped. No fault prevented the renewal. */
function stoppedRenewing(index: RoundIndex, { earlier, later, leases }: Overlapping): Mistake | undefined {
  if (leases[0].promise.basis !== "automatic renewal") return undefined;
  const lapse = lapses(index).get(earlier.acquire.end);
  if (!lapse?.step || lapse.atNs > later.startNs) return undefined;
  const lapsesWithoutStep = [...lapses(index).values()].some(({ step }) => step === undefined);
  if (lapsesWithoutStep || !renewsAnyKey(index)) return undefined;
  const who = worker(earlier.execution);
  return {
    ...CLOCK_MISTAKE,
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
    const stored = lastStoredKeyOf(index, hold);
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
    const drifts = (effects.clock?.speed ?? 1) !== 1 && intersects(window, fromNs, toNs);
    const step = drifts ? injected : (within(injected) ?? within(healed));
    if (step) return step;
  }
  return undefined;
}

/** Another acquire sent the value that the key already had, and was refused. Its release then passed the check of the owner. */
function sharedValue(index: RoundIndex, { earlier, later }: Overlapping): Mistake | undefined {
  const stored = lastStoredKeyOf(index, earlier);
  if (stored?.end?.how !== "deleted" || !isName(stored.value)) return undefined;
  const { set, value, end } = stored;
  if (carriedOutNs(index)(end.event) > later.startNs || !wordsOf(end.event).includes(value)) return undefined;
  const again = index.trace
    .slice(index.trace.indexOf(set) + 1, index.trace.indexOf(end.event))
    .find(
      (event) =>
        isTry(event) && event.key === set.key && event.detail?.node === stored.node && wordsOf(event).includes(value),
    );
  if (!again || !isDuringOtherAcquire(index, earlier, again, end.event)) return undefined;
  return {
    class: "released early",
    reason: `two acquires had sent the same value, so the refused one could delete the key by ${commandOf(end.event)}. Make a new random value for each acquire`,
    event: end.event,
    note: "the refused acquire deletes the key",
    call: [again, "another acquire sends the value that the key already has"],
  };
}

/** The first worker deleted its own key while its job still ran: the command has the value of the key, or comes from the same connection. */
function releasedEarly(index: RoundIndex, { earlier, later }: Overlapping): Mistake | undefined {
  const atNs = carriedOutNs(index);
  const storedKeys = storedKeysOf(index)(earlier);
  const isOwn = ({ value, end }: StoredKey) =>
    end?.how === "deleted" &&
    atNs(end.event) <= later.startNs &&
    (wordsOf(end.event).some((word) => isSameToken(word, value)) ||
      senderOfCommand(index, end.event) === earlier.execution.worker);
  const event = storedKeys[0]?.end?.event;
  if (!event || !storedKeys.every(isOwn) || mayBeGivenBack(index, earlier, storedKeys[0]!)) return undefined;
  const who = worker(earlier.execution);
  const release = releaseOfOtherJob(index, earlier, atNs(event));
  if (release) {
    const [sender, holder] = [`job ${release.job}`, `job ${earlier.execution.job}`];
    return {
      class: "released early",
      reason: `in ${who}, the release of ${sender} had deleted the key of ${holder} by ${commandOf(event)}`,
      event,
      note: `this deletes the key of ${holder}, which still runs`,
      call: [release, `${sender} releases, but the key belongs to ${holder} now`],
    };
  }
  return {
    class: "released early",
    reason: `${who} had deleted its own key by ${commandOf(event)} while its job still ran`,
    event,
    note: `${who} deletes its own key, and its job still runs`,
  };
}

/** The call of a release that another job of the same process had under way for the key of a hold at this time. */
function releaseOfOtherJob(index: RoundIndex, { execution, key }: Hold, atNs: number): HistoryEvent | undefined {
  return [...index.executions.values()]
    .filter((other) => other.key === key && other.job !== execution.job && worker(other) === worker(execution))
    .flatMap(({ releases }) => releases)
    .find(({ invoke, end }) => invoke && end && invoke.atNs <= atNs && atNs <= end.atNs)?.invoke;
}

/** True if it is not known whose key this is, and another acquire was under way from its start to its end. That one may have given it back. */
function mayBeGivenBack(index: RoundIndex, hold: Hold, { set, end }: StoredKey): boolean {
  if (valueOwners(index).writesTokens || ownerOfWrite(index, set) !== undefined) return false;
  return isDuringOtherAcquire(index, hold, set, end!.event);
}

/** True if one acquire of another execution was under way at both commands. */
function isDuringOtherAcquire(index: RoundIndex, hold: Hold, first: HistoryEvent, last: HistoryEvent): boolean {
  const atNs = carriedOutNs(index);
  const coversKey = ({ invoke, end: returned }: RecordedCall) =>
    invoke !== undefined && invoke.atNs <= atNs(first) && (!returned || returned.atNs >= atNs(last));
  return [...index.executions.values()].some(
    (other) => other !== hold.execution && other.key === hold.key && other.acquires.some(coversKey),
  );
}

/** Both acquires came from one process, and changed the key with the same value: it stands for the process, and not for a job. */
function sameHolder(index: RoundIndex, { earlier, later }: Overlapping): Mistake | undefined {
  const [one, other] = [earlier.execution, later.execution];
  if (one.worker !== other.worker || one.incarnation !== other.incarnation) return undefined;
  const [first, second] = [earlier, later].map((hold) => lastStoredKeyOf(index, hold));
  // Each job wrote its own value, on different servers. A later command with the first value is only a renewal.
  if (first && second && first.node !== second.node && first.value !== second.value) return undefined;
  const ofFirst = changesDuring(index, earlier);
  const writes = ofFirst.filter(({ detail }) => !/EXPIRE|DEL|UNLINK/.test(String(detail?.command)));
  const ofSecond = changesDuring(index, later);
  for (const event of ofSecond) {
    const { command, node, physicalKey } = event.detail as CommandDetail;
    if (isTry(event) || /DEL|UNLINK/.test(command)) continue;
    // If both acquires ran at once, the commands of one of them are in both lists. Then the same command must have come twice.
    const sent = writes
      .filter((write) => write !== event && write.detail?.node === node)
      .filter(
        (write) =>
          (!ofFirst.includes(event) && !ofSecond.includes(write)) ||
          (write.detail?.command === command && write.detail.physicalKey === physicalKey),
      )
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
