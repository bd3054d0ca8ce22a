import { mergeLatencies } from "../statistics/histogram.ts";
import { rateOverRounds } from "../statistics/intervals.ts";
import { mean } from "../statistics/quantiles.ts";
import { sum, sumsOf } from "../statistics/sums.ts";
import type { ArmFigures, Contention, JobCounts, Power } from "./lock-schema.ts";

/**
 * The figures of several rounds, of one run or of several. Distributions and counts are exact. How late jobs started is left out, because a round
 * has only percentiles of it.
 */
export function addFigures(rounds: readonly ArmFigures[], seed: number): ArmFigures {
  const valuesOf = <Key extends keyof ArmFigures>(key: Key) => rounds.map((round) => round[key]);
  const cycles = rounds.flatMap(({ cyclesPerSecond }) => cyclesPerSecond ?? []);
  return {
    jobs: addJobs(valuesOf("jobs"), seed),
    throughputPerMin: mean(valuesOf("throughputPerMin")) ?? 0,
    acquire: mergeLatencies(valuesOf("acquire")),
    acquireOutsideFaults: mergeLatencies(valuesOf("acquireOutsideFaults")),
    response: mergeLatencies(valuesOf("response")),
    service: mergeLatencies(valuesOf("service")),
    starts: { ...sumsOf(valuesOf("starts"), "late", "dropped", "droppedInFaults"), lateP50Ms: null, lateP99Ms: null },
    ...sumsOf(rounds, "refusedDeliveries", "crashes"),
    cyclesPerSecond: mean(cycles),
    ...addContention(rounds.flatMap(({ contention }) => contention ?? [])),
  };
}

function addContention(rounds: readonly Contention[]): Pick<ArmFigures, "contention"> {
  if (rounds.length === 0) return {};
  const traced = rounds.flatMap(({ commandsPerHold }) => commandsPerHold ?? []);
  const orphans = rounds.flatMap(({ longestOrphanMs }) => longestOrphanMs ?? []);
  return {
    contention: {
      waits: mergeLatencies(rounds.map(({ waits }) => waits)),
      nextGrants: mergeLatencies(rounds.map(({ nextGrants }) => nextGrants)),
      ...sumsOf(rounds, "splitVotes", "unseenDeadGrants"),
      commandsPerHold:
        traced.length === 0
          ? null
          : { ...sumsOf(traced, "holds", "total"), most: Math.max(...traced.map(({ most }) => most)) },
      longestOrphanMs: orphans.length === 0 ? null : Math.max(...orphans),
    },
  };
}

function addJobs(rounds: readonly JobCounts[], seed: number): JobCounts {
  const clusters = rounds.map(({ duplicated, executed }) => ({ seen: duplicated, n: executed }));
  const { rate, interval } = rateOverRounds(clusters, { seed });
  const optional = (count: "lostUpdates" | "harmedRows") =>
    rounds.some((jobs) => jobs[count] !== undefined) ? sum(rounds, (jobs) => jobs[count] ?? 0) : undefined;
  return {
    ...sumsOf(rounds, "offered", "executed", "skipped", "dropped", "lost", "duplicated"),
    ...sumsOf(rounds, "concurrentDuplicates", "sequentialDuplicates", "inherentDuplicates"),
    duplicateRate: rate,
    duplicateRate95: [...interval],
    maxExecutionsOfOneJob: Math.max(0, ...rounds.map(({ maxExecutionsOfOneJob }) => maxExecutionsOfOneJob)),
    lostUpdates: optional("lostUpdates"),
    harmedRows: optional("harmedRows"),
  };
}

/** What the control must show. 0 cases with a lock and 5 without one have a one-sided p of 0.03. */
export const ENOUGH = { concurrentDuplicates: 5, faultWindows: 2 } as const;

/** Whether the control had enough duplicates. If it had not, a lock that does nothing would have passed too. */
export function powerOfCounts(counts: Omit<Power, "enough">): Power {
  const { concurrentDuplicatesInControl, faultWindows } = counts;
  return {
    concurrentDuplicatesInControl,
    faultWindows,
    enough: concurrentDuplicatesInControl >= ENOUGH.concurrentDuplicates && faultWindows >= ENOUGH.faultWindows,
  };
}
