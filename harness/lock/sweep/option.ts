import { didYouMean } from "../../core/config/nearest.ts";
import { integerParser, type OptionValueParser } from "../../core/config/option.ts";
import { parseRate, UnitError } from "../../core/config/units.ts";
import { SWEPT_OPTIONS, type SweptOption } from "../../results/lock-schema.ts";

/** The value of `--sweep`. */
export interface ParsedSweepOption {
  of: SweptOption;
  /** The values to sweep, in ascending order, with rates in jobs per second. If undefined, the rate rises until the backlog grows. */
  values: readonly number[] | undefined;
}

export const MAX_WORKERS = 64;

const EXAMPLES: Readonly<Record<SweptOption, string>> = {
  rate: "rate=100/s,200/s,400/s",
  workers: "workers=1,2,4,8",
  keys: "keys=1,8,64",
};

const parsers: Readonly<Record<SweptOption, (text: string) => number>> = {
  workers: integerParser({ max: MAX_WORKERS }).parse,
  keys: integerParser().parse,
  rate(text) {
    const rate = parseRate(text);
    if (rate === "max")
      throw new UnitError(
        '"max" is not a valid rate in a sweep. To find the highest sustainable rate, use --sweep rate without values.',
      );
    return rate.perMinute / 60;
  },
};

export const sweepOptionType: OptionValueParser<ParsedSweepOption> = {
  argument: "rate|NAME=LIST",
  parse(written) {
    const [, name = "", list] = /^\s*([^=]*?)\s*(?:=(.*))?$/s.exec(written) ?? [];
    const of = SWEPT_OPTIONS.find((known) => known === name);
    if (of === undefined) throw new UnitError(`"${name}" cannot be swept.${didYouMean(name, SWEPT_OPTIONS)}`);
    if (list === undefined && of === "rate") return { of, values: undefined };
    const texts = list?.split(",") ?? [];
    const values = texts.filter((text) => text.trim() !== "").map((text) => parsers[of](text));
    if (values.length < Math.max(2, texts.length))
      throw new UnitError(`it needs two or more comma-separated values, such as ${EXAMPLES[of]}.`);
    const twice = texts.find((_, index) => values.indexOf(values[index]!) !== index);
    if (twice !== undefined) throw new UnitError(`${twice.trim()} is in the list twice. Remove one.`);
    return { of, values: values.sort((a, b) => a - b) };
  },
};
