import { expect, test } from "vitest";
import { applyAccepted } from "../../../../harness/results/known.ts";
import { readTested } from "../../../../harness/results/tested.ts";
import { covers } from "../../../../harness/verdict/finding-key.ts";
import { findReporter } from "../../../../reports/registry.ts";
import { appResult } from "../../../fixtures/results/app-result.ts";

const entry = {
  command: "app",
  subject: "node worker.js",
  property: "exactly once",
  kind: "duplicates",
  faults: ["worker-stop"],
  reason: "<b>rare</b>",
} as const;
const judge = (change = {}, result = appResult()) => applyAccepted(result, [{ ...entry, ...change } as never]);

test("a known violation stays violated, and does not fail the run", () => {
  const result = judge();
  expect(result).toMatchObject({ status: "passed", known: [{ outcome: "occurred" }] });
  expect(result.properties![0]).toMatchObject({ name: "exactly once", state: "violated", isKnown: true });
  expect(readTested(result)!.found).toHaveLength(1);
});

test.each([
  { faults: ["reset"] },
  { faults: ["worker-stop", "reset"] },
  { property: "recovery" },
  { kind: "lost work" },
  { subject: "node other.js" },
  { command: "app --virtual" },
])("an entry with %j does not cover it", (change) => {
  expect(judge(change).status).toBe("failed");
});

test("a violation that needs a further fault is a case of the known one, and not the other way round", () => {
  const [one, two] = [["a"], ["a", "b"]].map((faults) => ({ property: "p", faults }));
  expect([covers(one!, two!), covers(two!, one!)]).toEqual([true, false]);
});

test("beside a known violation, a doubt makes the run unknown", () => {
  const result = appResult();
  result.properties!.push({ name: "check", state: "not tested", message: "It did not end." });
  expect(judge({}, result)).toMatchObject({ status: "unknown", statusReason: expect.stringContaining("did not end") });
});

test("an entry is no longer seen only if its fault struck", () => {
  expect(judge({ property: "recovery", kind: undefined }).known).toMatchObject([{ outcome: "no harm" }]);
  expect(judge({ faults: ["reset"] }).known).toMatchObject([{ outcome: "not tested" }]);
});

test.each([
  ["terminal", /! exactly.once: known violation/],
  ["markdown", /known violation/],
  ["html", /known violation/],
  ["junit", /name="exactly once".*\n\s*<skipped message="Known violation/],
  ["github", /^::notice title=Known::"exactly once" \(duplicates\) with worker-stop/m],
])("the report %s lists it with its reason, and says of nothing that all held", (name, shown) => {
  const context = { colour: false, width: 120, environment: {}, folder: "/run", cwd: "/" };
  const { stdout = "", files = {} } = findReporter(name)!.onResult(judge(), context as never);
  const text = [stdout, ...Object.values(files)].join("");
  expect(text).toMatch(shown);
  expect(text).toContain("rare");
  expect(text).not.toMatch(/Everything held|No job was done twice|::error|<failure/);
  if (name === "html" || name === "junit") expect(text).not.toContain("<b>rare");
});
