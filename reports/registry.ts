import type { Reporter, ReporterContext, ReporterOutput } from "../harness/contracts/reporter.ts";
import type { Result } from "../harness/results/result-schema.ts";
import { benchmark } from "./benchmark.ts";
import { github } from "./github.ts";
import { htmlReporter } from "./html/page.ts";
import { junit } from "./junit.ts";
import { markdown } from "./markdown.ts";
import { terminal } from "./terminal/reporter.ts";

/** A reporter as it is built in: a pure function. */
export interface BuiltInReporter extends Reporter<Result> {
  name: string;
  /** One sentence, without a full stop at the end. */
  summary: string;
  /** What it writes: file names within the run folder, or `stdout`. */
  writes: string;
  onResult(result: Result, context: ReporterContext): ReporterOutput;
}

export const builtInReporters: readonly BuiltInReporter[] = [
  terminal,
  htmlReporter,
  markdown,
  junit,
  github,
  benchmark,
];

export const findReporter = (name: string): BuiltInReporter | undefined =>
  builtInReporters.find((reporter) => reporter.name === name);
