// @module-tag gate

import { stripVTControlCharacters } from "node:util";
import { describe, expect, it } from "vitest";
import { describeFindings } from "../../../reports/defects/history.ts";
import { renderDefects } from "../../../reports/terminal/defect.ts";
import { createTerminalStyles, terminalWidthOf } from "../../../reports/terminal/text.ts";
import { reported } from "../../fixtures/results/context.ts";
import { hostileLockResult, lockResult, overlapFinding } from "../../fixtures/results/lock-result.ts";
import { passedLock } from "../../fixtures/results/with-properties.ts";

const options = { width: 110 };

describe("the terminal report of a lock run", () => {
  it("a lock run's terminal output shows the violation, and leaves failures that no lock can prevent to the full report", () => {
    const inherent = { ...overlapFinding(), check: "duplicates", class: "inherent", inherent: true };
    const text = reported(
      "terminal",
      lockResult({ status: "failed", findings: [inherent, overlapFinding()] }),
      options,
    );
    expect(text).toContain("1) Two workers held the same lock");
    expect(text).not.toContain("after a crash");
  });

  it("the terminal report shows two defects in full and twenty by title, and says how many more there are", () => {
    const findings = Array.from({ length: 30 }, (_, index) => ({ ...overlapFinding(), class: `kind ${index}` }));
    const text = renderDefects(describeFindings(findings), createTerminalStyles(false), options.width);
    expect(text.match(/^set-nx: /gm)).toHaveLength(22);
    expect(text.match(/overlap begins/g)).toHaveLength(2);
    expect(text).toContain("The report has 8 more defects");
  });

  it("a failed lock run's output ends with the failure, its cause, the fix and the report's path, within 80 columns and 24 lines", () => {
    const failed = lockResult({ status: "failed", findings: [overlapFinding()] });
    const window = (result: typeof failed) =>
      reported("terminal", result, { ...options, width: 80 })
        .split("\n")
        .slice(-23)
        .join("\n");
    const text = window(failed);
    expect(text).toContain("✗ exclusion\nFAILED  1 defect.");
    expect(text.replace(/\s+/g, " ")).toContain("The key expired while one worker was still working");
    expect(text).toMatch(/Fix: +Renew the lock while the job runs[\s\S]+Report: .*report\.html\n$/);
    expect(window(lockResult())).toMatch(/PASSED {2}No duplicates with set-nx[\s\S]+Report: /);
  });

  it("a passing lock run's output fits in 100 columns and 20 lines", () => {
    const lines = reported("terminal", passedLock(), { width: 100 }).split("\n");
    expect(lines.length).toBeLessThanOrEqual(20);
    expect(lines).toContainEqual(
      expect.stringMatching(/^\s+Acquire outside pauses p50 \/ p90 +– +[\d.]+ \/ [\d.]+ ms$/),
    );
    expect(lines).toContainEqual(expect.stringMatching(/^\s+Peak jobs\/s +9,800 +7,100$/));
    expect(lines.join("\n")).not.toMatch(/✗|Fix/);
  });

  it("a lock run's terminal report claims nothing about safety when there were no faults", () => {
    expect(reported("terminal", lockResult({ faults: false }), options)).toContain("says nothing about safety");
  });

  it.each([40, 80, 110, 200])("a lock run's terminal report fits in %s columns", (width) => {
    const failed = lockResult({ status: "failed", locks: ["set-nx", "my-lock"], findings: [overlapFinding()] });
    const lines = reported("terminal", failed, { ...options, width }).split("\n");
    const tooLong = lines.filter(
      (line) => terminalWidthOf(line) > Math.max(width, 50) && !/^ *(Accept|Rerun|Report): /.test(line),
    );
    expect(tooLong).toEqual([]);
  });

  it("the terminal report has the same text with and without colour", () => {
    const plain = reported("terminal", lockResult(), options);
    const coloured = reported("terminal", lockResult(), { ...options, colour: true });
    expect(plain).not.toContain("\u001b");
    expect(coloured).toContain("\u001b[");
    const words = (text: string) => stripVTControlCharacters(text).trim().split(/\s+/);
    expect(words(coloured)).toEqual(words(plain));
  });

  it("the terminal report escapes terminal sequences in names, errors and notes", () => {
    const text = reported("terminal", hostileLockResult(), options);
    // biome-ignore lint/suspicious/noControlCharactersInRegex: they are what must not be there
    expect(text).not.toMatch(/[\u0000-\u0009\u000b-\u001f\u007f-\u009f\u202a-\u202e]/);
    expect(text.length).toBeLessThan(40_000);
  });
});
