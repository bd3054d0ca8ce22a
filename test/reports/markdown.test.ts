import { describe, expect, it } from "vitest";
import { markdownReporter } from "../../reports/markdown.ts";
import { context, reported } from "../fixtures/results/context.ts";
import { hostileLockResult, lockResult } from "../fixtures/results/lock-result.ts";

describe("the Markdown report of a lock run", () => {
  it("the Markdown report is appended to GITHUB_STEP_SUMMARY if that is set", () => {
    const environment = { GITHUB_STEP_SUMMARY: "/runner/summary.md" };
    const inActions = markdownReporter.onResult(lockResult(), { ...context, environment });
    const [head, rest] = inActions.append["/runner/summary.md"].split("<details><summary>Details</summary>\n\n");
    expect(head.split("\n").length).toBeLessThan(20);
    expect(head + rest).toBe(`${inActions.files["report.md"]}\n</details>\n\n`);
    expect(markdownReporter.onResult(lockResult(), context).append).toBeUndefined();
  });

  it("the Markdown report escapes markup, table borders and code fences in untrusted text", () => {
    const text = reported("markdown", hostileLockResult());
    const fences = text.match(/^```/gm)?.length;
    expect(fences).toBe(4);
    expect(/<script|<img/.test(text.replace(/^```[\s\S]*?^```/gm, ""))).toBe(false);
    const tables = text
      .split(/\n(?!\| )/)
      .map((part) => part.trimStart())
      .filter((part) => part.startsWith("| "));
    expect(tables.length).toBeGreaterThan(0);
    for (const table of tables) {
      const borders = table.split("\n").map((line) => line.replace(/\\\|/g, "").match(/\|/g)?.length);
      expect(new Set(borders).size).toBe(1);
    }
  });
});
