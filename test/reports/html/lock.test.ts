// @module-tag gate

import { createHash } from "node:crypto";
import { describe, expect, it } from "vitest";
import { reported } from "../../fixtures/results/context.ts";
import { hostileLockResult, lockResult, overlapFinding } from "../../fixtures/results/lock-result.ts";

const failed = () => lockResult({ status: "failed", lockDuplicates: 2, findings: [overlapFinding()] });

describe("the HTML report of a lock run", () => {
  it("the HTML report's content security policy allows only its own style and script", () => {
    const page = reported("html", lockResult());
    const policy = /http-equiv="Content-Security-Policy" content="([^"]*)"/.exec(page)?.[1]?.replaceAll("&#39;", "'");
    const sha = (tag: string) =>
      createHash("sha256")
        .update(new RegExp(`<${tag}>([\\s\\S]*?)</${tag}>`).exec(page)?.[1] ?? "")
        .digest("base64");
    expect(policy).toBe(
      `default-src 'none'; style-src 'sha256-${sha("style")}'; script-src 'sha256-${sha("script")}'; img-src data:; base-uri 'none'; form-action 'none'`,
    );
  });

  it("the HTML report has no inline styles, inline event handlers or external references", () => {
    const page = reported("html", failed()).replace(/<(style|script)>[\s\S]*?<\/\1>/g, "");
    expect(page).not.toMatch(/\sstyle=/);
    expect(page).not.toMatch(/\son[a-z]+=/);
    expect(page).not.toMatch(/\s(src|href|srcset|data|action)="(?!\.\/|#|data:,")/);
  });

  it("the command as it was typed is quoted for a shell", () => {
    const page = reported("html", { ...lockResult(), argv: ["lock", "--assert", "acquire.p99<5ms"] });
    expect(page).toContain("<code>harness lock --assert &#39;acquire.p99&lt;5ms&#39;</code>");
  });

  it("the HTML report escapes all untrusted text", () => {
    const page = reported("html", hostileLockResult());
    expect(page.match(/<script/g)).toHaveLength(1);
    expect(page).not.toContain("<img");
    expect(page).not.toContain("\u202e");
    expect(page).not.toMatch(/undefined|NaN|\[object/);
  });

  it.each(["passed", "failed", "unknown", "interrupted"] as const)(
    "the HTML report shows the status %s before anything else",
    (status) => {
      const page = reported("html", lockResult({ status, findings: status === "failed" ? [overlapFinding()] : [] }));
      expect(page.indexOf(`is-${status}"`)).toBeGreaterThan(0);
      expect(page.indexOf(`is-${status}"`)).toBeLessThan(page.indexOf("<section"));
    },
  );

  it("the HTML report draws a finding's timeline and lists its evidence", () => {
    const page = reported("html", failed());
    expect(page).toContain("two holders at once: 1.5 s");
    expect(page).toContain("← the second effect of one job");
  });

  it("the HTML report gives every chart a data table", () => {
    const page = reported("html", lockResult());
    const charts = page.match(/data-rows="[^"]+"/g) ?? [];
    expect(charts.length).toBeGreaterThanOrEqual(4);
    for (const chart of charts) expect(page).toContain(chart.replace("data-rows=", "id="));
  });

  it("the HTML report stays small however long the run was", () => {
    const long = lockResult({
      rounds: 6,
      roundMs: 120_000,
      findings: Array.from({ length: 300 }, () => overlapFinding()),
    });
    expect(Buffer.byteLength(reported("html", long))).toBeLessThan(1_500_000);
  });

  it("the HTML report is the same text for the same result", () => {
    expect(reported("html", failed())).toBe(reported("html", failed()));
  });
});
