// @module-tag gate
// @module-tag build

import { rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { openCommand, thisPackage, unpack } from "./package.ts";

// Both builds report version 0.4.0, but they differ in their verdicts and schedule generators.
const [first, second] = await Promise.all([unpack("c265100a"), unpack("763a7a41")]);
const command = openCommand(thisPackage, second);
afterAll(async () => {
  await command.close();
  for (const cwd of [first, second]) rmSync(cwd, { recursive: true, force: true });
});

test("harness merge rejects shards from different commits, even with the same version number", async () => {
  const { exitCode, stderr } = await command.run("merge", join(first, "matrix-1"), "matrix-2");
  expect([exitCode, stderr]).toEqual([64, expect.stringMatching(/c265100a.*763a7a41/s)]);
});

test("harness compare shows both commits when results come from different builds of one version", async () => {
  const { stdout } = await command.run(
    "compare",
    join(first, "lock-virtual"),
    "lock-virtual",
    "--reporter",
    "terminal",
  );
  expect(stdout).toMatch(/c265100.*763a7a4/s);
});
