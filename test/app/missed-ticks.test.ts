// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { project } from "../support/virtual-project.ts";

const OPTIONS = ["--due", "@hourly", "--postgres", "reminders.sql", "--effect", "reminded (\\d+)", "--workers", "1"];
const run = (way: string, ...more: string[]) =>
  project().app(...OPTIONS, "--only-faults", "worker-terminate", ...more, "--", "node", "reminders.mjs", way);

test("a sweep that selects by a time window loses the work of missed ticks", async () => {
  const { result, stderr } = await run("window");
  expect(result?.counterexample, stderr).toMatchObject({
    kind: "missed ticks",
    message: expect.stringMatching(/these had their effect: \d+, \d+, \d+\./),
    fix: expect.stringContaining("due and not yet done"),
  });
});

test.each([
  ["a sweep that selects by state", "state", []],
  ["a job that is named after its hour", "report", []],
  ["a window whose late work is declared useless", "window", ["--assume", "harmless=missed ticks"]],
])("%s passes", async (_, way, more) => {
  const { exitCode, stdout, stderr } = await run(way, ...more);
  expect(exitCode, stdout + stderr).toBe(0);
});
