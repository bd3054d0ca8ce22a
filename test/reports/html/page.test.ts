// @module-tag gate

import { describe, expect, it } from "vitest";
import type { Result } from "../../../harness/results/result-schema.ts";
import { renderBundleHtml } from "../../../reports/html/page.ts";
import { exampleResults, hostileResults } from "../../fixtures/results/all.ts";

const example = (name: string) => exampleResults[name]?.() as Result;

describe("several reports in one file", () => {
  it("a bundle of HTML reports begins with the overall verdict, and expands the failed report", () => {
    const page = renderBundleHtml([example("lock-passed"), example("compare-broken"), example("converge-passed")]);
    expect(page).toContain("<h1>3\u00a0reports: 1\u00a0failed and 2\u00a0passed.</h1>");
    expect(page.match(/<h1>/g)).toHaveLength(1);
    expect(page.match(/id="report-\d"><details open>/g)).toHaveLength(1);
    for (const name of ["lock-passed", "compare-broken", "converge-passed"])
      expect(page).toContain(example(name).replay);
  });

  it("a bundle of HTML reports has unique element ids, and no broken references", () => {
    const page = renderBundleHtml([
      example("matrix"),
      example("matrix"),
      example("converge-zoo"),
      example("lock-failed"),
    ]);
    const ids = [...page.matchAll(/ id="([^"]*)"/g)].map(([, id]) => id);
    expect(new Set(ids).size).toBe(ids.length);
    const known = new Set(ids);
    const referred = [...page.matchAll(/ (?:href="#|aria-labelledby="|data-rows=")([^"]+)"/g)].map(([, id]) => id);
    expect(referred.length).toBeGreaterThan(20);
    expect(referred.filter((id) => !known.has(id))).toEqual([]);
  });

  it("a bundle of HTML reports escapes untrusted text", () => {
    const page = renderBundleHtml([...Object.values(hostileResults).map((make) => make())]);
    expect(page.match(/<script/g)).toHaveLength(1);
    expect(page).not.toContain("<img");
  });
});
