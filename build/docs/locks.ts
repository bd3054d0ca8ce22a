// npm run docs:locks [-- DIR]: runs locks under contention, and writes the table and the plot of docs/locks.md.
// With the folder of such a run, it only writes them.
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { readResult } from "../../harness/results/store.ts";
import { contentionArguments, contentionPart, contentionPlot, PLOT_FILE } from "./locks-page.ts";

const PAGE = "docs/locks.md";
const [folder] = process.argv.slice(2);
if (folder === undefined)
  execFileSync(process.execPath, ["bin/harness.js", ...contentionArguments], { stdio: "inherit" });
const result = readResult(folder ?? "harness-results/latest");
if (result.kind !== "lock" || !result.plan.hotKeys) throw new Error(`${folder} holds no run of locks under contention`);

const [before, , matrix = ""] = readFileSync(PAGE, "utf8").split(/^(?=### Contention results$|## Fault matrix$)/m);
writeFileSync(PAGE, `${before}${contentionPart(result, matrix)}\n${matrix}`);
writeFileSync(`docs/${PLOT_FILE}`, contentionPlot(result));
execFileSync("npx", ["biome", "check", "--write", PAGE], { stdio: "inherit" });
