// @module-tag long
// @module-tag build

// One mount at a time, at, above and below each folder that the sandbox treats specially.
import { describe, test } from "vitest";
import { FOLDERS, POSITIONS, runWithMounts, USERS } from "../support/mount-layouts.ts";
import { hasNamespaces } from "../support/sandbox.ts";

const LAYOUTS = Object.keys(POSITIONS).flatMap((position) => Object.keys(FOLDERS).map((folder) => [position, folder]));

describe.runIf(hasNamespaces).each(Object.entries(USERS))("as %s", (_, user) => {
  test.each(LAYOUTS)("with a mount %s the %s folder", async (position, folder) => {
    await runWithMounts(user, (paths) => [POSITIONS[position](paths[folder])]);
  });
});
