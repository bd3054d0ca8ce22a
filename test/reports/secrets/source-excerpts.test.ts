// @module-tag gate
// @module-tag build

import { readdirSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../../support/run-harness.ts";

test("no file of a run has a secret from the quoted source, and the idempotency key is shown", async () => {
  const out = folderForTest();
  const options =
    "--bullmq notices --only-faults redeliver --background-within 500ms --reporter terminal,html,junit,markdown";
  const args = ["app", "--out", out, ...options.split(" "), "--", "node", "secrets.mjs"];
  const { exitCode, stdout, stderr } = await startHarness(args, resolve("test/fixtures/jobs"));
  expect(exitCode, stderr).toBe(1);
  expect(stdout).toContain('"Idempotency-Key": `notice-');
  expect(stdout).toContain("POST hooks.chat.example/T01/***");
  expect(stdout + stderr).not.toContain("FAKE");

  const files = readdirSync(out, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile());
  expect(files.map(({ name }) => name)).toEqual(expect.arrayContaining(["report.html", "junit.xml", "report.md"]));
  const leaks = files.filter(({ parentPath, name }) => readFileSync(join(parentPath, name), "utf8").includes("FAKE"));
  expect(leaks.map(({ name }) => name)).toEqual([]);
});
