// @module-tag long
// @module-tag build

import { copyFileSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

test("--settle repeats the base in its own checkout, and replaces an unclear verdict", async () => {
  const root = folderForTest();
  const [base, head] = [join(root, "base"), join(root, "head")];
  symlinkSync(resolve("node_modules"), join(root, "node_modules"));
  const load = "--virtual --duration 10s --rounds 2 --rate 600 --skip-tests plain-handler,trials,search";
  for (const cwd of [base, head]) {
    mkdirSync(cwd);
    copyFileSync("test/fixtures/locks/changed-lock.mjs", join(cwd, "lock.mjs"));
    const lock = ["--lock", "./lock.mjs", "--call", "withLock(name, ttlMs, work)"];
    await startHarness(["lock", ...lock, ...load.split(" "), "--seed", "1"], cwd);
    // Virtual time has no noise, so give the stored runs numbers of duplicates that differ as if by chance.
    const result = JSON.parse(readFileSync(join(cwd, "harness-results/latest/result.json"), "utf8"));
    const { jobs } = result.arms.at(-1);
    Object.assign(jobs, { executed: 300, duplicated: cwd === base ? 35 : 55, inherentDuplicates: 55 });
    writeFileSync(join(cwd, "stored.json"), JSON.stringify(result));
  }
  async function compare(...more: string[]) {
    const { exitCode, stdout, stderr } = await startHarness(
      ["compare", "../base/stored.json", "stored.json", ...more],
      head,
    );
    return [exitCode, (stdout + stderr).replace(/\s+/g, " ")];
  }
  expect(await compare()).toEqual([2, expect.stringContaining("stored.json --settle ../base")]);
  expect(await compare("--settle", ".")).toEqual([64, expect.stringContaining("compared with itself")]);
  expect(await compare("--settle", "../base")).toEqual([
    0,
    expect.stringContaining("ran again in 6 interleaved pairs"),
  ]);
  writeFileSync(join(base, "lock.mjs"), "export const = 1;");
  expect(await compare("--settle", "../base")).toEqual([64, expect.stringContaining(`The base in ${base}`)]);
});
