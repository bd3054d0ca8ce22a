import type { Covered } from "../search/strategy.ts";

/** The property that is not tested if the first pass did not run, or ran out of time. */
export const FIRST_PASS = "each fault at each kind of command";

type Kinds = Pick<Covered, "kinds" | "kindsCovered">;

export const describeMissed = ({ kinds, kindsCovered }: Kinds): string =>
  `${kinds - kindsCovered} of ${kinds} kinds of commands did not get each fault`;

/** The entry of `leftOut` for a first pass that needs more than the given number of schedules. */
export const describeTooFew = (schedules: number, covered: Kinds): string =>
  `with ${schedules} schedules, ${describeMissed(covered)}`;
