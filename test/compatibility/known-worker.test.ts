// @module-tag long
// @module-tag build

import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, expect, test } from "vitest";
import { commandOf, thisPackage, unpackThoseWith, WORKER_TEST } from "./package.ts";

const projects = await unpackThoseWith(WORKER_TEST);
afterAll(() => {
  for (const { cwd } of projects) rmSync(cwd, { recursive: true, force: true });
});

// Later releases may add situations and findings, so this asserts only on the accepted ones.
test.each(projects)("the worker findings that release $release accepted still match", async ({ cwd }) => {
  const [command, ...args] = JSON.parse(readFileSync(join(cwd, WORKER_TEST, "arguments.json"), "utf8"));
  const file = join(WORKER_TEST, "harness.known.yaml");
  const { stdout, stderr } = await execa(
    "node",
    [commandOf(thisPackage), command, "--json", "--known", file, ...args],
    {
      cwd,
      reject: false,
    },
  );
  const entries = readFileSync(join(cwd, file), "utf8").match(/^ *- command:/gm);
  expect(
    JSON.parse(stdout).known?.map(({ outcome }) => outcome),
    stderr,
  ).toEqual(entries.map(() => "occurred"));
});
