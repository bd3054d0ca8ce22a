import { randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import { Redis } from "ioredis";
import type { CommandDetail } from "../../contracts/history.ts";
import { messageOf } from "../../core/errors.ts";
import type { Journal } from "../../history/journal.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import { type MonitorConnection, watchServer } from "../../redis/monitor.ts";
import { parseMonitorLine } from "../../redis/monitor-line.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import { clientOptions } from "../../redis/topologies/external.ts";
import { COMPANION_KEY_PREFIX } from "../plan/lock-name.ts";
import { createMonitorInterpreter, MAX_ARGUMENT_LENGTH, type TraceEventSink } from "./interpreter.ts";
import { createLockNameReader, type KeyTemplate } from "./key-templates.ts";
import type { ProxyTrace } from "./proxy-trace.ts";

/** The trace of one node: what happens to the keys of locks there. */
interface NodeTrace {
  /**
   * Waits until everything is recorded that the node did before this call, but at most `limitMs`. Then ends the trace.
   */
  stop(limitMs: number): Promise<void>;
}

interface NodeTraceOptions {
  handle: RedisNodeHandle;
  /** The Redis node's number, starting at 1. */
  node: number;
  isCluster: boolean;
  templates: readonly KeyTemplate[];
  /**
   * Gives the time for the next event, ns since the start of the run. No two events have the same, so that their order
   * is kept.
   */
  stamp(atNs: bigint): number;
  record: TraceEventSink;
  ownersOf: TraceOptions["ownersOf"];
  startNs: bigint;
}

/** The worker, if any, for which the proxy opened a connection at the monotonic time `sinceNs`. */
export interface ClientAddressOwner {
  worker: number | undefined;
  sinceNs: bigint;
}

/** The keyspace events that Redis has to send: expired (x) and evicted (e) keys, with the event as the channel (E). */
const NEEDED_EVENTS = "Exe";

/**
 * Traces a node. MONITOR shows the commands, keyspace events show which keys expire or are evicted, and a poller reads
 * the keys that are there.
 * @throws Error when the server does not allow it
 */
async function traceNode(options: NodeTraceOptions): Promise<NodeTrace> {
  const { handle, node, isCluster, templates, stamp, record, ownersOf, startNs } = options;
  const readKey = createLockNameReader(templates, node);
  const client = watchingClient(handle);
  const events = watchingClient(handle);
  const own = [connectionsOf(client), connectionsOf(events)];
  const harness = connectionsOf(handle.admin);
  const seenAddresses = new Set<string>();
  const interpret = createMonitorInterpreter({
    node,
    readKey,
    senderOf(address) {
      if (own.some((connections) => connections.has(address))) return "own";
      if (harness.has(address)) return "fault";
      seenAddresses.add(address);
      return ownersOf(address).at(-1)?.worker;
    },
  });
  const databases = [
    ...new Set([handle.direct.db, ...templates.filter((template) => template.node === node).map(({ db }) => db)]),
  ];
  const poller = createPoller({ client, node, isCluster, record });
  const markers = new Map<string, () => void>();
  let lastLineNs = process.hrtime.bigint();

  const monitor = watchServer({
    address: handle.direct,
    onLine(line, atNs) {
      lastLineNs = atNs;
      const read = parseMonitorLine(line);
      if (!read) return;
      if (read.words[0]?.toLowerCase() === "echo") {
        const marker = read.words[1] ?? "";
        markers.get(marker)?.();
        if (poller.awaits(marker)) poller.carriedOut(marker, { atNs: stamp(atNs), serverMs: read.serverMs });
      }
      for (const traced of interpret(read)) {
        record(stamp(atNs), traced);
        poller.saw(traced.detail, traced.key);
      }
    },
    onGap(sinceNs, untilNs) {
      poller.dropPendingReadings();
      record(stamp(untilNs), { detail: { kind: "gap", node, forNs: Number(untilNs - sinceNs) } });
    },
  });
  const close = () => {
    poller.stop();
    monitor.close();
    for (const connections of [...own, harness]) connections.forget();
    client.disconnect();
    events.disconnect();
  };
  try {
    await monitor.watching;
    await listen({ handle, client, events, databases }, (kind, db, physicalKey) => {
      if (physicalKey.includes(COMPANION_KEY_PREFIX)) return;
      record(stamp(process.hrtime.bigint()), {
        key: readKey(db, physicalKey),
        detail: { kind, node, db, physicalKey },
      });
    });
    const clock = await readServerClock(client);
    if (clock) record(stamp(clock.receivedNs), { detail: { kind: "clock", node, serverMs: clock.serverMs } });
    for (const { role, db, before, after, ...on } of templates) {
      if (on.node !== node || role !== "lock") continue;
      record(stamp(process.hrtime.bigint()), { detail: { kind: "watching", node, db, before, after } });
    }
  } catch (error) {
    close();
    throw new Error(`${handle.name} cannot be traced: ${messageOf(error)}`, { cause: error });
  }
  return {
    async stop(limitMs) {
      const caughtUp = await seenEverything({ monitor, client, markers, limitMs });
      const blindSinceNs = monitor.blindSinceNs();
      const nowNs = process.hrtime.bigint();
      // If MONITOR did not catch up before the end, record a gap in the trace.
      if (blindSinceNs !== undefined || !caughtUp) {
        const forNs = Number(nowNs - (blindSinceNs ?? lastLineNs));
        record(stamp(nowNs), { detail: { kind: "gap", node, forNs } });
      }
      // Record which worker owned each connection once more at the end, because on a busy machine MONITOR can show
      // commands before the proxy has reported their sender.
      for (const address of seenAddresses) {
        const owners = ownersOf(address).map(({ worker, sinceNs }) => ({ worker, sinceNs: Number(sinceNs - startNs) }));
        if (owners.length > 0) record(stamp(nowNs), { detail: { kind: "owners", node, client: address, owners } });
      }
      close();
    },
  };
}

const PROMPT_REPLY_NS = 20e6;
const MAX_CLOCK_READINGS = 20;

/**
 * Sends TIME until a reply arrives promptly. Command times are calibrated against the least delayed trace event, and on
 * a busy machine every MONITOR line can be late. Undefined if the server refuses TIME.
 */
async function readServerClock(client: Redis): Promise<{ serverMs: number; receivedNs: bigint } | undefined> {
  for (let reading = 1; ; reading += 1) {
    const sentNs = process.hrtime.bigint();
    const [seconds, microseconds] = await client.time().catch(() => []);
    const receivedNs = process.hrtime.bigint();
    if (seconds === undefined) return undefined;
    if (receivedNs - sentNs < PROMPT_REPLY_NS || reading === MAX_CLOCK_READINGS)
      return { serverMs: Number(seconds) * 1e3 + Number(microseconds) / 1e3, receivedNs };
  }
}

/** A client that connects again for ever. Its commands wait while the server does not answer. */
function watchingClient({ direct }: RedisNodeHandle): Redis {
  const client = new Redis({
    ...clientOptions(direct),
    maxRetriesPerRequest: null,
    enableReadyCheck: false,
    disconnectTimeout: 100,
    retryStrategy: (times) => Math.min(10 * times, 100),
  });
  client.on("error", () => {});
  return client;
}

/**
 * Subscribes to keyspace events. On servers that the run started, it enables them first, and again after each restart.
 */
async function listen(
  {
    handle,
    client,
    events,
    databases,
  }: { handle: RedisNodeHandle; client: Redis; events: Redis; databases: readonly number[] },
  onEvent: (kind: "expired" | "evicted", db: number, physicalKey: string) => void,
): Promise<void> {
  const switchOn = async () => {
    const [, before = ""] = (await client.config("GET", "notify-keyspace-events")) as [string?, string?];
    const missing = [...NEEDED_EVENTS].filter(
      (flag) => !before.includes(flag) && !(flag !== "E" && before.includes("A")),
    );
    if (missing.length > 0) await client.config("SET", "notify-keyspace-events", before + missing.join(""));
  };
  if (handle.owned) {
    await switchOn();
    client.on("ready", () => void switchOn().catch(() => {}));
  }
  events.on("message", (channel: string, physicalKey: string) => {
    const found = /^__keyevent@(\d+)__:(expired|evicted)$/.exec(channel);
    if (found) onEvent(found[2] as "expired" | "evicted", Number(found[1]), physicalKey);
  });
  const channels = databases.flatMap((db) => [`__keyevent@${db}__:expired`, `__keyevent@${db}__:evicted`]);
  if (channels.length > 0) await events.subscribe(...channels);
}

/** Sends a marker to the server and waits until MONITOR shows it. Then everything before it has been seen as well. */
async function seenEverything({
  monitor,
  client,
  markers,
  limitMs,
}: {
  monitor: MonitorConnection;
  client: Redis;
  markers: Map<string, () => void>;
  limitMs: number;
}): Promise<boolean> {
  if (monitor.blindSinceNs() !== undefined) return false;
  const marker = `holdfast-${randomBytes(6).toString("hex")}`;
  return new Promise<boolean>((resolve) => {
    const timer = setTimeout(() => resolve(false), limitMs);
    markers.set(marker, () => {
      clearTimeout(timer);
      resolve(true);
    });
    client.echo(marker).catch(() => {});
  });
}

/** The current and former addresses from which one of Holdfast's own clients has connected to Redis. */
interface OwnConnections {
  has(address: string): boolean;
  forget(): void;
}

/** Only this many former addresses are kept, because the system may give their ports to other clients later. */
const KEPT = 8;

function connectionsOf(client: Redis): OwnConnections {
  let addresses: string[] = [];
  const note = () => {
    const { localAddress, localPort } = (client.stream ?? {}) as Partial<Socket>;
    if (localPort === undefined || localAddress === undefined) return;
    const host = localAddress.includes(":") ? `[${localAddress}]` : localAddress;
    addresses = [`${host}:${localPort}`, ...addresses].slice(0, KEPT);
  };
  note();
  client.on("connect", note);
  return {
    has: (address) => addresses.includes(address),
    forget: () => client.off("connect", note),
  };
}

/**
 * Polls the value and PTTL of a node's known keys. Poll replies use another connection than MONITOR, and may overtake
 * its output. Each poll therefore includes an ECHO marker, and is recorded where that marker appears in MONITOR.
 */
interface Poller {
  saw(command: CommandDetail, key: string | undefined): void;
  /**
   * True if this ECHO argument, seen in MONITOR output, marks a read of the lock keys that has not been recorded yet.
   */
  awaits(marker: string): boolean;
  carriedOut(marker: string, place: PollTime): void;
  /** Drops the pending key polls after a gap in the trace, because their ECHO markers were lost. */
  dropPendingReadings(): void;
  stop(): void;
}

/** When a key poll ran, relative to the server's other commands. */
interface PollTime {
  atNs: number;
  serverMs: number;
}

interface PollerOptions {
  client: Redis;
  node: number;
  isCluster: boolean;
  record: TraceEventSink;
}

interface PolledKey {
  key: string | undefined;
  db: number;
  physicalKey: string;
  /** True if the key's value has been recorded since its last write. Only its disappearance is recorded after that. */
  isRecorded?: boolean;
}

const EVERY_MS = 200;
/** The most keys per poll. The remaining keys are read in later polls. */
const AT_ONCE = 500;

function createPoller({ client, node, isCluster, record }: PollerOptions): Poller {
  /** The keys to poll, by `keyIdOf`, least recently read first. */
  const polled = new Map<string, PolledKey>();
  /** The key polls whose ECHO marker has not appeared in MONITOR yet. */
  const unplaced = new Map<string, (place: PollTime | undefined) => void>();
  const name = `holdfast-poll-${randomBytes(6).toString("hex")}`;
  let readings = 0;
  let ended = false;
  let timer: NodeJS.Timeout | undefined;

  async function poll(): Promise<void> {
    const keys = [...polled.values()].slice(0, AT_ONCE);
    for (const each of keys) {
      polled.delete(keyIdOf(each));
      polled.set(keyIdOf(each), each);
    }
    // In Redis Cluster, poll each key separately, because a transaction cannot span hash slots.
    if (isCluster) return void (await Promise.all(keys.map((key) => pollDatabase(key.db, [key]))));
    for (const db of new Set(keys.map((key) => key.db))) {
      await pollDatabase(
        db,
        keys.filter((key) => key.db === db),
      );
    }
  }

  async function pollDatabase(db: number, keys: readonly PolledKey[]): Promise<void> {
    readings += 1;
    const marker = `${name}-${readings}`;
    const placed = new Promise<PollTime | undefined>((resolve) => unplaced.set(marker, resolve));
    const transaction = client.multi().select(db).echo(marker);
    for (const { physicalKey } of keys) transaction.get(physicalKey).pttl(physicalKey);
    try {
      const [, , ...replies] = (await transaction.exec()) ?? [];
      // Do not make the next poll wait for this poll's ECHO marker, because MONITOR output may lag.
      void placed.then((place) => {
        if (ended || !place) return;
        for (const [position, polledKey] of keys.entries()) {
          note(place, polledKey, replies[2 * position]?.[1], replies[2 * position + 1]?.[1]);
        }
      });
    } catch (error) {
      unplaced.delete(marker);
      throw error;
    }
  }

  function note({ atNs, serverMs }: PollTime, polledKey: PolledKey, value: unknown, pttlMs: unknown): void {
    if (typeof pttlMs !== "number") return;
    const { key, db, physicalKey } = polledKey;
    const gone = pttlMs === -2;
    // Stop polling a deleted key, unless it was rewritten meanwhile.
    if (gone && polled.get(keyIdOf(polledKey)) === polledKey) polled.delete(keyIdOf(polledKey));
    // Only string keys have a value that can be compared with an owner's token.
    if (!gone && (typeof value !== "string" || polledKey.isRecorded)) return;
    polledKey.isRecorded = true;
    const text = typeof value === "string" ? value.slice(0, MAX_ARGUMENT_LENGTH) : null;
    const read = { value: gone ? null : text, pttlMs };
    record(atNs, { key, detail: { kind: "state", node, db, serverMs, physicalKey, ...read } });
  }

  function later(): void {
    if (ended) return;
    // A poll fails while the server is unreachable. The next poll retries.
    const turn = () =>
      void poll()
        .catch(() => {})
        .finally(later);
    timer = setTimeout(turn, EVERY_MS).unref();
  }
  later();

  return {
    saw(command, key) {
      const { db = 0, physicalKey } = command;
      if (keyChangeOf(command).kind === "write")
        polled.set(keyIdOf({ key, db, physicalKey }), { key, db, physicalKey });
    },
    awaits: (marker) => unplaced.has(marker),
    carriedOut(marker, place) {
      unplaced.get(marker)?.(place);
      unplaced.delete(marker);
    },
    dropPendingReadings() {
      for (const settle of unplaced.values()) settle(undefined);
      unplaced.clear();
    },
    stop() {
      ended = true;
      clearTimeout(timer);
    },
  };
}

const keyIdOf = ({ db, physicalKey }: PolledKey) => `${db} ${physicalKey}`;

/** The command trace of one round, from all nodes of the lock. */
export interface TraceRecorder {
  /** Waits until everything is recorded that happened before this call, but at most `limitMs`. Then ends the trace. */
  stop(limitMs: number): Promise<void>;
}

interface TraceOptions {
  /** The lock's nodes, in the order `node:1`, `node:2`, ... */
  nodes: readonly RedisNodeHandle[];
  /** True: the nodes are the primaries of a cluster. Each key is on one of them, so that all are recorded as node 1. */
  isCluster?: boolean;
  /** The key patterns that the lock declares. Commands on other keys are traced too. */
  templates: readonly KeyTemplate[];
  journal: Journal;
  /** CLOCK_MONOTONIC at the start of the run, ns. */
  startNs: bigint;
  /** The workers that have used a client address, as Redis sees it, oldest first. */
  ownersOf(address: string): readonly ClientAddressOwner[];
  /** If set, the trace comes from the proxy, and MONITOR is not used. */
  byProxy?: readonly ProxyTrace[] | undefined;
}

/**
 * Watches every node and writes `trace` events.
 * @throws Error when a node does not allow it
 */
export async function startRedisCommandTrace(options: TraceOptions): Promise<TraceRecorder> {
  const { nodes, isCluster = false, templates, journal, startNs, ownersOf, byProxy } = options;
  let lastNs = 0;
  // Make trace timestamps strictly increasing, so that sorting by time preserves the server's command order.
  const stamp = (atNs: bigint) => {
    lastNs = Math.max(lastNs + 1, Number(atNs - startNs));
    return lastNs;
  };
  const record: TraceEventSink = (atNs, { key, detail }) =>
    journal.record({ op: "trace", phase: "info", atNs, key, detail: { ...detail } });
  if (byProxy) {
    for (const trace of byProxy) trace.start(templates, { record, stamp });
    return {
      async stop() {
        for (const trace of byProxy) trace.stop();
      },
    };
  }
  const started = await Promise.allSettled(
    nodes.map((handle, index) =>
      traceNode({
        handle,
        templates,
        node: isCluster ? 1 : index + 1,
        isCluster,
        stamp,
        record,
        ownersOf,
        startNs,
      }),
    ),
  );
  const traces = started.flatMap((each): NodeTrace[] => (each.status === "fulfilled" ? [each.value] : []));
  const stop = async (limitMs: number) => {
    await Promise.all(traces.map((trace) => trace.stop(limitMs)));
  };
  const refused = started.find((each) => each.status === "rejected");
  if (refused) {
    await stop(0);
    throw refused.reason;
  }
  return { stop };
}
