import { flagName } from "../core/config/option.ts";
import type { AssertionResult } from "./assertion-schema.ts";
import { hasGrowingBacklog } from "./backlog.ts";
import type { ParameterSweep, SaturationPoint, SweepPoint } from "./lock-schema.ts";

/** The flag of a swept option, such as `--clock-offset`. */
export const flagOfSweep = (of: ParameterSweep["of"]): string => `--${flagName(of)}`;

/** Groups sweep measurements by the name of their lock or baseline. */
export const groupSweepPointsByLock = (points: readonly SweepPoint[]): Map<string, SweepPoint[]> =>
  Map.groupBy(points, ({ name }) => name);

/** The first limit that a step did not keep, or did not provably keep. */
export const findMissedLimit = ({ assertions = [] }: Pick<SweepPoint, "assertions">): AssertionResult | undefined =>
  assertions.find(({ state }) => state === "violated") ?? assertions.find(({ state }) => state !== "held");

/**
 * Finds the knee of a rate sweep: the lowest rate at which the backlog grew or a limit was missed, and the highest
 * rate below that.
 * If the backlog grew at 400/s but not at 350/s or 450/s, the sustained rate is 350/s: 450/s was luck.
 */
export function findSaturationPoint(
  points: readonly Pick<SweepPoint, "backlog" | "value" | "assertions">[],
): Omit<SaturationPoint, "arm"> {
  const failed = points.filter((point) => hasGrowingBacklog(point) || findMissedLimit(point)).map(({ value }) => value);
  const lowestFailed = Math.min(...failed);
  const held = points.map(({ value }) => value).filter((value) => value < lowestFailed);
  return {
    heldPerSecond: held.length === 0 ? null : Math.max(...held),
    failedPerSecond: failed.length === 0 ? null : lowestFailed,
  };
}
