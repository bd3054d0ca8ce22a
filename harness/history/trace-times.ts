import type { HistoryEvent, TraceDetail } from "../contracts/history.ts";
import { memoizePerObject } from "../core/collections.ts";
import { faultAffectsNode, faultWindows, makesServerUnreachable, totalOverlapNs } from "./fault-windows.ts";
import { type RoundIndex, readLockCapabilities } from "./round-index.ts";

/** The error bound of a traced command's execution time on a real Redis server. */
const COMMAND_TIME_ERROR_NS = 50e6;

/** Whether the trace's timestamps are exact, as they are in virtual time. */
export const hasExactTraceTimes = memoizePerObject(
  (index: RoundIndex): boolean => readLockCapabilities(index).isSimulated,
);

/** The maximum amount by which a traced command's estimated execution time can be late. */
export const traceTimeErrorNs = (index: RoundIndex): number => (hasExactTraceTimes(index) ? 0 : COMMAND_TIME_ERROR_NS);

const originals = new WeakMap<HistoryEvent, HistoryEvent>();

/** Copies a trace event with extra fields. Timing lookups treat the copy as the original. */
export function amendTraceEvent<Event extends HistoryEvent>(event: Event, facts: Partial<Event>): Event {
  const copy = { ...event, ...facts };
  originals.set(copy, originals.get(event) ?? event);
  return copy;
}

/** The longest plausible delay in receiving a traced command. A longer one may be a jump of the server's clock. */
export const MAX_TRACE_DELAY_NS = 5e9;

/**
 * Estimates when Redis executed a traced command: the receive time minus the measured delay. The estimate is late by
 * the smallest delay of any command, and never exceeds the receive time.
 */
export const executedAtNs = memoizePerObject((index: RoundIndex): ((event: HistoryEvent) => number) => {
  const lateness = measureTraceDelays(index);
  if (lateness.size === 0) return ({ atNs }) => atNs;
  return (event) => event.atNs - (lateness.get(originals.get(event) ?? event) ?? 0);
});

/**
 * True if it is known when a command was carried out. The time is unknown while a fault changes the speed of the
 * server's clock, and where the clock may have jumped. An unknown time must not count against a lock.
 */
export const isCommandTimeKnown = memoizePerObject((index: RoundIndex): ((event: HistoryEvent) => boolean) => {
  const lateness = measureTraceDelays(index);
  return (event) =>
    hasExactTraceTimes(index) ||
    (lateness.get(originals.get(event) ?? event) ?? Number.POSITIVE_INFINITY) <= MAX_TRACE_DELAY_NS;
});

/**
 * The delivery delay of each trace event: its receive time minus its server timestamp, relative to the smallest such
 * offset on that server. A clock step changes the offset, so events before and after it are handled separately. No
 * delay is known while the clock drifts.
 */
export const measureTraceDelays = memoizePerObject((index: RoundIndex): ReadonlyMap<HistoryEvent, number> => {
  const lateness = new Map<HistoryEvent, number>();
  if (hasExactTraceTimes(index)) return lateness;
  const commands = index.trace.filter(({ detail }) => typeof detail?.serverMs === "number");
  for (const own of Map.groupBy(commands, ({ detail }) => String(detail?.node)).values()) {
    for (const stretch of splitAtClockSteps(index, own)) {
      const shortestNs = stretch.reduce(
        (least, event) => Math.min(least, receiveOffsetNs(event)),
        Number.POSITIVE_INFINITY,
      );
      // A server timestamp in whole milliseconds is rounded down by up to 1 ms, which must not count as delay.
      const roundedNs = stretch.every(({ detail }) => Number.isInteger(detail?.serverMs)) ? 1e6 : 0;
      for (const event of stretch) {
        lateness.set(event, Math.max(0, receiveOffsetNs(event) - shortestNs - roundedNs));
      }
    }
  }
  return lateness;
});

/**
 * Subtracts injected server pauses from a traced command's delay. A server that is paused right after a command reports
 * it only when it resumes.
 */
export function subtractServerPauses(index: RoundIndex, { atNs, detail }: HistoryEvent, lateNs: number): number {
  if (lateNs <= COMMAND_TIME_ERROR_NS) return lateNs;
  const pauses = faultWindows(index).filter(
    (window) => makesServerUnreachable(window) && faultAffectsNode(window, Number(detail?.node)),
  );
  return lateNs - totalOverlapNs({ startNs: atNs - lateNs, endNs: atNs }, pauses);
}

/**
 * The time at which a traced command was received, minus Redis's timestamp for it, in ns. The two clocks have different
 * origins, so only differences between such offsets are meaningful.
 */
function receiveOffsetNs({ atNs, detail }: HistoryEvent): number {
  return atNs - Number(detail?.serverMs) * 1e6;
}

/**
 * Splits one server's commands at each clock jump, and drops the segments in which the clock ran at the wrong speed.
 */
function splitAtClockSteps(index: RoundIndex, commands: readonly HistoryEvent[]): HistoryEvent[][] {
  const { node } = commands[0]!.detail as unknown as TraceDetail;
  const stretches: HistoryEvent[][] = [];
  let from = 0;
  let isSteady = true;
  const take = (to: number) => {
    const part = commands.slice(from, to);
    if (isSteady) stretches.push(part);
    from = to;
  };
  for (const step of clockSteps(index, node)) {
    take(stepAt(commands, from, step));
    isSteady = step.thenSteady;
  }
  take(commands.length);
  return stretches.filter(({ length }) => length > 0);
}

/** The time range in which a clock jumped. `thenSteady` is true if the clock ran at normal speed afterwards. */
interface ClockStep {
  earliestNs: number;
  latestNs: number;
  thenSteady: boolean;
}

/** The maximum time between a clock fault's timestamp and the clock jump that shows in the command trace. */
const STEP_SEEN_NS = 2e9;

/**
 * Lists a server's injected clock jumps. A fault's start is timestamped before the jump, and its end after the jump
 * back.
 */
function clockSteps(index: RoundIndex, node: number): ClockStep[] {
  return faultWindows(index)
    .filter((window) => window.effects.clock?.of === "server")
    .filter((window) => faultAffectsNode(window, node))
    .flatMap(({ startNs, endNs, healed, effects }): ClockStep[] => [
      {
        earliestNs: startNs,
        latestNs: Math.min(startNs + STEP_SEEN_NS, healed ? endNs : Number.POSITIVE_INFINITY),
        thenSteady: (effects.clock?.speed ?? 1) === 1,
      },
      ...(healed
        ? [{ earliestNs: Math.max(startNs, endNs - STEP_SEEN_NS), latestNs: endNs + STEP_SEEN_NS, thenSteady: true }]
        : []),
    ])
    .sort((a, b) => a.latestNs - b.latestNs);
}

/**
 * The index of the first command after a clock step, found by the jump in the offset between receive time and server
 * time.
 */
function stepAt(commands: readonly HistoryEvent[], from: number, { earliestNs, latestNs }: ClockStep): number {
  const changes: { position: number; changeNs: number }[] = [];
  for (let position = from; position < commands.length; position += 1) {
    const event = commands[position]!;
    if (event.atNs < earliestNs) continue;
    if (event.atNs > latestNs && changes.length > 0) break;
    const before = position > from ? commands[position - 1]! : event;
    changes.push({ position, changeNs: Math.abs(receiveOffsetNs(event) - receiveOffsetNs(before)) });
  }
  const most = changes.reduce((greatest, { changeNs }) => Math.max(greatest, changeNs), 0);
  return changes.find(({ changeNs }) => changeNs >= most / 2)?.position ?? commands.length;
}
