import { expect, test } from "vitest";
import { appResult } from "../fixtures/results/app-result.ts";
import { reported } from "../fixtures/results/context.ts";

test("a report shows the output of a failed --check command under that defect, and not under other defects", () => {
  const result = appResult();
  const check = { check: "check", class: "check failed", property: "check", evidence: [] };
  result.findings.push({ ...result.findings[0], ...check, message: "The command node check.js ended with code 1." });
  const evidence = ["account 7 is 3 cents short"];
  const violated = result.properties.find(({ state }) => state === "violated");
  result.properties.push({ ...violated, name: "check", findings: ["check: check failed"], evidence });
  const [first, second] = reported("terminal", result).split(/^2\) /m);
  expect(first).not.toContain("3 cents short");
  expect(second).toContain("account 7 is 3 cents short");
});
