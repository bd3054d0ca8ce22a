import { causeOf } from "../../results/converge-schema.ts";
import { NOT_REPEATABLE } from "../oracles/registry.ts";
import { bestFirst, bestOfEachCause, type FailureCounts, type FoundIn } from "../search/best-failures.ts";
import type { Counterexample, ScheduleRequest } from "../search/counterexample.ts";
import { absoluteNowMs } from "../world/heartbeat.ts";
import { BrokenThread, OUT_OF_MEMORY, type PooledThread, type ThreadPool } from "./replica-thread.ts";

export interface ReportedFailure {
  index: number;
  counterexample: Counterexample;
}

/** A failure that is to be reported. */
export interface FoundFailure extends FoundIn {
  /**
   * Shrinks the failure until `untilMs`, or for `minRuns` attempts if they take longer. Returns undefined if the schedule does not fail by
   * this oracle any more. Absent if the schedule broke its thread.
   */
  shrink?(thread: PooledThread, untilMs: number | undefined, minRuns: number): Promise<Counterexample | undefined>;
  asFound(thread: PooledThread): Promise<Counterexample>;
}

interface ReportOptions {
  /** The deadline for shrinking, as a time of `absoluteNowMs`. Absent: there is no time limit, and the result is deterministic. */
  untilMs?: number | undefined;
  /**
   * If the signal came earlier, the first failures of the causes get one second together. If it comes during shrinking, shrinking ends at
   * once. The remaining failures are reported unshrunk.
   */
  signal?: AbortSignal | undefined;
  /** Called after each failure. `of` is the number of all failures. */
  onReported?: ((reported: number, of: number) => void) | undefined;
}

const AFTER_SIGNAL_MS = 1_000;
/** After the deadline, failures are still described for this long, without shrinking. The first failure of each cause is always described. */
const DESCRIBING_MS = 500;
/** The first failure of each cause gets this many attempts, even after the deadline. They shrink a hundred events to a few. */
const MIN_RUNS = 400;

/**
 * Shrinks and describes the best failures of each cause, spread over a pool. The result does not depend on which thread
 * did what.
 */
export async function reportFailures(
  pool: ThreadPool,
  found: FailureCounts,
  broken: readonly BrokenSchedule[],
  options: ReportOptions = {},
): Promise<ReportedFailure[]> {
  const failures = found.best().map(
    (failure): FoundFailure => ({
      ...failure,
      shrink: (thread, untilMs, minRuns) => thread.call("shrinkIndex", failure.index, failure.oracle, untilMs, minRuns),
      asFound: (thread) => thread.call("describeIndex", failure.index),
    }),
  );
  return await reportInTime(pool, [...failures, ...broken.map(crashOf)], options);
}

/** The failure of a schedule that hung or ended its thread. */
export function crashOf(schedule: BrokenSchedule): FoundFailure {
  const { index, event, reason } = schedule;
  return {
    oracle: "CRASH",
    about: reason,
    index,
    eventsBefore: event + 1,
    asFound: async (thread) =>
      reason === OUT_OF_MEMORY ? tooMuchMemory(event) : await thread.call("describeUnfinished", schedule),
  };
}

/** All schedules of a thread filled its memory together, so the steps of the last one explain nothing. */
const tooMuchMemory = (event: number): Counterexample =>
  withoutSteps(
    "CRASH",
    event,
    "a replica that is not used any more leaves no memory behind",
    `the adapter ${OUT_OF_MEMORY}. Either the module keeps what earlier schedules made, or one schedule needs too much`,
  );

/** Shrinks and describes failures. The shortest failure of each cause comes first, then the second of each cause, and so on. */
export async function reportInTime(
  pool: ThreadPool,
  failures: readonly FoundFailure[],
  { untilMs, signal, onReported }: ReportOptions = {},
): Promise<ReportedFailure[]> {
  const waiting = bestOfEachCause(failures).sort((a, b) => a.rank - b.rank);
  const of = waiting.length;
  const wasAborted = signal?.aborted ?? false;
  let endMs = wasAborted ? absoluteNowMs() + AFTER_SIGNAL_MS : untilMs;
  const onAbort = () => {
    endMs = Math.min(endMs ?? Number.POSITIVE_INFINITY, absoluteNowMs());
  };
  const reported: (ReportedFailure & { cause: string })[] = [];
  const work = async (thread: PooledThread) => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
      const { failure, rank } = next;
      const lateMs = endMs === undefined ? Number.NEGATIVE_INFINITY : absoluteNowMs() - endMs;
      if (rank > 0 && lateMs >= DESCRIBING_MS) continue;
      const isSure = rank === 0 && !signal?.aborted;
      const mayShrink = isSure || (lateMs < 0 && !(wasAborted && rank > 0));
      const described = mayShrink
        ? await shrunk(pool, thread, failure, endMs, isSure ? MIN_RUNS : 0)
        : await asFound(pool, thread, failure);
      const isChecked = rank === 0 && !signal?.aborted;
      const counterexample = isChecked ? await onNewThread(pool, failure, described) : described;
      reported.push({ index: failure.index, counterexample, cause: causeOf(failure) });
      onReported?.(reported.length, of);
    }
  };
  signal?.addEventListener("abort", onAbort);
  try {
    await Promise.all(pool.threads.map(work));
  } finally {
    signal?.removeEventListener("abort", onAbort);
  }
  // If a failure cannot be repeated, the other failures of the same cause are not reliable.
  const isUnrepeatable = ({ counterexample }: ReportedFailure) => counterexample.oracle === NOT_REPEATABLE;
  const unreliable = new Set(reported.filter(isUnrepeatable).map(({ cause }) => cause));
  const kept = reported.filter((each) => isUnrepeatable(each) || !unreliable.has(each.cause));
  const order = bestFirst(kept.map(({ index, counterexample }) => ({ ...counterexample, index, counterexample })));
  return order.map(({ index, counterexample }) => ({ index, counterexample }));
}

async function shrunk(
  pool: ThreadPool,
  thread: PooledThread,
  failure: FoundFailure,
  untilMs: number | undefined,
  minRuns: number,
): Promise<Counterexample> {
  if (failure.shrink === undefined) return await asFound(pool, thread, failure);
  try {
    const small = (await failure.shrink(thread, untilMs, minRuns)) ?? (await failure.asFound(thread));
    return small.oracle === failure.oracle ? small : notRepeated(failure, small);
  } catch (error) {
    if (!(error instanceof BrokenThread)) throw error;
    // A smaller schedule hangs or crashes. So the report has the one that was found.
    return await asFound(pool, thread, failure);
  }
}

/** Describes a failure without shrinking. If the thread breaks, a new thread tries again with a longer step deadline. */
async function asFound(pool: ThreadPool, thread: PooledThread, failure: FoundFailure): Promise<Counterexample> {
  const newThread: PooledThread = { call: pool.callOnNewThread };
  try {
    const described = await failure.asFound(thread).catch((error: unknown) => {
      if (error instanceof BrokenThread && !error.wasStopped) return failure.asFound(newThread);
      throw error;
    });
    if (described.oracle !== failure.oracle) return notRepeated(failure, described);
    return failure.shrink === undefined ? described : { ...described, shrinkingCutShort: true };
  } catch (error) {
    return brokeAgain(failure, error);
  }
}

/**
 * Runs a counterexample once more in a thread where no schedule has run before, and where a step has more time. A module with state of its
 * own can fail only because of what earlier schedules did, and a slow step looks as if it hung.
 */
async function onNewThread(
  pool: ThreadPool,
  failure: FoundFailure,
  described: Counterexample,
): Promise<Counterexample> {
  const { recording } = described;
  if (recording === undefined) return described;
  const isBroken = failure.shrink === undefined;
  try {
    const oracle = await pool.callOnNewThread("failingOracle", recording);
    if (oracle === described.oracle && !isBroken) return described;
    if (oracle !== "") return notRepeatable(failure, `it failed by ${oracle} in a new thread`);
    return notRepeatable(failure, isBroken ? PASSED_WITH_TIME : PASSED_ON_NEW_THREAD);
  } catch (error) {
    const isSameStep = error instanceof BrokenThread && error.event >= recording.steps.length - 1;
    return isBroken && isSameStep ? described : brokeAgain(failure, error);
  }
}

const PASSED_ON_NEW_THREAD =
  "it passed in a new thread, where no schedule had run before. So the module keeps state between schedules, or uses random numbers of its own";
const PASSED_WITH_TIME =
  "it passed in a new thread with more time. So the module keeps state or timers between schedules, or a step is slow (see --step-deadline)";

/** A failure that does not occur again in the same schedule. */
const notRepeated = (failure: FoundFailure, { oracle }: Counterexample): Counterexample =>
  notRepeatable(failure, oracle === "" ? "it passed" : `it failed by ${oracle}`);

/**
 * Describes a failure whose schedule broke the thread when it ran again.
 * @throws the error, unless it is a `BrokenThread`
 */
function brokeAgain(failure: FoundFailure, error: unknown): Counterexample {
  if (!(error instanceof BrokenThread)) throw error;
  if (!error.wasStopped) return notRepeatable(failure, `it ${error.message}`);
  const { oracle, eventsBefore } = failure;
  return withoutSteps(oracle, eventsBefore - 1, "no failure", "the run was ended before its steps could be described");
}

/** @param actual what the schedule did when it ran again */
function notRepeatable({ oracle, about, eventsBefore, shrink }: FoundFailure, actual: string): Counterexample {
  const first = shrink === undefined ? `the adapter ${about}, but ` : "";
  return withoutSteps(
    NOT_REPEATABLE,
    eventsBefore - 1,
    `the same schedule fails by ${oracle} again`,
    `${first}${actual}`,
  );
}

/** For a schedule that does not run to its failure a second time. */
function withoutSteps(oracle: string, event: number, expected: string, actual: string): Counterexample {
  const events = { eventsBefore: event + 1, eventsAfter: event + 1 };
  return { oracle, expected, actual, ...events, steps: [], failedAt: 0, region: 0 };
}

const SHARE = 1 / 4;
const MIN_MS = 2_000;
const MAX_MS = 10_000;

/**
 * The extra time for shrinking after a run with a time limit: a quarter of the limit, between 2 s and 10 s. Other runs shrink without a time
 * limit, so that the same seed gives the same bytes.
 */
export function shrinkTimeMs(timeMs: number): number {
  return Math.min(MAX_MS, Math.max(MIN_MS, timeMs * SHARE));
}

/** A schedule that ended its thread. */
export interface BrokenSchedule {
  index: number;
  event: number;
  reason: string;
  /** The schedule itself. Absent if it can be generated from its index. */
  request?: ScheduleRequest;
}

/** After this many hangs or crashes, the campaign of a type stops. */
export const MAX_BROKEN = 10;
