// Decides whether a run with races or faults left the same result as some sequential run of the same requests. This
// module does no I/O.

import { type Answer, formatStatus, isAccepted, isServerError, type Outcome } from "../../service/data/outcome.ts";
import { type FieldMasks, findDifferences, formatMasked, type RowDiff, subtractMultiset } from "./compare.ts";
import { isHarmlessDoubleSuccess } from "./double-success.ts";
import { findTimestampFields, findVolatileFields, toResponseFieldName } from "./noise.ts";
import type { SequentialRequestOrder } from "./orders.ts";
import { findDuplicatedUniqueValues } from "./repeats.ts";
import { findTimeDifferences } from "./times.ts";

/** One acceptable order for running the requests sequentially, and the results of several runs in that order. */
export interface SequentialRunResults {
  order: SequentialRequestOrder;
  outcomes: readonly Outcome[];
}

export interface ComparisonRules {
  ignored: readonly string[];
  /**
   * Extra fields whose values are ignored in comparisons, such as heartbeats, even if they happen to be equal in all
   * sequential runs.
   */
  noise: readonly string[];
  /** True if duplicate calls to an external service are acceptable, as with `--guarantee at-least-once`. */
  allowsRepeats: boolean;
  /**
   * True if the requests were recorded from the user's tests. Unexpected status codes are then mostly tolerated, as
   * long as the stored data is correct.
   */
  isRecordedRequest: boolean;
  isRace: boolean;
}

export interface BaselineComparison {
  order: SequentialRequestOrder;
  baseline: Outcome;
  /** Differences in rows, external calls and the results of the scenario's `observe` function. */
  data: RowDiff[];
  statuses: RowDiff[];
}

/**
 * How a run compares with its baselines. `held` means passed. In the following cases the stored data is correct:
 * - `repeated call`: an external call was duplicated, which the user's guarantee allows.
 * - `only an error`: a request got a 5xx response.
 * - `wrong answers`: no sequential run has these statuses.
 * - `blocked`: the action no longer works.
 */
export type VerdictKind = "held" | "repeated call" | "only an error" | "wrong data" | "wrong answers" | "blocked";

export interface RunVerdict {
  grade: VerdictKind;
  nearest: BaselineComparison;
  /** The diffs between the tested run and each sequential run, smallest first. */
  comparisons: BaselineComparison[];
  masks: FieldMasks;
}

export const isViolation = ({ grade }: RunVerdict): boolean =>
  grade === "wrong data" || grade === "wrong answers" || grade === "blocked";

export function judge(seen: Outcome, baselines: readonly SequentialRunResults[], rules: ComparisonRules): RunVerdict {
  const learned = findVolatileFields(baselines.map(({ outcomes }) => outcomes));
  const masks = { noise: new Set([...learned, ...findTimestampFields(seen), ...rules.noise]), ignored: rules.ignored };
  const comparisons = baselines
    .flatMap(({ order, outcomes }) =>
      outcomes.map((baseline): BaselineComparison => {
        const rows = findDifferences(seen, baseline, masks);
        const times = rows.every(isDuplicateExternalCall) ? findTimeDifferences(seen, baseline, outcomes, masks) : [];
        const shared = rules.isRace && rows.length === 0 ? findDuplicatedUniqueValues(seen, outcomes, masks) : [];
        const data = [...rows, ...times, ...shared];
        return { order, baseline, data, statuses: diffResponses(order, baseline, describeStatus) };
      }),
    )
    .sort((a, b) => a.data.length - b.data.length || a.statuses.length - b.statuses.length);
  const rule = (grade: VerdictKind, nearest = comparisons[0]!): RunVerdict => ({ grade, nearest, comparisons, masks });
  const excusable = (data: readonly RowDiff[]) =>
    rules.allowsRepeats ? data.every(isDuplicateExternalCall) : data.length === 0;
  const right = comparisons.filter(({ data }) => excusable(data));
  const [nearest] = right;
  if (!nearest) return rule("wrong data");
  if (isFollowUpRequestRejected(seen, right)) return rule("blocked", nearest);
  if (nearest.data.length > 0) return rule("repeated call", nearest);
  if (rules.isRecordedRequest && nearest.order.answers) return rule(checkResponses(seen.answers, right));
  return rule(nearest.statuses.length === 0 ? "held" : "wrong answers");
}

/**
 * Whether a diff entry is an external call that was sent twice with identical content. A second call with a different
 * body does not count.
 */
export const isDuplicateExternalCall = ({ source, isRepeat }: RowDiff): boolean =>
  source === "calls" && isRepeat === true;

/**
 * Whether a request sent after the fault was rejected, although it succeeds after the equivalent fault-free runs. A
 * leaked lock causes this.
 */
const isFollowUpRequestRejected = ({ probe }: Outcome, right: readonly BaselineComparison[]): boolean =>
  probe !== undefined &&
  !isAccepted(probe.answer) &&
  right.every(({ baseline }) => baseline.probe !== undefined && isAccepted(baseline.probe.answer));

/**
 * Checks the responses of a race that left correct data. Two successes are wrong if a sequential run rejects one (a
 * token used twice), unless repeating is harmless.
 */
function checkResponses(answers: readonly Answer[], right: readonly BaselineComparison[]): VerdictKind {
  if (right.some(({ order, statuses }) => order.actions.length === answers.length && statuses.length === 0))
    return "held";
  if (answers.some((answer) => isServerError(answer) && !answer.isBusy)) return "only an error";
  const isHarmless = (answer: Answer) => isAccepted(answer) || answer.action.startsWith("DELETE ");
  const isRefusedSerially = right.every(({ baseline }) => !baseline.answers.every(isHarmless));
  return answers.every(isAccepted) && isRefusedSerially && !isHarmlessDoubleSuccess(answers) ? "wrong answers" : "held";
}

export const describeStatus = (answer: Answer): string => `${answer.action} → ${formatStatus(answer)}`;

/**
 * Diffs the response bodies against the sequential runs that have the same data and statuses. Returns an empty list if
 * any of those runs matches.
 */
export function diffResponseBodies({ comparisons, masks }: RunVerdict): RowDiff[] {
  const describe = ({ action, body }: Answer) =>
    `${action} → ${formatMasked(body, `${toResponseFieldName(action)}.body`, masks)}`;
  const bodies = comparisons
    .filter(({ data, statuses }) => data.length + statuses.length === 0)
    .map(({ order, baseline }) => diffResponses(order, baseline, describe));
  return bodies.find((differences) => differences.length === 0) ?? bodies[0] ?? [];
}

export function diffResponses(
  { answers }: Pick<SequentialRequestOrder, "answers">,
  baseline: Outcome,
  describe: (answer: Answer) => string,
): RowDiff[] {
  if (!answers) return [];
  const list = (given: readonly Answer[], isExtra: boolean) =>
    given.map(
      (answer): RowDiff => ({ table: "answer", source: "answers", text: describe(answer), cells: {}, isExtra }),
    );
  const [seen, expected] = [list(answers, true), list(baseline.answers, false)];
  return [...subtractMultiset(expected, seen), ...subtractMultiset(seen, expected)];
}
