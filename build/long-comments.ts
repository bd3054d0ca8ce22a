// Lists the comments that are wider than the formatter's lines, and fails if there are any. Biome does not wrap
// comments, and has no rule for their width.
import { globSync, readFileSync } from "node:fs";
import biome from "../biome.json" with { type: "json" };

const SOURCES = ["*.{ts,mjs}", "{.ci,bin,build,docker,harness,reports,test,workloads}/**/*.{ts,js,mjs,cjs}"];

/** Programs under test keep their lines, because stored results and expected findings cite them by number. */
const EXEMPT = ["**/node_modules", "test/fixtures", "test/compatibility/{programs,releases}"];

/** A directive to a tool must stay on one line. */
const COMMENT = /^\s*(?:\/\/|\/?\*)(?! biome-ignore)/;

const { lineWidth } = biome.formatter;
for (const file of globSync(SOURCES, { exclude: EXEMPT })) {
  for (const [index, line] of readFileSync(file, "utf8").split("\n").entries()) {
    if (line.length <= lineWidth || !COMMENT.test(line)) continue;
    console.error(`${file}:${index + 1}: this comment has ${line.length} columns. Wrap it at ${lineWidth}.`);
    process.exitCode = 1;
  }
}
