// Prepares the real files into which a sandboxed run writes its results. A sandbox can be given only what exists.

import { randomBytes } from "node:crypto";
import { existsSync, readdirSync, rmdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { makeFolders } from "../../core/storage-error.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { tryOr } from "../../core/try-or.ts";
import { refuseUnwritableFolder } from "../../results/out-folder.ts";
import { GITIGNORE_FILE, hideFromGit, isRunEntry } from "../../results/store.ts";
import { resolveLinks } from "../../sandbox/guard/files.ts";
import type { SandboxPolicy } from "../../sandbox/open.ts";

export interface RealFiles {
  /** The `--out` folder. */
  outFolder?: string | undefined;
  /** The `--journal` file, which must survive a crash. */
  journal?: string | undefined;
  isDryRun?: boolean;
}

export interface PreparedFiles extends Pick<SandboxPolicy, "writable" | "protected"> {
  /** Removes what was made for the run, and has stayed empty. */
  release(): void;
}

/** @throws UsageError if the results cannot be written */
export function prepareRealFiles(
  wanted: RealFiles & Pick<SandboxPolicy, "protected">,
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
  // With `--out .`, the project's own files lie beside the results.
  const others = wanted.protected.filter((folder) => resolveLinks(folder) !== resolveLinks(outFolder));
  const beside =
    others.length < wanted.protected.length
      ? readdirSync(outFolder).filter((name) => !isRunEntry(name) && !name.startsWith(".run-"))
      : [];
  return {
    writable: [outFolder, ...(journal === undefined ? [] : [journal])],
    protected: [...others, ...beside.map((name) => join(outFolder, name))],
    release() {
      rmSync(claim, { recursive: true, force: true });
      if (isJournalNew && statSync(journal, { throwIfNoEntry: false })?.size === 0) rmSync(journal);
      if (made.length === 0 || tryOr(() => readdirSync(outFolder), []).some((name) => name !== GITIGNORE_FILE)) return;
      rmSync(join(outFolder, GITIGNORE_FILE), { force: true });
      for (const folder of made) tryOr(() => rmdirSync(folder), undefined);
    },
  };
}
