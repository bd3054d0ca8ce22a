import type { CommandDetail, HistoryEvent, TraceDetail } from "../../contracts/history.ts";
import { oncePerObject } from "./collections.ts";
import { type FaultWindow, faultWindows, reachesNode } from "./fault-windows.ts";
import { type KeyChange, keyChangeOf, valuesOf } from "./redis-commands.ts";
import type { RoundIndex } from "./round-index.ts";
import { traceLateness } from "./trace-times.ts";
import { isSameToken, type ValueOwners, valueOwners } from "./value-owners.ts";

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
  doubtful?: boolean;
  /** When the notice of the server came that the key had expired or was evicted. */
  goneNoticeNs?: number;
}

/** A command that changed a stored key without looking whose key it was. */
export interface Interference {
  stored: StoredKey;
  kind: "deleted" | "extended" | "replaced";
  event: HistoryEvent;
  /** Whose token the command had. */
  token: "none" | "another's" | "the owner's";
  /**
   * Who sent the command: the connection that had written the key, or another one? Absent where a script did one of the two.
   */
  sender: "owner" | "another" | undefined;
}

export interface ServerKeys {
  /** In the order in which they began on each node. */
  storedKeys: readonly StoredKey[];
  interferences: readonly Interference[];
  /** Commands that would be interferences if the key had not expired just before. The trace does not show which came first. */
  doubts: readonly HistoryEvent[];
  /** The nodes of which there is a trace. */
  nodes: ReadonlySet<number>;
  /** The times in which a node was not traced. What happened on it then is not known. */
  gaps: readonly Gap[];
  /**
   * The ids (`keyIdOf`) of the keys that a worker has taken: it wrote the key only if it was absent, or after reading
   * it. Other keys may be mere notes, such as the name of the last holder.
   */
  takenKeyIds: ReadonlySet<string>;
}

export interface Gap {
  node: number;
  startNs: number;
  endNs: number;
}

/** Commands by which a script learns the value of a key. */
const READS = new Set(["GET", "GETEX", "MGET"]);

/**
 * Redis reads its clock once for each command. Within this time of a key's expiry, it is not known whether the key
 * still existed, ms.
 */
const UNSURE_MS = 5;
/**
 * A keyspace event may be this late, ns. If a key was written within this time before the event, the event may be about
 * the previous key of that name.
 */
const EVENT_LAG_NS = 250e6;

/** Follows the commands of the trace, and finds out which key was on which server, for whom, and until when. */
export const serverKeys = oncePerObject((index: RoundIndex): ServerKeys => {
  const state: Replay = {
    storedKeys: [],
    interferences: [],
    doubts: [],
    current: new Map(),
    nodes: new Set(),
    tokens: new Set(),
    values: valueOwners(index),
    keyLosses: keyLossesOf(index),
    lateness: traceLateness(index),
    latestDelayNs: new Map(),
    readByScript: new Map(),
    askedByScript: new Map(),
    writtenByScript: new Map(),
    watchedBy: new Map(),
    inTransaction: new Set(),
    gaps: [],
    knownSinceGap: new Map(),
    unknownKeys: new Set(),
    notices: new ExpiryNotices(),
    lastOfConnection: new Map(),
    lapsedBefore: new Set(),
    takenKeyIds: new Set(),
  };
  for (const event of index.trace) replayEvent(state, event, event.detail as TraceDetail | undefined);
  const { storedKeys, interferences, doubts, nodes, gaps, takenKeyIds } = state;
  return { storedKeys, interferences, doubts, nodes, gaps, takenKeyIds };
});

/** The successive owners of a key, in the order in which each node saw them. */
export function ownerChanges(index: RoundIndex, key: string): { node: number; token: string; event: HistoryEvent }[] {
  return serverKeys(index)
    .storedKeys.filter((stored) => stored.key === key)
    .map(({ node, token, set }) => ({ node, token, event: set }));
}

interface Replay extends ServerKeys {
  takenKeyIds: Set<string>;
  storedKeys: StoredKey[];
  interferences: Interference[];
  /** The keys that are on the servers now, by key id: node, database and physical key. */
  current: Map<string, StoredKey>;
  nodes: Set<number>;
  doubts: HistoryEvent[];
  /** Every value that was written so far, and every token that belongs to one of them. */
  tokens: Set<string>;
  values: ValueOwners;
  /** Faults after which a server has none of its keys any more. */
  keyLosses: readonly FaultWindow[];
  /** How late each event of the trace was received, ns. */
  lateness: ReadonlyMap<HistoryEvent, number>;
  /** The same for the last command of each node. */
  latestDelayNs: Map<number, number>;
  /** The keys that the script which runs on a node has read so far. */
  readByScript: Map<number, Set<string>>;
  /** The stored keys that this script has written. */
  writtenByScript: Map<number, Set<StoredKey>>;
  /** The keys of which this script has asked whether they exist. If it writes one then, the key did not exist. */
  askedByScript: Map<number, Set<string>>;
  /** The keys that a client watches (WATCH). Its transaction is carried out only if they have not changed. */
  watchedBy: Map<string, Set<string>>;
  gaps: Gap[];
  /** For each node whose trace had a gap: the ids of the keys whose value is known again. */
  knownSinceGap: Map<number, Set<string>>;
  /** The ids of the keys whose value is not known, because this replay does not understand a command that changed them. */
  unknownKeys: Set<string>;
  /** The clients that have sent MULTI, and not yet EXEC. */
  inTransaction: Set<string>;
  notices: ExpiryNotices;
  /** The last stored key that each connection wrote under each name, by `writerIdOf`. */
  lastOfConnection: Map<string, StoredKey>;
  /** The connections (`writerIdOf`) whose earlier key was not deleted. A late release of that key may still come. */
  lapsedBefore: Set<string>;
}

/**
 * The faults that restart a server without its keys. After other restarts, later commands and polls show which keys are
 * left.
 */
function keyLossesOf(index: RoundIndex): FaultWindow[] {
  return faultWindows(index).filter(({ effects }) => effects.takesKeys === "amnesia");
}

function replayEvent(state: Replay, event: HistoryEvent, detail: TraceDetail | undefined): void {
  if (!detail || detail.kind === "reply") return;
  if (detail.kind === "gap") {
    forgetKeysOfNode(state, event, detail);
    return;
  }
  state.nodes.add(detail.node);
  state.latestDelayNs.set(detail.node, state.lateness.get(event) ?? state.latestDelayNs.get(detail.node) ?? 0);
  if (detail.kind === "command") replayCommand(state, event, detail);
  if (detail.kind === "expired" || detail.kind === "evicted") noteExpiryOrEviction(state, event, detail);
  if (detail.kind === "state") comparePolledValue(state, event, detail);
}

/**
 * The trace of a node has a gap. Keys may have gone in it, and others may have come. If the server died, its keys end here and
 * not at the time of its death: commands from before it may be received later.
 */
function forgetKeysOfNode(
  { current, gaps, knownSinceGap, keyLosses, latestDelayNs }: Replay,
  event: HistoryEvent,
  { node, forNs }: Extract<TraceDetail, { kind: "gap" }>,
) {
  const seenUntilNs = gaps.findLast((gap) => gap.node === node)?.endNs ?? 0;
  const death = keyLosses.findLast(
    (fault) => fault.startNs > seenUntilNs && fault.startNs <= event.atNs && reachesNode(fault, node),
  )?.injected;
  // What was on its way when the trace broke off is lost. So the gap begins earlier, by the delay of the last command.
  gaps.push({ node, startNs: event.atNs - forNs - (latestDelayNs.get(node) ?? 0), endNs: event.atNs });
  knownSinceGap.set(node, new Set());
  for (const [keyId, stored] of current) {
    if (stored.node !== node) continue;
    if (death) stored.end = { event: death, how: "server died" };
    current.delete(keyId);
  }
}

/** True if it is known whether the key exists. A deletion, or a write that surely took effect, makes it known again. */
function isKeyKnown(
  { knownSinceGap, unknownKeys, values }: Replay,
  event: HistoryEvent,
  { node }: CommandDetail,
  keyId: string,
  change: KeyChange,
): boolean {
  const known = knownSinceGap.get(node);
  if ((!known || known.has(keyId)) && !unknownKeys.has(keyId)) return true;
  const makesKnown =
    (change.kind === "delete" && change.ifValue === undefined) ||
    (change.kind === "write" &&
      change.ifValue === undefined &&
      (change.onlyIf === "any" || (change.onlyIf === "absent" && values.wasGrantedBy(event, change.value))));
  if (makesKnown) {
    known?.add(keyId);
    unknownKeys.delete(keyId);
  }
  return makesKnown;
}

/**
 * The server says that a key expired or was evicted. Such events come on another connection than the commands, and may be
 * received before commands that were carried out earlier. So an event ends a key only if its TTL is over as well.
 */
function noteExpiryOrEviction(
  { current, notices }: Replay,
  event: HistoryEvent,
  detail: Extract<TraceDetail, { kind: "expired" | "evicted" }>,
) {
  const keyId = keyIdOf(detail);
  const stored = current.get(keyId);
  if (stored) stored.goneNoticeNs = event.atNs;
  if (detail.kind === "evicted") {
    if (!stored) return;
    stored.doubtful = true;
    if (event.atNs - stored.set.atNs >= EVENT_LAG_NS) stored.end = { event, how: "evicted" };
  } else if (stored && isTtlOver(stored, event)) {
    stored.end ??= { event, how: "expired" };
  } else if (!notices.isExpected(keyId, event.atNs)) {
    if (stored) stored.doubtful = true;
    else notices.keepUnexpected(keyId, event.atNs);
  }
}

function endByExpiry({ current, notices }: Replay, keyId: string, stored: StoredKey, event: HistoryEvent): void {
  current.delete(keyId);
  if (stored.end) return;
  stored.end = { event, how: "expired" };
  notices.expect(keyId, event.atNs);
}

/** Is the last TTL of the key over? It counts from the receipt of its command, which is later than the command itself. */
function isTtlOver({ set, extensions, ttlMs }: StoredKey, { atNs }: HistoryEvent): boolean {
  return ttlMs !== null && (extensions.at(-1) ?? set).atNs + ttlMs * 1e6 <= atNs;
}

/** Corrects the known state of a key with the value that a poll has read from the server. */
function comparePolledValue(state: Replay, event: HistoryEvent, detail: Extract<TraceDetail, { kind: "state" }>): void {
  const { current, knownSinceGap, unknownKeys } = state;
  const { value, serverMs, pttlMs } = detail;
  const keyId = keyIdOf(detail);
  const stored = current.get(keyId);
  if (serverMs === undefined) {
    // An older history does not have the server's time. The answer may have overtaken commands that were carried out earlier.
    if (stored && value === stored.value) stored.lastSeen = event;
    else if (stored && value === null && isTtlOver(stored, event)) stored.end ??= { event, how: "expired" };
    else if (stored && value === null) stored.doubtful = true;
    return;
  }
  if (value === null) {
    knownSinceGap.get(detail.node)?.add(keyId);
    unknownKeys.delete(keyId);
    if (stored) endByExpiry(state, keyId, stored, event);
  } else if (stored?.leaseEndMs !== undefined && stored.leaseEndMs < serverMs) {
    endByExpiry(state, keyId, stored, event);
  } else if (stored && value === stored.value) {
    stored.lastSeen = event;
    // The poll may have been answered before the key went, although the notice of it was received first.
    if (event.atNs - (stored.goneNoticeNs ?? Number.NEGATIVE_INFINITY) < EVENT_LAG_NS) return;
    stored.doubtful = false;
    delete stored.end;
    const expiresServerMs = stored.leaseEndMs ?? (pttlMs < 0 ? Number.POSITIVE_INFINITY : serverMs + pttlMs);
    if (Math.abs(expiresServerMs - stored.expiresServerMs) > UNSURE_MS) stored.expiresServerMs = expiresServerMs;
  } else {
    current.delete(keyId);
    unknownKeys.add(keyId);
  }
}

/** Applies a command of the trace to the known keys. */
function replayCommand(state: Replay, event: HistoryEvent, command: CommandDetail): void {
  const { watchedBy, inTransaction, readByScript, askedByScript } = state;
  const { client, serverMs, node } = command;
  if (client !== "lua") {
    readByScript.delete(node);
    state.writtenByScript.delete(node);
    askedByScript.delete(node);
  } else if (command.command === "EXISTS")
    askedByScript.set(node, (askedByScript.get(node) ?? new Set()).add(command.physicalKey));
  else if (READS.has(command.command))
    readByScript.set(node, (readByScript.get(node) ?? new Set()).add(command.physicalKey));
  if (command.command === "WATCH") watchedBy.set(client, new Set(command.args));
  if (command.command === "MULTI") inTransaction.add(client);
  if (command.command === "EXEC" || command.command === "DISCARD" || command.command === "UNWATCH") {
    watchedBy.delete(client);
    inTransaction.delete(client);
  }
  const change = keyChangeOf(command);
  if (!change) {
    // A later command or poll shows what is there now.
    state.current.delete(keyIdOf(command));
    state.unknownKeys.add(keyIdOf(command));
    return;
  }
  if (change.kind === "none") return;
  if (change.kind === "flush") {
    flushKeys(state, event, command);
    return;
  }
  const keyId = keyIdOf(command);
  if (!isKeyKnown(state, event, command, keyId, change)) return;
  const before = state.current.get(keyId);
  const isClose = before !== undefined && Math.abs(before.expiresServerMs - serverMs) <= UNSURE_MS;
  if (
    isClose &&
    change.kind === "write" &&
    change.onlyIf === "absent" &&
    state.values.hasSeveralPossibleWriters(event)
  ) {
    endByExpiry(state, keyId, before, event);
    state.unknownKeys.add(keyId);
    return;
  }
  const stored = keyFoundBy(state, event, command, change);
  if (change.kind === "write") {
    // The key before may have been there still. Then this command took nothing: its token was granted by a later try, or by other nodes.
    const mayHaveStayed = before?.doubtful === true && before.expiresServerMs > serverMs && state.nodes.size > 1;
    writeKey(state, event, command, change, { keyId, stored, isGuess: !stored && (isClose || mayHaveStayed) });
  } else if (stored) deleteOrExpire(state, event, command, change, keyId, stored);
}

/** The key that was there when the command was carried out. If its TTL was over by then, it ends here. */
function keyFoundBy(
  state: Replay,
  event: HistoryEvent,
  command: CommandDetail,
  change: KeyChange,
): StoredKey | undefined {
  const keyId = keyIdOf(command);
  const stored = state.current.get(keyId);
  if (!stored) return undefined;
  const leftMs = stored.expiresServerMs - command.serverMs;
  const hadNoKey =
    change.kind === "write" &&
    command.client === "lua" &&
    state.askedByScript.get(command.node)?.has(command.physicalKey) === true &&
    !carries(command, stored);
  if (leftMs > UNSURE_MS && !stored.doubtful && !hadNoKey) return stored;
  if (hadNoKey || (stored.end?.how === "expired" && leftMs <= 0)) {
    endByExpiry(state, keyId, stored, event);
    return undefined;
  }
  // A script that read the key and went on with its own token has found it.
  const foundIt = command.client === "lua" && carries(command, stored) && isGuarded(state, command);
  if (leftMs >= -UNSURE_MS && (foundIt || !isProbablyGone(state, event, command, change, stored, leftMs)))
    return stored;
  endByExpiry(state, keyId, stored, event);
  return undefined;
}

/** The key may have expired just before the command. What the command did shows whether it found the key. */
function isProbablyGone(
  { values, doubts }: Replay,
  event: HistoryEvent,
  command: CommandDetail,
  change: KeyChange,
  stored: StoredKey,
  leftMs: number,
): boolean {
  // A write without a condition may be part of a script that has looked first, and found no key.
  if (change.kind === "write") {
    if (change.onlyIf === "any") return true;
    // Where values do not have the tokens, every try during a granted call seems to be granted. The first one took the key.
    const isTaken = !values.writesTokens && values.tokenOf(event, change.value) === stored.token;
    return !isTaken && values.wasGrantedBy(event, change.value);
  }
  if (leftMs <= 0) return true;
  // A script acts with the token of another hold: it has looked, and found the key of that hold. So this key was gone.
  const byOther = command.client === "lua" && !carries(command, stored);
  if (byOther && leftMs > UNSURE_MS) doubts.push(event);
  return byOther;
}

function writeKey(
  state: Replay,
  event: HistoryEvent,
  command: CommandDetail,
  change: Extract<KeyChange, { kind: "write" }>,
  { keyId, stored, isGuess }: { keyId: string; stored: StoredKey | undefined; isGuess: boolean },
): void {
  if ((change.onlyIf === "absent" && stored) || (change.onlyIf === "present" && !stored)) return;
  if (change.ifValue !== undefined && change.ifValue !== stored?.value) return;
  const isAskedFor = state.askedByScript.get(command.node)?.has(command.physicalKey) === true;
  if (change.onlyIf === "absent" || isAskedFor || isGuarded(state, command)) state.takenKeyIds.add(keyId);
  const owner = state.values.tokenOf(event, change.value);
  const token = owner ?? change.value;
  state.tokens.add(change.value).add(token);
  // The value may contain the end of the lease. Then the owner writes a new value when it renews. But it may also write the token of the
  // next holder, and so hand the lock over.
  const isHandedOver =
    (owner !== undefined && owner !== stored?.token) ||
    (stored !== undefined && state.values.areOfDifferentWorkers(event, stored.set));
  if (stored && (stored.value === change.value || (carries(command, stored) && !isHandedOver))) {
    if (change.ifValue === undefined && !isGuarded(state, command)) {
      state.interferences.push({ stored, kind: "extended", event, token: "the owner's", sender: "owner" });
    }
    stored.value = change.value;
    stored.leaseEndMs = change.leaseEndMs;
    giveTtl(stored, event, command, change.keepsTtl ? stored.ttlMs : change.ttlMs);
    return;
  }
  if (stored) {
    noteInterference(state, event, command, stored, "replaced");
    stored.end = { event, how: "replaced" };
  }
  const ttlMs = change.keepsTtl && stored ? stored.ttlMs : change.ttlMs;
  const fresh: StoredKey = {
    node: command.node,
    key: event.key ?? command.physicalKey,
    value: change.value,
    token,
    set: event,
    extensions: [],
    ttlMs,
    expiresServerMs: ttlMs === null ? Number.POSITIVE_INFINITY : command.serverMs + ttlMs,
    lastSeen: event,
    leaseEndMs: change.leaseEndMs,
    ...(isGuess || state.notices.mayConcern(keyId, event.atNs) ? { doubtful: true as const } : {}),
  };
  const before = state.lastOfConnection.get(writerIdOf(command));
  // Only a lock that was granted is released. A key that was written for no hold gets no late release.
  const wasGranted = before && state.values.tokenOf(before.set, before.value) !== undefined;
  if (wasGranted && before.end?.how !== "deleted") state.lapsedBefore.add(writerIdOf(command));
  state.lastOfConnection.set(writerIdOf(command), fresh);
  if (command.client === "lua") {
    state.writtenByScript.set(command.node, (state.writtenByScript.get(command.node) ?? new Set()).add(fresh));
  }
  state.storedKeys.push(fresh);
  state.current.set(keyId, fresh);
}

function deleteOrExpire(
  state: Replay,
  event: HistoryEvent,
  command: CommandDetail,
  change: Extract<KeyChange, { kind: "delete" | "expire" }>,
  keyId: string,
  stored: StoredKey,
): void {
  if (change.kind === "delete" && change.ifValue !== undefined && change.ifValue !== stored.value) return;
  // This never makes a lease longer, whoever sends it.
  if (change.kind === "expire" && change.onlyFirst) {
    if (stored.ttlMs === null) giveTtl(stored, event, command, change.ttlMs);
    return;
  }
  noteInterference(state, event, command, stored, change.kind === "delete" ? "deleted" : "extended");
  if (change.kind === "expire" && (change.ttlMs === null || change.ttlMs > 0)) {
    giveTtl(stored, event, command, change.ttlMs);
    return;
  }
  stored.end = { event, how: "deleted" };
  state.current.delete(keyId);
}

function giveTtl(
  stored: StoredKey,
  event: HistoryEvent,
  { serverMs, client }: CommandDetail,
  ttlMs: number | null,
): void {
  if (client !== "fault") stored.extensions.push(event);
  stored.lastSeen = event;
  delete stored.end;
  stored.ttlMs = ttlMs;
  stored.expiresServerMs = ttlMs === null ? Number.POSITIVE_INFINITY : serverMs + ttlMs;
}

function flushKeys({ current }: Replay, event: HistoryEvent, { command, node, db = 0 }: CommandDetail): void {
  for (const [keyId, stored] of current) {
    const isMeant = stored.node === node && (command === "FLUSHALL" || dbOf(stored.set) === db);
    if (!isMeant) continue;
    stored.end = { event, how: "flushed" };
    current.delete(keyId);
  }
}

function noteInterference(
  state: Replay,
  event: HistoryEvent,
  command: CommandDetail,
  stored: StoredKey,
  kind: Interference["kind"],
): void {
  if (command.client === "fault" || carries(command, stored)) return;
  // A script may first write a placeholder, and then the value.
  if (command.client === "lua" && state.writtenByScript.get(command.node)?.has(stored)) return;
  if (stored.doubtful) {
    state.doubts.push(event);
    return;
  }
  const hasOthersToken = textsOf(command).some((text) => state.tokens.has(text));
  // A script with another's token has compared it with the wrong value, or with none.
  if (isInWatchingTransaction(state, command) || (!hasOthersToken && isGuarded(state, command))) return;
  const sender = senderOf(state.lapsedBefore, stored, command);
  state.interferences.push({
    stored,
    kind,
    event,
    token: hasOthersToken ? "another's" : "none",
    sender,
  });
}

/** Did the sender look at the value of the key before, so that nobody could change it in between? */
function isGuarded(state: Replay, command: CommandDetail): boolean {
  const { client, node, physicalKey } = command;
  if (client === "lua") return state.readByScript.get(node)?.has(physicalKey) === true;
  return isInWatchingTransaction(state, command);
}

function isInWatchingTransaction(
  { inTransaction, watchedBy }: Replay,
  { client, physicalKey }: CommandDetail,
): boolean {
  return inTransaction.has(client) && watchedBy.get(client)?.has(physicalKey) === true;
}

/** If an earlier key of the same connection expired, the command may be its late release. Then the sender is unknown. */
function senderOf(
  lapsedBefore: ReadonlySet<string>,
  { set }: StoredKey,
  command: CommandDetail,
): Interference["sender"] {
  const { client } = set.detail as CommandDetail;
  if (client === "lua" || command.client === "lua") return undefined;
  if (client !== command.client) return "another";
  return lapsedBefore.has(writerIdOf(command)) ? undefined : "owner";
}

/** Identifies one connection that writes one key. */
const writerIdOf = (command: CommandDetail): string => `${keyIdOf(command)} ${command.client}`;

/** Does the command, or the script that sent it, have the token or the value of this key among its arguments? */
function carries(command: CommandDetail, { value, token }: Pick<StoredKey, "value" | "token">): boolean {
  return textsOf(command).some((text) => isSameToken(text, value) || isSameToken(text, token));
}

/** The arguments of a command and of the script that sent it, without the key. */
function textsOf({ command, args, scriptArgs = [], physicalKey }: CommandDetail): string[] {
  return [...valuesOf({ command, args }), ...scriptArgs].filter((text) => text !== physicalKey);
}

const dbOf = ({ detail }: HistoryEvent): number => (detail as CommandDetail | undefined)?.db ?? 0;

/** Identifies a Redis key across all servers: node, database and name. */
export function keyIdOf({ node, db = 0, physicalKey }: { node: number; db?: number; physicalKey: string }): string {
  return `${node} ${db} ${physicalKey}`;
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
