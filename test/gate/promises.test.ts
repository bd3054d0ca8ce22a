// Each row of the README's table "you have", as it is written there, on a broken program and on its sound twin.
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { describe, expect, test } from "vitest";
import { bin } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const FOLDER = "test/fixtures/promises";
const files = Object.fromEntries(readdirSync(FOLDER).map((name) => [name, readFileSync(join(FOLDER, name), "utf8")]));

const rows = [...readFileSync("README.md", "utf8").matchAll(/^\| \[(.+?)\]\(.+?\| `(.+?)`/gm)].map(
  ([, subject, command]) => ({ subject, command }),
);

/** For each row, the options that shorten its run, and the property that its broken program violates. */
const RUNS = {
  "a service with API tests": { options: "--faults none", violated: "serializable" },
  "two requests that may race": { options: "--faults none", violated: "serializable" },
  "a request that must take effect once": {
    options: "--guarantee at-most-once --only-faults worker-kill --schedules 30 --bail",
    violated: "at most once",
  },
  "a job that may be delivered twice": { options: "", violated: "idempotent" },
  "a queue worker": {
    options: "--guarantee at-most-once --only-faults worker-kill --schedules 30 --bail",
    violated: "at most once",
  },
  "a cron job on several servers": {
    options: "--guarantee at-most-once --only-faults worker-kill --schedules 30 --bail",
    violated: "at most once",
  },
  "a lock": { options: "--time 1ms", violated: "ownership" },
  "an application that syncs": { options: "--schedules 60 --threads 1", violated: "convergence" },
};

async function run(command, options, env) {
  const line = command.replace(/^\w+/, `node ${bin} $& --seed 1 ${options}`);
  return await execa("sh", ["-c", line], { cwd: project(files, ["pg", "bullmq"]), env, reject: false, all: true });
}

test("each row has its runs", () => {
  expect(rows.map(({ subject }) => subject)).toEqual(Object.keys(RUNS));
});

describe.each(rows)("$subject", ({ subject, command }) => {
  const { options, violated } = RUNS[subject] ?? {};

  test("fails a broken program", async () => {
    const { exitCode, all } = await run(command, options, { BROKEN: "1" });
    expect(all).toContain(`✗ ${violated}`);
    expect(exitCode, all).toBe(1);
  });

  test("passes its sound twin", async () => {
    const { exitCode, all } = await run(command, options, {});
    expect(exitCode, all).toBe(0);
  });
});
