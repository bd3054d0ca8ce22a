import { benchmark } from "./benchmark.ts";
import type { BuiltInReporter } from "./document.ts";
import { github } from "./github.ts";
import { htmlReporter } from "./html/page.ts";
import { junit } from "./junit.ts";
import { markdown } from "./markdown.ts";
import { terminal } from "./terminal/reporter.ts";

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
