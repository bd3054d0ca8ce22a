import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { afterEach, beforeEach, expect, test } from "vitest";
import { importPackage, loadPackage, MissingPackageError } from "../../workloads/load-package.ts";

let folder: string;
let from: string[];

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-load-package-"));
  from = [pathToFileURL(join(folder, "index.js")).href];
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

function install(installedAs: string, manifest: object) {
  const target = join(folder, "node_modules", installedAs);
  mkdirSync(target, { recursive: true });
  writeFileSync(join(target, "package.json"), JSON.stringify({ main: "main.js", ...manifest }));
  writeFileSync(join(target, "main.js"), `exports.here = ${JSON.stringify(installedAs)};`);
  writeFileSync(join(target, "inner.js"), "exports.inner = true;");
}

const wanted = { name: "no-such-lock", version: "4.2.0", alias: "no-such-lock-4" };

function errorOf(load: () => unknown): unknown {
  try {
    return load();
  } catch (error) {
    return error;
  }
}

test("loadPackage throws MISSING_PACKAGE with the npm install command if a package is absent", () => {
  const error = errorOf(() => loadPackage(wanted, from));
  expect(error).toBeInstanceOf(MissingPackageError);
  expect(error).toMatchObject({
    code: "MISSING_PACKAGE",
    message: "no-such-lock is not installed. Install it with: npm install no-such-lock@4.2.0",
  });
});

test("loadPackage rejects the wrong major version, and shows how to install the right one under an alias", () => {
  install("no-such-lock", { name: "no-such-lock", version: "v5.0.0-beta.2" });
  expect(() => loadPackage(wanted, from)).toThrow(
    "no-such-lock 5.0.0-beta.2 is installed, but version 4 is needed. Install it with: npm install no-such-lock-4@npm:no-such-lock@4.2.0",
  );
});

test("loadPackage prefers a versioned alias, and falls back to the plain package name", () => {
  install("no-such-lock", { name: "no-such-lock", version: "4.9.9" });
  expect(loadPackage(wanted, from)).toEqual({ here: "no-such-lock" });
  install("no-such-lock-4", { name: "no-such-lock", version: "4.2.0" });
  expect(loadPackage(wanted, from)).toEqual({ here: "no-such-lock-4" });
});

test("loadPackage tries each search location in order", () => {
  install("no-such-lock", { name: "no-such-lock", version: "4.2.0" });
  expect(loadPackage(wanted, [import.meta.url, ...from])).toEqual({ here: "no-such-lock" });
});

test("loadPackage falls back to main if a package's exports point to missing files", () => {
  const exports = { "./package.json": "./package.json", ".": "./src/index.ts" };
  install("no-such-lock", { name: "no-such-lock", version: "4.2.0", exports });
  expect(loadPackage(wanted, from)).toEqual({ here: "no-such-lock" });
});

test("loadPackage can load a specific file inside a package", () => {
  install("no-such-lock", { name: "no-such-lock", version: "4.2.0" });
  expect(loadPackage({ ...wanted, file: "/inner.js" }, from)).toEqual({ inner: true });
});

test("importPackage prefers a package's ES module build, and falls back to require", async () => {
  install("two-builds", { name: "two-builds", version: "1.0.0", module: "module.mjs" });
  writeFileSync(join(folder, "node_modules/two-builds/module.mjs"), "export const here = 'as a module';");
  install("one-build", { name: "one-build", version: "1.0.0" });
  expect(
    await importPackage({ name: "two-builds", version: "1.0.0" }, { version: "1.0.0", from: from[0]! }),
  ).toMatchObject({ here: "as a module" });
  expect(
    await importPackage({ name: "one-build", version: "1.0.0" }, { version: "1.0.0", from: from[0]! }),
  ).toMatchObject({ here: "one-build" });
  await expect(importPackage(wanted, { version: "4.2.0", from: from[0]! })).rejects.toMatchObject({
    code: "MISSING_PACKAGE",
  });
});

test.each([
  ["2.9.0", false],
  ["3.0.0", true],
  ["4.9.0", true],
  ["5.0.0", false],
])("if the majors 3 and 4 work, whether loadPackage accepts %s is %s", (version, isAccepted) => {
  install("ranged-lock", { name: "ranged-lock", version });
  const error = errorOf(() => loadPackage({ name: "ranged-lock", version: "4.2.0", oldestMajor: 3 }, from));
  expect(error instanceof MissingPackageError).toBe(!isAccepted);
});
