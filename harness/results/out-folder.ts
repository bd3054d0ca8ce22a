import { accessSync, constants, existsSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { UsageError } from "../core/errors.ts";

/** Refuses a results folder that could not be made or written to. Makes nothing. */
export function refuseUnwritableFolder(folder: string): void {
  const nearest = nearestExisting(folder);
  if (!statSync(nearest).isDirectory()) {
    throw new UsageError(`--out ${folder}: ${nearest} is a file, not a folder.`, { code: "UNWRITABLE_OUT" });
  }
  try {
    accessSync(nearest, constants.W_OK | constants.X_OK);
  } catch (error) {
    throw new UsageError(
      `--out ${folder}: ${nearest} cannot be written to${whose(nearest)}. Choose a writable folder.`,
      {
        code: "UNWRITABLE_OUT",
        cause: error,
      },
    );
  }
}

/**
 * Describes an ownership mismatch for the "cannot be written to" error. Uses numeric ids, because containers often lack
 * user names.
 */
function whose(folder: string): string {
  const [owner, self] = [statSync(folder).uid, process.getuid?.()];
  return self === undefined || owner === self ? "" : `: it belongs to user ${owner}, and this process is user ${self}`;
}

function nearestExisting(path: string): string {
  return existsSync(path) || dirname(path) === path ? path : nearestExisting(dirname(path));
}
