// @module-tag gate

import { describe, expect, it } from "vitest";
import type { CompareResult } from "../../../harness/results/compare-schema.ts";
import {
  baseAndHeadLabels,
  compareHeadline,
  comparisonVerdict,
  suggestMoreComparisonRounds,
} from "../../../reports/summary/compare.ts";
import {
  brokenComparison,
  changeRows,
  regressedComparison,
  storedComparison,
  unchangedComparison,
} from "../../fixtures/results/compare-result.ts";
import { reported } from "../../fixtures/results/context.ts";

const empty = (status: CompareResult["status"]): CompareResult => ({
  ...storedComparison(),
  status,
  statusReason: "Interrupted.",
  verdict: "inconclusive",
  rounds: { base: 0, head: 0, needed: 0 },
  metrics: [],
  correctness: [],
  spectra: [],
  differences: [],
  findings: [],
});

describe("a comparison that was interrupted before both base and head had run a round", () => {
  it("a comparison interrupted before its first round says that nothing was compared, rather than that no failure appeared", () => {
    expect(compareHeadline(empty("interrupted"))).toBe("Nothing was compared.");
    const page = reported("html", empty("interrupted"));
    for (const claim of ["New failure", "What changed", "the same configuration"])
      expect(page.includes(claim), claim).toBe(false);
  });

  it("a comparison that finished but could test no metric says so in its headline, unlike an interrupted one", () => {
    expect(compareHeadline(empty("passed"))).toBe("The change could not be judged.");
  });
});

describe("a comparison with a new correctness failure", () => {
  const broke = (what: string, group: string, fails = true) => ({
    change: "appeared" as const,
    group,
    what,
    base: "none",
    head: "1 time",
    fails,
  });

  it("a failed comparison's headline counts the new failures, and names the first", () => {
    const correctness = [
      broke("LOST-UPDATE", "row-lww"),
      broke("gone", "row-lww", false),
      ...["ADD-LOST", "CAUSALITY", "DIVERGED", "RESURRECTED"].map((what) => broke(what, "row-lww")),
      broke("DIVERGED", "other"),
    ];
    expect(compareHeadline({ ...storedComparison(), verdict: "broke", correctness })).toBe(
      "The change causes 6 new failures: row-lww: LOST-UPDATE; row-lww: ADD-LOST; 4 more.",
    );
  });

  it("a new failure does not hide a regression in the verdict", () => {
    const both = { ...regressedComparison(), verdict: "broke", correctness: [broke("exclusion", "set-nx")] };
    expect(comparisonVerdict(both)).toMatchObject({
      headline: "The change causes a new failure: exclusion.",
      reason: expect.stringMatching(/^Also, acquire p50 rose/),
    });
  });
});

describe("the labels of a comparison's base and head", () => {
  const side = (comparison: CompareResult, commit: string, branch: string | null) => ({
    ...comparison.base,
    environment: { ...comparison.base.environment, code: { commit, branch, dirty: false } },
  });

  it("a comparison labels base and head as the user did, and adds branch and commit if the commits differ", () => {
    const stored = storedComparison();
    const [base, head] = [side(stored, "a1b2c3d4e5f6", "main"), side(stored, "e4f5a6b7c8d9", "#42")];
    expect(baseAndHeadLabels({ base, head })).toEqual(["main (a1b2c3d)", "main (#42 e4f5a6b)"]);
    expect(baseAndHeadLabels({ base, head: { ...base, label: "--lock mine" } })).toEqual(["main", "--lock mine"]);
  });
});

describe("the changes of a comparison", () => {
  it("a comparison's changes are listed worst first, each with one word and one change", () => {
    const rows = changeRows(regressedComparison());
    expect(rows[0]).toMatchObject({
      word: "worse",
      what: "Acquire p50",
      tone: "bad",
    });
    expect(rows[0]?.change).toBe("+505%* (allowed: +8%)");
    expect(changeRows(brokenComparison())[0]).toMatchObject({ word: "worse", change: "new failure" });
  });

  it("a comparison of two --sweep runs has a row for each swept value", () => {
    const { metrics, ...result } = regressedComparison();
    const steps = ["1 key", "8 keys"].flatMap((step) => metrics.map((metric) => ({ ...metric, step })));
    expect(changeRows({ ...result, metrics: steps }).filter(({ word }) => word === "worse")).toHaveLength(
      2 * metrics.filter(({ verdict }) => verdict === "regressed").length,
    );
  });

  it("an inconclusive comparison says how many pairs of rounds would give a clear result", () => {
    const comparison = regressedComparison();
    const metrics = comparison.metrics.map((metric) => ({
      ...metric,
      ...(metric.gated ? { verdict: "inconclusive" as const, lo: -0.1, hi: 0.1, threshold: 0.05 } : {}),
    }));
    // Halving the width of a confidence interval takes four times as many pairs.
    expect(suggestMoreComparisonRounds({ ...comparison, metrics })).toBe(
      "About 50 pairs (7 min) would detect a change of 5.0%.",
    );
    expect(suggestMoreComparisonRounds(comparison)).toBeUndefined();
  });
});

describe("a comparison without a clear result", () => {
  const unclear = (): CompareResult => {
    const { metrics, ...rest } = storedComparison();
    const metric = { ...metrics[0]!, gated: true, looksWorse: false, verdict: "inconclusive" as const };
    return { ...rest, verdict: "inconclusive", metrics: [{ ...metric, name: "yjs: schedules per second" }] };
  };

  it("an inconclusive comparison names the unclear figure, and prints the command that settles it in every format", () => {
    const result = { ...unclear(), status: "unknown", settleWith: "npx harness compare a b --settle ../base" };
    expect(compareHeadline(result)).toBe("The runs are too noisy to tell whether schedules per second got worse.");
    for (const reporter of ["terminal", "markdown", "html", "github"]) {
      const shown = reported(reporter, result, { width: 120 }).replace(/\s+/g, " ");
      expect(shown, reporter).toContain("This blocks the CI job");
      expect(shown, reporter).toContain("compare a b --settle ../base");
    }
  });
});

it.each(Object.entries({ regressedComparison, storedComparison, unchangedComparison }))(
  "each change in %s follows from the two values beside it",
  (_, make) => {
    const rows = changeRows(make()).filter(({ change }) => change !== "");
    expect(rows).not.toEqual([]);
    const read = (text: string) => Number.parseFloat(text.replace("*", "").replace("−", "-"));
    for (const { base, head, change } of rows)
      expect(read(head) / read(base) / (1 + read(change) / 100)).toBeCloseTo(1, 1);
  },
);
