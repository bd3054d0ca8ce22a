import {
  type ConsumerGroup,
  compareIds,
  FIRST_ID,
  formatId,
  LAST_ID,
  lowerBound,
  type PendingEntry,
  Stream,
  type StreamEntry,
  type StreamId,
} from "../keyspace.ts";
import { ErrorReply, NULL_ARRAY, OK, PairsReply, type Reply } from "../resp.ts";
import { type Call, type Command, parseInteger, syntaxError, Wait } from "./command.ts";

export const streamCommands: Record<string, Command> = {
  xadd: { arity: -5, run: add },
  xlen: { arity: 2, run: ({ db, args }) => db.stream(args[1]!)?.entries.length ?? 0 },
  xrange: { arity: -4, run: (call) => range(call, call.args[2]!, call.args[3]!, false) },
  xrevrange: { arity: -4, run: (call) => range(call, call.args[3]!, call.args[2]!, true) },
  xdel: { arity: -3, run: deleteEntries },
  xtrim: { arity: -4, run: trimStream },
  xread: { arity: -4, run: read },
  xreadgroup: { arity: -7, run: readGroup },
  xack: { arity: -4, run: acknowledge },
  xgroup: { arity: -2, run: manageGroup },
  xpending: { arity: -3, run: pendingOf },
  xclaim: { arity: -6, run: claim },
  xautoclaim: { arity: -6, run: claimIdle },
};

const invalidId = () => new ErrorReply("ERR Invalid stream ID specified as stream command argument");

/**
 * An id as clients write it: `5-3`, or `5`.
 * @param missingSeq the number where only the milliseconds are given
 */
function parseId(text: string, missingSeq = 0): StreamId {
  const [, ms, seq] = /^(\d{1,20})(?:-(\d{1,20}))?$/.exec(text) ?? [];
  if (ms === undefined) throw invalidId();
  return { ms: Number(ms), seq: seq === undefined ? missingSeq : Number(seq) };
}

/** The smallest id that is greater than this id. */
const after = ({ ms, seq }: StreamId): StreamId => ({ ms, seq: seq + 1 });
const before = ({ ms, seq }: StreamId): StreamId =>
  seq > 0 ? { ms, seq: seq - 1 } : { ms: ms - 1, seq: Number.MAX_SAFE_INTEGER };

/** `-` is the first id of all, `+` the last. */
function parseRangeId(text: string, missingSeq: number): StreamId {
  if (text === "-") return FIRST_ID;
  return text === "+" ? LAST_ID : parseId(text, missingSeq);
}

const parseStart = (text: string) => (text.startsWith("(") ? after(parseId(text.slice(1))) : parseRangeId(text, 0));
const parseEnd = (text: string) =>
  text.startsWith("(")
    ? before(parseId(text.slice(1), Number.MAX_SAFE_INTEGER))
    : parseRangeId(text, Number.MAX_SAFE_INTEGER);

const entryReply = ({ id, fields }: StreamEntry): Reply => [formatId(id), fields];

interface Trimming {
  maxLength?: number;
  minId?: StreamId;
}

/**
 * Parses options such as `MAXLEN ~ 100 LIMIT 5`. The model trims exactly, even with `~`. Real Redis keeps whole blocks
 * of entries.
 */
function parseTrimming(args: readonly string[], start: number): { trimming: Trimming; next: number } {
  const strategy = args[start]!.toUpperCase();
  let next = start + 1;
  if (args[next] === "~" || args[next] === "=") next += 1;
  const threshold = args[next];
  if (threshold === undefined) throw syntaxError();
  next += 1;
  const trimming = strategy === "MAXLEN" ? { maxLength: parseInteger(threshold) } : { minId: parseId(threshold) };
  if (trimming.maxLength !== undefined && trimming.maxLength < 0)
    throw new ErrorReply("ERR The MAXLEN argument must be >= 0.");
  if (args[next]?.toUpperCase() === "LIMIT") {
    if (args[start + 1] !== "~")
      throw new ErrorReply("ERR syntax error, LIMIT cannot be used without the special ~ option");
    parseInteger(args[next + 1]);
    next += 2;
  }
  return { trimming, next };
}

function trimTo(stream: Stream, { maxLength, minId }: Trimming): number {
  const surplus =
    minId === undefined ? Math.max(0, stream.entries.length - (maxLength ?? 0)) : lowerBound(stream.entries, minId);
  stream.entries.splice(0, surplus);
  return surplus;
}

function trimStream({ db, args }: Call): Reply {
  if (!["MAXLEN", "MINID"].includes(args[2]!.toUpperCase())) throw syntaxError();
  const { trimming, next } = parseTrimming(args, 2);
  if (next !== args.length) throw syntaxError();
  const stream = db.stream(args[1]!);
  const removed = stream ? trimTo(stream, trimming) : 0;
  if (removed > 0) db.changed(args[1]!);
  return removed;
}

function add({ db, args, nowMs }: Call): Reply {
  const key = args[1]!;
  let creates = true;
  let trimming: Trimming | undefined;
  let at = 2;
  for (;;) {
    const option = args[at]?.toUpperCase();
    if (option === "NOMKSTREAM") {
      creates = false;
      at += 1;
    } else if (option === "MAXLEN" || option === "MINID") {
      const parsed = parseTrimming(args, at);
      trimming = parsed.trimming;
      at = parsed.next;
    } else break;
  }
  const given = args[at];
  const fields = args.slice(at + 1);
  if (given === undefined) throw syntaxError();
  const fixed = given === "*" ? undefined : parseNewId(given);
  if (fields.length < 2 || fields.length % 2 === 1)
    throw new ErrorReply("ERR wrong number of arguments for 'xadd' command");
  if (fixed?.ms === 0 && fixed.seq === 0) throw new ErrorReply("ERR The ID specified in XADD must be greater than 0-0");
  const old = db.stream(key);
  if (!old && !creates) return null;
  const stream = old ?? new Stream();
  const id = nextId(stream.lastId, fixed, nowMs);
  stream.entries.push({ id, fields });
  stream.lastId = id;
  if (trimming) trimTo(stream, trimming);
  if (old) db.changed(key);
  else db.put(key, stream);
  return formatId(id);
}

/** Parses the id of a new entry: `5-3`, or `5-*` for the next sequence number of this millisecond. */
function parseNewId(text: string): { ms: number; seq: number | undefined } {
  return text.endsWith("-*") ? { ms: parseId(text.slice(0, -2)).ms, seq: undefined } : parseId(text);
}

function nextId(last: StreamId, fixed: { ms: number; seq: number | undefined } | undefined, nowMs: number): StreamId {
  if (!fixed) return nowMs > last.ms ? { ms: nowMs, seq: 0 } : after(last);
  const id = { ms: fixed.ms, seq: fixed.seq ?? (fixed.ms === last.ms ? last.seq + 1 : 0) };
  if (compareIds(id, last) <= 0)
    throw new ErrorReply("ERR The ID specified in XADD is equal or smaller than the target stream top item");
  return id;
}

function range({ db, args }: Call, start: string, end: string, isReversed: boolean): Reply {
  const from = parseStart(start);
  const to = parseEnd(end);
  let count = Number.POSITIVE_INFINITY;
  if (args.length > 4) {
    if (args[4]!.toUpperCase() !== "COUNT" || args.length !== 6) throw syntaxError();
    count = Math.max(0, parseInteger(args[5]));
  }
  const stream = db.stream(args[1]!);
  if (!stream) return [];
  if (count === 0) return NULL_ARRAY;
  const entries = stream.range(from, to);
  return (isReversed ? entries.reverse() : entries).slice(0, count).map(entryReply);
}

function deleteEntries({ db, args }: Call): Reply {
  const stream = db.stream(args[1]!);
  if (!stream) return 0;
  const ids = args.slice(2).map((text) => parseId(text));
  const deleted = ids.filter((id) => stream.delete(id)).length;
  if (deleted > 0) db.changed(args[1]!);
  return deleted;
}

interface ReadOptions {
  count: number | undefined;
  blockMs: number | undefined;
  noAck: boolean;
  keys: readonly string[];
  ids: readonly string[];
}

function parseRead(args: readonly string[], start: number): ReadOptions {
  let count: number | undefined;
  let blockMs: number | undefined;
  let noAck = false;
  for (let at = start; at < args.length; at++) {
    const option = args[at]!.toUpperCase();
    if (option === "COUNT") {
      const given = parseInteger(args[++at]);
      count = given > 0 ? given : undefined;
    } else if (option === "BLOCK") {
      const text = args[++at];
      if (text === undefined) throw syntaxError();
      if (!/^-?\d+$/.test(text)) throw new ErrorReply("ERR timeout is not an integer or out of range");
      blockMs = Number(text);
      if (blockMs < 0) throw new ErrorReply("ERR timeout is negative");
    } else if (option === "NOACK" && start > 1) noAck = true;
    else if (option === "STREAMS") {
      const rest = args.slice(at + 1);
      if (rest.length === 0 || rest.length % 2 === 1)
        throw new ErrorReply(
          "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.",
        );
      return { count, blockMs, noAck, keys: rest.slice(0, rest.length / 2), ids: rest.slice(rest.length / 2) };
    } else throw syntaxError();
  }
  throw syntaxError();
}

function read({ db, args }: Call): Reply | Wait {
  const { count, blockMs, keys, ids } = parseRead(args, 1);
  const starts = keys.map((key, place) => {
    const id = ids[place]!;
    const stream = db.stream(key);
    if (id === ">")
      throw new ErrorReply(
        "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.",
      );
    return id === "$" ? (stream?.lastId ?? FIRST_ID) : parseId(id);
  });
  const retry = () => {
    const found = keys.flatMap((key, place): [string, Reply][] => {
      const entries = db.stream(key)?.after(starts[place]!, count) ?? [];
      return entries.length === 0 ? [] : [[key, entries.map(entryReply)]];
    });
    return found.length === 0 ? undefined : new PairsReply(found);
  };
  const reply = retry();
  if (reply || blockMs === undefined) return reply ?? NULL_ARRAY;
  return new Wait({ keys, timeoutMs: blockMs, retry, otherwise: NULL_ARRAY });
}

function readGroup({ db, args, nowMs }: Call): Reply | Wait {
  if (args[1]!.toUpperCase() !== "GROUP") throw syntaxError();
  const [, , groupName, consumer] = args as [string, string, string, string];
  const { count, blockMs, noAck, keys, ids } = parseRead(args, 4);
  const starts = ids.map((id, place) => {
    const key = keys[place]!;
    if (!db.stream(key)?.groups.has(groupName))
      throw new ErrorReply(
        `NOGROUP No such key '${key}' or consumer group '${groupName}' in XREADGROUP with GROUP option`,
      );
    if (id === "$")
      throw new ErrorReply(
        "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.",
      );
    return id === ">" ? undefined : parseId(id);
  });

  const readAll = (atMs: number) =>
    keys.flatMap((key, place): [string, Reply][] => {
      const stream = db.stream(key);
      const group = stream?.groups.get(groupName);
      if (!stream || !group) return [];
      const start = starts[place];
      if (start) group.consumers.set(consumer, atMs);
      if (start) return [[key, history(stream, group, { consumer, start, count, atMs })]];
      const entries = stream.after(group.lastDelivered, count);
      if (entries.length === 0) return [];
      group.consumers.set(consumer, atMs);
      group.lastDelivered = entries.at(-1)!.id;
      if (!noAck) for (const { id } of entries) give(group, { id, consumer, deliveredAtMs: atMs, deliveries: 1 });
      db.groupsChanged(key);
      return [[key, entries.map(entryReply)]];
    });
  const found = readAll(nowMs);
  if (found.length > 0) return new PairsReply(found);
  if (blockMs === undefined) return NULL_ARRAY;
  return new Wait({
    keys,
    timeoutMs: blockMs,
    retry(atMs) {
      if (keys.some((key) => !db.has(key))) return new ErrorReply("UNBLOCKED the stream key no longer exists");
      const late = readAll(atMs);
      return late.length > 0 ? new PairsReply(late) : undefined;
    },
    otherwise: NULL_ARRAY,
  });
}

/** Returns the pending entries of a consumer, which counts as a further delivery. Deleted entries have no fields. */
function history(
  stream: Stream,
  group: ConsumerGroup,
  { consumer, start, count, atMs }: { consumer: string; start: StreamId; count: number | undefined; atMs: number },
): Reply {
  return group.pending
    .filter((entry) => entry.consumer === consumer && compareIds(entry.id, start) > 0)
    .slice(0, count)
    .map((pending) => {
      const entry = stream.entry(pending.id);
      if (!entry) return [formatId(pending.id), NULL_ARRAY];
      pending.deliveries += 1;
      pending.deliveredAtMs = atMs;
      return entryReply(entry);
    });
}

function give(group: ConsumerGroup, entry: PendingEntry): void {
  const place = lowerBound(group.pending, entry.id);
  const there = group.pending[place];
  group.pending.splice(place, there && compareIds(there.id, entry.id) === 0 ? 1 : 0, entry);
}

function take(group: ConsumerGroup, id: StreamId): PendingEntry | undefined {
  const place = lowerBound(group.pending, id);
  const there = group.pending[place];
  return there && compareIds(there.id, id) === 0 ? group.pending.splice(place, 1)[0] : undefined;
}

function acknowledge({ db, args }: Call): Reply {
  const group = db.stream(args[1]!)?.groups.get(args[2]!);
  if (!group) return 0;
  return args
    .slice(3)
    .map((text) => parseId(text))
    .filter((id) => take(group, id)).length;
}

function manageGroup({ db, args }: Call): Reply {
  const [, action, key, name, id] = args;
  const asked = action!.toUpperCase();
  const lengths: Record<string, [number, number]> = {
    CREATE: [5, 8],
    SETID: [5, 7],
    DESTROY: [4, 4],
    CREATECONSUMER: [5, 5],
    DELCONSUMER: [5, 5],
  };
  const length = lengths[asked];
  if (!length) throw new ErrorReply(`ERR unknown subcommand '${action}'. Try XGROUP HELP.`);
  if (args.length < length[0] || args.length > length[1])
    throw new ErrorReply(`ERR wrong number of arguments for 'xgroup|${asked.toLowerCase()}' command`);
  const makesStream = args.slice(5).some((option) => option.toUpperCase() === "MKSTREAM");
  let stream = db.stream(key!);
  if (!stream && !makesStream)
    throw new ErrorReply(
      "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.",
    );
  const group = stream?.groups.get(name!);
  const noGroup = () => new ErrorReply(`NOGROUP No such consumer group '${name}' for key name '${key}'`);
  const idFrom = () => (id === "$" ? (stream?.lastId ?? FIRST_ID) : parseId(id!));
  switch (asked) {
    case "CREATE": {
      const lastDelivered = idFrom();
      if (group) throw new ErrorReply("BUSYGROUP Consumer Group name already exists");
      if (!stream) {
        stream = new Stream();
        db.put(key!, stream);
      }
      stream.groups.set(name!, { lastDelivered, pending: [], consumers: new Map() });
      return OK;
    }
    case "SETID":
      if (!group) throw noGroup();
      group.lastDelivered = id === "$" ? stream!.lastId : parseRangeId(id!, 0);
      return OK;
    case "DESTROY":
      if (!group) return 0;
      stream!.groups.delete(name!);
      db.groupsChanged(key!);
      return 1;
    case "CREATECONSUMER":
      if (!group) throw noGroup();
      if (group.consumers.has(id!)) return 0;
      group.consumers.set(id!, 0);
      return 1;
    default: {
      if (!group) throw noGroup();
      const left = group.pending.filter(({ consumer }) => consumer !== id);
      const removed = group.pending.length - left.length;
      group.pending = left;
      group.consumers.delete(id!);
      return removed;
    }
  }
}

const noSuchGroup = (key: string, group: string) =>
  new ErrorReply(`NOGROUP No such key '${key}' or consumer group '${group}'`);

/** XPENDING. Without a range, it returns a summary. */
function pendingOf({ db, args, nowMs }: Call): Reply {
  const [, key, name, ...rest] = args as [string, string, string, ...string[]];
  let minIdleMs = 0;
  if (rest[0]?.toUpperCase() === "IDLE") {
    minIdleMs = parseInteger(rest[1]);
    rest.splice(0, 2);
  }
  if (rest.length !== 0 && rest.length !== 3 && rest.length !== 4) throw syntaxError();
  const [start, end, counted, consumer] = rest;
  const count = counted === undefined ? 0 : Math.max(0, parseInteger(counted));
  const from = start === undefined ? FIRST_ID : parseStart(start);
  const to = end === undefined ? LAST_ID : parseEnd(end);
  const group = db.stream(key)?.groups.get(name);
  if (!group) throw noSuchGroup(key, name);
  const { pending } = group;
  if (start !== undefined) {
    return pending
      .filter(({ id }) => compareIds(id, from) >= 0 && compareIds(id, to) <= 0)
      .filter((entry) => consumer === undefined || entry.consumer === consumer)
      .filter(({ deliveredAtMs }) => nowMs - deliveredAtMs >= minIdleMs)
      .slice(0, count)
      .map((entry) => [formatId(entry.id), entry.consumer, nowMs - entry.deliveredAtMs, entry.deliveries]);
  }
  if (pending.length === 0) return [0, null, null, NULL_ARRAY];
  const counts = new Map<string, number>();
  for (const entry of pending) counts.set(entry.consumer, (counts.get(entry.consumer) ?? 0) + 1);
  const byConsumer = [...counts].sort(([a], [b]) => (a < b ? -1 : 1)).map(([who, many]) => [who, String(many)]);
  return [pending.length, formatId(pending[0]!.id), formatId(pending.at(-1)!.id), byConsumer];
}

function claim({ db, args, nowMs }: Call): Reply {
  const [, key, name, consumer, idle] = args as [string, string, string, string, string];
  const group = db.stream(key)?.groups.get(name);
  if (!group) throw noSuchGroup(key, name);
  const minIdleMs = parseInteger(idle);
  const firstOption = args.findIndex((text, place) => place > 4 && !/^\d+(-\d+)?$/.test(text));
  const ids = args.slice(5, firstOption < 0 ? undefined : firstOption).map((text) => parseId(text));
  const wanted: Claim = { ids, consumer, minIdleMs, nowMs, justId: false };
  for (let at = 5 + ids.length; at < args.length; at++) {
    const option = args[at]!.toUpperCase();
    if (option === "JUSTID") wanted.justId = true;
    else if (option === "IDLE" && at + 1 < args.length) wanted.idleMs = Math.max(0, parseInteger(args[++at]));
    else if (option === "RETRYCOUNT" && at + 1 < args.length) wanted.retryCount = parseInteger(args[++at]);
    else throw new ErrorReply(`ERR Unrecognized XCLAIM option '${args[at]}'`);
  }
  return claimEntries(db.stream(key)!, group, wanted).claimed;
}

function claimIdle({ db, args, nowMs }: Call): Reply {
  const [, key, name, consumer, idle, start] = args as [string, string, string, string, string, string];
  const minIdleMs = Math.max(0, parseInteger(idle));
  const from = parseStart(start);
  let count = 100;
  let justId = false;
  for (let at = 6; at < args.length; at++) {
    const option = args[at]!.toUpperCase();
    if (option === "COUNT" && at + 1 < args.length) count = parseInteger(args[++at]);
    else if (option === "JUSTID") justId = true;
    else throw syntaxError();
  }
  if (count < 1) throw new ErrorReply("ERR COUNT must be > 0");
  const stream = db.stream(key);
  const group = stream?.groups.get(name);
  if (!stream || !group) throw noSuchGroup(key, name);
  // Redis gives up after ten times as many entries as were asked for.
  const looked = group.pending.slice(lowerBound(group.pending, from));
  const ids: StreamId[] = [];
  let attempts = 10 * count;
  let next = 0;
  for (; next < looked.length && attempts > 0 && ids.length < count; next++, attempts--) {
    const entry = looked[next]!;
    const isDeleted = !stream.entry(entry.id);
    if (isDeleted || nowMs - entry.deliveredAtMs >= minIdleMs) ids.push(entry.id);
  }
  const rest = looked[next];
  const { claimed, deleted } = claimEntries(stream, group, { ids, consumer, minIdleMs, nowMs, justId });
  return [formatId(rest?.id ?? FIRST_ID), claimed, deleted.map(formatId)];
}

interface Claim {
  ids: readonly StreamId[];
  consumer: string;
  minIdleMs: number;
  nowMs: number;
  justId: boolean;
  idleMs?: number;
  /** Redis ignores a negative count. */
  retryCount?: number;
}

/** Gives entries that have been idle long enough to another consumer. Deleted entries are removed from the group. */
function claimEntries(
  stream: Stream,
  group: ConsumerGroup,
  { ids, consumer, minIdleMs, nowMs, justId, idleMs = 0, retryCount = -1 }: Claim,
): { claimed: Reply[]; deleted: StreamId[] } {
  const claimed: Reply[] = [];
  const deleted: StreamId[] = [];
  for (const id of ids) {
    const place = lowerBound(group.pending, id);
    const pending = group.pending[place];
    if (!pending || compareIds(pending.id, id) !== 0) continue;
    const entry = stream.entry(id);
    if (!entry) {
      group.pending.splice(place, 1);
      deleted.push(id);
      continue;
    }
    if (nowMs - pending.deliveredAtMs < minIdleMs) continue;
    group.consumers.set(consumer, nowMs);
    const deliveries = retryCount >= 0 ? retryCount : pending.deliveries + (justId ? 0 : 1);
    group.pending[place] = { id, consumer, deliveredAtMs: nowMs - idleMs, deliveries };
    claimed.push(justId ? formatId(id) : entryReply(entry));
  }
  return { claimed, deleted };
}
