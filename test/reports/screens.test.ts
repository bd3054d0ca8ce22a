// The screen of each example's defect, from a stored result. After a change, run this with -u, and review the .txt
// files.
import { readdirSync, readFileSync } from "node:fs";
import { resolve } from "node:path";
import { gunzipSync } from "node:zlib";
import { describe, expect, test } from "vitest";
import { parseResult } from "../../harness/results/result-schema.ts";
import { listDefects } from "../../reports/defects/list.ts";
import { terminalWidthOf } from "../../reports/terminal/text.ts";
import { reported } from "../fixtures/results/context.ts";

const folder = resolve("test/fixtures/screens");
const names = readdirSync(folder).flatMap((file) => /^.*(?=\.json\.gz$)/.exec(file) ?? []);
const load = (name) => parseResult(gunzipSync(readFileSync(`${folder}/${name}.json.gz`)).toString(), name);

describe.each(names)("the report of the stored example result %s", (name) => {
  const result = load(name);
  const screen = reported("terminal", result, { width: 100, folder: `harness-results/${result.id}` });

  test("matches its snapshot in the terminal", () => expect(screen).toMatchFileSnapshot(`${folder}/${name}.txt`));

  test("shows each defect with its source code and a fix, in 30 terminal lines of 100 columns", () => {
    const lines = screen.trimEnd().split("\n");
    const defects = name === "bullmq-handler" ? 2 : 1;
    expect(listDefects(result)).toHaveLength(defects);
    expect(screen).toMatch(/^1\) .*^ +> +\d+ \| .*^ +Fix: /ms);
    expect(lines.length).toBeLessThanOrEqual(30 * defects);
    // Commands stay whole, so that they can be copied.
    expect(lines.filter((line) => terminalWidthOf(line) > 100 && !line.includes("npx harness"))).toEqual([]);
  });

  test("has an HTML version that shows the defect's title, source code and steps before the list of checked properties", () => {
    expect(reported("html", result)).toMatch(/<h1>.*?<mark>.*?class="(sequence|steps)".*?class="properties"/s);
  });
});

test("source code that a report quotes is escaped in the terminal, HTML, Markdown and JUnit", () => {
  const result = load("lock");
  for (const { lines } of result.defects[0].sources) lines.fill("</pre><img src=x> ``` \u001b[2J\r::error::x");
  const [terminal, html, markdown, junit] = ["terminal", "html", "markdown", "junit"].map((name) =>
    reported(name, result),
  );
  expect(terminal).toContain("</pre><img src=x> ``` \\u001b[2J\\u000d::error::x");
  for (const text of [html, junit])
    expect([text.includes("&lt;img src=x&gt;"), text.includes("<img")]).toEqual([true, false]);
  expect(markdown).toMatch(/^````\n.*<img/m);
  expect(markdown.replace(/^````\n.*?^````/gms, "")).not.toContain("<img");
});

test("the GitHub reporter annotates a defect once, at its source line", () => {
  expect(reported("github", load("lock"))).toMatch(
    /^::error file=examples\/lock\/lock.ts,line=13,title=1\) .*Fix: .*\n$/,
  );
});
