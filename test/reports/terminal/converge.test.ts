import { expect, it } from "vitest";
import { reported } from "../../fixtures/results/context.ts";
import { convergeResult, failedConvergeResult, lostUpdate } from "../../fixtures/results/converge-result.ts";

function reportOf(failures: ReturnType<typeof lostUpdate>[]): string {
  const result = failedConvergeResult();
  const [document, broken] = result.crdts;
  return reported("terminal", { ...result, crdts: [document!, { ...broken!, failures }] }, { width: 110 });
}

it("harness converge prints one counterexample for each kind of failure", () => {
  const kinds = ["LOST-UPDATE", "LOST-UPDATE", "CAUSALITY", "CAUSALITY", "LOST-UPDATE"];
  const text = reportOf(kinds.map((oracle, index) => ({ ...lostUpdate(), oracle, index })));
  expect(text.match(/^\d\) .*/gm)).toEqual([
    "1) row-lww: An update was lost (LOST-UPDATE)",
    "2) row-lww: An older write overrides a newer one (CAUSALITY)",
  ]);
});

it("harness converge prints the last steps of a long counterexample, including the one that failed", () => {
  const { steps, failedAt, ...failure } = lostUpdate();
  const before = Array.from({ length: 100 }, (_, at) => ({ kind: "send", region: at % 2, text: `message ${at}` }));
  const text = reportOf([{ ...failure, steps: [...before, ...steps], failedAt: 100 + failedAt }]);
  expect(text).toContain("97 more steps in the report");
  expect(text).toMatch(/107 +cai +receives the state of fra/);
});

it.each([80, 100])("a passing harness converge names what it did not test in three lines of %i columns", (width) => {
  const result = convergeResult();
  const leftOut = Array.from({ length: 6 }, (_, at) => `restarts of server ${at} (add saveServer and loadServer)`);
  const sometimes = Object.fromEntries(leftOut.map((_, at) => [`message ${at} overtook an earlier one`, 0]));
  const text = reported("terminal", { ...result, leftOut, crdts: [{ ...result.crdts[0]!, sometimes }] }, { width });
  const lines = text.slice(text.indexOf("Not tested: "), text.indexOf("\nRerun: ")).split("\n");
  expect(lines.length).toBeLessThanOrEqual(3);
  expect(lines.map((line) => line.trim()).join(" ")).toMatch(/^Not tested: restarts .*\(9 more in the report\)\.$/);
});
