// @module-tag long
// @module-tag build

// Runs the latest release's manual against this build. Most of its commands take a minute, so here they only plan their
// runs (`--dry-run`). test/compatibility/released-manual.test.ts runs them to their verdicts.
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { parse } from "shell-quote";
import { expect, onTestFinished, test } from "vitest";
import { readersFolder, removeFolder } from "../documentation/run-page.ts";
import { openCommand, readReleasedManual, thisPackage } from "./package.ts";

const TESTING_COMMAND = /^npx harness ((?:lock|app|converge|explore|matrix) .*)/;

const pages = (await readReleasedManual()).flatMap(({ path, page: { files, commands } }) => {
  const lines = commands
    .filter(({ directives }) => !directives.skip && !directives.before)
    .flatMap(({ written }) => TESTING_COMMAND.exec(written)?.[1] ?? []);
  return lines.length > 0 ? { path, files, lines } : [];
});

test("the released manual has commands to check", () => {
  expect(pages.flatMap(({ lines }) => lines).length).toBeGreaterThan(40);
});

test.each(pages)("the released $path still has valid commands", async ({ files, lines }) => {
  const folder = readersFolder();
  const harness = openCommand(thisPackage, folder);
  onTestFinished(async () => {
    await harness.close();
    removeFolder(folder);
  });
  for (const { name, contents } of files) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), contents);
  }
  for (const line of lines) {
    const [command, ...options] = parse(line).filter((word) => typeof word === "string");
    const { exitCode, stderr } = await harness.run(command, "--dry-run", ...options);
    expect.soft(exitCode, `${line}\n${stderr}`).toBe(0);
  }
});
