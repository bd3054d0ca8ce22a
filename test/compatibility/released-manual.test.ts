// @module-tag long
// @module-tag build

import { expect, onTestFinished, test } from "vitest";
import { readersFolder, removeFolder, runPage } from "../documentation/run-page.ts";
import { readReleasedManual } from "./package.ts";

test.each(await readReleasedManual())(
  "the commands of the released $path end as it says",
  async ({ page }) => {
    const folder = readersFolder();
    onTestFinished(() => removeFolder(folder));
    const outcomes = await runPage(page, folder, { full: false });
    const documented = page.commands.filter(({ directives }) => directives.skip === undefined);
    for (const [at, { command, exitCode, output }] of outcomes.entries())
      expect.soft(exitCode, `${command}\n${output}`).toBe(documented[at].directives.exit);
  },
  600_000,
);
