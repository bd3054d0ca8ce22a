import { truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { findStoredResult } from "../../harness/commands/stored-run.ts";
import { folderForTest } from "../support/run-harness.ts";

test.each(["result.json", "."])(
  "harness compare rejects a 3 GB result passed as %s, and states the size limit",
  (named) => {
    const cwd = folderForTest();
    writeFileSync(join(cwd, "result.json"), "");
    truncateSync(join(cwd, "result.json"), 3e9);
    expect(() => findStoredResult(named, { cwd, out: cwd })).toThrow(
      expect.objectContaining({ exitCode: 64, message: expect.stringMatching(/3,000 MB, and the limit is \d+ MB/) }),
    );
  },
);
