import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

// These versions come from the registry. Later schedules of automerge show the known bugs of 2.0.2.
test.each([
  ["yjs@13.5.0,yjs@13.6.33", "25"],
  ["automerge@3.5.0,automerge@2.0.2", "5"],
])("%s: the regions use only what both versions have", async (crdt, schedules) => {
  const args = ["converge", "--crdt", crdt, "--schedules", schedules, "--seed", "1", "--threads", "1"];
  const { exitCode, stdout, stderr } = await startHarness(args, folderForTest());
  expect(exitCode, `${stdout}${stderr}`).toBe(0);
});
