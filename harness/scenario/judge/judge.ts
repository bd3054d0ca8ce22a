// Compares the outcome of one run with its sequential baselines. This module does no I/O.

import { type Answer, isAccepted, isServerError, type Outcome, showStatus } from "../outcome.ts";
import { type Difference, describeValue, type FieldMasks, findDifferences, subtract } from "./compare.ts";
import { isHarmlessDoubleSuccess } from "./double-success.ts";
import { findTimeFields, findVolatileFields, toResponseField } from "./noise.ts";
import type { ActionOrder } from "./orders.ts";
import { findDuplicatedUniqueValues } from "./repeats.ts";
import { findTimeDifferences } from "./times.ts";

/** One acceptable sequential order of the actions, and the outcomes of running it. */
export interface Baselines {
  order: ActionOrder;
  outcomes: readonly Outcome[];
}

export interface JudgeRules {
  ignored: readonly string[];
  /** Fields whose values are masked even if they are equal in all baselines. */
  noise: readonly string[];
  /** True if an external service may get the same call again. */
  allowsRepeats: boolean;
  /** Whether the requests were recorded from the user's tests. If so, most differences in status codes alone are tolerated. */
  isRecordedRequest: boolean;
  /** True if the run had two concurrent requests. */
  isRace: boolean;
}

export interface Comparison {
  order: ActionOrder;
  baseline: Outcome;
  /** Differences in rows, external calls and the results of the scenario's `observe` function. */
  data: Difference[];
  statuses: Difference[];
}

/**
 * How a run compares with its baselines. `held` means passed. In the following cases the stored data is correct:
 * - `repeated call`: an external call was duplicated, which the user's guarantee allows.
 * - `only an error`: a request got a 5xx response.
 * - `wrong answers`: no sequential run has these statuses.
 * - `blocked`: the action no longer works.
 */
export type Grade = "held" | "repeated call" | "only an error" | "wrong data" | "wrong answers" | "blocked";

export interface RunVerdict {
  grade: Grade;
  nearest: Comparison;
  /** One comparison per baseline, the most similar first. */
  comparisons: Comparison[];
  masks: FieldMasks;
}

export const isViolation = ({ grade }: RunVerdict): boolean =>
  grade === "wrong data" || grade === "wrong answers" || grade === "blocked";

export function judge(seen: Outcome, baselines: readonly Baselines[], rules: JudgeRules): RunVerdict {
  const learned = findVolatileFields(baselines.map(({ outcomes }) => outcomes));
  const masks = { noise: new Set([...learned, ...findTimeFields(seen), ...rules.noise]), ignored: rules.ignored };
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
  const rule = (grade: Grade, nearest = comparisons[0]!): RunVerdict => ({ grade, nearest, comparisons, masks });
  const excusable = (data: readonly Difference[]) =>
    rules.allowsRepeats ? data.every(isRepeatedCall) : data.length === 0;
  const right = comparisons.filter(({ data }) => excusable(data));
  const [nearest] = right;
  if (!nearest) return rule("wrong data");
  if (isProbeRejected(seen, right)) return rule("blocked", nearest);
  if (nearest.data.length > 0) return rule("repeated call", nearest);
  if (rules.isRecordedRequest && nearest.order.answers) return rule(gradeResponses(seen.answers, right));
  return rule(nearest.statuses.length === 0 ? "held" : "wrong answers");
}

/** Whether a difference is an exact duplicate of an external call. A call with a different body is not a duplicate. */
export const isRepeatedCall = ({ source, isRepeat }: Difference): boolean => source === "calls" && isRepeat === true;

/** Whether a follow-up request was rejected although it succeeds after every matching baseline, as happens when a lock has leaked. */
const isProbeRejected = ({ probe }: Outcome, right: readonly Comparison[]): boolean =>
  probe !== undefined &&
  !isAccepted(probe.answer) &&
  right.every(({ baseline }) => baseline.probe !== undefined && isAccepted(baseline.probe.answer));

/** Grades the responses of a run whose data is correct. Two successes where the baseline rejects one suggest a reused token, except for DELETE. */
function gradeResponses(answers: readonly Answer[], right: readonly Comparison[]): Grade {
  if (right.some(({ order, statuses }) => order.actions.length === answers.length && statuses.length === 0))
    return "held";
  if (answers.some((answer) => isServerError(answer) && !answer.isBusy)) return "only an error";
  const isHarmless = (answer: Answer) => isAccepted(answer) || answer.action.startsWith("DELETE ");
  const isRefusedSerially = right.every(({ baseline }) => !baseline.answers.every(isHarmless));
  return answers.every(isAccepted) && isRefusedSerially && !isHarmlessDoubleSuccess(answers) ? "wrong answers" : "held";
}

export const describeStatus = (answer: Answer): string => `${answer.action} → ${showStatus(answer)}`;

/** Compares response bodies with those of the baselines whose data and statuses match. Returns no differences if any baseline has the same bodies. */
export function compareBodies({ comparisons, masks }: RunVerdict): Difference[] {
  const describe = ({ action, body }: Answer) =>
    `${action} → ${describeValue(body, `${toResponseField(action)}.body`, masks)}`;
  const bodies = comparisons
    .filter(({ data, statuses }) => data.length + statuses.length === 0)
    .map(({ order, baseline }) => compareAnswers(order, baseline, describe));
  return bodies.find((differences) => differences.length === 0) ?? bodies[0] ?? [];
}

export function compareAnswers(
  { answers }: Pick<ActionOrder, "answers">,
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
