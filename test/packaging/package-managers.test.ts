// @module-tag long
// @module-tag build

// The packed Holdfast in a project of each package manager, in its current version and default mode. This needs the
// registry.
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { parse } from "yaml";
import { folderForTest } from "../support/run-harness.ts";
import { SYSTEMS } from "../support/sandbox.ts";

const TIMEOUT_MS = 900_000;
const tools = mkdtempSync(join(tmpdir(), "holdfast-managers-"));
const env = {
  PATH: `${tools}/node_modules/.bin:${process.env.PATH}`,
  NODE_EXTRA_CA_CERTS: process.env.CA_CERTS_FOR_NPM,
  YARN_GLOBAL_FOLDER: join(tools, "yarn"),
  YARN_ENABLE_IMMUTABLE_INSTALLS: "false",
  YARN_ENABLE_TELEMETRY: "false",
  pnpm_config_store_dir: join(tools, "pnpm"),
};

beforeAll(async () => {
  env.YARN_NPM_REGISTRY_SERVER = (await execa("npm", ["config", "get", "registry"])).stdout.replace(/\/$/, "");
  writeFileSync(join(tools, "package.json"), "{}");
  await execa("npm", ["install", "pnpm@latest", "@yarnpkg/cli-dist@latest"], { cwd: tools, env });
  const { stdout } = await execa("npm", ["pack", "--ignore-scripts", "--pack-destination", tools]);
  cpSync(join(tools, stdout.split("\n").at(-1)), join(tools, "holdfast.tgz"));
}, TIMEOUT_MS);
afterAll(() => rmSync(tools, { recursive: true }));

describe.each([
  ["npm", "npm install", "npx --no-install harness"],
  // pnpm stops at a dependency's optional build script, until the user has decided on it.
  ["pnpm", "pnpm install --ignore-scripts", "pnpm exec harness"],
  ["yarn", "touch yarn.lock && yarn install", "yarn harness"],
])("with %s", { timeout: TIMEOUT_MS }, (manager, install, harness) => {
  test("the worker test finds its bug in each kind of sandbox, and the workflow's gate runs", async () => {
    const cwd = folderForTest();
    const run = (line, more) =>
      execa("bash", ["-ec", line], { cwd, env: { ...env, ...more }, reject: false, all: true });
    async function expectExit(exitCode, line, more) {
      const ran = await run(line, more);
      expect(ran.exitCode, `${line}\n${ran.all}`).toBe(exitCode);
    }
    cpSync("examples/queue-worker/worker.js", join(cwd, "worker.js"));
    cpSync(join(tools, "holdfast.tgz"), join(cwd, "holdfast.tgz"));
    const { bullmq, ioredis } = { ...readManifest().dependencies, ...readManifest().devDependencies };
    const dependencies = { holdfast: "file:./holdfast.tgz", bullmq, ioredis };
    const manifest = { name: "shop", type: "module", scripts: { start: "node worker.js" }, dependencies };
    writeFileSync(join(cwd, "package.json"), JSON.stringify(manifest));
    await expectExit(0, `git init -q && ${install}`);

    for (const [, chooseSystem] of SYSTEMS) {
      const PATH = `${tools}/node_modules/.bin:${chooseSystem().PATH ?? process.env.PATH}`;
      const line = `${harness} app --bullmq receipts --only-faults redeliver --out other -- ${manager} start`;
      await expectExit(1, line, { PATH });
    }

    await expectExit(0, `${harness} converge --schedules 200 --threads 1 --seed 1 && ${harness} init --ci`);
    const { steps } = parse(readFileSync(join(cwd, ".github/workflows/holdfast.yml"), "utf8")).jobs.gate;
    const tests = steps.filter((step) => step.run?.includes(" harness "));
    expect(tests).toHaveLength(2);
    for (const step of tests) await expectExit(0, step.run);
  });
});

const readManifest = () => JSON.parse(readFileSync("package.json", "utf8"));
