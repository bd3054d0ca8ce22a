// The limits of `--assert`, such as `acquire.p99<5ms`, and how they are read.
import { didYouMean } from "../../core/config/nearest.ts";
import type { OptionValueParser } from "../../core/config/option.ts";
import { parseDurationMs, parseNumber, parseRate, parseSizeBytes, UnitError } from "../../core/config/units.ts";
import type { AssertionResult, FigureUnit } from "../assertion-schema.ts";
import { type Aggregate, type Figure, listAggregates } from "./figure.ts";

/** A limit on one figure of each tested lock or CRDT. */
export interface Assertion<Of> extends Pick<AssertionResult, "text" | "figure" | "operator" | "limit" | "unit"> {
  /** Every entry of the list that has this name. The limit must hold for each one that the run measures. */
  aggregates: readonly [Aggregate<Of>, ...Aggregate<Of>[]];
}

/**
 * The parser of `--assert` for a command's figures.
 * @param example a limit to suggest if the figure's name is unknown
 */
export function createAssertionParser<Of extends Figure<never>>(
  figures: readonly Of[],
  example: string,
): OptionValueParser<Assertion<Of>> {
  const all = figures.flatMap(listAggregates);

  function refuseName(written: string): never {
    const [stem] = written.split(".");
    const alike = all.filter(({ name }) => name.startsWith(`${stem}.`));
    const names = (alike.length > 0 ? alike : all.filter(({ percentile = "p99" }) => percentile === "p99")).map(
      ({ name }) => name,
    );
    const hint = all.some(({ figure }) => figure.type === "latency" && figure.name === written)
      ? " Add a percentile: p50, p90, p99, p99.9 or max."
      : didYouMean(written, [...new Set(names)]);
    throw new UnitError(`there is no figure "${written}".${hint} Write a limit such as '${example}', in quotes.`);
  }

  function parse(written: string): Assertion<Of> {
    const [, figure = "", operator = "", value = ""] = /^\s*([\w.]*)\s*([<>=!≤≥:]*)\s*(.*?)\s*$/s.exec(written) ?? [];
    const [first = refuseName(figure), ...others] = all.filter(({ name }) => name === figure);
    const operators = first.better === "higher" ? ([">", ">="] as const) : (["<", "<="] as const);
    const hint = `Write a limit such as '${figure}${exampleOf(first)}', in quotes.`;
    const allowed = operators.find((one) => one === operator);
    if (allowed === undefined) {
      const problem = operator === "" ? "it has no operator" : `${figure} cannot be compared with "${operator}"`;
      throw new UnitError(`${problem}. Use ${operators.join(" or ")}. ${hint}`);
    }
    try {
      const { limit, unit } = parseLimit(value, first);
      if (limit === 0 && allowed === "<") throw new UnitError("no value is below 0.");
      const text = `${figure}${allowed}${value.replaceAll(" ", "")}`;
      return { text, figure, operator: allowed, limit, unit, aggregates: [first, ...others] };
    } catch (error) {
      throw error instanceof UnitError ? new UnitError(`${error.message} ${hint}`) : error;
    }
  }

  return { argument: "LIMIT", parse };
}

const EXAMPLE_VALUES: Readonly<Record<FigureUnit, string>> = {
  ms: "5ms",
  share: "50%",
  index: "0.8",
  "jobs/min": "1200/min",
  "jobs/s": "4000/s",
  "/s": "4000/s",
  bytes: "10kB",
  times: "2",
  "": "2",
};

function exampleOf({ figure, unit, better }: Aggregate<Figure<never>>): string {
  if (figure.type === "count") return "<=0";
  return `${better === "higher" ? ">=" : unit === "ms" ? "<" : "<="}${EXAMPLE_VALUES[unit]}`;
}

function parseLimit(value: string, { figure, unit }: Aggregate<Figure<never>>): { limit: number; unit: FigureUnit } {
  if (value === "") throw new UnitError("it has no value.");
  if (unit === "ms") return { limit: parseDurationMs(value), unit };
  if (unit === "bytes") return { limit: parseSizeBytes(value), unit };
  if (unit.includes("/")) {
    const rate = value === "0" ? { perMinute: 0 } : value.includes("/") ? parseRate(value) : "max";
    if (rate === "max") throw new UnitError(`"${value}" is not a rate with a unit.`);
    return { limit: unit === "jobs/min" ? rate.perMinute : rate.perMinute / 60, unit };
  }
  const isPercentage = (figure.type === "count" || unit === "share") && value.endsWith("%");
  const number = parseNumber(isPercentage ? value.slice(0, -1) : value);
  if (number < 0) throw new UnitError(`"${value}" is negative.`);
  if (isPercentage) return { limit: number / 100, unit: "share" };
  if (figure.type === "count" && !Number.isInteger(number))
    throw new UnitError(`"${value}" is not a whole number. For a share, add %.`);
  if ((unit === "share" || unit === "index") && number > 1) throw new UnitError(`"${value}" is above 1.`);
  return { limit: number, unit };
}

export function isWithinLimit(
  { operator, limit }: Pick<AssertionResult, "operator" | "limit">,
  value: number,
): boolean {
  return { "<": value < limit, "<=": value <= limit, ">": value > limit, ">=": value >= limit }[operator];
}
