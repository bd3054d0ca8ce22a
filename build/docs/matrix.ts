// npm run docs:matrix -- DIR: writes the verdicts of a stored matrix into docs/locks.md.
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { readResult } from "../../harness/results/store.ts";
import { withMatrix } from "./matrix-page.ts";

const PAGE = "docs/locks.md";
const [folder] = process.argv.slice(2);
if (folder === undefined) throw new Error("Say which matrix: npm run docs:matrix -- harness-results/latest");
const result = readResult(folder);
if (result.kind !== "matrix") throw new Error(`${folder} holds a result of kind ${result.kind}, and no matrix`);

writeFileSync(PAGE, withMatrix(readFileSync(PAGE, "utf8"), result));
execFileSync("npx", ["biome", "check", "--write", PAGE], { stdio: "inherit" });
