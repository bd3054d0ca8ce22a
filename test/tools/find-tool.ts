import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { globSync } from "tinyglobby";

/**
 * Returns the path of a file among the installed tools. A test that needs a missing tool fails, and is never skipped.
 */
export function findTool(file: string): string {
  const path = fileURLToPath(new URL(`node_modules/${file}`, import.meta.url));
  if (!existsSync(path)) throw new Error(`${path} is missing. Install it with: npm run install:tools`);
  return path;
}

/** Returns the path of a native addon for the current platform. The addon is installed as a dependency of Jest. */
export const findAddon = (): string =>
  globSync("watcher-*/watcher.node", { cwd: findTool("@parcel"), absolute: true })[0]!;
