// A time limit alone would make a search shallower on a slow machine. So a default search continues until it has run a
// minimum number of schedules.
import { estimateTimeOption } from "./first-pass.ts";

/**
 * The minimum schedules per search, chosen from the detection rates of `npm run soak -- generated-replicas` and
 * `npm run soak -- depth`. A lock's is what an idle machine runs in the default time.
 */
export const MIN_SCHEDULES = { lock: 500, replicas: 1_000, simulation: 2_000 } as const;
/** A default search of replicas or of a simulation gives up on the minimum after this time. */
export const MAX_DEFAULT_SEARCH_MS = 60_000;

/** The warning for a search that timed out before running the minimum number of schedules. */
export function describeShallowSearch(
  subject: string,
  spent: { schedules: number; ms: number },
  minimum: number,
): string {
  const [ran, needed] = [spent.schedules, minimum].map((count) => count.toLocaleString("en"));
  return `There was only time for ${ran} schedules of ${subject}, so bugs may be missed. The minimum of ${needed} needs ${estimateTimeOption(minimum, spent)}.`;
}
