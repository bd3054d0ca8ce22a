// A printed command names a run by its path on the machine that made it. This finds the run after it was downloaded or
// moved.
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { globSync } from "tinyglobby";
import { RUN_ID_PATTERN } from "../results/run-id.ts";

/** Deep enough for `artifacts/holdfast/harness-results/app/head/RUN`. */
const MAX_DEPTH = 6;

/**
 * The path of a run's folder or file, at the place below the working folder where that run is now. Other paths stay as
 * they are.
 */
export function followMovedRun(named: string, cwd: string): string {
  const [, id, inner = ""] = new RegExp(`(?:^|/)(${RUN_ID_PATTERN.source})(/.*)?$`).exec(named) ?? [];
  if (id === undefined || existsSync(resolve(cwd, named))) return named;
  const ignore = ["**/node_modules"];
  const [folder] = globSync(`**/${id}`, {
    cwd,
    ignore,
    deep: MAX_DEPTH,
    onlyDirectories: true,
    followSymbolicLinks: false,
  });
  return folder === undefined ? named : join(folder, inner);
}
