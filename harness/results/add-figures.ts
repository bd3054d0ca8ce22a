import { mergeLatencies } from "../statistics/histogram.ts";
import { rateOverRounds } from "../statistics/intervals.ts";
import { addCountsByName, sum, sumFields } from "../statistics/sums.ts";
import { allLockFigures } from "./figures/lock.ts";
import type {
  ArmFigures,
  FailoverFigures,
  HotKeyFigures,
  JobCounts,
  LeaseFigures,
  LockContentionMetrics,
  MachineUsage,
  RedisUsage,
  StageFigures,
  StatisticalPower,
} from "./lock-schema.ts";

/** The mean of one figure over the rounds that have it. */
type Mean = (values: readonly (number | null | undefined)[]) => number | null;
type Merge<Figure> = (rounds: readonly Figure[], mean: Mean) => Figure;

/** For a figure that would be misleading if it covered only some of the rounds. */
function ifInEveryRound<Figure>(merge: Merge<Figure>): Merge<Figure | undefined> {
  return (rounds, mean) => {
    const known = ifAllDefined(rounds);
    return known && merge(known, mean);
  };
}

/** For a figure that a round has only if something happened in it, such as a failover. */
function ifInAnyRound<Figure>(merge: Merge<Figure>): Merge<Figure | undefined> {
  return (rounds, mean) => {
    const known = rounds.filter((figure) => figure !== undefined);
    return known.length > 0 ? merge(known, mean) : undefined;
  };
}

const addCounts: Merge<number> = (rounds) => sum(rounds, (count) => count);
const addLatencies: Merge<ArmFigures["acquire"]> = (rounds) => mergeLatencies(rounds);

/** How each figure of a round is merged. The type demands an entry for every field, so no total can go missing. */
const MERGES: { [Name in keyof Required<ArmFigures>]: Merge<ArmFigures[Name]> } = {
  jobs: addJobs,
  throughputPerMin: (rounds, mean) => mean(rounds) ?? 0,
  backlog: ifInEveryRound((rounds) => sumFields(rounds, "grewBy", "arrived")),
  grant: ifInEveryRound(addLatencies),
  redisUsage: ifInEveryRound(addUsages),
  acquire: addLatencies,
  acquireOutsideFaults: addLatencies,
  acquireInBursts: ifInEveryRound(addLatencies),
  release: ifInEveryRound(addLatencies),
  reference: ifInEveryRound((rounds) => ({
    besideAcquire: mergeLatencies(rounds.map(({ besideAcquire }) => besideAcquire)),
    besideRelease: mergeLatencies(rounds.map(({ besideRelease }) => besideRelease)),
  })),
  response: addLatencies,
  service: addLatencies,
  // A round stores only the percentiles of its start delays, which cannot be merged.
  starts: (rounds) => ({
    ...sumFields(rounds, "late", "dropped", "droppedInFaults"),
    lateP50Ms: null,
    lateP99Ms: null,
  }),
  refusedDeliveries: addCounts,
  crashes: addCounts,
  cyclesPerSecond: (rounds, mean) => mean(rounds),
  contention: ifInAnyRound(addContention),
  leases: ifInAnyRound(addLeases),
  hotKeys: ifInEveryRound(addHotKeys),
  machine: ifInEveryRound(addMachineUsages),
  failover: ifInAnyRound(addFailovers),
  stages: ifInAnyRound(addStages),
  coldCalls: ifInAnyRound(addCounts),
  figures: ifInEveryRound(addNamedFigures),
};

function addNamedFigures(rounds: readonly Record<string, number>[], mean: Mean): Record<string, number> {
  const entries = allLockFigures.flatMap(({ name, merge }): [string, number][] => {
    const values = rounds.map((round) => round[name]);
    const known = values.filter((value) => value !== undefined);
    if (merge === undefined || known.length === 0) return [];
    return [[name, { sum: addCounts(known, mean), max: Math.max(...known), mean: mean(values) ?? 0 }[merge]]];
  });
  return Object.fromEntries(entries);
}

/**
 * Merges the figures of several rounds, from one run or several. Distributions and counts are exact.
 * @param weights how much each entry counts in a mean, if the entries stand for different lengths of load
 */
export function mergeRoundMetrics(rounds: readonly ArmFigures[], weights: readonly number[] = []): ArmFigures {
  const mean: Mean = (values) => {
    const known = values.flatMap((value, at) => (typeof value === "number" ? { value, weight: weights[at] ?? 1 } : []));
    const total = sum(known, ({ weight }) => weight);
    return total === 0 ? null : sum(known, ({ value, weight }) => value * weight) / total;
  };
  function mergeFigure<Name extends keyof ArmFigures>(name: Name): [Name, ArmFigures[Name]] {
    const values = rounds.map((round) => round[name]);
    return [name, MERGES[name](values, mean)];
  }
  const names = Object.keys(MERGES) as (keyof ArmFigures)[];
  return Object.fromEntries(names.map(mergeFigure)) as ArmFigures;
}

/** Returns the per-round values only if none is missing, because a sum over some of the rounds would be misleading. */
function ifAllDefined<Value>(values: readonly (Value | undefined)[]): Value[] | undefined {
  const known = values.filter((value) => value !== undefined);
  return known.length > 0 && known.length === values.length ? known : undefined;
}

function addUsages(rounds: readonly RedisUsage[]): RedisUsage {
  const cpuMs = ifAllDefined(rounds.map(({ cpuMs }) => cpuMs));
  return { ...sumFields(rounds, "commands"), cpuMs: cpuMs && sum(cpuMs, (ms) => ms) };
}

/**
 * Merges the figures of workers that compete for a few keys. Fairness is averaged over the rounds. A worker that gets
 * no grant in consecutive rounds has waited for all of them.
 */
function addHotKeys(rounds: readonly HotKeyFigures[], mean: Mean): HotKeyFigures {
  let starvingMs: Record<string, number> = {};
  let longestStarvationMs = 0;
  for (const round of rounds) {
    const starving = Object.entries(round.starvingMs ?? {});
    starvingMs = Object.fromEntries(starving.map(([worker, ms]) => [worker, ms + (starvingMs[worker] ?? 0)]));
    longestStarvationMs = Math.max(longestStarvationMs, round.longestStarvationMs, ...Object.values(starvingMs));
  }
  return {
    meanHoldMs: mean(rounds.map(({ meanHoldMs }) => meanHoldMs)),
    shareOfCeiling: mean(rounds.map(({ shareOfCeiling }) => shareOfCeiling)) ?? 0,
    handOver: mergeLatencies(rounds.map(({ handOver }) => handOver)),
    fairness: mean(rounds.map(({ fairness }) => fairness)),
    longestStarvationMs,
    starvingMs,
    ...sumFields(rounds, "retries"),
  };
}

function addFailovers(rounds: readonly FailoverFigures[]): FailoverFigures {
  const detectMs = [...new Set(rounds.flatMap((round) => round.detectMs ?? []))];
  return {
    ...(detectMs.length > 0 && { detectMs }),
    ...(rounds.some(({ assumesDetection }) => assumesDetection) && { assumesDetection: true }),
    downtime: mergeLatencies(rounds.map(({ downtime }) => downtime)),
    ...sumFields(rounds, "heldLocks", "lostLocks"),
  };
}

function addStages(rounds: readonly StageFigures[][]): StageFigures[] {
  return rounds[0]!.map(({ stage }, index) => {
    const same = rounds.flatMap((stages) => stages[index] ?? []);
    const drainsMs = same.flatMap(({ drainMs }) => drainMs ?? []);
    return {
      stage,
      ...sumFields(same, "offered"),
      acquireOutsideFaults: mergeLatencies(same.map(({ acquireOutsideFaults }) => acquireOutsideFaults)),
      grant: mergeLatencies(same.map(({ grant }) => grant)),
      response: mergeLatencies(same.map(({ response }) => response)),
      drainMs: drainsMs.length === 0 ? undefined : Math.max(...drainsMs),
    };
  });
}

function addLeases(rounds: readonly LeaseFigures[]): LeaseFigures {
  return {
    longestUnrenewedMs: Math.max(...rounds.map(({ longestUnrenewedMs }) => longestUnrenewedMs)),
    crashWait: mergeLatencies(rounds.map(({ crashWait }) => crashWait)),
  };
}

function addMachineUsages(rounds: readonly MachineUsage[], mean: Mean): MachineUsage {
  return {
    busyShare: mean(rounds.map(({ busyShare }) => busyShare)) ?? undefined,
    workerBusyShare: mean(rounds.map(({ workerBusyShare }) => workerBusyShare)) ?? 0,
    ...sumFields(rounds, "workerCpuMs"),
  };
}

function addContention(rounds: readonly LockContentionMetrics[]): LockContentionMetrics {
  const traced = rounds.flatMap(({ commandsPerHold }) => commandsPerHold ?? []);
  const orphans = rounds.flatMap(({ longestOrphanMs }) => longestOrphanMs ?? []);
  return {
    waits: mergeLatencies(rounds.map(({ waits }) => waits)),
    nextGrants: mergeLatencies(rounds.map(({ nextGrants }) => nextGrants)),
    ...sumFields(rounds, "splitVotes", "unseenDeadGrants"),
    commandsPerHold:
      traced.length === 0
        ? null
        : { ...sumFields(traced, "holds", "total"), most: Math.max(...traced.map(({ most }) => most)) },
    longestOrphanMs: orphans.length === 0 ? null : Math.max(...orphans),
  };
}

function addJobs(rounds: readonly JobCounts[]): JobCounts {
  const clusters = rounds.map(({ duplicated, executed }) => ({ seen: duplicated, n: executed }));
  const { rate, interval } = rateOverRounds(clusters);
  const causes = ifAllDefined(rounds.map(({ duplicatesByCause }) => duplicatesByCause));
  const optional = (count: "lostUpdates" | "harmedRows") =>
    rounds.some((jobs) => jobs[count] !== undefined) ? sum(rounds, (jobs) => jobs[count] ?? 0) : undefined;
  return {
    ...sumFields(rounds, "offered", "executed", "skipped", "dropped", "lost", "duplicated"),
    ...sumFields(rounds, "concurrentDuplicates", "sequentialDuplicates", "inherentDuplicates"),
    duplicatesByCause: causes && addCountsByName(causes),
    duplicateRate: rate,
    duplicateRate95: [...interval],
    maxExecutionsOfOneJob: Math.max(0, ...rounds.map(({ maxExecutionsOfOneJob }) => maxExecutionsOfOneJob)),
    lostUpdates: optional("lostUpdates"),
    harmedRows: optional("harmedRows"),
  };
}

/**
 * The minimum duplicates that the no-lock baseline must show. Five, against zero with the lock, give a one-sided
 * p-value of 0.03.
 */
export const MIN_BASELINE_DUPLICATES = { concurrentDuplicates: 5, faultWindows: 2 } as const;

/** Decides whether the baseline had enough duplicates. With too few, even a no-op lock would pass. */
export function assessStatisticalPower(counts: Omit<StatisticalPower, "enough">): StatisticalPower {
  const { concurrentDuplicatesInControl, faultWindows } = counts;
  return {
    concurrentDuplicatesInControl,
    faultWindows,
    enough:
      concurrentDuplicatesInControl >= MIN_BASELINE_DUPLICATES.concurrentDuplicates &&
      faultWindows >= MIN_BASELINE_DUPLICATES.faultWindows,
  };
}
