import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { readPage, unmarkedCommands } from "./page.ts";
import { pagePaths } from "./run-page.ts";

test("every command in the docs is in an sh code block, so that the tests check it", () => {
  const unmarked = pagePaths().flatMap((path) =>
    unmarkedCommands(readFileSync(path, "utf8")).map((command) => `${path}: ${command}`),
  );
  expect(unmarked).toEqual([]);
});

test("the documentation tests skip fewer than 15% of the documented commands", () => {
  const commands = pagePaths().flatMap((path) => readPage(readFileSync(path, "utf8")).commands);
  const skipped = commands.filter(({ directives }) => directives.skip !== undefined);
  expect(commands.length).toBeGreaterThan(40);
  expect(skipped.length / commands.length).toBeLessThan(0.15);
});
