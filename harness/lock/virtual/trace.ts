import type { TraceDetail } from "../../contracts/history.ts";
import { sourceAt } from "../../faults/proxy/sources.ts";
import type { Journal } from "../../history/journal.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import type { SimulatedProxy } from "../../simulation/servers/proxy.ts";
import type { SimulatedServer } from "../../simulation/servers/servers.ts";
import type { VirtualProcess } from "../../simulation/time/virtual-time.ts";
import type { RoundCommandTrace } from "../run/arm-round.ts";
import { createMonitorInterpreter, MAX_ARGUMENT_LENGTH, parseWorkerNumber } from "../trace/interpreter.ts";
import { createLockNameReader, type KeyTemplate } from "../trace/key-templates.ts";

/**
 * Records the commands of simulated Redis servers. Unlike a real trace, it has no gaps, and knows each command's sender
 * and exact time.
 */
export function traceSimulatedRedisServers(
  servers: readonly SimulatedServer[],
  { harness, proxy }: { harness: VirtualProcess; proxy: SimulatedProxy | undefined },
): RoundCommandTrace {
  const senderOf = (client: string) =>
    client === harness.name ? "fault" : parseWorkerNumber(proxy?.sources.get(client) ?? sourceAt(client.split(":")[0]));
  return {
    async start(templates, journal) {
      const record = recorder(journal);
      for (const [index, server] of servers.entries())
        traceServer(server, index + 1, { templates, record, harness, senderOf });
    },
    async stop() {
      for (const server of servers) server.onCommand = () => {};
    },
  };
}

type RecordTrace = (detail: TraceDetail, key?: string) => void;

/** Records trace events with strictly increasing timestamps, so that sorting by time preserves their order. */
function recorder(journal: Journal): RecordTrace {
  let lastNs = 0;
  return (detail, key) => {
    lastNs = Math.max(lastNs + 1, journal.now());
    journal.record({ op: "trace", phase: "info", atNs: lastNs, key, detail });
  };
}

interface TraceOptions {
  templates: readonly KeyTemplate[];
  record: RecordTrace;
  harness: VirtualProcess;
  senderOf(client: string): number | "fault" | undefined;
}

/** Traces a simulated server's commands, its key expirations, and the keys that remain after a data loss. */
function traceServer(
  server: SimulatedServer,
  node: number,
  { templates, record, harness, senderOf }: TraceOptions,
): void {
  const { time } = harness;
  const interpret = createMonitorInterpreter({
    node,
    readKey: createLockNameReader(templates, node),
    senderOf,
    connectedNsOf: (client) => server.connectedNs.get(client),
    timeErrorNs: 0,
  });
  /** The keys that a command has changed, and when each expires. */
  const changed = new Map<string, { db: number; physicalKey: string; key: string | undefined; expiresAtMs: number }>();

  function watchExpiry(name: string): void {
    const known = changed.get(name)!;
    const { db, physicalKey, key } = known;
    const expiresAtMs = server.model.read(db, physicalKey)?.expiresAtMs ?? Number.POSITIVE_INFINITY;
    if (expiresAtMs === known.expiresAtMs) return;
    known.expiresAtMs = expiresAtMs;
    if (expiresAtMs === Number.POSITIVE_INFINITY) return;
    const noteExpiry = () => {
      if (known.expiresAtMs === expiresAtMs && !server.model.read(db, physicalKey))
        record({ kind: "expired", node, db, physicalKey }, key);
    };
    time.at(time.nowNs + (expiresAtMs - server.process.wallMs() + 1) * 1e6, noteExpiry, server.process);
  }

  server.onKeysLost = () => {
    const serverMs = server.process.wallMs();
    for (const [name, { db, physicalKey, key }] of changed) {
      const entry = server.model.read(db, physicalKey);
      const at = { node, db, physicalKey };
      if (!entry) record({ kind: "state", ...at, serverMs, value: null, pttlMs: -2 }, key);
      else if (typeof entry.value !== "string") record({ kind: "unknown", ...at }, key);
      else {
        const pttlMs = entry.expiresAtMs === Number.POSITIVE_INFINITY ? -1 : entry.expiresAtMs - serverMs;
        record({ kind: "state", ...at, serverMs, value: entry.value.slice(0, MAX_ARGUMENT_LENGTH), pttlMs }, key);
      }
      watchExpiry(name);
    }
  };
  server.onCommand = ({ atMs, db, client, words }) => {
    for (const { key, detail } of interpret({ serverMs: atMs, db, client, words: words as string[] })) {
      record(detail, key);
      const { kind } = keyChangeOf(detail);
      if (kind === "read" || kind === "none" || kind === "flush") continue;
      const { physicalKey } = detail;
      const name = `${db} ${physicalKey}`;
      if (!changed.has(name)) changed.set(name, { db, physicalKey, key, expiresAtMs: Number.POSITIVE_INFINITY });
      // The key is read in a later event, because the command has not run yet.
      time.at(time.nowNs, () => watchExpiry(name), server.process);
    }
  };
  for (const { role, db, before, after, ...on } of templates) {
    if (on.node === node && role === "lock") record({ kind: "watching", node, db, before, after });
  }
}
