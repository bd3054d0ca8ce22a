import { UsageError } from "../core/errors.ts";

/** The version of the generator, which turns a seed and an index into a schedule. Increase it whenever that mapping changes. */
export const GENERATOR = 9;
export const OLDEST_GENERATOR = 2;

/** Every difference between generators: each rule, and the first generator that follows it. Stored seeds and counterexamples name their generator. */
const FIRST_GENERATOR_BY_RULE = {
  /** Some schedules repeat an operation. */
  repeatsOperations: 3,
  /** Some schedules use many keys. */
  hasWideSchedules: 4,
  /** On a FIFO network, a late message cannot overtake another. */
  keepsLateMessagesInOrder: 4,
  /** Applications are checked against a sequential baseline. */
  hasSequentialBaseline: 5,
  /** An application's short timers can stay pending from one step to the next. */
  leavesTimersPending: 6,
  /** A replica can stay offline for months, and the repetitions of its timers are skipped. */
  hasAbsences: 7,
  /** A drift guard is recognized by experiment. Earlier generators go by the error's text, and always redeliver the message. */
  hasDriftExperiment: 7,
  /** The sequential baseline decides whether a pending timer can explain an action without effect. */
  hasDeferralControl: 7,
  /** A search begins with systematic schedules (see replicas/opening.ts). */
  hasOpening: 8,
  /** An asynchronous `view()` does not finish the sync under test. */
  readsViewBesideSync: 8,
  /** An absence can last almost `maxOfflineMs`. */
  reachesMaxOffline: 8,
  /** A row that loses a field is a lost update. */
  detectsLostFields: 8,
  /** A sequential baseline syncs before its first action if the schedule did. */
  repeatsFirstSync: 8,
  /** Shrinking an application's failure has a time limit. */
  limitsShrinking: 8,
  /** A device's requests have a browser's headers, such as `Origin`. */
  sendsBrowserHeaders: 9,
  /** A browser answers requests from its HTTP cache. */
  hasHttpCache: 9,
  /** A response's headers and chunks are separate messages, unless the server writes them all at the same instant. */
  streamsResponses: 9,
  /** A failure is not reported if a caught exception shows that the device lacked a browser API. */
  rulesOutMissingApis: 9,
  /** An edit during a sync is compared with the same edit just before and just after that sync. */
  checksEditsDuringSync: 9,
  /** A timer that has nothing to do with syncing neither excuses an action nor ends the wait for a sync. */
  ignoresIdleTimers: 9,
} as const;

export type GeneratorRules = Readonly<Record<keyof typeof FIRST_GENERATOR_BY_RULE, boolean>>;

export function rulesOf(generator = GENERATOR): GeneratorRules {
  const entries = Object.entries(FIRST_GENERATOR_BY_RULE).map(([rule, first]) => [rule, generator >= first]);
  return Object.fromEntries(entries);
}

/** The sequential baselines of all earlier generators follow the rules of generator 7. */
export const baselineGeneratorOf = (generator = GENERATOR): number => Math.max(generator, 7);
/** The fault-free runs before the search of an earlier generator follow the rules of generator 8. */
export const profileGeneratorOf = (generator = GENERATOR): number => Math.max(generator, 8);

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
