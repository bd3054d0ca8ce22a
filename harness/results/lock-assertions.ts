// The wording of a judged limit of `--assert`, for its property and for the reports.
import { formatNanoseconds } from "../core/words.ts";
import type { AssertionResult } from "./lock-schema.ts";

type Judged = Pick<AssertionResult, "operator" | "limit" | "unit" | "value">;

function format(value: number, unit: AssertionResult["unit"], maximumSignificantDigits = 3): string {
  const write = (number: number): string =>
    number.toLocaleString(
      "en-US",
      Math.abs(number) >= 1_000 ? { maximumFractionDigits: 0 } : { maximumSignificantDigits },
    );
  if (unit === "ms") return value >= 1_000 ? formatNanoseconds(value * 1e6) : `${write(value)} ms`;
  if (unit === "share") return `${write(100 * value)}%`;
  return `${write(value)} ${unit}`.trim();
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
