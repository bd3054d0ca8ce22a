// @module-tag long
// @module-tag build

import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { folderForTest } from "../support/run-harness.ts";

const NOBODY = 65_534;
const user = process.getuid() === 0 ? { uid: NOBODY, gid: NOBODY } : {};
const COMMIT = "git add -A && git -c user.name=t -c user.email=t@example.com commit --allow-empty -m Change";

test("the generated CI workflow passes in a fresh clone without root, after installing as the README says", {
  timeout: 900_000,
}, async () => {
  const home = folderForTest();
  const [project, clone] = [join(home, "project"), join(home, "runner/clone")];
  const { stdout: registry } = await execa("npm", ["config", "get", "registry"]);
  const npm = {
    npm_config_registry: registry,
    npm_config_cache: join(home, "npm"),
    npm_config_audit: "false",
    npm_config_omit_lockfile_registry_resolved: "false",
  };
  const develop = (script) =>
    execa("bash", ["-ec", script], {
      cwd: project,
      env: { ...npm, NODE_EXTRA_CA_CERTS: process.env.CA_CERTS_FOR_NPM },
    });
  mkdirSync(project);
  writeFileSync(join(project, ".gitignore"), "node_modules\nharness-results\n");
  writeFileSync(join(project, "package.json"), "{}");
  const [install] = /^mkdir -p vendor[^`]+/m.exec(readFileSync("README.md", "utf8"));
  // --ignore-scripts keeps packing from replacing the build that other tests are using.
  await develop(`git init -b main; ${install.replace("/path/to/clone", `'${process.cwd()}' --ignore-scripts`)}`);
  await develop("npx --no-install harness converge --crdt pn-counter --schedules 100 --threads 1 --seed 1");
  expect((await develop("npx --no-install harness init --ci")).stdout).not.toContain("Warning");
  await develop(`${COMMIT}; touch app.js; ${COMMIT}; git clone . '${clone}'; rm -r vendor node_modules`);

  // The simulated CI runner has no npm configuration, so it installs registry packages offline, from the cache.
  const env = { ...npm, npm_config_offline: "true", PATH: process.env.PATH, HOME: home, RUNNER_TEMP: home, CI: "true" };
  if (user.uid) await execa("chown", ["-R", `${NOBODY}:${NOBODY}`, home]);
  const { gate, compare } = parse(readFileSync(join(clone, ".github/workflows/holdfast.yml"), "utf8")).jobs;
  // The step with sudo configures GitHub's runner.
  for (const { run } of [...gate.steps, ...compare.steps].filter(({ run }) => run && !run.startsWith("sudo ")))
    await execa("bash", ["-ec", run], { ...user, cwd: clone, env, extendEnv: false });
  expect(existsSync(join(clone, "harness-results/converge/base.html"))).toBe(true);
  expect(JSON.parse(readFileSync(join(clone, "harness-results/latest/result.json"), "utf8")).kind).toBe("compare");
});
