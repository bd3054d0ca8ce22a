// @module-tag long
// @module-tag build

import { readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { failuresOfTests, openCommand, REPLICAS, thisPackage, unpackThoseWith, variablesFor } from "./package.ts";

const projects = await unpackThoseWith(REPLICAS);
afterAll(() => {
  for (const { cwd } of projects) rmSync(cwd, { recursive: true, force: true });
});

describe.each(projects)("defineReplicas results stored by release $release", ({ release, cwd }) => {
  const command = openCommand(thisPackage, cwd, variablesFor(release));
  afterAll(() => command.close());
  const names = readdirSync(join(cwd, REPLICAS));
  const storedOf = (name: string) =>
    JSON.parse(readFileSync(join(cwd, REPLICAS, name, "result.json"), "utf8")).crdts[0];

  async function replay(path: string) {
    const { exitCode, stdout, stderr } = await command.run("replay", path, "--json", "--reporter", "terminal");
    expect(exitCode, `${path}: ${stderr}`).toBe(1);
    return JSON.parse(stdout).crdts[0];
  }

  test.each(names)("each stored counterexample of the sync app %s still fails the same check", async (name) => {
    const { failures } = storedOf(name);
    expect(failures).not.toEqual([]);
    for (const { file, oracle } of failures)
      expect((await replay(join(REPLICAS, name, file))).failed, file).toEqual({ [oracle]: 1 });
  });

  test("the generated regression tests still fail with their original findings", async () => {
    const fileOf = (name: string) => `replicas-${name}.test.ts`;
    const failures = await failuresOfTests(cwd, names.map(fileOf), variablesFor(release));
    for (const file of names.map(fileOf)) {
      // Each generated test is preceded by a comment that states its finding's expected result.
      const expected = [...readFileSync(join(cwd, file), "utf8").matchAll(/^\/\/ expected: (.*)/gm)];
      expect(expected).not.toEqual([]);
      const unwrapped = failures[file].map((failure) => failure?.replaceAll(/\s+/g, " "));
      expect(unwrapped, file).toEqual(expected.map(([, sentence]) => expect.stringContaining(sentence)));
    }
  });
});
