// Says which serial runs a trial may equal.
import { type Answer, hasErrorInBody, isAccepted, isServerError, isSuccess, type Outcome } from "../outcome.ts";
import type { Mode } from "../trial.ts";
import { describeValue } from "./compare.ts";
import { learnNoise, toResponseField } from "./noise.ts";

/** Actions one after the other, and the answers that they must give. Without `answers`, only their effects count. */
export interface Order {
  mode: Extract<Mode, "serial" | "serial-after-recovery" | "back-to-back">;
  actions: readonly string[];
  answers?: readonly Answer[];
}

/**
 * Two requests at once may end as in either order.
 * @param mayBeUnsent true for an answer after which its request may count as never sent
 */
export function listOrdersOfPair(pair: readonly Answer[], mayBeUnsent: (answer: Answer) => boolean): Order[] {
  const sets = [pair, pair.toReversed()];
  for (const [first, second] of sets.slice()) if (mayBeUnsent(first!)) sets.push([second!]);
  if (pair.every(mayBeUnsent)) sets.push([]);
  return sets.map((answers) => makeOrder("serial", answers));
}

/** Not each service answers with 409 when its optimistic lock refuses a request. GraphQL and JSON-RPC refuse in the body of a 200. */
const REFUSALS = [412, 422];

/** True: the request was told to come again, or was refused in favour of the other. */
export const lostConflict = (answer: Answer, pair: readonly Answer[]): boolean =>
  answer.isBusy || ((REFUSALS.includes(answer.status) || hasErrorInBody(answer)) && pair.some(isAccepted));

/** A service may refuse a request because the work of another is still under way, as with a reservation that expires later. */
export const listOrdersOfRefusal = (pair: readonly Answer[]): Order[] =>
  [pair, pair.toReversed()]
    .filter(([, second]) => !isSuccess(second!) && !isServerError(second!))
    .map((answers) => makeOrder("back-to-back", answers));

const makeOrder = (mode: Order["mode"], answers: readonly Answer[]): Order => ({
  mode,
  actions: answers.map(({ action }) => action),
  answers,
});

/**
 * Each success has happened, and each other try may have.
 * Example: no answer, then a success. Returns the orders of one call and of two.
 */
export function listOrdersOfTries(tries: readonly Answer[], successes: number): Order[] {
  const actions = tries.map(({ action }) => action);
  return Array.from({ length: tries.length - successes + 1 }, (_, more) => ({
    mode: "serial-after-recovery",
    actions: actions.slice(0, successes + more),
  }));
}

/**
 * Success is what the references answered. The status does not tell: GraphQL gives its errors 200, and a form redirects in both cases.
 * Numbers do not count, so that a wrong sum in an answer cannot excuse wrong rows.
 * @param twice the references in which the action is called twice
 */
export function countSuccesses(tries: readonly Answer[], twice: readonly Outcome[]): number {
  const masks = { noise: learnNoise([twice]), ignored: [] };
  const describe = ({ action, status, body, location }: Answer) =>
    `${status} ${describeValue({ body, location }, toResponseField(action), masks).replace(/-?\d[\d.]*/g, "0")}`;
  // Only a later try can get the answer to a second call.
  const isUsual = (answer: Answer, index: number) =>
    twice.some(({ answers }) => answers.slice(0, index + 1).some((usual) => describe(usual) === describe(answer)));
  return tries.filter((answer, index) => isSuccess(answer) && isUsual(answer, index)).length;
}
