import { formatCountWithNoun } from "../core/words.ts";
import type { FaultCoverage } from "./strategy.ts";

/**
 * The name of the property that is reported as not tested if a search ends before it has tried each fault at each kind
 * of command.
 */
export const FAULT_COVERAGE_PROPERTY = "each fault at each kind of command";

type Kinds = Pick<FaultCoverage, "kinds" | "kindsCovered">;

export const describeUntestedCommandKinds = ({ kinds, kindsCovered }: Kinds): string =>
  `${kinds - kindsCovered} of ${kinds} kinds of commands were not tested with every fault`;

/** The "not tested" note for a search whose `--schedules` is too small to try each fault at each kind of command. */
export const describeTooFewSchedules = (schedules: number, covered: Kinds): string =>
  `with ${schedules} schedules, ${describeUntestedCommandKinds(covered)}`;

/**
 * Suggests a `--time` for a search that timed out before trying each fault once.
 * @param left how many more schedules that would have taken
 */
export function suggestLongerSearchTime(left: number, spent: { schedules: number; cpuMs: number }): string {
  const option = estimateTimeOption(spent.schedules + left, { schedules: spent.schedules, ms: spent.cpuMs });
  return `Trying each fault once needs ${formatCountWithNoun(left, "more schedule")}: rerun with ${option}.`;
}

/** Suggests a `--time` option for this many schedules, based on the speed so far. */
export function estimateTimeOption(schedules: number, spent: { schedules: number; ms: number }): string {
  const neededMs = (spent.ms / Math.max(1, spent.schedules)) * schedules;
  return `--time ${Math.max(1, Math.ceil((TIME_MARGIN * neededMs) / 1000))}s`;
}

/**
 * The safety factor for a suggested `--time`, because the remaining schedules may be slower than the completed ones.
 */
const TIME_MARGIN = 1.5;
