import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { SURFACE, thisPackage } from "./package.ts";
import { surfaceOf } from "./surface.ts";

test("every released command, flag, export, configuration key, result field and built-in name still exists", async () => {
  const today = new Set(await surfaceOf(thisPackage));
  const released = readFileSync(SURFACE, "utf8").trimEnd().split("\n");
  expect(released.filter((line) => !today.has(line))).toEqual([]);
});
