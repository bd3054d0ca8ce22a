import { TALLY_MS } from "../../contracts/history.ts";
import type { LockPlan, PlannedArm } from "../../contracts/lock-plan.ts";
import { mergeRoundMetrics } from "../../results/add-figures.ts";
import type { AcquireChartPoints, ArmFigures, ArmResult, SeriesPoint } from "../../results/lock-schema.ts";
import { latencyAtPercentiles, summariseLatencies } from "../../statistics/histogram.ts";
import { hasEnoughSamples, quantile, sorted, tailQuantile } from "../../statistics/quantiles.ts";
import { sampleByRank } from "../../statistics/rank-sample.ts";
import { summarizeEnqueueLag } from "../../statistics/starts.ts";
import { sum } from "../../statistics/sums.ts";
import { analyzeLockRound } from "../checks/round.ts";
import { summarizeContention } from "./contention.ts";
import { readMachineUsage } from "./machine-usage.ts";
import { readRedisUsage, sendsWallClockTimestamp } from "./redis-usage.ts";
import { plannedArrivalsNs, type RoundMeasurements } from "./round-facts.ts";
import { measureStages } from "./stages.ts";
import { mergeTalliedLatencies, type Tally } from "./tallies.ts";

/** Computes the metrics of one lock or baseline: per round, in total, and as chart series. */
export function computeLockOrBaselineMetrics(
  arm: PlannedArm,
  facts: readonly RoundMeasurements[],
  plan: LockPlan,
): ArmResult {
  const shortestStepMs = facts.some(({ tallies }) => tallies.length > 0) ? TALLY_MS : 0;
  const stepMs = Math.max(shortestStepMs, seriesStepMs(sum(facts, ({ loadNs }) => loadNs) / 1e6));
  const rounds = facts.map((each) => ({ ...figuresOf(each, plan), round: each.round, loadStartNs: each.loadStartNs }));
  return {
    name: arm.name,
    lock: arm.lock.name,
    role: arm.role,
    changedDefaults: arm.changedDefaults?.map((each) => ({ ...each })),
    ttlMs: arm.ttlMs,
    givenTtlMs: arm.role === "lock" ? findGivenTtlMs(facts, plan) : undefined,
    ...mergeRoundMetrics(rounds),
    sendsTimeOfDay: sendsWallClockTimestamp(facts.map(({ index }) => index)),
    starts: summarizeEnqueueLag(facts.flatMap(({ starts }) => starts)),
    rounds,
    seriesStepMs: stepMs,
    series: facts.flatMap((each) => seriesOf(each, stepMs)),
    acquires: arm.role === "lock" ? acquirePointsOf(facts) : undefined,
  };
}

function findGivenTtlMs(facts: readonly RoundMeasurements[], plan: LockPlan): ArmResult["givenTtlMs"] {
  const rounds = facts.map(({ index }) => analyzeLockRound(index.armRound, plan));
  const seenMs = rounds.flatMap((round) => round.longestTtlMs() ?? []);
  if (seenMs.length > 0) return Math.max(...seenMs);
  return rounds.some(({ capabilities }) => capabilities.choosesTtl) ? null : undefined;
}

function figuresOf(facts: RoundMeasurements, plan: LockPlan): ArmFigures {
  const loadMs = facts.loadNs / 1e6;
  const { contention, referencesNs } = facts;
  return {
    jobs: facts.jobs,
    throughputPerMin: loadMs > 0 ? facts.achieved / (loadMs / 60_000) : 0,
    backlog: facts.backlog,
    grant: summariseLatencies(facts.grantsNs),
    redisUsage: readRedisUsage(facts.index),
    ...callLatenciesOf(facts),
    acquireInBursts: summariseLatencies(facts.acquiresInBurstsNs),
    coldCalls: facts.coldCalls,
    reference: referencesNs && {
      besideAcquire: summariseLatencies(referencesNs.acquire),
      besideRelease: summariseLatencies(referencesNs.release),
    },
    response: summariseLatencies([...facts.responsesNs.values()]),
    service: summariseLatencies(facts.servicesNs),
    starts: summarizeEnqueueLag(facts.starts),
    refusedDeliveries: facts.refusedDeliveries,
    crashes: facts.crashes,
    cyclesPerSecond: plan.load.kind === "max" && loadMs > 0 ? facts.cycles / (loadMs / 1000) : null,
    contention: contention && summarizeContention(contention),
    leases: facts.leases,
    hotKeys: facts.hotKeys,
    machine: readMachineUsage(facts.index),
    failover: facts.failover,
    stages: plan.load.kind === "open" && plan.load.stages ? measureStages(facts, plan.load.stages) : undefined,
    figures: { failedCalls: facts.freeKeyAcquires.filter(({ outcome }) => outcome !== "granted").length },
  };
}

function callLatenciesOf(facts: RoundMeasurements): Pick<ArmFigures, "acquire" | "acquireOutsideFaults" | "release"> {
  const { tallies } = facts;
  if (tallies.length > 0) {
    // `--rate max` injects no faults.
    const acquire = mergeTalliedLatencies(tallies, "acquireHdr");
    return { acquire, acquireOutsideFaults: acquire, release: mergeTalliedLatencies(tallies, "releaseHdr") };
  }
  return {
    acquire: summariseLatencies(facts.acquires.map(({ tookNs }) => tookNs)),
    acquireOutsideFaults: summariseLatencies(facts.freeKeyAcquires.map(({ tookNs }) => tookNs)),
    release: summariseLatencies(facts.releasesNs),
  };
}

/** How many single calls a chart can show. */
const MAX_CALLS = 1_200;

/**
 * Downsamples the acquire calls for the latency chart: half of the points are the slowest calls, and half are spread
 * evenly over the rest.
 */
function acquirePointsOf(facts: readonly RoundMeasurements[]): AcquireChartPoints {
  const all = facts.flatMap(({ acquires, round, loadStartNs }) =>
    acquires.map((acquire) => ({ ...acquire, round, atMs: (acquire.atNs - loadStartNs) / 1e6 })),
  );
  const slowest = all.toSorted((a, b) => b.tookNs - a.tookNs);
  const others = slowest.slice(MAX_CALLS / 2);
  const each = Math.max(1, Math.ceil(others.length / (MAX_CALLS / 2)));
  const shown = [...slowest.slice(0, MAX_CALLS / 2), ...others.filter((_, index) => index % each === 0)];
  const points = (wanted: string) =>
    shown
      .filter(({ outcome }) => outcome === wanted)
      .map(({ round, atMs, tookNs }): [number, number, number] => [
        round,
        Math.round(atMs),
        Number((tookNs / 1e6).toPrecision(3)),
      ]);
  return { granted: points("granted"), refused: points("refused"), failed: points("failed") };
}

/** Chooses a chart's time bucket: 100 ms for up to a minute of load, and wider buckets for longer runs. */
function seriesStepMs(loadMs: number): number {
  const steps = [100, 1_000, 10_000, 60_000, 600_000];
  return steps.find((step) => loadMs / step <= MAX_POINTS) ?? 3_600_000;
}

/** The greatest number of points in a chart. */
const MAX_POINTS = 600;

/** How many duplicates of one point keep their own time, for the marks in the chart. */
const MAX_TIMED_DUPLICATES = 5;

/** Builds a round's time series of job counts and acquire latency, from the start of the load to the last event. */
function seriesOf(facts: RoundMeasurements, stepMs: number): SeriesPoint[] {
  const { round, loadStartNs, loadNs } = facts;
  const stepOf = (atNs: number) => Math.max(0, Math.floor((atNs - loadStartNs) / 1e6 / stepMs));
  const offered = tally(plannedArrivalsNs(facts.index), stepOf);
  const achieved = tally(facts.completedNs, stepOf);
  const duplicates = Map.groupBy(facts.repeatedNs, stepOf);
  const acquires = new Map<number, number[]>();
  for (const { atNs, tookNs } of facts.acquires) {
    const step = stepOf(atNs);
    acquires.getOrInsertComputed(step, () => []).push(tookNs);
  }
  const tallies = Map.groupBy(facts.tallies, ({ startNs, endNs }) => stepOf((startNs + endNs) / 2));
  const lastOfLoad = Math.ceil(loadNs / 1e6 / stepMs) - 1;
  const last = Math.max(lastOfLoad, ...[offered, achieved, duplicates, acquires].flatMap((map) => [...map.keys()]));
  return Array.from({ length: last + 1 }, (_, step) => ({
    atMs: step * stepMs,
    round,
    offered: offered.get(step) ?? 0,
    achieved: achieved.get(step) ?? 0,
    duplicates: duplicates.get(step)?.length ?? 0,
    duplicatesAtMs: duplicates
      .get(step)
      ?.slice(0, MAX_TIMED_DUPLICATES)
      .map((atNs) => Math.round((atNs - loadStartNs) / 1e5) / 10),
    ...(tallies.size > 0 ? talliedBand(tallies.get(step) ?? []) : acquireBand(acquires.get(step) ?? [])),
  }));
}

function tally(times: readonly number[], stepOf: (atNs: number) => number): Map<number, number> {
  const counts = new Map<number, number>();
  for (const atNs of times) counts.set(stepOf(atNs), (counts.get(stepOf(atNs)) ?? 0) + 1);
  return counts;
}

type Band = Pick<SeriesPoint, "acquireP50Ms" | "acquireP90Ms" | "acquireP99Ms" | "acquireMaxMs" | "acquireSample">;

function acquireBand(tookNs: readonly number[]): Band {
  const values = sorted(tookNs);
  const inMs = (valueNs: number | null) => (valueNs === null ? null : valueNs / 1e6);
  return {
    acquireP50Ms: inMs(quantile(values, 0.5)),
    acquireP90Ms: inMs(tailQuantile(values, 0.9)),
    acquireP99Ms: inMs(tailQuantile(values, 0.99)),
    acquireMaxMs: inMs(quantile(values, 1)),
    acquireSample: sampleByRank(values.length, (shares) => shares.map((share) => quantile(values, share)! / 1e6)),
  };
}

function talliedBand(tallies: readonly Tally[]): Band {
  const { count, p50Ms, p90Ms, p99Ms, maxMs, hdr } = mergeTalliedLatencies(tallies, "acquireHdr");
  const readMs = (shares: number[]): number[] =>
    latencyAtPercentiles(
      hdr,
      shares.map((share) => 100 * share),
    ).map(({ valueMs }) => valueMs);
  return {
    acquireP50Ms: p50Ms,
    acquireP90Ms: hasEnoughSamples(count, 0.9) ? p90Ms : null,
    acquireP99Ms: hasEnoughSamples(count, 0.99) ? p99Ms : null,
    acquireMaxMs: maxMs,
    acquireSample: sampleByRank(count, readMs),
  };
}
