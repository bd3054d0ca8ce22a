// Judges one outcome by its references. It knows no testbed, and starts no run.

import { type Answer, isAccepted, isServerError, type Outcome, showStatus } from "../outcome.ts";
import { type Difference, describeValue, findDifferences, type Masks, subtract } from "./compare.ts";
import { findClockFields, learnNoise, toResponseField } from "./noise.ts";
import type { Order } from "./orders.ts";
import { findDuplicatedUniqueValues } from "./repeats.ts";
import { findTimeDifferences } from "./times.ts";

/** An order that the trial may equal, with its runs. */
export interface Baselines {
  order: Order;
  outcomes: readonly Outcome[];
}

export interface Rules {
  ignored: readonly string[];
  /** The fields that are noise, whatever these references show. */
  noise: readonly string[];
  /** True: an outside service may get the same call again. */
  allowsRepeats: boolean;
  /** True: nobody chose these requests, so another status alone is seldom a violation. */
  isRecordedRequest: boolean;
  /** True: two requests have overlapped. */
  isRace: boolean;
}

export interface Comparison {
  order: Order;
  baseline: Outcome;
  /** Of rows, calls and reads. */
  data: Difference[];
  statuses: Difference[];
}

/**
 * - `repeated call`: only as the rules allow.
 * - `only an error`: the data is right, and a graded request got 5xx.
 * - `wrong answers`: the data is right, but no serial run has these statuses.
 * - `blocked`: the data is right, but the action no longer works.
 */
export type Grade = "held" | "repeated call" | "only an error" | "wrong data" | "wrong answers" | "blocked";

export interface Ruling {
  grade: Grade;
  nearest: Comparison;
  /** The nearest first. */
  comparisons: Comparison[];
  masks: Masks;
}

export const isViolation = ({ grade }: Ruling): boolean =>
  grade === "wrong data" || grade === "wrong answers" || grade === "blocked";

export function judge(seen: Outcome, baselines: readonly Baselines[], rules: Rules): Ruling {
  const learned = learnNoise(baselines.map(({ outcomes }) => outcomes));
  const masks = { noise: new Set([...learned, ...findClockFields(seen), ...rules.noise]), ignored: rules.ignored };
  const comparisons = baselines
    .flatMap(({ order, outcomes }) =>
      outcomes.map((baseline): Comparison => {
        const rows = findDifferences(seen, baseline, masks);
        const times = rows.every(isRepeatedCall) ? findTimeDifferences(seen, baseline, outcomes, masks) : [];
        const shared = rules.isRace && rows.length === 0 ? findDuplicatedUniqueValues(seen, outcomes, masks) : [];
        const data = [...rows, ...times, ...shared];
        return { order, baseline, data, statuses: compareAnswers(order, baseline, describeStatus) };
      }),
    )
    .sort((a, b) => a.data.length - b.data.length || a.statuses.length - b.statuses.length);
  const rule = (grade: Grade, nearest = comparisons[0]!): Ruling => ({ grade, nearest, comparisons, masks });
  const excusable = (data: readonly Difference[]) =>
    rules.allowsRepeats ? data.every(isRepeatedCall) : data.length === 0;
  const right = comparisons.filter(({ data }) => excusable(data));
  const [nearest] = right;
  if (!nearest) return rule("wrong data");
  if (isBlocked(seen, right)) return rule("blocked", nearest);
  if (nearest.data.length > 0) return rule("repeated call", nearest);
  if (rules.isRecordedRequest && nearest.order.answers) return rule(gradeAnswers(seen.answers, right));
  return rule(nearest.statuses.length === 0 ? "held" : "wrong answers");
}

/** A call with another body is another call, such as a second charge with a higher amount. */
export const isRepeatedCall = ({ source, isRepeat }: Difference): boolean => source === "calls" && isRepeat === true;

/** True: one more call is refused, though it succeeds after each serial run that has left the same data. */
const isBlocked = ({ probe }: Outcome, right: readonly Comparison[]): boolean =>
  probe !== undefined &&
  !isAccepted(probe.answer) &&
  right.every(({ baseline }) => baseline.probe !== undefined && isAccepted(baseline.probe.answer));

/** Two successes where a serial run refuses one are how a single-use token is used twice. Two DELETEs that succeed harm nobody. */
function gradeAnswers(answers: readonly Answer[], right: readonly Comparison[]): Grade {
  if (right.some(({ order, statuses }) => order.actions.length === answers.length && statuses.length === 0))
    return "held";
  if (answers.some((answer) => isServerError(answer) && !answer.isBusy)) return "only an error";
  const isHarmless = (answer: Answer) => isAccepted(answer) || answer.action.startsWith("DELETE ");
  const isRefusedSerially = right.every(({ baseline }) => !baseline.answers.every(isHarmless));
  return answers.every(isAccepted) && isRefusedSerially ? "wrong answers" : "held";
}

export const describeStatus = (answer: Answer): string => `${answer.action} → ${showStatus(answer)}`;

/** How the bodies of the answers differ from those of the equal serial runs. Empty if one of them has the same. */
export function compareBodies({ comparisons, masks }: Ruling): Difference[] {
  const describe = ({ action, body }: Answer) =>
    `${action} → ${describeValue(body, `${toResponseField(action)}.body`, masks)}`;
  const bodies = comparisons
    .filter(({ data, statuses }) => data.length + statuses.length === 0)
    .map(({ order, baseline }) => compareAnswers(order, baseline, describe));
  return bodies.find((differences) => differences.length === 0) ?? bodies[0] ?? [];
}

export function compareAnswers(
  { answers }: Pick<Order, "answers">,
  baseline: Outcome,
  describe: (answer: Answer) => string,
): Difference[] {
  if (!answers) return [];
  const list = (given: readonly Answer[], isExtra: boolean) =>
    given.map(
      (answer): Difference => ({ table: "answer", source: "answers", text: describe(answer), cells: {}, isExtra }),
    );
  const [seen, expected] = [list(answers, true), list(baseline.answers, false)];
  return [...subtract(expected, seen), ...subtract(seen, expected)];
}
