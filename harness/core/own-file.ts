// Holdfast replaces only files that it wrote.
import { closeSync, openSync, readSync, statSync } from "node:fs";
import { UsageError } from "./errors.ts";
import { tryOr } from "./try-or.ts";

const START_BYTES = 1_024;

/**
 * Refuses an output path at which the user has a file of their own. An empty file, a pipe or a device has nothing to
 * lose.
 * @param signature text near the start of every such file that Holdfast writes
 * @param option the option that names the path
 * @throws UsageError
 */
export function refuseForeignFile(path: string, signature: string, option: string): void {
  const stats = tryOr(() => statSync(path), undefined);
  if (!stats?.isFile() || stats.size === 0 || tryOr(() => readStart(path), "").includes(signature)) return;
  throw new UsageError(`${path} exists, and Holdfast did not write it. Remove the file, or change ${option}.`, {
    code: "FILE_EXISTS",
  });
}

function readStart(path: string): string {
  const descriptor = openSync(path, "r");
  try {
    const bytes = Buffer.alloc(START_BYTES);
    return bytes.toString("latin1", 0, readSync(descriptor, bytes));
  } finally {
    closeSync(descriptor);
  }
}
