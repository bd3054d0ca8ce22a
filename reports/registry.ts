import type { Reporter } from "../harness/contracts/reporter.ts";
import { benchmark } from "./benchmark.ts";
import { github } from "./github.ts";
import { htmlReporter } from "./html/page.ts";
import { junit } from "./junit.ts";
import { markdown } from "./markdown.ts";
import type { AnyResult, BuiltInReporter } from "./reporter.ts";
import { terminal } from "./terminal/reporter.ts";

export const builtInReporters: readonly BuiltInReporter[] = [
  terminal,
  htmlReporter,
  markdown,
  junit,
  github,
  benchmark,
];

/** A built-in reporter, with the same interface as a user's reporter. */
export function findReporter(name: string): Reporter<AnyResult> | undefined {
  const builtIn = builtInReporters.find((reporter) => reporter.name === name);
  return builtIn && { onResult: builtIn.report };
}
