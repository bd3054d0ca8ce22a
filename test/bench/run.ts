// npm run bench [-- NAME...] [--write | --short]: runs all benchmarks, or those whose names start with one of the given
// words. Prints each figure with its peer (a baseline) and its goal. Only the ratios matter, because absolute figures
// depend on the machine. --write updates docs/benchmarks.md after each benchmark, so that no figure is lost if a later
// benchmark fails. --short is a smoke test, which checks only that each benchmark produces its figures.
// Some benchmarks also compare with an earlier build, if HOLDFAST_BENCH_BASE is the path of its built clone.
import { readFileSync, writeFileSync } from "node:fs";
import os from "node:os";
import { assertMeasured, type Benchmark, describeGoal } from "./figure.ts";
import { pageText, rowsOf } from "./page.ts";
import { benchmarks } from "./registry.ts";
import { isShort } from "./size.ts";

const PAGE = "docs/benchmarks.md";
/** The benchmarks that are useful to users, in the order in which docs/benchmarks.md lists them. */
const ON_PAGE = [
  "main job",
  "acquire latency",
  "saturation",
  "saturation through --call",
  "own lock",
  "converge: defineReplicas",
  "start-up",
];

const names = benchmarks.map(({ name }) => name);
const words = process.argv.slice(2);
const wanted = words.filter((word) => word !== "--write" && word !== "--short");
const chosen = benchmarks.filter(({ name, installsPackages }) =>
  wanted.length === 0
    ? !(isShort && installsPackages)
    : wanted.some((word) => name.toLowerCase().startsWith(word.toLowerCase())),
);
if (chosen.length === 0) {
  console.error(`No benchmark is named ${wanted.join(" or ")}. There are: ${names.join(", ")}.`);
  process.exit(64);
}
if (isShort && words.includes("--write")) {
  console.error("The figures of --short mean nothing, so --write does not take them. Leave out one of the two.");
  process.exit(64);
}

const machine = describeMachine();
console.log(
  `${machine}, load ${os.loadavg()[0]?.toFixed(1)}\n\n| benchmark | figure | peer | ratio | goal |\n| --- | --- | --- | --- | --- |`,
);
const failed: string[] = [];
const skipped: string[] = [];
for (const benchmark of chosen) {
  const missing = benchmark.findMissing?.();
  if (missing !== undefined) {
    skipped.push(`"${benchmark.name}" is skipped, because it needs ${missing}`);
    continue;
  }
  try {
    await measure(benchmark);
  } catch (error) {
    failed.push(benchmark.name);
    console.error(`The benchmark "${benchmark.name}" failed:`, error);
  }
}
if (!isShort) console.log(`\n${chosen.map(({ name, method }) => `- ${name}: ${method}`).join("\n")}`);
for (const line of skipped) console.log(`\n${line}`);
console.log(`\n${chosen.length - failed.length - skipped.length} passed, ${failed.length} failed`);
if (failed.length > 0) process.exitCode = 1;

async function measure(benchmark: Benchmark): Promise<void> {
  const figures = await benchmark.run();
  assertMeasured(figures);
  for (const [index, row] of rowsOf(benchmark.name, figures).entries())
    console.log(`${row} ${isShort ? "" : describeGoal(figures[index]!)} |`);
  if (words.includes("--write") && ON_PAGE.includes(benchmark.name))
    writeFileSync(PAGE, pageText(readFileSync(PAGE, "utf8"), { ...benchmark, figures, machine }, ON_PAGE));
}

function describeMachine(): string {
  const cpu = os.cpus()[0]?.model.trim() ?? "unknown CPU";
  return `${cpu}, ${os.availableParallelism()} cores, Node ${process.version}`;
}
