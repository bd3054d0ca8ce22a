import { expect, test } from "vitest";
import { reported } from "../../fixtures/results/context.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";

const tests = [
  { name: "search", arm: "set-nx", skipped: "--faults none" },
  { name: "latency", arm: "set-nx", skipped: "virtual time" },
];
const screenOf = (result) => reported("terminal", result).replaceAll(/\s+/g, " ");

test("a benchmark without faults names a skipped measurement, but no skipped safety test", () => {
  expect(screenOf({ ...lockResult({ faults: false }), tests })).toContain("Skipped: latency (virtual time).");
});

test("a run with faults names every skipped test", () => {
  expect(screenOf({ ...lockResult(), tests })).toContain("Skipped: search (--faults none); latency (virtual time).");
});

test("--rate max lists the checks that it cannot cover in the report, but not on the screen", () => {
  const base = lockResult({ faults: false });
  const arms = base.arms.map((arm) => ({ ...arm, cyclesPerSecond: 5_000 }));
  const result = { ...base, arms, tests, leftOut: ["ownership: no command trace"] };
  expect(screenOf(result)).not.toMatch(/Not covered|Skipped/);
  expect(reported("html", result)).toContain("Not covered: ownership: no command trace.");
});
