import type { CommandDetail, HistoryEvent, TraceDetail } from "../../../contracts/history.ts";

/** One key on one server: from the command that wrote it for a hold to its end. */
export interface StoredKey {
  node: number;
  /** The lock's key. */
  key: string;
  /** The value that was written last. */
  value: string;
  /** The token of the hold for which the key was written. Where no such hold is known, it is the value itself. */
  token: string;
  set: HistoryEvent;
  /** The commands that gave the key a new TTL. */
  extensions: HistoryEvent[];
  /** The TTL that the key was given last; null: it has none. */
  ttlMs: number | null;
  /** When the key expires, by the server's clock, ms; infinite without a TTL. */
  expiresServerMs: number;
  /** Set if the value says when the lease ends. The key may stay for longer, and anybody may then overwrite it. */
  leaseEndMs?: number | undefined;
  /** Absent: the key was still there when the trace ended, or nothing is known of its end. */
  end?: { event: HistoryEvent; how: "deleted" | "replaced" | "expired" | "evicted" | "flushed" | "server died" };
  /** The last command or poll that shows the key on the server. */
  lastSeen: HistoryEvent;
  /** The key may have gone before its TTL was over, and it is not known between which commands. */
  doubtful: boolean;
  /** The last notice of the server that the key had expired or was evicted. */
  goneNotice?: HistoryEvent;
}

/** Identifies a Redis key across all servers: node, database and name. */
export function keyIdOf({ node, db = 0, physicalKey }: { node: number; db?: number; physicalKey: string }): string {
  return `${node} ${db} ${physicalKey}`;
}

/**
 * Redis reads its clock once for each command. Within this time of a key's expiry, it is not known whether the key
 * still existed, ms.
 */
export const UNSURE_MS = 5;
/**
 * A notice may be this late, ns. If a key was written within this time before the notice, the notice may be about
 * the previous key of that name.
 */
const NOTICE_LAG_NS = 250e6;

/**
 * What is known of the keys on the servers at one point of the trace. Each key is in one of four states:
 *
 * - present: `get` gives it.
 * - doubtful: `get` gives it, but a notice or a poll says that it may be gone.
 * - absent: `get` gives nothing, and `isKnown` is true.
 * - unknown: the trace had a gap, or a command did something that the replay cannot follow.
 */
export class KnownKeys {
  /** Every key so far, including those that have ended. */
  readonly all: StoredKey[] = [];
  /** The present and the doubtful keys, by key id. A key that only a notice has ended stays here, because a poll may still find it. */
  private readonly current = new Map<string, StoredKey>();
  private readonly unknownIds = new Set<string>();
  /** After a gap, all keys of a node are unknown, except for those with these ids. */
  private readonly knownSinceGap = new Map<number, Set<string>>();
  private readonly notices = new ExpiryNotices();

  get(keyId: string): StoredKey | undefined {
    return this.current.get(keyId);
  }

  isKnown(node: number, keyId: string): boolean {
    return !this.unknownIds.has(keyId) && (this.knownSinceGap.get(node)?.has(keyId) ?? true);
  }

  markKnown(node: number, keyId: string): void {
    this.knownSinceGap.get(node)?.add(keyId);
    this.unknownIds.delete(keyId);
  }

  markUnknown(keyId: string): void {
    this.current.delete(keyId);
    this.unknownIds.add(keyId);
  }

  add(keyId: string, stored: StoredKey): void {
    stored.doubtful ||= this.notices.mayConcern(keyId, stored.set.atNs);
    this.all.push(stored);
    this.current.set(keyId, stored);
  }

  /** Ends a key, if it exists. */
  end(keyId: string, event: HistoryEvent, how: NonNullable<StoredKey["end"]>["how"]): void {
    const stored = this.current.get(keyId);
    if (stored) stored.end = { event, how };
    this.current.delete(keyId);
  }

  /** Ends a key that a command or a poll did not find. If a notice has ended it before, that end stays. */
  expire(keyId: string, event: HistoryEvent): void {
    const stored = this.current.get(keyId);
    this.current.delete(keyId);
    if (!stored || stored.end) return;
    stored.end = { event, how: "expired" };
    this.notices.expect(keyId, event.atNs);
  }

  applyFlush(event: HistoryEvent, { command, node, db = 0 }: CommandDetail): void {
    for (const [keyId, stored] of this.current) {
      const isInDatabase = command === "FLUSHALL" || (stored.set.detail?.db ?? 0) === db;
      if (stored.node === node && isInDatabase) this.end(keyId, event, "flushed");
    }
  }

  /** Forgets the keys of a node, because any key may have come or gone in a gap. `death`: the fault by which the server lost all keys. */
  applyGap(node: number, death: HistoryEvent | undefined): void {
    this.knownSinceGap.set(node, new Set());
    for (const [keyId, stored] of this.current) {
      if (stored.node !== node) continue;
      if (death) this.end(keyId, death, "server died");
      else this.current.delete(keyId);
    }
  }

  /**
   * Notices come on another connection than the commands, so a notice may be about an earlier or a later key of the same name. It ends
   * the present key only if the time fits. Otherwise the key becomes doubtful.
   */
  applyNotice(event: HistoryEvent, notice: Extract<TraceDetail, { kind: "expired" | "evicted" }>): void {
    const keyId = keyIdOf(notice);
    const stored = this.current.get(keyId);
    if (stored) stored.goneNotice = event;
    if (notice.kind === "evicted") {
      if (!stored) return;
      stored.doubtful = true;
      if (event.atNs - stored.set.atNs >= NOTICE_LAG_NS) stored.end = { event, how: "evicted" };
    } else if (stored && isTtlOver(stored, event)) {
      stored.end ??= { event, how: "expired" };
    } else if (!this.notices.isExpected(keyId, event.atNs)) {
      if (stored) stored.doubtful = true;
      else this.notices.keepUnexpected(keyId, event.atNs);
    }
  }

  /** Corrects the state of a key with the value that a poll has read from the server. */
  applyPoll(event: HistoryEvent, poll: Extract<TraceDetail, { kind: "state" }>): void {
    const { node, value, serverMs, pttlMs } = poll;
    const keyId = keyIdOf(poll);
    const stored = this.current.get(keyId);
    if (serverMs === undefined) {
      if (stored) applyPollWithoutTime(stored, event, value);
    } else if (value === null) {
      this.markKnown(node, keyId);
      this.expire(keyId, event);
    } else if (stored?.leaseEndMs !== undefined && stored.leaseEndMs < serverMs) {
      this.expire(keyId, event);
    } else if (stored && value === stored.value) {
      confirm(stored, event, stored.leaseEndMs ?? (pttlMs < 0 ? Number.POSITIVE_INFINITY : serverMs + pttlMs));
    } else {
      this.markUnknown(keyId);
    }
  }
}

/** A poll has found the key with the expected value. */
function confirm(stored: StoredKey, poll: HistoryEvent, expiresServerMs: number): void {
  stored.lastSeen = poll;
  // The poll may have been answered before the key went, although the notice of it was received first.
  if (stored.goneNotice && poll.atNs - stored.goneNotice.atNs < NOTICE_LAG_NS) return;
  stored.doubtful = false;
  delete stored.end;
  if (Math.abs(expiresServerMs - stored.expiresServerMs) > UNSURE_MS) stored.expiresServerMs = expiresServerMs;
}

/** A poll in an older history does not have the server's time. Its answer may have overtaken commands that were carried out earlier. */
function applyPollWithoutTime(stored: StoredKey, event: HistoryEvent, value: string | null): void {
  if (value === stored.value) stored.lastSeen = event;
  if (value !== null) return;
  if (isTtlOver(stored, event)) stored.end ??= { event, how: "expired" };
  else stored.doubtful = true;
}

/** Is the last TTL of the key over? It counts from the receipt of its command, which is later than the command itself. */
function isTtlOver({ set, extensions, ttlMs }: StoredKey, { atNs }: HistoryEvent): boolean {
  return ttlMs !== null && (extensions.at(-1) ?? set).atNs + ttlMs * 1e6 <= atNs;
}

/** The notice of an expiry comes at most this long after the time at which the TTL was over, ns. */
const NOTICE_LATE_NS = 1e9;
/** The command that wrote a key may be received this long after the notice that the key expired, ns. */
const COMMAND_LATE_NS = 250e6;

/**
 * Finds out which notice of an expiry is about which stored key. A notice that fits no earlier key is about a key whose
 * command is received later: a server that was stopped in the middle of a command reports it only when it goes on.
 */
class ExpiryNotices {
  /** Expiries that are known from the time, by key id, ns. Their notices may still come. */
  private readonly expected = new Map<string, number>();
  /** Notices about keys that are not known, by key id, ns. */
  private readonly unexpected = new Map<string, number>();

  /** A key is gone, as its TTL or a poll shows. The notice may follow. */
  expect(keyId: string, atNs: number): void {
    this.expected.set(keyId, atNs);
  }

  /** Is this notice about an expiry that is known already? Ask once for each notice. */
  isExpected(keyId: string, atNs: number): boolean {
    return takeIfRecent(this.expected, keyId, atNs, NOTICE_LATE_NS);
  }

  /** A notice came about a key that is not known. */
  keepUnexpected(keyId: string, atNs: number): void {
    this.unexpected.set(keyId, atNs);
  }

  /** True if an earlier notice may be about the key that is written now. Ask once for each key. */
  mayConcern(keyId: string, atNs: number): boolean {
    return takeIfRecent(this.unexpected, keyId, atNs, COMMAND_LATE_NS);
  }
}

/** Removes the time that is noted for the key. Returns true if it was less than `limitNs` ago. */
function takeIfRecent(timesNs: Map<string, number>, keyId: string, atNs: number, limitNs: number): boolean {
  const thenNs = timesNs.get(keyId);
  timesNs.delete(keyId);
  return thenNs !== undefined && atNs - thenNs < limitNs;
}
