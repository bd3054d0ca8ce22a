// Runs the example of each row of the README's table "you have", with the row's own command.
import { cpSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { bin } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const rows = [
  ...readFileSync("README.md", "utf8").matchAll(/^\| \[(.+?)\]\(.+?\| `(.+?)`(?:.*\((examples\/.+?)\))?/gm),
].map(([, subject, command, folder]) => ({ subject, command, folder }));

/** For each row, the property that its broken program violates, and any options that shorten its search. They change no fault or guarantee. */
const RUNS = {
  "a queue worker": { violated: "idempotent" },
  "a service with API tests": { violated: "serializable" },
  "two requests that may race": { violated: "serializable" },
  "a request that must take effect once": { options: "--schedules 60 --bail", violated: "exactly once" },
  "a cron job on several servers": { options: "--schedules 60 --bail", violated: "exactly once" },
  "a lock": { options: "--time 1ms", violated: "ownership" },
  "an application that syncs": { options: "--schedules 60 --threads 1", violated: "convergence" },
};

/** The fix gets the row's command with only the file's name changed. */
function readCommands({ command, folder }) {
  const fix = readdirSync(folder).find((name) => name.includes(".fixed."));
  return { broken: command, fixed: command.replace(fix.replace(".fixed", ""), fix) };
}

async function run(folder, command, options = "") {
  const cwd = project({ "package.json": '{ "type": "module" }' }, ["pg", "bullmq"]);
  cpSync(folder, cwd, { recursive: true, filter: (path) => !path.endsWith("harness-results") });
  const line = command.replace(/^\w+/, `node ${bin} $& --seed 1 ${options}`);
  return await execa("sh", ["-c", line], { cwd, reject: false, all: true });
}

test("each row has its runs", () => {
  expect(rows.map(({ subject }) => subject)).toEqual(Object.keys(RUNS));
});

describe.each(rows)("$subject", (row) => {
  const { options, violated } = RUNS[row.subject] ?? {};

  test("has the same commands on the example's page", () => {
    const page = readFileSync(join(row.folder, "README.md"), "utf8");
    for (const command of Object.values(readCommands(row))) expect(page).toContain(`npx harness ${command}\n`);
  });

  test("fails the broken program", async () => {
    const { exitCode, all } = await run(row.folder, readCommands(row).broken, options);
    expect(all).toContain(`✗ ${violated}`);
    expect(exitCode, all).toBe(1);
  });

  test("passes its fix", async () => {
    const { exitCode, all } = await run(row.folder, readCommands(row).fixed, options);
    expect(exitCode, all).toBe(0);
  });
});
