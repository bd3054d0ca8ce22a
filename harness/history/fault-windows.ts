import { type FaultEffects, parseTargets } from "../contracts/fault.ts";
import type { FaultDetail, HistoryEvent } from "../contracts/history.ts";
import { memoizePerObject } from "../core/collections.ts";
import { eventLoopDelayMs, type RoundIndex, readLockCapabilities, WORKER_SAMPLE_INTERVAL_NS } from "./round-index.ts";

/** One fault as it really happened: from its injection to its healing, on the monotonic clock. */
export interface FaultWindow extends Pick<FaultDetail, "id" | "name" | "target" | "params" | "plannedAtMs"> {
  /** The numbers of the workers that the fault targets. Empty if the fault names no worker. */
  workers: readonly number[];
  /** The numbers of the servers that the fault targets. If empty, the fault may affect every server. */
  nodes: readonly number[];
  /** True if the fault targets a server itself, as `node:1` does, rather than one client's link to it. */
  isAimedAtNode: boolean;
  /**
   * What the fault does to workers, servers, keys and clocks. The checks judge by this, and never by the fault's name.
   */
  effects: FaultEffects;
  injected?: HistoryEvent;
  healed?: HistoryEvent;
  startNs: number;
  /**
   * When the fault was healed. An instantaneous fault ends at its start, and an unhealed one at the end of the round.
   */
  endNs: number;
  /** Why the fault could not be injected or healed. */
  error?: string;
}

/** The faults of a round that were really injected, in the order of their injection. */
export const faultWindows = memoizePerObject((index: RoundIndex): readonly FaultWindow[] => readWindows(index));

/** The events of faults that could not be injected. */
export function failedInjections(index: RoundIndex): HistoryEvent[] {
  return index.faults.filter((event) => detailOf(event).action === "inject" && event.error !== undefined);
}

/** True if two time intervals overlap. A shared endpoint counts only if one interval has zero length. */
export function overlapsInterval(window: { startNs: number; endNs: number }, startNs: number, endNs: number): boolean {
  if (window.startNs === window.endNs || startNs === endNs) return window.startNs <= endNs && window.endNs >= startNs;
  return window.startNs < endNs && window.endNs > startNs;
}

/**
 * Did the fault interrupt the work of a worker, a server or a connection? Other faults only make something slow or
 * wrong.
 */
export function isInterruptingFault({ effects: { worker, server, link } }: Pick<FaultWindow, "effects">): boolean {
  return worker !== undefined || server !== undefined || link !== undefined;
}

/** Does the fault concern this worker? Faults of servers and of the whole network concern every worker. */
export function faultAffectsWorker({ workers }: FaultWindow, worker: number): boolean {
  return workers.length === 0 || workers.includes(worker);
}

/** Indexes time spans for overlap queries. A long run has thousands of spans, and queries them for every job. */
export function createOverlapLookup<Some extends TimeSpan>(spans: readonly Some[]): (span: TimeSpan) => Some[] {
  const sorted = spans.toSorted((a, b) => a.startNs - b.startNs);
  const longestNs = sorted.reduce((longest, { startNs, endNs }) => Math.max(longest, endNs - startNs), 0);
  return ({ startNs, endNs }) => {
    // Binary search for the first span that could still be active at `startNs`.
    let [from, to] = [0, sorted.length];
    while (from < to) {
      const middle = (from + to) >> 1;
      if (sorted[middle]!.startNs < startNs - longestNs) from = middle + 1;
      else to = middle;
    }
    const touching: Some[] = [];
    for (let at = from; at < sorted.length && sorted[at]!.startNs <= endNs; at += 1) {
      if (sorted[at]!.endNs >= startNs) touching.push(sorted[at]!);
    }
    return touching;
  };
}

/** Returns a lookup of the faults that interrupted a worker, server or connection during a time span. */
export const interruptionsDuring = memoizePerObject((index: RoundIndex) =>
  createOverlapLookup(faultWindows(index).filter(isInterruptingFault)),
);

/** Did the fault stop a server, or cut it off from everybody? Then no client can reach it. */
export function makesServerUnreachable({ effects: { server, link }, isAimedAtNode }: FaultWindow): boolean {
  return server !== undefined || (link !== undefined && isAimedAtNode);
}

/** True if the fault affects this Redis server. A fault that names no server may affect all of them. */
export function faultAffectsNode({ nodes }: Pick<FaultWindow, "nodes">, node: number): boolean {
  return nodes.length === 0 || nodes.includes(node);
}

/** The time of the last event of the round, ns. */
export function endOfRoundNs(index: RoundIndex): number {
  return index.armRound.events.at(-1)?.atNs ?? 0;
}

/** When the load started, ns. The planned times of faults and jobs count from here. */
export function loadStartNs(index: RoundIndex): number {
  return index.milestones.get("load-start")?.atNs ?? index.armRound.events[0]?.atNs ?? 0;
}

function readWindows(index: RoundIndex): FaultWindow[] {
  const windows = new Map<string, FaultWindow>();
  // A fault with no recorded end was instantaneous if the round recorded that all faults were over. Otherwise the round
  // was cut short, and the fault lasts until its last event.
  const unhealedEndNs = index.milestones.has("healed") ? undefined : endOfRoundNs(index);
  for (const event of index.faults) {
    const { id, target, action } = detailOf(event);
    const windowId = `${id} ${target}`;
    const { error } = event;
    if (action === "heal") {
      const window = windows.get(windowId);
      if (!window) continue;
      window.healed = event;
      window.endNs = event.atNs;
      if (error !== undefined) window.error = `could not be healed: ${error}`;
    } else if (error === undefined) {
      windows.set(windowId, openWindow(event, unhealedEndNs));
    }
  }
  return [...windows.values()].sort((a, b) => a.startNs - b.startNs);
}

function openWindow(event: HistoryEvent, unhealedEndNs: number | undefined): FaultWindow {
  const { id = "?", name = "?", target = "", params = {}, effects = {}, plannedAtMs = null, lasts } = detailOf(event);
  const { targets, workers, nodes } = parseTargets(target);
  // A server restart lasts until the server accepts commands again, which takes two seconds for a cluster node.
  const instantEndNs = effects.server ? faultCompletedAtNs(event) : event.atNs;
  return {
    id,
    name,
    target,
    workers,
    // In a cluster, treat the fault as affecting all nodes, because the history does not record which node stores which
    // key.
    nodes: event.detail?.inCluster ? [] : nodes,
    isAimedAtNode: targets.some(([{ kind }]) => kind === "node"),
    params,
    effects,
    plannedAtMs,
    injected: event,
    startNs: event.atNs,
    endNs: lasts === false ? instantEndNs : (unhealedEndNs ?? instantEndNs),
  };
}

const detailOf = ({ detail = {} }: HistoryEvent): Partial<FaultDetail> => detail;

/** A stretch of time, ns. */
export interface TimeSpan {
  startNs: number;
  endNs: number;
}

/** For how long the span is covered by at least one of the other spans, ns. Overlaps count once. */
export function totalOverlapNs({ startNs, endNs }: TimeSpan, others: readonly TimeSpan[]): number {
  const within = others
    .map((span) => ({ startNs: Math.max(span.startNs, startNs), endNs: Math.min(span.endNs, endNs) }))
    .filter((span) => span.endNs > span.startNs)
    .sort((a, b) => a.startNs - b.startNs);
  let covered = 0;
  let reached = startNs;
  for (const span of within) {
    covered += Math.max(0, span.endNs - Math.max(reached, span.startNs));
    reached = Math.max(reached, span.endNs);
  }
  return covered;
}

/**
 * The pauses of this worker: faults that stopped its process or blocked its event loop. It can do nothing meanwhile,
 * not even renew.
 */
export function workerPauses(index: RoundIndex, workerNumber: number): FaultWindow[] {
  return faultWindows(index).filter((window) => pausesWorker(window) && window.workers.includes(workerNumber));
}

/** Whether a fault freezes the whole worker process, including the lock's renewal timers. */
export function pausesWorker({ effects: { worker } }: Pick<FaultWindow, "effects">): boolean {
  return worker === "stopped" || worker === "blocked";
}

/**
 * How long the machine let a process wait for a processor, ms. The time for which a fault stopped or blocked the
 * process does not count.
 */
export function sampledCpuWaitMs(index: RoundIndex, sample: HistoryEvent): number {
  const delayMs = eventLoopDelayMs(sample) ?? 0;
  const sampled: TimeSpan = { startNs: sample.atNs - WORKER_SAMPLE_INTERVAL_NS - delayMs * 1e6, endNs: sample.atNs };
  const pausedNs = workerPauses(index, sample.worker).map((window) => totalOverlapNs(sampled, [window]));
  return Math.max(0, delayMs - Math.max(0, ...pausedNs) / 1e6);
}

/**
 * Estimates the CPU scheduling delay in a time span: the smallest of the workers' maximum event loop delays. If only
 * one worker is delayed, its lock may be the cause rather than machine load.
 */
export function estimateCpuWaitNs(index: RoundIndex, { startNs, endNs }: TimeSpan): number {
  const delays = new Map<number, number>();
  for (const sample of index.samples) {
    const { worker, atNs } = sample;
    const delayMs = eventLoopDelayMs(sample);
    if (delayMs === undefined || atNs < startNs || atNs > endNs + WORKER_SAMPLE_INTERVAL_NS) continue;
    // Skip paused workers, whose event loop delay comes from the injected pause rather than machine load.
    if (workerPauses(index, worker).some((pause) => overlapsInterval(pause, atNs - WORKER_SAMPLE_INTERVAL_NS, atNs)))
      continue;
    delays.set(worker, Math.max(delayMs, delays.get(worker) ?? 0));
  }
  return delays.size === 0 ? 0 : Math.min(...delays.values()) * 1e6;
}

/** How long a process may take to resume work after a pause. */
const AWAKE_NS = 100e6;
/**
 * How often a process must be scheduled to detect a lost lock: to query Redis, often to resend the full script, to read
 * the replies, and to notify the job.
 */
const STEPS_TO_LEARN = 4;

/** Finds the latest injected pause that the worker is in at `atNs`, or has not yet had time to recover from. */
export function workerPauseAt(index: RoundIndex, workerNumber: number, atNs: number): FaultWindow | undefined {
  return workerPauses(index, workerNumber).findLast(
    ({ startNs, endNs }) =>
      startNs <= atNs &&
      atNs <= endNs + AWAKE_NS + STEPS_TO_LEARN * estimateCpuWaitNs(index, { startNs: endNs, endNs }),
  );
}

/**
 * Every lock in Redis assumes that servers keep their keys and measure time correctly. This is a fault that broke one
 * of these assumptions. A finding names the broken assumption that caused it.
 */
export interface DataLossOrClockFault extends Pick<FaultWindow, "nodes"> {
  name: Exclude<FaultEffects["takesKeys"], "amnesia" | undefined> | "restart without data" | "server clock step";
  startNs: number;
  endNs: number;
  event: HistoryEvent;
}

/**
 * Lists, in time order, the faults that made Redis lose keys or changed its clock. Every Redis lock assumes that
 * neither happens.
 */
const brokenAssumptions = memoizePerObject((index: RoundIndex): readonly DataLossOrClockFault[] =>
  faultWindows(index)
    .flatMap(assumptionsBrokenBy)
    .sort((a, b) => a.startNs - b.startNs),
);

/** Lists the faults that made any Redis server lose keys, or changed its clock, between two times. */
export function listDataLossOrClockFaults(index: RoundIndex, startNs: number, endNs: number): DataLossOrClockFault[] {
  return brokenAssumptions(index).filter((broken) => broken.startNs <= endNs && broken.endNs >= startNs);
}

/**
 * The first fault that moved the clock of this server between two moments. Its keys then expire earlier or later than
 * planned.
 */
export function findServerClockJump(
  index: RoundIndex,
  node: number,
  { startNs, endNs }: TimeSpan,
): DataLossOrClockFault | undefined {
  return listDataLossOrClockFaults(index, startNs, endNs).find(
    (broken) => broken.name === "server clock step" && faultAffectsNode(broken, node),
  );
}

function assumptionsBrokenBy(window: FaultWindow): DataLossOrClockFault[] {
  const { startNs, endNs, injected, nodes } = window;
  const { clock, takesKeys } = window.effects;
  if (!injected) return [];
  const steps = clock && clock.of !== "worker" ? clockSteps(window) : [];
  const name = takesKeys === "amnesia" ? ("restart without data" as const) : takesKeys;
  return [
    ...steps.map((step) => ({ ...step, nodes, name: "server clock step" as const })),
    ...(name ? [{ name, nodes, startNs, endNs: Math.max(endNs, faultCompletedAtNs(injected)), event: injected }] : []),
  ];
}

/** When a fault's command completed, which is later than its injection if the server is busy or stopped. */
export const faultCompletedAtNs = ({ atNs, detail }: HistoryEvent): number => Number(detail?.doneAtNs ?? atNs);

/**
 * The time spans in which a fault changes a clock. An offset steps it at injection and at healing; drift affects the
 * whole fault window.
 */
function clockSteps({ effects, startNs, endNs, injected, healed }: FaultWindow) {
  if (!injected) return [];
  if ((effects.clock?.speed ?? 1) !== 1) return [{ startNs, endNs, event: injected }];
  const atInjection = { startNs, endNs: faultCompletedAtNs(injected), event: injected };
  return healed ? [atInjection, { startNs: endNs, endNs, event: healed }] : [atInjection];
}

/**
 * For how long faults interrupted this worker within a stretch, ns. A lock that needs a majority of servers is
 * interrupted only when too few of them are left.
 */
export function workerOutageNs(index: RoundIndex, span: TimeSpan, worker: number): number {
  const interruptions = interruptionsDuring(index)(span).filter((window) => faultAffectsWorker(window, worker));
  const { nodes } = readLockCapabilities(index);
  const ofNodes = nodes > 1 ? interruptions.filter((window) => window.nodes.length > 0) : [];
  return totalOverlapNs(span, [
    ...interruptions.filter((window) => !ofNodes.includes(window)),
    ...withoutMajority(ofNodes, nodes),
  ]);
}

/** The time spans in which faults left fewer than a majority of the servers available. */
function withoutMajority(interruptions: readonly FaultWindow[], nodes: number): TimeSpan[] {
  const spare = nodes - (Math.floor(nodes / 2) + 1);
  const edges = [...new Set(interruptions.flatMap(({ startNs, endNs }) => [startNs, endNs]))].sort((a, b) => a - b);
  return edges.slice(1).flatMap((endNs, position): TimeSpan[] => {
    const startNs = edges[position]!;
    const lasting = interruptions.filter((one) => one.startNs < endNs && one.endNs > startNs);
    const silent = new Set(lasting.flatMap((one) => one.nodes));
    return silent.size > spare ? [{ startNs, endNs }] : [];
  });
}
