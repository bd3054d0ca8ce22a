import type { ArmRound } from "../../contracts/check.ts";
import type { ReferenceDetail } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import {
  endOfRoundNs,
  type FaultWindow,
  faultAffectsWorker,
  faultWindows,
  interruptionsDuring,
  loadStartNs,
  makesServerUnreachable,
  overlapsInterval,
} from "../../history/fault-windows.ts";
import { indexRoundEvents, type JobExecution, type RecordedCall, type RoundIndex } from "../../history/round-index.ts";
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
import { countTalliedCycles, readTallies, type Tally } from "./tallies.ts";

/**
 * The raw measurements of one round of a lock or baseline, from which metrics are computed. Times are ns since the
 * start of the run.
 */
export interface RoundMeasurements {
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
  /** If there are any, `acquires` and `releasesNs` are only a sample. */
  tallies: readonly Tally[];
  acquires: readonly TimedAcquire[];
  acquiresOutsideFaults: readonly number[];
  acquiresInBursts: readonly number[];
  /** For each job that got the lock: the time from its first call of acquire to its first grant. */
  grantsNs: readonly number[];
  /** How long each call of release took that has returned. */
  releasesNs: readonly number[];
  /**
   * The latencies of the plain Redis PINGs sent after acquires and after releases, as a baseline for those calls.
   * Undefined if the round sent none.
   */
  referencesNs: Record<ReferenceDetail["beside"], readonly number[]> | undefined;
  /** The times from the planned arrival of a job to its first acknowledgement. */
  responsesNs: readonly number[];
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
  const acquires = acquiresOf(executions);
  const grants = firstGrants(acquires);
  const drops = dropTimes(executions);
  const begunNs = [...index.arrivals.keys()].flatMap((job) => grants.get(job)?.atNs ?? drops.get(job) ?? []);
  const releases = executions.flatMap((execution) => execution.releases);
  const hotKeys = measureHotKeys(round, during);
  const metPause = pauseDetector(index, acquires);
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
    acquires,
    acquiresOutsideFaults: acquires.filter((call) => !metPause(call)).map(({ tookNs }) => tookNs),
    acquiresInBursts: acquires.filter(metPause).map(({ tookNs }) => tookNs),
    grantsNs: hotKeys ? measureLockWaitsNs(round) : [...grants.values()].map(({ waitedNs }) => waitedNs),
    releasesNs: releases.flatMap(({ invoke, end }) =>
      invoke && end ? Number(end.detail?.tookNs ?? end.atNs - invoke.atNs) : [],
    ),
    referencesNs: readReferences(index, metPause),
    responsesNs: responses(index, acks),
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

function isRefused({ end }: RecordedCall): boolean {
  return end?.phase === "fail" && end.outcome === "refused";
}

interface TimedCall {
  /** When the call returned. */
  atNs: number;
  tookNs: number;
  worker: number;
}

interface TimedAcquire extends TimedCall {
  job: string | undefined;
  outcome: "granted" | "refused" | "failed";
}

function acquiresOf(executions: readonly JobExecution[]): TimedAcquire[] {
  const acquires: TimedAcquire[] = [];
  for (const { worker, job, acquires: operations } of executions) {
    for (const operation of operations) {
      const { invoke, end } = operation;
      const reportedNs = end?.detail?.tookNs;
      const tookNs = typeof reportedNs === "number" ? reportedNs : invoke && end && end.atNs - invoke.atNs;
      const outcome = end?.phase === "ok" ? "granted" : isRefused(operation) ? "refused" : "failed";
      if (end && tookNs !== undefined) acquires.push({ atNs: end.atNs, tookNs, worker, job, outcome });
    }
  }
  return acquires;
}

/** For each job that got the lock: when it first did, and how long that was after its first call, on any worker. */
function firstGrants(acquires: readonly TimedAcquire[]): Map<string, { atNs: number; waitedNs: number }> {
  const grants = new Map<string, { atNs: number; waitedNs: number }>();
  for (const [job, calls] of Map.groupBy(acquires, ({ job }) => job)) {
    const grantedNs = calls.filter(({ outcome }) => outcome === "granted").map(({ atNs }) => atNs);
    if (job === undefined || grantedNs.length === 0) continue;
    const atNs = Math.min(...grantedNs);
    grants.set(job, { atNs, waitedNs: atNs - Math.min(...calls.map((call) => call.atNs - call.tookNs)) });
  }
  return grants;
}

/** When each job was dropped, as `--on-skip drop` says. */
function dropTimes(executions: readonly JobExecution[]): Map<string | undefined, number> {
  const drops = executions.flatMap(({ skips }) => skips.filter(({ outcome }) => outcome === "dropped"));
  return new Map(drops.map(({ job, atNs }) => [job, atNs]));
}

/** Returns a predicate for whether a lock call overlapped a server or worker pause, or the burst of jobs after it. */
function pauseDetector(index: RoundIndex, acquires: readonly TimedAcquire[]): (call: TimedCall) => boolean {
  const during = interruptionsDuring(index);
  const burstsNs = measureBursts(index, acquires);
  const longestNs = Math.max(0, ...burstsNs.values());
  return ({ atNs, tookNs, worker }) => {
    const startNs = atNs - tookNs;
    return during({ startNs: startNs - longestNs, endNs: atNs }).some(
      (window) =>
        faultAffectsWorker(window, worker) && overlapsInterval(window, startNs - (burstsNs.get(window) ?? 0), atNs),
    );
  };
}

/**
 * Collects the latencies of the plain PINGs that lock calls are compared with. They are filtered like those calls:
 * injected pauses are excluded for acquire, but not for release.
 */
function readReferences(
  { references }: RoundIndex,
  metPause: (call: TimedCall) => boolean,
): RoundMeasurements["referencesNs"] {
  if (references.length === 0) return undefined;
  const tookNs: Record<ReferenceDetail["beside"], number[]> = { acquire: [], release: [] };
  for (const { atNs, worker, detail } of references) {
    const call = { atNs, worker, tookNs: Number(detail?.tookNs) };
    if (detail?.beside === "release") tookNs.release.push(call.tookNs);
    else if (!metPause(call)) tookNs.acquire.push(call.tookNs);
  }
  return tookNs;
}

/**
 * Measures the burst after each pause: how long it took until all jobs that arrived during the pause had called
 * acquire.
 */
function measureBursts(index: RoundIndex, acquires: readonly TimedAcquire[]): Map<FaultWindow, number> {
  const during = interruptionsDuring(index);
  const burstsNs = new Map<FaultWindow, number>();
  for (const [job = "", [first]] of Map.groupBy(acquires, ({ job }) => job)) {
    const arrivedNs = plannedNs(index.arrivals.get(job) ?? {});
    if (!first || arrivedNs === undefined) continue;
    // End the post-pause burst just after the last acquire was called, since a blocking acquire may return much later.
    const calledNs = first.atNs - first.tookNs + 1;
    for (const window of during({ startNs: arrivedNs, endNs: arrivedNs }))
      if (faultAffectsWorker(window, first.worker) && overlapsInterval(window, arrivedNs, arrivedNs))
        burstsNs.set(window, Math.max(burstsNs.get(window) ?? 0, calledNs - window.endNs));
  }
  return burstsNs;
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

function plannedNs({ invoke, end }: RecordedCall): number | undefined {
  const planned = (invoke ?? end)?.detail?.plannedAtNs;
  return typeof planned === "number" ? planned : (invoke ?? end)?.atNs;
}

export function plannedArrivalsNs(index: RoundIndex): number[] {
  return [...index.arrivals.values()].flatMap((arrival) => plannedNs(arrival) ?? []);
}

function responses(index: RoundIndex, acks: ReadonlyMap<string, number>): number[] {
  const took: number[] = [];
  for (const [job, arrival] of index.arrivals) {
    const [from, to] = [plannedNs(arrival), acks.get(job)];
    if (from !== undefined && to !== undefined) took.push(to - from);
  }
  return took;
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
