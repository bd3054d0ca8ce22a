import type { HistoryEvent, TraceDetail } from "../contracts/history.ts";
import { groupBy, oncePerObject } from "../core/collections.ts";
import { coveredNs, faultWindows, makesServerUnreachable, reachesNode } from "./fault-windows.ts";
import { capabilitiesOf, type RoundIndex } from "./round-index.ts";

/** How exactly the time of a command at a real server is known, ns. */
const COMMAND_TIME_ERROR_NS = 50e6;

/** True: each command has its true time, as in virtual time. */
export const isExact = oncePerObject((index: RoundIndex): boolean => capabilitiesOf(index).isSimulated);

/** How far the time that `carriedOutNs` gives may be after the truth, ns. */
export const timeErrorNs = (index: RoundIndex): number => (isExact(index) ? 0 : COMMAND_TIME_ERROR_NS);

const originals = new WeakMap<HistoryEvent, HistoryEvent>();

/** A copy of an event of the trace with more facts. It has the same times. */
export function amended<Event extends HistoryEvent>(event: Event, facts: Partial<Event>): Event {
  const copy = { ...event, ...facts };
  originals.set(copy, originals.get(event) ?? event);
  return copy;
}

/** If a command seems to be received later than this, ns, the server's clock may have jumped instead. */
export const MAX_LATE_NS = 5e9;

/**
 * When Redis carried out a command of the trace, ns. This is the time at which the harness received it, minus its delay. It is
 * later than the truth by the shortest delay of all commands, and never later than the receipt.
 */
export const carriedOutNs = oncePerObject((index: RoundIndex): ((event: HistoryEvent) => number) => {
  const lateness = traceLateness(index);
  if (lateness.size === 0) return ({ atNs }) => atNs;
  return (event) => event.atNs - (lateness.get(originals.get(event) ?? event) ?? 0);
});

/**
 * True if it is known when a command was carried out. The time is unknown while a fault changes the speed of the
 * server's clock, and where the clock may have jumped. An unknown time must not count against a lock.
 */
export const isTimeKnown = oncePerObject((index: RoundIndex): ((event: HistoryEvent) => boolean) => {
  const lateness = traceLateness(index);
  return (event) =>
    isExact(index) || (lateness.get(originals.get(event) ?? event) ?? Number.POSITIVE_INFINITY) <= MAX_LATE_NS;
});

/**
 * How late each command, poll and clock reading of the trace was received, ns. Each one carries the server's own time. The distance between
 * this time and the receipt is compared with the shortest distance on the same server. A fault that moves the server's clock
 * changes the distance, so the commands before and after it are compared separately. While a clock runs too fast or too slow,
 * no delay is known.
 */
export const traceLateness = oncePerObject((index: RoundIndex): ReadonlyMap<HistoryEvent, number> => {
  const lateness = new Map<HistoryEvent, number>();
  if (isExact(index)) return lateness;
  const commands = index.trace.filter(({ detail }) => typeof detail?.serverMs === "number");
  for (const own of groupBy(commands, ({ detail }) => String(detail?.node)).values()) {
    for (const stretch of splitAtClockSteps(index, own)) {
      const shortestNs = stretch.reduce((least, event) => Math.min(least, distanceOf(event)), Number.POSITIVE_INFINITY);
      // A time in whole ms may be up to 1 ms before the truth. This is no delay.
      const roundedNs = stretch.every(({ detail }) => Number.isInteger(detail?.serverMs)) ? 1e6 : 0;
      for (const event of stretch) {
        lateness.set(event, Math.max(0, distanceOf(event) - shortestNs - roundedNs));
      }
    }
  }
  return lateness;
});

/** The part of a command's lateness that the machine caused. A server that is stopped just after a command reports it only when it goes on. */
export function subtractPauses(index: RoundIndex, { atNs, detail }: HistoryEvent, lateNs: number): number {
  if (lateNs <= COMMAND_TIME_ERROR_NS) return lateNs;
  const pauses = faultWindows(index).filter(
    (window) => makesServerUnreachable(window) && reachesNode(window, Number(detail?.node)),
  );
  return lateNs - coveredNs({ startNs: atNs - lateNs, endNs: atNs }, pauses);
}

/** The time of receipt minus the server's time, ns. The two clocks have no common zero, so only differences of this mean something. */
function distanceOf({ atNs, detail }: HistoryEvent): number {
  return atNs - Number(detail?.serverMs) * 1e6;
}

/** The commands of a server in their order, cut where its clock jumped. */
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

/** A clock jumped at some time between two moments, ns. `thenSteady`: afterwards it ran at the right speed. */
interface ClockStep {
  earliestNs: number;
  latestNs: number;
  thenSteady: boolean;
}

/** For how long around the fault a jump of the clock may show in the trace, ns. */
const STEP_SEEN_NS = 2e9;

/**
 * The jumps that faults made with the clock of a server. A fault is stamped before the jump, its healing after the jump back.
 */
function clockSteps(index: RoundIndex, node: number): ClockStep[] {
  return faultWindows(index)
    .filter((window) => window.effects.clock?.of === "server")
    .filter((window) => reachesNode(window, node))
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

/** The position of the first command after the jump: the one at which the distance changed most. */
function stepAt(commands: readonly HistoryEvent[], from: number, { earliestNs, latestNs }: ClockStep): number {
  const changes: { position: number; changeNs: number }[] = [];
  for (let position = from; position < commands.length; position += 1) {
    const event = commands[position]!;
    if (event.atNs < earliestNs) continue;
    if (event.atNs > latestNs && changes.length > 0) break;
    const before = position > from ? commands[position - 1]! : event;
    changes.push({ position, changeNs: Math.abs(distanceOf(event) - distanceOf(before)) });
  }
  const most = changes.reduce((greatest, { changeNs }) => Math.max(greatest, changeNs), 0);
  return changes.find(({ changeNs }) => changeNs >= most / 2)?.position ?? commands.length;
}
