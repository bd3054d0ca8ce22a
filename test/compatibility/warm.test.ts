import { cpSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, describe, expect, test } from "vitest";
import { commandOf, differingRows, failuresOfTests, thisPackage, unpackThoseWith, WARM } from "./package.ts";

const projects = await unpackThoseWith(WARM);
afterAll(() => {
  for (const { cwd } of projects) rmSync(cwd, { recursive: true, force: true });
});

describe.each(projects)("the warm searches of $release", ({ cwd }) => {
  const storedOf = (name: string) =>
    JSON.parse(readFileSync(join(cwd, WARM, name, "result.json"), "utf8")).counterexample;

  test.each(readdirSync(join(cwd, WARM)))("%s fails again for the same property, with the same rows", async (name) => {
    const stored = storedOf(name);
    const args = ["replay", join(WARM, name, "counterexample.json"), "--json", "--reporter", "terminal"];
    // A warm run starts its command anew within a private network, so it needs a process of its own.
    const { exitCode, stdout, stderr } = await execa("node", [commandOf(thisPackage), ...args], { cwd, reject: false });
    expect(exitCode, stdout + stderr).toBe(1);
    const { mode, counterexample } = JSON.parse(stdout);
    expect([mode, counterexample.property]).toEqual(["replay", stored.property]);
    expect(differingRows(stored.message)).toBeDefined();
    expect(differingRows(counterexample.message)).toBe(differingRows(stored.message));
  });

  test("the emitted test of --tests runs, and fails with the stored rows", async () => {
    const { test: emitted, message } = storedOf("tests-race");
    cpSync(join(cwd, WARM, "tests-race", emitted), join(cwd, "race.test.mjs"));
    const failures = await failuresOfTests(cwd, ["race.test.mjs"]);
    const unwrapped = failures["race.test.mjs"].map((failure) => failure?.replaceAll(/\s+/g, " "));
    expect(unwrapped).toEqual([expect.stringContaining(differingRows(message))]);
  });
});
