import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { decidePassedOrUntested, mergeCoverageEvidence } from "../../harness/verdict/evidence.ts";
import { REQUIRED_EVIDENCE } from "../../harness/verdict/needs.ts";

const named = { name: "it" };

test.each(Object.keys(REQUIRED_EVIDENCE))(
  "a property of the kind %s passes only if each of its required coverage counts is above zero",
  (claim) => {
    const units = Object.keys(REQUIRED_EVIDENCE[claim]);
    const all = Object.fromEntries(units.map((unit) => [unit, 1]));
    expect(decidePassedOrUntested(named, { claim, evidence: all })).toEqual({ ...named, state: "held", tested: all });
    for (const unit of units)
      expect(decidePassedOrUntested(named, { claim, evidence: { ...all, [unit]: 0 } })).toMatchObject({
        state: "not tested",
        message: REQUIRED_EVIDENCE[claim][unit],
        missing: [unit],
      });
    expect(decidePassedOrUntested(named, { claim, evidence: { schedules: 9999, rounds: 9 } }).state).toBe("not tested");
  },
);

test("a property with a list of required test cases passes only if each was exercised in some run", () => {
  const claim = "app: guarantee";
  const first = mergeCoverageEvidence(
    { jobs: { a: true }, schedules: 1 },
    { jobs: { a: false, b: false }, schedules: 2 },
  );
  expect(decidePassedOrUntested(named, { claim, evidence: first }).message).toContain("Missing: 1 of 2 jobs (b).");
  const evidence = mergeCoverageEvidence(first, { jobs: { b: true } });
  expect(decidePassedOrUntested(named, { claim, evidence }).tested).toEqual({ jobs: 2, schedules: 3 });
  expect(decidePassedOrUntested(named, { claim, evidence: { jobs: {} } }).state).toBe("not tested");
});

test("only two modules contain code that marks a property as passed: the coverage check and the reader of old results", () => {
  const makers = readdirSync("harness", { recursive: true }).filter(
    (file) => file.endsWith(".ts") && readFileSync(`harness/${file}`, "utf8").includes('state: "held",'),
  );
  expect(makers.sort()).toEqual(["results/migrate/property-table.ts", "verdict/evidence.ts"]);
});
