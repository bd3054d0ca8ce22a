import { didYouMean } from "../../core/config/nearest.ts";
import { durationParser, flagName, integerParser, type OptionValueParser, oneOf } from "../../core/config/option.ts";
import { parseDurationMs, parseRate, UnitError } from "../../core/config/units.ts";
import { topologyNames } from "../../redis/topologies/shapes.ts";
import { isSweepOfServers, SWEPT_OPTIONS, type SweptOption } from "../../results/lock-schema.ts";

/** The value of `--sweep`. */
export interface ParsedSweepOption {
  of: SweptOption;
  /**
   * The values to sweep, in ascending order, with rates in jobs per second and times in ms. If undefined, the sweep
   * looks for the highest sustained rate, or the shortest safe TTL.
   */
  values: readonly number[] | undefined;
  /** The topologies or paths of a sweep of the servers, in the user's order. `values` are then their indexes. */
  names?: readonly string[];
}

export const MAX_WORKERS = 64;
export const MAX_CONCURRENCY = 10_000;

function parsePerSecond(text: string): number {
  const rate = parseRate(text);
  if (rate === "max")
    throw new UnitError(
      '"max" is not a valid rate in a sweep. To find the highest sustainable rate, use --sweep rate without values.',
    );
  return rate.perMinute / 60;
}

const parsePositiveMs = durationParser().parse;

const SYNTAX: Readonly<Record<SweptOption, [parse: (text: string) => number | string, example: string]>> = {
  rate: [parsePerSecond, "100/s,200/s,400/s"],
  workers: [integerParser({ max: MAX_WORKERS }).parse, "1,2,4,8"],
  concurrency: [integerParser({ max: MAX_CONCURRENCY }).parse, "1,4,16"],
  keys: [integerParser().parse, "1,8,64"],
  hold: [parsePositiveMs, "1ms,5ms,20ms"],
  retryAfter: [parsePositiveMs, "1ms,10ms,50ms"],
  ttl: [parsePositiveMs, "5s,15s,60s"],
  renewEvery: [parsePositiveMs, "1s,5s,10s"],
  commandTimeout: [parsePositiveMs, "100ms,1s,5s"],
  jobTime: [parsePositiveMs, "100ms,1s,10s"],
  visibility: [parsePositiveMs, "500ms,1s,2s"],
  claimInterval: [parsePositiveMs, "50ms,200ms,1s"],
  jitter: [parseDurationMs, "0,10ms,100ms"],
  pause: [parseDurationMs, "0,2s,10s"],
  clockOffset: [(text) => parseDurationMs(text, { signed: true }), "-1min,0,1min"],
  topology: [oneOf(...topologyNames).parse, "sentinel,cluster"],
  redisBin: [(path) => path, "/opt/redis/bin,/opt/valkey/bin"],
};

/** Makes an option that takes one value refer to `--sweep` when it is given a list. */
export const suggestSweepForList = <Value>(
  of: SweptOption,
  type: OptionValueParser<Value>,
): OptionValueParser<Value> => ({
  ...type,
  parse(text) {
    // A comma before three digits groups thousands, and one in parentheses separates parameters.
    if (!/^[^(]*,(?!\d{3}$)/.test(text)) return type.parse(text);
    throw new UnitError(`it takes one value. To compare several, use --sweep ${flagName(of)}=${text}.`);
  },
});

export const sweepOptionType: OptionValueParser<ParsedSweepOption> = {
  argument: "ttl|rate|NAME=LIST",
  parse(written) {
    const [, name = "", list] = /^\s*([^=]*?)\s*(?:=(.*))?$/s.exec(written) ?? [];
    const of = SWEPT_OPTIONS.find((known) => name === known || name === flagName(known));
    if (of === undefined)
      throw new UnitError(`"${name}" cannot be swept.${didYouMean(name, SWEPT_OPTIONS.map(flagName))}`);
    if (list === undefined && (of === "rate" || of === "ttl")) return { of, values: undefined };
    const [parse, example] = SYNTAX[of];
    const texts = list?.split(",") ?? [];
    const values = texts.filter((text) => text.trim() !== "").map((text) => parse(text.trim()));
    if (values.length < Math.max(2, texts.length))
      throw new UnitError(`it needs two or more comma-separated values, such as ${flagName(of)}=${example}.`);
    const twice = texts.find((_, index) => values.indexOf(values[index]!) !== index);
    if (twice !== undefined) throw new UnitError(`${twice.trim()} is in the list twice. Remove one.`);
    if (isSweepOfServers(of)) return { of, values: [...values.keys()], names: values.map(String) };
    return { of, values: values.map(Number).sort((a, b) => a - b) };
  },
};
