// @module-tag long
// @module-tag build

import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { parse } from "yaml";
import { bin, folderForTest, startHarness } from "../support/run-harness.ts";

const makeLock = (waitMs) => `import { Redis } from "ioredis";
const redis = new Redis(process.env.REDIS_URL).on("error", () => {});
export async function withLock(name, ttlMs, work) {
  await new Promise((done) => setTimeout(done, ${waitMs}));
  if (await redis.set(name, 1, "PX", ttlMs, "NX")) await work().finally(() => redis.del(name));
}`;

test("the workflow of init --ci passes an unchanged lock, and fails a slower one", async () => {
  const root = folderForTest();
  const cwd = join(root, "services/my shop");
  mkdirSync(cwd, { recursive: true });
  const git = (...words) =>
    execFileSync("git", ["-c", "user.name=t", "-c", "user.email=t@example.com", ...words], { cwd: root });
  function commit(waitMs, comment = "") {
    writeFileSync(join(cwd, "lock.mjs"), makeLock(waitMs) + comment);
    git("add", "-A");
    git("commit", "-q", "--allow-empty", "-m", "A change");
  }
  // Replace `npm ci` with a link to this repository's packages, so that no registry is needed.
  const install = `ln -sfn ${resolve("node_modules")} node_modules`;
  const offline = (script) => script.replaceAll("npx --no-install harness", `node ${bin}`).replace("npm ci", install);
  const files = { ".gitignore": "node_modules\nharness-results", "package-lock.json": "{}", ".nvmrc": "26" };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(root, name), text);
  git("init", "-q", "-b", "trunk");
  commit(1);
  await execa("sh", ["-c", install], { cwd: root });
  const load = "--faults none --no-control --workers 1 --job-time 5ms --duration 2s --rounds 2 --seed 1".split(" ");
  async function writeWorkflow(...more) {
    const lock = ["--lock", join(cwd, "lock.mjs"), "--call", "withLock(name, ttlMs, work)"];
    await startHarness(["lock", ...lock, ...load, ...more], cwd);
    const file = join(root, ".github/workflows/holdfast-services-my-shop.yml");
    rmSync(file, { force: true });
    expect(await startHarness(["init", "--ci"], cwd)).toMatchObject({ exitCode: 0, stderr: "" });
    return parse(readFileSync(file, "utf8"));
  }
  const real = (await writeWorkflow()).jobs;
  // A run without faults never tries virtual time, so the generated workflow must not assume that it works.
  expect(JSON.stringify(real.gate)).not.toContain("--virtual");
  expect(JSON.stringify(real.compare)).not.toContain("compare --run");
  expect(JSON.stringify(real.compare)).toContain("harness lock --");
  expect(JSON.stringify(real.compare)).not.toContain("--virtual");
  expect(JSON.stringify(real.compare)).not.toMatch(/harness compare [^\\]*--allow-inconclusive/);
  // Execute the virtual-time workflow, so that the test does not depend on the machine's speed.
  const { on, defaults, jobs } = await writeWorkflow("--virtual");
  expect(on.push.branches).toEqual(["trunk"]);
  expect(jobs.compare.steps[1].with["node-version-file"]).toBe(".nvmrc");

  async function runJob({ steps }) {
    const uploaded = join(root, steps.at(-1).with.path);
    rmSync(uploaded, { recursive: true });
    const env = { RUNNER_TEMP: folderForTest(), GITHUB_STEP_SUMMARY: join(folderForTest(), "summary.md") };
    const codes = [];
    // The step with sudo configures GitHub's runner.
    for (const step of steps.filter(({ run }) => run && !run.startsWith("sudo "))) {
      const folder = join(root, { ...defaults.run, ...step }["working-directory"]);
      codes.push((await execa("bash", ["-ec", offline(step.run)], { cwd: folder, env, reject: false })).exitCode);
    }
    expect(readFileSync(join(uploaded, "latest/report.html"), "utf8")).toContain("base.html");
    return [codes, readFileSync(env.GITHUB_STEP_SUMMARY, "utf8")];
  }
  commit(1, "// A harmless change.");
  expect(await runJob(jobs.compare)).toEqual([[0, 0, 0], expect.stringContaining("Nothing got worse")]);
  commit(5);
  expect(await runJob(jobs.compare)).toEqual([[0, 0, 1], expect.stringContaining("The change is slower")]);
});
