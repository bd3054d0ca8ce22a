import { NULL_ARRAY, OK, PairsReply, type Reply } from "../../../redis/resp.ts";
import { partitionPoint } from "../sorted-set.ts";
import {
  formatId,
  LAST_ID,
  LAST_SEQUENCE,
  placeOf,
  removeById,
  Stream,
  type StreamEntry,
  type StreamId,
} from "../stream.ts";
import { type Call, type Command, fail, failArity, failSyntax, parseInteger, parseOptions, Wait } from "./command.ts";

export const streamCommands: Record<string, Command> = {
  xadd: { arity: -5, run: add },
  xlen: { arity: 2, run: ({ db, key }) => db.as("stream", key)?.entries.length ?? 0 },
  xrange: { arity: -4, run: (call) => range(call, call.args[2]!, call.args[3]!, false) },
  xrevrange: { arity: -4, run: (call) => range(call, call.args[3]!, call.args[2]!, true) },
  xdel: { arity: -3, run: deleteEntries },
  xtrim: { arity: -4, run: trim },
  xsetid: { arity: -3, run: setId },
  xread: { arity: -4, run: read },
};

export const ID = /^(\d{1,20})(?:-(\d{1,20}))?$/;

/**
 * Parses a stream id such as `5-3` or `5`.
 * @param missingSequence the sequence number to use if the id has none
 */
export function parseId(text: string, missingSequence = 0n): StreamId {
  const [ms, sequence = missingSequence] = ID.exec(text)?.slice(1).filter(Boolean).map(BigInt) ?? [];
  if (ms === undefined || ms > LAST_SEQUENCE || sequence > LAST_SEQUENCE)
    fail("Invalid stream ID specified as stream command argument");
  return (ms << 64n) | sequence;
}

/** Parses a stream range bound, where `-` is the smallest possible id and `+` the largest. */
export const parseRangeId = (text: string, missingSequence = 0n): StreamId =>
  text === "-" ? 0n : text === "+" ? LAST_ID : parseId(text, missingSequence);

export function parseStart(text: string): StreamId {
  const id = text.startsWith("(") ? parseId(text.slice(1)) + 1n : parseRangeId(text);
  return id > LAST_ID ? fail("invalid start ID for the interval") : id;
}

export function parseEnd(text: string): StreamId {
  const id = text.startsWith("(") ? parseId(text.slice(1), LAST_SEQUENCE) - 1n : parseRangeId(text, LAST_SEQUENCE);
  return id < 0n ? fail("invalid end ID for the interval") : id;
}

export const entryReply = ({ id, fields }: StreamEntry): Reply => [formatId(id), fields];

interface Trimming {
  /** Counts the oldest entries that MAXLEN or MINID would trim. */
  surplus?: (stream: Stream) => number;
  isApproximate?: boolean;
  limit?: number;
  mustExist?: boolean;
  /** The index of the first argument after the trimming options. */
  next: number;
}

/** Parses options such as `MAXLEN ~ 100 LIMIT 5`. */
function parseTrimming(args: readonly string[], isAdding: boolean): Trimming {
  const trimming: Trimming = { next: 2 };
  for (; trimming.next < args.length; trimming.next++) {
    const option = args[trimming.next]!.toUpperCase();
    const following = args.length - 1 - trimming.next;
    if (option === "NOMKSTREAM" && isAdding) trimming.mustExist = true;
    else if (option === "LIMIT" && following > 0) {
      trimming.limit = parseInteger(args[++trimming.next]);
      if (trimming.limit < 0) fail("The LIMIT argument must be >= 0.");
    } else if ((option === "MAXLEN" || option === "MINID") && following > 0) {
      if (trimming.surplus) fail("syntax error, MAXLEN and MINID options at the same time are not compatible");
      if (following > 1 && /^[~=]$/.test(args[trimming.next + 1]!))
        trimming.isApproximate = args[++trimming.next] === "~";
      const threshold = option === "MINID" ? parseId(args[++trimming.next]!) : parseInteger(args[++trimming.next]);
      if (threshold < 0) fail("The MAXLEN argument must be >= 0.");
      trimming.surplus = ({ entries }) =>
        typeof threshold === "bigint" ? placeOf(entries, threshold) : Math.max(0, entries.length - threshold);
    } else if (isAdding) break;
    else failSyntax();
  }
  if (trimming.limit && !trimming.surplus)
    fail("syntax error, LIMIT cannot be used without specifying a trimming strategy");
  if (!isAdding && !trimming.surplus) fail("syntax error, XTRIM must be called with a trimming strategy");
  if (trimming.limit !== undefined && !trimming.isApproximate)
    fail("syntax error, LIMIT cannot be used without the special ~ option");
  return trimming;
}

const blockLength = ({ server }: Call) => Number(server.setting("stream-node-max-entries"));

/**
 * Trims a stream, and returns the number of entries removed. Approximate trimming (`~`) removes only whole blocks, by
 * default at most 100.
 */
function removeSurplus(call: Call, stream: Stream, { surplus, isApproximate, limit }: Trimming): number {
  const { entries } = stream;
  let count = surplus?.(stream) ?? 0;
  if (isApproximate) {
    const firstKept = entries[Math.min(count, (limit ?? 100 * blockLength(call)) || count)];
    if (firstKept) count = partitionPoint(entries, ({ block }) => block < firstKept.block);
  }
  return entries.splice(0, count).length;
}

function trim(call: Call): Reply {
  const trimming = parseTrimming(call.args, false);
  const stream = call.db.as("stream", call.key) ?? new Stream();
  const removed = removeSurplus(call, stream, trimming);
  if (removed > 0) call.db.save(call.key, stream, "xtrim");
  return removed;
}

function add(call: Call): Reply {
  const { db, key, args, nowMs } = call;
  const trimming = parseTrimming(args, true);
  const [given = "*", ...fields] = args.slice(trimming.next);
  const isOpen = given === "*" || given.endsWith("-*");
  const wanted = given === "*" ? BigInt(nowMs) << 64n : parseId(isOpen ? `${given.slice(0, -1)}0` : given);
  if (fields.length < 2 || fields.length % 2 === 1) failArity(args);
  if (wanted === 0n && !isOpen) fail("The ID specified in XADD must be greater than 0-0");
  const stream = db.as("stream", key) ?? (trimming.mustExist ? undefined : new Stream());
  if (!stream) return null;
  if (stream.lastId === LAST_ID) fail("The stream has exhausted the last possible ID, unable to add more items");
  const id = wanted > stream.lastId ? wanted : stream.lastId + 1n;
  if (given !== "*" && (isOpen ? id >> 64n !== wanted >> 64n : id !== wanted))
    fail("The ID specified in XADD is equal or smaller than the target stream top item");
  stream.add(id, fields, blockLength(call));
  const removed = removeSurplus(call, stream, trimming);
  db.save(key, stream, "xadd");
  if (removed > 0) db.notify("xtrim", key);
  return formatId(id);
}

function range({ db, key, args }: Call, start: string, end: string, isReversed: boolean): Reply {
  const [first, last] = [parseStart(start), parseEnd(end)];
  const { COUNT } = parseOptions(args, 4, { COUNT: 1 });
  const count = COUNT ? parseInteger(COUNT[0]) : Number.POSITIVE_INFINITY;
  const entries = db.as("stream", key)?.entries;
  if (!entries) return [];
  if (count <= 0) return NULL_ARRAY;
  const [from, to] = [placeOf(entries, first), placeOf(entries, last + 1n)];
  const found = isReversed
    ? entries.slice(Math.max(from, to - count), to).reverse()
    : entries.slice(from, Math.min(to, from + count));
  return found.map(entryReply);
}

function deleteEntries({ db, key, args }: Call): Reply {
  const stream = db.as("stream", key);
  if (!stream) return 0;
  const deleted = args
    .slice(2)
    .map((text) => parseId(text))
    .filter((id) => removeById(stream.entries, id));
  for (const id of deleted) if (id > stream.lastDeletedId) stream.lastDeletedId = id;
  if (deleted.length > 0) db.save(key, stream, "xdel");
  return deleted.length;
}

function setId({ db, key, args }: Call): Reply {
  const id = parseId(args[2]!);
  const { ENTRIESADDED, MAXDELETEDID } = parseOptions(args, 3, { ENTRIESADDED: 1, MAXDELETEDID: 1 });
  const added = ENTRIESADDED && parseInteger(ENTRIESADDED[0]);
  if (added !== undefined && added < 0) fail("entries_added must be positive");
  const deletedId = parseId(MAXDELETEDID?.[0] ?? "0");
  if (id < deletedId) fail("The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
  const stream = db.as("stream", key) ?? fail("no such key");
  if (id < (stream.entries.at(-1)?.id ?? 0n))
    fail("The ID specified in XSETID is smaller than the target stream top item");
  if (added !== undefined && added < stream.entries.length)
    fail("The entries_added specified in XSETID is smaller than the target stream length");
  stream.lastId = id;
  stream.added = added ?? stream.added;
  stream.lastDeletedId = deletedId || stream.lastDeletedId;
  db.groupsChanged(key, "xsetid");
  return OK;
}

const READ_OPTIONS: Readonly<Record<string, number>> = { COUNT: 1, BLOCK: 1, GROUP: 2, NOACK: 0 };

/** The arguments of XREAD and XREADGROUP. */
export function parseRead(args: readonly string[]) {
  let end = 1;
  while (end < args.length && args[end]!.toUpperCase() !== "STREAMS")
    end += 1 + (READ_OPTIONS[args[end]!.toUpperCase()] ?? 0);
  const { COUNT, BLOCK, GROUP, NOACK } = parseOptions(args.slice(0, end), 1, READ_OPTIONS);
  const count = Math.max(0, parseInteger(COUNT?.[0] ?? "0")) || undefined;
  const blockMs = BLOCK && parseInteger(BLOCK[0], "timeout is not an integer or out of range");
  if (blockMs !== undefined && blockMs < 0) fail("timeout is negative");
  const rest = args.slice(end + 1);
  if (rest.length === 0) failSyntax();
  if (rest.length % 2 === 1)
    fail("Unbalanced XREAD list of streams: for each stream key an ID or '$' must be specified.");
  return { count, blockMs, GROUP, NOACK, keys: rest.slice(0, rest.length / 2), ids: rest.slice(rest.length / 2) };
}

/**
 * Replies with the streams' new entries, or blocks until one stream has some.
 * @param readOne reads the stream at an index of `keys`, and returns undefined if it has no new entries
 */
export function readOrWait(
  { keys, blockMs }: { keys: readonly string[]; blockMs: number | undefined },
  nowMs: number,
  readOne: (place: number, nowMs: number) => Reply | undefined,
): Reply | Wait {
  const found = keys
    .map((key, place) => [key, readOne(place, nowMs)] as [string, Reply])
    .filter(([, entries]) => entries);
  if (found.length > 0) return new PairsReply(found);
  if (blockMs === undefined) return NULL_ARRAY;
  const retry = (atMs: number, key: string) => {
    const entries = readOne(keys.indexOf(key), atMs);
    return entries && new PairsReply([[key, entries]]);
  };
  return new Wait({ keys, timeoutMs: blockMs, retry, otherwise: NULL_ARRAY });
}

function read({ db, args, nowMs }: Call): Reply | Wait {
  const options = parseRead(args);
  const { keys, ids, count, GROUP, NOACK } = options;
  if (GROUP || NOACK)
    fail(`The ${GROUP ? "GROUP" : "NOACK"} option is only supported by XREADGROUP. You called XREAD instead.`);
  const starts = ids.map((id, place) => {
    const stream = db.as("stream", keys[place]!);
    if (id === ">")
      fail("The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.");
    // Since Redis 7.4, `+` asks for the last entry.
    const last = id === "+" ? stream?.entries.at(-1) : undefined;
    return last ? last.id - 1n : id === "$" || id === "+" ? (stream?.lastId ?? 0n) : parseId(id);
  });
  return readOrWait(options, nowMs, (place) => {
    const stream = db.get(keys[place]!);
    const entries = stream instanceof Stream ? stream.after(starts[place]!, count) : [];
    return entries.length > 0 ? entries.map(entryReply) : undefined;
  });
}
