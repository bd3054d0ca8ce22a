// Reads a `defineReplicas` file without running it, because its top-level code may already need browser globals.

import { basename, dirname, resolve } from "node:path";
import { UsageError } from "../../core/errors.ts";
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

/**
 * Refuses a template of `harness scan` that has not been filled in, whose errors would be blamed on the user's CRDT.
 * Other files may name an omitted argument in the same way, so a placeholder must say TODO there.
 * @throws UsageError
 */
export function refusePlaceholders(path: string): void {
  const placeholder = path.endsWith(".replicas.mjs") ? /undefined \/\* .*?\*\// : /undefined \/\* TODO: .*?\*\//;
  const places = tryOr(() => readModuleSource(path), "")
    .split("\n")
    .flatMap((line, at) => placeholder.exec(line)?.map((text) => `\n  line ${at + 1}: ${text}`) ?? []);
  if (places.length > 0)
    throw new UsageError(`Replace each placeholder in ${basename(path)} with your own code:${places.join("")}`);
}
