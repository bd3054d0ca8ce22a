import { formatNanoseconds } from "../../core/words.ts";
import { type FaultWindow, faultWindows, overlapsInterval } from "../../history/fault-windows.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import { findLastLeaseChange, type KeyLifetime } from "../../history/keys.ts";
import { type CommandEvent, isCommandEvent, listNonKeyArguments } from "../../history/trace-events.ts";
import { readExpiry } from "../../redis/commands.ts";
import { GRANT_WITHOUT_KEY } from "../../results/causes.ts";
import {
  type AnnotatedEvent,
  type Anomaly,
  formatCommand,
  observation,
  provenCause,
  TAKE_A_KEY_ADVICE,
  workerName,
} from "./checker.ts";
import type { LockHold } from "./holds.ts";
import { type LockRound, lockNameOf } from "./round.ts";

/** Why two workers held a lock at the same time, with the supporting events. */
export interface OverlapExplanation extends Pick<Anomaly, "tag" | "beganWith" | "limit" | "diagnosis"> {
  /** The cause, as a clause that completes the finding's message. */
  reason: string;
  notes: readonly AnnotatedEvent[];
}

export interface OverlappingHolders {
  /**
   * The worker that already held the lock when `later` acquired it. Among several, one whose lease had expired is
   * preferred.
   */
  earlier: LockHold;
  later: LockHold;
  /** All simultaneous holders of the lock, including the one that acquired it last. */
  holders: readonly LockHold[];
}

const SHORTEST_TIMER_NS = 1e6;

const AWAIT_ADVICE =
  "If the lock runs a function, it must wait for it: in a `try` block, write `return await work()`, not `return work()`.";

/**
 * Explains how a worker acquired the lock while other holders' leases were still valid, from what happened to their
 * keys.
 */
export function explainSecondHolder(round: LockRound, overlap: OverlappingHolders): OverlapExplanation {
  const { later, holders } = overlap;
  const gone = holders.flatMap((hold) => {
    const key = round.decidingKeyOf(hold);
    if (!key?.end || key.end.how === "unknown") return [];
    // A short job's own release can fall within the trace's time error, but cannot have let in a holder that overlapped
    // the job.
    const isOwnRelease = key.end.by?.worker === hold.execution.worker && key.endNs >= hold.endNs;
    return key.endNs <= later.startNs + round.errorNs && !isOwnRelease ? [{ hold, key }] : [];
  })[0];
  const given = round.keysOf(later)[0]?.written.event;
  const notes: AnnotatedEvent[] = [[given, `this gives the key to ${workerName(later.execution)}`]];
  const plain = { tag: "exclusion: broken promise", notes };
  const clock = trustedClock(round, overlap, gone);
  if (clock) return { ...clock, notes: [...clock.notes, ...notes] };
  if (!gone)
    return (
      sameHolder(round, overlap) ?? {
        ...plain,
        reason: "their leases had not expired",
        ...(separateKeys(round, overlap) ?? withoutCommands(round)),
      }
    );
  const { hold, key } = gone;
  const { how, by, event } = key.end!;
  const who = workerName(hold.execution);
  notes.push([event, `${who}'s key is ${how}`]);
  if (!by) {
    const last = findLastLeaseChange(key);
    notes.push([last.event, `this is the last command that sets the TTL of ${who}'s key`]);
    return {
      ...plain,
      reason: `${who}'s key had expired ${formatNanoseconds(key.endNs - last.atNs)} after ${formatCommand(last.event)}, and ${who} did not know`,
    };
  }
  if (how !== "deleted" || by.worker !== hold.execution.worker) {
    const sender = by.worker === undefined ? "" : ` from worker ${by.worker}`;
    return {
      ...plain,
      beganWith: `ownership: ${how}`,
      reason: `${formatCommand(by.event)}${sender} had ${how} ${who}'s key`,
    };
  }
  const stale = findLateRelease(round, hold, by.atNs);
  if (stale)
    return {
      ...plain,
      beganWith: "ownership: deleted",
      reason: `${formatCommand(by.event)}, the late release of job ${stale.execution.job} in the same worker, had deleted ${who}'s key`,
    };
  // A wrapper that does not await its job releases the key as soon as the job has begun, and before any timer could
  // fire.
  const isAtOnce = by.atNs - hold.startNs < SHORTEST_TIMER_NS + round.errorNs;
  const diagnosis = () =>
    observation("The lock released the key before the job had finished.", isAtOnce ? AWAIT_ADVICE : undefined);
  const reason = `${who} had deleted its own key with ${formatCommand(by.event)} while its job was running`;
  return sameHolder(round, overlap) ?? { tag: "exclusion: released early", reason, notes, diagnosis };
}

/** Finds another job of the holder's worker that was releasing the same lock at this time, after its key had gone. */
function findLateRelease(round: LockRound, { key, execution }: LockHold, atNs: number): LockHold | undefined {
  return round.holdsNamed(key).find((other) => {
    const { invoke, end } = other.execution.releases[0] ?? {};
    const isReleasing = invoke && invoke.atNs <= atNs && atNs <= (end?.atNs ?? atNs) + round.errorNs;
    const hasDeletedOwnKey = round.decidingKeyOf(other)?.end?.by?.worker === execution.worker;
    return (
      other.execution !== execution && other.execution.worker === execution.worker && isReleasing && !hasDeletedOwnKey
    );
  });
}

/** Explains an overlap by two workers using different Redis keys for the same lock. */
function separateKeys(
  round: LockRound,
  { earlier, later }: OverlappingHolders,
): Omit<OverlapExplanation, "tag"> | undefined {
  const [first, second] = [earlier, later].map((hold) => round.keysOf(hold)[0]);
  if (!first || !second || round.capabilities.holders > 1) return undefined;
  const sent = round.commandsOn(later.key, { startNs: 0, endNs: later.startNs + round.errorNs });
  const keysOf = ({ execution }: LockHold) =>
    sent.flatMap(({ detail }) => (detail.worker === execution.worker ? [detail.physicalKey] : []));
  const ofEarlier = new Set([first.physicalKey, ...keysOf(earlier)]);
  if ([second.physicalKey, ...keysOf(later)].some((key) => ofEarlier.has(key))) return undefined;
  return {
    reason: `the workers used two different Redis keys, ${first.physicalKey} and ${second.physicalKey}`,
    diagnosis: () =>
      provenCause(
        "The two workers used different keys for the same lock name, and neither touched the other's key.",
        "Derive the key only from the lock's name. Put the holder's identity in the value.",
      ),
    notes: [
      [first.written.event, `the key of ${workerName(earlier.execution)}`],
      [second.written.event, `${workerName(later.execution)} writes another key`],
    ],
  };
}

/**
 * Describes an overlap in a round whose command trace is empty, as it is for a lock that does nothing or locks only in
 * memory.
 */
function withoutCommands({
  plan,
  trace,
  capabilities,
}: LockRound): Pick<Anomaly, "beganWith" | "diagnosis"> | undefined {
  if (!(plan.trace || plan.proxied) || !capabilities.usesRedis || trace.some(isCommandEvent)) return undefined;
  return {
    beganWith: GRANT_WITHOUT_KEY,
    diagnosis: () => observation("Holdfast recorded no Redis command from the lock.", TAKE_A_KEY_ADVICE),
  };
}

/** Explains an overlap by a shared owner token: an acquire reused the Redis entry of another job in its process. */
function sameHolder(round: LockRound, { holders }: OverlappingHolders): OverlapExplanation | undefined {
  for (const { key, execution, acquire, startNs } of holders.filter((hold) => round.entriesOf(hold).length === 0)) {
    const asking = { startNs: acquire.invoke?.atNs ?? startNs, endNs: startNs + round.errorNs };
    const isOwnWrite = (entry: KeyLifetime) =>
      entry.written.worker === execution.worker &&
      entry.startNs >= asking.startNs &&
      entry.startNs <= asking.endNs &&
      !round.holderOf(entry);
    if (round.entriesNamed(key).some(isOwnWrite)) continue;
    const shared = round
      .entriesNamed(key)
      .filter((entry) => round.holderOf(entry)?.execution.worker === execution.worker);
    for (const entry of shared.filter((one) => overlapsInterval(one, asking.startNs, asking.endNs))) {
      const name = entry.type === "string" ? entry.value : entry.member;
      const sent = round
        .commandsOn(key, {
          startNs: Math.max(asking.startNs, entry.startNs),
          endNs: Math.min(asking.endNs, entry.endNs),
        })
        // The first job's release carries that job's token, as it should.
        .filter((event) => !round.isOfRelease(key, { atNs: round.timeOf(event), worker: execution.worker }))
        .filter(({ detail }) => detail.worker === execution.worker && detail !== entry.written.event.detail);
      const again = sent.find(({ detail }) => listNonKeyArguments(detail).includes(name));
      // A refused SET NX does not tell the lock whose token the key has.
      if (!again || sent.every(({ detail }) => detail.command.startsWith("SET") && !detail.args.includes("GET")))
        continue;
      return {
        tag: "exclusion: same holder",
        reason: `the lock used the same owner token for two jobs, in ${formatCommand(again)}`,
        notes: [
          [entry.written.event, "the first job's token"],
          [again, "the lock uses the same token for another job"],
        ],
      };
    }
  }
  return undefined;
}

/**
 * Explains an overlap by the lock's reliance on a worker's wall clock. Most locks never read that clock, so the history
 * must show that this one did.
 */
function trustedClock(
  round: LockRound,
  overlap: OverlappingHolders,
  gone: { hold: LockHold; key: KeyLifetime } | undefined,
): OverlapExplanation | undefined {
  const { holders, later } = overlap;
  const moved = (hold: LockHold, fromNs: number, toNs: number) =>
    clockFaults(round, hold.execution.worker).find((fault) => changesWithin(fault, fromNs, toNs));
  const explained = (reason: string, fault: FaultWindow, ...notes: AnnotatedEvent[]) => ({
    tag: "exclusion: worker's clock",
    reason,
    notes: [[fault.injected, "a worker's wall clock jumps"], ...notes] satisfies AnnotatedEvent[],
  });
  const taking = gone?.key.end?.event;
  const wrong = gone && findCausingClockFault(round, gone.key);
  if (wrong && taking && isCommandEvent(taking)) {
    const reason = `${formatCommand(taking)} took over ${workerName(gone.hold.execution)}'s key by comparing timestamps from the workers' clocks, which differed`;
    return explained(
      reason,
      wrong,
      [gone.key.written.event, "this writes a timestamp"],
      [taking, "this takes the key away"],
    );
  }
  for (const hold of holders) {
    const { from, basis } = round.promiseOf(hold, later.startNs);
    const asked = [hold.acquire, ...hold.execution.extends].find(({ end }) => end === from)?.invoke;
    const isOver =
      basis === "validUntil" && asked && asked.atNs + round.ttlMs * 1e6 <= later.startNs && round.renewal !== "auto";
    const step = isOver && moved(hold, asked.atNs, from.atNs);
    if (step)
      return explained(
        `the lock computed ${workerName(hold.execution)}'s deadline from the wall clock, which jumped during the call`,
        step,
      );
  }
  if (gone?.key.end?.how !== "expired" || round.renewal !== "auto") return undefined;
  const silence = { startNs: findLastLeaseChange(gone.key).atNs, endNs: gone.key.endNs };
  const step = moved(gone.hold, silence.startNs, silence.endNs);
  const others = round.faultsDuring(silence, gone.hold.execution.worker).filter(({ effects }) => !effects.clock);
  if (!step || others.length > 0 || round.idleRenewalOf(gone.hold, gone.key)) return undefined;
  return {
    ...explained(`${workerName(gone.hold.execution)} did not renew its key after its wall clock had jumped`, step),
    diagnosis: () =>
      observation(
        "The key expired without a renewal, and the only fault at the time was a change of the worker's wall clock.",
        "Schedule renewals with a monotonic clock: performance.now(), or setInterval.",
      ),
  };
}

/**
 * Finds the clock fault that explains a takeover: the entry stores a timestamp, and the worker that wrote or removed it
 * had a wrong clock.
 */
export function findCausingClockFault(
  round: LockRound,
  entry: KeyLifetime,
  taking = entry.end?.event,
): FaultWindow | undefined {
  const { written, value } = entry;
  if (!taking || !isCommandEvent(taking)) return undefined;
  const hasTime = (words: readonly string[]) => words.some((word) => /(?<!\d)(\d{13}|\d{10})(?!\d)/.test(word));
  // A script that receives no timestamp must have taken the time from Redis.
  const sent = [written.event, taking].map(({ detail }) => detail.scriptArgs ?? detail.args);
  if (!hasTime([value]) || !sent.some(hasTime) || isBlind(round, entry, taking)) return undefined;
  // No clock is to blame if the worker merely sent back its own timestamp, because it then serves as an owner token.
  if (taking.detail.worker === written.worker && listNonKeyArguments(taking.detail).includes(value)) return undefined;
  const faults = [written.worker, taking.detail.worker].flatMap((number) => clockFaults(round, number));
  return faults.find(
    (fault) =>
      overlapsInterval(fault, written.atNs, round.timeOf(taking)) || (!fault.healed && fault.startNs <= taking.atNs),
  );
}

/** True if the command's effect did not depend on the entry's timestamp, so that no clock can be the cause. */
function isBlind(round: LockRound, entry: KeyLifetime, taking: CommandEvent): boolean {
  const { detail } = taking;
  const change = [entry.end?.by, ...entry.changes].find((one) => one?.event === taking);
  const does = keyChangeOf(detail);
  const namesTime =
    does.kind === "remove"
      ? !does.isByName
      : does.kind === "expire" && readExpiry(detail.command, detail.args)?.isAbsolute;
  if (!change || change.isChecked || namesTime) return false;
  // An unconditional write may still depend on the stored timestamp, if the worker read the key first. That does not
  // apply to a release, which must check the owner anyway.
  const hasRead = round
    .commandsOn(lockNameOf(entry), { startNs: entry.startNs, endNs: change.atNs })
    .some(
      ({ detail: other }) =>
        other.worker === detail.worker && other.node === entry.node && keyChangeOf(other).kind === "read",
    );
  return !hasRead || round.isOfRelease(lockNameOf(entry), change);
}

const clockFaults = ({ index }: LockRound, number: number | undefined): FaultWindow[] =>
  faultWindows(index).filter(({ effects, workers }) => effects.clock?.of === "worker" && workers.includes(number ?? 0));

/**
 * True if a clock fault distorted time measurement in this period. An offset does so only when it starts or ends, and a
 * wrong clock speed throughout.
 */
function changesWithin(fault: FaultWindow, fromNs: number, toNs: number): boolean {
  if ((fault.effects.clock?.speed ?? 1) !== 1) return overlapsInterval(fault, fromNs, toNs);
  return [fault.injected, fault.healed].some((event) => event && event.atNs >= fromNs && event.atNs <= toNs);
}
