// @module-tag gate

import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeEach, expect, test, vi } from "vitest";
import { findErrorLocation, loadModule } from "../../harness/core/load-module.ts";

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-load-"));
  mkdirSync(join(folder, "tmp"));
  vi.stubEnv("TMPDIR", join(folder, "tmp"));
});
afterEach(() => {
  vi.unstubAllEnvs();
  rmSync(folder, { recursive: true, force: true });
});

const written = () => {
  const path = join(folder, "mine.ts");
  writeFileSync(path, "export const answer: number = 42;\n");
  return path;
};

test("compiled TypeScript is cached in Holdfast's cache, not in the temporary folder", async () => {
  vi.stubEnv("HOLDFAST_CACHE", join(folder, "cache"));
  expect(await loadModule(written())).toMatchObject({ answer: 42 });
  expect(readdirSync(join(folder, "cache", "modules"))).toEqual([expect.stringMatching(/mine/)]);
  expect(readdirSync(join(folder, "tmp"))).toEqual([]);
});

test("compiled modules are not cached if the cache folder is unwritable", async () => {
  const path = written();
  // The cache folder cannot be created, because its parent is a regular file.
  vi.stubEnv("HOLDFAST_CACHE", join(path, "cache"));
  expect(await loadModule(path)).toMatchObject({ answer: 42 });
  expect(readdirSync(join(folder, "tmp"))).toEqual([]);
});

const placeFolder = mkdtempSync(join(tmpdir(), "holdfast-place-"));
afterAll(() => rmSync(placeFolder, { recursive: true, force: true }));

const messageFor = async (file: string, text: string) => {
  const path = join(placeFolder, file);
  writeFileSync(path, text);
  const error = await loadModule(path).catch((reason: Error) => reason);
  return (error as Error).message.replaceAll(`${placeFolder}/`, "");
};

const wrong = "export const a = 1;\nexport const createLock = ({ nodes ) => 1;\n";
const throwing = "export const a = 1;\n\nthrow new Error('no key');\n";

test.each([
  ["wrong.ts", wrong, /^wrong\.ts could not be loaded: .*\n.*wrong\.ts:2:35$/],
  ["throwing.mjs", throwing, /^throwing\.mjs could not be loaded: no key \(line 3\)$/],
  ["throwing.ts", throwing, /^throwing\.ts could not be loaded: no key \(line 3\)$/],
  ["imports.mjs", "import './throwing.mjs';", /^imports\.mjs could not be loaded: no key$/],
  ["thrown.mjs", "throw 'a word';", /^thrown\.mjs could not be loaded: a word$/],
])("%s: the load error includes the source location", async (file, text, message) => {
  expect(await messageFor(file, text)).toMatch(message);
});

test("a module's load error points to the required file that threw it", async () => {
  writeFileSync(join(placeFolder, "config.cjs"), "\nthrow new Error('no key');");
  const message = await messageFor("requires.cjs", "require('./config.cjs');");
  expect(message).toBe("requires.cjs could not be loaded: no key (config.cjs:2)");
});

test("a syntax error in an ES module is reported with its line number", () => {
  const path = join(placeFolder, "wrong.mjs");
  writeFileSync(path, wrong);
  expect(findErrorLocation(new SyntaxError("Unexpected token ')'"), path)).toBe("line 2");
});

test("an error thrown outside the module has no source location", () => {
  expect(findErrorLocation(new Error("here"), join(placeFolder, "wrong.mjs"))).toBeUndefined();
});

test("TC39 decorators are rejected, because they would be compiled as legacy decorators", async () => {
  const path = join(folder, "decorated.ts");
  writeFileSync(
    path,
    "export const once = (method: unknown, context: ClassMethodDecoratorContext) => [method, context];\n",
  );
  await expect(loadModule(path)).rejects.toThrow(
    /decorated\.ts could not be loaded: it uses a standard \(TC39\) decorator.* Compile the file/,
  );
});
