import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { evaluateConfigModule, readConfigFile } from "../../harness/commands/config/config-file.ts";
import { folderForTest } from "../support/run-harness.ts";

test("a command gets the configuration file's shared options and its own section, but not another command's", async () => {
  const cwd = folderForTest();
  writeFileSync(
    join(cwd, "harness.config.json"),
    '{ "out": "o", "lock": { "workers": 6 }, "converge": { "threads": 1 } }',
  );
  const file = await readConfigFile({ named: undefined, cwd, evaluate: evaluateConfigModule });
  expect(file.given("lock").texts).toEqual({ out: ["o"], workers: ["6"] });
});
