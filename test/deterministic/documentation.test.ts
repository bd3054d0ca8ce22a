import { readFileSync } from "node:fs";
import { describe, expect, test, vi } from "vitest";
import { missingFrom, readPage, unmarkedCommands } from "../documentation/page.ts";
import { pagePaths, readersFolder, removeFolder, runPage } from "../documentation/run-page.ts";

/** `npm run soak:docs` runs every command as it is written; otherwise the long ones are shortened as the pages say. */
const full = process.env.HOLDFAST_DOCS_FULL === "1";

// Most commands start servers and workers: on two cores, more pages at once only starve each other.
vi.setConfig({ maxConcurrency: 2 });

describe.concurrent("the commands of the documentation work as pasted", () => {
  test.for(pagePaths())("%s", { timeout: full ? 3_600_000 : 600_000 }, async (path, { expect, onTestFinished }) => {
    const page = readPage(readFileSync(path, "utf8"));
    const folder = readersFolder();
    onTestFinished(() => removeFolder(folder));
    const outcomes = await runPage(page, folder, { full });
    const expected = page.commands.filter(({ directives }) => directives.skip === undefined);
    outcomes.forEach(({ command, exitCode, output }, index) => {
      const { exit: usual, soakExit } = expected[index]!.directives;
      const exit = full ? (soakExit ?? usual) : usual;
      expect.soft(exitCode, `${path}: ${command}\nended with ${exitCode}:\n${output}`).toBe(exit);
      // A sample shows the usual verdict, and the full form of a command may have another.
      const { sample } = expected[index]!;
      if (sample === undefined || exitCode !== usual) return;
      expect.soft(missingFrom(output, sample), `${path}: the sample output of ${command}\n${output}`).toEqual([]);
    });
  });
});

test("a command stands in a `sh` block, where it is run", () => {
  const unmarked = pagePaths().flatMap((path) =>
    unmarkedCommands(readFileSync(path, "utf8")).map((command) => `${path}: ${command}`),
  );
  expect(unmarked).toEqual([]);
});

test("what is skipped has a reason, and is little", () => {
  // Each recipe needs a service of others, so no test can run one.
  const paths = pagePaths().filter((path) => !path.endsWith("recipes.md"));
  const commands = paths.flatMap((path) => readPage(readFileSync(path, "utf8")).commands);
  const skipped = commands.filter(({ directives }) => directives.skip !== undefined);
  expect(commands.length).toBeGreaterThan(40);
  expect(skipped.length / commands.length).toBeLessThan(0.15);
});
