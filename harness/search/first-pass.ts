import { count } from "../core/words.ts";
import type { Covered } from "./strategy.ts";

/** The property that is not tested if the first pass did not run, or ran out of time. */
export const FIRST_PASS = "each fault at each kind of command";

type Kinds = Pick<Covered, "kinds" | "kindsCovered">;

export const describeMissed = ({ kinds, kindsCovered }: Kinds): string =>
  `${kinds - kindsCovered} of ${kinds} kinds of commands were not tested with every fault`;

/** The entry of `leftOut` for a first pass that needs more than the given number of schedules. */
export const describeTooFew = (schedules: number, covered: Kinds): string =>
  `with ${schedules} schedules, ${describeMissed(covered)}`;

/**
 * Says how much a search needs whose time was over before its first pass.
 * @param left the schedules of the first pass that did not run
 */
export function describeNeededTime(left: number, spent: { schedules: number; cpuMs: number }): string {
  const option = estimateTimeOption(spent.schedules + left, { schedules: spent.schedules, ms: spent.cpuMs });
  return `Trying each fault once needs ${count(left, "more schedule")}: rerun with ${option}.`;
}

/** The `--time` that this many schedules need, at the speed of those that ran. */
export function estimateTimeOption(schedules: number, spent: { schedules: number; ms: number }): string {
  const neededMs = (spent.ms / Math.max(1, spent.schedules)) * schedules;
  return `--time ${Math.max(1, Math.ceil((TIME_MARGIN * neededMs) / 1000))}s`;
}

/** The schedules that are left may be slower than those that ran. */
const TIME_MARGIN = 1.5;
