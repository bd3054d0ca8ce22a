// Finds the files that may declare an `environment`, because a device's top-level code already needs its globals.
import { readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { tryOr } from "../../core/try-or.ts";

const RELATIVE_IMPORT = /(?<=\b(?:from|require\()\s*["'])\.[^"']+/g;

/** Looks at a file and the files that it imports directly, since a definition may extend another. Only parsing the results can confirm them, which is slow. */
export function listEnvironmentFiles(path: string): string[] {
  const read = (file: string): string => tryOr(() => readFileSync(file, "utf8"), "");
  const imported = (read(path).match(RELATIVE_IMPORT) ?? []).map((name) => resolve(dirname(path), name));
  const files = [path, ...imported.flatMap((file) => [file, `${file}.js`, `${file.replace(/\.js$/, "")}.ts`])];
  return files.filter((file) => /\benvironment["']?\s*:\s*["'](browser|node)["']/.test(read(file)));
}
