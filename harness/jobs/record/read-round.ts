import type { ArmRound } from "../../contracts/check.ts";
import { type FaultWindow, faultAffectsWorker, faultWindows, overlapsInterval } from "../../history/fault-windows.ts";
import { indexRoundEvents } from "../../history/round-index.ts";
import { keyPattern } from "../../redis/commands.ts";
import { readEvents } from "../../results/migrate/app-history.ts";
import { type AppPlan, hasSelfReportedEffects, roleOf } from "../../service/plan.ts";
import {
  type AppEvent,
  type CommandEvent,
  listMarks,
  listWorkerEvents,
  type Mark,
  type MarkName,
  processOf,
  type WorkerEvent,
  type WorkerEventName,
} from "../../service/record/events.ts";
import { firstBatchEvents } from "../infer/job-names.ts";
import { commandsByJob, inferLocks, type LockHold, type LockStats, listLockHolds } from "../infer/locks.ts";

export interface AppFault extends FaultWindow {
  /**
   * The process that the fault hit, such as `2.1` for worker 2's first process. Undefined if the fault does not target
   * a worker.
   */
  process: string | undefined;
  role: string | undefined;
}

/**
 * The recorded data that is needed to check for crashes, late responses and lock errors. Both real and simulated runs
 * provide it.
 */
export interface ObservedRound {
  events: readonly AppEvent[];
  holds: readonly LockHold[];
  nameWorker(worker: number): string;
  /** Whether the test paused or killed this worker between two moments. */
  wasInterrupted(worker: number, fromNs: number, toNs: number): boolean;
}

/**
 * The events of one round (a test on freshly started workers), with indexes for looking them up. Worker events include
 * their `--role` name, if any.
 */
export interface IndexedRound extends ObservedRound {
  /** The test's sequence number within the run. Number 1 is the fault-free run. */
  round: number;
  faults: readonly AppFault[];
  commands: ReadonlyMap<string, readonly CommandEvent[]>;
  marks<Name extends MarkName>(name: Name): Mark<Name>[];
  workerEvents<Name extends WorkerEventName>(name: Name): WorkerEvent<Name>[];
  /** Finds the event that ended a process: a signal from Holdfast, or a crash. */
  endOf(process: string): WorkerEvent<"killed" | "stopping" | "crashed"> | undefined;
  /**
   * True if side effects are known only from the workers' own logs, so that a worker that dies before logging makes a
   * finished job look lost.
   */
  hasSelfReportedEffects: boolean;
}

export interface ParsedRound {
  round: number;
  events: readonly AppEvent[];
  faults: readonly FaultWindow[];
}

/**
 * A fault is logged with a delay, so a request that it interrupted may have failed up to this long before the fault's
 * timestamp.
 */
const FAULT_LOG_LAG_NS = 1e9;

/** Parses a stored event log. Tests that were interrupted during worker start-up are dropped. */
export function parseRounds(plan: AppPlan, armRounds: readonly ArmRound[]): ParsedRound[] {
  const hasBegun = ({ events }: ArmRound) =>
    events.some(({ op, outcome }) => op === "effect" || outcome === "load-start" || outcome === "step");
  return armRounds.filter(hasBegun).map((stored) => {
    const events = plan.roles
      ? stored.events.map((event) => ({ ...event, role: roleOf(plan, event.worker).name }))
      : stored.events;
    const faults = faultWindows(indexRoundEvents({ ...stored, events }));
    return { round: stored.round, events: readEvents(events, faults), faults };
  });
}

/**
 * Computes lock statistics from the tests with faults, or from the fault-free run if there were none. The fault-free
 * run decides which locks are per job.
 */
export function readLocks(
  { assume }: AppPlan,
  [baseline, ...later]: readonly Pick<ParsedRound, "events">[],
): LockStats[] {
  const known = inferLocks(baseline?.events ?? [], assume);
  if (later.length === 0) return known;
  const events = later.flatMap((round) => round.events);
  return inferLocks(events, assume).map((lock) => ({
    ...lock,
    ofJobs: known.find(({ name }) => name === lock.name)?.ofJobs ?? lock.ofJobs,
  }));
}

export function indexRounds(plan: AppPlan, parsed: readonly ParsedRound[]): IndexedRound[] {
  const rounds = parsed.map((round) => ({ ...round, events: firstBatchEvents(round.events) }));
  const locks = [...readLocks(plan, rounds.slice(0, 1)), ...readLocks(plan, rounds)];
  const jobLocks = new Set(locks.filter(({ ofJobs }) => ofJobs).map(({ name }) => name));
  return rounds.map((round) => indexParsedRound(plan, round, jobLocks));
}

function indexParsedRound(
  plan: AppPlan,
  { round, events, ...parsed }: ParsedRound,
  jobLocks: ReadonlySet<string>,
): IndexedRound {
  const marks = events.filter(({ op }) => op === "round");
  const ofWorkers = events.filter((event) => event.op === "worker");
  const starts = listWorkerEvents(ofWorkers, "started");
  const ends = ofWorkers.filter(
    (event) => event.outcome === "killed" || event.outcome === "stopping" || event.outcome === "crashed",
  );
  const faults = parsed.faults.map((fault): AppFault => {
    const [worker = 0] = fault.workers;
    const start = starts.findLast((event) => event.worker === worker && event.atNs <= fault.startNs);
    const process = fault.effects.worker === undefined ? undefined : processOf(start ?? { worker });
    return { ...fault, role: roleOf(plan, worker).name, process };
  });
  const interruptions = faults.filter(({ process, effects }) => process && effects.worker !== "told to end");
  return {
    round,
    events,
    faults,
    holds: listLockHolds(events).filter(({ key }) => jobLocks.has(keyPattern(key))),
    commands: commandsByJob(events),
    hasSelfReportedEffects: hasSelfReportedEffects(plan),
    marks: (name) => listMarks(marks, name),
    workerEvents: (name) => listWorkerEvents(ofWorkers, name),
    endOf: (process) => ends.find((event) => processOf(event) === process),
    nameWorker: (worker) => (worker === 0 ? "a worker" : `${roleOf(plan, worker).name ?? "worker"} ${worker}`),
    wasInterrupted: (worker, fromNs, toNs) =>
      interruptions.some(
        (fault) => faultAffectsWorker(fault, worker) && overlapsInterval(fault, fromNs, toNs + FAULT_LOG_LAG_NS),
      ),
  };
}
