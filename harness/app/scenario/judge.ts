// Says which serial runs a trial may equal, and words the difference from the nearest one. All of this is pure.
import { cut } from "../../core/secrets.ts";
import { type Difference, describeValue, findDifferences, type Masks, nameAnswer, subtract } from "./compare.ts";
import type { Answer, Outcome } from "./outcome.ts";

/** Actions one after the other, and the answers that they must give. Without `answers`, only their effects count. */
export interface Order {
  actions: string[];
  answers?: readonly Answer[];
}

export interface Comparison {
  order: Order;
  reference: Outcome;
  differences: Difference[];
}

const MOST_LINES = 8;
const TIMES = ["not at all", "once", "twice", "three times"];

/** Two requests at once may end as in either order. One that was told to come again may count as never sent. */
export function listOrdersOfPair([one, other]: readonly Answer[]): Order[] {
  const sets = [
    [one!, other!],
    [other!, one!],
  ];
  if (one!.isBusy) sets.push([other!]);
  if (other!.isBusy) sets.push([one!]);
  if (one!.isBusy && other!.isBusy) sets.push([]);
  return sets.map((answers) => ({ actions: answers.map(({ action }) => action), answers }));
}

/**
 * Each success has happened, and each other try may have.
 * Example: no answer, then 200. Returns the orders of one call and of two.
 */
export function listOrdersOfTries(tries: readonly Answer[]): Order[] {
  const successes = tries.filter(({ status }) => status > 0 && status < 400).length;
  const actions = tries.map(({ action }) => action);
  return Array.from({ length: tries.length - successes + 1 }, (_, more) => ({
    actions: actions.slice(0, successes + more),
  }));
}

/** Example: `pay got no answer, then 200. So it must have happened once or twice, but its result differs from that.` */
export function describeTries(tries: readonly Answer[]): string {
  const counts = listOrdersOfTries(tries).map(({ actions }) => TIMES[actions.length]);
  const statuses = tries.map(({ status }) => status || "no answer").join(", then ");
  const allowed = new Intl.ListFormat("en-GB", { type: "disjunction" }).format(counts as string[]);
  return `${tries[0]!.action} got ${statuses}. So it must have happened ${allowed}, but its result differs from that.`;
}

export function compareWith(seen: Outcome, order: Order, reference: Outcome, masks: Masks): Comparison {
  const statuses = order.answers ? compareAnswers(order.answers, reference.answers, describeStatus) : [];
  return { order, reference, differences: [...statuses, ...findDifferences(seen, reference, masks)] };
}

export function compareBodies({ order, reference }: Comparison, masks: Masks): Difference[] {
  const describe = ({ action, body }: Answer) => `${action} → ${describeValue(body, nameAnswer(action), masks)}`;
  return order.answers ? compareAnswers(order.answers, reference.answers, describe) : [];
}

export const describeStatus = ({ action, status }: Answer): string => `${action} → ${status || "no answer"}`;

function compareAnswers(
  own: readonly Answer[],
  other: readonly Answer[],
  describe: (answer: Answer) => string,
): Difference[] {
  const [seen, expected] = [own.map(describe), other.map(describe)];
  const list = (texts: string[], isExtra: boolean) =>
    texts.map((text): Difference => ({ table: "answer", source: "reads", text, isExtra }));
  return [...list(subtract(expected, seen), false), ...list(subtract(seen, expected), true)];
}

/** True: all that differs is calls to outside services that the reference has, too, but less often. */
export function hasOnlyRepeatedCalls({ differences, reference }: Comparison): boolean {
  return differences.every(({ source, isExtra, table }) => source === "calls" && isExtra && table in reference.tables);
}

export function describeOrder({ actions }: Order): string {
  return actions.length === 0 ? "no request at all" : actions.join(", then ") + (actions.length === 1 ? " alone" : "");
}

export function describeDifferences(differences: readonly Difference[]): string[] {
  const lines = differences.map(({ table, text, isExtra }) => cut(`${isExtra ? "+" : "-"} ${table}: ${text}`, 240));
  return lines.length > MOST_LINES ? [...lines.slice(0, MOST_LINES), `and ${lines.length - MOST_LINES} more`] : lines;
}

/** The lines of a finding after its first. */
export function explainComparison({ order, differences }: Comparison): string[] {
  const [{ table, source }] = differences as [Difference];
  const mayBeLog = source === "rows" && differences.every((row) => row.table === table && row.isExtra);
  return [
    `Lines with + are from this run, and lines with - from the nearest serial run: ${describeOrder(order)}.`,
    ...describeDifferences(differences),
    ...(mayBeLog
      ? [
          `${table} has rows too many. That is a bug, unless the table is a mere log. For a log, add: ignore: ["${table}"]`,
        ]
      : []),
  ];
}

/** A counter of tries differs after each fault. So does a sum that was added twice, and only the user can tell them apart. */
export function adviseOnCounter(seen: Outcome, reference: Outcome, masks: Masks): string[] {
  const [first] = findDifferences(seen, reference, masks);
  if (first?.source !== "rows") return [];
  const { table } = first;
  const sum = ({ tables }: Outcome, column: string) =>
    (tables[table]?.rows ?? []).reduce((total, row) => total + Number(row[column]), 0);
  return Object.keys(seen.tables[table]?.rows[0] ?? {})
    .filter((column) => [1, 2].includes(sum(seen, column) - sum(reference, column)))
    .map((column) => `${table}.${column}`)
    .filter((field) => findDifferences(seen, reference, { ...masks, ignored: [...masks.ignored, field] }).length === 0)
    .map(
      (field) =>
        `${field} is too high. That is a bug, unless it counts tries. For such a counter, add: ignore: ["${field}"]`,
    );
}
