import { describe, expect, it } from "vitest";
import type { MatrixResult } from "../../harness/results/matrix-schema.ts";
import { githubReporter, renderGithubAnnotations } from "../../reports/github.ts";
import { context, reported } from "../fixtures/results/context.ts";
import { lockResult, overlapFinding } from "../fixtures/results/lock-result.ts";
import { matrixResult } from "../fixtures/results/matrix-result.ts";

describe("GitHub annotations", () => {
  it("the GitHub reporter emits an error for each defect, and none for a pass", () => {
    const other = { ...overlapFinding(), check: "hygiene", class: "leftovers" };
    const failed = lockResult({ status: "failed", findings: [overlapFinding(), other] });
    expect(reported("github", failed).split("\n")).toEqual([
      expect.stringMatching(/^::error title=1\) Two workers held the same lock.* Fix: Renew the lock/),
      expect.stringMatching(/^::error title=2\) /),
      "",
    ]);
    expect(githubReporter.onResult({ ...lockResult(), warnings: ["Slow."] }, context).stdout).toBe("");
  });

  it("the GitHub reporter emits a warning for a run without a verdict", () => {
    expect(githubReporter.onResult(lockResult({ status: "unknown" }), context).stdout).toMatch(/^::warning /);
  });

  it("the GitHub reporter emits errors only for the lock scenarios that fail harness matrix", () => {
    const levels = (result: MatrixResult) => githubReporter.onResult(result, context).stdout?.match(/^::\w+/gm);
    expect(levels(matrixResult())).toBeNull();
    const failing: MatrixResult = { ...matrixResult(), status: "failed", config: { failOn: "hung" } };
    expect(levels(failing)).toEqual(["::error"]);
  });

  it("GitHub annotations cannot be terminated or forged by untrusted text", () => {
    const text = renderGithubAnnotations([
      { level: "error", title: "a::b,c%", message: "x\n::set-output name=y::z\r100%" },
    ]);
    expect(text.trimEnd().split("\n")).toHaveLength(1);
    expect(text).toMatch(/^::error title=a%3A%3Ab%2Cc%25::/);
  });

  it("GitHub annotations are limited to ten per level, and the last counts the omitted ones", () => {
    const many = Array.from({ length: 25 }, (_, index) => ({
      level: "error" as const,
      title: "t",
      message: String(index),
    }));
    const lines = renderGithubAnnotations(many).trimEnd().split("\n");
    expect(lines).toHaveLength(10);
    expect(lines[9]).toContain("16 more");
  });
});
