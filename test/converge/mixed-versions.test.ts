// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

// These versions are installed from npm. Automerge gets few schedules, because later ones hit known bugs of 2.0.2.
test.each([
  ["yjs@13.5.0,yjs@13.6.33", "25"],
  ["automerge@3.5.0,automerge@2.0.2", "5"],
])("replicas on mixed library versions converge using their common features: %s", async (crdt, schedules) => {
  const args = ["converge", "--crdt", crdt, "--schedules", schedules, "--seed", "1", "--threads", "1"];
  const { exitCode, stdout, stderr } = await startHarness(args, folderForTest());
  expect(exitCode, `${stdout}${stderr}`).toBe(0);
});
