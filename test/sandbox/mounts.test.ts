// @module-tag long
// @module-tag build

// Wherever the machine has a mount, the results and the allowed writes survive a run, and nothing else does.
import { cpSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { POSITIONS, runWithMounts, USERS } from "../support/mount-layouts.ts";
import { folderForTest } from "../support/run-harness.ts";
import { harness, hasNamespaces, SYSTEMS } from "../support/sandbox.ts";

describe.runIf(hasNamespaces).each(Object.entries(USERS))("as %s", (_, user) => {
  test.each(Object.keys(POSITIONS))("with a mount %s each folder at once", async (position) => {
    await runWithMounts(user, (paths) => Object.values(paths).map(POSITIONS[position]));
  });
});

describe.each(SYSTEMS)("with %s", (_, chooseSystem) => {
  test("the user's code cannot erase an earlier run", async () => {
    const cwd = folderForTest();
    await harness(["converge", "--crdt", "pn-counter", "--schedules", "5", "--threads", "1"], cwd);
    const [earlier] = readdirSync(join(cwd, "harness-results")).filter((name) => name.startsWith("converge-"));
    cpSync(join(cwd, "harness-results", earlier), join(cwd, "harness-results", "my base"), { recursive: true });
    const erase = `import fs from "node:fs";
      for (const name of ["${earlier}", "my base"])
        try { fs.rmSync("harness-results/" + name, { recursive: true }); } catch {}`;
    writeFileSync(join(cwd, "erase.mjs"), erase);
    await harness(["app", "--request", "GET /", "--workers", "1", "--", "node", "erase.mjs"], cwd, chooseSystem());
    for (const name of [earlier, "my base"])
      expect(readdirSync(join(cwd, "harness-results", name))).toContain("report.html");
  });
});
