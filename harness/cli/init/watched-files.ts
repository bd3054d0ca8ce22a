// Chooses the files whose changes make the generated workflow compare base and head. All lists are git pathspecs,
// relative to the folder in which the commands run.

import { existsSync, realpathSync } from "node:fs";
import { extname, relative, resolve } from "node:path";
import { tryRunGit } from "../../commands/version.ts";
import { BRIDGED_LANGUAGES } from "../../contracts/module-ref.ts";
import { listSpecifiers, readSource, resolveProjectFile } from "../../lock/call/imports.ts";
import type { Result } from "../../results/result-schema.ts";

export const EVERYTHING_BUT_DOCS: readonly string[] = [":/", ":(top,exclude)*.md"];

/**
 * Matches code whose source text does not tell which files it needs: it reads files, or computes the path of an import.
 */
const LOADS_UNNAMED_FILES = /\breadFile(Sync)?\b|(?<![.\w])(import|require)\((?!\s*(["'])[^"']*\3\s*[,)])/;

/** Lua scripts, manifests, lock files and settings, in any folder. */
const DEPENDENCY_FILES = [
  ".lua",
  "package.json",
  "-lock.json",
  "-lock.yaml",
  "shrinkwrap.json",
  ".lock",
  ".lockb",
  "requirements.txt",
  "Gemfile",
  "composer.json",
  "tsconfig*.json",
  "harness.*",
].map((ending) => `:/*${ending}`);

/**
 * Lists the tested locks' files, the project files that they import, and the project's dependencies. Undefined if they
 * are not known.
 */
export function listWatchedLockFiles({ lock = [] }: Result["config"], cwd: string): string[] | undefined {
  const paths = [lock].flat().map((argument) => resolve(cwd, String(argument).replace(/\(\w+=.*/s, "")));
  if (paths.length === 0 || !paths.every(existsSync)) return undefined;
  const files = new Set(paths.map((path) => realpathSync(path)));
  for (const from of files) {
    const source = readSource(from);
    if (LOADS_UNNAMED_FILES.test(source)) return undefined;
    for (const specifier of listSpecifiers(source)) {
      const imported = resolveProjectFile({ specifier, from });
      if (imported !== undefined) files.add(imported);
    }
  }
  // Git ignores compiled files, and nothing says which sources they come from.
  if (tryRunGit(cwd, "check-ignore", "--", ...files)) return undefined;
  const own = [...files].map((file) =>
    // Imports in other languages are not read, so every file of that language counts.
    BRIDGED_LANGUAGES.some(({ ending }) => ending === extname(file))
      ? `:/*${extname(file)}`
      : relative(realpathSync(cwd), file),
  );
  return [...own, ...DEPENDENCY_FILES];
}
