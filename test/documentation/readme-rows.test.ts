// @module-tag gate
// @module-tag build

// Runs each example in the README's table of use cases, with the command that the table shows.
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { findFix, rows } from "../support/readme-rows.ts";
import { bin } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

/**
 * For each row, the property that its broken program violates, and any options that shorten its search. They change no
 * fault or guarantee.
 */
const RUNS = {
  "a queue worker": { violated: "idempotent" },
  "a service with API tests": { violated: "serializable" },
  "two requests that may race": { violated: "serializable" },
  "a request that must take effect once": { options: "--schedules 60 --bail", violated: "exactly once" },
  "a cron job on several servers": { options: "--schedules 60 --bail", violated: "exactly once" },
  "a lock": { options: "--time 1ms", violated: "ownership" },
  "a CRDT that you wrote": { options: "--schedules 60 --threads 1", violated: "own writes" },
  "an application that syncs": { options: "--schedules 60 --threads 1", violated: "convergence" },
};

/** The fixed program is run with the same command, with only the file name changed. */
function readCommands({ command, folder }) {
  const { broken, fixed } = findFix(folder);
  return { broken: command, fixed: command.replace(broken, fixed) };
}

async function run(folder, command, options = "") {
  const cwd = project({ "package.json": '{ "type": "module" }' }, ["pg", "bullmq"]);
  cpSync(folder, cwd, { recursive: true, filter: (path) => !path.endsWith("harness-results") });
  const line = command.replace(/^\w+/, `node ${bin} $& --seed 1 ${options}`);
  return await execa("sh", ["-c", line], { cwd, reject: false, all: true });
}

test("every row of the README's use-case table has a test case", () => {
  expect(rows.map(({ subject }) => subject)).toEqual(Object.keys(RUNS));
});

describe.each(rows)("the README's example for $subject", (row) => {
  const { options, violated } = RUNS[row.subject] ?? {};

  test("shows the same commands in its own README", () => {
    const page = readFileSync(join(row.folder, "README.md"), "utf8");
    for (const command of Object.values(readCommands(row))) expect(page).toContain(`npx harness ${command}\n`);
  });

  test("fails for the broken program", async () => {
    const { exitCode, all } = await run(row.folder, readCommands(row).broken, options);
    expect(all).toContain(`✗ ${violated}`);
    expect(exitCode, all).toBe(1);
    expect(all.match(/^\d+\) /gm), all).toEqual(["1) "]);
  });

  test("passes for the fixed program", async () => {
    const { exitCode, all } = await run(row.folder, readCommands(row).fixed, options);
    expect(exitCode, all).toBe(0);
  });
});
