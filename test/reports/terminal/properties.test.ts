import { expect, test } from "vitest";
import { renderPropertyResults } from "../../../reports/terminal/properties.ts";
import { createTerminalStyles } from "../../../reports/terminal/text.ts";

test("the terminal report's list of untested cases takes at most three lines, and says how many more there are", () => {
  const leftOut = `Not covered: ${Array(9).fill("a fault with a long name").join("; ")}.`;
  const table = { groups: [], leftOut, limits: [], assumptions: [], known: [] };
  const lines = renderPropertyResults(table, createTerminalStyles(false), 60).split("\n");
  expect(lines).toHaveLength(3);
  expect(lines[2]).toMatch(/\(4 more in the report\)\.$/);
});
