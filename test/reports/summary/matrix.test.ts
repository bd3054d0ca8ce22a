import { describe, expect, it } from "vitest";
import type { MatrixCellVerdict, MatrixResult } from "../../../harness/results/matrix-schema.ts";
import { builtInReporters } from "../../../reports/registry.ts";
import { mainMatrixFailureCause, summarizeMatrixResult } from "../../../reports/summary/matrix.ts";
import { verdictWordingOf } from "../../../reports/summary/verdict.ts";
import { reported } from "../../fixtures/results/context.ts";
import { matrixResult } from "../../fixtures/results/matrix-result.ts";

type Status = MatrixResult["status"];

/** Builds a matrix result with one row per lock, which lists that lock's verdict in each scenario. */
function matrixOf(rows: Record<string, readonly MatrixCellVerdict[]>, status: Status = "passed"): MatrixResult {
  const base = matrixResult();
  const locks = Object.keys(rows).map((name) => ({ name, summary: name, brokenOnPurpose: name.startsWith("broken/") }));
  const cells = Object.entries(rows).flatMap(([lock, verdicts]) =>
    verdicts.map((verdict, index) => ({
      ...base.cells[0]!,
      lock,
      scenario: base.scenarios[index]!.name,
      verdict,
      checks: [],
      evidence: [],
      reason: "It says why.",
    })),
  );
  return { ...base, status, statusReason: "No cell reached a verdict, such as this: It says why.", locks, cells };
}
const said = (result: MatrixResult) => summarizeMatrixResult(result).join(" ");
const headline = (rows: Record<string, readonly MatrixCellVerdict[]>, status?: Status) => said(matrixOf(rows, status));

describe("a matrix's summary", () => {
  it.each([["not-applicable"], ["unknown"]] as const)(
    "a matrix summary does not say that a lock passed if its verdict is %s in every scenario",
    (verdict) => {
      expect(headline({ a: [verdict] }, "unknown")).toBe("Every test was inconclusive for every lock.");
      expect(headline({ a: ["broke"], b: [verdict] })).toMatch(/^a failed in 1 of 1 case\. No verdict for b\./);
      const held = matrixOf({ a: ["held"], b: [verdict] });
      expect(said(held)).toMatch(/^1 lock passed every test that reached a verdict\. No verdict for b\./);
      expect(verdictWordingOf(held).word).toBe("finished");
    },
  );

  it("a matrix summary says how many lock/scenario pairs have no verdict", () => {
    expect(headline({ a: ["broke", "held"], b: ["held", "unknown"] })).toBe(
      "b passed every test that reached a verdict. a failed in 1 of 2 cases. 1 cell has no verdict.",
    );
  });

  it("a matrix summary lists the best lock first, and omits deliberately broken locks that were detected", () => {
    const result = matrixOf({ a: ["broke", "hung", "held"], b: ["broke", "held"], "broken/x": ["broke", "held"] });
    expect(said(result)).toBe("No lock passed every case. b failed in 1 of 2 cases and a in 2 of 3.");
  });

  it("a matrix summary gives the most frequent cause of failure and its fix", () => {
    const { reason, fix } = verdictWordingOf(matrixResult());
    expect(reason).toMatch(/Look at this first, in \S+: Two workers held the same lock/);
    expect(fix).toMatch(/^Renew the lock/);
  });

  it("a matrix summary ranks a lock's own defect above more frequent failures that all locks share", () => {
    const result = matrixOf({ a: ["broke", "broke", "broke"] });
    const kinds = [
      { check: "exclusion", class: "broken assumption" },
      { check: "exclusion", class: "broken assumption" },
      { check: "orphan lock", class: "no TTL" },
    ];
    for (const [index, cell] of result.cells.entries()) {
      cell.evidence = [{ arm: "a", count: 1, message: "", evidence: [], ...kinds[index]! }];
    }
    expect(mainMatrixFailureCause(result)?.root.class).toBe("no TTL");
  });

  it("a matrix summary does not count a deliberately broken lock without a verdict as missed", () => {
    expect(headline({ "broken/x": ["unknown"], "broken/y": ["broke"] })).toBe(
      "The checks found 1 of 1 lock that is broken on purpose. No verdict for broken/x.",
    );
  });

  it("the summary of harness matrix --self-test counts a deliberately broken lock as detected even if it caused only an expected warning", () => {
    const result = matrixOf({ "broken/x": ["held"] });
    const { lock, scenario } = result.cells[0]!;
    const said = (verdict) =>
      summarizeMatrixResult({ ...result, selfTest: [{ lock, scenario, checks: ["liveness"], verdict }] });
    expect(said("as expected")[0]).toContain("found 1 of 1");
    expect(said("missed")[0]).toContain("found 0 of 1");
  });

  it("a matrix summary is the same in every report format", () => {
    const result = matrixOf({ a: ["unknown"], b: ["not-applicable"] }, "unknown");
    for (const { name } of builtInReporters) {
      const text = reported(name, result);
      if (text === "") continue;
      expect(text.includes("No cell reached a verdict"), name).toBe(true);
      expect(
        /PASSED|finished|wherever a verdict|nothing broke/i.exec(
          text.replaceAll(/<style>.*<\/style>|passed/g, ""),
        )?.[0],
        name,
      ).toBe(undefined);
    }
  });

  it("a matrix's HTML report omits the timeline legend if there is no evidence", () => {
    const page = reported("html", matrixOf({ a: ["unknown"] }, "unknown"));
    expect(page.includes("two hold one lock</li>")).toBe(false);
    expect(reported("html", matrixResult()).includes("two hold one lock</li>")).toBe(true);
  });
});
