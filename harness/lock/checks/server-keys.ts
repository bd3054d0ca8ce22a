import type { HistoryEvent, TraceDetail } from "../../contracts/history.ts";
import { oncePerObject } from "../../core/collections.ts";
import { faultWindows, reachesNode } from "../../history/fault-windows.ts";
import type { RoundIndex } from "../../history/round-index.ts";
import { CommandReplay, type Interference } from "./key-replay/commands.ts";
import { KnownKeys, type StoredKey } from "./key-replay/known-keys.ts";
import { traceLateness } from "./trace-times.ts";
import { valueOwners } from "./value-owners.ts";

// The trace shows the commands that a server carried out, but not whether they succeeded. So the commands are replayed:
//
//     0 ms  SET k a NX PX 100   the key is absent: a stored key with the token a begins
//    50 ms  SET k b NX PX 100   the key is present: nothing happens
//   120 ms  SET k b NX PX 100   the key of a has expired: a stored key with the token b begins
//   130 ms  DEL k               the key of b ends. The command does not have the token b, so it is an interference
//
// Three other kinds of events correct the replay:
// - A notice: the server reports that a key expired or was evicted.
// - A poll: the run reads the value and the TTL of a key.
// - A gap: a server was not traced for some time.

interface ServerKeys {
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

interface Gap {
  node: number;
  startNs: number;
  endNs: number;
}

/** Finds out which key was on which server, for whom, and until when. */
export const serverKeys = oncePerObject((index: RoundIndex): ServerKeys => {
  const nodes = new Set<number>();
  const gaps: Gap[] = [];
  const keys = new KnownKeys();
  const commands = new CommandReplay(keys, valueOwners(index), nodes);
  const lateness = traceLateness(index);
  const lastDelayNs = new Map<number, number>();

  for (const event of index.trace) {
    const detail = event.detail as TraceDetail | undefined;
    if (!detail || detail.kind === "reply") continue;
    const { node } = detail;
    const delayNs = lastDelayNs.get(node) ?? 0;
    if (detail.kind === "gap") {
      // The keys of a server that died end only here, because commands from before its death may be received after it.
      const sinceNs = gaps.findLast((gap) => gap.node === node)?.endNs ?? 0;
      keys.applyGap(node, deathBetween(index, node, sinceNs, event.atNs));
      // What was on its way when the trace broke off is lost. So the gap begins earlier, by the delay of the last command.
      gaps.push({ node, startNs: event.atNs - detail.forNs - delayNs, endNs: event.atNs });
      continue;
    }
    nodes.add(node);
    lastDelayNs.set(node, lateness.get(event) ?? delayNs);
    if (detail.kind === "command") commands.apply(event, detail);
    if (detail.kind === "expired" || detail.kind === "evicted") keys.applyNotice(event, detail);
    if (detail.kind === "state") keys.applyPoll(event, detail);
  }
  const { interferences, doubts, takenKeyIds } = commands;
  return { storedKeys: keys.all, interferences, doubts, nodes, gaps, takenKeyIds };
});

/** The last fault that restarted the server without its keys. After other restarts, commands and polls show which keys are left. */
function deathBetween(index: RoundIndex, node: number, fromNs: number, toNs: number): HistoryEvent | undefined {
  return faultWindows(index).findLast(
    (fault) =>
      fault.effects.takesKeys === "amnesia" &&
      fault.startNs > fromNs &&
      fault.startNs <= toNs &&
      reachesNode(fault, node),
  )?.injected;
}
