import { groupBy } from "../core/collections.ts";
import { addFigures, hasGrowingBacklog } from "./add-figures.ts";
import type { ArmFigures, Knee, Sweep, SweepPoint } from "./lock-schema.ts";

/** Merges sweep measurements that have the same lock and swept value, and sorts them by that value. */
export function unitePoints(points: readonly SweepPoint[]): SweepPoint[] {
  return [...groupBy(points, ({ name, value }) => `${name}\n${value}`).values()]
    .map((same) => {
      const rounds = same.flatMap((point) => point.rounds);
      return same.length === 1 ? same[0]! : { ...same[0]!, ...addFigures(rounds), rounds };
    })
    .sort((a, b) => a.value - b.value);
}

/** Groups sweep measurements by the name of their lock or baseline. */
export const groupByArm = (points: readonly SweepPoint[]): Map<string, SweepPoint[]> =>
  groupBy(points, ({ name }) => name);

export function assembleSweep(of: Sweep["of"], parts: readonly SweepPoint[]): Sweep {
  const points = unitePoints(parts);
  if (of !== "rate") return { of, points };
  return { of, points, knees: [...groupByArm(points)].map(([arm, own]) => ({ arm, ...findKnee(own) })) };
}

/**
 * Finds the knee of a rate sweep: the lowest rate at which the backlog grew, and the highest rate below that.
 * If the backlog grew at 400/s but not at 350/s or 450/s, the sustained rate is 350/s: 450/s was luck.
 */
export function findKnee(points: readonly (Pick<ArmFigures, "backlog"> & { value: number })[]): Omit<Knee, "arm"> {
  const failed = points.filter(hasGrowingBacklog).map(({ value }) => value);
  const lowestFailed = Math.min(...failed);
  const held = points.map(({ value }) => value).filter((value) => value < lowestFailed);
  return {
    heldPerSecond: held.length === 0 ? null : Math.max(...held),
    failedPerSecond: failed.length === 0 ? null : lowestFailed,
  };
}
