// @module-tag long
// @module-tag build

// An option of `harness app` adds to the test of jobs, and never weakens it.
// test/app/situations.test.ts plans each pair.
import { resolve } from "node:path";
import { test, vi } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";
import { runMailer } from "../support/run-worker-test.ts";

vi.setConfig({ testTimeout: 900_000 });

const CHECK = "node check-total.mjs";

test.for([
  [["--never", "FATAL"]],
  [["--check", "true"]],
  [["--recover-within", "30m"]],
  [["--effect", "completed (.+)"]],
  [["--effect-command", "true"]],
])("a job that a crash loses stays FAILED with %j", async ([options], { expect }) => {
  const { exitCode, folder, text } = await runMailer(
    "claim http",
    "--bail",
    "--only-faults",
    "worker-kill",
    ...options,
  );
  expect(exitCode, text).toBe(1);
  expect((await startHarness(["check", folder], folderForTest())).exitCode).toBe(1);
  expect(text).toMatch(/1\) A job is (lost|left half-done) if its worker crashes/);
});

test("--never applies to a provider's fault", async ({ expect }) => {
  const options = ["--only-faults", "provider-error", "--never", "FATAL"];
  const { rows, text } = await runMailer("plain key shouts", ...options);
  expect(rows, text).toEqual(["failed: forbidden line"]);
  expect(text).toContain('printed "FATAL status 503", which matches FATAL');
});

test.for([
  ["redeliver,worker-terminate", "idempotent"],
  ["worker-kill", "check"],
])("--check applies to %s, even if the data is ignored", async ([faults, property], { expect }) => {
  const options = ["--only-faults", faults, "--check", CHECK, "--scenario", "ignore-total.mjs"];
  const { result, text } = await runMailer("plain tally", ...options);
  expect(result.properties, text).toContainEqual(expect.objectContaining({ name: property, state: "violated" }));
  expect(result.worker.rows.map(({ state }) => state)).toContain("failed");
});

test.for([
  ["plain named", 0],
  ["skipsOnError named", 1],
])("an outage needs no effect option to judge the worker '%s'", async ([traits, code], { expect }) => {
  const { exitCode, result, text } = await runMailer(traits, "--only-faults", "redis-restart");
  expect([exitCode, result.trials.at(-1).lost > 0], text).toEqual([code, code === 1]);
  expect(result.trials.at(-1).isUncounted).toBeUndefined();
});

test("an outage is UNKNOWN if the calls do not name their jobs", async ({ expect }) => {
  const { result, stdout, text } = await runMailer("plain http", "--only-faults", "drop-idle");
  expect([result.status, result.trials.at(-1).isUncounted], text).toEqual(["unknown", true]);
  expect(stdout).not.toMatch(/\bLost {2}/);
  expect(text).toContain("--assume no-effects");
});

test("a retried request gets one fix and a source line, in virtual and in real time", async ({ expect }) => {
  const options = ["--request", "POST /orders/{id}", "--env", "API={effects}", "--effect-http", "path"];
  const fixes = [];
  for (const mode of [["--virtual"], []]) {
    const words = ["app", ...mode, ...options, "--only-faults", "worker-kill", "--out", folderForTest()];
    const { stdout } = await startHarness([...words, "--", "node", "server.js"], resolve("examples/http-retry"));
    expect(stdout).toMatch(/^1\) A job runs twice if its worker crashes +server\.js:\d+$/m);
    fixes.push(/Fix:(.*?)Replay:/s.exec(stdout)?.[1]);
  }
  expect(fixes).toEqual([expect.stringContaining("Make the job idempotent"), fixes[0]]);
});
