import { z } from "zod";
import { describeSchemaIssues, messageOf, UsageError } from "../core/errors.ts";
import { parseJson } from "../core/text-file.ts";
import { tryOr } from "../core/try-or.ts";
import { appResultSchema } from "./app-schema.ts";
import { benchResultSchema } from "./bench-schema.ts";
import { compareResultSchema } from "./compare-schema.ts";
import { convergeResultSchema } from "./converge-schema.ts";
import { exploreResultSchema } from "./explore-schema.ts";
import { lockResultSchema } from "./lock-schema.ts";
import { matrixResultSchema } from "./matrix-schema.ts";
import { migrateResult } from "./migrate/result.ts";
import { simulationResultSchema } from "./simulation-schema.ts";
import { describeJsonFileKind } from "./stored-document.ts";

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

/** Any result that `harness compare` accepts as input, which excludes the result of a comparison. */
export type RunResult = Exclude<Result, { kind: "compare" }>;

/**
 * Reads a stored result, and gives it today's shape.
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
  const version = versionOf(value, source);
  if (version > RESULT_VERSION) {
    throw new UsageError(
      `${source} uses version ${version} of the result format. This version of Holdfast reads up to version ${RESULT_VERSION}. Use the version that wrote the result, or a newer one.`,
      { code: "NEWER_RESULT" },
    );
  }
  const parsed = upgradeAndValidateResult(value);
  if (parsed.success) return parsed.data;
  throw broken(source, `${describeSchemaIssues(parsed.error)}. Perhaps a newer version of Holdfast wrote it`);
}

/** If a result is too damaged to upgrade, it is validated as it is, so that the error names the damaged field. */
export const upgradeAndValidateResult = (stored: unknown): z.ZodSafeParseResult<Result> =>
  resultSchema.safeParse(tryOr(() => migrateResult(stored), stored));

function broken(source: string, problem: string): UsageError {
  return new UsageError(`${source} cannot be read as a result: ${problem}.`, { code: "BAD_RESULT" });
}

/** The version of the results that this version of Holdfast writes. */
const RESULT_VERSION = 1;

function versionOf(value: unknown, source: string): number {
  const schema = typeof value === "object" && value !== null && "schema" in value ? value.schema : undefined;
  const version = typeof schema === "string" ? /^harness\.result\/(\d+)$/.exec(schema)?.[1] : undefined;
  if (version === undefined) {
    throw new UsageError(
      `${source} is not a result: it is ${describeJsonFileKind(value)}. Name the folder of a run, or its result.json.`,
      { code: "BAD_RESULT" },
    );
  }
  return Number(version);
}
