// @module-tag gate
// @module-tag build

import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { project } from "../support/simulations/project.ts";

test.each([
  ["only its client's timer", 'require("ioredis").wait();', false],
  ["an interval", "setInterval(() => {}, 1e6);", true],
  ["a sleep", 'require("node:timers/promises").setTimeout(1e6);', true],
  ["another library's timer", 'require("cron").wait();', true],
  ["the queue's helper for sleeping", 'require("bullmq/dist/utils").wait();', true],
  ["a child process", 'require("node:child_process").spawn("true");', true],
])("a program with %s may have a periodic task only if it is its own", async (_, source, isFound) => {
  const library = "exports.wait = () => new Promise((done) => setTimeout(done, 1e6));";
  const names = ["ioredis/index", "cron/index", "bullmq/dist/utils"];
  const cwd = project({
    ...Object.fromEntries(names.map((name) => [`app/node_modules/${name}.js`, library])),
    "app/main.cjs": `${source} process.exit();`,
  });
  const timersFile = join(cwd, "timers");
  const env = { FAKETIME: "+0 x100", HOLDFAST_WARM: JSON.stringify({ timersFile }) };
  await execa("node", ["--require", resolve("dist/harness/service/host/preload/entry.js"), "app/main.cjs"], {
    cwd,
    env,
  });
  expect(readFileSync(timersFile, "utf8")).toBe(isFound ? "watching\nfound\n" : "watching\n");
});
