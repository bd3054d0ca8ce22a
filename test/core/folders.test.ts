import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { cacheFolder, packageRoot, resolveDistFile } from "../../harness/core/folders.ts";

it("packageRoot skips the package.json files of other packages", () => {
  const folder = mkdtempSync(join(tmpdir(), "package-root-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  mkdirSync(join(folder, "dist/inner"), { recursive: true });
  writeFileSync(join(folder, "package.json"), '{ "name": "holdfast" }');
  writeFileSync(join(folder, "dist/package.json"), '{ "type": "module" }');
  expect(packageRoot(join(folder, "dist/inner"))).toBe(folder);
});

it("packageRoot is the folder of Holdfast's package.json", () => {
  expect(JSON.parse(readFileSync(join(packageRoot(), "package.json"), "utf8")).name).toBe("holdfast");
  expect(resolveDistFile("harness/cli/bin.js")).toBe(join(packageRoot(), "dist/harness/cli/bin.js"));
});

it("packageRoot throws if Holdfast's package.json is missing", () => {
  expect(() => packageRoot("/")).toThrow("cannot find its own package.json");
});

let base: string;
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), "cache-folder-"));
  onTestFinished(() => rmSync(base, { recursive: true, force: true }));
});

describe("cacheFolder", () => {
  it("cacheFolder uses HOLDFAST_CACHE, or else XDG_CACHE_HOME, or else the home folder", () => {
    const env = { HOLDFAST_CACHE: join(base, "a/b"), XDG_CACHE_HOME: join(base, "xdg"), HOME: join(base, "home") };
    expect(cacheFolder(env)).toBe(join(base, "a/b"));
    expect(cacheFolder({ ...env, HOLDFAST_CACHE: "" })).toBe(join(base, "xdg/holdfast"));
    expect(cacheFolder({ ...env, HOLDFAST_CACHE: "", XDG_CACHE_HOME: "relative" })).toBe(
      join(base, "home/.cache/holdfast"),
    );
    expect(existsSync(join(base, "home/.cache/holdfast"))).toBe(true);
  });

  it("an unwritable cache falls back to a private temporary folder", () => {
    writeFileSync(join(base, "file"), "");
    const found = cacheFolder({ HOLDFAST_CACHE: join(base, "file/below") }, base);
    expect(found).toBe(join(base, `holdfast-cache-${process.getuid?.()}`));
    expect(statSync(found).mode & 0o077).toBe(0);
    expect(cacheFolder({}, base)).toBe(found);
  });

  it("a temporary cache folder that other users can write to is not used", () => {
    const own = join(base, `holdfast-cache-${process.getuid?.()}`);
    mkdirSync(own);
    chmodSync(own, 0o777);
    expect(cacheFolder({}, base)).not.toBe(own);

    rmSync(own, { recursive: true });
    mkdirSync(join(base, "elsewhere"));
    symlinkSync(join(base, "elsewhere"), own);
    expect(cacheFolder({}, base)).not.toBe(own);
  });
});
