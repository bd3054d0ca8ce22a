import type { ArmRound } from "../../contracts/check.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import {
  endOfRoundNs,
  faultWindows,
  loadStartNs,
  makesServerUnreachable,
  overlapsInterval,
} from "../../history/fault-windows.ts";
import { indexRoundEvents, type JobExecution, type RoundIndex } from "../../history/round-index.ts";
import type { Backlog, FailoverFigures, HotKeyFigures, JobCounts, LeaseFigures } from "../../results/lock-schema.ts";
import { rateOverRounds } from "../../statistics/intervals.ts";
import type { EnqueueTiming } from "../../statistics/starts.ts";
import { findDuplicateJobs } from "../checks/duplicates.ts";
import { effectsByJob, findConflictingDocuments } from "../checks/effects.ts";
import { type LockHold, listLockHolds } from "../checks/holds.ts";
import { classifyJobOutcomes, lostUpdatesOf } from "../checks/job-fates.ts";
import { analyzeLockRound, type LockRound } from "../checks/round.ts";
import { measureBacklog } from "./backlog.ts";
import { measureContention, type RoundContention } from "./contention.ts";
import { countDuplicatesByCause } from "./duplicate-causes.ts";
import { measureFailovers } from "./failover.ts";
import { measureHotKeys, measureLockWaitsNs } from "./hot-keys.ts";
import { measureLeases } from "./leases.ts";
import { isRefused, plannedNs, type RoundCalls, type TimedAcquire, timeLockCalls } from "./lock-calls.ts";
import { countTalliedCycles, readTallies, type Tally } from "./tallies.ts";

/**
 * The raw measurements of one round of a lock or baseline, from which metrics are computed. Times are ns since the
 * start of the run.
 */
export interface RoundMeasurements extends RoundCalls {
  arm: string;
  round: number;
  index: RoundIndex;
  loadStartNs: number;
  /** The length of the period in which jobs arrived. */
  loadNs: number;
  jobs: JobCounts;
  /** How many deliveries the "already done?" check found stale. Lock refusals are in `jobs.skipped`. */
  refusedDeliveries: number;
  crashes: number;
  /** How many jobs were completed while the load lasted. */
  achieved: number;
  backlog: Backlog;
  /** How often workers called release while the load lasted. With `--rate max`, each call ends a cycle. */
  cycles: number;
  /** If there are any, the calls are only a sample. */
  tallies: readonly Tally[];
  /**
   * For each job that asked for the lock: the time from its first call of acquire to its first grant, or to the end of
   * its wait.
   */
  grantsNs: readonly number[];
  /** The same waits by job. Empty with `--rate max`. */
  jobWaitsNs: ReadonlyMap<string, number>;
  /** When each job was first granted its lock, or dropped. */
  begunNs: readonly number[];
  /** For each job: the time from its planned arrival to its first acknowledgement, or to the end of the round. */
  responsesNs: ReadonlyMap<string, number>;
  /** The times from a delivery to its acknowledgement. */
  servicesNs: readonly number[];
  starts: readonly EnqueueTiming[];
  /** The times from the grant to the call of release, in ms, for executions that had an effect. */
  holdsMs: readonly number[];
  leases: LeaseFigures | undefined;
  jobsPerKey: readonly number[];
  /**
   * When each executed job was completed: the time of its first acknowledgement, or of its effect if it was never
   * acknowledged.
   */
  completedNs: readonly number[];
  /** The start time of each duplicate job execution. */
  repeatedNs: readonly number[];
  /** Lock contention metrics. Undefined for a baseline, and with `--rate max`. */
  contention: RoundContention | undefined;
  hotKeys: HotKeyFigures | undefined;
  failover: FailoverFigures | undefined;
}

export function collectRoundMeasurements(armRound: ArmRound, plan: LockPlan): RoundMeasurements {
  const round = analyzeLockRound(armRound, plan);
  const { index } = round;
  const executions = [...index.executions.values()];
  const duplicates = findDuplicateJobs(index);
  const effects = effectsByJob(index);
  const load = measureLoad(armRound, plan);
  const during = { startNs: load.startNs, endNs: load.startNs + load.lengthNs };
  const isDuringLoad = (atNs: number) => atNs >= during.startNs && atNs <= during.endNs;
  const acks = firstAcks(executions);
  const completedNs = [...effects].map(([job, [first]]) => acks.get(job) ?? first!.endNs);
  const calls = timeLockCalls(round);
  const grants = firstGrants(calls.acquires);
  const drops = dropTimes(executions);
  const begunNs = [...index.arrivals.keys()].flatMap((job) => grants.get(job) ?? drops.get(job) ?? []);
  const releases = executions.flatMap((execution) => execution.releases);
  const hotKeys = measureHotKeys(round, during);
  const jobWaitsNs = measureJobWaitsNs(index, calls.acquires, grants, acks);
  const tallies = readTallies(index);
  const journaledCycles = releases.filter(({ invoke }) => invoke && isDuringLoad(invoke.atNs)).length;
  return {
    arm: armRound.arm,
    round: armRound.round,
    index,
    loadStartNs: load.startNs,
    loadNs: load.lengthNs,
    jobs: countsOf(round),
    refusedDeliveries: executions.filter(({ looks }) => looks.some(({ end }) => end?.outcome === "stale")).length,
    crashes: armRound.events.filter(({ op, outcome }) => op === "worker" && outcome === "crashed").length,
    achieved: completedNs.filter(isDuringLoad).length,
    backlog: measureBacklog(plannedArrivalsNs(index), begunNs, during),
    cycles: tallies.length > 0 ? countTalliedCycles(tallies, during) : journaledCycles,
    tallies,
    ...calls,
    grantsNs: hotKeys ? measureLockWaitsNs(round) : [...jobWaitsNs.values()],
    jobWaitsNs,
    begunNs,
    responsesNs: measureResponsesNs(index, acks),
    servicesNs: executions.flatMap(serviceOf),
    starts: startsOf(index, executions, load.startNs),
    holdsMs: holdTimesMs(index),
    leases: measureLeases(round),
    jobsPerKey: jobsPerKeyOf(index),
    completedNs,
    repeatedNs: duplicates.flatMap(({ effects: done }) => {
      const begun = done.map(({ startNs }) => startNs).sort((a, b) => a - b);
      return begun.slice(1);
    }),
    contention: isContended(armRound, plan) ? measureContention(round) : undefined,
    hotKeys,
    failover: measureFailovers(round),
  };
}

function countsOf(round: LockRound): JobCounts {
  const { index, plan } = round;
  const duplicates = findDuplicateJobs(index);
  const effects = effectsByJob(index);
  const { executed, dropped, lost, waiting, queued } = classifyJobOutcomes(round);
  const concurrentDuplicates = duplicates.filter((duplicate) => duplicate.class === "concurrent").length;
  const { rate, interval } = rateOverRounds([{ seen: duplicates.length, n: executed.size }]);
  return {
    offered: executed.size + dropped.size + lost.size + waiting.size + queued.size,
    executed: executed.size,
    duplicated: duplicates.length,
    concurrentDuplicates,
    sequentialDuplicates: duplicates.length - concurrentDuplicates,
    inherentDuplicates: duplicates.filter((duplicate) => duplicate.class === "inherent").length,
    duplicatesByCause: countDuplicatesByCause(index, plan),
    duplicateRate: rate,
    duplicateRate95: interval,
    maxExecutionsOfOneJob: duplicates.reduce(
      (max, each) => Math.max(max, each.effects.length),
      Math.min(1, effects.size),
    ),
    skipped: [...index.executions.values()].filter(({ acquires }) => acquires.some(isRefused)).length,
    dropped: dropped.size,
    lost: lost.size,
    lostUpdates: index.witness.some(({ detail }) => detail?.document !== undefined)
      ? lostUpdatesOf(index).length
      : undefined,
    harmedRows: plan.job.idempotent ? findConflictingDocuments(index).length : undefined,
  };
}

function isContended({ arm }: ArmRound, { arms, load }: LockPlan): boolean {
  return load.kind !== "max" && arms.some(({ name, role }) => name === arm && role === "lock");
}

/** When the load began, and how long it lasted. An interrupted round has a shorter load. */
export function measureLoad(armRound: ArmRound, plan: LockPlan): { startNs: number; lengthNs: number } {
  const index = indexRoundEvents(armRound);
  const startNs = loadStartNs(index);
  const end = index.milestones.get("load-end");
  const cutShort = Math.min(plan.roundMs * 1e6, Math.max(0, endOfRoundNs(index) - startNs));
  return { startNs, lengthNs: end ? end.atNs - startNs : cutShort };
}

/** When each job first got its lock, on any worker. */
function firstGrants(acquires: readonly TimedAcquire[]): Map<string, number> {
  const grants = new Map<string, number>();
  for (const { job, outcome, atNs } of acquires)
    if (job !== undefined && outcome === "granted") grants.set(job, Math.min(atNs, grants.get(job) ?? atNs));
  return grants;
}

/** A job without a grant waits until it is acknowledged, as when it is dropped, or else until the round ends. */
function measureJobWaitsNs(
  index: RoundIndex,
  acquires: readonly TimedAcquire[],
  grants: ReadonlyMap<string, number>,
  acks: ReadonlyMap<string, number>,
): Map<string, number> {
  const waits = [...Map.groupBy(acquires, ({ job }) => job)].flatMap(([job, calls]): [string, number][] => {
    if (job === undefined) return [];
    const firstCallNs = Math.min(...calls.map(({ atNs, tookNs }) => atNs - tookNs));
    return [[job, (grants.get(job) ?? acks.get(job) ?? endOfRoundNs(index)) - firstCallNs]];
  });
  return new Map(waits);
}

/** When each job was dropped, as `--on-skip drop` says. */
function dropTimes(executions: readonly JobExecution[]): Map<string | undefined, number> {
  const drops = executions.flatMap(({ skips }) => skips.filter(({ outcome }) => outcome === "dropped"));
  return new Map(drops.map(({ job, atNs }) => [job, atNs]));
}

function firstAcks(executions: readonly JobExecution[]): Map<string, number> {
  const first = new Map<string, number>();
  for (const { job, acks } of executions) {
    const confirmed = job === undefined ? undefined : acks.find(({ end }) => end?.phase === "ok")?.end;
    if (!confirmed) continue;
    first.set(job!, Math.min(confirmed.atNs, first.get(job!) ?? Number.POSITIVE_INFINITY));
  }
  return first;
}

function firstDeliveries(executions: readonly JobExecution[]): Map<string, number> {
  const first = new Map<string, number>();
  for (const { job, deliver } of executions) {
    if (job === undefined || !deliver) continue;
    first.set(job, Math.min(deliver.atNs, first.get(job) ?? Number.POSITIVE_INFINITY));
  }
  return first;
}

export function plannedArrivalsNs(index: RoundIndex): number[] {
  return [...index.arrivals.values()].flatMap((arrival) => plannedNs(arrival) ?? []);
}

/** A job that was done has no response time if its acknowledgement was never confirmed. */
function measureResponsesNs(index: RoundIndex, acks: ReadonlyMap<string, number>): Map<string, number> {
  const effects = effectsByJob(index);
  const responses = [...index.arrivals].flatMap(([job, arrival]): [string, number][] => {
    const isWaiting = arrival.end?.phase === "ok" && !effects.has(job);
    const [fromNs, toNs] = [plannedNs(arrival), acks.get(job) ?? (isWaiting ? endOfRoundNs(index) : undefined)];
    return fromNs === undefined || toNs === undefined ? [] : [[job, toNs - fromNs]];
  });
  return new Map(responses);
}

function serviceOf({ deliver, acks }: JobExecution): number[] {
  const confirmed = acks.find(({ end }) => end?.phase === "ok")?.end;
  return deliver && confirmed ? [confirmed.atNs - deliver.atNs] : [];
}

/**
 * When each job was added to the queue. This is when the queue confirmed it, or when a worker got it, whichever was
 * first.
 */
function startsOf(index: RoundIndex, executions: readonly JobExecution[], startNs: number): EnqueueTiming[] {
  const stopped = faultWindows(index).filter(makesServerUnreachable);
  const delivered = firstDeliveries(executions);
  return [...index.arrivals].map(([job, arrival]) => {
    const planned = plannedNs(arrival) ?? startNs;
    const confirmedNs = arrival.end?.phase === "ok" ? arrival.end.atNs : Number.POSITIVE_INFINITY;
    const addedNs = Math.min(confirmedNs, delivered.get(job) ?? Number.POSITIVE_INFINITY);
    return {
      plannedNs: planned,
      addedNs: addedNs < Number.POSITIVE_INFINITY ? addedNs : undefined,
      inFault: stopped.some((window) => overlapsInterval(window, planned, planned)),
    };
  });
}

function holdTimesMs(index: RoundIndex): number[] {
  const worked = ({ execution, endedBy }: LockHold) =>
    (endedBy === "release" || endedBy === "gave up") && execution.effects.length > 0;
  return listLockHolds(index)
    .filter(worked)
    .map(({ startNs, endNs }) => (endNs - startNs) / 1e6);
}

function jobsPerKeyOf(index: RoundIndex): number[] {
  const jobs = new Map<string, number>();
  for (const { invoke, end } of index.arrivals.values()) {
    const key = (invoke ?? end)?.key;
    if (key !== undefined) jobs.set(key, (jobs.get(key) ?? 0) + 1);
  }
  return [...jobs.values()];
}
