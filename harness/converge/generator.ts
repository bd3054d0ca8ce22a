import { UsageError } from "../core/errors.ts";

/** The version of the generator, which turns a seed and an index into a schedule. Increase it whenever that mapping changes. */
export const GENERATOR = 9;
export const OLDEST_GENERATOR = 2;

/**
 * Maps each change in schedule generation to the generator version that introduced it, so that stored seeds and counterexamples replay
 * with their original behaviour.
 */
const FIRST_GENERATOR_BY_RULE = {
  /** Some schedules apply the same operation on two replicas. */
  repeatsOperations: 3,
  /** Some schedules draw from all of a field's keys, instead of only one or two. */
  hasWideSchedules: 4,
  /** On a FIFO network, a late message cannot overtake another. */
  keepsLateMessagesInOrder: 4,
  /** Applications are checked against a sequential baseline. */
  hasSequentialBaseline: 5,
  /** An application's short timers can stay pending from one step to the next. */
  leavesTimersPending: 6,
  /** A replica can stay offline for months. Most ticks of repeating timers are skipped during that time. */
  hasAbsences: 7,
  /**
   * An exception counts as a deliberate rejection of clock drift if the call succeeds once clocks agree. Older generators decide
   * by the error's text, and always redeliver a sync message that was rejected.
   */
  hasDriftExperiment: 7,
  /**
   * An action that shows no effect while a timer is pending may be a debounced write. That explanation is accepted only if the effect
   * is also delayed in a fault-free run.
   */
  hasDeferralControl: 7,
  /** A search begins with systematic schedules (see replicas/opening.ts). */
  hasOpening: 8,
  /** Awaiting an async `view()` leaves the messages of a running sync in flight, so that faults can still hit them. */
  readsViewBesideSync: 8,
  /** A replica can stay offline for almost the application's whole `maxOfflineMs`. */
  reachesMaxOffline: 8,
  /** A field that disappears from a row after concurrent edits is reported as a lost update. */
  detectsLostFields: 8,
  /** If the replicas synced before a schedule's first action, they also do so in its fault-free reference run. */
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
  /**
   * Timers unrelated to syncing, such as a UI tick, are ignored when deciding whether an action's effect is deferred, and when waiting
   * for a sync to start.
   */
  ignoresIdleTimers: 9,
  /** A search ends with a large backlog. That schedule has an index of its own, so no other schedule changed when it was added. */
  hasBacklog: 9,
} as const;

export type GeneratorRules = Readonly<Record<keyof typeof FIRST_GENERATOR_BY_RULE, boolean>>;

export function rulesOf(generator = GENERATOR): GeneratorRules {
  const entries = Object.entries(FIRST_GENERATOR_BY_RULE).map(([rule, first]) => [rule, generator >= first]);
  return Object.fromEntries(entries);
}

/** Returns the generator version for fault-free reference runs. Versions before 7 use the rules of version 7. */
export const baselineGeneratorOf = (generator = GENERATOR): number => Math.max(generator, 7);
/** Returns the generator version for profiling an application before the search. Versions before 8 use the rules of version 8. */
export const profileGeneratorOf = (generator = GENERATOR): number => Math.max(generator, 8);

/** @throws UsageError if a seed was recorded with a schedule generator version that this release does not support */
export function refuseOtherGenerator(generator: number | undefined): void {
  if (generator === undefined || (generator >= OLDEST_GENERATOR && generator <= GENERATOR)) return;
  const release = generator === 1 ? "commit acc76cc of Holdfast" : "the version of Holdfast that printed the seed";
  throw new UsageError(
    `The seed belongs to schedule generator ${generator}. This version has generators ${OLDEST_GENERATOR} to ${GENERATOR}, which produce different schedules from the same seed. ` +
      `To repeat a failure, run its file in counterexamples/ with harness replay, or use ${release}. For a new run, use --generator ${GENERATOR}.`,
    { code: "OTHER_GENERATOR" },
  );
}
