import { existsSync, renameSync, rmSync } from "node:fs";
import { basename, dirname, join, relative } from "node:path";
import { HarnessError } from "../../core/errors.ts";
import { FAILED_START_FOLDER, hideFromGit, isHiddenFromGit, type RunFolder } from "../../results/store.ts";
import { listChangedFiles } from "../../sandbox/mounts.ts";
import { isIncidentalName } from "../../service/data/job-files.ts";
import type { AppPlan } from "../../service/plan.ts";

/**
 * Discards the run folder of an untestable program, but keeps its full output, because the error quotes only the last
 * lines.
 */
export function discardRunButKeepOutput(error: unknown, folder: RunFolder, cwd: string): void {
  if (!(error instanceof HarnessError)) return;
  // The first job has a folder of its own, and its output tells most if no other test has begun.
  const kept = moveOutput(folder.path, "") ?? moveOutput(folder.path, "redeliver");
  if (kept) error.message += `\nThe whole output of the program is in ${relative(cwd, kept)}.`;
  folder.discard();
}

function moveOutput(folder: string, subfolder: string): string | undefined {
  const [from, usual] = [join(folder, subfolder, "output"), join(dirname(folder), FAILED_START_FOLDER)];
  if (!existsSync(from)) return undefined;
  // The user may have a folder of that name.
  const to = !existsSync(usual) || isHiddenFromGit(usual) ? usual : `${usual}-${basename(folder)}`;
  try {
    hideFromGit(from);
    rmSync(to, { recursive: true, force: true });
    renameSync(from, to);
    return to;
  } catch {
    // A concurrent run is saving its output to the same folder. That failure must not mask the original error.
    return undefined;
  }
}

const MAX_NAMED_FILES = 3;

/**
 * Names the project's files that the program has changed in the sandbox, for a run that steps no job and so compares
 * none.
 */
export function describeUncomparedFiles({ effects }: AppPlan, cwd: string): string[] {
  const observed = effects?.in === "file" ? relative(cwd, effects.path) : undefined;
  const files = listChangedFiles(cwd, isIncidentalName).filter((file) => file !== observed);
  if (files.length === 0 || effects?.in === "command") return [];
  const more = files.length > MAX_NAMED_FILES ? ` and ${files.length - MAX_NAMED_FILES} more` : "";
  return [
    `the changes to ${files.slice(0, MAX_NAMED_FILES).join(", ")}${more} (not compared, unless --effect-file or --effect-command reads them)`,
  ];
}
