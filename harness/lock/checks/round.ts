import { isDeepStrictEqual } from "node:util";
import type { ArmRound } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import { type LockPlan, otherTimesMs } from "../../contracts/lock-plan.ts";
import { groupBy, oncePerObject } from "../../core/collections.ts";
import { type FaultWindow, faultWindows, intersects, reachesWorker, type Span } from "../../history/fault-windows.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import {
  type Change,
  type Entry,
  expiryNsOf,
  type KeyStates,
  lastChangeOf,
  lastLeaseOf,
  replayKeys,
} from "../../history/keys.ts";
import { capabilitiesOf, type Execution, indexRound, type RoundIndex } from "../../history/round-index.ts";
import { type CommandEvent, isCommand, isRequest, isSameToken, type TraceEvent } from "../../history/trace-events.ts";
import { carriedOutNs, isTimeKnown, timeErrorNs } from "../../history/trace-times.ts";
import { type Hold, holdsOf, type LeasePromise, promiseOf } from "./holds.ts";
import { askingDuring, traceOf } from "./trace.ts";

/** A lease that is this many times longer than asked has a mistaken unit. Rounding, or the shortest TTL of a library, adds less. */
export const LONG_LEASE_FACTOR = 100;
/** When sentinels start a failover by themselves, the harness may hear of it this much later than the workers, ns. */
const FAILOVER_NOTICE_LAG_NS = 2e9;

const known = oncePerObject((_: RoundIndex): { round?: LockRound } => ({}));

/** The facts of one round of one lock. The checkers, the figures and the search share them. */
export function lockRoundOf(armRound: ArmRound, plan: LockPlan): LockRound {
  const index = indexRound(armRound);
  const slot = known(index);
  if (slot.round?.plan !== plan) slot.round = new LockRound(index, plan);
  return slot.round;
}

/** Joins what the workers saw (holds) with what the servers had (entries). */
export class LockRound {
  readonly index: RoundIndex;
  readonly plan: LockPlan;
  readonly capabilities: ReturnType<typeof capabilitiesOf>;
  readonly holds: readonly Hold[];
  readonly trace: readonly TraceEvent[];
  /** When the server ran a command, ns. */
  readonly timeOf: (event: TraceEvent) => number;
  /** How far a time of the trace may be from the truth, ns. It always counts in favour of the lock. */
  readonly errorNs: number;
  /** How many servers are a majority. */
  readonly quorum: number;
  /** A lock that declares no renewal counts as `auto` if it sends commands while a job runs. */
  readonly renewal: "auto" | "manual" | "none";
  /** The longest TTL of a lock that chooses its own, ms. Undefined: it takes the TTL of the plan, or none was seen. */
  readonly chosenTtlMs: number | undefined;
  /** The lease that a key gets, ms. */
  readonly ttlMs: number;
  readonly entries: readonly Entry[];
  /** True: the trace shows the key of a hold. */
  readonly isFollowed: boolean;
  /** True: the round is of a baseline without a lock. */
  readonly isControl: boolean;
  /** How long a job or a free lock may wait, ns. The time in which a fault interrupts the worker comes on top. */
  readonly allowedWaitNs: number;
  private readonly unknown: Map<string, KeyStates["unknown"]>;
  private readonly holdsByName: Map<string, Hold[]>;
  private readonly entriesByName: Map<string, Entry[]>;
  private readonly commandsByName: Map<string, CommandEvent[]>;
  private readonly entriesByHold = new Map<Hold, Entry[]>();
  private readonly holders = new Map<Entry, Hold>();

  constructor(index: RoundIndex, plan: LockPlan) {
    this.index = index;
    this.plan = plan;
    const arm = plan.arms.find(({ name }) => name === index.armRound.arm);
    this.isControl = arm?.role === "control";
    this.allowedWaitNs = (plan.claimIntervalMs + otherTimesMs(plan) + 1_000) * 1e6;
    this.capabilities = capabilitiesOf(index);
    this.holds = holdsOf(index);
    this.trace = traceOf(index);
    this.timeOf = carriedOutNs(index);
    this.errorNs = timeErrorNs(index);
    this.quorum = Math.floor(this.capabilities.nodes / 2) + 1;
    const { entries, unknown } = replayKeys(this.replayedTrace(), this.timeOf);
    const names = new Map(this.trace.filter(isCommand).map(({ key, detail }) => [detail.physicalKey, key]));
    this.entries = entries.filter(({ written }) => written.event.key !== undefined);
    this.unknown = groupBy(unknown, ({ physicalKey }) =>
      physicalKey === undefined ? "" : (names.get(physicalKey) ?? "\n"),
    );
    this.holdsByName = groupBy(this.holds, ({ key }) => key);
    this.entriesByName = groupBy(this.entries, nameOf);
    this.commandsByName = groupBy(this.trace.filter(isCommand), ({ key = "" }) => key);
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

  holdsNamed(name: string): readonly Hold[] {
    return this.holdsByName.get(name) ?? [];
  }

  entriesNamed(name: string): readonly Entry[] {
    return this.entriesByName.get(name) ?? [];
  }

  /** The commands on the keys of a lock that the servers ran in a span. */
  commandsOn(name: string, { startNs, endNs }: Span): CommandEvent[] {
    return (this.commandsByName.get(name) ?? []).filter(
      (event) => this.timeOf(event) >= startNs && this.timeOf(event) <= endNs,
    );
  }

  /** The entries that the acquire of a hold wrote, on all servers. Empty: the trace does not show them. */
  entriesOf(hold: Hold): readonly Entry[] {
    return this.entriesByHold.get(hold) ?? [];
  }

  holderOf(entry: Entry): Hold | undefined {
    return this.holders.get(entry);
  }

  /** For each server that has entries of the hold, the one that lasted longest. */
  keysOf(hold: Hold): Entry[] {
    const longestFirst = this.entriesOf(hold).toSorted((a, b) => (a.endNs === b.endNs ? 0 : b.endNs - a.endNs));
    return longestFirst.filter(({ node }, at) => longestFirst.findIndex((other) => other.node === node) === at);
  }

  /** The entry with whose end the hold lost its majority. Undefined: the trace does not show a majority. */
  decidingKeyOf(hold: Hold): Entry | undefined {
    return this.keysOf(hold)[this.quorum - 1];
  }

  /** A key may get its TTL before the command that makes it the lock, as under another name. Then this earlier command of the acquire counts. */
  leaseStartOf({ acquire, startNs, errorNs, execution }: Hold, change: Change): Change {
    const { ttlFrom } = change;
    const calledNs = (acquire.invoke?.atNs ?? startNs) - errorNs;
    return ttlFrom && ttlFrom.atNs >= calledNs && (ttlFrom.worker ?? execution.worker) === execution.worker
      ? ttlFrom
      : change;
  }

  /** True if the state of the lock's keys was not known for some of this time, on this server or on any. */
  isUnknown(name: string, { startNs, endNs }: Span, node?: number): boolean {
    return [...(this.unknown.get(name) ?? []), ...(this.unknown.get("") ?? [])].some(
      (span) =>
        (node ?? span.node) === span.node &&
        span.startNs <= endNs + this.errorNs &&
        span.endNs >= startNs - this.errorNs,
    );
  }

  /** The commands that the holder sent while its job ran, and no call of its worker explains. */
  renewalsOf({ key, execution, startNs, endNs }: Hold, marginNs = SAME_CALL_NS): CommandEvent[] {
    const during = { startNs: startNs + marginNs + this.errorNs, endNs: endNs - marginNs };
    if (during.endNs <= during.startNs) return [];
    return this.commandsOn(key, during).filter((event) => {
      if (!isRequest(event) || event.detail.worker !== execution.worker || !isTimeKnown(this.index)(event))
        return false;
      return !this.hasOtherCall(execution, this.timeOf(event));
    });
  }

  /**
   * Some locks stop waiting for the job when the lease ends, and release then. So a command that came only as the key ended
   * is a late renewal only if a release followed it.
   */
  private triesToRenew(hold: Hold): boolean {
    const [first] = this.renewalsOf(hold);
    if (!first) return false;
    const [key] = this.keysOf(hold);
    if (!key || this.timeOf(first) < key.endNs - SAME_CALL_NS) return true;
    const { invoke, end } = hold.execution.releases[0] ?? {};
    if (!invoke) return false;
    const release = {
      startNs: invoke.atNs - this.errorNs,
      endNs: (end?.atNs ?? Number.POSITIVE_INFINITY) + this.errorNs,
    };
    return this.commandsOn(hold.key, release).some(({ detail }) => detail.worker === hold.execution.worker);
  }

  /** A command of the holder that was to change its key after the last TTL was set, and before the key expired. So it set none. */
  idleRenewalOf(hold: Hold, key: Entry): CommandEvent | undefined {
    const startNs = Math.max(lastLeaseOf(key).atNs, hold.startNs) + SAME_CALL_NS + this.errorNs;
    const endNs = Math.min(key.endNs, hold.endNs) - SAME_CALL_NS - this.errorNs;
    return this.commandsOn(hold.key, { startNs, endNs }).find(({ detail }) => {
      if (detail.worker !== hold.execution.worker || detail.node !== key.node || detail.physicalKey !== key.physicalKey)
        return false;
      const change = keyChangeOf(detail);
      // A write of an absent key is the acquire of another job, and a member of a set may have its lease in its score.
      return (
        change.kind === "expire" || (change.kind === "write" && change.type !== "set" && change.onlyIf !== "absent")
      );
    });
  }

  /** True if a command of this worker at this time may belong to another of its jobs with the same lock. */
  hasOtherCall(execution: Execution, atNs: number): boolean {
    const isOther = (other: Execution) =>
      other !== execution && other.worker === execution.worker && other.key === execution.key;
    // A fault can delay a command until long after its call.
    const faults = this.faultsDuring({ startNs: atNs - SAME_CALL_NS, endNs: atNs }, execution.worker);
    const startNs = Math.min(atNs, ...faults.map((fault) => fault.startNs)) - SAME_CALL_NS - this.errorNs;
    return (
      askingDuring(this.index)({ startNs, endNs: atNs }).some((call) => isOther(call.execution)) ||
      this.holdsNamed(execution.key ?? "").some(
        (other) => isOther(other.execution) && other.startNs <= atNs && other.execution.last.atNs >= startNs,
      )
    );
  }

  /** True if the sender of a command was releasing this lock. A release may leave a marker, or hand the key to a waiter. */
  isOfRelease(name: string, { atNs, worker }: Change): boolean {
    return this.holdsNamed(name).some(({ execution }) => {
      const { invoke, end } = execution.releases[0] ?? {};
      const isDuring = invoke && invoke.atNs <= atNs && atNs <= (end?.atNs ?? Number.POSITIVE_INFINITY);
      return isDuring && execution.worker === (worker ?? execution.worker);
    });
  }

  /** The faults with any effect that a worker could notice in a span. */
  faultsDuring({ startNs, endNs }: Span, worker?: number): FaultWindow[] {
    return faultWindows(this.index).filter(
      (fault) =>
        intersects(fault, startNs, endNs) &&
        Object.values(fault.effects).some(Boolean) &&
        (worker === undefined || reachesWorker(fault, worker)),
    );
  }

  /** What the lock had promised to a holder at a moment, if it does not renew itself. */
  promiseOf(hold: Hold, atNs: number): LeasePromise {
    const key = this.decidingKeyOf(hold);
    const given = key && this.leaseStartOf(hold, lastChangeOf(key, Math.min(atNs, hold.endNs)));
    const { choosesTtl, keepsTtl } = this.capabilities;
    // A key may outlive the lease that the lock was asked for.
    const ttlMs =
      choosesTtl && !keepsTtl
        ? Math.min(given?.ttlMs ?? this.ttlMs, this.plan.ttlMs)
        : Math.min(this.ttlMs, this.plan.ttlMs);
    const promise = promiseOf(hold, { ttlMs: keepsTtl ? this.plan.ttlMs : ttlMs, atNs });
    if (promise.from !== hold.acquire.invoke) return promise;
    // A lock may wait for its turn. Its lease begins after the wait.
    const asking = { startNs: promise.from.atNs, endNs: hold.startNs };
    const hadFault = faultWindows(this.index).some((fault) => intersects(fault, asking.startNs, asking.endNs));
    const isUndisturbed = this.capabilities.isSimulated && !hadFault;
    const first = Math.min(...this.keysOf(hold).map(({ written }) => this.leaseStartOf(hold, written).atNs));
    const begunNs = key ? first - 2 * this.errorNs : isUndisturbed ? asking.endNs - SAME_CALL_NS : asking.startNs;
    // If a fault delayed the call, the lock may not have waited at all. Then the lease is only moved up to the expiry of its key.
    const mostNs = hadFault && key?.end?.how === "expired" ? key.endNs - promise.endNs : Number.POSITIVE_INFINITY;
    return { ...promise, endNs: promise.endNs + Math.max(0, Math.min(begunNs - asking.startNs, mostNs)) };
  }

  /** Until when the holder could rely on an entry at this moment, ns: the lease from its own last command, and never past its promise. */
  reliableUntilNs(hold: Hold, entry: Entry, atNs: number): number {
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

  /** After a failover another server has the keys, and that one is not traced. */
  private replayedTrace(): readonly TraceEvent[] {
    const failover = faultWindows(this.index).find(({ effects }) => effects.takesKeys === "failover");
    const [first] = this.trace;
    if (!failover || !first) return this.trace;
    const fromNs = failover.startNs - (failover.injected?.detail?.action === "observed" ? FAILOVER_NOTICE_LAG_NS : 0);
    const atNs = this.index.armRound.events.at(-1)!.atNs;
    const gap: TraceEvent = { ...first, atNs, detail: { kind: "gap", node: 1, forNs: atNs - fromNs } };
    return [...this.trace.filter((event) => event.atNs < fromNs), gap];
  }

  /** Finds the entries that the worker of a hold wrote during its acquire, and did not take back. */
  private claimEntries(hold: Hold): void {
    const { key, execution, acquire, startNs, errorNs } = hold;
    const calledNs = (acquire.invoke?.atNs ?? startNs) - errorNs;
    const hasToken = ({ value, member }: Entry) =>
      [value, member].some((text) => isSameToken(text, acquire.end.token ?? "\n"));
    // Another worker ended it, and then this one asked again.
    const isOfEarlierTry = ({ end, endNs }: Entry) =>
      (end?.by?.worker ?? execution.worker) !== execution.worker &&
      endNs < startNs &&
      this.commandsOn(key, { startNs: endNs, endNs: startNs }).some(({ detail }) => detail.worker === execution.worker);
    const written = this.entriesNamed(key).filter(
      (entry) =>
        entry.startNs >= calledNs &&
        entry.startNs <= startNs + errorNs + this.errorNs &&
        !this.holders.has(entry) &&
        (entry.written.worker === undefined ? hasToken(entry) : entry.written.worker === execution.worker) &&
        (hasToken(entry) || !(this.isOfRelease(key, entry.written) || isOfEarlierTry(entry))),
    );
    const isShared = () =>
      askingDuring(this.index)({ startNs: calledNs, endNs: startNs }).some(
        (call) => call.execution !== execution && call.execution.worker === execution.worker && call.name === key,
      );
    const isTakenBack = ({ end, endNs }: Entry) => end?.by?.worker === execution.worker && endNs <= startNs;
    const own = [...groupBy(written, ({ node }) => String(node)).values()].flatMap((onNode) => {
      // A key that the lock only notes something in is written without a check.
      const taken = preferring(
        preferring(onNode, (entry) => entry.written.isChecked),
        (entry) => entry.startNs <= startNs + errorNs,
      );
      const kept = preferring(taken, (entry) => !isTakenBack(entry));
      const named = kept.filter(hasToken);
      const last = kept.at(-1)!;
      const ofLastTry = (entries: Entry[]) => entries.filter((entry) => entry.endNs >= entries.at(-1)!.startNs);
      if (named.length > 0) return ofLastTry(named);
      // If two jobs of the worker asked at once, the other one may have written an entry, and released it.
      const mayBeOfOther = kept.some((entry) => !isOfOneRequest(entry, last) || isTakenBack(entry));
      return mayBeOfOther && isShared() ? [] : ofLastTry(kept);
    });
    this.entriesByHold.set(hold, own);
    for (const entry of own) this.holders.set(entry, hold);
  }

  /** A release may give the key another TTL, so that it stays as a marker. That is no lease. */
  longestTtlMs(): number | undefined {
    const isLease = (entry: Entry, { atNs, ttlMs }: Change) =>
      ttlMs !== null && atNs < (this.holderOf(entry)?.endNs ?? Number.POSITIVE_INFINITY);
    const given = (this.holders.size > 0 ? [...this.holders.keys()] : this.entries).flatMap((entry) =>
      [entry.written, ...entry.changes].flatMap((change) =>
        change.setsTtl && isLease(entry, change) ? [change.ttlMs!] : [],
      ),
    );
    return given.length === 0 ? undefined : given.reduce((longest, ttlMs) => Math.max(longest, ttlMs));
  }
}

/** Commands that follow a call this closely still belong to it, ns. */
const SAME_CALL_NS = 20e6;
/** The commands of one script are this close, ns. */
const ONE_SCRIPT_NS = 20e3;

/** After a pause, Redis runs all waiting requests at one instant. Only their arguments differ. */
const isOfOneRequest = (first: Entry, last: Entry): boolean =>
  last.startNs - first.startNs <= ONE_SCRIPT_NS &&
  isDeepStrictEqual(first.written.event.detail.scriptArgs, last.written.event.detail.scriptArgs);

export const nameOf = ({ written }: Entry): string => written.event.key ?? "";

/** Those that fit, or all if none does. */
function preferring<Item>(items: Item[], fits: (item: Item) => boolean): Item[] {
  return items.some(fits) ? items.filter(fits) : items;
}
