import { randomInt } from "node:crypto";
import { existsSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { type OptionEqualityCheck, thresholdNames } from "../../../reports/compare/judge.ts";
import { convergeOptions } from "../../converge/options.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import { flagName, isSetByUser, type OptionTable, type ResolvedOptions, shellQuote } from "../../core/config/option.ts";
import { invalidOptionsError, UsageError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { tryOr } from "../../core/try-or.ts";
import { appOptions } from "../../jobs/options.ts";
import { lockOptions } from "../../lock/options.ts";
import type { RunResult } from "../../results/result-schema.ts";
import { benchOptions, compareOptions, exploreOptions, matrixOptions } from "../config/command-options.ts";
import { commonOptions } from "../config/common-options.ts";
import { type CommandRequestContext, resolveCommandOptions } from "../request.ts";
import { parseWorkloadText } from "../workload-text.ts";
import type { ComparedCommandName, ComparisonSide } from "./pairs.ts";
import type { CompareRequest, InterleavedCompareRequest } from "./run.ts";

export const compareOptionTable = { ...compareOptions, ...commonOptions } as const;

type CompareFlags = ResolvedOptions<typeof compareOptionTable>;

/** Validates the options of `harness compare`, without running anything. @throws UsageError */
export async function makeCompareRequest(
  options: CompareFlags,
  sides: readonly string[],
  context: CommandRequestContext,
  decided: { seed?: number } = {},
): Promise<CompareRequest> {
  const { values } = options;
  refuseImpossible(options, sides);
  const settleIn = values.settle === undefined ? undefined : resolve(context.cwd, values.settle);
  if (settleIn !== undefined && !statSync(settleIn, { throwIfNoEntry: false })?.isDirectory())
    throw invalidOptionsError(
      `--settle ${values.settle}: there is no such folder. Check out the base there, and install its packages.`,
    );
  return {
    ...(await resolveCommandOptions(
      ["compare", ...sides.map(shellQuote)].join(" "),
      compareOptionTable,
      options,
      context,
      decided as Record<string, number>,
    )),
    sides,
    settleIn,
    statistics: {
      paired: values.run || values.calibrate,
      thresholds: thresholdsOf(values.threshold),
      gateUnpaired: values.gateUnpaired,
      strict: values.strict,
      // A calibration measures the noise, and judges nothing.
      allowInconclusive: values.allowInconclusive || values.calibrate,
      force: values.force,
      sameOption: isSameOptionValue,
    },
  };
}

/** Validates the options of `harness compare --run` and `--calibrate`, which run base and head alternately. */
export async function makeInterleavedCompareRequest(
  options: CompareFlags,
  sides: readonly string[],
  context: CommandRequestContext,
): Promise<InterleavedCompareRequest> {
  const { values } = options;
  const { calibrate, common, round, seed = randomInt(2 ** 32) } = values;
  const request = await makeCompareRequest(options, sides, context, { seed });
  const [first, second] = calibrate ? [sides[0] ?? "", sides[0] ?? ""] : sides;
  if (first === undefined || second === undefined || (calibrate && sides.length > 1)) {
    throw new UsageError(
      calibrate
        ? "--calibrate compares one configuration with itself. Name one configuration, or none."
        : "--run needs two arguments, BASE and HEAD. Each is a configuration file, options in quotes, or the folder of a project or build.",
      { code: "MISSING_ARGUMENT" },
    );
  }
  const [base, head] = [
    parseBaseOrHeadArgument(first, common, context.cwd),
    parseBaseOrHeadArgument(second, common, context.cwd),
  ];
  if (base.kind !== head.kind) {
    throw new UsageError(`A ${base.kind} run cannot be compared with a ${head.kind} run.`, { code: "NOT_COMPARABLE" });
  }
  // `harness matrix` has no timed rounds to repeat, so run it only once for the base and once for the head.
  const unused = (["pairs", "round"] as const).find((key) => options.origins[key]?.kind === "flag");
  if (base.kind === "matrix" && unused) throw invalidOptionsError(`A matrix has no rounds. Remove --${unused}.`);
  const pairs = base.kind === "matrix" ? 1 : values.pairs;
  const roundMs = round ?? defaultRoundMs[base.kind];
  return { ...request, base, head, pairs, roundMs, calibrate, seed };
}

/**
 * The default length of one base or head round in `harness compare --run`, in ms, by command. `harness matrix` has no
 * rounds.
 */
const defaultRoundMs = { lock: 5_000, converge: 2_000, matrix: 0, bench: 100 } as const;

function thresholdsOf(list: CompareFlags["values"]["threshold"]): Record<string, number> {
  for (const { metric } of list) {
    if (thresholdNames.includes(metric)) continue;
    throw new UsageError(`--threshold ${metric}: there is no such metric.${didYouMean(metric, thresholdNames)}`, {
      code: "UNKNOWN_NAME",
    });
  }
  return Object.fromEntries(list.map(({ metric, share }) => [metric, share]));
}

function refuseImpossible({ values, origins }: CompareFlags, sides: readonly string[]): void {
  const runs = values.run || values.calibrate;
  if (values.run && sides.length > 2)
    throw invalidOptionsError(`--run takes BASE and HEAD, but got ${sides.length} arguments. Put each in quotes.`);
  if (values.settle !== undefined && (runs || sides.length > 2))
    throw invalidOptionsError("--settle applies only to two stored results. Remove it.");
  const pointless = (["common", "pairs", "round", "seed"] as const).find(
    (key) => !runs && isSetByUser(origins[key]) && origins[key]?.kind !== "file",
  );
  if (pointless !== undefined) {
    throw invalidOptionsError(`--${pointless} works only with --run or --calibrate. Add one of them.`);
  }
  if (values.strict && values.allowInconclusive) {
    throw invalidOptionsError(
      "--strict demands a clear result, and --allow-inconclusive does not. Remove one of them.",
    );
  }
  if (runs && values.gateUnpaired) {
    throw invalidOptionsError("--gate-unpaired applies only to two stored results. Remove it.");
  }
}

const optionsOf: Readonly<Record<RunResult["kind"], OptionTable>> = {
  app: appOptions,
  lock: lockOptions,
  converge: convergeOptions,
  matrix: matrixOptions,
  bench: benchOptions,
  explore: exploreOptions,
  simulation: exploreOptions,
};

/**
 * Whether an option has the same value in the two compared runs. 1200 and 1200/min are the same rate, and a missing
 * option has its default.
 */
export const isSameOptionValue: OptionEqualityCheck = (kind, key, base, head) => {
  const option = optionsOf[kind][key];
  if (option === undefined) return false;
  const read = (text: string) => {
    const values = [option.read([text])].flat();
    return key === "job" || key === "queue" ? values.map((value) => parseWorkloadText(String(value))) : values;
  };
  const valuesOf = (written: unknown) =>
    [written ?? option.default ?? option.whenAbsent ?? []].flat().map(String).flatMap(read);
  // Parsing can fail: the default may be a prose description, or the value may come from another Holdfast version.
  return tryOr(() => isDeepStrictEqual(valuesOf(base), valuesOf(head)), false);
};

const comparedKinds = ["lock", "converge", "matrix", "bench"] as const satisfies readonly ComparedCommandName[];

/** The options that `harness compare` sets itself for both the base and the head run. */
const decided: Readonly<Record<ComparedCommandName, readonly string[]>> = {
  lock: ["rounds", "duration", "control"],
  converge: ["time"],
  matrix: [],
  bench: ["rounds", "time"],
};

const always = ["seed", "json", "out", "reporter", "dryRun", "printConfig", "quiet"];

/**
 * Parses the base or head argument of `harness compare --run`: `[BUILD|PROJECT] [lock|converge|matrix|bench] [CONFIG
 * FILE] [OPTIONS]`. The `--common` options come first. A build is the folder of a built checkout, or a `bin.js`. The
 * path of any other folder names a project, in which the command runs.
 */
export function parseBaseOrHeadArgument(text: string, common: string | undefined, cwd: string): ComparisonSide {
  const [shared, own] = [readWords(splitShellWords(common ?? ""), cwd), readWords(splitShellWords(text), cwd)];
  const kinds = [...new Set([shared.kind, own.kind].filter((kind) => kind !== undefined))];
  if (kinds.length > 1)
    throw invalidOptionsError(
      `${text}: --common selects the command ${shared.kind}, but this argument selects ${own.kind}. Use the same command in both.`,
    );
  const kind = kinds[0] ?? "lock";
  const args = [...shared.args, ...own.args];
  refuseDecided(kind, args);
  const build = own.bin ?? shared.bin;
  const label = text.trim() === "" ? (common ?? `harness ${kind}`) : text;
  return {
    label,
    kind,
    bin: build ?? resolveDistFile("harness/cli/bin.js"),
    args,
    cwd: own.project ?? shared.project,
  };
}

interface Words {
  bin: string | undefined;
  project: string | undefined;
  kind: ComparedCommandName | undefined;
  args: string[];
}

function readWords(words: readonly string[], cwd: string): Words {
  const rest = [...words];
  const bin = rest[0] === undefined ? undefined : buildAt(resolve(cwd, rest[0]));
  const project = bin === undefined ? projectAt(rest[0] ?? "", cwd) : undefined;
  if ((bin ?? project) !== undefined) rest.shift();
  const kind = comparedKinds.find((name) => name === rest[0]);
  if (kind !== undefined) rest.shift();
  const config = rest[0] !== undefined && isFile(resolve(cwd, rest[0])) ? resolve(cwd, rest[0]) : undefined;
  if (config !== undefined) rest.shift();
  // For `harness bench`, positional arguments are benchmark names.
  if (rest[0] !== undefined && !rest[0].startsWith("-") && kind !== "bench") {
    throw new UsageError(
      `"${rest[0]}" is not recognized. Expected a build (a folder with dist/harness/cli/bin.js), a project's path, a configuration file, a command (${comparedKinds.join(", ")}) or an option.`,
      { code: "BAD_VALUE" },
    );
  }
  return { bin, project, kind, args: [...(config === undefined ? [] : ["--config", config]), ...rest] };
}

function buildAt(path: string): string | undefined {
  if (/bin\.[cm]?js$/.test(path) && isFile(path)) return path;
  const bin = join(path, "dist", "harness", "cli", "bin.js");
  return existsSync(bin) ? bin : undefined;
}

/**
 * Resolves an argument to a project folder. Excludes the names of commands, and unbuilt Holdfast checkouts.
 */
function projectAt(word: string, cwd: string): string | undefined {
  const path = resolve(cwd, word);
  const isName = word === "" || comparedKinds.some((kind) => kind === word);
  const isFolder = !isName && existsSync(path) && statSync(path).isDirectory();
  return isFolder && !existsSync(join(path, "harness", "cli")) ? path : undefined;
}

function isFile(path: string): boolean {
  return existsSync(path) && statSync(path).isFile();
}

function refuseDecided(kind: ComparedCommandName, args: readonly string[]): void {
  for (const key of [...always, ...decided[kind]]) {
    const flag = `--${flagName(key)}`;
    if (!args.some((word) => word === flag || word === `--no-${flagName(key)}` || word.startsWith(`${flag}=`)))
      continue;
    const instead = { rounds: "--pairs", duration: "--round", time: "--round", seed: "--seed" }[key];
    throw invalidOptionsError(
      `The comparison sets ${flag} itself${instead === undefined ? "" : `. Pass ${instead} to harness compare instead`}.`,
    );
  }
}

/** Splits a text into words, as a POSIX shell does. Quotes work, but variables and patterns are not replaced. */
export function splitShellWords(text: string): string[] {
  const words: string[] = [];
  let word: string | undefined;
  let quote: string | undefined;
  for (let index = 0; index < text.length; index += 1) {
    const character = text[index] as string;
    if (character === "\\" && quote !== "'" && index + 1 < text.length) {
      index += 1;
      word = (word ?? "") + text[index];
    } else if (quote !== undefined) {
      if (character === quote) quote = undefined;
      else word += character;
    } else if (character === "'" || character === '"') {
      quote = character;
      word ??= "";
    } else if (/\s/.test(character)) {
      if (word !== undefined) words.push(word);
      word = undefined;
    } else word = (word ?? "") + character;
  }
  if (quote !== undefined) throw new UsageError(`${text}: a quote ${quote} is not closed.`, { code: "BAD_VALUE" });
  return word === undefined ? words : [...words, word];
}
