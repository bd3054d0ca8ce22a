import type { Reporter, ReporterContext, ReporterOutput } from "../harness/contracts/reporter.ts";
import type { Result } from "../harness/results/result-schema.ts";
import { benchmark } from "./benchmark.ts";
import { github } from "./github.ts";
import { htmlReporter } from "./html/page.ts";
import { junit } from "./junit.ts";
import { markdown } from "./markdown.ts";
import { terminal } from "./terminal/reporter.ts";

/** A reporter as it is built in: a pure function. */
export interface BuiltInReporter {
  name: string;
  /** One sentence, without a full stop at the end. */
  summary: string;
  /** What it writes: file names within the run folder, or `stdout`. */
  writes: string;
  report(result: Result, context: ReporterContext): ReporterOutput;
}

export const builtInReporters: readonly BuiltInReporter[] = [
  terminal,
  htmlReporter,
  markdown,
  junit,
  github,
  benchmark,
];

/** A built-in reporter, with the same interface as a user's reporter. */
export function findReporter(name: string): Reporter<Result> | undefined {
  const builtIn = builtInReporters.find((reporter) => reporter.name === name);
  return builtIn && { onResult: builtIn.report };
}
