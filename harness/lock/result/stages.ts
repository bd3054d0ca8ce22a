// The figures of each stage of a load. A job belongs to the stage in which it was due to arrive, however late it ran.
import type { LoadStage } from "../../contracts/lock-plan.ts";
import { endOfRoundNs } from "../../history/fault-windows.ts";
import type { StageFigures } from "../../results/lock-schema.ts";
import { summariseLatencies } from "../../statistics/histogram.ts";
import { sum } from "../../statistics/sums.ts";
import { formatStage, meanPerMinute, totalMs } from "../plan/stages.ts";
import { plannedNs } from "./lock-calls.ts";
import type { RoundMeasurements } from "./round-facts.ts";

export function measureStages(facts: RoundMeasurements, stages: readonly LoadStage[]): StageFigures[] {
  const arrivals = [...facts.index.arrivals].flatMap(([job, arrival]) => {
    const atNs = plannedNs(arrival);
    return atNs === undefined ? [] : { job, atNs };
  });
  const changes = [
    ...arrivals.map(({ atNs }) => ({ atNs, by: 1 })),
    ...facts.begunNs.map((atNs) => ({ atNs, by: -1 })),
  ].sort((a, b) => a.atNs - b.atNs);
  const startOf = (index: number): number => facts.loadStartNs + 1e6 * totalMs(stages.slice(0, index));
  const isBurst = findBursts(stages);

  /** The time from a burst's end until no more jobs wait than at its start, or else until the round ends. */
  function measureDrainMs(last: number): number {
    const [startNs, endNs] = [startOf(isBurst.lastIndexOf(false, last) + 1), startOf(last + 1)];
    let excess = sum(changes, ({ atNs, by }) => (atNs >= startNs && atNs < endNs ? by : 0));
    if (excess <= 0) return 0;
    for (const { atNs, by } of changes) {
      if (atNs >= endNs) excess += by;
      if (excess <= 0) return (atNs - endNs) / 1e6;
    }
    return Math.max(0, endOfRoundNs(facts.index) - endNs) / 1e6;
  }

  return stages.map((stage, index) => {
    const [startNs, endNs] = [startOf(index), startOf(index + 1)];
    const jobs = new Set(arrivals.filter(({ atNs }) => atNs >= startNs && atNs < endNs).map(({ job }) => job));
    const summarise = (byJob: ReadonlyMap<string, number>) =>
      summariseLatencies([...jobs].flatMap((job) => byJob.get(job) ?? []));
    const acquires = facts.freeKeyAcquires.filter(({ job }) => job !== undefined && jobs.has(job));
    return {
      stage: formatStage(stage),
      offered: jobs.size,
      acquireOutsideFaults: summariseLatencies(acquires.map(({ tookNs }) => tookNs)),
      grant: summarise(facts.jobWaitsNs),
      response: summarise(facts.responsesNs),
      drainMs: isBurst[index] && !isBurst[index + 1] ? measureDrainMs(index) : undefined,
    };
  });
}

/** Says for each stage whether its rate is above the mean of the whole load. Adjacent ones are one burst. */
export function findBursts(stages: readonly LoadStage[]): boolean[] {
  const total = sum(stages, (stage) => meanPerMinute(stage) * stage.durationMs);
  return stages.map((stage) => meanPerMinute(stage) * totalMs(stages) > total);
}
