import type { ArmRound } from "../contracts/check.ts";
import type { HistoryEvent } from "../contracts/history.ts";
import type { LockCapabilities } from "../contracts/lock-adapter.ts";
import { memoizePerObject } from "../core/collections.ts";

/**
 * One call of the lock, the queue or the effect log: its start and its answer. Either may be missing, for example after
 * a kill.
 */
export interface RecordedCall {
  invoke?: HistoryEvent;
  /** The call's completion event. Absent if the call never returned. */
  end?: HistoryEvent;
}

/** Everything that a worker did for one delivery of a job. Each list is in the order of time. */
export interface JobExecution {
  id: string;
  worker: number;
  incarnation: number;
  job?: string;
  key?: string;
  deliver?: HistoryEvent;
  acquires: readonly RecordedCall[];
  /** The handler's "already done?" checks, which ask the queue whether this is still the job's latest delivery. */
  looks: readonly RecordedCall[];
  extends: readonly RecordedCall[];
  effects: readonly RecordedCall[];
  acks: readonly RecordedCall[];
  releases: readonly RecordedCall[];
  lost: readonly HistoryEvent[];
  skips: readonly HistoryEvent[];
  /** The execution's last event of any kind. */
  last: HistoryEvent;
}

/** The lifetime of one worker process. Each restart of a worker begins a new incarnation. */
export interface WorkerIncarnation {
  worker: number;
  incarnation: number;
  started?: HistoryEvent;
  ready?: HistoryEvent;
  stopping?: HistoryEvent;
  /** The process's termination event, if any: `exited`, `crashed` or `killed`. */
  ended?: HistoryEvent;
  /** The `killed` event, which is timestamped before the signal is sent. */
  killed?: HistoryEvent;
  /** The last event that the process itself wrote. */
  lastOwn?: HistoryEvent;
  /**
   * The error bound of a remote worker's timestamps. Absent for a local worker, which shares the orchestrator's clock.
   */
  clockErrorNs?: number;
}

/** One lock's events in one round, indexed for the checks. The index is built once, in a single pass. */
export interface RoundIndex {
  armRound: ArmRound;
  /** Each attempt to run a job, keyed by execution id and ordered by start time. */
  executions: ReadonlyMap<string, JobExecution>;
  /** The calls that enqueued the jobs, by job id. */
  arrivals: ReadonlyMap<string, RecordedCall>;
  /** The worker processes, keyed by `<worker>.<incarnation>`. */
  incarnations: ReadonlyMap<string, WorkerIncarnation>;
  faults: readonly HistoryEvent[];
  /** The side effects that jobs performed, in the order in which the shared effect log received them. */
  witness: readonly HistoryEvent[];
  samples: readonly HistoryEvent[];
  references: readonly HistoryEvent[];
  tallies: readonly HistoryEvent[];
  trace: readonly HistoryEvent[];
  /** The round's milestone events: `load-start`, `load-end`, `healed`, `drained` and `gave-up`. */
  milestones: ReadonlyMap<string, HistoryEvent>;
}

/**
 * Groups a round's events by job execution, worker process and kind. The result is cached, because all checks need it.
 */
export const indexRoundEvents = memoizePerObject((armRound: ArmRound): RoundIndex => buildIndex(armRound));

type Building<Shape> = { -readonly [Name in keyof Shape]: Shape[Name] };
type ExecutionDraft = Building<JobExecution>;

const NONE: readonly never[] = [];

function buildIndex(armRound: ArmRound): RoundIndex {
  const executions = new Map<string, ExecutionDraft>();
  const arrivals = new Map<string, RecordedCall>();
  const incarnations = new Map<string, WorkerIncarnation>();
  const milestones = new Map<string, HistoryEvent>();
  const faults: HistoryEvent[] = [];
  const witness: HistoryEvent[] = [];
  const samples: HistoryEvent[] = [];
  const references: HistoryEvent[] = [];
  const tallies: HistoryEvent[] = [];
  const trace: HistoryEvent[] = [];
  const holders = new Map<string, string>();

  for (const event of armRound.events) {
    switch (event.op) {
      case "witness":
        witness.push(event);
        continue;
      case "fault":
        faults.push(event);
        continue;
      case "trace":
        trace.push(event);
        continue;
      case "round":
        if (event.outcome !== undefined && !milestones.has(event.outcome)) milestones.set(event.outcome, event);
        continue;
      case "arrive":
        if (event.job !== undefined) noteArrival(arrivals, event.job, event);
        continue;
      case "worker":
        noteWorker(incarnationOf(incarnations, event), event);
        continue;
      case "reference":
        references.push(event);
        continue;
      case "tally":
        tallies.push(event);
        continue;
      case "sample":
        samples.push(event);
        break;
      default:
        noteStep(executions, event.execution ?? holderOf(holders, event), event);
        if (event.op === "acquire" && event.phase === "ok" && event.token !== undefined) {
          holders.set(holdName(event), event.execution ?? fallbackExecutionId(event));
        }
    }
    if (event.worker > 0) incarnationOf(incarnations, event).lastOwn = event;
  }
  return {
    armRound,
    executions,
    arrivals,
    incarnations,
    faults,
    witness,
    samples,
    references,
    tallies,
    trace,
    milestones,
  };
}

function noteArrival(arrivals: Map<string, RecordedCall>, job: string, event: HistoryEvent): void {
  const arrival = arrivals.get(job);
  if (!arrival) arrivals.set(job, event.phase === "invoke" ? { invoke: event } : { end: event });
  else if (event.phase === "invoke") arrival.invoke ??= event;
  else if (arrival.end?.phase !== "ok") arrival.end = event;
}

/**
 * Finds the worker process that an event is about. The orchestrator's events have `worker` 0, and name the worker in
 * `detail`.
 */
function incarnationOf(incarnations: Map<string, WorkerIncarnation>, event: HistoryEvent): WorkerIncarnation {
  const worker = event.worker > 0 ? event.worker : numberOr(event.detail?.worker, 0);
  const incarnation = event.incarnation ?? numberOr(event.detail?.incarnation, 1);
  const id = `${worker}.${incarnation}`;
  const known = incarnations.getOrInsertComputed(id, () => ({ worker, incarnation }));
  return known;
}

function noteWorker(incarnation: WorkerIncarnation, event: HistoryEvent): void {
  switch (event.outcome) {
    case "started":
      incarnation.started ??= event;
      break;
    case "ready":
      // Both the worker and the orchestrator record `ready`. Prefer the worker's event, which has the lock's
      // capabilities.
      if (!incarnation.ready?.detail?.capabilities) incarnation.ready = event;
      break;
    case "stopping":
      incarnation.stopping ??= event;
      break;
    case "killed":
      incarnation.killed ??= event;
      incarnation.ended ??= event;
      break;
    case "exited":
    case "crashed":
      incarnation.ended ??= event;
      break;
    case "clock":
      incarnation.clockErrorNs = Math.max(incarnation.clockErrorNs ?? 0, numberOr(event.detail?.boundNs, 0));
      break;
  }
}

/** Finds the job execution that received an event's lock token. A lost-lock event has no execution id of its own. */
function holderOf(holders: ReadonlyMap<string, string>, event: HistoryEvent): string {
  return (event.token !== undefined && holders.get(holdName(event))) || fallbackExecutionId(event);
}

function holdName({ key, token, worker, incarnation = 1 }: HistoryEvent): string {
  return `${worker}.${incarnation} ${key} ${token}`;
}

/**
 * Builds an execution id from the lock key and the worker, for events that have none, as with `--rate max`, which runs
 * no jobs.
 */
function fallbackExecutionId({ key, worker, incarnation = 1 }: HistoryEvent): string {
  return `${key}@${worker}.${incarnation}`;
}

function noteStep(executions: Map<string, ExecutionDraft>, id: string, event: HistoryEvent): void {
  const execution = executions.getOrInsertComputed(id, () => draft(id, event));
  if (execution.key === undefined && event.key !== undefined) execution.key = event.key;
  if (execution.job === undefined && event.job !== undefined) execution.job = event.job;
  execution.last = event;
  switch (event.op) {
    case "deliver":
      execution.deliver ??= event;
      break;
    case "acquire":
      execution.acquires = noteOperation(execution.acquires, event);
      break;
    case "look":
      execution.looks = noteOperation(execution.looks, event);
      break;
    case "extend":
      execution.extends = noteOperation(execution.extends, event);
      break;
    case "effect":
      execution.effects = noteOperation(execution.effects, event);
      break;
    case "ack":
      execution.acks = noteOperation(execution.acks, event);
      break;
    case "release":
      execution.releases = noteOperation(execution.releases, event);
      break;
    case "lost":
      execution.lost = [...execution.lost, event];
      break;
    case "skip":
      execution.skips = [...execution.skips, event];
      break;
  }
}

function draft(id: string, event: HistoryEvent): ExecutionDraft {
  return {
    id,
    worker: event.worker,
    incarnation: event.incarnation ?? 1,
    acquires: NONE,
    looks: NONE,
    extends: NONE,
    effects: NONE,
    acks: NONE,
    releases: NONE,
    lost: NONE,
    skips: NONE,
    last: event,
  };
}

/**
 * Pairs a completion event with the oldest pending call. If a retry resolves a call's unknown outcome, the later
 * completion replaces the first.
 */
function noteOperation(operations: readonly RecordedCall[], event: HistoryEvent): readonly RecordedCall[] {
  const list = operations === NONE ? [] : (operations as RecordedCall[]);
  if (event.phase === "invoke") {
    list.push({ invoke: event });
    return list;
  }
  const open = list.find((operation) => !operation.end);
  const last = list.at(-1);
  if (open) open.end = event;
  else if (last?.end?.phase === "info") last.end = event;
  else list.push({ end: event });
  return list;
}

function numberOr(value: unknown, otherwise: number): number {
  return typeof value === "number" ? value : otherwise;
}

type KnownCapabilities = Pick<LockCapabilities, "renewal" | "nodes"> &
  Required<Pick<LockCapabilities, "lease" | "decides" | "tellsLoss" | "holders" | "keepsTtl" | "usesRedis">> & {
    /** True if the lock may use its own TTL instead of the planned one. */
    choosesTtl: boolean;
    hasTokens: boolean;
    /** The round ran in virtual time. */
    isSimulated: boolean;
    budgetMs?: number | undefined;
  };

/** What the lock can do, as its workers report when they are ready. Without a report, the simplest lock is assumed. */
export const readLockCapabilities = memoizePerObject(({ incarnations }: RoundIndex): KnownCapabilities => {
  const detail = [...incarnations.values()].find(({ ready }) => ready?.detail?.capabilities)?.ready?.detail;
  const reported: Partial<LockCapabilities> = detail?.capabilities ?? {};
  const { renewal, lease, fencing = "none", nodes = 1, holders = 1, budgetMs } = reported;
  return {
    renewal: renewal === "auto" || renewal === "manual" ? renewal : "none",
    lease: lease === "connection" ? "connection" : "ttl",
    choosesTtl: lease === "own",
    keepsTtl: reported.keepsTtl === true,
    hasTokens: fencing !== "none",
    isSimulated: detail?.simulated === true,
    nodes,
    holders,
    decides: reported.decides !== false,
    tellsLoss: reported.tellsLoss !== false,
    usesRedis: reported.usesRedis !== false && lease !== "connection",
    budgetMs,
  };
});

type IncarnationId = Pick<WorkerIncarnation, "worker" | "incarnation">;

export function findWorkerIncarnation(
  index: RoundIndex,
  { worker, incarnation }: IncarnationId,
): WorkerIncarnation | undefined {
  return index.incarnations.get(`${worker}.${incarnation}`);
}

/**
 * The error bound of a worker's timestamps: 0 for local workers, and the clock synchronization error for remote ones.
 * Checks apply it in the lock's favour, so that clock error never causes a finding.
 */
export function clockErrorNs(index: RoundIndex, id: IncarnationId): number {
  return findWorkerIncarnation(index, id)?.clockErrorNs ?? 0;
}

/** The expected gap between a worker's event loop delay samples: one second, plus slack for a busy machine. */
export const WORKER_SAMPLE_INTERVAL_NS = 1.2e9;

/**
 * A worker's maximum event loop delay since the previous sample, or undefined if unmeasured. A recorded 0 counts as
 * unmeasured, because an overloaded machine can starve the monitor itself.
 */
export function eventLoopDelayMs({ detail }: HistoryEvent): number | undefined {
  const delayMs = detail?.loopDelayMaxMs;
  return typeof delayMs === "number" && delayMs > 0 ? delayMs : undefined;
}

/**
 * Was the lock refused because somebody held it? A refusal for another reason (the work is done, a circuit is open)
 * does not count.
 */
export function isRefusedAsHeld({ end }: RecordedCall): boolean {
  return end?.phase === "fail" && end.outcome === "refused" && end.detail?.reason === undefined;
}

/** A call of acquire that returned without the lock. */
export interface FailedAcquire {
  execution: JobExecution;
  invoke: HistoryEvent;
  end: HistoryEvent;
}

/** Did acquire fail with an error, or was the lock held by somebody? */
export function isUnsuccessfulAcquire(acquire: RecordedCall): boolean {
  return isRefusedAsHeld(acquire) || (acquire.end?.phase === "fail" && acquire.end.outcome === "failed");
}
