import { writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { expect, test } from "vitest";
import { planPath } from "../../../harness/commands/replay/stored-plan.ts";
import { folderForTest } from "../../support/run-harness.ts";

test.each([
  [["plan.json", "defect-1.json"], "plan.json"],
  [["defect-1.json"], "defect-1.json"],
])("replaying a run folder with the files %j runs %s", (files, expected) => {
  const folder = folderForTest();
  for (const name of ["result.json", ...files]) writeFileSync(join(folder, name), "{}");
  expect(basename(planPath(folder, folder))).toBe(expected);
});
