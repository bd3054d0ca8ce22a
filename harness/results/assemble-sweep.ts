import { mergeRoundMetrics } from "./add-figures.ts";
import type { ParameterSweep, SweepPoint } from "./lock-schema.ts";
import { findSaturationPoint, groupSweepPointsByLock } from "./sweep.ts";

/** Merges sweep measurements that have the same lock and swept value, and sorts them by that value. */
export function mergeSweepPoints(points: readonly SweepPoint[]): SweepPoint[] {
  return [...Map.groupBy(points, ({ name, value }) => `${name}\n${value}`).values()]
    .map((same) => {
      const rounds = same.flatMap((point) => point.rounds);
      return same.length === 1 ? same[0]! : { ...same[0]!, ...mergeRoundMetrics(rounds), rounds };
    })
    .sort((a, b) => a.value - b.value);
}

export function assembleSweep(of: ParameterSweep["of"], parts: readonly SweepPoint[]): ParameterSweep {
  const points = mergeSweepPoints(parts);
  if (of !== "rate") return { of, points };
  return {
    of,
    points,
    knees: [...groupSweepPointsByLock(points)].map(([arm, own]) => ({ arm, ...findSaturationPoint(own) })),
  };
}
