// Runs a test case and compares its result with sequential runs of the same requests. A mismatch is checked against one
// more such run before it is reported.

import { isDeepStrictEqual } from "node:util";
import { isAccepted, isSuccess, type Outcome } from "../../service/data/outcome.ts";
import type { TestRunSettings } from "../../service/scenario/testbed.ts";
import {
  deliversJobTwice,
  overlapsJobs,
  PAUSE,
  PRODUCER,
  type ScenarioTrial,
  type Schedule,
  testsClientRetry,
} from "../../service/scenario/trial.ts";
import { dropPeriodicExternalCalls } from "../judge/idle.ts";
import { isViolation, judge, type RunVerdict, type SequentialRunResults } from "../judge/judge.ts";
import { findVolatileFields } from "../judge/noise.ts";
import {
  countSuccesses,
  isConflictResponse,
  listAllowedRetryExecutions,
  listBackToBackOrders,
  listSequentialOrders,
  type SequentialRequestOrder,
} from "../judge/orders.ts";
import { mayHaveScheduledRetry } from "./job-schedules.ts";
import { BaselineFailedError, FlakyRunError, type Profiler } from "./profiler.ts";
import type { Run, ScheduleRunOptions } from "./runner.ts";
import { judgeConsecutiveJobs } from "./shared-keys.ts";

export interface JudgedRun {
  schedule: Schedule;
  run: Run;
  /**
   * The result of comparing this run with sequential runs of the same requests. Undefined if the run ended early, for
   * example by a crash.
   */
  ruling: RunVerdict | undefined;
  /**
   * Compares a later snapshot of the data with the same expected results, to see whether the service has repaired it.
   */
  judgeAgain?(outcome: Outcome): RunVerdict;
}

const findActionToRepeatAfterFault = (trial: ScenarioTrial): string | undefined =>
  testsClientRetry(trial) ? trial.actions[0] : undefined;

export const runSchedule = (
  profiler: Profiler,
  schedule: Schedule,
  options?: ScheduleRunOptions,
  hints?: Partial<TestRunSettings>,
): Promise<Run> => profiler.play(schedule, { probe: findActionToRepeatAfterFault(schedule.trial), ...hints }, options);

/**
 * Runs a test case, unless its run is passed as `played`, and compares the result with sequential runs.
 * @throws BaselineFailedError, FlakyRunError
 */
export async function runAndCheckSchedule(
  profiler: Profiler,
  schedule: Schedule,
  options?: ScheduleRunOptions,
  played?: Run,
): Promise<JudgedRun> {
  const first = await judgeRun(profiler, schedule, played ?? (await runSchedule(profiler, schedule, options)));
  if (profiler.runner.warm && schedule.trial.mode === "together")
    return await raceWithoutPauses(profiler, first, options);
  if (first.ruling?.grade !== "blocked") return first;
  return await judgeRun(
    profiler,
    schedule,
    await runSchedule(profiler, schedule, options, { waitsForLockExpiry: true }),
  );
}

/**
 * Limits on how often two requests are simply sent concurrently: `least` to `most` times, stopping after about
 * `commands` database commands.
 */
const RACE_ATTEMPT_LIMITS = { least: 6, most: 24, commands: 600 };
/**
 * A race that was found by simply sending two requests concurrently recurs only by chance, so reproducing it gets this
 * many times as many attempts.
 */
const REPRODUCTION_ATTEMPTS_FACTOR = 8;
/**
 * An action whose background work takes longer than this is raced only the minimum number of times, because each run is
 * slow.
 */
const SLOW_ACTION_THRESHOLD_MS = 50;

function countRaceAttempts(profiler: Profiler, { actions }: ScenarioTrial): number {
  const { least, most, commands } = RACE_ATTEMPT_LIMITS;
  const profiles = actions.map((action) => profiler.profiles.get(action)!);
  if (profiles.some(({ timing }) => timing.backgroundMs > SLOW_ACTION_THRESHOLD_MS) || profiler.awaitsPolls(actions))
    return least;
  const sent = profiles.flatMap((profile) => profile.commands).filter(({ isAfterWork }) => !isAfterWork).length;
  return Math.max(least, Math.min(most, Math.floor(commands / sent)));
}

/**
 * Repeatedly sends both requests concurrently without pauses, to catch races that pausing commands cannot. Returns the
 * first violation, if there is one.
 * @throws BaselineFailedError, FlakyRunError
 */
async function raceWithoutPauses(
  profiler: Profiler,
  first: JudgedRun,
  options?: ScheduleRunOptions,
): Promise<JudgedRun> {
  const { schedule } = first;
  const { actions } = schedule.trial;
  const most = countRaceAttempts(profiler, schedule.trial) * (options?.isForReport ? REPRODUCTION_ATTEMPTS_FACTOR : 1);
  let telling = first;
  for (let [pairs, judged] = [1, first]; ; pairs++) {
    const { ruling, run } = judged;
    if (!ruling) return judged;
    // Stop repeating the race at the first 429, because an in-memory rate limiter would reject all further requests
    // too.
    if (run.outcome!.answers.some(({ status }) => status === 429)) return isViolation(ruling) ? judged : telling;
    // Ignore unexpected data that a background timer wrote. The race is repeated so often that a timer is bound to fire
    // during some run.
    if (isViolation(ruling) && !profiler.isCausedByTimer(ruling)) {
      // Run the requests sequentially just as often. If the service is merely nondeterministic, those runs will differ
      // too, and no race is reported.
      for (let runs = 1; runs < pairs; runs++) await profiler.findBaselines({ mode: "serial", actions }, "one more");
      return judged;
    }
    if (!isViolation(ruling) && (ruling.grade !== "held" || isViolation(telling.ruling!))) telling = judged;
    if (pairs >= most) return telling;
    judged = await judgeRun(profiler, schedule, await runSchedule(profiler, { ...schedule, variant: pairs }, options));
  }
}

/**
 * Caches sequential runs early. Confirming a bug needs two from different seconds, so this saves a wait per bug. Errors
 * are ignored, as they recur later.
 */
export async function precomputeSequentialRuns(
  trials: readonly { profiler: Profiler; trial: ScenarioTrial }[],
): Promise<void> {
  for (const { profiler, trial } of trials) {
    if (!(profiler.outline.sharesStart || profiler.outline.recorded) || trial.actions.length < 2) continue;
    for (const actions of [trial.actions, trial.actions.toReversed()])
      await profiler.findBaselines({ mode: "serial", actions }, 2).catch((error: unknown) => {
        if (!(error instanceof FlakyRunError || error instanceof BaselineFailedError)) throw error;
      });
  }
}

/** An unknown queue may keep a retry anywhere, so only its commands can tell. */
const mayHaveOpenJob = (profiler: Profiler, { actions: [first = ""] }: ScenarioTrial, run: Run): boolean =>
  run.outcome?.overlap?.mayHaveOpenJob ||
  (!profiler.profiles.get(first)!.timing.job!.library && mayHaveScheduledRetry(profiler, first, run.commands));

/**
 * Lists the sequential runs in which both producers precede both jobs, so that the first job sees the second producer's
 * data. A job that has made its call cannot stand in for a later one that its producer dropped. In a known queue, both
 * jobs may also precede their follow-up jobs.
 */
function listQueuedOrders(profiler: Profiler, { trial, faults }: Schedule, outcome: Outcome): SequentialRequestOrder[] {
  const { commands, steps, timing } = profiler.profiles.get(trial.actions[0]!)!;
  const pausedAt = commands.findIndex(({ at }) => isDeepStrictEqual(at, faults[0]?.at));
  const hasCalled = commands
    .slice(0, Math.max(0, pausedAt))
    .some((one) => steps.includes(one) && one.isWrite && !one.sql && !one.words);
  const isSecondQueued = outcome.overlap?.isSecondQueued === true;
  const hasProducer = commands.some(({ at }) => at.process === PRODUCER);
  const modes = [
    ...(hasProducer && (isSecondQueued || !hasCalled) ? (["queued-together"] as const) : []),
    ...(timing.job?.library && isSecondQueued ? (["before-follow-ups"] as const) : []),
  ];
  return modes.flatMap((mode) => listBothOrders(mode, trial));
}

const listBothOrders = (mode: SequentialRequestOrder["mode"], trial: ScenarioTrial): SequentialRequestOrder[] =>
  [trial.actions, trial.actions.toReversed()].map((actions) => ({ mode, actions }));

const ranFollowUpsLast = ({ overlap }: Outcome): boolean => overlap?.followUps === "last";

/**
 * Whether the service may still finish a half-done request later, for example through a retried job, so that it is
 * worth waiting before reporting a bug.
 */
export function mayStillRecover(profiler: Profiler, { schedule: { trial }, run }: JudgedRun): boolean {
  return (
    testsClientRetry(trial) ||
    (trial.mode === "overtaken" && mayHaveScheduledRetry(profiler, trial.actions[0]!, run.commands)) ||
    (overlapsJobs(trial) && mayHaveOpenJob(profiler, trial, run))
  );
}

/**
 * Reruns a failed test case, and gives the service its full recovery time to repair the data. That is slow, so it is
 * done only after partial work was found.
 */
export function recheckAfterRecovery(
  profiler: Profiler,
  { schedule, run, judgeAgain }: JudgedRun,
  repairWaitMs?: number,
): Promise<JudgedRun> {
  const isRepaired = (outcome: Outcome) =>
    !isViolation(
      judgeAgain!({ ...dropPeriodicExternalCalls(outcome, profiler.idle.activity), answers: run.outcome!.answers }),
    );
  return runAndCheckSchedule(profiler, schedule, { isForReport: true, isRepaired, repairWaitMs });
}

export async function judgeRun(profiler: Profiler, schedule: Schedule, run: Run): Promise<JudgedRun> {
  const { outcome } = run;
  if (!outcome) return { schedule, run, ruling: undefined };
  const { trial } = schedule;
  if (trial.mode === "consecutive-jobs")
    return { schedule, run, ruling: await judgeConsecutiveJobs(profiler, outcome) };
  const { warm, subject } = profiler.runner;
  const isJobTrial = deliversJobTwice(trial) || trial.mode === "overtaken";
  const rules = {
    ...profiler.rules,
    ignored: [...profiler.rules.ignored, ...(isJobTrial ? profiler.listQueueFields(trial.actions[0]!) : [])],
    allowsRepeats: testsClientRetry(trial) && subject.guarantee === "at-least-once",
    isRecordedRequest: profiler.outline.recorded !== undefined,
    isRace: trial.actions.length === 2,
  };
  const gather = async (orders: readonly SequentialRequestOrder[], count: number | "one more") => {
    const found: SequentialRunResults[] = [];
    for (const order of orders)
      found.push({ order, outcomes: await profiler.findBaselines(order, count, findActionToRepeatAfterFault(trial)) });
    return found;
  };
  const orders = await listAcceptableSequentialOrders(profiler, trial, outcome);
  // Two jobs usually end the same in either order, and each further baseline runs both producers.
  let baselines = await gather(overlapsJobs(trial) ? orders.slice(0, 1) : orders, 2);
  let ruling = judge(outcome, baselines, rules);
  if (isViolation(ruling) && baselines.length < orders.length) {
    baselines = await gather(orders, 2);
    ruling = judge(outcome, baselines, rules);
  }
  if (isViolation(ruling)) {
    // Two sequential runs may share a timestamp in whole seconds, making it look like a constant. Run another in a
    // later second before reporting a mismatch.
    await warm?.awaitNextSecond(Math.max(...baselines.map(({ outcomes }) => outcomes[0]!.clock.untilMs)));
    const hasBackground = trial.actions.some((action) => profiler.profiles.get(action)!.timing.backgroundMs > 0);
    const refusals =
      hasBackground && !overlapsJobs(trial) && trial.actions.length === 2 ? listBackToBackOrders(outcome.answers) : [];
    baselines = await gather(orders, warm ? "one more" : 3);
    // On a busy machine, a baseline's follow-up job may begin early. Every order then counts.
    const hasSameOrder = baselines.every(({ outcomes }) => outcomes.every(ranFollowUpsLast));
    const queued = overlapsJobs(trial) ? listQueuedOrders(profiler, schedule, outcome) : [];
    const others = !ranFollowUpsLast(outcome)
      ? queued
      : hasSameOrder
        ? []
        : [...queued, ...listBothOrders("serial", trial)];
    baselines = [
      ...baselines,
      ...(await gather(others, 2)),
      // Also accept the results of sending the requests back to back, but only if the second was rejected. Otherwise
      // their background work may itself have raced.
      ...(await gather(refusals, 2)).filter(({ outcomes }) => outcomes.every(({ answers }) => !isSuccess(answers[1]!))),
    ];
    ruling = judge(outcome, baselines, rules);
  }
  if (mayBeCausedByPause(profiler, schedule, ruling)) {
    rules.noise = [...rules.noise, ...(await findFieldsChangedByPause(profiler, schedule, run))];
    ruling = judge(outcome, baselines, rules);
  }
  return { schedule, run, ruling, judgeAgain: (other) => judge(other, baselines, rules) };
}

/** Whether a paused job differs only in the values of its rows, and has none too many or too few. */
function mayBeCausedByPause(
  { outline }: Profiler,
  { faults: [pause] }: Schedule,
  { nearest: { data } }: RunVerdict,
): boolean {
  if (!outline.isJob || pause?.name !== PAUSE || pause.at.process === PRODUCER || data.length === 0) return false;
  return (
    data.every(({ source }) => source !== "calls") && 2 * data.filter(({ isExtra }) => isExtra).length === data.length
  );
}

const fieldsByPause = new WeakMap<Profiler, Map<string, string[]>>();

/** A control run: the job alone, with a pause that is at least as long. */
async function findFieldsChangedByPause(
  profiler: Profiler,
  { trial, faults }: Schedule,
  { endMs }: Run,
): Promise<string[]> {
  const known = fieldsByPause.getOrInsert(profiler, new Map());
  const [pause, actions] = [faults[0]!, trial.actions.slice(0, 1)];
  const key = JSON.stringify([pause.at, pause.isInside]);
  if (!known.has(key)) {
    const [usual] = await profiler.findBaselines({ mode: "serial", actions }, 2);
    const control = { trial: { ...trial, mode: "paused-alone" as const, actions }, faults: [{ ...pause, ms: endMs }] };
    const { outcome } = await profiler.play(control);
    known.set(key, outcome ? [...findVolatileFields([[usual!, outcome]])] : []);
  }
  return known.get(key)!;
}

async function listAcceptableSequentialOrders(
  profiler: Profiler,
  trial: ScenarioTrial,
  outcome: Outcome,
): Promise<SequentialRequestOrder[]> {
  const { actions } = trial;
  const { answers } = outcome;
  // A follow-up job that began after both jobs cannot explain what either of them saw.
  if (ranFollowUpsLast(outcome)) return listBothOrders("before-follow-ups", trial);
  if (testsClientRetry(trial)) {
    const twice = await profiler.findBaselines({ mode: "serial", actions: [...actions, ...actions] }, 2);
    return listAllowedRetryExecutions(answers, countSuccesses(answers, twice));
  }
  if (actions.length === 1) return [{ mode: "serial", actions }];
  return listSequentialOrders(answers, (answer) =>
    profiler.outline.recorded ? !isAccepted(answer) : isConflictResponse(answer, answers),
  );
}
