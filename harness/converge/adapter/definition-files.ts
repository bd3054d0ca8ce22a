// Finds the `environment` option of a `defineReplicas` file without running it, because its top-level code may already
// need browser globals.

import { dirname, resolve } from "node:path";
import { readModuleSource } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";

const RELATIVE_IMPORT = /(?<=\b(?:from|require\()\s*["'])\.[^"']+/g;

/**
 * Lists the files whose text seems to set `environment`, among `path` and its direct imports. This is a cheap filter
 * before the slow parsing that confirms a match.
 */
export function listEnvironmentFiles(path: string): string[] {
  const read = (file: string): string => tryOr(() => readModuleSource(file), "");
  const imported = (read(path).match(RELATIVE_IMPORT) ?? []).map((name) => resolve(dirname(path), name));
  const files = [path, ...imported.flatMap((file) => [file, `${file}.js`, `${file.replace(/\.js$/, "")}.ts`])];
  return files.filter((file) => /\benvironment["']?\s*:\s*["'](browser|node)["']/.test(read(file)));
}
