// @module-tag gate

import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { resultSchema } from "../../harness/results/result-schema.ts";
import { cellText } from "../../reports/document.ts";
import { buildReportDocument } from "../../reports/documents/registry.ts";
import { builtInReporters, findReporter } from "../../reports/registry.ts";
import { verdictWordingOf } from "../../reports/summary/verdict.ts";
import { exampleResults, hostileResults } from "../fixtures/results/all.ts";
import { context, golden } from "../fixtures/results/context.ts";

const examples = Object.entries(exampleResults).map(([name, make]) => ({ name, make }));
const hostile = Object.entries(hostileResults).map(([name, make]) => ({ name, make }));

/** The HTML reports that have a golden file: one for each kind of result. */
const GOLDEN_PAGES = [
  "app-failed",
  "bench",
  "compare-regressed",
  "converge-failed",
  "explore-properties",
  "lock-properties-failed",
  "matrix",
  "simulation",
];

describe("the registry of reporters", () => {
  it("each built-in reporter has a unique name and a summary", () => {
    const names = builtInReporters.map(({ name }) => name);
    expect(new Set(names).size).toBe(names.length);
    for (const { summary } of builtInReporters) expect(summary).toMatch(/^[A-Z].*[^.]$/);
    for (const { name } of builtInReporters) expect(findReporter(name)).toBeDefined();
    expect(findReporter("no-such-reporter")).toBeUndefined();
  });
});

it("the golden pages stay short enough to review", () => {
  const pages = GOLDEN_PAGES.map((name) => readFileSync(golden(`${name}.html.txt`), "utf8"));
  expect(pages.join("").split("\n").length).toBeLessThan(7_000);
});

describe.each(examples)("the example result $name", ({ name, make }) => {
  const result = make();

  it("each example result matches the result schema", () => {
    expect(resultSchema.parse(result)).toEqual(result);
  });

  it.each(builtInReporters)(
    "the $name reporter's output matches its golden file",
    async ({ name: reporter, writes }) => {
      const output = await findReporter(reporter)?.onResult?.(result, context);
      expect(Object.keys(output?.files ?? {}).filter((file) => file !== writes)).toEqual([]);
      const text = [output?.stdout, ...Object.values(output?.files ?? {})].join("");
      expect(text).not.toMatch(/undefined|NaN|\[object|Infinity/);
      if (reporter === "html" && !GOLDEN_PAGES.includes(name)) return expectContent(text, result);
      // The snapshot pins a page's text, but not its styles, scripts and charts, which change often and are checked in
      // a browser. The embedded result is removed too, because its compressed bytes depend on the zlib version.
      const words = reporter === "html" ? structureOf(text.replace(/(?<=data-result=")[^"]+/g, "")) : text;
      await expect(words).toMatchFileSnapshot(golden(`${name}.${reporter}.txt`));
    },
  );
});

describe.each(hostile)("the example result $name with malicious text in it", ({ make }) => {
  const result = make();

  it.each(builtInReporters)(
    "the $name reporter escapes and truncates hostile text in a result",
    async ({ name: reporter }) => {
      const output = await findReporter(reporter)?.onResult?.(result, context);
      const text = [output?.stdout, ...Object.values(output?.files ?? {})].join("");
      expect(text.length).toBeLessThan(700_000);
      if (reporter !== "benchmark") {
        // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what must not be there
        expect(/[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u202a-\u202e]/.test(text)).toBe(false);
      }
      if (reporter === "html") {
        expect(text.match(/<script/g)).toHaveLength(1);
        expect(text.includes("<img")).toBe(false);
      }
      if (reporter === "junit") {
        expect(/<(?!\/?(testsuites?|testcase|failure|error|skipped|system-out|\?xml)[\s>])/.test(text)).toBe(false);
      }
    },
  );
});

/** Asserts that the page contains the report's verdict, its properties, and every section, paragraph and table cell. */
function expectContent(page: string, result): void {
  const { sections, evidence } = buildReportDocument(result);
  const textsOf = (block): string[] => {
    if (typeof block === "string") return [block];
    return block.list ?? block.table?.rows.flat().map(cellText) ?? block.blocks?.flatMap(textsOf) ?? [];
  };
  const expected = [
    verdictWordingOf(result).headline,
    result.replay,
    ...(result.properties ?? []).map(({ name }) => name),
    ...evidence.flatMap(textsOf),
    ...sections.flatMap(({ title, blocks }) => blocks.flatMap(textsOf).flatMap((text) => [title, text])),
  ];
  const letters = (text: string) => text.replace(/[^\p{L}\d]/gu, "");
  const shown = letters(page.replace(/<[^>]*>|&#?\w+;/g, ""));
  expect(expected.filter((text) => !shown.includes(letters(text)))).toEqual([]);
}

/**
 * Reduces a page to its elements, classes, ids and text, with one block or table row per line. Styles, scripts, charts
 * and the charts' numbers are removed.
 */
function structureOf(page: string): string {
  return page
    .replace(/<(style|script)>[\s\S]*?<\/\1>/g, "")
    .replace(/sha256-[A-Za-z0-9+/=]+/g, "sha256-…")
    .replace(
      /<svg [\s\S]*?<\/svg>(?!<\/?(?:g|svg|line|text|path|rect|use)\b)/g,
      (svg) => `<svg>${[...svg.matchAll(/aria-label="([^"]*)"/g)].map(([, label]) => label).join("")}</svg>`,
    )
    .replace(/<tbody>[\s\S]*?<\/tbody>/g, (body) =>
      body.length > 4000 ? `<tbody>${body.match(/<tr/g)?.length} rows</tbody>` : body,
    )
    .replace(/><(?!\/|(?:td|th|span|a|b|i|code|strong|time)\b)/g, ">\n<");
}
