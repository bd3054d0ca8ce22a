import { formatReplayCommand, formatRerunCommand } from "../../core/config/rerun-command.ts";
import { type ConvergeCrdt, type ConvergeFailure, failureCauseKey } from "../../results/converge-schema.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import { GENERATOR } from "../generator.ts";
import { convergeDefaults } from "../options.ts";
import { NOT_REPEATABLE } from "../oracles/registry.ts";
import type { CrdtRef, PlanWithDefaults } from "../plan.ts";
import { crdtOf, type ReplayContent } from "../replay-file.ts";
import type { Counterexample } from "../search/counterexample.ts";
import { bestFirst, bestOfEachCause, type FoundFailure } from "../search/found-failures.ts";
import { absoluteNowMs, BrokenThread, OUT_OF_MEMORY } from "../world/heartbeat.ts";
import type { PooledThread, ThreadPool } from "./replica-thread.ts";

export interface ReportedFailure {
  index: number;
  counterexample: Counterexample;
}

type FailureWithCause = ReportedFailure & { cause: string };

interface ReportOptions {
  /**
   * The deadline for shrinking, on the `absoluteNowMs` clock. Without it, only the shrinking of an application's
   * failures has a time limit.
   */
  untilMs?: number | undefined;
  /**
   * Aborts shrinking, after which the remaining failures are reported unshrunk. If it is already aborted at the start,
   * the shortest failures of all causes share one second of shrinking.
   */
  signal?: AbortSignal | undefined;
  /**
   * True if the user has marked some failures as known. No cause may then be dropped to save time, because it could be
   * the only new one.
   */
  hasKnownFindings?: boolean | undefined;
  /** Called every second, and with each counterexample once it is shrunk. */
  onProgress?: (found?: Counterexample) => void;
}

const AFTER_SIGNAL_MS = 1_000;
/**
 * The extra time after the shrinking deadline in which the remaining failures are rerun to record their unshrunk steps
 * for the report. The first failure of each cause is reported even after this time.
 */
const DESCRIBING_MS = 500;
/**
 * The shortest failure of each cause gets this many shrinking attempts, even after the deadline. That is enough to
 * reduce a hundred events to a few.
 */
const MIN_SHRINK_ATTEMPTS = 400;

/**
 * Shrinks and describes failures on a thread pool. It handles the shortest failure of each cause first, then the second
 * shortest of each, and so on. The result does not depend on which thread handles which failure.
 */
export async function reportFailures(
  pool: ThreadPool,
  failures: readonly FoundFailure[],
  { untilMs, signal, hasKnownFindings, onProgress }: ReportOptions = {},
): Promise<ReportedFailure[]> {
  const waiting = bestOfEachCause(failures).sort((a, b) => a.rank - b.rank);
  const wasAborted = signal?.aborted ?? false;
  let endMs = wasAborted ? absoluteNowMs() + AFTER_SIGNAL_MS : untilMs;
  const onAbort = () => {
    endMs = Math.min(endMs ?? Number.POSITIVE_INFINITY, absoluteNowMs());
  };
  const reported: FailureWithCause[] = [];
  const work = async (thread: PooledThread) => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
      const { failure } = next;
      const rank = hasKnownFindings && hasOtherCause(failure, reported) ? 0 : next.rank;
      const lateMs = endMs === undefined ? Number.NEGATIVE_INFINITY : absoluteNowMs() - endMs;
      if (rank > 0 && lateMs >= DESCRIBING_MS) continue;
      // Skip an application's additional failures of the same cause once time is up, because even describing one can
      // take seconds.
      if (rank > 0 && failure.lacks && (signal?.aborted || (await thread.call("hasSpentShrinkBudget")))) continue;
      const isSure = rank === 0 && !signal?.aborted;
      const mayShrink = isSure || (lateMs < 0 && !(wasAborted && rank > 0));
      const described = mayShrink
        ? await shrinkOnThread(pool, thread, failure, endMs, isSure ? MIN_SHRINK_ATTEMPTS : 0, signal)
        : await describeUnshrunk(pool, thread, failure);
      const isChecked = rank === 0 && !signal?.aborted;
      const counterexample = isChecked ? await confirmOnNewThread(pool, failure, described) : described;
      reported.push({ index: failure.index, counterexample, cause: failureCauseKey(failure) });
      onProgress?.(counterexample.shrinkingCutShort && rank > 0 ? undefined : counterexample);
    }
  };
  signal?.addEventListener("abort", onAbort);
  const ticker = setInterval(() => onProgress?.(), 1_000);
  try {
    await Promise.all(pool.threads.map(work));
  } finally {
    clearInterval(ticker);
    signal?.removeEventListener("abort", onAbort);
  }
  // If a failure was not reproducible, drop the other failures of the same cause, because they are unreliable too.
  const isUnrepeatable = ({ counterexample }: ReportedFailure) => counterexample.oracle === NOT_REPEATABLE;
  const unreliable = new Set(reported.filter(isUnrepeatable).map(({ cause }) => cause));
  const kept = reported.filter((each) => isUnrepeatable(each) || !unreliable.has(each.cause));
  const order = bestFirst(kept.map(({ index, counterexample }) => ({ ...counterexample, index, counterexample })));
  return order.map(({ index, counterexample }) => ({ index, counterexample }));
}

/**
 * Whether this failure is probably a different bug: every similar counterexample so far requires an action or fault
 * that its schedule lacks.
 */
function hasOtherCause(failure: FoundFailure, reported: readonly FailureWithCause[]): boolean {
  const { lacks } = failure;
  if (!lacks) return false;
  return reported
    .filter(({ cause }) => cause === failureCauseKey(failure))
    .every(({ counterexample: { needs = [] } }) => needs.some((need) => lacks.includes(need)));
}

async function shrinkOnThread(
  pool: ThreadPool,
  thread: PooledThread,
  failure: FoundFailure,
  untilMs: number | undefined,
  minRuns: number,
  signal: AbortSignal | undefined,
): Promise<Counterexample> {
  if (failure.isBroken) return await describeUnshrunk(pool, thread, failure);
  // Describe an application's failure before shrinking it. An abort may kill the thread during a slow attempt, which
  // would leave nothing to report.
  const unshrunk = failure.lacks && minRuns > 0 ? await describeUnshrunk(pool, thread, failure) : undefined;
  if (unshrunk && signal?.aborted) return unshrunk;
  try {
    const small = await thread.call("shrink", failure, untilMs, minRuns);
    return small.oracle === failure.oracle ? small : describeDifferentRerun(failure, small);
  } catch (error) {
    if (!(error instanceof BrokenThread)) throw error;
    // A shrinking attempt hung or crashed the thread, so report the original, unshrunk schedule.
    return unshrunk ?? (await describeUnshrunk(pool, thread, failure));
  }
}

/**
 * Describes a failure without shrinking it. If the thread hangs or crashes, retries on a new thread with a longer step
 * timeout.
 */
async function describeUnshrunk(
  pool: ThreadPool,
  thread: PooledThread,
  failure: FoundFailure,
): Promise<Counterexample> {
  if (failure.isBroken && failure.about === OUT_OF_MEMORY) return describeOutOfMemory(failure.eventsBefore - 1);
  try {
    const described = await thread.call("describe", failure).catch((error: unknown) => {
      if (error instanceof BrokenThread && !error.wasStopped) return pool.callOnNewThread("describe", failure);
      throw error;
    });
    if (described.oracle !== failure.oracle) return describeDifferentRerun(failure, described);
    return failure.isBroken ? described : { ...described, shrinkingCutShort: true };
  } catch (error) {
    return describeCrashedRerun(failure, error);
  }
}

/**
 * Reports an out-of-memory crash without steps. A leak builds up over all of a thread's schedules, so the last one's
 * steps would mislead.
 */
const describeOutOfMemory = (event: number): Counterexample =>
  withoutSteps(
    "CRASH",
    event,
    "a discarded replica does not leak memory",
    `the adapter ${OUT_OF_MEMORY}. Either the module leaks memory between schedules, or one schedule needs too much`,
  );

/**
 * Confirms a counterexample on a new thread with a longer step timeout. This rules out module state left by earlier
 * schedules, and slow steps mistaken for hangs.
 */
async function confirmOnNewThread(
  pool: ThreadPool,
  failure: FoundFailure,
  described: Counterexample,
): Promise<Counterexample> {
  const { recording } = described;
  if (recording === undefined) return described;
  const { isBroken } = failure;
  try {
    const oracle = await pool.callOnNewThread("failingOracle", recording);
    if (oracle === described.oracle && !isBroken) return described;
    if (oracle !== "") return unrepeatableFailure(failure, `it failed with ${oracle} in a new thread`);
    return unrepeatableFailure(failure, isBroken ? PASSED_WITH_TIME : PASSED_ON_NEW_THREAD);
  } catch (error) {
    if (error instanceof BrokenThread && error.wasStopped) return described;
    const isSameStep = error instanceof BrokenThread && error.event >= recording.steps.length - 1;
    return isBroken && isSameStep ? described : describeCrashedRerun(failure, error);
  }
}

const PASSED_ON_NEW_THREAD =
  "it passed in a new thread, where no schedule had run before. So the module either keeps state between schedules, or uses its own source of randomness";
const PASSED_WITH_TIME =
  "it passed in a new thread with more time. So the module keeps state or timers between schedules, or a step is slow (see --step-deadline)";

/**
 * Builds the NOT-REPEATABLE result for a failed schedule that passed, or failed a different check, when it was rerun.
 */
const describeDifferentRerun = (failure: FoundFailure, { oracle }: Counterexample): Counterexample =>
  unrepeatableFailure(failure, oracle === "" ? "it passed" : `it failed by ${oracle}`);

/**
 * Describes a failure whose rerun hung, crashed or was interrupted.
 * @throws the error, unless it is a `BrokenThread`
 */
function describeCrashedRerun(failure: FoundFailure, error: unknown): Counterexample {
  if (!(error instanceof BrokenThread)) throw error;
  if (!error.wasStopped) return unrepeatableFailure(failure, `it ${error.message}`);
  const { oracle, eventsBefore } = failure;
  return withoutSteps(
    oracle,
    eventsBefore - 1,
    "no failure",
    "the run was stopped before the failing steps could be described",
  );
}

/**
 * Builds the result for a failure that could not be reproduced.
 * @param actual what happened on the rerun instead
 */
function unrepeatableFailure({ oracle, about, eventsBefore, isBroken }: FoundFailure, actual: string): Counterexample {
  const first = isBroken ? `the adapter ${about}, but ` : "";
  return withoutSteps(
    NOT_REPEATABLE,
    eventsBefore - 1,
    `the same schedule fails with ${oracle} again`,
    `${first}${actual}`,
  );
}

/** Builds a counterexample with no steps, for a failure that could not be rerun to record them. */
function withoutSteps(oracle: string, event: number, expected: string, actual: string): Counterexample {
  const events = { eventsBefore: event + 1, eventsAfter: event + 1 };
  return { oracle, expected, actual, ...events, steps: [], failedAt: 0, region: 0 };
}

const SHRINK_TIME_SHARE = 1 / 4;
const MIN_SHRINK_MS = 2_000;
const MAX_SHRINK_MS = 10_000;

/**
 * Returns the time allowed for shrinking after a search with a time limit: a quarter of that limit, between 2 s and 10
 * s. After other searches, a CRDT's failures are shrunk without a deadline, so that the output is deterministic.
 */
export function shrinkTimeMs(timeMs: number): number {
  return Math.min(MAX_SHRINK_MS, Math.max(MIN_SHRINK_MS, timeMs * SHRINK_TIME_SHARE));
}

/**
 * Converts counterexamples into the result's failure entries and their replay files.
 * @param counts the number of failed schedules per check
 */
export function describeFailures(
  ref: CrdtRef,
  plan: PlanWithDefaults,
  reported: readonly ReportedFailure[],
  counts: Readonly<Record<string, number>>,
): Pick<ConvergeCrdt, "failed" | "failures"> & { files: Record<string, ReplayContent> } {
  const notRepeated = reported.find(({ counterexample }) => counterexample.oracle === NOT_REPEATABLE);
  if (notRepeated) return describeUnrepeatable(ref, plan, reported, notRepeated, counts);
  const files: Record<string, ReplayContent> = {};
  const failures = reported.map(({ index, counterexample }) => {
    const { recording, ...rest } = counterexample;
    const { seed } = plan;
    const ran = { ...rest, seed, index };
    const file = `counterexamples/${fileName(ref.name)}-${fileName(rest.oracle)}-${index}.json`;
    const replay = plan.mode === "exhaustive" ? formatReplayCommand(file) : formatRerunOfPlan(ref, plan, index);
    // Without recorded steps there is no replay file, so the failure can be rerun only by its seed and index.
    if (recording === undefined) return { ...ran, replay } satisfies ConvergeFailure;
    files[file] = {
      crdt: crdtOf(ref),
      seed,
      generator: GENERATOR,
      index,
      oracle: rest.oracle,
      expected: rest.expected,
      actual: rest.actual,
      ...recording,
    };
    return { ...ran, replay, file } satisfies ConvergeFailure;
  });
  return { failed: { ...counts }, failures, files };
}

/**
 * Builds the failure entries for a nondeterministic CRDT. They get no replay files, because a replay could pass
 * although the bug remains.
 */
function describeUnrepeatable(
  ref: CrdtRef,
  plan: PlanWithDefaults,
  reported: readonly ReportedFailure[],
  first: ReportedFailure,
  counts: Readonly<Record<string, number>>,
): ReturnType<typeof describeFailures> {
  const shown = [first, ...reported.filter(({ counterexample }) => counterexample.oracle !== NOT_REPEATABLE)];
  const failures = shown.map(({ index, counterexample: { recording: _, ...rest } }) => ({
    ...rest,
    seed: plan.seed,
    index,
    replay: formatRerunOfPlan(ref, plan, undefined),
  }));
  const failed: Record<string, number> = {};
  for (const [oracle, count] of Object.entries(counts)) {
    const shownAs = failures.some((failure) => failure.oracle === oracle) ? oracle : NOT_REPEATABLE;
    failed[shownAs] = (failed[shownAs] ?? 0) + count;
  }
  return { failed: { [NOT_REPEATABLE]: 1, ...failed }, failures, files: {} };
}

/** Returns a warning if shrinking stopped early, so that some counterexamples may not be minimal. */
export function cutShortWarnings({ name }: CrdtRef, failures: readonly ConvergeFailure[]): Warning[] {
  const count = failures.filter(({ shrinkingCutShort }) => shrinkingCutShort).length;
  if (count === 0) return [];
  const what = count === 1 ? "one counterexample" : `${count} counterexamples`;
  return [
    warning(
      "converge: shrinking cut short",
      `${name}: ${what} may not be minimal, because shrinking was cut short. To shrink one fully, run the command that is shown with it.`,
    ),
  ];
}

/**
 * Builds the command that reproduces a failure, for runs started from a stored plan instead of command-line options.
 * @param index the schedule to rerun, or undefined for all
 */
export function formatRerunOfPlan(ref: CrdtRef, plan: PlanWithDefaults, index: number | undefined): string {
  const { seed, regions, ops, oracles, stepDeadlineMs, copies, overlap, zoo } = plan;
  return formatRerunCommand("converge", {
    crdt: ref.argument ?? ref.name,
    crdtArgs: Object.keys(ref.options ?? {}).length > 0 ? JSON.stringify(ref.options) : undefined,
    regions: ref.regionNames?.join(",") ?? regions,
    seed,
    zoo,
    index: zoo ? undefined : index,
    schedules: index === undefined ? plan.schedules : undefined,
    ops: ops === convergeDefaults.ops ? undefined : ops,
    copies,
    overlap,
    oracles: oracles === "all" ? oracles : undefined,
    stepDeadline: stepDeadlineMs === convergeDefaults.stepDeadlineMs ? undefined : `${stepDeadlineMs}ms`,
  });
}

const fileName = (text: string): string => text.replaceAll(/[^\w.-]+/g, "-");
