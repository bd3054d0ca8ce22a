// The schedule generator turns a seed and an index into a schedule. There is only one: a seed repeats with the release
// that printed it, while a counterexample holds its steps and replays with any later release.
import { UsageError } from "../core/errors.ts";
import { type Warning, warning } from "../verdict/warnings.ts";

/**
 * Results record this version, so that `compare` and `replay` know whether two seeds mean the same. Increase it when
 * they would not.
 */
export const GENERATOR = 10;
/** The earlier version whose stored plans can still be repeated, because most of its schedules are the same. */
const SIMILAR_GENERATOR = 9;

/** @throws UsageError if the seed was recorded with a generator whose schedules this one cannot repeat */
export function refuseOtherGenerator(generator = GENERATOR): void {
  if (generator === GENERATOR || generator === SIMILAR_GENERATOR) return;
  throw new UsageError(
    `The seed belongs to schedule generator ${generator}, and gives other schedules with this version of Holdfast. ` +
      "To repeat a failure, run its file in counterexamples/ with harness replay. For a new search, run harness converge.",
    { code: "OTHER_GENERATOR" },
  );
}

export const warnOfOtherGenerator = (generator = GENERATOR): Warning[] =>
  generator === GENERATOR
    ? []
    : [
        warning(
          "converge: other generator",
          `The seed belongs to schedule generator ${generator}, so these schedules may differ from the original ones. To repeat a failure, run its file in counterexamples/ with harness replay.`,
        ),
      ];
