import { z } from "zod";
import { describeIssues, messageOf, UsageError } from "../core/errors.ts";
import { parseJson } from "../core/text-file.ts";
import { appResultSchema } from "./app-schema.ts";
import { benchResultSchema } from "./bench-schema.ts";
import { compareResultSchema } from "./compare-schema.ts";
import { convergeResultSchema, withGenerator } from "./converge-schema.ts";
import { exploreResultSchema } from "./explore-schema.ts";
import { lockResultSchema } from "./lock-schema.ts";
import { matrixResultSchema } from "./matrix-schema.ts";
import { simulationResultSchema } from "./simulation-schema.ts";
import { whatIs } from "./stored-document.ts";

/** A result of any kind. `harness schema` prints the JSON Schema of each. */
export const resultSchema = z.discriminatedUnion("kind", [
  lockResultSchema,
  convergeResultSchema,
  matrixResultSchema,
  exploreResultSchema,
  benchResultSchema,
  compareResultSchema,
  appResultSchema,
  simulationResultSchema,
]);

export type Result = z.infer<typeof resultSchema>;

export type ResultOf<Kind extends Result["kind"]> = Extract<Result, { kind: Kind }>;

/** The results that can be compared. */
export type RunResult = Exclude<Result, { kind: "compare" }>;

/**
 * Reads a result of this version or an older one.
 * @param source the file, for the message
 * @throws UsageError if a newer version wrote it, or if it is not a result
 */
export function parseResult(text: string, source: string): Result {
  let value: unknown;
  try {
    value = parseJson(text);
  } catch (error) {
    throw broken(source, messageOf(error));
  }
  const parsed = resultSchema.safeParse(upgrade(value, source));
  if (parsed.success) return parsed.data.kind === "converge" ? withGenerator(parsed.data) : parsed.data;
  throw broken(source, `${describeIssues(parsed.error)}. Perhaps a newer version of Holdfast wrote it`);
}

function broken(source: string, problem: string): UsageError {
  return new UsageError(`${source} cannot be read as a result: ${problem}.`, { code: "BAD_RESULT" });
}

/** The version of the results that this version of Holdfast writes. */
const RESULT_VERSION = 1;

/** Turns a result of version n into one of version n + 1. */
type Upgrader = (result: Record<string, unknown>) => Record<string, unknown>;

/** For each old version, the function that upgrades it. Version 1 is the first, so there is none yet. */
const upgraders: Readonly<Record<number, Upgrader>> = {};

/**
 * Converts a result of an older version to the present version, step by step. Refuses a result of a newer version.
 * @param source the file, for the message
 */
export function upgrade(
  value: unknown,
  source: string,
  { steps = upgraders, version = RESULT_VERSION }: { steps?: typeof upgraders; version?: number } = {},
): unknown {
  let result = value;
  for (let from = versionOf(result, source); from < version; from += 1) {
    const step = steps[from];
    if (!step) throw new UsageError(`${source} is a result of version ${from}, which can no longer be read.`);
    result = { ...step(result as Record<string, unknown>), schema: `harness.result/${from + 1}` };
  }
  const now = versionOf(result, source);
  if (now > version) {
    throw new UsageError(
      `${source} has version ${now} of the result format. This version of Holdfast reads up to version ${version}. Use the version that wrote the result, or a newer one.`,
      { code: "NEWER_RESULT" },
    );
  }
  return result;
}

function versionOf(value: unknown, source: string): number {
  const schema = typeof value === "object" && value !== null && "schema" in value ? value.schema : undefined;
  const version = typeof schema === "string" ? /^harness\.result\/(\d+)$/.exec(schema)?.[1] : undefined;
  if (version === undefined) {
    throw new UsageError(
      `${source} is not a result: it is ${whatIs(value)}. Name the folder of a run, or its result.json.`,
      { code: "BAD_RESULT" },
    );
  }
  return Number(version);
}
