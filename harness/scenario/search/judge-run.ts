// Plays a schedule and compares it with sequential baselines. An extra baseline is run before any violation is reported.

import { dropIdleCalls } from "../judge/idle.ts";
import { type Baselines, isViolation, judge, type RunVerdict } from "../judge/judge.ts";
import {
  type ActionOrder,
  countSuccesses,
  isConflictResponse,
  listBackToBackOrders,
  listRetryBaselines,
  listSequentialOrders,
} from "../judge/orders.ts";
import { isAccepted, isSuccess, type Outcome } from "../outcome.ts";
import type { PlayHints } from "../play/testbed.ts";
import { isRedelivered, isRetried, type Schedule, type Trial } from "../trial.ts";
import { mayHaveAskedForRetry } from "./job-schedules.ts";
import { BaselineFailedError, FlakyRunError, type Profiler } from "./profiler.ts";
import type { PlayOptions, Run } from "./runner.ts";

export interface JudgedRun {
  schedule: Schedule;
  run: Run;
  /** The result of comparing the run with its baselines. Undefined if the run ended early. */
  ruling: RunVerdict | undefined;
  /** Judges another outcome of the same schedule by the same baselines. */
  judgeAgain?(outcome: Outcome): RunVerdict;
}

const findProbeAction = (trial: Trial): string | undefined => (isRetried(trial) ? trial.actions[0] : undefined);

export const playSchedule = (
  profiler: Profiler,
  schedule: Schedule,
  options?: PlayOptions,
  hints?: Partial<PlayHints>,
): Promise<Run> => profiler.play(schedule, { probe: findProbeAction(schedule.trial), ...hints }, options);

/** @param played an existing run of the schedule, to judge instead of playing it again @throws BaselineFailedError, FlakyRunError */
export async function playAndJudge(
  profiler: Profiler,
  schedule: Schedule,
  options?: PlayOptions,
  played?: Run,
): Promise<JudgedRun> {
  const first = await judgeRun(profiler, schedule, played ?? (await playSchedule(profiler, schedule, options)));
  if (profiler.runner.warm && schedule.trial.mode === "together")
    return await raceWithoutPauses(profiler, first, options);
  if (first.ruling?.grade !== "blocked") return first;
  return await judgeRun(
    profiler,
    schedule,
    await playSchedule(profiler, schedule, options, { waitsForLockExpiry: true }),
  );
}

/** How often two requests are raced without injected pauses: until about `commands` commands were sent, but between `least` and `most` times. */
const RACE_ATTEMPT_LIMITS = { least: 6, most: 24, commands: 600 };
/** Reproducing a race without pauses depends on chance, so it gets this many times more attempts. */
const REPRODUCTION_ATTEMPTS_FACTOR = 8;
/** An action whose background work takes longer than this is raced only the minimum number of times, because each run is slow. */
const SLOW_ACTION_THRESHOLD_MS = 50;

function countRaceAttempts(profiler: Profiler, { actions }: Trial): number {
  const { least, most, commands } = RACE_ATTEMPT_LIMITS;
  const profiles = actions.map((action) => profiler.profiles.get(action)!);
  if (profiles.some(({ timing }) => timing.backgroundMs > SLOW_ACTION_THRESHOLD_MS) || profiler.awaitsPolls(actions))
    return least;
  const sent = profiles.flatMap((profile) => profile.commands).filter(({ isAfterWork }) => !isAfterWork).length;
  return Math.max(least, Math.min(most, Math.floor(commands / sent)));
}

/**
 * Repeatedly sends both requests concurrently without pauses, to catch races that pausing commands cannot. Returns the first violation, if
 * there is one.
 * @throws BaselineFailedError, FlakyRunError
 */
async function raceWithoutPauses(profiler: Profiler, first: JudgedRun, options?: PlayOptions): Promise<JudgedRun> {
  const { schedule } = first;
  const { actions } = schedule.trial;
  const most = countRaceAttempts(profiler, schedule.trial) * (options?.isForReport ? REPRODUCTION_ATTEMPTS_FACTOR : 1);
  let telling = first;
  for (let [pairs, judged] = [1, first]; ; pairs++) {
    const { ruling, run } = judged;
    if (!ruling) return judged;
    // Stop at a 429, because an in-memory rate limiter would reject all further pairs too.
    if (run.outcome!.answers.some(({ status }) => status === 429)) return isViolation(ruling) ? judged : telling;
    // Ignore differences caused by a background timer, which is bound to fire during some of these runs.
    if (isViolation(ruling) && !profiler.isCausedByTimer(ruling)) {
      // Run equally many baselines. If the service is merely random, they will differ too, and no race is reported.
      for (let runs = 1; runs < pairs; runs++) await profiler.findBaselines({ mode: "serial", actions }, "one more");
      return judged;
    }
    if (!isViolation(ruling) && (ruling.grade !== "held" || isViolation(telling.ruling!))) telling = judged;
    if (pairs >= most) return telling;
    judged = await judgeRun(profiler, schedule, await playSchedule(profiler, { ...schedule, variant: pairs }, options));
  }
}

/** Runs baselines in advance. Confirming a violation needs baselines from different seconds, so this avoids a wait per finding. Errors resurface later. */
export async function prepareBaselines(trials: readonly { profiler: Profiler; trial: Trial }[]): Promise<void> {
  for (const { profiler, trial } of trials) {
    if (!(profiler.outline.sharesStart || profiler.outline.recorded) || trial.actions.length < 2) continue;
    for (const actions of [trial.actions, trial.actions.toReversed()])
      await profiler.findBaselines({ mode: "serial", actions }, 2).catch((error: unknown) => {
        if (!(error instanceof FlakyRunError || error instanceof BaselineFailedError)) throw error;
      });
  }
}

/** Whether the service may still complete the run's partial work, for example through a retry. */
export function mayStillRecover(profiler: Profiler, { schedule: { trial }, run }: JudgedRun): boolean {
  return (
    isRetried(trial) || (trial.mode === "overtaken" && mayHaveAskedForRetry(profiler, trial.actions[0]!, run.commands))
  );
}

/** Replays a schedule with the full recovery time. That wait is real, so it is spent only on runs that left partial work. */
export function judgeAfterRecovery(
  profiler: Profiler,
  { schedule, run, judgeAgain }: JudgedRun,
  repairWaitMs?: number,
): Promise<JudgedRun> {
  const isRepaired = (outcome: Outcome) =>
    !isViolation(judgeAgain!({ ...dropIdleCalls(outcome, profiler.idle.activity), answers: run.outcome!.answers }));
  return playAndJudge(profiler, schedule, { isForReport: true, isRepaired, repairWaitMs });
}

export async function judgeRun(profiler: Profiler, schedule: Schedule, run: Run): Promise<JudgedRun> {
  const { outcome } = run;
  if (!outcome) return { schedule, run, ruling: undefined };
  const { trial } = schedule;
  const { warm, subject } = profiler.runner;
  const isJobTrial = isRedelivered(trial) || trial.mode === "overtaken";
  const rules = {
    ...profiler.rules,
    ignored: [...profiler.rules.ignored, ...(isJobTrial ? profiler.listQueueTables(trial.actions[0]!) : [])],
    allowsRepeats: isRetried(trial) && subject.guarantee === "at-least-once",
    isRecordedRequest: profiler.outline.recorded !== undefined,
    isRace: trial.actions.length === 2,
  };
  const gather = async (orders: readonly ActionOrder[], count: number | "one more") => {
    const found: Baselines[] = [];
    for (const order of orders)
      found.push({ order, outcomes: await profiler.findBaselines(order, count, findProbeAction(trial)) });
    return found;
  };
  const orders = await listBaselineOrders(profiler, trial, outcome);
  let baselines = await gather(orders, 2);
  let ruling = judge(outcome, baselines, rules);
  if (isViolation(ruling)) {
    // Two baselines may agree by chance, for example on a time in whole seconds. Run another in a later second before reporting a violation.
    await warm?.awaitNextSecond(Math.max(...baselines.map(({ outcomes }) => outcomes[0]!.clock.untilMs)));
    const hasBackground = trial.actions.some((action) => profiler.profiles.get(action)!.timing.backgroundMs > 0);
    const refusals = hasBackground && trial.actions.length === 2 ? listBackToBackOrders(outcome.answers) : [];
    baselines = [
      ...(await gather(orders, warm ? "one more" : 3)),
      // A run with no wait between its requests is a valid baseline only if the second was rejected. Otherwise their background work races.
      ...(await gather(refusals, 2)).filter(({ outcomes }) => outcomes.every(({ answers }) => !isSuccess(answers[1]!))),
    ];
    ruling = judge(outcome, baselines, rules);
  }
  return { schedule, run, ruling, judgeAgain: (other) => judge(other, baselines, rules) };
}

async function listBaselineOrders(profiler: Profiler, trial: Trial, { answers }: Outcome): Promise<ActionOrder[]> {
  const { actions } = trial;
  if (isRetried(trial)) {
    const twice = await profiler.findBaselines({ mode: "serial", actions: [...actions, ...actions] }, 2);
    return listRetryBaselines(answers, countSuccesses(answers, twice));
  }
  if (actions.length === 1) return [{ mode: "serial", actions }];
  return listSequentialOrders(answers, (answer) =>
    profiler.outline.recorded ? !isAccepted(answer) : isConflictResponse(answer, answers),
  );
}
