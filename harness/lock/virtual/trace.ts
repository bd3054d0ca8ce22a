import type { TraceDetail } from "../../contracts/history.ts";
import type { Journal } from "../../history/journal.ts";
import type { SimulatedServer } from "../../simulation/servers.ts";
import type { VirtualProcess } from "../../simulation/virtual-time.ts";
import type { ArmRoundTrace } from "../run/arm-round.ts";
import { ARGUMENT_LENGTH, createInterpreter } from "../trace/interpreter.ts";
import { type KeyTemplate, keyReader } from "../trace/key-templates.ts";

/** The command trace of a round. It has no gaps. The value of a key is read after each command, and when the key expires. */
export function traceServers(servers: readonly SimulatedServer[], harness: VirtualProcess): ArmRoundTrace {
  return {
    async start(templates, journal) {
      const record = recorder(journal);
      for (const [index, server] of servers.entries()) traceServer(server, index + 1, { templates, record, harness });
    },
    async stop() {
      for (const server of servers) server.onCommand = () => {};
    },
  };
}

type RecordTrace = (detail: TraceDetail, key?: string) => void;

/** No two events have the same time, so that their order is kept. */
function recorder(journal: Journal): RecordTrace {
  let lastNs = 0;
  return (detail, key) => {
    lastNs = Math.max(lastNs + 1, journal.now());
    journal.record({ op: "trace", phase: "info", atNs: lastNs, key, detail });
  };
}

function traceServer(
  server: SimulatedServer,
  node: number,
  { templates, record, harness }: { templates: readonly KeyTemplate[]; record: RecordTrace; harness: VirtualProcess },
): void {
  const { time } = harness;
  const readKey = keyReader(templates, node);
  const whose = (client: string) => (client === harness.name ? "fault" : "client");
  const interpret = createInterpreter({ node, readKey, whose });
  const toRead = new Set<string>();
  /** The keys that must be read again after the server has lost keys. */
  const seen = new Map<string, () => void>();
  /** The expiry of each key at its last reading. */
  const lastExpiry = new Map<string, number>();

  function readState(db: number, physicalKey: string, key: string): void {
    toRead.delete(`${db} ${physicalKey}`);
    const entry = server.model.read(db, physicalKey);
    const serverMs = server.process.wallMs();
    if (!entry) {
      lastExpiry.delete(physicalKey);
      record({ kind: "state", node, db, physicalKey, serverMs, value: null, pttlMs: -2 }, key);
      return;
    }
    if (typeof entry.value !== "string") return;
    const expires = entry.expiresAtMs !== Number.POSITIVE_INFINITY;
    const pttlMs = expires ? entry.expiresAtMs - serverMs : -1;
    const value = entry.value.slice(0, ARGUMENT_LENGTH);
    record({ kind: "state", node, db, physicalKey, serverMs, value, pttlMs }, key);
    lastExpiry.set(physicalKey, entry.expiresAtMs);
    if (!expires) return;
    const noteExpiry = () => {
      if (lastExpiry.get(physicalKey) !== entry.expiresAtMs || server.model.read(db, physicalKey)) return;
      lastExpiry.delete(physicalKey);
      record({ kind: "expired", node, db, physicalKey }, key);
    };
    time.at(time.nowNs + (pttlMs + 1) * 1e6, noteExpiry, server.process);
  }

  server.onKeysLost = () => {
    for (const read of seen.values()) read();
  };
  server.onCommand = ({ atMs, db, client, words }) => {
    for (const { key, detail } of interpret({ serverMs: atMs, db, client, words: [...words] })) {
      record(detail, key);
      const { physicalKey } = detail;
      const name = `${db} ${physicalKey}`;
      if (key === undefined || toRead.has(name)) continue;
      toRead.add(name);
      if (!seen.has(name)) seen.set(name, () => readState(db, physicalKey, key));
      // The key is read in a later event, because the command has not been carried out yet.
      time.at(time.nowNs, () => readState(db, physicalKey, key), server.process);
    }
  };
  for (const { role, db, before, after, ...on } of templates) {
    if (on.node === node && role === "lock") record({ kind: "watching", node, db, before, after });
  }
}
