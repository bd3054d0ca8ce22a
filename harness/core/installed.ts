import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";

/** Whether code in `folder` can import this npm package. */
export function isPackageInstalled(name: string, folder: string): boolean {
  const folders = createRequire(join(folder, "package.json")).resolve.paths(name) ?? [];
  return folders.some((modules) => existsSync(join(modules, name)));
}
