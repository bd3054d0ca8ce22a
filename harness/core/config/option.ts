import { messageOf, UsageError } from "../errors.ts";
import { parseRedisUrl, type RedisNodeAddress } from "../redis-url.ts";
import {
  registerArgumentSecrets,
  registerSecret,
  SECRET_PLACEHOLDER_PATTERN,
  withSecretPlaceholders,
} from "../secrets.ts";
import { shellLiteral } from "../words.ts";
import { didYouMean } from "./nearest.ts";
import { expandSecretPlaceholders } from "./secret-variables.ts";
import { formatDurationMs, parseDurationMs, parseInteger, parseRate, type Rate, UnitError } from "./units.ts";

/** The syntax and parser of an option's value. `parse` throws `UnitError`. */
export interface OptionValueParser<Value> {
  /** The placeholder in the help: `DURATION`, `N`, `NAME|FILE`. */
  argument: string;
  parse(text: string): Value;
  /** The allowed values. */
  choices?: readonly string[];
}

/** The description of an option, for help, completion, documentation and the configuration file. */
export interface OptionMetadata {
  /** The option's help text: one sentence, without a final period. */
  summary: string;
  /** The heading under which `--help` lists the option. */
  group: string;
  /** The default, as a user would write it. Absent: there is no default, or it depends on other options. */
  default?: string | readonly string[];
  /** The help's description of the default, if that is not a fixed value: `random`, `one for each core`. */
  whenAbsent?: string;
  examples?: readonly string[];
  argument?: string;
  choices?: readonly string[] | undefined;
  /**
   * True if the option takes several values: as a repeated flag, a comma-separated list, or an array in a configuration
   * file.
   */
  repeatable: boolean;
  /** True if the option is a flag without a value, such as `--quiet` or `--no-color`. */
  boolean: boolean;
  /** Overrides the option's key in the configuration file, where its `name=value` pairs are written as an object. */
  inFile?: { key: string; map: true };
  /** A command-specific environment variable, for an option whose name means something else in another command. */
  variable?: string;
  /** A second flag for the same option, without its dashes. */
  alias?: string;
  /** The named sets of option values from which this option selects one. Absent for ordinary options. */
  presets?: readonly Preset[];
}

/**
 * A named set of option values. They override the defaults, but not flags, environment variables or the configuration
 * file.
 */
export interface Preset {
  name: string;
  summary: string;
  values: Readonly<Record<string, readonly string[]>>;
}

/**
 * An option. Its key in the table is its key in the configuration file (`jobTime`). The flag (`--job-time`) and the
 * environment variable (`HARNESS_JOB_TIME`) are derived from this key.
 */
export interface Option<Value> extends OptionMetadata {
  /** Parses the option. `texts` has one entry for each occurrence, or is undefined. Throws `UnitError`. */
  read(texts: readonly string[] | undefined): Value;
}

export type OptionTable = Readonly<Record<string, Option<unknown>>>;

/** The values that a table of options resolves to. */
export type OptionValues<Table extends OptionTable> = {
  readonly [Key in keyof Table]: Table[Key] extends Option<infer Value> ? Value : never;
};

type Definition<Value> = Omit<OptionMetadata, "repeatable" | "boolean" | "argument" | "choices" | "default"> & {
  type: OptionValueParser<Value>;
};

/** Defines a command-line option that takes one value. */
export function option<Value>(definition: Definition<Value> & { default: string }): Option<Value>;
export function option<Value>(definition: Definition<Value>): Option<Value | undefined>;
export function option<Value>({ type, ...data }: Definition<Value> & { default?: string }): Option<Value | undefined> {
  return {
    ...data,
    argument: type.argument,
    choices: type.choices,
    repeatable: false,
    boolean: false,
    read(texts = data.default === undefined ? undefined : [data.default]) {
      if (texts === undefined) return undefined;
      if (texts.length > 1) throw new UnitError(`it was given ${texts.length} times: ${texts.join(" and ")}.`);
      return texts[0] === undefined ? undefined : type.parse(texts[0]);
    },
  };
}

/**
 * An option that may be given several times, or as a comma list (commas inside parentheses do not count).
 * Use `split: false` if the values contain commas.
 */
export function listOption<Value>({
  type,
  split = true,
  ...data
}: Definition<Value> & { default?: readonly string[]; split?: boolean }): Option<readonly Value[]> {
  return {
    ...data,
    argument: type.argument,
    choices: type.choices,
    repeatable: true,
    boolean: false,
    read: (texts = data.default ?? []) => (split ? texts.flatMap(splitList) : texts).map((text) => type.parse(text)),
  };
}

/** Defines a boolean command-line option, such as `--quiet`. */
export function flag(data: { summary: string; group: string; default?: string; whenAbsent?: string }): Option<boolean> {
  return {
    ...data,
    repeatable: false,
    boolean: true,
    read: (texts = [data.default ?? "false"]) => parseBoolean(texts.at(-1) ?? "false"),
  };
}

/** Converts an option's key to its flag name: `jobTime` becomes `job-time`. */
export const flagName = (key: string): string => key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);

/** Converts an option's key to its environment variable: `jobTime` becomes `HARNESS_JOB_TIME`. */
export const optionEnvVariableName = (key: string): string =>
  `HARNESS_${flagName(key).replaceAll("-", "_").toUpperCase()}`;

/** The environment variables that can set an option, in order of precedence. */
export const listOptionEnvVariableNames = (key: string, { variable }: OptionMetadata): string[] =>
  variable === undefined ? [optionEnvVariableName(key)] : [variable, optionEnvVariableName(key)];

/** The key of an option in the configuration file. */
export const configFileKey = (key: string, { inFile }: OptionMetadata): string => inFile?.key ?? key;

/** The flag as the help shows it: `--job-time`, or `--no-color` for a flag that is on by default. */
export const flagText = (key: string, data: OptionMetadata): string =>
  data.boolean && data.default === "true" ? `--no-${flagName(key)}` : `--${flagName(key)}`;

function parseBoolean(text: string): boolean {
  const written = text.trim().toLowerCase();
  if (["true", "1", "yes", "on"].includes(written)) return true;
  if (["false", "0", "no", "off"].includes(written)) return false;
  throw new UnitError(`"${text}" is neither true nor false.`);
}

/** Splits at commas that are not inside parentheses: `a, b(c, d)` -> `a`, `b(c, d)`. */
export function splitList(text: string): string[] {
  const pieces: string[] = [];
  let depth = 0;
  let start = 0;
  for (let index = 0; index < text.length; index += 1) {
    if (text[index] === "(") depth += 1;
    if (text[index] === ")") depth -= 1;
    if (text[index] !== "," || depth > 0) continue;
    pieces.push(text.slice(start, index));
    start = index + 1;
  }
  return [...pieces, text.slice(start)].map((piece) => piece.trim()).filter((piece) => piece !== "");
}

export { shellLiteral };

/** Shell-quotes an argument for printing or storage, and replaces each secret with an environment variable. */
export const shellQuote = (text: string): string => shellCommand([text]);

/** Joins arguments into a shell-quoted command line, and replaces each secret with an environment variable. */
export const shellCommand = (words: readonly string[]): string =>
  withSecretPlaceholders(words).map(withVariables).join(" ");

function withVariables(word: string): string {
  const parts = word.split(SECRET_PLACEHOLDER_PATTERN);
  if (parts.length === 1) return shellLiteral(word);
  // Escape the text for double quotes, but put `!` in single quotes, because an interactive shell would expand it.
  const literal = (text: string) => text.replace(/["$`\\]/g, "\\$&").replaceAll("!", `"'!'"`);
  const variable = (name: string, next = "") => (/^\w/.test(next) ? `\${${name}}` : `$${name}`);
  return `"${parts.map((part, index) => (index % 2 === 0 ? literal(part) : variable(part, parts[index + 1]))).join("")}"`;
}

/** The parser for an option that takes a positive duration, such as `15s`. It returns ms. */
export function durationParser(maxMs?: number): OptionValueParser<number> {
  return {
    argument: "DURATION",
    parse(text) {
      const ms = parseDurationMs(text, { maxMs });
      if (ms <= 0) throw new UnitError(`${formatDurationMs(ms)} is too short: it must be greater than 0.`);
      return ms;
    },
  };
}

/** The parser for an option that takes an integer from `min` to `max`. */
export function integerParser({
  min = 1,
  max = 1_000_000_000_000,
}: {
  min?: number;
  max?: number;
} = {}): OptionValueParser<number> {
  return {
    argument: "N",
    parse(text) {
      const value = parseInteger(text);
      if (value < min) throw new UnitError(`${value} is too small: the minimum is ${min}.`);
      if (value > max) throw new UnitError(`${value} is too large: the maximum is ${max}.`);
      return value;
    },
  };
}

/** An option value that must be one of `choices`. */
export function oneOf<const Choice extends string>(...choices: readonly Choice[]): OptionValueParser<Choice> {
  return {
    argument: choices.join("|"),
    choices,
    parse(text) {
      const chosen = choices.find((choice) => choice === text.trim());
      if (chosen === undefined) throw new UnitError(`"${text}" is not a valid choice.${didYouMean(text, choices)}`);
      return chosen;
    },
  };
}

/** An option value that may be any non-empty string. */
export function stringParser(argument: string): OptionValueParser<string> {
  return {
    argument,
    parse(written) {
      if (written.trim() === "") throw new UnitError("it is empty.");
      return written.trim();
    },
  };
}

/** A name without spaces or punctuation other than `-`, `_` and `.`. */
export const nameParser: OptionValueParser<string> = {
  argument: "NAME",
  parse(written) {
    if (!/^[\w.-]+$/.test(written.trim()))
      throw new UnitError(`"${written}" is not a valid name: use letters, digits, - _ and .`);
    return written.trim();
  },
};

/** A single-word option value, such as a token, that is redacted in all output. */
export const secretTokenParser: OptionValueParser<string> = {
  ...nameParser,
  parse(written) {
    const secret = nameParser.parse(written);
    registerSecret(secret, "token");
    return secret;
  },
};

/** The parser for an option that takes a host and port, such as `10.0.0.1:7070` or `[fd00::1]:7070`. */
export const hostPortParser: OptionValueParser<{ host: string; port: number }> = {
  argument: "HOST:PORT",
  parse(written) {
    const [, bracketed, plain, port = ""] = /^(?:\[([^\]]+)\]|([^:\s]+)):(\d+)$/.exec(written.trim()) ?? [];
    const host = bracketed ?? plain;
    if (host === undefined || Number(port) < 1 || Number(port) > 65_535) {
      throw new UnitError(`"${written}" is not a valid address; write 10.0.0.1:7070.`);
    }
    return { host, port: Number(port) };
  },
};

export const rateParser: OptionValueParser<Rate> = { argument: "RATE", parse: parseRate };

/** The seed of everything random: a whole number of 32 bits, so that it is short to paste. */
export const seedParser: OptionValueParser<number> = integerParser({ min: 0, max: 0xffff_ffff });

/** A Redis URL as an option value. Its error messages refer to `--redis`. */
export const redisUrlParser: OptionValueParser<RedisNodeAddress> = {
  argument: "URL",
  parse: (written) => parseRedisUrl(written),
};

export const agentsUrlParser: OptionValueParser<RedisNodeAddress> = {
  argument: "URL",
  parse: (written) => parseRedisUrl(written, "--agents"),
};

/** The address of an HTTP server; without a scheme, http. */
export const httpUrlParser: OptionValueParser<URL> = {
  argument: "URL",
  parse(written) {
    const text = written.trim();
    const isUrl = /^https?:\/\//i.test(text);
    const address = isUrl ? text : `http://${text}`;
    // Require a scheme or a port, because any bare word would parse as a host name.
    const isAddress = isUrl || /^(\[[\da-f:]+\]|[\w.-]+):\d+\/?$/i.test(text);
    if (!isAddress || !URL.canParse(address)) {
      throw new UnitError(`"${written}" is not a valid address; use a value such as http://127.0.0.1:8474.`);
    }
    return new URL("/", address);
  },
};

/** A `--shard` value: `2/5` is the second of five shards. The parsed index is zero-based. */
export const shardParser: OptionValueParser<{ index: number; count: number }> = {
  argument: "I/N",
  parse(written) {
    const [, part = "", of = ""] = /^\s*(\d+)\s*\/\s*(\d+)\s*$/.exec(written) ?? [];
    const [number, count] = [Number(part), Number(of)];
    if (part === "" || number < 1 || count < 1 || number > count) {
      throw new UnitError(`"${written}" is not a valid shard; write 2/5 for the second of five.`);
    }
    return { index: number - 1, count };
  },
};

/** The sources of a value, in order of precedence. */
type OriginKind = "flag" | "code" | "environment" | "file" | "preset" | "default" | "derived";

export interface OptionOrigin {
  kind: OriginKind;
  /**
   * Names the value's source: a flag, environment variable, file and key, or preset. For a derived value, gives the
   * reason.
   */
  detail: string;
}

/** Whether the user set the value explicitly. */
export const isSetByUser = (origin: OptionOrigin | undefined): boolean =>
  origin !== undefined && !["default", "derived", "preset"].includes(origin.kind);

/**
 * The raw option values from one source, such as the command line. `texts` maps each option's key to its occurrences.
 */
export interface OptionSource {
  kind: OriginKind;
  /** Names an option in this source, for messages and origins. */
  nameOf(key: string): string;
  texts: Readonly<Record<string, readonly string[] | undefined>>;
}

export interface ResolvedOptions<Table extends OptionTable> {
  values: OptionValues<Table>;
  /** Each option's unparsed values. Undefined if the option is unset and has no default. */
  texts: Readonly<Record<string, readonly string[] | undefined>>;
  origins: Readonly<Record<string, OptionOrigin>>;
}

/**
 * Resolves each option from the first source that sets it.
 * @param known options that were resolved earlier, in order to locate one of the sources
 * @throws UsageError with the invalid option and value, as the user wrote them
 */
export function resolveOptions<Table extends OptionTable>(
  table: Table,
  sources: readonly OptionSource[],
  known?: ResolvedOptions<OptionTable>,
): ResolvedOptions<Table> {
  const values: Record<string, unknown> = { ...known?.values };
  const texts = { ...known?.texts };
  const origins = { ...known?.origins };
  const withPreset = [...sources];
  // Resolve `--preset` first, because it supplies values for the other options.
  const inOrder = Object.entries(table).sort(([, a], [, b]) => Number(!a.presets) - Number(!b.presets));
  for (const [key, option] of inOrder) {
    if (key in origins) continue;
    const source = withPreset.find((candidate) => candidate.texts[key] !== undefined);
    const given = expandSecretPlaceholders(source?.texts[key]);
    if (source && given) refuseTooLong(source.nameOf(key), given);
    registerArgumentSecrets(given ?? [], key);
    texts[key] = given ?? defaultTexts(option);
    origins[key] = source ? { kind: source.kind, detail: source.nameOf(key) } : defaultOrigin(option);
    values[key] = readOrExplain(source?.nameOf(key) ?? flagText(key, option), given, () => option.read(given));
    const preset = option.presets?.find(({ name }) => name === values[key]);
    if (preset)
      withPreset.push({ kind: "preset", nameOf: () => `--${flagName(key)} ${preset.name}`, texts: preset.values });
  }
  return { values: values as OptionValues<Table>, texts, origins };
}

/** The maximum length of an option value. Computing a "did you mean" suggestion for a longer one would take minutes. */
const LONGEST_VALUE = 100_000;

function refuseTooLong(name: string, given: readonly string[]): void {
  const long = given.find(({ length }) => length > LONGEST_VALUE);
  if (long === undefined) return;
  const [length, limit] = [long.length, LONGEST_VALUE].map((count) => count.toLocaleString("en"));
  throw new UsageError(
    `${name} ${long.slice(0, 20)}...: the value has ${length} characters, and the limit is ${limit}.`,
    {
      code: "BAD_VALUE",
    },
  );
}

const defaultTexts = ({ default: texts }: OptionMetadata) => (typeof texts === "string" ? [texts] : texts);
const defaultOrigin = ({ whenAbsent = "" }: OptionMetadata): OptionOrigin => ({ kind: "default", detail: whenAbsent });

/** Wraps the command line's flags as a source of option values. */
export const optionSourceFromFlags = (texts: OptionSource["texts"]): OptionSource => ({
  kind: "flag",
  nameOf: (key) => `--${flagName(key)}`,
  texts,
});

/** Reads option values from the `HARNESS_*` environment variables. An empty variable counts as unset. */
export function optionSourceFromEnv(
  table: OptionTable,
  environment: Readonly<Record<string, string | undefined>>,
): OptionSource {
  const texts: Record<string, readonly string[]> = {};
  const names: Record<string, string> = {};
  for (const [key, option] of Object.entries(table)) {
    const name = listOptionEnvVariableNames(key, option).find((candidate) => environment[candidate]?.trim());
    if (name === undefined) continue;
    names[key] = name;
    texts[key] = [environment[name]!];
  }
  return { kind: "environment", nameOf: (key) => names[key] ?? optionEnvVariableName(key), texts };
}

function readOrExplain<Value>(name: string, given: readonly string[] | undefined, read: () => Value): Value {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof UnitError)) throw error;
    throw new UsageError(`${name}${given === undefined ? "" : ` ${given.join(" ")}`}: ${messageOf(error)}`, {
      code: "BAD_VALUE",
      cause: error,
    });
  }
}

/** Maps an option to the options that it resets to their defaults, if they come from a source of lower precedence. */
export type OptionOverrideRules<Table extends OptionTable> = Partial<Record<keyof Table, readonly (keyof Table)[]>>;

const strength: Readonly<Record<OriginKind, number>> = {
  flag: 4,
  code: 4,
  environment: 3,
  file: 2,
  preset: 1,
  derived: 0,
  default: 0,
};

/** Whether the first source takes precedence over the second. */
const isStronger = (one: OptionOrigin | undefined, other: OptionOrigin | undefined): boolean =>
  strength[one?.kind ?? "default"] > strength[other?.kind ?? "default"];

/**
 * Resets the options that another option from a stronger source overrides. For example, `--schedules` on the command
 * line resets `time` of the configuration file. Options from the same source do not override each other.
 */
export function resetOverriddenOptions<Table extends OptionTable>(
  table: Table,
  options: ResolvedOptions<Table>,
  overrides: OptionOverrideRules<Table>,
): ResolvedOptions<Table> {
  const values: Record<string, unknown> = { ...options.values };
  const texts = { ...options.texts };
  const origins = { ...options.origins };
  for (const [key, overriddenKeys] of Object.entries(overrides) as [string, readonly string[]][]) {
    if (values[key] === undefined || values[key] === false) continue;
    for (const overridden of overriddenKeys) {
      const option = table[overridden]!;
      if (origins[overridden]?.kind === "default" || !isStronger(origins[key], origins[overridden])) continue;
      values[overridden] = option.read(undefined);
      texts[overridden] = defaultTexts(option);
      origins[overridden] = defaultOrigin(option);
    }
  }
  return { values: values as ResolvedOptions<Table>["values"], texts, origins };
}

/** Replaces the defaults of some options, without changing values that came from any other source. */
export function withOptionDefaults<Table extends OptionTable>(
  table: Table,
  options: ResolvedOptions<Table>,
  defaults: Partial<Record<keyof Table, string>>,
): ResolvedOptions<Table> {
  const values: Record<string, unknown> = { ...options.values };
  const texts = { ...options.texts };
  for (const [key, text] of Object.entries(defaults) as [string, string][]) {
    if (options.origins[key]?.kind !== "default") continue;
    values[key] = table[key]!.read([text]);
    texts[key] = [text];
  }
  return { ...options, values: values as ResolvedOptions<Table>["values"], texts };
}
