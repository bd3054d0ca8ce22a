import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach } from "vitest";
import { openCommand, thisPackage } from "../compatibility/package.ts";

/**
 * Lets a file's tests share one CLI process, because loading the CLI takes longer than running a short command.
 * The working folder is emptied after each test. The process caches modules, so give each test's module a unique name.
 */
export function shareCommand() {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-shared-"));
  const { run, close } = openCommand(thisPackage, folder);
  afterEach(() => {
    for (const name of readdirSync(folder)) rmSync(join(folder, name), { recursive: true, force: true });
  });
  afterAll(async () => {
    await close();
    rmSync(folder, { recursive: true, force: true });
  });
  return { folder, run };
}
