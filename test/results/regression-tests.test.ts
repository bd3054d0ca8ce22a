// @module-tag long
// @module-tag build

import { copyFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { extname, join, resolve } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { bin, latestRun } from "../support/run-harness.ts";
import { counter, project } from "../support/simulations/project.ts";
import { findTool } from "../tools/find-tool.ts";

const node = (cwd, args, env = {}) =>
  execa(process.execPath, args, { cwd, reject: false, all: true, env: { NODE_PATH: undefined, ...env } });

const RUNNERS = {
  vitest: [
    resolve("node_modules/vitest/vitest.mjs"),
    "run",
    "--config",
    resolve("test/compatibility/linked-package.config.mjs"),
  ],
  jest: [findTool("jest/bin/jest.js"), "--no-cache", "--no-watchman", "--cacheDirectory=jest-cache"],
  "node:test": ["--test"],
};

const lock = readFileSync("test/fixtures/locks/plain-client.mjs", "utf8");
const badCounter = JSON.stringify(resolve("test/fixtures/converge/bad-counter.mjs"));

/**
 * Runs `harness explore`, and copies the generated regression test out of the run's folder, as the manual describes.
 */
async function exploreAndCopy(cwd, args, nameTest) {
  const { stdout, stderr } = await node(cwd, [bin, "explore", ...args, "--seed", "1", "--cores", "1", "--json"]);
  expect(stdout, stderr).not.toBe("");
  const written = nameTest(JSON.parse(stdout));
  const file = `bug.test${extname(written)}`;
  copyFileSync(join(latestRun(cwd), written), join(cwd, file));
  return file;
}

const SUBJECTS = {
  lock: {
    files: (isFixed) => ({
      "lock.mjs": isFixed ? lock : lock.replace("redis.call('get', KEYS[1]) == ARGV[1]", "true"),
    }),
    async emit(cwd) {
      const file = await exploreAndCopy(
        cwd,
        ["--lock", "./lock.mjs", "--schedules", "40"],
        ({ defects }) => defects.find(({ tag }) => tag.startsWith("ownership")).test,
      );
      expect(existsSync(join(latestRun(cwd), "defect-1.regression.mjs"))).toBe(true);
      return file;
    },
    says: "did not hold",
  },
  simulation: {
    files: counter,
    async emit(cwd) {
      const file = await exploreAndCopy(cwd, ["count.sim.mjs"], ({ counterexample }) => counterexample.test);
      // Limit the number of schedules. Otherwise, once the bug is fixed, the test would take as long as a default
      // search.
      const text = readFileSync(join(cwd, file), "utf8");
      writeFileSync(join(cwd, file), text.replace("counterexample }", "counterexample, schedules: 50, cores: 1 }"));
      return file;
    },
    says: "the counter never expires",
  },
  replicas: {
    files: (isFixed) => ({
      "my type.mjs": `import { createAdapter as create } from ${badCounter};
        export const createAdapter = () => create({ fault: "${isFixed ? "none" : "throws"}" });`,
    }),
    async emit(cwd, runner) {
      const file = `test/bug.test.${runner === "jest" ? "js" : "mjs"}`;
      const search = ["converge", "--crdt", "./my type.mjs", "--schedules", "50", "--seed", "7", "--threads", "1"];
      const { stderr } = await node(cwd, [bin, ...search, "--emit-test", file]);
      expect(stderr).toContain(`1 test for ${runner}.`);
      return file;
    },
    says: "the slot is full",
  },
};

const combinations = Object.keys(SUBJECTS).flatMap((subject) =>
  Object.keys(RUNNERS).map((runner) => [subject, runner]),
);

test.for(combinations)(
  "the regression test generated for a %s bug fails under %s until the bug is fixed",
  async ([subject, runner]) => {
    const { files, emit, says } = SUBJECTS[subject];
    const cwd = project({ "package.json": "{}", ...files(false) }, runner === "node:test" ? [] : [runner]);
    const command = [...RUNNERS[runner], await emit(cwd, runner)];
    const red = await node(cwd, command);
    expect([red.exitCode, red.all]).toEqual([1, expect.stringContaining(says)]);

    // A passing lock or simulation test runs a slow search, so check it only in Jest, whose sandbox is the hardest
    // case.
    if (runner !== "jest" && subject !== "replicas") return;
    for (const [name, text] of Object.entries(files(true))) writeFileSync(join(cwd, name), text);
    const green = await node(cwd, command);
    expect(green.exitCode, green.all).toBe(0);
  },
);

test("a saved counterexample omits secrets, and its replay reads them from the environment", async () => {
  // A saved fault contains its command's key unless the key looks like an id, so this secret must not look like one.
  const secret = "unguessablecounter";
  const env = { COUNTER_TOKEN: secret };
  const files = Object.entries(counter(false)).map(([name, text]) => [name, text.replaceAll("hits", secret)]);
  const cwd = project(Object.fromEntries(files));
  await node(cwd, [bin, "explore", "count.sim.mjs", "--seed", "1", "--cores", "1"], env);
  const copies = { "counterexample.json": "stored.json", "counterexample.regression.mjs": "bug.test.mjs" };
  for (const [name, copy] of Object.entries(copies)) {
    const text = readFileSync(join(latestRun(cwd), name), "utf8");
    expect(text).toContain("{secret:COUNTER_TOKEN}");
    expect(text).not.toContain(secret);
    writeFileSync(join(cwd, copy), text);
  }
  const replay = [bin, "replay", "./stored.json"];
  const again = await node(cwd, replay, env);
  expect([again.exitCode, again.all]).toEqual([1, expect.not.stringContaining(secret)]);
  expect((await node(cwd, [...replay, "--dry-run"], env)).stdout).not.toContain(secret);
  const asks = expect.stringContaining("Set the variable COUNTER_TOKEN");
  expect(await node(cwd, replay)).toMatchObject({ exitCode: 64, all: asks });
  expect(await node(cwd, ["bug.test.mjs"])).toMatchObject({ exitCode: 1, all: asks });
});
