import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { QUEUES } from "../../service/queues/queues.ts";

export const sha1 = (text: string): string => createHash("sha1").update(text).digest("hex");

/** Maps SHA-1 hashes to names for the Lua scripts of the queue libraries that are installed in `cwd`. */
export function scriptNames(cwd: string): ReadonlyMap<string, string> {
  const load = createRequire(join(cwd, "package.json"));
  const names = new Map<string, string>();
  for (const [library, file] of QUEUES.flatMap(({ scripts = {} }) => Object.entries(scripts))) {
    for (const installedAs of [library, ...listNpmAliases(library, cwd)]) {
      const path = (load.resolve.paths(installedAs) ?? [])
        .map((each) => join(each, installedAs, file))
        .find(existsSync);
      try {
        const scripts: Record<string, { name: string; content: string }> = path === undefined ? {} : load(path);
        for (const { name, content } of Object.values(scripts)) names.set(sha1(content), name);
      } catch {
        // This library version stores its scripts differently, so reports show their hashes instead of names.
      }
    }
  }
  return names;
}

/** Lists the npm aliases under which a library is installed, such as `old` for `"old": "npm:bullmq@4"`. */
function listNpmAliases(library: string, cwd: string): string[] {
  try {
    const { dependencies, devDependencies } = JSON.parse(readFileSync(join(cwd, "package.json"), "utf8"));
    return Object.entries({ ...dependencies, ...devDependencies }).flatMap(([name, version]) =>
      String(version).startsWith(`npm:${library}@`) ? [name] : [],
    );
  } catch {
    return [];
  }
}
