import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { SURFACE, thisPackage } from "./package.ts";
import { surfaceOf } from "./surface.ts";

test("every command, flag, export, key, result field and registered name of a release is still there", async () => {
  const today = new Set(await surfaceOf(thisPackage));
  const released = readFileSync(SURFACE, "utf8").trimEnd().split("\n");
  expect(released.filter((line) => !today.has(line))).toEqual([]);
});
