// @module-tag gate

import { describe, expect, it } from "vitest";
import { reported } from "../fixtures/results/context.ts";
import { hostileLockResult, lockResult, oldLockResult, overlapFinding } from "../fixtures/results/lock-result.ts";
import { hostileMatrixResult, matrixResult } from "../fixtures/results/matrix-result.ts";

describe("JUnit of a lock run", () => {
  it("a lock run's JUnit report has a case for each lock and check", () => {
    const xml = reported("junit", { ...oldLockResult(), checks: ["exclusion", "fencing"] });
    expect(xml.match(/<testcase [^>]*/g)?.map((one) => one.replace(/ time=.*/, ""))).toEqual([
      '<testcase classname="lock run" name="verdict"',
      '<testcase classname="lock set-nx" name="exclusion"',
      '<testcase classname="lock set-nx" name="fencing"',
    ]);
    expect(xml).toContain('tests="3" failures="0" errors="0" skipped="0"');
  });

  it("a lock run's JUnit report contains an error if the run is UNKNOWN or was interrupted", () => {
    expect(reported("junit", lockResult({ status: "unknown" }))).toContain('<error type="unknown"');
    expect(reported("junit", lockResult({ status: "interrupted" }))).toContain('<error type="interrupted"');
  });

  it("a lock run's JUnit report does not fail for a finding that no lock can prevent", () => {
    const inherent = { ...overlapFinding(), check: "duplicates", inherent: true };
    expect(reported("junit", lockResult({ findings: [inherent] }))).toContain('failures="0"');
  });

  it("a lock run's JUnit report is well-formed XML even with hostile text", () => {
    const xml = reported("junit", hostileLockResult());
    expect(xml).not.toMatch(/<(?!\/?(testsuites?|testcase|failure|error|skipped|system-out|\?xml)[\s>])/);
    // biome-ignore lint/suspicious/noControlCharactersInRegex: XML cannot hold them
    expect(xml).not.toMatch(/[\u0000-\u0008\u000b-\u001f]/);
  });
});

const counts = (xml: string) => /<testsuites .*?(tests="\d+" failures="\d+" errors="\d+" skipped="\d+")/.exec(xml)?.[1];

describe("JUnit of a matrix", () => {
  it("a matrix's JUnit report has no failure if the command exits with 0, and describes lock failures in system-out", () => {
    const xml = reported("junit", matrixResult());
    expect(counts(xml)).toBe('tests="25" failures="0" errors="0" skipped="4"');
    expect(xml).toMatch(
      /<testcase classname="matrix redlock" name="slow-job"[^>]*>\s*<system-out>broke: exclusion, late effects\. Two workers held the key/,
    );
    expect(xml).toMatch(/name="outage"[^>]*>\s*<skipped message="The scenario was not reached/);
  });

  it("a matrix's JUnit report fails the cases that --fail-on selects, except for deliberately broken locks", () => {
    const xml = reported("junit", { ...matrixResult(), status: "failed", config: { failOn: ["broke"] } });
    // The four failures are the three cells that broke, and the run's overall verdict.
    expect(counts(xml)).toBe('tests="25" failures="4" errors="0" skipped="4"');
    expect(xml).toMatch(/classname="matrix redlock" name="outage"[^>]*>\s*<system-out>hung: hang\./);
    expect(xml).toMatch(/classname="matrix broken\/release-any" name="slow-job"[^>]*>\s*<system-out>/);
  });

  it("the JUnit report of matrix --self-test fails missed defects and false alarms", () => {
    const expected = { scenario: "slow-job", checks: ["exclusion"], reason: "It says why." };
    const xml = reported("junit", {
      ...matrixResult(),
      status: "failed",
      selfTest: [
        { ...expected, lock: "broken/release-any", verdict: "as expected" },
        { ...expected, lock: "redlock", verdict: "missed" },
        { ...expected, lock: "set-nx", verdict: "not reached" },
        { ...expected, lock: "set-nx-renewing", checks: [], verdict: "not reached" },
      ],
    });
    expect(counts(xml)).toBe('tests="25" failures="2" errors="1" skipped="4"');
  });

  it("a matrix's JUnit report has errors if no lock reached a verdict in any scenario", () => {
    const base = matrixResult();
    const cells = base.cells.map((cell) => ({ ...cell, verdict: "unknown" as const, evidence: [], checks: [] }));
    const xml = reported("junit", { ...base, status: "unknown", statusReason: "No cell reached a verdict.", cells });
    expect(counts(xml)).toBe('tests="25" failures="0" errors="25" skipped="0"');
  });

  it("a matrix's JUnit report is well-formed XML even with hostile text", () => {
    const xml = reported("junit", hostileMatrixResult());
    expect(xml).not.toMatch(/<(?!\/?(testsuites?|testcase|failure|error|skipped|system-out|\?xml)[\s>])/);
  });
});
