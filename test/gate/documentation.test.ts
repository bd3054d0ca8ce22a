import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { readPage, unmarkedCommands } from "../documentation/page.ts";
import { pagePaths } from "../documentation/run-page.ts";
import { FIRST_PAGES, testPages } from "../documentation/test-pages.ts";

testPages(FIRST_PAGES);

test("a command stands in a `sh` block, where it is run", () => {
  const unmarked = pagePaths().flatMap((path) =>
    unmarkedCommands(readFileSync(path, "utf8")).map((command) => `${path}: ${command}`),
  );
  expect(unmarked).toEqual([]);
});

test("what is skipped has a reason, and is little", () => {
  const commands = pagePaths().flatMap((path) => readPage(readFileSync(path, "utf8")).commands);
  const skipped = commands.filter(({ directives }) => directives.skip !== undefined);
  expect(commands.length).toBeGreaterThan(40);
  expect(skipped.length / commands.length).toBeLessThan(0.15);
});
