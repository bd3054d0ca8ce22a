// The limits of `--assert`, such as `acquire.p99<5ms`, and how they are read.
import { didYouMean } from "../../core/config/nearest.ts";
import type { OptionValueParser } from "../../core/config/option.ts";
import { parseDurationMs, parseNumber, parseRate, UnitError } from "../../core/config/units.ts";
import { allLockMetrics, type LockMetric } from "../../results/lock-metrics.ts";
import type { AssertionResult } from "../../results/lock-schema.ts";

/** A limit on one figure of each tested lock. */
export interface Assertion extends Pick<AssertionResult, "text" | "figure" | "operator" | "limit" | "unit"> {
  metric: LockMetric;
  /** For a latency: the percentile from 0 to 100, where 100 is the maximum. */
  percentile?: number | undefined;
}

const PERCENTILES = { p50: 50, p90: 90, p99: 99, "p99.9": 99.9, max: 100 } as const;

type Figure = Pick<Assertion, "metric" | "percentile">;

function listFigures(metric: LockMetric): [name: string, figure: Figure][] {
  if (metric.kind !== "latency") return [[metric.name, { metric }]];
  return Object.entries(PERCENTILES).map(([name, percentile]) => [`${metric.name}.${name}`, { metric, percentile }]);
}

/** Every figure that can have a limit, by its name. */
const figures = new Map(allLockMetrics.flatMap(listFigures));

export const assertionParser: OptionValueParser<Assertion> = { argument: "LIMIT", parse: parseAssertion };

/** @throws UnitError with a valid example */
export function parseAssertion(written: string): Assertion {
  const [, figure = "", operator = "", value = ""] = /^\s*([\w.]*)\s*([<>=!≤≥:]*)\s*(.*?)\s*$/s.exec(written) ?? [];
  const { metric, percentile } = figures.get(figure) ?? refuseName(figure);
  const hint = `Write a limit such as '${figure}${exampleOf(metric)}', in quotes.`;
  const operators = metric.kind === "rate" ? ([">", ">="] as const) : (["<", "<="] as const);
  const allowed = operators.find((one) => one === operator);
  if (allowed === undefined) {
    const problem = operator === "" ? "it has no operator" : `${figure} cannot be compared with "${operator}"`;
    throw new UnitError(`${problem}. Use ${operators.join(" or ")}. ${hint}`);
  }
  try {
    const { limit, unit } = parseLimit(value, metric);
    if (limit === 0 && allowed === "<") throw new UnitError("no value is below 0.");
    const text = `${figure}${allowed}${value.replaceAll(" ", "")}`;
    return { text, figure, operator: allowed, limit, unit, metric, percentile };
  } catch (error) {
    throw error instanceof UnitError ? new UnitError(`${error.message} ${hint}`) : error;
  }
}

function refuseName(figure: string): never {
  const hint = figures.has(`${figure}.p99`) ? " Add a percentile: p50, p90, p99, p99.9 or max." : suggestName(figure);
  throw new UnitError(`there is no figure "${figure}".${hint} Write a limit such as 'acquire.p99<5ms', in quotes.`);
}

function suggestName(figure: string): string {
  const names = [...figures].filter(([, { percentile = 99 }]) => percentile === 99).map(([name]) => name);
  const [metric] = figure.split(".");
  const others = [...figures.keys()].filter((name) => name.startsWith(`${metric}.`));
  return didYouMean(figure, others.length > 0 ? others : names);
}

const isDuration = (metric: LockMetric): boolean =>
  metric.kind === "latency" || ("unit" in metric && metric.unit === "ms");

function exampleOf(metric: LockMetric): string {
  if (metric.kind === "rate") return metric.unit === "jobs/s" ? ">=4000/s" : ">=1200/min";
  if (metric.kind === "count") return "<=0";
  return isDuration(metric) ? "<5ms" : "<=2";
}

function parseLimit(value: string, metric: LockMetric): Pick<Assertion, "limit" | "unit"> {
  if (value === "") throw new UnitError("it has no value.");
  if (isDuration(metric)) return { limit: parseDurationMs(value), unit: "ms" };
  if (metric.kind === "rate") {
    const rate = value.includes("/") ? parseRate(value) : "max";
    if (rate === "max") throw new UnitError(`"${value}" is not a rate with a unit.`);
    return metric.unit === "jobs/s"
      ? { limit: rate.perMinute / 60, unit: "jobs/s" }
      : { limit: rate.perMinute, unit: "jobs/min" };
  }
  const isShare = metric.kind === "count" && value.endsWith("%");
  const number = parseNumber(isShare ? value.slice(0, -1) : value);
  if (number < 0) throw new UnitError(`"${value}" is negative.`);
  if (metric.kind === "count" && !isShare && !Number.isInteger(number))
    throw new UnitError(`"${value}" is not a whole number. For a share, add %.`);
  return isShare ? { limit: number / 100, unit: "share" } : { limit: number, unit: "" };
}

export function isWithinLimit({ operator, limit }: Assertion, value: number): boolean {
  return { "<": value < limit, "<=": value <= limit, ">": value > limit, ">=": value >= limit }[operator];
}

/** How many samples a percentile needs, so that ten lie beyond it. The maximum needs one. */
export const countNeededSamples = ({ percentile = 100 }: Assertion): number =>
  percentile === 100 ? 1 : Math.ceil(1_000 / (100 - percentile) - 1e-6);
