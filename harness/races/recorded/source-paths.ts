// Scans the application's source code for URL paths. They help to tell fixed route segments from parameters, and to
// guess a prefix such as `/api`.
import { readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { listFolder } from "../../core/env-files.ts";
import { tryOr } from "../../core/try-or.ts";

export interface UrlPathsInSource {
  /**
   * URL path segments that appear literally in the application's source code, and are therefore not route parameters.
   */
  fixedWords: Set<string>;
  /** Paths under which the application may be mounted, the likeliest first. */
  prefixes: string[];
}

const SOURCE_FILE = /\.([cm]?[jt]s|py|rb|go|php|java|kt|rs|cs|exs?|properties|toml)$|^\.env/;
const SKIPPED_FILE_NAME =
  /^(node_modules|vendor|venv|dist|build|target|coverage|harness-results)$|(^|[._-])(tests?|specs?|e2e|mocks?|fixtures?)([._-]|$)/i;
const MAX_SCANNED_FILES = 5_000;
const MAX_FILE_BYTES = 300_000;
const URL_PATH_LITERAL = /["'`](\/[\w/:{}<>$*.-]*)|(?:@(?:Get|Post|Put|Patch|Delete|Controller)|\bpath)\(["']([^"']+)/g;
/** A setting or call that names a prefix, as in `setGlobalPrefix("api")` or `API_PREFIX=/api`. */
const URL_PREFIX_PATTERN =
  /(?:prefix|mount|(?:root|base|context)[_-]?path)\w*(?:=|[^\n"'`]{0,60}["'`])([\w/-]+)["'`\r\n]/gi;

export function scanSourceForUrlPaths(cwd: string): UrlPathsInSource {
  const [paths, named] = [new Set<string>(), new Set<string>()];
  for (const file of listSourceFiles(cwd)) {
    const text = readSmallFile(join(cwd, file));
    // Next.js, Nuxt and SvelteKit derive their routes from file names.
    if (/(^|\/)(api|routes)\//.test(file)) paths.add(file.replace(/\.[^/]*$/, ""));
    for (const [, absolute, relative = ""] of text.matchAll(URL_PATH_LITERAL)) paths.add(absolute ?? relative);
    for (const [, prefix = ""] of text.matchAll(URL_PREFIX_PATTERN)) named.add(prefix.replace(/^\/?/, "/"));
  }
  const likely = ["/api", "", ...named].flatMap((prefix) => [prefix, `${prefix.replace(/\/$/, "")}/v1`]);
  const prefixes = [...likely, ...paths]
    .map((path) => path.replace(/\/$/, ""))
    .filter((path) => /^(\/[\w.-]+){1,4}$/.test(path));
  return { fixedWords: new Set([...paths].flatMap((path) => path.split("/"))), prefixes: [...new Set(prefixes)] };
}

/** Lists the project's source files breadth first, because entry points and settings are near the project's root. */
function listSourceFiles(cwd: string): string[] {
  const [folders, files]: [string[], string[]] = [[""], []];
  for (const folder of folders) {
    if (files.length + folders.length >= MAX_SCANNED_FILES) break;
    for (const entry of listFolder(join(cwd, folder)).filter(({ name }) => !SKIPPED_FILE_NAME.test(name))) {
      if (entry.isDirectory() && !entry.name.startsWith(".")) folders.push(join(folder, entry.name));
      else if (entry.isFile() && SOURCE_FILE.test(entry.name)) files.push(join(folder, entry.name));
    }
  }
  return files;
}

function readSmallFile(path: string): string {
  // Skip an unreadable source file. The scan only collects hints for naming routes, so it need not be complete.
  return tryOr(() => (statSync(path).size <= MAX_FILE_BYTES ? readFileSync(path, "utf8") : ""), "");
}
