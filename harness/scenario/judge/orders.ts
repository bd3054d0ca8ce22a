// Lists the sequential orders whose result is acceptable for a concurrent or retried run.
import { type Answer, hasErrorInBody, isAccepted, isServerError, isSuccess, type Outcome } from "../outcome.ts";
import type { Mode } from "../trial.ts";
import { describeValue } from "./compare.ts";
import { findVolatileFields, toResponseField } from "./noise.ts";

/** A sequence of actions with their expected responses. If `answers` is absent, only the effects are compared. */
export interface ActionOrder {
  mode: Extract<Mode, "serial" | "serial-after-recovery" | "back-to-back">;
  actions: readonly string[];
  answers?: readonly Answer[];
}

/** Lists the sequential orders whose result two concurrent requests may have. @param mayBeUnsent whether a response allows its request to have had no effect */
export function listSequentialOrders(pair: readonly Answer[], mayBeUnsent: (answer: Answer) => boolean): ActionOrder[] {
  const sets = [pair, pair.toReversed()];
  for (const [first, second] of sets.slice()) if (mayBeUnsent(first!)) sets.push([second!]);
  if (pair.every(mayBeUnsent)) sets.push([]);
  return sets.map((answers) => makeOrder("serial", answers));
}

/** Statuses other than 409 that services use to report an optimistic-locking conflict. */
const CONFLICT_STATUSES = [412, 422];

/** Whether a request was told to retry, or was rejected while the concurrent one succeeded. */
export const isConflictResponse = (answer: Answer, pair: readonly Answer[]): boolean =>
  answer.isBusy || ((CONFLICT_STATUSES.includes(answer.status) || hasErrorInBody(answer)) && pair.some(isAccepted));

/** Lists the orders in which a rejected request immediately follows the other one. The first request's unfinished background work may explain the rejection. */
export const listBackToBackOrders = (pair: readonly Answer[]): ActionOrder[] =>
  [pair, pair.toReversed()]
    .filter(([, second]) => !isSuccess(second!) && !isServerError(second!))
    .map((answers) => makeOrder("back-to-back", answers));

const makeOrder = (mode: ActionOrder["mode"], answers: readonly Answer[]): ActionOrder => ({
  mode,
  actions: answers.map(({ action }) => action),
  answers,
});

/** Lists how often a retried request may have taken effect: once for each success, and optionally for each other attempt. A timeout and a success allow one or two. */
export function listRetryBaselines(tries: readonly Answer[], successes: number): ActionOrder[] {
  const actions = tries.map(({ action }) => action);
  return Array.from({ length: tries.length - successes + 1 }, (_, more) => ({
    mode: "serial-after-recovery",
    actions: actions.slice(0, successes + more),
  }));
}

/**
 * Counts the attempts whose response looks like a baseline success. The status alone is unreliable (GraphQL errors have 200). Numbers in the
 * body are ignored, so that a wrong total still counts as success.
 * @param twice baselines that call the action twice
 */
export function countSuccesses(tries: readonly Answer[], twice: readonly Outcome[]): number {
  const masks = { noise: findVolatileFields([twice]), ignored: [] };
  const describe = ({ action, status, body, location }: Answer) =>
    `${status} ${describeValue({ body, location }, toResponseField(action), masks).replace(/-?\d[\d.]*/g, "0")}`;
  // The first attempt must match the baseline's first response. A retry may also match its second.
  const isUsual = (answer: Answer, index: number) =>
    twice.some(({ answers }) => answers.slice(0, index + 1).some((usual) => describe(usual) === describe(answer)));
  return tries.filter((answer, index) => isSuccess(answer) && isUsual(answer, index)).length;
}
