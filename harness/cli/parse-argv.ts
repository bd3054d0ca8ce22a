// Splits one command's arguments into flags and positionals. yargs parses them strictly, and this file words its
// errors.
import yargs, { type Options } from "yargs";
import { didYouMean, nearestName } from "../core/config/nearest.ts";
import { flagName } from "../core/config/option.ts";
import { UsageError } from "../core/errors.ts";
import type { Command } from "./command.ts";

interface ParsedArgv {
  /** For each option, the texts that were given. An option can be given several times. */
  flags: Readonly<Record<string, readonly string[] | undefined>>;
  positionals: readonly string[];
}

/** @throws UsageError for an unknown flag, a missing value or a misplaced argument */
export function parseArgv(command: Command, argv: readonly string[]): ParsedArgv {
  const keys = new Map(Object.keys(command.options).map((key) => [flagName(key), key]));
  for (const [key, { alias }] of Object.entries(command.options)) if (alias !== undefined) keys.set(alias, key);
  const isBoolean = (name: string): boolean => command.options[keys.get(name)!]!.boolean;
  const declare = (name: string): Options =>
    isBoolean(name) ? { type: "boolean", nargs: 0 } : { type: "string", nargs: 1 };
  const parsed = yargs(argv.map(shield))
    .detectLocale(false)
    .help(false)
    .version(false)
    .parserConfiguration({
      "camel-case-expansion": false,
      "dot-notation": false,
      "parse-positional-numbers": false,
      "populate--": true,
    })
    .options(Object.fromEntries([...keys.keys()].map((name) => [name, declare(name)])))
    .strictOptions()
    .fail((message) => {
      throw explainFailure(command, argv, message);
    })
    .parseSync();
  const flags: Record<string, readonly string[]> = {};
  for (const [name, key] of keys) {
    if (parsed[name] === undefined) continue;
    const values = [parsed[name]].flat();
    // yargs reads `--no-ttl` as false, but only an option without a value can be negated.
    if (!isBoolean(name) && values.includes(false)) throw unknownOption(command, `--no-${name}`);
    flags[key] = [...(flags[key] ?? []), ...values.map(unshield)];
  }
  const positionals = [parsed._, parsed["--"] ?? []].flat().map(unshield);
  refuseMisplaced(command, positionals);
  return { flags, positionals };
}

/**
 * A quoted word can contain several options, such as one side of a comparison (`'--lock set-nx --ttl 2s'`). A prefix
 * keeps the parser from reading this word as an option.
 */
const shield = (word: string): string => (/^-[^\s=]*\s/.test(word) ? `${QUOTED}${word}` : word);
const unshield = (word: unknown): string => String(word).replace(QUOTED, "");
/** No argument of a process can contain this character. */
const QUOTED = "\0";

function explainFailure(command: Command, argv: readonly string[], message: string): UsageError {
  const [, problem = "", name = ""] = /^([^:]+): ([^,]+)/.exec(message) ?? [];
  if (problem.startsWith("Not enough")) {
    return new UsageError(`--${name} needs a value. Write --${name}=VALUE if the value starts with a dash.`, {
      code: "MISSING_VALUE",
    });
  }
  if (problem.startsWith("Argument unexpected")) {
    return new UsageError(`--${name} takes no value. Write --${name} or --no-${name}.`, { code: "BAD_VALUE" });
  }
  // yargs names an unknown option without its dashes, and splits `-ttl` into letters.
  const typed = argv.map((word) => word.replace(/=.*$/s, ""));
  const flag =
    typed.find((word) => word === `--${name}` || word === `--no-${name}`) ??
    typed.find((word) => /^-[^-]/.test(word) && word.includes(name));
  return unknownOption(command, flag ?? `--${name}`);
}

/** Flags that users expect from other commands or tools, each with the flags that do that job in some command. */
const SYNONYMS = new Map<string, readonly string[]>([
  ["duration", ["time"]],
  ["time", ["duration"]],
  ["skew", ["clock-offset"]],
  ["html", ["reporter"]],
  ["junit", ["reporter"]],
  ["markdown", ["reporter"]],
  ["threshold", ["assert"]],
  ["soak", ["duration 72h", "time 1h"]],
  ["replicas", ["topology replicated", "regions"]],
  ["sentinel", ["topology sentinel"]],
  ["cluster", ["topology cluster"]],
  ["tls", ["redis rediss://HOST:PORT"]],
  ["redis-url", ["redis"]],
]);

function unknownOption({ name, options }: Command, unknown: string): UsageError {
  const known = Object.keys(options).map(flagName);
  const written = unknown.replace(/^--?(no-)?/, "");
  const nearest =
    SYNONYMS.get(written)?.find((usage) => known.includes(usage.split(" ")[0]!)) ??
    // In `--lock-ttl` and `--redis-pause`, the last word names the option.
    known.find((flag) => written.endsWith(`-${flag}`)) ??
    nearestName(written, known);
  const hint =
    nearest === undefined ? `\`harness ${name} --help-all\` lists the options.` : `Did you mean "--${nearest}"?`;
  return new UsageError(`There is no option ${unknown} for harness ${name}. ${hint}`, { code: "UNKNOWN_OPTION" });
}

function refuseMisplaced({ name, positionals = [] }: Command, words: readonly string[]): void {
  const most = positionals.some(({ many }) => many) ? Number.POSITIVE_INFINITY : positionals.length;
  const extra = words[most];
  if (extra !== undefined) {
    throw new UsageError(
      `Unexpected argument "${extra}": harness ${name} takes ${most === 0 ? "options only" : positionals.map((one) => one.name).join(" ")}.`,
      { code: "UNEXPECTED_ARGUMENT" },
    );
  }
  const missing = positionals.filter(({ required }) => required)[words.length];
  if (missing) {
    const choices = missing.choices ? `, one of ${missing.choices.join(", ")}` : "";
    throw new UsageError(`harness ${name} needs ${missing.name}: ${missing.summary}${choices}.`, {
      code: "MISSING_ARGUMENT",
    });
  }
  words.forEach((word, index) => {
    const positional = positionals[Math.min(index, positionals.length - 1)];
    if (positional?.choices && !positional.choices.includes(word)) {
      const without = positional.required ? "" : ` \`harness ${name}\` also runs without ${positional.name}.`;
      const next = didYouMean(word, positional.choices) + without;
      throw new UsageError(`harness ${name} does not know "${word}".${next}`, { code: "BAD_VALUE" });
    }
  });
}
