import { UsageError } from "../core/errors.ts";

/**
 * The version of the generator, which makes a schedule of a seed and an index. It grows when the same two numbers give
 * an existing adapter another schedule.
 */
export const GENERATOR = 5;
/** From this one on, calm runs judge an application, and some of its schedules are made for them. */
const FIRST_CALM_GENERATOR = 5;
export const hasCalmRuns = (generator = GENERATOR): boolean => generator >= FIRST_CALM_GENERATOR;
/** The oldest one that this version still has. */
export const OLDEST_GENERATOR = 2;

/** @throws UsageError if this version of Holdfast cannot make the schedules of the seed */
export function refuseOtherGenerator(generator: number | undefined): void {
  if (generator === undefined || (generator >= OLDEST_GENERATOR && generator <= GENERATOR)) return;
  const release = generator === 1 ? "commit acc76cc of Holdfast" : "the version of Holdfast that printed the seed";
  throw new UsageError(
    `The seed belongs to schedule generator ${generator}. This version has generators ${OLDEST_GENERATOR} to ${GENERATOR}, which make other schedules of it. ` +
      `To repeat a failure, run its file in counterexamples/ with harness replay, or use ${release}. For a new run, use --generator ${GENERATOR}.`,
    { code: "OTHER_GENERATOR" },
  );
}
