import type { CommandDetail, TraceDetail } from "../contracts/history.ts";
import type { TimeSpan } from "./fault-windows.ts";
import { compareMembers, fieldsWithTtl, type KeyChange, type KeyWrite, keyChangeOf } from "./key-changes.ts";
import {
  type CommandEvent,
  isCommandEvent,
  isDirectClientCommand,
  isSameToken,
  listNonKeyArguments,
  mayBeToken,
  type TraceEvent,
} from "./trace-events.ts";

// The state of keys, from a command trace. A trace has the commands, but not their replies. So they are replayed:
//
//     0 ms  worker 1  SET k a NX PX 100   the key is absent: an entry of worker 1 begins
//    50 ms  worker 2  SET k b NX PX 100   the key is present: nothing happens
//   120 ms  worker 2  SET k b NX PX 100   the first entry has expired: one of worker 2 begins
//   130 ms  worker 1  DEL k               the entry of worker 2 ends, by an unchecked command of worker 1
//
// Where the replay cannot be sure, the key is unknown until a command or a reading settles it. Nothing is guessed.

/** The lifetime of one Redis string, hash field or set member on one server, from its creation to its removal. */
export interface KeyLifetime extends TimeSpan {
  node: number;
  physicalKey: string;
  type: KeyWrite["type"];
  /** The field or the member. "" for a string. */
  member: string;
  value: string;
  /** For a key that was handed over, `worker` is the owner of its token, and not the command's sender. */
  written: AppliedKeyChange;
  /** Set if another call wrote the key for a waiter: the command in which the waiter had first sent its token. */
  requestedBy?: CommandEvent;
  /** Later commands that rewrote the entry or set its key's TTL. */
  changes: AppliedKeyChange[];
  /**
   * How the entry ended. Absent, with an infinite `endNs`, if it outlived the trace. `lost` means data loss, such as a
   * flush or eviction.
   */
  end?: {
    how: "deleted" | "replaced" | "expired" | "lost" | "unknown";
    event?: TraceEvent | undefined;
    by?: AppliedKeyChange;
  };
}

/** A Redis command that wrote or removed a key, hash field or set member, or changed its TTL. */
export interface AppliedKeyChange {
  event: CommandEvent;
  /** When Redis executed the command. */
  atNs: number;
  /** The worker that sent the command. Undefined if a fault sent it, or the sender is unknown. */
  worker: number | undefined;
  /** The key's remaining TTL after the command, or null if it has none. */
  ttlMs: number | null;
  /** True if the command itself set the key's TTL, and false if it kept the existing one. */
  setsTtl: boolean;
  /**
   * The earlier command whose TTL still applies, even after a RENAME. Undefined if this command reset the TTL, or the
   * key has none.
   */
  ttlFrom?: AppliedKeyChange | undefined;
  /**
   * True for an atomic check-and-set: a conditional command, a script that read the key first, or a transaction under
   * WATCH.
   */
  isChecked: boolean;
}

export interface KeyStates {
  /** All key entries, in order of creation. */
  entries: KeyLifetime[];
  /**
   * The periods in which a key's state is unknown. A period without `physicalKey` applies to all keys on the server.
   */
  unknown: (TimeSpan & { node: number; physicalKey?: string })[];
}

/**
 * Reconstructs the lifetime of each Redis key by replaying the traced commands of one or more servers.
 * @param timeOf when the server ran a command, ns
 */
export function reconstructKeyStates(
  trace: readonly TraceEvent[],
  timeOf = (event: TraceEvent) => event.atNs,
): KeyStates {
  const states: KeyStates = { entries: [], unknown: [] };
  const servers = new Map<number, KeyspaceReplayer>();
  for (const event of trace) {
    const { node } = event.detail;
    if (!servers.has(node)) servers.set(node, new KeyspaceReplayer(node, states));
    servers.get(node)!.apply(event, timeOf(event));
  }
  for (const server of servers.values()) server.finish();
  assignHandedOverKeys(states.entries, trace);
  return states;
}

/**
 * Assigns each key to the owner of the token that it holds. A fair lock queues its waiters' tokens, and whichever call
 * finds the lock free writes the next one. A value that several keys have held is not a token.
 */
function assignHandedOverKeys(entries: readonly KeyLifetime[], trace: readonly TraceEvent[]): void {
  const byValue = Map.groupBy(entries, ({ value }) => value);
  const firstSent = new Map<string, CommandEvent>();
  for (const event of trace.filter(isDirectClientCommand))
    for (const word of event.detail.args) if (byValue.has(word) && !firstSent.has(word)) firstSent.set(word, event);
  for (const [token, request] of firstSent) {
    const [entry, other] = byValue.get(token)!;
    const { written, type } = entry!;
    const { worker } = request.detail;
    if (other || type !== "string" || !mayBeToken(token) || worker === undefined || written.worker === undefined)
      continue;
    // A script may have rewritten the entry for later holders. Its first command then says nothing about this token.
    if (!written.event.detail.args.includes(token)) continue;
    const isReadFromRedis = written.event.detail.scriptArgs?.includes(token) === false;
    if (request.atNs < written.event.atNs && (worker !== written.worker || isReadFromRedis))
      Object.assign(entry!, { written: { ...written, worker }, requestedBy: request });
  }
}

/** The last command up to a moment that wrote an entry or set its TTL. */
export const findLastKeyChange = (
  { written, changes }: KeyLifetime,
  atNs = Number.POSITIVE_INFINITY,
): AppliedKeyChange => changes.findLast((change) => change.atNs <= atNs) ?? written;

/**
 * The command that last started or renewed an entry's lease, as of `atNs`. For a set member any write counts, because
 * its score may encode the lease.
 */
export function findLastLeaseChange(entry: KeyLifetime, atNs?: number): AppliedKeyChange {
  const last = findLastKeyChange(entry, atNs);
  return entry.type === "set" ? last : (last.ttlFrom ?? last);
}

/** When the key would expire after this change, ns. */
export const expiryNsOf = ({ atNs, ttlMs }: AppliedKeyChange): number =>
  atNs + (ttlMs ?? Number.POSITIVE_INFINITY) * 1e6;

interface Key {
  physicalKey: string;
  db: number;
  entries: Map<string, KeyLifetime>;
  /** The expiry time on the Redis server's clock, which is authoritative. */
  expiresMs: number;
  expiresNs: number;
  /** The Redis command that set the key's current expiry time. */
  ttlFrom?: AppliedKeyChange | undefined;
  /** The current time span in which the key's state is unknown, if any. */
  unknown?: TimeSpan | undefined;
  /** Recently expired entries whose keyspace notification has not arrived yet. */
  unnoticed: KeyLifetime[];
}

/**
 * A command this close to a key's expiry cannot be ordered against it, because real Redis timestamps commands slightly
 * late.
 */
export const UNSURE_MS = 5;

/** Reconstructs one Redis server's keys by replaying its command trace. */
export class KeyspaceReplayer {
  private readonly node: number;
  private readonly states: KeyStates | undefined;
  private readonly keys = new Map<string, Key>();
  /** What the running script has read and written. A server runs one script at a time. */
  private script: { read: string[]; written: KeyLifetime[] } = { read: [], written: [] };
  /** The keys that each connection watches, and whether it has sent MULTI. */
  private readonly watches = new Map<string, { keys: string[]; isInTransaction: boolean }>();
  /**
   * Until this time, a key seen for the first time has an unknown state, because it may have been written during a gap
   * in the trace.
   */
  private unsureUntilNs = Number.NEGATIVE_INFINITY;
  private longestTtlMs = 0;
  private nowNs = 0;
  /** Whether the condition of the running all-or-nothing write held. Undefined: one of its keys was unknown. */
  private wasConditionMet: boolean | undefined;

  /**
   * @param states collects the lifetime of every Redis key as commands are replayed. Without it, only the current keys
   * are kept
   */
  constructor(node: number, states?: KeyStates) {
    this.node = node;
    this.states = states;
  }

  apply(event: TraceEvent, atNs: number): void {
    this.nowNs = atNs;
    const { detail } = event;
    if (isCommandEvent(event)) this.run(event);
    else if (detail.kind === "state") this.correct(event, detail);
    else if (detail.kind === "gap") this.skip(detail);
    else if (detail.kind === "unknown") this.forget(this.keyOf(detail), event);
    else if (detail.kind === "evicted") this.forget(this.keyOf(detail), event, "lost");
    else if (detail.kind === "expired") this.noteExpiry(this.keyOf(detail), event);
  }

  /**
   * The string stored at a command's key when the command runs. Undefined if the key is absent or its state is unknown.
   */
  findString({ db = 0, physicalKey, serverMs }: CommandDetail): KeyLifetime | undefined {
    const key = this.keys.get(`${db} ${physicalKey}`);
    return key && key.expiresMs >= serverMs ? key.entries.get("") : undefined;
  }

  finish(): void {
    for (const key of this.keys.values()) if (Number.isFinite(key.expiresNs)) this.expire(key, key.expiresNs);
  }

  private keyOf({ db = 0, physicalKey }: { db?: number; physicalKey: string }): Key {
    const id = `${db} ${physicalKey}`;
    let key = this.keys.get(id);
    if (!key) {
      const never = Number.POSITIVE_INFINITY;
      key = { physicalKey, db, entries: new Map(), expiresMs: never, expiresNs: never, unnoticed: [] };
      this.keys.set(id, key);
      if (this.nowNs < this.unsureUntilNs) this.forget(key);
    }
    return key;
  }

  private run(event: CommandEvent): void {
    const { detail } = event;
    const change = keyChangeOf(detail);
    this.followGuards(detail, change);
    if (change.kind === "none" || change.kind === "read") return;
    if (change.kind === "flush") {
      for (const key of this.keys.values())
        if (detail.command === "FLUSHALL" || key.db === (detail.db ?? 0)) this.clear(key, { how: "lost", event });
      return;
    }
    const key = this.currentKeyOf(detail);
    if (change.kind === "write") this.checkJointCondition(change, detail);
    // What moves to an unknown key has still left its source.
    if (key.unknown && change.kind === "rename" && key.physicalKey === change.to && !change.keepsSource)
      this.forget(this.keyOf({ ...detail, physicalKey: change.from }), event);
    if (key.unknown && !hasSureResult(change)) return;
    if (key.unknown) this.settle(key);
    // The replay tracks one expiry per key, so a hash whose fields have different TTLs becomes unknown.
    const fields = fieldsWithTtl(change);
    const hasOtherFields = fields && [...key.entries.keys()].some((field) => !fields.includes(field));
    if (hasOtherFields && (change.kind !== "write" || this.wasConditionMet !== false)) this.forget(key, event);
    else this.change(key, change, event);
  }

  /** A command's key, after any expiry that was due when the command ran. */
  private currentKeyOf(detail: CommandDetail): Key {
    const key = this.keyOf(detail);
    const leftMs = key.expiresMs - detail.serverMs;
    if (Math.abs(leftMs) <= UNSURE_MS && detail.timeErrorNs !== 0) {
      this.expire(key, Math.min(key.expiresNs, this.nowNs));
      this.forget(key);
    } else if (leftMs < 0) this.expire(key, Math.min(key.expiresNs, this.nowNs));
    return key;
  }

  /** A command is traced once per key, so a condition on all its keys is checked only before the first is written. */
  private checkJointCondition({ allOrNothing, onlyIf, onlyIfKey, members }: KeyWrite, detail: CommandDetail): void {
    if (!allOrNothing) {
      this.wasConditionMet = true;
      return;
    }
    const [first = detail.physicalKey, ...others] = allOrNothing;
    if (first !== detail.physicalKey) return;
    const keys = [first, ...others].map((physicalKey) => this.currentKeyOf({ ...detail, physicalKey }));
    const isMet = ({ entries }: Key) =>
      fits(onlyIfKey, entries.size > 0) && members.every(([member]) => fits(onlyIf, entries.has(member)));
    this.wasConditionMet = onlyIf !== "any" && keys.some(({ unknown }) => unknown) ? undefined : keys.every(isMet);
  }

  private followGuards({ client, command, args, physicalKey }: CommandDetail, { kind }: KeyChange): void {
    if (client === "lua") {
      if (kind === "read") this.script.read.push(physicalKey);
      return;
    }
    this.script = { read: [], written: [] };
    const watch = this.watches.get(client);
    if (command === "WATCH")
      this.watches.set(client, { keys: [...(watch?.keys ?? []), ...args], isInTransaction: false });
    else if (command === "MULTI" && watch) watch.isInTransaction = true;
    else if (command === "EXEC" || command === "DISCARD" || command === "UNWATCH") this.watches.delete(client);
  }

  /** True if the running script has read the key of this command, or its transaction watches it. */
  isGuarded({ client, physicalKey }: CommandDetail): boolean {
    if (client === "lua") return this.script.read.includes(physicalKey);
    const watch = this.watches.get(client);
    return watch?.isInTransaction === true && watch.keys.includes(physicalKey);
  }

  /** Builds the record of a command's change to a key. Call it after updating the key's TTL. */
  private changeBy(event: CommandEvent, key: Key, { hasCondition = false, setsTtl = false } = {}): AppliedKeyChange {
    const { detail } = event;
    const ttlMs = Number.isFinite(key.expiresMs) ? Math.round(key.expiresMs - detail.serverMs) : null;
    const isChecked = hasCondition || this.isGuarded(detail);
    const change = { event, atNs: this.nowNs, worker: detail.worker, ttlMs, setsTtl, isChecked, ttlFrom: key.ttlFrom };
    if (setsTtl && ttlMs !== null) key.ttlFrom ??= change;
    return change;
  }

  private change(key: Key, change: KeyChange, event: CommandEvent): void {
    const ending = (hasCondition: boolean) =>
      ({ how: "deleted", event, by: this.changeBy(event, key, { hasCondition }) }) as const;
    switch (change.kind) {
      case "write":
        if (this.wasConditionMet === undefined) this.forget(key, event);
        else if (this.wasConditionMet) this.write(key, change, event);
        return;
      case "delete": {
        const { ifValue, unlessValue } = change;
        const value = key.entries.get("")?.value;
        if ((ifValue ?? value) === value && (unlessValue === undefined || unlessValue !== value))
          this.clear(key, ending(ifValue !== undefined));
        return;
      }
      case "remove":
        for (const entry of change.select([...key.entries.values()].sort(compareMembers))) {
          const overMs = change.isByName ? -1 : event.detail.serverMs + 1 - leaseEndMs(entry);
          if (overMs < 0) this.end(key, entry, ending(change.isByName));
          else this.expireMember(key, entry, event, this.nowNs - overMs * 1e6);
        }
        if (key.entries.size === 0) this.clear(key, ending(false));
        return;
      case "expire": {
        if (key.entries.size === 0 || !takesTtl(key, change, event.detail.serverMs)) return;
        this.setTtl(key, change.ttlMs, event.detail.serverMs);
        const by = this.changeBy(event, key, { hasCondition: change.onlyIf === "NX", setsTtl: true });
        for (const entry of key.entries.values()) entry.changes.push(by);
        if (change.ttlMs !== null && change.ttlMs <= 0) this.clear(key, { how: "deleted", event, by });
        return;
      }
      case "rename":
        // RENAME is traced once per key, so apply it only for the destination.
        if (key.physicalKey === change.to)
          this.rename(this.currentKeyOf({ ...event.detail, physicalKey: change.from }), key, change, event);
        return;
      default:
        this.forget(key, event);
    }
  }

  private write(key: Key, change: KeyWrite, event: CommandEvent): void {
    const { type, members, onlyIf, onlyIfKey, ifValue, update, ttlMs } = change;
    const { detail } = event;
    for (const [member, given] of members) {
      const found = key.entries.get(member);
      if (!fits(onlyIf, found !== undefined) || (ifValue !== undefined && ifValue !== found?.value)) continue;
      const value = update ? update(found?.value, given) : given;
      if (value === undefined) continue;
      if (ttlMs !== undefined) this.setTtl(key, ttlMs, detail.serverMs);
      const hasCondition = onlyIf === "absent" || onlyIfKey === "absent" || ifValue !== undefined;
      const by = this.changeBy(event, key, { hasCondition, setsTtl: ttlMs !== undefined });
      if (found && this.continues(found, value, by)) {
        found.value = value;
        found.changes.push(by);
        continue;
      }
      if (found) this.end(key, found, { how: "replaced", event, by });
      this.script.written.push(this.begin(key, { type, member, value }, by));
    }
  }

  /**
   * Whether a write updates an entry rather than replacing it: the value is unchanged, or its owner does a
   * compare-and-set, as in renewing `token:expiry`.
   */
  private continues(entry: KeyLifetime, value: string, { worker, isChecked, event }: AppliedKeyChange): boolean {
    if (entry.type === "set" || entry.value === value || this.script.written.includes(entry)) return true;
    if (worker !== entry.written.worker || !isChecked) return false;
    return entry.type === "hash" || listNonKeyArguments(event.detail).some((word) => isSameToken(word, entry.value));
  }

  private begin(
    key: Key,
    { type, member, value }: Pick<KeyLifetime, "type" | "member" | "value">,
    written: AppliedKeyChange,
  ): KeyLifetime {
    const { node, nowNs: startNs } = this;
    const endNs = Number.POSITIVE_INFINITY;
    const entry = { node, physicalKey: key.physicalKey, type, member, value, written, changes: [], startNs, endNs };
    key.entries.set(member, entry);
    this.states?.entries.push(entry);
    return entry;
  }

  private rename(from: Key, to: Key, change: Extract<KeyChange, { kind: "rename" }>, event: CommandEvent): void {
    const { onlyIf, keepsSource, member } = change;
    if (from === to) return;
    // With no known source key, RENAME either failed or moved an untraced key, so the destination becomes unknown.
    if (from.entries.size === 0) {
      this.forget(to, event);
      return;
    }
    if (member !== undefined) {
      this.moveMember(from, to, member, event);
      return;
    }
    const moved = [...from.entries.values()];
    if (onlyIf === "absent" && to.entries.size > 0) return;
    const { expiresMs, expiresNs, ttlFrom } = from;
    const by = this.changeBy(event, from, { hasCondition: onlyIf === "absent", setsTtl: true });
    if (!keepsSource) this.clear(from, { how: "deleted", event, by });
    this.clear(to, { how: "replaced", event, by });
    Object.assign(to, { expiresMs, expiresNs, ttlFrom });
    for (const entry of moved) this.begin(to, entry, by);
  }

  private moveMember(from: Key, to: Key, member: string, event: CommandEvent): void {
    const entry = from.entries.get(member);
    if (!entry) return;
    this.end(from, entry, { how: "deleted", event, by: this.changeBy(event, from, { hasCondition: true }) });
    if (from.entries.size === 0) this.setTtl(from, null, 0);
    if (!to.entries.has(member)) this.begin(to, entry, this.changeBy(event, to, { hasCondition: true }));
  }

  private setTtl(key: Key, ttlMs: number | null, serverMs: number): void {
    key.expiresMs = serverMs + (ttlMs ?? Number.POSITIVE_INFINITY);
    key.expiresNs = this.nowNs + (ttlMs ?? Number.POSITIVE_INFINITY) * 1e6;
    key.ttlFrom = undefined;
    this.longestTtlMs = Math.max(this.longestTtlMs, ttlMs ?? 0);
  }

  private end(key: Key, entry: KeyLifetime, end: NonNullable<KeyLifetime["end"]>, atNs = this.nowNs): void {
    entry.end = { ...end };
    entry.endNs = Math.max(entry.startNs, atNs);
    key.entries.delete(entry.member);
  }

  private clear(key: Key, end: NonNullable<KeyLifetime["end"]>, atNs = this.nowNs): void {
    for (const entry of key.entries.values()) this.end(key, entry, end, atNs);
    this.setTtl(key, null, 0);
  }

  private expire(key: Key, atNs: number, event?: TraceEvent): void {
    key.unnoticed = event ? [] : [...key.entries.values()];
    const notice = key.entries.values().next().value?.end?.event;
    this.clear(key, { how: "expired", event: event ?? notice }, atNs);
  }

  /**
   * Expires a set member. Discards the TTLs that other holders later set on the key, which did not extend this member's
   * lease.
   */
  private expireMember(key: Key, entry: KeyLifetime, event: CommandEvent, atNs: number): void {
    entry.changes = entry.changes.filter((change) => change.atNs <= lastWriteOf(entry).atNs + 1e6);
    this.end(key, entry, { how: "expired", event }, atNs);
  }

  /**
   * Attaches an expiry notification to its entries without setting their end time: it arrives on another connection,
   * and may overtake commands.
   */
  private noteExpiry(key: Key, event: TraceEvent): void {
    const isDue = key.expiresNs <= this.nowNs + UNSURE_MS * 1e6;
    const noticed = isDue ? [...key.entries.values()] : key.unnoticed;
    key.unnoticed = [];
    for (const entry of noticed) entry.end = { how: "expired", event };
    if (noticed.length === 0 && key.entries.size > 0) this.forget(key, event);
  }

  private forget(key: Key, event?: TraceEvent, how: "unknown" | "lost" = "unknown"): void {
    if (key.expiresNs < this.nowNs) this.expire(key, key.expiresNs);
    this.clear(key, { how, event });
    if (key.unknown) return;
    const unknown = {
      node: this.node,
      physicalKey: key.physicalKey,
      startNs: this.nowNs,
      endNs: Number.POSITIVE_INFINITY,
    };
    this.states?.unknown.push(unknown);
    key.unknown = unknown;
  }

  private settle(key: Key): void {
    key.unknown!.endNs = this.nowNs;
    key.unknown = undefined;
  }

  /** Corrects the replayed state with a value polled from Redis, which takes precedence. */
  private correct(event: TraceEvent, reading: Extract<TraceDetail, { kind: "state" }>): void {
    const { serverMs, value, pttlMs } = reading;
    // Ignore polls without a server timestamp, because they cannot be ordered against commands.
    if (serverMs === undefined) return;
    const key = this.keyOf(reading);
    if (value === null) {
      if (key.unknown) this.settle(key);
      else if (key.expiresMs - serverMs > UNSURE_MS) this.clear(key, { how: "lost", event });
      else
        this.expire(key, Math.min(key.expiresNs, this.nowNs), key.entries.values().next().value?.end?.event ?? event);
    } else if (key.entries.get("")?.value !== value) this.forget(key, event);
    else if (Math.abs(key.expiresMs - serverMs - pttlMs) > UNSURE_MS)
      this.setTtl(key, pttlMs < 0 ? null : pttlMs, serverMs);
  }

  /** Marks all keys as unknown after a gap in the trace. */
  private skip({ forNs }: { forNs: number }): void {
    const endNs = this.nowNs;
    this.nowNs -= forNs;
    this.states?.unknown.push({ node: this.node, startNs: this.nowNs, endNs });
    for (const key of this.keys.values()) this.forget(key);
    this.unsureUntilNs = endNs + this.longestTtlMs * 1e6;
    this.nowNs = endNs;
  }
}

const lastWriteOf = ({ written, changes }: KeyLifetime): AppliedKeyChange =>
  changes.findLast(({ setsTtl }) => !setsTtl) ?? written;

/**
 * When a sorted set member's lease ends. Members have no TTL, so the score is read as the Unix time of the lease's end
 * or start.
 */
function leaseEndMs(entry: KeyLifetime): number {
  const { ttlMs } = findLastKeyChange(entry);
  if (!/^\d{13}$/.test(entry.value)) return Number.POSITIVE_INFINITY;
  const scoreMs = Number(entry.value);
  const writtenMs = lastWriteOf(entry).event.detail.serverMs;
  return scoreMs > writtenMs + UNSURE_MS ? scoreMs : scoreMs + (ttlMs ?? Number.POSITIVE_INFINITY);
}

/** Whether a command determines the key's state regardless of its previous value. */
function hasSureResult(change: KeyChange): boolean {
  if (change.kind === "delete") return (change.ifValue ?? change.unlessValue) === undefined;
  if (change.kind !== "write" || change.update) return false;
  return change.type === "string" && change.onlyIf === "any" && change.ttlMs !== undefined;
}

const fits = (condition: KeyWrite["onlyIfKey"], isPresent: boolean): boolean =>
  condition !== (isPresent ? "absent" : "present");

function takesTtl(
  { expiresMs }: Key,
  { ttlMs, onlyIf }: Extract<KeyChange, { kind: "expire" }>,
  nowMs: number,
): boolean {
  const wantedMs = nowMs + (ttlMs ?? Number.POSITIVE_INFINITY);
  if (onlyIf === "NX" || onlyIf === "XX") return Number.isFinite(expiresMs) === (onlyIf === "XX");
  return onlyIf === "GT" ? wantedMs > expiresMs : onlyIf === "LT" ? wantedMs < expiresMs : true;
}
