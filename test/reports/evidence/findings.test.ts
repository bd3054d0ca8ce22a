import { describe, expect, it, test } from "vitest";
import { formatOccurrenceCount, type ShownFinding } from "../../../harness/results/causes.ts";
import { groupFindingsByCause, textOfFinding } from "../../../reports/evidence/describe.ts";

const found = (check: string, kind: string, count = 1, more: Partial<ShownFinding> = {}): ShownFinding => ({
  check,
  class: kind,
  count,
  arm: "set-nx",
  message: `${check}, ${kind}`,
  evidence: [],
  ...more,
});

describe("the causes of findings", () => {
  it("findings caused by one expired lease are merged, with the worst symptom as the title and the expired lease as the reason", () => {
    const causes = groupFindingsByCause([
      found("exclusion", "expired hold", 101),
      found("duplicates", "concurrent", 92),
      found("late effects", "after the promise", 340),
    ]);
    expect(causes).toHaveLength(1);
    const [cause] = causes;
    expect(cause?.title).toBe("The same job ran twice at the same time");
    expect(cause && formatOccurrenceCount(cause)).toBe(" (92 times)");
    expect(cause?.why).toContain("expired while one worker was still working");
    expect(cause?.fix).toContain("Renew the lock");
    expect(cause?.findings.map(({ check }) => check)).toEqual(["exclusion", "duplicates", "late effects"]);
  });

  it("the reported cause of a mutual exclusion violation names the lock's defect if a check detected it", () => {
    const [cause, ...others] = groupFindingsByCause([
      found("exclusion", "broken promise"),
      found("ownership", "deleted"),
    ]);
    expect(others).toEqual([]);
    expect(cause?.title).toBe("Two workers held the same lock at the same time");
    expect(cause?.why).toContain("A worker deleted a lock that may belong to another worker.");
    expect(cause?.fix).toBe("Compare the token and delete the key in one Lua script.");
  });

  it("a finding has no suggested fix if no lock can prevent the failure", () => {
    expect(groupFindingsByCause([found("validity", "no majority")])[0]?.fix).toBeDefined();
    expect(groupFindingsByCause([found("validity", "no majority", 1, { inherent: true })])[0]?.fix).toBeUndefined();
  });

  it("grouping findings by cause keeps different locks and unrelated findings apart", () => {
    const other = { arm: "my-lock" };
    expect(
      groupFindingsByCause([found("exclusion", "expired hold"), found("duplicates", "concurrent", 1, other)]),
    ).toHaveLength(2);
    expect(groupFindingsByCause([found("exclusion", "expired hold"), found("hygiene", "leftovers")])).toHaveLength(2);
  });

  it("grouping findings by cause lists failures first, and keeps the stored text of a check that no longer exists", () => {
    const causes = groupFindingsByCause([
      found("duplicates", "inherent", 2, { inherent: true }),
      found("old check", "old kind"),
    ]);
    expect(causes.map(({ title }) => title)).toEqual([
      "old check: old kind",
      "A job was done again after a crash or a lost acknowledgement",
    ]);
    expect(causes[0]).toMatchObject({ why: "old check, old kind", fix: undefined });
  });
});

test("a finding's title is looked up by its check and class, and is undefined for an unknown class", () => {
  expect(textOfFinding({ check: "duplicates", class: "concurrent" })?.title).toBe(
    "The same job ran twice at the same time",
  );
  expect(textOfFinding({ check: "duplicates", class: "of an older version" })).toBeUndefined();
});

test("a lost job is attributed to its root cause, a renewal that continued after release", () => {
  const finding = (check: string, kind: string) => ({
    check,
    class: kind,
    arm: "mine",
    count: 1,
    message: "",
    evidence: [],
  });
  const neverDone = finding("lost work", "never executed");
  const left = finding("liveness", "left by a release");
  const titles = (...findings: ReturnType<typeof finding>[]) =>
    groupFindingsByCause(findings).map(({ title }) => title);
  expect(titles(neverDone)).toEqual(["A job was never done"]);
  expect(titles(neverDone, left)).toEqual(["The lock was released, but its key stayed in Redis"]);
  expect(titles(neverDone, left, finding("hygiene", "renewal after release"))).toEqual([
    "The lock sent commands for its key after the release",
  ]);
});
