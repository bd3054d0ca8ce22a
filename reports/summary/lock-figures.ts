import { hasGrowingBacklog } from "../../harness/results/backlog.ts";
import { capitalizeFirstWord } from "../../harness/results/causes.ts";
import {
  type ArmResult,
  type JobCounts,
  LONG_JOB_DUPLICATE_CAUSE,
  type LockResult,
  UNKNOWN_CAUSE,
} from "../../harness/results/lock-schema.ts";
import { escapeAndTruncate, formatNumber, formatPercent, joinWithAnd, plural } from "../format.ts";
import { findSaturatedResource } from "./bottleneck.ts";
import { isPauseFault, lengthOfFaultMs } from "./injected.ts";
import { isBaselineWithoutDoneCheck, lockOrBaselineTitle, locksWithoutBaselines, mainBaseline } from "./lock.ts";
import { explainBenchmarks, explainMissingPeakThroughput } from "./lock-benchmarks.ts";

const causeNames = new Map([
  [LONG_JOB_DUPLICATE_CAUSE, "a long job"],
  ["redis-pause", "a Redis pause"],
  ["worker-stop", "a paused worker"],
  ["worker-kill", "a killed worker"],
  ["worker-clock", "a worker's clock offset"],
  ["redis-clock", "Redis's clock offset"],
  ["latency", "network delay"],
  [UNKNOWN_CAUSE, "an unknown cause"],
]);

/** A cause of duplicates in words. Rare faults keep their names. */
export const duplicateCauseLabel = (cause: string): string => causeNames.get(cause) ?? escapeAndTruncate(cause, 40);

/** Lists the causes of duplicate jobs seen with any of these locks or baselines, in a fixed order. */
export function listDuplicateCauses(arms: readonly ArmResult[]): string[] {
  const seen = new Set(arms.flatMap(({ jobs }) => Object.keys(jobs.duplicatesByCause ?? {})));
  const faults = [...seen].filter((cause) => cause !== LONG_JOB_DUPLICATE_CAUSE && cause !== UNKNOWN_CAUSE).sort();
  return [LONG_JOB_DUPLICATE_CAUSE, ...faults, UNKNOWN_CAUSE].filter((cause) => seen.has(cause));
}

/** The locks and the main no-lock baseline, which the report's summary shows. */
export const locksAndMainBaseline = (result: LockResult): ArmResult[] =>
  result.arms.filter((arm) => arm.role === "lock" || arm === mainBaseline(result));

/** The column heading for a lock or baseline, such as `set-nx` or `no lock`. */
export const lockColumnHeading = (arm: Pick<ArmResult, "name" | "role" | "lock">): string =>
  arm.role === "lock" ? lockOrBaselineTitle(arm).name : lockOrBaselineTitle(arm).role;

export type DuplicateJobCounts = Pick<JobCounts, "executed" | "duplicated">;

export const shareOfDuplicates = ({ executed, duplicated }: DuplicateJobCounts): number =>
  executed === 0 ? 0 : duplicated / executed;

/** Formats the number and share of duplicated jobs: "58 of 300 (19.3%)". */
export const describeDuplicates = (jobs: DuplicateJobCounts): string =>
  `${formatNumber(jobs.duplicated)} of ${formatNumber(jobs.executed)}${jobs.duplicated > 0 ? ` (${formatPercent(shareOfDuplicates(jobs))})` : ""}`;

/**
 * Whether acquires overlapped the burst of jobs after a Redis pause, but never the pause itself. A queue that pauses
 * with Redis delivers no jobs, so only an in-flight acquire can be caught, and it would wait for the whole pause.
 */
function hasOnlyBursts(result: LockResult): boolean {
  const slowestMs = locksWithoutBaselines(result).flatMap(({ acquireInBursts }) => acquireInBursts?.maxMs ?? []);
  const pausesMs = result.faults.filter(isPauseFault).flatMap((fault) => lengthOfFaultMs(fault) ?? []);
  if (result.config.queueOn !== "lock" || slowestMs.length === 0 || pausesMs.length === 0) return false;
  return Math.max(...slowestMs) < Math.min(...pausesMs) / 2;
}

/** Builds the notes that explain how a lock report's metrics were measured. */
export function explainMeasurementMethods(result: LockResult): string[] {
  return [
    ...explainBenchmarks(result),
    ...explainMissingPeakThroughput(result),
    ...explainBursts(result),
    ...explainRedeliveryCheck(result),
    ...nameHarmlessFaults(result),
  ];
}

const explainBursts = (result: LockResult): string[] =>
  !result.latency && hasOnlyBursts(result) && result.faults.some(({ name }) => name === "redis-pause")
    ? ["No lock request overlapped a pause, because the queue pauses with Redis. Use --queue-on own to separate them."]
    : [];

function explainRedeliveryCheck(result: LockResult): string[] {
  const [literal, control] = [result.arms.find(isBaselineWithoutDoneCheck), mainBaseline(result)];
  if (!literal || !control || literal === control || literal.jobs.duplicated === 0) return [];
  const stopped = listDuplicateCauses([literal]).filter(
    (cause) => cause !== UNKNOWN_CAUSE && !listDuplicateCauses([control]).includes(cause),
  );
  const also = stopped.length === 0 ? "" : `, some because of ${joinWithAnd(stopped.map(duplicateCauseLabel))}`;
  return [
    `The handler skips a job that is already done${result.plan.handler === "done marker" ? "" : ", or was redelivered to another worker"}. Without this check and without a lock, ${plural(literal.jobs.duplicated, "job")} ran twice${also}.`,
  ];
}

function nameHarmlessFaults(result: LockResult): string[] {
  const { arms, faults } = result;
  // Call no fault harmless unless a no-lock baseline ran: the lock may simply have prevented that fault's duplicates.
  if (mainBaseline(result)?.jobs.duplicatesByCause === undefined) return [];
  const causes = listDuplicateCauses(arms);
  const injected = new Set(faults.filter(({ injectedAtMs }) => injectedAtMs !== null).map(({ name }) => name));
  const harmless = [...injected].filter((name) => !causes.includes(name));
  if (harmless.length === 0) return [];
  const timedByRedis = locksWithoutBaselines(result).filter(({ sendsTimeOfDay }) => sendsTimeOfDay === false);
  const names = joinWithAnd(timedByRedis.map(lockColumnHeading));
  const why =
    harmless.includes("worker-clock") && timedByRedis.length > 0
      ? ` The commands of ${names} contain no timestamp, so only Redis's clock decides when the lock expires.`
      : "";
  return [`${capitalizeFirstWord(joinWithAnd(harmless.map(duplicateCauseLabel)))} caused no duplicate.${why}`];
}

export function explainBacklog(result: LockResult): string[] {
  const behind = result.arms.filter((arm) => !isBaselineWithoutDoneCheck(arm) && hasGrowingBacklog(arm));
  if (behind.length === 0) return [];
  const shares = behind.map((arm) => {
    const { grewBy = 0, arrived = 0 } = arm.backlog ?? {};
    return `${lockColumnHeading(arm)}: by ${formatNumber(grewBy)} while ${formatNumber(arrived)} jobs arrived`;
  });
  return [`The backlog grew (${shares.join("; ")}). ${adviseOnBacklog(result)}`];
}

/** The utilization of the workers' job slots above which random arrivals cause long queueing delays. */
const FULL_SLOTS = 0.8;

function adviseOnBacklog(result: LockResult): string {
  const { config, advice, arms } = result;
  const [workers, concurrency] = [Number(config.workers), Number(config.concurrency)];
  const saturation = arms.map(({ machine }) => machine && findSaturatedResource(machine)).find(Boolean);
  if (saturation) return `The machine could not keep up: ${saturation.why}. Use a lower --rate.`;
  // Little's law: the average number of running jobs is their rate times their duration.
  const running = advice.lockWorthIt.product ?? 0;
  if (!(running > FULL_SLOTS * workers * concurrency)) return "In a longer run, jobs would wait even longer.";
  const suggested = Math.ceil((1.5 * running) / workers);
  return `This rate needs about ${formatNumber(running)} concurrent jobs, and the workers have ${plural(workers * concurrency, "slot")}. Use --concurrency ${suggested}, or more --workers.`;
}
