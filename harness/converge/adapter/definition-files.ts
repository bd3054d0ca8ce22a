// Reads a module's text before it runs, because an application's top-level code already needs its globals and the network guard.
import { readFileSync } from "node:fs";
import { dirname, resolve } from "node:path";
import { tryOr } from "../../core/try-or.ts";

const RELATIVE_IMPORT = /(?<=\b(?:from|require\()\s*["'])\.[^"']+/g;

export interface DefinitionHints {
  callsDefineReplicas: boolean;
  /** The files that may declare an `environment`. Only parsing them can tell, which is slow. */
  environmentFiles: string[];
}

/** Looks at a file and the files that it imports directly, since a definition may extend another. */
export function scanDefinitionFiles(path: string): DefinitionHints {
  const read = (file: string): string => tryOr(() => readFileSync(file, "utf8"), "");
  const imported = (read(path).match(RELATIVE_IMPORT) ?? []).map((name) => resolve(dirname(path), name));
  const files = [path, ...imported.flatMap((file) => [file, `${file}.js`, `${file.replace(/\.js$/, "")}.ts`])];
  const isAdapter = /\bcreateAdapter\b/.test(read(path));
  return {
    callsDefineReplicas: !isAdapter && files.some((file) => /\bdefined?Replicas\b/.test(read(file))),
    environmentFiles: files.filter((file) => /\benvironment["']?\s*:\s*["'](browser|node)["']/.test(read(file))),
  };
}
