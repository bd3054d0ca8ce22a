import { UsageError } from "../core/errors.ts";

/** The version of the generator, which turns a seed and an index into a schedule. Increase it whenever that mapping changes. */
export const GENERATOR = 8;
/** The first generator that checks applications against a sequential baseline. */
const FIRST_BASELINE_GENERATOR = 5;
export const hasSequentialBaseline = (generator = GENERATOR): boolean => generator >= FIRST_BASELINE_GENERATOR;
/** The first generator whose schedules can leave an application's short timers pending from one step to the next. */
const FIRST_PENDING_TIMERS_GENERATOR = 6;
export const hasPendingTimers = (generator = GENERATOR): boolean => generator >= FIRST_PENDING_TIMERS_GENERATOR;
/** The first generator whose schedules can keep an application's replica offline for months, and skip the repetitions of its timers. */
const FIRST_ABSENCE_GENERATOR = 7;
export const hasAbsences = (generator = GENERATOR): boolean => generator >= FIRST_ABSENCE_GENERATOR;
/** The first generator that recognizes a drift guard by experiment. Earlier ones go by the error's text, and always redeliver the message. */
const FIRST_DRIFT_EXPERIMENT_GENERATOR = 7;
export const hasDriftExperiment = (generator = GENERATOR): boolean => generator >= FIRST_DRIFT_EXPERIMENT_GENERATOR;
/** The first generator that asks the sequential baseline whether a pending timer can explain an action without effect. */
const FIRST_DEFERRAL_CONTROL_GENERATOR = 7;
export const hasDeferralControl = (generator = GENERATOR): boolean => generator >= FIRST_DEFERRAL_CONTROL_GENERATOR;
/** The first generator that begins with systematic schedules, lets no `view()` finish a sync, and lets an absence reach `maxOfflineMs`. */
const FIRST_OPENING_GENERATOR = 8;
export const hasOpening = (generator = GENERATOR): boolean => generator >= FIRST_OPENING_GENERATOR;
/** The sequential baselines of all earlier generators follow the rules of generator 7. */
export const baselineGeneratorOf = (generator = GENERATOR): number => Math.max(generator, FIRST_OPENING_GENERATOR - 1);
export const OLDEST_GENERATOR = 2;

/** @throws UsageError if this version of Holdfast cannot make the schedules of the seed */
export function refuseOtherGenerator(generator: number | undefined): void {
  if (generator === undefined || (generator >= OLDEST_GENERATOR && generator <= GENERATOR)) return;
  const release = generator === 1 ? "commit acc76cc of Holdfast" : "the version of Holdfast that printed the seed";
  throw new UsageError(
    `The seed belongs to schedule generator ${generator}. This version has generators ${OLDEST_GENERATOR} to ${GENERATOR}, which produce different schedules from the same seed. ` +
      `To repeat a failure, run its file in counterexamples/ with harness replay, or use ${release}. For a new run, use --generator ${GENERATOR}.`,
    { code: "OTHER_GENERATOR" },
  );
}
