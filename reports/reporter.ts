import type { Reporter, ReporterContext, ReporterOutput, RunBegin } from "../harness/contracts/reporter.ts";
import type { Result } from "../harness/results/result-schema.ts";

/** A reporter as it is built in: a pure function. */
export interface BuiltInReporter {
  name: string;
  /** One sentence, without a full stop at the end. */
  summary: string;
  /** What it writes: file names within the run folder, or `stdout`. */
  writes: string;
  report(result: AnyResult, context: ReporterContext): ReporterOutput;
}

/** Types a user's module: `export default defineReporter({ onResult: (result) => ({ stdout: result.status }) })`. */
export function defineReporter(reporter: Reporter<AnyResult>): Reporter<AnyResult> {
  return reporter;
}

/**
 * The reporter that a user's module exports: an object with `onResult` or `onBegin`, or a function that makes one, as the default
 * export or as `reporter`. A string says what is wrong with the module.
 */
export function readReporterModule(exports: unknown): Reporter<AnyResult> | string {
  const exported = propertyOf(exports, "default") ?? propertyOf(exports, "reporter") ?? exports;
  const inner = propertyOf(exported, "default") ?? exported;
  const made: unknown = typeof inner === "function" ? inner() : inner;
  const [onBegin, onResult] = [propertyOf(made, "onBegin"), propertyOf(made, "onResult")];
  if (typeof onResult !== "function" && typeof onBegin !== "function") {
    return "it must export, as default or as `reporter`, an object with a function `onResult(result, context)`";
  }
  return {
    ...(typeof onBegin === "function"
      ? { onBegin: (begin: RunBegin, context: ReporterContext) => onBegin.call(made, begin, context) }
      : {}),
    ...(typeof onResult === "function"
      ? { onResult: (result: AnyResult, context: ReporterContext) => onResult.call(made, result, context) }
      : {}),
  };
}

function propertyOf(value: unknown, name: string): unknown {
  return typeof value === "object" && value !== null ? Reflect.get(value, name) : undefined;
}

/** The path of the run folder. It is relative if the folder is below the working directory. */
export function shownFolder({ folder, cwd }: Pick<ReporterContext, "folder" | "cwd">): string {
  const base = cwd === undefined || cwd.endsWith("/") ? cwd : `${cwd}/`;
  return base !== undefined && folder.startsWith(base) && folder.length > base.length
    ? folder.slice(base.length)
    : folder;
}

/** A result of any kind. */
export type AnyResult = Result;

type ResultKind = AnyResult["kind"];

export type ResultOf<Kind extends ResultKind> = Extract<AnyResult, { kind: Kind }>;
