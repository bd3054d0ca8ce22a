import { ErrorReply, MapReply, NULL_ARRAY, OK, type Reply } from "../../../redis/resp.ts";
import {
  type ConsumerGroup,
  findById,
  formatId,
  type PendingEntry,
  placeOf,
  removeById,
  Stream,
  type StreamId,
} from "../stream.ts";
import {
  type Call,
  type Command,
  fail,
  failSyntax,
  parseAtLeast,
  parseChoice,
  parseInteger,
  parseOptions,
  type Wait,
} from "./command.ts";
import { entryReply, ID, parseEnd, parseId, parseRangeId, parseRead, parseStart, readOrWait } from "./streams.ts";

/** Defines a subcommand such as XGROUP CREATE, whose key follows the subcommand's name. */
const onKey = (arity: number, run: (call: Call) => Reply): Command => ({
  arity,
  run: (call) => run({ ...call, key: call.args[2]! }),
});

export const streamGroupCommands: Record<string, Command> = {
  xreadgroup: { arity: -7, run: readGroup },
  xack: { arity: -4, run: acknowledge },
  xpending: { arity: -3, run: pendingOf },
  xclaim: { arity: -6, run: claim },
  xautoclaim: { arity: -6, run: claimIdle },
  "xgroup create": onKey(-5, createGroup),
  "xgroup setid": onKey(-5, moveGroup),
  "xgroup destroy": onKey(4, destroyGroup),
  "xgroup createconsumer": onKey(5, (call) => {
    const group = namedGroup(call, streamOfGroups(call));
    return Number(!group.consumers.has(call.args[4]!) && touchConsumer(call, group, call.args[4]!));
  }),
  "xgroup delconsumer": onKey(5, deleteConsumer),
  "xinfo stream": onKey(-3, describeStream),
  "xinfo groups": onKey(3, describeGroups),
  "xinfo consumers": onKey(4, describeConsumers),
};

const streamOfGroups = ({ db, key }: Call) =>
  db.as("stream", key) ??
  fail(
    "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.",
  );

function namedGroup({ key, args }: Call, stream: Stream): ConsumerGroup {
  const group = stream.groups.get(args[3]!);
  if (!group) throw new ErrorReply(`NOGROUP No such consumer group '${args[3]}' for key name '${key}'`);
  return group;
}

function groupOf(
  { db, key }: Pick<Call, "db" | "key">,
  name: string,
  where = "",
): { stream: Stream; group: ConsumerGroup } {
  const stream = db.as("stream", key);
  const group = stream?.groups.get(name);
  if (!stream || !group) throw new ErrorReply(`NOGROUP No such key '${key}' or consumer group '${name}'${where}`);
  return { stream, group };
}

/** Notes that a consumer is active, and creates it if it is new. */
function touchConsumer(
  { db, key, nowMs }: Pick<Call, "db" | "key" | "nowMs">,
  group: ConsumerGroup,
  consumer: string,
): true {
  const isNew = !group.consumers.has(consumer);
  group.consumers.set(consumer, nowMs);
  if (isNew) db.groupsChanged(key, "xgroup-createconsumer");
  return true;
}

function parseGroupOptions(args: readonly string[], more: Record<string, number>) {
  const { MKSTREAM, ENTRIESREAD } = parseOptions<string>(args, 5, { ENTRIESREAD: 1, ...more }, () =>
    fail(`unknown subcommand or wrong number of arguments for '${args[1]}'. Try XGROUP HELP.`),
  );
  const read = parseInteger(ENTRIESREAD?.[0] ?? "-1");
  if (read < -1) fail("value for ENTRIESREAD must be positive or -1");
  return { MKSTREAM, entriesRead: read < 0 ? undefined : read };
}

function createGroup(call: Call): Reply {
  const { db, key, args } = call;
  const { MKSTREAM, entriesRead } = parseGroupOptions(args, { MKSTREAM: 0 });
  const stream = MKSTREAM && !db.has(key) ? new Stream() : streamOfGroups(call);
  const lastDelivered = args[4] === "$" ? stream.lastId : parseId(args[4]!);
  if (stream.groups.has(args[3]!)) throw new ErrorReply("BUSYGROUP Consumer Group name already exists");
  stream.groups.set(args[3]!, { lastDelivered, entriesRead, pending: [], consumers: new Map() });
  if (db.has(key)) db.groupsChanged(key, "xgroup-create");
  else db.save(key, stream, "xgroup-create");
  return OK;
}

function moveGroup(call: Call): Reply {
  const { entriesRead } = parseGroupOptions(call.args, {});
  const stream = streamOfGroups(call);
  const group = namedGroup(call, stream);
  group.lastDelivered = call.args[4] === "$" ? stream.lastId : parseRangeId(call.args[4]!);
  group.entriesRead = entriesRead;
  call.db.groupsChanged(call.key, "xgroup-setid");
  return OK;
}

function destroyGroup(call: Call): Reply {
  if (!streamOfGroups(call).groups.delete(call.args[3]!)) return 0;
  call.db.groupsChanged(call.key, "xgroup-destroy");
  return 1;
}

function deleteConsumer(call: Call): Reply {
  const group = namedGroup(call, streamOfGroups(call));
  const before = group.pending.length;
  group.pending = group.pending.filter(({ consumer }) => consumer !== call.args[4]);
  if (group.consumers.delete(call.args[4]!)) call.db.groupsChanged(call.key, "xgroup-delconsumer");
  return before - group.pending.length;
}

function give({ pending }: ConsumerGroup, entry: PendingEntry): void {
  pending.splice(placeOf(pending, entry.id), findById(pending, entry.id) ? 1 : 0, entry);
}

function readGroup({ db, args, nowMs }: Call): Reply | Wait {
  const options = parseRead(args);
  const { keys, ids, count, GROUP, NOACK } = options;
  const [name, consumer] = (GROUP ?? fail("Missing GROUP option for XREADGROUP")) as [string, string];
  const starts = ids.map((id, place) => {
    groupOf({ db, key: keys[place]! }, name, " in XREADGROUP with GROUP option");
    if (id === "$")
      fail(
        "The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.",
      );
    return id === ">" ? undefined : parseId(id);
  });
  return readOrWait(options, nowMs, (place, atMs) => {
    const key = keys[place]!;
    const stream = db.get(key);
    if (!(stream instanceof Stream)) throw new ErrorReply("UNBLOCKED the stream key no longer exists");
    const group = stream.groups.get(name);
    if (!group) throw new ErrorReply("NOGROUP the consumer group this client was blocked on no longer exists");
    const start = starts[place];
    const entries = stream.after(group.lastDelivered, count);
    if (start === undefined && entries.length === 0) return undefined;
    touchConsumer({ db, key, nowMs: atMs }, group, consumer);
    if (start !== undefined) {
      const own = group.pending.filter((entry) => entry.consumer === consumer && entry.id > start);
      return own.slice(0, count).map((pending) => deliverAgain(stream, pending, atMs));
    }
    for (const { id } of entries) {
      stream.deliver(group, id);
      if (!NOACK) give(group, { id, consumer, deliveredAtMs: atMs, deliveries: 1 });
    }
    db.groupsChanged(key);
    return entries.map(entryReply);
  });
}

/** Redelivers a pending stream entry. If the entry was deleted, the reply has its id and no fields. */
function deliverAgain(stream: Stream, pending: PendingEntry, atMs: number): Reply {
  const entry = findById(stream.entries, pending.id);
  if (!entry) return [formatId(pending.id), NULL_ARRAY];
  pending.deliveries += 1;
  pending.deliveredAtMs = atMs;
  return entryReply(entry);
}

function acknowledge({ db, key, args }: Call): Reply {
  const group = db.as("stream", key)?.groups.get(args[2]!);
  if (!group) return 0;
  return args
    .slice(3)
    .map((text) => parseId(text))
    .filter((id) => removeById(group.pending, id)).length;
}

const byName = <Value>(map: Map<string, Value>) => [...map].sort(([a], [b]) => (a < b ? -1 : 1));
const pendingFor = ({ pending }: ConsumerGroup, name: string) => pending.filter(({ consumer }) => consumer === name);

/** XPENDING. Without a range, it returns a summary. */
function pendingOf(call: Call): Reply {
  const { args, nowMs } = call;
  if (args.length === 3) {
    const { group } = groupOf(call, args[2]!);
    const { pending, consumers } = group;
    if (pending.length === 0) return [0, null, null, NULL_ARRAY];
    const counts = byName(consumers).map(([name]) => [name, String(pendingFor(group, name).length)]);
    return [
      pending.length,
      formatId(pending[0]!.id),
      formatId(pending.at(-1)!.id),
      counts.filter(([, count]) => count !== "0"),
    ];
  }
  if (args.length < 6 || args.length > 9) failSyntax();
  const hasIdle = args[3]!.toUpperCase() === "IDLE";
  const minIdleMs = hasIdle ? parseInteger(args[4]) : 0;
  const [start, end, counted, consumer] = args.slice(hasIdle ? 5 : 3);
  const count = Math.max(0, parseInteger(counted));
  const [from, to] = [parseStart(start!), parseEnd(end!)];
  return groupOf(call, args[2]!)
    .group.pending.filter((entry) => entry.id >= from && entry.id <= to && nowMs - entry.deliveredAtMs >= minIdleMs)
    .filter((entry) => consumer === undefined || entry.consumer === consumer)
    .slice(0, count)
    .map((entry) => [formatId(entry.id), entry.consumer, nowMs - entry.deliveredAtMs, entry.deliveries]);
}

interface Claim {
  minIdleMs: number;
  justId: boolean;
  deliveredAtMs: number;
  /** XCLAIM's RETRYCOUNT option, which sets the delivery count. A negative value is ignored. */
  retryCount: number;
}

/**
 * Transfers a pending stream entry to the calling consumer if it has been idle long enough. An entry that was deleted
 * from the stream is removed from the group's pending list instead.
 */
function claimEntry(
  call: Call,
  id: StreamId,
  { minIdleMs, justId, deliveredAtMs, retryCount }: Claim,
): Reply | "deleted" {
  const { stream, group } = groupOf(call, call.args[2]!);
  const consumer = call.args[3]!;
  const entry = findById(stream.entries, id);
  if (!entry) return removeById(group.pending, id) ? "deleted" : null;
  const pending = findById(group.pending, id);
  if (!pending || call.nowMs - pending.deliveredAtMs < minIdleMs) return null;
  touchConsumer(call, group, consumer);
  give(group, {
    id,
    consumer,
    deliveredAtMs,
    deliveries: retryCount >= 0 ? retryCount : pending.deliveries + Number(!justId),
  });
  return justId ? formatId(id) : entryReply(entry);
}

function claim(call: Call): Reply {
  const { args, nowMs } = call;
  const { stream, group } = groupOf(call, args[2]!);
  const minIdleMs = parseInteger(args[4], "Invalid min-idle-time argument for XCLAIM");
  const firstOption = args.findIndex((text, place) => place > 4 && !ID.test(text));
  const ids = args.slice(5, firstOption < 0 ? undefined : firstOption).map((text) => parseId(text));
  const lengths = { IDLE: 1, TIME: 1, RETRYCOUNT: 1, LASTID: 1, FORCE: 0, JUSTID: 0 };
  const options = parseOptions(args, 5 + ids.length, lengths, (option) =>
    fail(`Unrecognized XCLAIM option '${option}'`),
  );
  const [idleMs = 0, timeMs = nowMs - idleMs, retryCount = -1] = (["IDLE", "TIME", "RETRYCOUNT"] as const).map(
    (name) => options[name] && parseInteger(options[name][0], `Invalid ${name} option argument for XCLAIM`),
  );
  const lastId = parseId(options.LASTID?.[0] ?? "0");
  if (lastId > group.lastDelivered) group.lastDelivered = lastId;
  const wanted = {
    minIdleMs,
    justId: !!options.JUSTID,
    retryCount,
    deliveredAtMs: timeMs < 0 || timeMs > nowMs ? nowMs : timeMs,
  };
  return ids
    .map((id) => {
      if (options.FORCE && findById(stream.entries, id) && !findById(group.pending, id))
        give(group, { id, consumer: args[3]!, deliveredAtMs: Number.NEGATIVE_INFINITY, deliveries: 1 });
      return claimEntry(call, id, wanted);
    })
    .filter((reply) => reply !== null && reply !== "deleted");
}

function claimIdle(call: Call): Reply {
  const { args, nowMs } = call;
  const minIdleMs = parseInteger(args[4], "Invalid min-idle-time argument for XAUTOCLAIM");
  const from = parseStart(args[5]!);
  const { COUNT, JUSTID } = parseOptions(args, 6, { COUNT: 1, JUSTID: 0 });
  const count = parseAtLeast(1, COUNT?.[0] ?? "100", "COUNT must be > 0");
  if (count >= 2 ** 59) fail("COUNT must be > 0");
  const { pending } = groupOf(call, args[2]!).group;
  const claimed: Reply[] = [];
  const deleted: string[] = [];
  for (const [scanned, { id }] of pending.slice(placeOf(pending, from)).entries()) {
    // Like Redis, XAUTOCLAIM stops after scanning ten times as many pending entries as its COUNT.
    if (scanned === 10 * count || claimed.length + deleted.length === count) return [formatId(id), claimed, deleted];
    const reply = claimEntry(call, id, { minIdleMs, justId: !!JUSTID, deliveredAtMs: nowMs, retryCount: -1 });
    if (reply === "deleted") deleted.push(formatId(id));
    else if (reply !== null) claimed.push(reply);
  }
  return ["0-0", claimed, deleted];
}

const existing = ({ db, key }: Call) => db.as("stream", key) ?? fail("no such key");

const progressOf = (stream: Stream, group: ConsumerGroup) => ({
  "last-delivered-id": formatId(group.lastDelivered),
  "entries-read": group.entriesRead ?? null,
  lag: stream.lag(group) ?? null,
});

function describeGroups(call: Call): Reply {
  const stream = existing(call);
  return byName(stream.groups).map(([name, group]) =>
    MapReply.of({ name, consumers: group.consumers.size, pending: group.pending.length, ...progressOf(stream, group) }),
  );
}

function describeConsumers(call: Call): Reply {
  const group = namedGroup(call, existing(call));
  return byName(group.consumers).map(([name, seenMs]) =>
    MapReply.of({ name, pending: pendingFor(group, name).length, idle: call.nowMs - seenMs }),
  );
}

function describeStream(call: Call): Reply {
  const stream = existing(call);
  const { entries, groups } = stream;
  const blocks = new Set(entries.map(({ block }) => block)).size;
  const facts = {
    length: entries.length,
    "radix-tree-keys": blocks,
    "radix-tree-nodes": blocks + 1,
    "last-generated-id": formatId(stream.lastId),
    "max-deleted-entry-id": formatId(stream.lastDeletedId),
    "entries-added": stream.added,
    "recorded-first-entry-id": formatId(entries[0]?.id ?? 0n),
  };
  const [first, last] = [entries[0], entries.at(-1)].map((entry) => (entry ? entryReply(entry) : null)) as [
    Reply,
    Reply,
  ];
  if (call.args.length === 3)
    return MapReply.of({ ...facts, groups: groups.size, "first-entry": first, "last-entry": last });
  parseChoice(call.args[3], "FULL");
  const count = parseInteger(parseOptions(call.args, 4, { COUNT: 1 }).COUNT?.[0] ?? "10");
  const some = <Item>(items: readonly Item[]) => items.slice(0, count < 0 ? 10 : count || undefined);
  const listed = (pending: readonly PendingEntry[], withConsumer: boolean) => ({
    "pel-count": pending.length,
    pending: some(pending).map((one) => [
      formatId(one.id),
      ...(withConsumer ? [one.consumer] : []),
      one.deliveredAtMs,
      one.deliveries,
    ]),
  });
  const describe = ([name, group]: [string, ConsumerGroup]) => {
    const consumers = byName(group.consumers).map(([name, seenMs]) =>
      MapReply.of({ name, "seen-time": seenMs, ...listed(pendingFor(group, name), false) }),
    );
    return MapReply.of({ name, ...progressOf(stream, group), ...listed(group.pending, true), consumers });
  };
  return MapReply.of({ ...facts, entries: some(entries).map(entryReply), groups: byName(groups).map(describe) });
}
