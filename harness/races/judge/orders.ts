// A concurrent or retried run is correct if some sequential run of its requests gives the same result. This module
// lists those sequential runs.
import {
  type Answer,
  hasErrorInBody,
  isAccepted,
  isServerError,
  isSuccess,
  type Outcome,
} from "../../service/data/outcome.ts";
import type { Mode } from "../../service/scenario/trial.ts";
import { formatMasked } from "./compare.ts";
import { findVolatileFields, toResponseFieldName } from "./noise.ts";

/**
 * One order in which to run the requests sequentially, and the responses they should get. Without `answers`, only
 * stored data and external calls are compared.
 */
export interface SequentialRequestOrder {
  mode: Extract<Mode, "serial" | "serial-after-recovery" | "back-to-back" | "queued-together" | "before-follow-ups">;
  actions: readonly string[];
  answers?: readonly Answer[];
}

/**
 * Lists the sequential runs that two concurrent requests may be equivalent to. A request may be omitted if
 * `mayBeUnsent` accepts its response, such as a 409.
 */
export function listSequentialOrders(
  pair: readonly Answer[],
  mayBeUnsent: (answer: Answer) => boolean,
): SequentialRequestOrder[] {
  const sets = [pair, pair.toReversed()];
  for (const [first, second] of sets.slice()) if (mayBeUnsent(first!)) sets.push([second!]);
  if (pair.every(mayBeUnsent)) sets.push([]);
  return sets.map((answers) => createSequentialOrder("serial", answers));
}

/** Statuses other than 409 that services use to report an optimistic-locking conflict. */
const OPTIMISTIC_LOCK_HTTP_STATUSES = [412, 422];

/**
 * Whether a response reports a conflict: it asks the client to retry, or it rejects the request while the concurrent
 * request succeeded.
 */
export const isConflictResponse = (answer: Answer, pair: readonly Answer[]): boolean =>
  answer.isBusy ||
  ((OPTIMISTIC_LOCK_HTTP_STATUSES.includes(answer.status) || hasErrorInBody(answer)) && pair.some(isAccepted));

/**
 * Lists sequential runs that send a rejected request right after the other's response, since the other's unfinished
 * background work may explain the rejection.
 */
export const listBackToBackOrders = (pair: readonly Answer[]): SequentialRequestOrder[] =>
  [pair, pair.toReversed()]
    .filter(([, second]) => !isSuccess(second!) && !isServerError(second!))
    .map((answers) => createSequentialOrder("back-to-back", answers));

const createSequentialOrder = (
  mode: SequentialRequestOrder["mode"],
  answers: readonly Answer[],
): SequentialRequestOrder => ({
  mode,
  actions: answers.map(({ action }) => action),
  answers,
});

/**
 * Lists the sequential runs that a retried request may be equivalent to. Each success took effect and each failure may
 * have, so a timeout and a success allow 1 or 2 calls.
 */
export function listAllowedRetryExecutions(tries: readonly Answer[], successes: number): SequentialRequestOrder[] {
  const actions = tries.map(({ action }) => action);
  return Array.from({ length: tries.length - successes + 1 }, (_, more) => ({
    mode: "serial-after-recovery",
    actions: actions.slice(0, successes + more),
  }));
}

/**
 * Counts the attempts whose response looks like a baseline success. The status alone is unreliable (GraphQL errors have
 * 200). Numbers in the body are ignored, so that a wrong total still counts as success.
 * @param twice baselines that call the action twice
 */
export function countSuccesses(tries: readonly Answer[], twice: readonly Outcome[]): number {
  const masks = { noise: findVolatileFields([twice]), ignored: [] };
  const describe = ({ action, status, body, location }: Answer) =>
    `${status} ${formatMasked({ body, location }, toResponseFieldName(action), masks).replace(/-?\d[\d.]*/g, "0")}`;
  // An attempt succeeded if its response matches a fault-free first call. A retry may also match a fault-free second
  // call.
  const isUsual = (answer: Answer, index: number) =>
    twice.some(({ answers }) => answers.slice(0, index + 1).some((usual) => describe(usual) === describe(answer)));
  return tries.filter((answer, index) => isSuccess(answer) && isUsual(answer, index)).length;
}
