// @module-tag gate

import { writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { folderForTest } from "../support/run-harness.ts";

test.each([
  ["true", 1],
  ["", 0],
])(
  "with CI=%s, the skipped-tests reporter lists an unexpectedly skipped test, and Vitest exits with %i",
  async (CI, expected) => {
    const cwd = folderForTest();
    const tests = `test.skip("needs Python", () => {}); describe("broken-lock", () => test.skip("keys are apart", () => {}));`;
    writeFileSync(join(cwd, "a.test.js"), tests);
    const args = ["run", "--globals", "--reporter", resolve(".ci/skipped-tests.ts")];
    const { stdout, exitCode } = await execa(resolve("node_modules/.bin/vitest"), args, {
      cwd,
      env: { CI },
      reject: false,
    });
    expect([stdout.match(/a\.test\.js.*/g), exitCode]).toEqual([["a.test.js > needs Python"], expected]);
  },
);
