import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import {
  checkTestFileCreatable,
  generateModulePathCode,
  makeReplicaRegressionTest,
} from "../../harness/commands/converge/emit-test.ts";
import { formatTestFile } from "../../harness/commands/regression-test.ts";
import { parseReplayFile } from "../../harness/converge/replay-file.ts";

const file = {
  crdt: { name: "mine", argument: "./mine.ts", options: { width: 16 } },
  seed: 1,
  index: 12,
  oracle: "HLC-REGRESSED",
  expected: "a",
  actual: "b",
  regions: 3,
  deep: true,
  all: false,
  encodings: ["state"],
  finish: 0,
  random: 0,
  cells: [["fields", "a", ""]],
  steps: [
    { event: "operation", region: "fra", kind: "set", field: "fields", key: "a", value: { $: "NaN" } },
    { event: "restart", region: "fra" },
  ],
};

const counterexample = {
  ...file,
  crdt: { name: "mine", argument: "./mine.ts" },
  oracle: "LOST-UPDATE",
  expected: 'stock is "a\nb"',
  actual: "0",
};
const steps = ["fra adds 1 to stock", "fra restarts from what it saved"].map((text) => ({ text }));

describe("an emitted test", () => {
  test("a generated test lists the steps and replays the counterexample", () => {
    const text = formatTestFile({ name: "a.test.ts", runner: "vitest" }, [
      makeReplicaRegressionTest(counterexample, steps),
    ]);
    expect(text).toContain("// 2. fra restarts from what it saved\n");
    expect(text).toContain('// expected: stock is "a b"\n');
    expect(text).toContain(
      `test("mine: no LOST-UPDATE in schedule ${counterexample.index} of seed ${counterexample.seed}", { timeout: 60_000 }, async () => {`,
    );
    const json = /replay\((\{.*?\n {2}\})\);/s.exec(text)?.[1];
    expect(parseReplayFile(json!, "x")).toEqual({ schema: "harness.counterexample/2", ...counterexample });
  });

  const URL_OF_MODULE = 'fileURLToPath(new URL("../my%20type.ts", import.meta.url))';
  const PATH_OF_MODULE = 'resolve(__dirname, "../my type.ts")';
  test.for([
    ["vitest", "a.test.ts", 'import { fileURLToPath } from "node:url";', URL_OF_MODULE],
    ["node:test", "a.test.js", 'import { test } from "node:test";', URL_OF_MODULE],
    ["node:test", "a.test.cjs", 'const { test } = require("node:test");', PATH_OF_MODULE],
    ["jest", "a.test.js", 'const { resolve } = require("node:path");', PATH_OF_MODULE],
    ["jest", "a.test.ts", 'import { resolve } from "node:path";', PATH_OF_MODULE],
    ["jest", "a.test.mjs", 'import { fileURLToPath } from "node:url";', URL_OF_MODULE],
  ])("a generated %s test named %s locates the user's module relative to itself", ([runner, name, imported, place]) => {
    const testFile = { runner, name: `/project/test/${name}` };
    const text = formatTestFile(testFile, [
      makeReplicaRegressionTest(counterexample, steps, generateModulePathCode("/project/my type.ts", testFile)),
    ]);
    expect(text).toContain(`"argument": ${place}`);
    expect(text).toContain(imported);
  });
});

test("--emit-test never overwrites a file, which may contain the user's edits", () => {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-emitted-"));
  const path = join(folder, "register.test.ts");
  try {
    checkTestFileCreatable(path);
    expect(existsSync(path)).toBe(false);
    writeFileSync(path, "");
    expect(() => checkTestFileCreatable(path)).toThrow(
      /register\.test\.ts already exists and will not be overwritten\. Choose a new file/,
    );
    expect(() => checkTestFileCreatable(folder)).toThrow(/already exists/);
  } finally {
    rmSync(folder, { recursive: true });
  }
});

test.runIf(existsSync("/proc/self"))("an unwritable --emit-test path is rejected before the run", () => {
  expect(() => checkTestFileCreatable("/proc/x.test.ts")).toThrow(/\/proc\/x\.test\.ts could not be written/);
});
