import { describe, expect, it } from "vitest";
import { cellText } from "../../../reports/document.ts";
import { jobOutcomeTable } from "../../../reports/documents/lock-tables.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";

/** Returns the cells that follow a label in the table of job outcomes. */
const row = (label: string, result = lockResult()) =>
  jobOutcomeTable(result)
    .rows.find(([first]) => cellText(first).trim() === label)
    ?.slice(1);
const tonesOf = (cells: ReturnType<typeof row>) =>
  cells?.slice(0, 3).map((cell) => (typeof cell === "object" ? cell.tone : undefined));

describe("the table of job counts without and with a lock", () => {
  it("a lock report's job table has a column for each lock and baseline", () => {
    const { head, rows } = jobOutcomeTable(lockResult());
    expect(head.map(cellText)).toEqual(["In the rounds", "none-literal", "none", "set-nx"]);
    expect(rows.every(({ length }) => length === 4)).toBe(true);
  });

  it("a lock report's job table marks a lock's duplicates as bad, but not a baseline's", () => {
    expect(tonesOf(row("Duplicate jobs", lockResult({ lockDuplicates: 1 })))).toEqual(["plain", "plain", "bad"]);
  });

  it("a lock report's job table does not mark duplicates as bad if no lock can prevent them", () => {
    const result = lockResult({ lockDuplicates: 1 });
    const lock = result.arms.find(({ role }) => role === "lock");
    if (lock === undefined) throw new Error("no lock arm");
    lock.jobs.inherentDuplicates = lock.jobs.duplicated;
    expect(tonesOf(row("Duplicate jobs", result))).toEqual(["plain", "plain", "plain"]);
    expect(row("that no lock prevents", result)).toBeDefined();
  });

  it("a lock report's job table omits rows for events that did not occur", () => {
    expect(row("Dropped by policy")).toBeUndefined();
    expect(row("p50 outside pauses", lockResult({ faults: false }))).toBeUndefined();
  });
});
