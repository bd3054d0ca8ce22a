// @module-tag long
// @module-tag build

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

const locksSection = readFileSync("docs/defects.md", "utf8")
  .split(/^## /m)
  .find((part) => part.startsWith("Locks"));
const rows = [...locksSection.matchAll(/\| `([\w-]+)` +\| `([\w-]+)` +\|$/gm)].map(([, lock, scenario]) => [
  lock,
  scenario,
]);

test("docs/defects.md lists more than ten lock defects", () => expect(rows.length).toBeGreaterThan(10));

test.each(rows)("the documented defect of the lock %s reproduces in the scenario %s", async (lock, scenario) => {
  const args = ["matrix", "--virtual", "--seed", "1", "--lock", lock, "--scenario", scenario, "--json"];
  const { stdout } = await startHarness(args, folderForTest());
  const [{ verdict, reason }] = JSON.parse(stdout).cells;
  expect(`${verdict}: ${reason}`).toMatch(/^(broke|hung):|^held: .* Warning: /);
});
