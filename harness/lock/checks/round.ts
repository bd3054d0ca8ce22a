import { isDeepStrictEqual } from "node:util";
import type { ArmRound } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import { type LockPlan, otherTimesMs } from "../../contracts/lock-plan.ts";
import { memoizePerObject } from "../../core/collections.ts";
import {
  type FaultWindow,
  faultAffectsWorker,
  faultWindows,
  overlapsInterval,
  type TimeSpan,
} from "../../history/fault-windows.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import {
  type AppliedKeyChange,
  expiryNsOf,
  findLastKeyChange,
  findLastLeaseChange,
  type KeyLifetime,
  type KeyStates,
  reconstructKeyStates,
} from "../../history/keys.ts";
import {
  findWorkerIncarnation,
  indexRoundEvents,
  type JobExecution,
  type RoundIndex,
  readLockCapabilities,
} from "../../history/round-index.ts";
import {
  type CommandEvent,
  isCommandEvent,
  isDirectClientCommand,
  isSameToken,
  type TraceEvent,
} from "../../history/trace-events.ts";
import { executedAtNs, isCommandTimeKnown, traceTimeErrorNs } from "../../history/trace-times.ts";
import { type LockHold, listLockHolds, type PromisedLease, promisedLeaseOf } from "./holds.ts";
import { acquiresDuring, annotateCommandTrace } from "./trace.ts";

/**
 * A TTL this many times longer than requested is reported as a mix-up of seconds and milliseconds. Rounding, or a
 * library's minimum TTL, adds less.
 */
export const LONG_LEASE_FACTOR = 100;
/** When sentinels start a failover by themselves, the harness may hear of it this much later than the workers, ns. */
const FAILOVER_NOTICE_LAG_NS = 2e9;

const known = memoizePerObject((_: RoundIndex): { round?: LockRound } => ({}));

/** Returns the cached analysis of one lock's round, which the checkers, the metrics and the search share. */
export function analyzeLockRound(armRound: ArmRound, plan: LockPlan): LockRound {
  const index = indexRoundEvents(armRound);
  const slot = known(index);
  if (slot.round?.plan !== plan) slot.round = new LockRound(index, plan);
  return slot.round;
}

/**
 * One lock's round, analyzed: matches the periods in which workers held the lock (holds) with the keys that Redis
 * stored (entries).
 */
export class LockRound {
  readonly index: RoundIndex;
  readonly plan: LockPlan;
  readonly capabilities: ReturnType<typeof readLockCapabilities>;
  readonly holds: readonly LockHold[];
  readonly trace: readonly TraceEvent[];
  /** When the server ran a command, ns. */
  readonly timeOf: (event: TraceEvent) => number;
  /** The maximum error of a trace timestamp. Checks always apply it in the lock's favor. */
  readonly errorNs: number;
  /** How many servers are a majority. */
  readonly quorum: number;
  /**
   * Who renews the lease: the lock itself (`auto`), its caller (`manual`) or nobody. A lock that declares none counts
   * as `auto` if it sends commands while a job runs.
   */
  readonly renewal: "auto" | "manual" | "none";
  /** The longest TTL of a lock that chooses its own, ms. Undefined: it takes the TTL of the plan, or none was seen. */
  readonly chosenTtlMs: number | undefined;
  /** The effective TTL of the lock's keys. */
  readonly ttlMs: number;
  readonly entries: readonly KeyLifetime[];
  /** True if the command trace shows at least one holder's key. */
  readonly isFollowed: boolean;
  /** True if the round belongs to the baseline without a lock. */
  readonly isControl: boolean;
  /** How long a job or a free lock may go untaken, excluding the time in which a fault interrupts the worker. */
  readonly allowedWaitNs: number;
  private readonly unknown: Map<string, KeyStates["unknown"]>;
  private readonly holdsByName: Map<string, LockHold[]>;
  private readonly entriesByName: Map<string, KeyLifetime[]>;
  private readonly commandsByName: Map<string, CommandEvent[]>;
  private readonly entriesByHold = new Map<LockHold, KeyLifetime[]>();
  private readonly holders = new Map<KeyLifetime, LockHold>();

  constructor(index: RoundIndex, plan: LockPlan) {
    this.index = index;
    this.plan = plan;
    const arm = plan.arms.find(({ name }) => name === index.armRound.arm);
    this.isControl = arm?.role === "control";
    this.allowedWaitNs = (plan.claimIntervalMs + otherTimesMs(plan) + 1_000) * 1e6;
    this.capabilities = readLockCapabilities(index);
    this.holds = listLockHolds(index);
    this.trace = annotateCommandTrace(index);
    this.timeOf = executedAtNs(index);
    this.errorNs = traceTimeErrorNs(index);
    this.quorum = Math.floor(this.capabilities.nodes / 2) + 1;
    const { entries, unknown } = reconstructKeyStates(this.replayedTrace(), this.timeOf);
    const names = new Map(this.trace.filter(isCommandEvent).map(({ key, detail }) => [detail.physicalKey, key]));
    this.entries = entries.filter(({ written }) => written.event.key !== undefined);
    this.unknown = Map.groupBy(unknown, ({ physicalKey }) =>
      physicalKey === undefined ? "" : (names.get(physicalKey) ?? "\n"),
    );
    this.holdsByName = Map.groupBy(this.holds, ({ key }) => key);
    this.entriesByName = Map.groupBy(this.entries, lockNameOf);
    this.commandsByName = Map.groupBy(this.trace.filter(isCommandEvent), ({ key = "" }) => key);
    for (const entry of this.entries)
      if (this.isEvictedAfterLease(entry)) entry.end = { how: "expired", event: entry.end?.event };
    for (const hold of this.holds) this.claimEntries(hold);
    this.isFollowed = this.holders.size > 0;
    const { renewal, choosesTtl } = this.capabilities;
    this.renewal = renewal === "none" && this.holds.some((hold) => this.triesToRenew(hold)) ? "auto" : renewal;
    this.chosenTtlMs = choosesTtl ? this.longestTtlMs() : undefined;
    this.ttlMs = this.chosenTtlMs ?? arm?.ttlMs ?? plan.ttlMs;
  }

  /** True: the writes of the jobs carry a fencing token, and old ones are refused. */
  get isFenced(): boolean {
    const hasToken = ({ fencingToken, detail }: HistoryEvent) =>
      fencingToken !== undefined && detail?.document !== undefined;
    return this.plan.fencing === "on" && this.index.witness.some(hasToken);
  }

  holdsNamed(name: string): readonly LockHold[] {
    return this.holdsByName.get(name) ?? [];
  }

  entriesNamed(name: string): readonly KeyLifetime[] {
    return this.entriesByName.get(name) ?? [];
  }

  /** Lists the Redis commands that ran on the named lock's keys within a time span. */
  commandsOn(name: string, { startNs, endNs }: TimeSpan): CommandEvent[] {
    return (this.commandsByName.get(name) ?? []).filter(
      (event) => this.timeOf(event) >= startNs && this.timeOf(event) <= endNs,
    );
  }

  /**
   * The Redis keys or members that a holder's acquire wrote, on all servers. Empty if the command trace does not show
   * them.
   */
  entriesOf(hold: LockHold): readonly KeyLifetime[] {
    return this.entriesByHold.get(hold) ?? [];
  }

  holderOf(entry: KeyLifetime): LockHold | undefined {
    return this.holders.get(entry);
  }

  /**
   * True if a killed process of the job's worker asked for the entry. A fault can delay its command until its
   * replacement acquires.
   */
  isOfKilledProcess({ written, requestedBy }: KeyLifetime, { worker, incarnation }: JobExecution): boolean {
    const { connectedNs } = (requestedBy ?? written.event).detail;
    const killed = findWorkerIncarnation(this.index, { worker, incarnation: incarnation - 1 })?.killed;
    return connectedNs !== undefined && killed !== undefined && connectedNs <= killed.atNs;
  }

  /** The holder's longest-lived Redis entry on each server. */
  keysOf(hold: LockHold): KeyLifetime[] {
    const longestFirst = this.entriesOf(hold).toSorted((a, b) => (a.endNs === b.endNs ? 0 : b.endNs - a.endNs));
    return longestFirst.filter(({ node }, at) => longestFirst.findIndex((other) => other.node === node) === at);
  }

  /**
   * The Redis key whose expiry or deletion ended the holder's ownership: its only key or, for a quorum lock, the one
   * that cost it the majority. Undefined if the trace shows no majority.
   */
  decidingKeyOf(hold: LockHold): KeyLifetime | undefined {
    return this.keysOf(hold)[this.quorum - 1];
  }

  /**
   * The command that started a lease. An acquire may set the TTL earlier than it takes the lock key, for example before
   * a rename.
   */
  leaseStartOf({ acquire, startNs, errorNs, execution }: LockHold, change: AppliedKeyChange): AppliedKeyChange {
    const { ttlFrom } = change;
    const calledNs = (acquire.invoke?.atNs ?? startNs) - errorNs;
    return ttlFrom && ttlFrom.atNs >= calledNs && (ttlFrom.worker ?? execution.worker) === execution.worker
      ? ttlFrom
      : change;
  }

  /** True if the state of the lock's keys was not known for some of this time, on this server or on any. */
  isUnknown(name: string, { startNs, endNs }: TimeSpan, node?: number): boolean {
    return [...(this.unknown.get(name) ?? []), ...(this.unknown.get("") ?? [])].some(
      (span) =>
        (node ?? span.node) === span.node &&
        span.startNs <= endNs + this.errorNs &&
        span.endNs >= startNs - this.errorNs,
    );
  }

  /**
   * The holder's presumed renewals: commands for its key during the job that no other lock call in the worker explains.
   */
  renewalsOf({ key, execution, startNs, endNs }: LockHold, marginNs = SAME_CALL_NS): CommandEvent[] {
    const during = { startNs: startNs + marginNs + this.errorNs, endNs: endNs - marginNs };
    if (during.endNs <= during.startNs) return [];
    return this.commandsOn(key, during).filter((event) => {
      if (
        !isDirectClientCommand(event) ||
        event.detail.worker !== execution.worker ||
        !isCommandTimeKnown(this.index)(event)
      )
        return false;
      return !this.hasOtherCall(execution, this.timeOf(event));
    });
  }

  /**
   * True if the holder attempted a renewal. Some locks release as soon as the lease ends, so a command sent at expiry
   * counts as a renewal only if a separate release followed, and if the holder did not delete the key with it.
   */
  private triesToRenew(hold: LockHold): boolean {
    // A write with NX cannot extend a key.
    const first = this.renewalsOf(hold).find(({ detail }) => detail.command !== "SET" || !detail.args.includes("NX"));
    if (!first) return false;
    const [key] = this.keysOf(hold);
    if (!key || this.timeOf(first) < key.endNs - SAME_CALL_NS) return true;
    const isReleased = key.end?.how === "deleted" && key.end.by?.worker === hold.execution.worker;
    if (isReleased && key.endNs <= hold.endNs - SAME_CALL_NS) return false;
    const { invoke, end } = hold.execution.releases[0] ?? {};
    if (!invoke) return false;
    const release = {
      startNs: invoke.atNs - this.errorNs,
      endNs: (end?.atNs ?? Number.POSITIVE_INFINITY) + this.errorNs,
    };
    return this.commandsOn(hold.key, release).some(({ detail }) => detail.worker === hold.execution.worker);
  }

  /**
   * Finds an ineffective renewal: a write that the holder sent before its key expired, but that did not reset the TTL.
   */
  idleRenewalOf(hold: LockHold, key: KeyLifetime): CommandEvent | undefined {
    const startNs = Math.max(findLastLeaseChange(key).atNs, hold.startNs) + SAME_CALL_NS + this.errorNs;
    const endNs = Math.min(key.endNs, hold.endNs) - SAME_CALL_NS - this.errorNs;
    return this.commandsOn(hold.key, { startNs, endNs }).find(({ detail }) => {
      if (detail.worker !== hold.execution.worker || detail.node !== key.node || detail.physicalKey !== key.physicalKey)
        return false;
      const change = keyChangeOf(detail);
      // A write with NX is another job's acquire, and a sorted-set member may store its lease in its score. Neither is
      // an ineffective renewal.
      return (
        change.kind === "expire" || (change.kind === "write" && change.type !== "set" && change.onlyIf !== "absent")
      );
    });
  }

  /** True if a command of this worker at this time may belong to another of its jobs with the same lock. */
  hasOtherCall(execution: JobExecution, atNs: number): boolean {
    const isOther = (other: JobExecution) =>
      other !== execution && other.worker === execution.worker && other.key === execution.key;
    // Look for other lock calls back to the start of any active fault, because a fault can deliver a command long after
    // its call.
    const faults = this.faultsDuring({ startNs: atNs - SAME_CALL_NS, endNs: atNs }, execution.worker);
    const startNs = Math.min(atNs, ...faults.map((fault) => fault.startNs)) - SAME_CALL_NS - this.errorNs;
    return (
      acquiresDuring(this.index)({ startNs, endNs: atNs }).some((call) => isOther(call.execution)) ||
      this.holdsNamed(execution.key ?? "").some(
        (other) => isOther(other.execution) && other.startNs <= atNs && other.execution.last.atNs >= startNs,
      )
    );
  }

  /**
   * True if the sender of a command was releasing this lock. A release may leave a marker, or hand the key to a waiter.
   */
  isOfRelease(name: string, { atNs, worker }: Pick<AppliedKeyChange, "atNs" | "worker">): boolean {
    return this.holdsNamed(name).some(({ execution }) => {
      const { invoke, end } = execution.releases[0] ?? {};
      const isDuring = invoke && invoke.atNs <= atNs && atNs <= (end?.atNs ?? Number.POSITIVE_INFINITY);
      return isDuring && execution.worker === (worker ?? execution.worker);
    });
  }

  /** The faults with any effect that a worker could notice in a span. */
  faultsDuring({ startNs, endNs }: TimeSpan, worker?: number): FaultWindow[] {
    return faultWindows(this.index).filter(
      (fault) =>
        overlapsInterval(fault, startNs, endNs) &&
        Object.values(fault.effects).some(Boolean) &&
        (worker === undefined || faultAffectsWorker(fault, worker)),
    );
  }

  /** The lease that a holder could rely on at `atNs`, for a lock that does not renew itself. */
  promiseOf(hold: LockHold, atNs: number): PromisedLease {
    const key = this.decidingKeyOf(hold);
    const given = key && this.leaseStartOf(hold, findLastKeyChange(key, Math.min(atNs, hold.endNs)));
    const { choosesTtl, keepsTtl } = this.capabilities;
    // Cap the lease at the requested TTL. The Redis key may live longer, but the caller cannot rely on that.
    const ttlMs =
      choosesTtl && !keepsTtl
        ? Math.min(given?.ttlMs ?? this.ttlMs, this.plan.ttlMs)
        : Math.min(this.ttlMs, this.plan.ttlMs);
    const promise = promisedLeaseOf(hold, { ttlMs: keepsTtl ? this.plan.ttlMs : ttlMs, atNs });
    if (promise.from !== hold.acquire.invoke) return promise;
    // If acquire waits for the lock, the lease begins after the wait.
    const asking = { startNs: promise.from.atNs, endNs: hold.startNs };
    const hadFault = faultWindows(this.index).some((fault) => overlapsInterval(fault, asking.startNs, asking.endNs));
    const isUndisturbed = this.capabilities.isSimulated && !hadFault;
    const first = Math.min(...this.keysOf(hold).map(({ written }) => this.leaseStartOf(hold, written).atNs));
    const begunNs = key ? first - 2 * this.errorNs : isUndisturbed ? asking.endNs - SAME_CALL_NS : asking.startNs;
    // If a fault delayed the acquire, it may not have waited for the lock at all. The lease then ends no later than the
    // key's expiry.
    const mostNs = hadFault && key?.end?.how === "expired" ? key.endNs - promise.endNs : Number.POSITIVE_INFINITY;
    return { ...promise, endNs: promise.endNs + Math.max(0, Math.min(begunNs - asking.startNs, mostNs)) };
  }

  /**
   * Until when a holder could rely on a Redis entry, as of `atNs`: the TTL from its own last command, capped by the
   * promised lease.
   */
  reliableUntilNs(hold: LockHold, entry: KeyLifetime, atNs: number): number {
    const last =
      entry.changes.findLast((change) => change.atNs < atNs && change.worker === hold.execution.worker) ??
      entry.written;
    const promisedNs = this.renewal === "auto" ? Number.POSITIVE_INFINITY : this.promiseOf(hold, atNs).endNs;
    return (
      Math.min(
        hold.endNs,
        promisedNs,
        expiryNsOf(last) - 2 * this.errorNs,
        last.atNs + this.plan.ttlMs * 1e6 - 2 * this.errorNs,
      ) - hold.errorNs
    );
  }

  /**
   * Returns the Redis command trace up to the first failover, and marks the rest as a gap, because the new primary is
   * not traced.
   */
  private replayedTrace(): readonly TraceEvent[] {
    const failover = faultWindows(this.index).find(({ effects }) => effects.takesKeys === "failover");
    if (!failover) return this.trace;
    const fromNs = failover.startNs - (failover.injected?.detail?.action === "observed" ? FAILOVER_NOTICE_LAG_NS : 0);
    const { atNs, round, arm } = this.index.armRound.events.at(-1)!;
    const detail = { kind: "gap", node: 1, forNs: atNs - fromNs } as const;
    const gap: TraceEvent = { atNs, round, arm, worker: 0, op: "trace", phase: "info", detail };
    return [...this.trace.filter((event) => event.atNs < fromNs), gap];
  }

  /**
   * True if another acquire removed an entry that had not been touched for a whole lease. A lock that stores a
   * timestamp instead of a TTL expires its leases in this way.
   */
  private isEvictedAfterLease({ written, changes, end, member, value }: KeyLifetime): boolean {
    const by = end?.by;
    if (!by?.isChecked) return false;
    const last = changes.findLast(({ worker }) => worker === written.worker) ?? written;
    // A release sends the entry's token, whereas an eviction finds the entry in Redis.
    const { args, scriptArgs = args } = by.event.detail;
    const isOwners = scriptArgs.includes(member || value);
    if (isOwners || by.atNs - last.atNs < this.plan.ttlMs * 1e6) return false;
    return acquiresDuring(this.index)({ startNs: by.atNs - this.errorNs, endNs: by.atNs }).some(
      ({ execution, name }) => execution.worker === by.worker && name === written.event.key,
    );
  }

  /**
   * Works out which Redis keys or members belong to a lock holder: those that its worker wrote during the acquire and
   * did not roll back.
   */
  private claimEntries(hold: LockHold): void {
    const { key, execution, acquire, startNs, errorNs } = hold;
    const calledNs = (acquire.invoke?.atNs ?? startNs) - errorNs;
    const hasToken = ({ value, member }: KeyLifetime) =>
      [value, member].some((text) => isSameToken(text, acquire.end.token ?? "\n"));
    // An entry belongs to an earlier attempt if another worker removed it, and this worker then retried.
    const isOfEarlierTry = ({ end, endNs }: KeyLifetime) =>
      (end?.by?.worker ?? execution.worker) !== execution.worker &&
      endNs < startNs &&
      this.commandsOn(key, { startNs: endNs, endNs: startNs }).some(({ detail }) => detail.worker === execution.worker);
    const written = this.entriesNamed(key).filter(
      (entry) =>
        (entry.requestedBy ? this.timeOf(entry.requestedBy) + this.errorNs : entry.startNs) >= calledNs &&
        entry.startNs <= startNs + errorNs + this.errorNs &&
        !this.holders.has(entry) &&
        !this.isOfKilledProcess(entry, execution) &&
        (entry.written.worker === undefined ? hasToken(entry) : entry.written.worker === execution.worker) &&
        (hasToken(entry) || !isOfEarlierTry(entry)),
    );
    const isShared = () =>
      acquiresDuring(this.index)({ startNs: calledNs, endNs: startNs }).some(
        (call) => call.execution !== execution && call.execution.worker === execution.worker && call.name === key,
      );
    const isTakenBack = ({ end, endNs }: KeyLifetime) => end?.by?.worker === execution.worker && endNs <= startNs;
    // Another job's release may still await its reply. If it had deleted the key before this acquire began, it did not
    // write the new one.
    const tookFreedKey = (entry: KeyLifetime): boolean => {
      const previous = this.entriesNamed(key).findLast(
        ({ node, physicalKey, startNs }) =>
          node === entry.node && physicalKey === entry.physicalKey && startNs < entry.startNs,
      );
      return (
        entry.written.isChecked &&
        entry.endNs > startNs &&
        previous?.end?.how === "deleted" &&
        previous.endNs < calledNs
      );
    };
    const own = [...Map.groupBy(written, ({ node }) => String(node)).values()].flatMap((onNode) => {
      // Prefer conditional writes, because a lock writes its metadata keys unconditionally.
      const lockKeys = preferring(onNode, (entry) => entry.written.isChecked);
      const outsideRelease = lockKeys.filter((entry) => hasToken(entry) || !this.isOfRelease(key, entry.written));
      const taken = preferring(
        outsideRelease.length > 0
          ? outsideRelease
          : lockKeys.filter((entry) => this.isPlainAcquire(entry) || tookFreedKey(entry)),
        (entry) => entry.startNs <= startNs + errorNs,
      );
      const kept = preferring(taken, (entry) => !isTakenBack(entry));
      const named = kept.filter(hasToken);
      const last = kept.at(-1)!;
      const ofLastTry = (entries: KeyLifetime[]) => entries.filter((entry) => entry.endNs >= entries.at(-1)!.startNs);
      if (named.length > 0) return ofLastTry(named);
      // If two jobs in this worker acquired concurrently, a Redis entry may belong to the other job.
      const mayBeOfOther = kept.some((entry) => !isOfOneRequest(entry, last) || isTakenBack(entry));
      const isAmbiguous = (mayBeOfOther && isShared()) || kept.some((entry) => this.fitsConcurrentHold(hold, entry));
      return isAmbiguous ? [] : ofLastTry(kept);
    });
    this.entriesByHold.set(hold, own);
    for (const entry of own) this.holders.set(entry, hold);
  }

  /**
   * True for a SET NX of a key that earlier holders had. That is an acquire, even while another job of the worker is
   * releasing.
   */
  private isPlainAcquire(entry: KeyLifetime): boolean {
    const { event } = entry.written;
    const change = keyChangeOf(event.detail);
    const isLockKey = this.entriesNamed(lockNameOf(entry)).some(
      (other) => other.physicalKey === entry.physicalKey && this.holders.has(other),
    );
    return isLockKey && isDirectClientCommand(event) && change.kind === "write" && change.onlyIf === "absent";
  }

  /**
   * True if another job of the same worker held the lock concurrently, and was also acquiring when the entry was
   * written. If one of them failed open, a real server's trace is too imprecise to tell which.
   */
  private fitsConcurrentHold(hold: LockHold, entry: KeyLifetime): boolean {
    if (this.errorNs === 0 || this.capabilities.holders > 1) return false;
    return this.holdsNamed(hold.key).some(
      (other) =>
        other !== hold &&
        other.execution.worker === hold.execution.worker &&
        overlapsInterval(other, hold.startNs, hold.endNs) &&
        (other.acquire.invoke?.atNs ?? other.startNs) <= entry.startNs &&
        entry.startNs <= other.startNs + this.errorNs,
    );
  }

  /**
   * The longest lease that the lock gave a key. A TTL that a release sets, to keep the key as a marker, does not count.
   */
  longestTtlMs(): number | undefined {
    const isLease = (entry: KeyLifetime, { atNs, ttlMs }: AppliedKeyChange) =>
      ttlMs !== null && atNs < (this.holderOf(entry)?.endNs ?? Number.POSITIVE_INFINITY);
    const given = (this.holders.size > 0 ? [...this.holders.keys()] : this.entries).flatMap((entry) =>
      [entry.written, ...entry.changes].flatMap((change) =>
        change.setsTtl && isLease(entry, change) ? [Math.max(0, change.ttlMs!)] : [],
      ),
    );
    return given.length === 0 ? undefined : given.reduce((longest, ttlMs) => Math.max(longest, ttlMs));
  }
}

/** Redis commands within this time after a lock call are attributed to that call. */
export const SAME_CALL_NS = 20e6;
/** The longest gap between Redis commands that are attributed to the same Lua script. */
const ONE_SCRIPT_NS = 20e3;

/**
 * True if one request wrote both entries. Arguments are compared too, because Redis runs all waiting requests at the
 * same instant after a pause.
 */
const isOfOneRequest = (first: KeyLifetime, last: KeyLifetime): boolean =>
  last.startNs - first.startNs <= ONE_SCRIPT_NS &&
  isDeepStrictEqual(first.written.event.detail.scriptArgs, last.written.event.detail.scriptArgs);

export const lockNameOf = ({ written }: KeyLifetime): string => written.event.key ?? "";

/** Returns the items that match the predicate, or all items if none matches. */
function preferring<Item>(items: Item[], fits: (item: Item) => boolean): Item[] {
  return items.some(fits) ? items.filter(fits) : items;
}
