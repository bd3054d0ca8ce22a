import { mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { cacheFolder } from "../../harness/core/folders.ts";

/**
 * Lets the thousands of Node processes of a test run share their compiled code. The folder is in Holdfast's cache,
 * because a sandbox keeps that writable.
 */
export function setup(): () => void {
  const folder = mkdtempSync(join(cacheFolder(), "test-compiled-"));
  process.env.NODE_COMPILE_CACHE = folder;
  return () => rmSync(folder, { recursive: true, force: true });
}
