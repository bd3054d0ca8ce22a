// Prepares the real files into which a sandboxed run writes its results. A sandbox can be given only what exists.

import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, rmdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { listFolder } from "../../core/env-files.ts";
import { makeFolders } from "../../core/storage-error.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { tryOr } from "../../core/try-or.ts";
import { refuseUnwritableFolder } from "../../results/out-folder.ts";
import { FAILED_START_FOLDER, GITIGNORE_FILE, hideFromGit, isRunEntry } from "../../results/store.ts";
import { isWithin, resolveLinks } from "../../sandbox/guard/files.ts";
import { MAX_MOUNTS_PER_FOLDER } from "../../sandbox/layout.ts";
import type { SandboxPolicy } from "../../sandbox/open.ts";

export interface RealFiles {
  /** The `--out` folder. */
  outFolder?: string | undefined;
  /** The `--journal` file, which must survive a crash. */
  journal?: string | undefined;
  isDryRun?: boolean;
}

export interface PreparedFiles extends Pick<SandboxPolicy, "writable" | "protected" | "frozen"> {
  /** Removes what was made for the run, and has stayed empty. */
  release(): void;
}

/** @throws UsageError if the results cannot be written */
export function prepareRealFiles(
  wanted: RealFiles & Pick<SandboxPolicy, "protected" | "writable">,
  supervisor: Supervisor,
): PreparedFiles {
  const { outFolder, journal, isDryRun } = wanted;
  if (outFolder !== undefined) refuseUnwritableFolder(outFolder);
  if (outFolder === undefined || isDryRun) return { writable: [], protected: wanted.protected, release() {} };
  const made: string[] = [];
  for (let folder = outFolder; !existsSync(folder); folder = dirname(folder)) made.push(folder);
  // While this exists, another run that made the folder cannot remove it.
  const claim = join(outFolder, `.run-${randomBytes(4).toString("hex")}`);
  supervisor.ownFolder(claim);
  makeFolders(claim);
  if (made.length > 0) hideFromGit(outFolder);
  const isJournalNew = journal !== undefined && tryOr(() => writeFileSync(journal, "", { flag: "wx" }) ?? true, false);
  const realOut = resolveLinks(outFolder);
  const writable = [outFolder, ...(journal === undefined ? [] : [journal])];
  const named = [...writable, ...wanted.writable].map(resolveLinks);
  const earlier = listFolder(realOut)
    .filter((entry) => !entry.isSymbolicLink() && !entry.name.startsWith(".run-") && entry.name !== FAILED_START_FOLDER)
    .map(({ name }) => join(realOut, name))
    .filter((path) => !named.includes(path));
  // With `--out .`, the project's own files lie beside the results.
  const others = wanted.protected.filter((folder) => resolveLinks(folder) !== realOut);
  const isProject = others.length < wanted.protected.length;
  const beside = isProject ? earlier.filter((path) => !isRunEntry(basename(path))) : [];
  const isAllowed = (path: string) =>
    !isRunEntry(basename(path)) && wanted.writable.some((folder) => isWithin(path, resolveLinks(folder)));
  return {
    writable,
    protected: [...others, ...beside.slice(0, MAX_MOUNTS_PER_FOLDER)],
    frozen: earlier.filter((path) => !isAllowed(path)),
    release() {
      rmSync(claim, { recursive: true, force: true });
      if (isJournalNew && statSync(journal, { throwIfNoEntry: false })?.size === 0) rmSync(journal);
      if (made.length === 0 || tryOr(() => readdirSync(outFolder), []).some((name) => name !== GITIGNORE_FILE)) return;
      rmSync(join(outFolder, GITIGNORE_FILE), { force: true });
      for (const folder of made) tryOr(() => rmdirSync(folder), undefined);
    },
  };
}
