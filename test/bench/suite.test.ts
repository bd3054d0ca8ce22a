// @module-tag long
// @module-tag build

import { execa } from "execa";
import { expect, test } from "vitest";

test("each benchmark gives its figures", { timeout: 1_800_000 }, async () => {
  const { exitCode, all } = await execa("npm", ["run", "bench", "--", "--short"], { reject: false, all: true });
  expect(exitCode, all).toBe(0);
});
