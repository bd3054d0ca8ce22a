// npm run bench [-- NAME...] [--write]: runs all benchmarks, or those whose names begin with one of the given words. Prints each
// figure beside its peer and its goal. The ratios are what counts, because absolute figures depend on the machine.
// --write writes the figures to docs/benchmarks.md after each benchmark. So no figure is lost if a later benchmark fails.
import { readFileSync, writeFileSync } from "node:fs";
import os from "node:os";
import { describeGoal } from "./figure.ts";
import { pageText, rowsOf } from "./page.ts";
import { benchmarks } from "./registry.ts";

const PAGE = "docs/benchmarks.md";

const names = benchmarks.map(({ name }) => name);
const words = process.argv.slice(2);
const wanted = words.filter((word) => word !== "--write");
const chosen = benchmarks.filter(
  ({ name }) => wanted.length === 0 || wanted.some((word) => name.toLowerCase().startsWith(word.toLowerCase())),
);
if (chosen.length === 0) {
  console.error(`No benchmark is named ${wanted.join(" or ")}. There are: ${names.join(", ")}.`);
  process.exit(64);
}

const measuredOn = `${new Date().toISOString().slice(0, 10)}: ${machine()}`;
console.log(`${measuredOn}\n\n| benchmark | figure | peer | ratio | goal |\n| --- | --- | --- | --- | --- |`);
for (const benchmark of chosen) {
  const figures = await benchmark.run();
  for (const [index, row] of rowsOf(benchmark.name, figures).entries())
    console.log(`${row} ${describeGoal(figures[index]!)} |`);
  if (words.includes("--write"))
    writeFileSync(PAGE, pageText(readFileSync(PAGE, "utf8"), { ...benchmark, figures, measuredOn }, names));
}
console.log(`\n${chosen.map(({ name, method }) => `- ${name}: ${method}`).join("\n")}`);

/** The machine, with its load before the first benchmark, because figures from a busy machine are worse. */
function machine(): string {
  const cpu = os.cpus()[0]?.model.trim() ?? "unknown CPU";
  return `${cpu}, ${os.availableParallelism()} cores, Node ${process.version}, load ${os.loadavg()[0]?.toFixed(1)}`;
}
