import { existsSync, renameSync, rmSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { HarnessError } from "../../core/errors.ts";
import type { RunFolder } from "../../results/store.ts";

/** Of a program that could not be tested, only the output is kept. The error has its last lines, and the whole may say more. */
export function keepOutput(error: unknown, folder: RunFolder, cwd: string): void {
  if (!(error instanceof HarnessError)) return;
  const kept = moveOutput(folder.path);
  if (kept) error.message += `\nThe whole output of the program is in ${relative(cwd, kept)}.`;
  folder.discard();
}

function moveOutput(folder: string): string | undefined {
  const [from, to] = [join(folder, "output"), join(dirname(folder), "failed-start")];
  if (!existsSync(from)) return undefined;
  try {
    rmSync(to, { recursive: true, force: true });
    renameSync(from, to);
    return to;
  } catch {
    // Another run keeps its output at the same moment. This must not hide why the program could not be tested.
    return undefined;
  }
}
