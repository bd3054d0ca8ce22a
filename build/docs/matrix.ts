// npm run docs:matrix [-- DIR]: runs the fault matrix, and writes its verdicts into docs/locks.md.
// With the folder of such a run, it only writes them.
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { readResult } from "../../harness/results/store.ts";
import { matrixArguments, withMatrix } from "./matrix-page.ts";

const PAGE = "docs/locks.md";
const [folder] = process.argv.slice(2);
if (folder === undefined) execFileSync(process.execPath, ["bin/harness.js", ...matrixArguments], { stdio: "inherit" });
const result = readResult(folder ?? "harness-results/latest");
if (result.kind !== "matrix" || !result.config.virtual) throw new Error(`${folder} holds no matrix in virtual time`);

writeFileSync(PAGE, withMatrix(readFileSync(PAGE, "utf8"), result));
execFileSync("npx", ["biome", "check", "--write", PAGE], { stdio: "inherit" });
