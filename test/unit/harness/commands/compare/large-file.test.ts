import { truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findResult } from "../../../../../harness/commands/stored-run.ts";
import { folderForTest } from "../../../../support/run-harness.ts";

test.each(["result.json", "."])("a result of 3 GB, named as %s, is refused with the limit", (named) => {
  const cwd = folderForTest();
  writeFileSync(join(cwd, "result.json"), "");
  truncateSync(join(cwd, "result.json"), 3e9);
  expect(() => findResult(named, { cwd, out: cwd })).toThrow(
    expect.objectContaining({ exitCode: 64, message: expect.stringMatching(/3,000 MB, and the limit is \d+ MB/) }),
  );
});
