// @module-tag gate
// @module-tag build

import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { isTestedHere, KNOWN_CAUSES, openCommand, thisPackage, unpackThoseWith } from "./package.ts";

describe.each(await unpackThoseWith(KNOWN_CAUSES, isTestedHere))(
  "known-findings files written by release $release",
  ({ cwd }) => {
    const command = openCommand(thisPackage, cwd);
    afterAll(async () => {
      await command.close();
      rmSync(cwd, { recursive: true, force: true });
    });

    // The releases gave these exit codes too. The replicas are UNKNOWN, because their accepted bug ends nearly every
    // schedule.
    test.each([
      ["lock", 0],
      ["replicas", 2],
    ])("still match the findings that the current version reports for the %s example", async (name, code) => {
      const folder = join(cwd, KNOWN_CAUSES, name);
      const stored: string[] = JSON.parse(readFileSync(join(folder, "arguments.json"), "utf8"));
      const args = stored.filter((word, at) => word !== "--generator" && stored[at - 1] !== "--generator");
      const { exitCode, stdout, stderr } = await command.run(
        ...args,
        "--json",
        "--known",
        join(folder, "harness.known.yaml"),
      );
      expect(exitCode, stderr).toBe(code);
      expect(JSON.parse(stdout).known).toContainEqual(expect.objectContaining({ outcome: "occurred" }));
    });
  },
);
