// Takes one run to its ruling. It fetches the references that the judge needs, and asks again before an alarm.
import { dropIdleCalls } from "../judge/idle.ts";
import { isViolation, judge, type References, type Ruling } from "../judge/judge.ts";
import {
  countSuccesses,
  hasGivenWay,
  listOrdersOfPair,
  listOrdersOfRefusal,
  listOrdersOfTries,
  type Order,
} from "../judge/orders.ts";
import { isSuccess, type Outcome } from "../outcome.ts";
import type { Hints } from "../play/bed.ts";
import { isRetried, type Schedule, type Trial } from "../trial.ts";
import type { PlayOptions, Run } from "./runner.ts";
import type { Study } from "./study.ts";

export interface Examined {
  schedule: Schedule;
  run: Run;
  /** Undefined: the run has no outcome. */
  ruling: Ruling | undefined;
  /** Judges another outcome of the same schedule by the same references. */
  judgeAgain?(outcome: Outcome): Ruling;
}

const findProbe = (trial: Trial): string | undefined => (isRetried(trial) ? trial.actions[0] : undefined);

export const playSchedule = (
  study: Study,
  schedule: Schedule,
  options?: PlayOptions,
  hints?: Partial<Hints>,
): Promise<Run> => study.play(schedule, { probe: findProbe(schedule.trial), ...hints }, options);

/** @param played its run, if it has been played @throws EndedEarly, Drifted */
export async function examine(
  study: Study,
  schedule: Schedule,
  options?: PlayOptions,
  played?: Run,
): Promise<Examined> {
  const first = await judgeRun(study, schedule, played ?? (await playSchedule(study, schedule, options)));
  if (first.ruling?.grade !== "blocked") return first;
  return await judgeRun(study, schedule, await playSchedule(study, schedule, options, { outwaitsLocks: true }));
}

/** On warm processes, repair takes real time. So only a schedule that looks half done is played again with that time. */
export function examinePatiently(study: Study, { schedule, run, judgeAgain }: Examined): Promise<Examined> {
  const isRepaired = (outcome: Outcome) =>
    !isViolation(judgeAgain!({ ...dropIdleCalls(outcome, study.idle.habits), answers: run.outcome!.answers }));
  return examine(study, schedule, { isShown: true, isRepaired });
}

export async function judgeRun(study: Study, schedule: Schedule, run: Run): Promise<Examined> {
  const { outcome } = run;
  if (!outcome) return { schedule, run, ruling: undefined };
  const { trial } = schedule;
  const { warm, subject } = study.runner;
  const rules = {
    ...study.rules,
    allowsRepeats: isRetried(trial) && subject.guarantee === "at-least-once",
    isGraded: study.outline.recorded !== undefined,
  };
  const gather = async (orders: readonly Order[], count: number | "one more") => {
    const found: References[] = [];
    for (const order of orders)
      found.push({ order, outcomes: await study.findReferences(order, count, findProbe(trial)) });
    return found;
  };
  const orders = await listOrders(study, trial, outcome);
  let references = await gather(orders, 2);
  let ruling = judge(outcome, references, rules);
  if (isViolation(ruling)) {
    // Two references may agree by chance, as in a time of whole seconds. So a further one comes before an alarm.
    await warm?.awaitNextSecond(Math.max(...references.map(({ outcomes }) => outcomes[0]!.clock.untilMs)));
    const hasBackground = trial.actions.some((action) => study.profiles.get(action)!.pace.backgroundMs > 0);
    const refusals = hasBackground && trial.actions.length === 2 ? listOrdersOfRefusal(outcome.answers) : [];
    references = [
      ...(await gather(orders, warm ? "one more" : 3)),
      // Such a run is no serial one if both requests were taken, because their background work then races.
      ...(await gather(refusals, 2)).filter(({ outcomes }) => outcomes.every(({ answers }) => !isSuccess(answers[1]!))),
    ];
    ruling = judge(outcome, references, rules);
  }
  return { schedule, run, ruling, judgeAgain: (other) => judge(other, references, rules) };
}

async function listOrders(study: Study, trial: Trial, { answers }: Outcome): Promise<Order[]> {
  const { actions } = trial;
  if (isRetried(trial)) {
    const twice = await study.findReferences({ mode: "serial", actions: [...actions, ...actions] }, 2);
    return listOrdersOfTries(answers, countSuccesses(answers, twice));
  }
  if (actions.length === 1) return [{ mode: "serial", actions }];
  return listOrdersOfPair(answers, (answer) =>
    study.outline.recorded ? !isSuccess(answer) : hasGivenWay(answer, answers),
  );
}
