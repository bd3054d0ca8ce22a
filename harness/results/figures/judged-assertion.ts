// A judged limit of `--assert`: its row in a result, its wording, and its effect on the verdict.
import { formatMilliseconds } from "../../core/words.ts";
import { decidePassedOrUntested } from "../../verdict/evidence.ts";
import type { Property } from "../../verdict/property.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import type { AssertionResult, FigureUnit } from "../assertion-schema.ts";
import type { Status } from "../common-schema.ts";
import { type Assertion, isWithinLimit } from "./assertion.ts";
import type { Figure } from "./figure.ts";

/** What was measured for a limit. */
export interface Reading {
  value: number | undefined;
  /** Where the value was measured, such as `in the rounds`. */
  where?: string | undefined;
  /** Why the value cannot decide the limit, as a sentence. */
  doubt?: string | undefined;
}

/** @param arm the name of the lock or CRDT */
export function judgeReading(assertion: Assertion<Figure<never>>, arm: string, reading: Reading): AssertionResult {
  const { text, figure, operator, limit, unit, aggregates } = assertion;
  const { value, where, doubt } = reading;
  const row = { arm, text, figure, operator, limit, unit, value: value ?? null, where };
  const [first] = aggregates;
  const label = first.figure.type === "count" ? `The count of ${first.label.toLowerCase()}` : first.label;
  if (value === undefined)
    return { ...row, state: "not tested", message: `${label} was not measured.${doubt ? ` ${doubt}` : ""}` };
  const isKept = isWithinLimit(assertion, value);
  const fact = `${label} is ${formatAssertedValue(row)}${where ? ` ${where}` : ""}, ${describeLimit(row, isKept)}.`;
  if (doubt !== undefined) return { ...row, state: "not tested", message: `${fact} ${doubt}` };
  return { ...row, state: isKept ? "held" : "violated", message: fact };
}

/** Of several judgements of one limit, the first that is violated, or else not tested. */
export const findDecidingRow = (rows: readonly AssertionResult[]): AssertionResult | undefined =>
  rows.find(({ state }) => state === "violated") ?? rows.find(({ state }) => state === "not tested") ?? rows[0];

interface ResultWithLimits {
  properties: Property[];
  status: Status;
  statusReason: string;
  assertions?: AssertionResult[] | undefined;
}

/** Adds judged limits to a result as properties, and decides its status again. */
export function withAssertionResults<Result extends ResultWithLimits>(
  result: Result,
  assertions: readonly AssertionResult[],
): Result {
  if (assertions.length === 0) return result;
  const rows = assertions.map(({ arm, text: name, state, message }): Property => {
    if (state !== "held") return { arm, name, state, message };
    return decidePassedOrUntested({ arm, name }, { claim: "lock: limit", evidence: { measured: true } });
  });
  const properties = [...result.properties, ...rows];
  // Limits alone cannot make a run pass, and an interrupted run has no verdict yet.
  const mayChange = result.status === "passed" || (result.status === "unknown" && verdictOf(rows) === "failed");
  const status = mayChange ? verdictOf(properties) : result.status;
  if (status === result.status) return { ...result, assertions: [...assertions], properties };
  const deciding = assertions.filter(({ state }) => state === (status === "failed" ? "violated" : "not tested"));
  const hasSeveralArms = new Set(assertions.map(({ arm }) => arm)).size > 1;
  const statusReason = deciding.map(({ arm, message }) => (hasSeveralArms ? `${arm}: ${message}` : message)).join(" ");
  return { ...result, assertions: [...assertions], properties, status, statusReason };
}

type Judged = Pick<AssertionResult, "operator" | "limit" | "unit" | "value">;

function format(value: number, unit: FigureUnit, maximumSignificantDigits = 3): string {
  const write = (number: number): string =>
    number.toLocaleString(
      "en-US",
      Math.abs(number) >= 1_000 ? { maximumFractionDigits: 0 } : { maximumSignificantDigits },
    );
  if (unit === "ms") return value >= 1_000 ? formatMilliseconds(value) : `${write(value)} ms`;
  if (unit === "share") return `${write(100 * value)}%`;
  if (unit === "/s") return `${write(value)}/s`;
  return unit === "index" || unit === "" ? write(value) : `${write(value)} ${unit}`;
}

export const formatLimit = ({ limit, unit }: Judged): string => format(limit, unit, 6);

/** Formats the measured value, with more digits if it would otherwise look like the limit. */
export function formatAssertedValue(judged: Judged): string {
  const { value, unit } = judged;
  if (value === null) return "not measured";
  return format(value, unit, format(value, unit) === formatLimit(judged) ? 6 : 3);
}

/** Relates a value to its limit: `above your limit of 5 ms`. */
export function describeLimit(judged: Judged, isKept: boolean): string {
  const side = judged.operator.startsWith("<") ? "above" : "below";
  const relation = isKept ? "within" : judged.value === judged.limit ? "at" : side;
  return `${relation} your limit of ${formatLimit(judged)}`;
}
