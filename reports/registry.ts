import { benchmarkReporter } from "./benchmark.ts";
import type { BuiltInReporter } from "./document.ts";
import { githubReporter } from "./github.ts";
import { htmlReporter } from "./html/page.ts";
import { junitReporter } from "./junit.ts";
import { markdownReporter } from "./markdown.ts";
import { terminalReporter } from "./terminal/reporter.ts";

export const builtInReporters: readonly BuiltInReporter[] = [
  terminalReporter,
  htmlReporter,
  markdownReporter,
  junitReporter,
  githubReporter,
  benchmarkReporter,
];

export const findReporter = (name: string): BuiltInReporter | undefined =>
  builtInReporters.find((reporter) => reporter.name === name);
