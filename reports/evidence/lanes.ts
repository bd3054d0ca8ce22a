import type { Evidence } from "../../harness/contracts/check.ts";
import { parseTargets } from "../../harness/contracts/fault.ts";
import type { FaultRecord, LockResult } from "../../harness/results/lock-schema.ts";
import type { FaultTimeSpan } from "../../harness/results/matrix-schema.ts";

export interface TimelineSpan {
  fromMs: number;
  toMs: number;
}

export interface TimelineLockHold extends TimelineSpan {
  key: string | undefined;
  /** The lock's expiry time according to its library, in ms. Undefined if the library reported none. */
  claimEndsMs: number | undefined;
  /** When a failover lost the lock's key, in ms. */
  lostAtMs?: number | undefined;
  /**
   * True if it is unknown when the worker stopped holding the lock. `toMs` is then the latest possible time, or the end
   * of the excerpt.
   */
  open: boolean;
}

export interface TimelineEventMarker {
  atMs: number;
  kind: "grant" | "refused" | "effect" | "release" | "lost" | "ack" | "other";
  /** Number of the event in the excerpt, from 1. */
  number: number;
  /** The Redis command of the event: `DEL`. */
  command: string | undefined;
}

export interface WorkerTimelineLane {
  worker: number;
  execution: string | undefined;
  holds: TimelineLockHold[];
  marks: TimelineEventMarker[];
}

export interface FaultSpan extends TimelineSpan {
  name: string;
  target: string;
  /** The worker that the fault hits. Undefined: it hits all workers. */
  worker: number | undefined;
}

interface LaneDiagram {
  endMs: number;
  lanes: WorkerTimelineLane[];
  faults: FaultSpan[];
  /** The time spans in which the same lock had two holders. Holds with an unknown end are excluded. */
  overlaps: TimelineSpan[];
}

/**
 * Lays out a history excerpt as a swimlane diagram, with one lane per job execution, with its lock holds and events.
 * Times are ms since the first event.
 */
export function layOutWorkerTimeline(evidence: readonly Evidence[]): LaneDiagram {
  const first = Math.min(...evidence.map(({ atNs }) => atNs));
  const ms = (event: Evidence) => (event.atNs - first) / 1e6;
  const endMs = Math.max(0, ...evidence.map(ms));
  const lanes = new Map<string, WorkerTimelineLane>();
  for (const [index, event] of evidence.entries()) {
    const worker = event.op === "trace" ? Number(event.detail?.worker ?? 0) : event.worker;
    if (worker === 0 || event.op === "fault" || event.op === "witness") continue;
    const lane = laneOf(lanes, { ...event, worker });
    addToLane(lane, event, ms(event), index + 1);
  }
  for (const lane of lanes.values())
    for (const hold of lane.holds) if (hold.toMs === Number.POSITIVE_INFINITY) hold.toMs = endMs;
  const all = withoutStrays([...lanes.values()]);
  return { endMs, lanes: all, faults: faultSpans(evidence, ms, endMs), overlaps: overlapsOf(all) };
}

/**
 * Moves events that belong to no job execution into the timeline row of their worker's first execution, if there is
 * one.
 */
function withoutStrays(lanes: readonly WorkerTimelineLane[]): WorkerTimelineLane[] {
  return lanes.filter((lane) => {
    const home = lanes.find((other) => other !== lane && other.worker === lane.worker && other.execution !== undefined);
    if (lane.execution !== undefined || home === undefined) return true;
    home.marks.push(...lane.marks);
    home.marks.sort((a, b) => a.atMs - b.atMs);
    return false;
  });
}

function laneOf(lanes: Map<string, WorkerTimelineLane>, event: Evidence): WorkerTimelineLane {
  const place = `${event.worker} ${event.execution ?? ""}`;
  const known = lanes.get(place);
  if (known !== undefined) return known;
  const lane: WorkerTimelineLane = { worker: event.worker, execution: event.execution, holds: [], marks: [] };
  lanes.set(place, lane);
  return lane;
}

function addToLane(lane: WorkerTimelineLane, event: Evidence, atMs: number, number: number): void {
  const current = lane.holds.findLast(({ toMs }) => toMs > atMs);
  const granted =
    event.op === "acquire" && event.phase === "ok" && event.outcome !== "refused" && event.outcome !== "failed";
  if (granted) {
    const { atNs, keyLostAtNs, holdEndsAtNs = Number.POSITIVE_INFINITY } = event;
    const toMs = atMs + (holdEndsAtNs - atNs) / 1e6;
    const open = !Number.isFinite(toMs);
    // A grant can reach its worker after the server that made it has ended.
    const lostAtMs = keyLostAtNs === undefined ? undefined : atMs + Math.max(0, keyLostAtNs - atNs) / 1e6;
    lane.holds.push({ fromMs: atMs, toMs, key: event.key, claimEndsMs: claimEnd(event, atMs), lostAtMs, open });
  } else if (current !== undefined && event.op === "extend" && event.phase === "ok") {
    current.claimEndsMs = claimEnd(event, atMs) ?? current.claimEndsMs;
  } else if (current?.open && isOver(event)) {
    current.toMs = atMs;
    current.open = !showsTheEnd(event);
  }
  const command = typeof event.detail?.command === "string" ? event.detail.command : undefined;
  lane.marks.push({ atMs, number, kind: markKind(event, granted), command });
}

/** Whether an event shows that a worker no longer holds its lock: a release, a lost lock, or the worker's death. */
function isOver({ op, outcome }: Evidence): boolean {
  if (op === "worker") return outcome !== undefined && /crash|exit|kill/.test(outcome);
  return op === "release" || op === "lost";
}

/**
 * Whether an event marks the exact end of a lock hold. Worker deaths and release replies do not, because they are
 * observed late.
 */
const showsTheEnd = ({ op, phase }: Evidence): boolean => op === "lost" || (op === "release" && phase === "invoke");

function claimEnd({ atNs, promiseEndsAtNs, validUntilMs, wallMs }: Evidence, atMs: number): number | undefined {
  if (promiseEndsAtNs !== undefined) return atMs + Math.max(0, promiseEndsAtNs - atNs) / 1e6;
  return validUntilMs === undefined || wallMs === undefined ? undefined : atMs + (validUntilMs - wallMs);
}

function markKind({ op, outcome }: Evidence, granted: boolean): TimelineEventMarker["kind"] {
  if (granted) return "grant";
  if (op === "acquire" && outcome === "refused") return "refused";
  return op === "effect" || op === "release" || op === "lost" || op === "ack" ? op : "other";
}

/** A fault whose start or end lies outside the excerpt reaches to that edge. One that does not last has no length. */
function faultSpans(evidence: readonly Evidence[], ms: (event: Evidence) => number, endMs: number): FaultSpan[] {
  const spans: FaultSpan[] = [];
  const running = new Map<string, FaultSpan>();
  for (const event of evidence) {
    if (event.op !== "fault" || event.phase === "fail") continue;
    const { name, target, id, lasts } = event.detail ?? {};
    const key = typeof id === "string" ? id : `${String(name)} ${String(target)}`;
    const isEnd = /heal|end/.test(event.outcome ?? "");
    const span = running.get(key) ?? {
      name: typeof name === "string" ? name : "fault",
      target: typeof target === "string" ? target : "",
      worker: workerOfFaultTarget(target),
      fromMs: isEnd ? 0 : ms(event),
      toMs: endMs,
    };
    if (!running.has(key)) spans.push(span);
    running.set(key, span);
    if (!isEnd && lasts !== false) continue;
    span.toMs = ms(event);
    running.delete(key);
  }
  return spans;
}

/** Extracts the worker's number from a fault target such as `worker:2` or `client:2`. */
export function workerOfFaultTarget(target: unknown): number | undefined {
  const { targets, workers } = parseTargets(String(target));
  return targets.flat().length === 1 ? workers[0] : undefined;
}

function overlapsOf(lanes: readonly WorkerTimelineLane[]): TimelineSpan[] {
  const holds = lanes.flatMap((lane) => lane.holds.filter(({ open }) => !open));
  return holds.flatMap((one, index) =>
    holds.slice(index + 1).flatMap((other) => {
      const fromMs = Math.max(one.fromMs, other.fromMs);
      const toMs = Math.min(one.toMs, other.toMs);
      return one.key === other.key && toMs > fromMs ? [{ fromMs, toMs }] : [];
    }),
  );
}

interface Excerpt {
  arm: string;
  evidence: readonly { atNs: number; round: number }[];
}

/**
 * The pauses, stops and cuts that lasted while an excerpt of the history happened, in ms since its first event.
 * Faults that last a whole round, such as jitter or a clock offset, are left out.
 */
export function faultsDuringFinding(
  result: Pick<LockResult, "arms" | "faults" | "plan" | "trials">,
  { arm, evidence }: Excerpt,
): FaultSpan[] {
  const [first] = evidence;
  const trial = result.trials?.find((one) => one.arm === arm && one.round === first?.round);
  const round = trial ?? result.arms.find(({ name }) => name === arm)?.rounds.find((one) => one.round === first?.round);
  const { roundMs } = trial ?? result.plan;
  if (first === undefined || round?.loadStartNs === undefined) return [];
  const { loadStartNs } = round;
  const faults = (trial ?? result).faults
    .filter((fault) => fault.arm === arm && fault.round === first.round && !lastsTheRound(fault, roundMs))
    .flatMap(({ name, target, injectedAtMs, healedAtMs }): FaultTimeSpan[] => {
      if (injectedAtMs === null) return [];
      const fromNs = loadStartNs + injectedAtMs * 1e6;
      return [{ name, target, fromNs, toNs: healedAtMs === null ? fromNs : loadStartNs + healedAtMs * 1e6 }];
    });
  return clipFaultsToEvidence(faults, { evidence });
}

/** The faults that overlap the evidence, in ms since its first event. */
export function clipFaultsToEvidence(
  faults: readonly FaultTimeSpan[],
  { evidence }: Pick<Excerpt, "evidence">,
): FaultSpan[] {
  const [first] = evidence;
  if (first === undefined) return [];
  const endMs = Math.max(...evidence.map(({ atNs }) => (atNs - first.atNs) / 1e6));
  return faults.flatMap(({ name, target, fromNs, toNs }) => {
    const [fromMs, toMs] = [(fromNs - first.atNs) / 1e6, (toNs - first.atNs) / 1e6];
    if (toMs < 0 || fromMs > endMs) return [];
    return [
      { name, target, worker: workerOfFaultTarget(target), fromMs: Math.max(0, fromMs), toMs: Math.min(endMs, toMs) },
    ];
  });
}

function lastsTheRound({ injectedAtMs, healedAtMs }: FaultRecord, roundMs: number): boolean {
  return injectedAtMs !== null && healedAtMs !== null && healedAtMs - injectedAtMs > 0.8 * roundMs;
}
