// Runs the example of each row of the README's table "you have", with the commands of the example's own page.
import { cpSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { bin } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const rows = [
  ...readFileSync("README.md", "utf8").matchAll(/^\| \[(.+?)\]\(.+?\| `(.+?)`(?:.*\((examples\/.+?)\))?/gm),
].map(([, subject, command, folder]) => ({ subject, command, folder }));

/** For each row, the property that its broken program violates, and any options that shorten its run. */
const RUNS = {
  "a service with API tests": { violated: "serializable" },
  "two requests that may race": { violated: "serializable" },
  "a request that must take effect once": { violated: "at most once" },
  "a job that may be delivered twice": { violated: "idempotent" },
  "a queue worker": { violated: "at most once" },
  "a cron job on several servers": { violated: "at most once" },
  "a lock": { options: "--time 1ms", violated: "ownership" },
  "an application that syncs": { violated: "convergence" },
};

/** Finds the row's command on the example's page, where it may have more options. The next command tests the fix. */
function readCommands({ command, folder }) {
  const commands = readFileSync(join(folder, "README.md"), "utf8").match(/(?<=^npx harness ).+/gm);
  const index = commands.findIndex((line) => command.split(" -- ").every((part) => line.includes(part)));
  expect(index, `${folder}/README.md lacks ${command}`).not.toBe(-1);
  return { broken: commands[index], fixed: commands[index + 1] };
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
