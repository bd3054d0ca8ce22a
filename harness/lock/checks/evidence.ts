import type { Evidence, Finding } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import type { TimeSpan } from "../../history/fault-windows.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import { type CommandEvent, isCommandEvent } from "../../history/trace-events.ts";
import { isScript } from "../../redis/commands.ts";
import type { Anomaly } from "./checker.ts";
import { listCommandsHitByFault } from "./fault-hits.ts";
import type { LockRound } from "./round.ts";

/**
 * The most Redis commands that a timeline shows besides its annotated events. A violation gets more, to show every
 * write.
 */
const MAX_COMMANDS = { violation: 48, other: 8 };
const MAX_FAULT_EVENTS = 4;
const MAX_EXPIRIES = 3;
/** A fault hits a command on its way, up to this long before Redis runs it. */
const TRANSIT_NS = 2e6;

/**
 * Builds a finding's timeline: its annotated events, plus the involved workers' commands and faults and the keys'
 * expiries, in time order.
 */
export function buildFindingTimeline(
  round: LockRound,
  { tag, atNs, notes, executions, kind }: Anomaly & { kind?: string },
): Evidence[] {
  const noted = new Map<HistoryEvent, Evidence>();
  for (const [event, note, ends] of notes()) {
    if (!event) continue;
    const before = noted.get(event);
    noted.set(event, { ...(before ?? event), note: before ? `${before.note}; ${note}` : note, ...ends });
  }
  const times = [...noted.keys()].filter(({ op }) => op !== "witness" && op !== "round").map(({ atNs }) => atNs);
  // A call that never returns has no last event, but its commands show what it waits for.
  const span = { startNs: Math.min(...times), endNs: Math.max(...times, tag.startsWith("hang:") ? atNs : 0) };
  const workers = executions.map(({ worker }) => worker);
  const sent = round
    .commandsOn(executions[0]?.key ?? "\n", span)
    .filter((event) => noted.has(event) || workers.includes(event.detail.worker ?? 0))
    // For a Lua script, show the call and its writes, but not its reads.
    .filter(({ detail }) => detail.client !== "lua" || keyChangeOf(detail).kind !== "read");
  const unnoted = (kind === "violation" ? withoutRepeats(round, sent) : sent).filter((event) => !noted.has(event));
  const half = MAX_COMMANDS.violation / 2;
  const commands =
    kind === "violation" ? [...unnoted.slice(0, half), ...unnoted.slice(-half)] : unnoted.slice(-MAX_COMMANDS.other);
  const expiries = round
    .entriesNamed(executions[0]?.key ?? "\n")
    .flatMap(
      ({ end, endNs }) => (end?.how === "expired" && endNs >= span.startNs && endNs <= span.endNs && end.event) || [],
    )
    .slice(0, kind === "violation" ? MAX_EXPIRIES : 0);
  const sentSpan = { ...span, startNs: span.startNs - TRANSIT_NS };
  const faults = kind === "violation" ? faultEventsIn(round, sentSpan, workers).slice(-MAX_FAULT_EVENTS) : [];
  // Order Redis commands by when the server ran them. Their recorded time is when the trace was read, which may be
  // after the reply.
  const timeOf = (event: HistoryEvent) => (event.op === "trace" ? round.timeOf(event as CommandEvent) : event.atNs);
  return [...new Set([...commands, ...noted.keys(), ...expiries, ...faults])]
    .map((event) => {
      const reply =
        kind === "violation" && event.op === "trace" ? replayedReply(round, event as CommandEvent) : undefined;
      return {
        ...(noted.get(event) ?? event),
        atNs: Math.round(timeOf(event)),
        ...(reply && { detail: { reply, ...event.detail } }),
      };
    })
    .sort((a, b) => a.atNs - b.atNs);
}

/** Enough stderr lines for a traceback through a client library. */
const MAX_STDERR_LINES = 40;

/** The stderr tail of the first involved worker process that wrote any, up to the end of its job. */
export function stderrOf({ index, capabilities }: LockRound, { executions, atNs }: Anomaly): Pick<Finding, "stderr"> {
  const all = capabilities.isSimulated ? [] : index.armRound.events.filter(({ outcome }) => outcome === "stderr");
  for (const { worker, incarnation, last } of executions) {
    const own = all.filter(
      (event) =>
        event.worker === worker && (event.incarnation ?? 1) === incarnation && event.atNs <= Math.max(atNs, last.atNs),
    );
    if (own.length > 0)
      return {
        stderr: own
          .slice(-MAX_STDERR_LINES)
          .map(({ detail }) => detail?.line)
          .join("\n"),
      };
  }
  return {};
}

/**
 * Keeps only the first of the commands that a polling worker repeats with the same result. Every write stays, and the
 * read before it.
 */
function withoutRepeats(round: LockRound, commands: readonly CommandEvent[]): CommandEvent[] {
  const replies = commands.map((event) => (event as HistoryEvent).detail?.reply ?? replayedReply(round, event));
  const isRefused = (at: number): boolean => replies[at] === "nil" || replies[at] === "0";
  const kinds = commands.map(({ detail }) => keyChangeOf(detail).kind);
  const isWrite = (at: number): boolean =>
    at < commands.length &&
    !isRefused(at) &&
    !isScript(commands[at]!.detail.command) &&
    !["read", "none"].includes(kinds[at]!);
  const seen = new Set<string>();
  return commands.filter(({ detail: { worker, node, command, args, physicalKey } }, at) => {
    const next = commands[at + 1]?.detail;
    const leadsToWrite = isWrite(at + 1) && next?.worker === worker && (next?.client === "lua" || kinds[at] === "read");
    // Ignore the token when comparing refused commands, because each retry of an acquire may use a new one.
    const id = `${worker} ${node} ${command} ${isRefused(at) ? [physicalKey, args[0]] : args} ${replies[at]}`;
    return isWrite(at) || leadsToWrite || (!seen.has(id) && seen.add(id));
  });
}

/**
 * Lists the fault events for a finding's timeline: each of these workers' commands that a fault hit, and the start and
 * end of other faults that affected them.
 */
export function faultEventsIn(round: LockRound, span: TimeSpan, workers: readonly number[]): HistoryEvent[] {
  return [...new Set([...new Set(workers)].flatMap((worker) => round.faultsDuring(span, worker)))]
    .flatMap((fault) =>
      fault.healed?.detail?.hits
        ? listCommandsHitByFault(fault).filter(({ detail }) => workers.includes(Number(detail?.worker)))
        : [fault.injected ?? [], fault.healed ?? []].flat(),
    )
    .filter(({ atNs }) => atNs >= span.startNs && atNs <= span.endNs)
    .sort((a, b) => a.atNs - b.atNs);
}

/** Infers the reply to SET, DEL or EXPIRE from the replayed key state, because a server's trace has no replies. */
function replayedReply(round: LockRound, event: CommandEvent): string | undefined {
  if (!isCommandEvent(event) || event.key === undefined) return undefined;
  const { command, args, node, physicalKey } = event.detail;
  const atNs = round.timeOf(event);
  if (round.isUnknown(event.key, { startNs: atNs, endNs: atNs }, node)) return undefined;
  const entries = round.entriesNamed(event.key).filter((one) => one.node === node && one.physicalKey === physicalKey);
  const hasEffect = entries.some(({ written, changes, end }) =>
    [written, end?.by, ...changes].some((by) => by?.event === event),
  );
  const { kind } = keyChangeOf(event.detail);
  if (command === "SET" && kind === "write" && !args.some((word) => /^get$/i.test(word)))
    return hasEffect ? "OK" : "nil";
  const isCounted = kind === "delete" ? args.length === 1 : kind !== "none";
  return /^(SETNX|DEL|UNLINK|P?EXPIRE)$/.test(command) && isCounted ? String(Number(hasEffect)) : undefined;
}
