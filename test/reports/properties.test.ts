// @module-tag gate

import { expect, test } from "vitest";
import { assertHolds } from "../../harness/api/assert.ts";
import { reported } from "../fixtures/results/context.ts";
import { failedLocks, tableOf } from "../fixtures/results/with-properties.ts";

test("a JUnit report has one test case per property, with a failure for a violation and an error for an untested property", () => {
  const xml = reported("junit", failedLocks());
  expect(xml).toContain('<testsuite name="lock set-nx" tests="7" failures="1" errors="0"');
  expect(xml).toContain('<testsuite name="lock my-lock" tests="7" failures="0" errors="1"');
  expect(xml).toMatch(/name="mutual exclusion"[^>]*>\s*<failure type="violated"[^<]*worker 3/);
});

test("in the HTML report, a violated property's row links to its defect, which comes first", () => {
  const rows = reported("html", failedLocks()).split("<li><details");
  expect(rows.find((row) => row.includes("mutual exclusion <span"))).toContain('<a href="#defect-1">');
  expect(rows[0]).toMatch(/id="defect-1".*<ol class="events">/s);
});

test("the terminal groups locks that passed all their properties", () => {
  const text = reported("terminal", {
    ...failedLocks(),
    status: "interrupted",
    findings: [],
    properties: [...tableOf("a"), ...tableOf("b")],
  });
  expect(text).toContain("a, b\n✓ mutual exclusion");
  expect(text).toContain("each: 179 hand-overs, 1,311 schedules");
});

test("assertHolds checks only the named lock's properties, and lists them in its error", () => {
  expect(() => assertHolds(failedLocks(), "set-nx")).toThrow(/✓ ownership[^✗]*✗ mutual exclusion: violated/);
  expect(() => assertHolds(failedLocks(), "my-lock")).toThrow(/^Nothing was shown.*\? ownership: not tested/s);
  const properties = [...failedLocks().properties.slice(0, 7), ...tableOf("my-lock")];
  expect(() => assertHolds({ ...failedLocks(), properties }, "my-lock")).not.toThrow();
});
