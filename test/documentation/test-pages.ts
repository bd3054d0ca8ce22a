import { cpSync, readFileSync } from "node:fs";
import { dirname } from "node:path";
import { describe, test, vi } from "vitest";
import { missingFrom, readPage } from "./page.ts";
import { readersFolder, removeFolder, runPage } from "./run-page.ts";

/** The pages that a new user reads first. They have their own test file, which takes a fraction of the time. */
export const FIRST_PAGES = ["README.md", "docs/tutorial.md"];

/**
 * `npm run soak:docs` runs every command as written. Otherwise, long commands are shortened by the page's directives.
 */
const full = process.env.HOLDFAST_DOCS_FULL === "1";

export function testPages(paths: readonly string[]): void {
  // Most commands start servers and workers, so on two cores, more concurrent pages would only starve each other of
  // CPU.
  vi.setConfig({ maxConcurrency: 2 });

  describe.concurrent("the commands of the documentation work as pasted", () => {
    test.for(paths)("%s", { timeout: full ? 3_600_000 : 600_000 }, async (path, { expect, onTestFinished }) => {
      const page = readPage(readFileSync(path, "utf8"));
      const folder = readersFolder();
      onTestFinished(() => removeFolder(folder));
      if (path.startsWith("examples/")) cpSync(dirname(path), folder, { recursive: true });
      const outcomes = await runPage(page, folder, { full });
      const expected = page.commands.filter(({ directives }) => directives.skip === undefined);
      outcomes.forEach(({ command, exitCode, output }, index) => {
        const { exit: usual, soakExit } = expected[index]!.directives;
        const exit = full ? (soakExit ?? usual) : usual;
        expect.soft(exitCode, `${path}: ${command}\nended with ${exitCode}:\n${output}`).toBe(exit);
        // A sample shows the verdict of the shortened command, so it is not compared if the full command exits with
        // another code.
        const { sample } = expected[index]!;
        if (sample === undefined || exitCode !== usual) return;
        expect.soft(missingFrom(output, sample), `${path}: the sample output of ${command}\n${output}`).toEqual([]);
      });
    });
  });
}
