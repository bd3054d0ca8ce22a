// @module-tag long
// @module-tag build

import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { afterEach, beforeEach, expect, test } from "vitest";

const bin = resolve("dist/harness/cli/bin.js");
let folder: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-help-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const harness = (args: readonly string[], cwd = folder) =>
  execa(process.execPath, [bin, ...args], { cwd, reject: false });

/** Writes a `harness` script into the test folder, for shells whose PATH starts with that folder. */
function putOnPath(): void {
  const script = `#!/bin/sh\nexec "${process.execPath}" "${bin}" "$@"\n`;
  writeFileSync(join(folder, "harness"), script, { mode: 0o755 });
}

/** These commands' examples need other hosts or shard results, so they are tested elsewhere. */
const needOthers: ReadonlySet<string> = new Set(["agent", "worker", "merge"]);

test("every example in the help works as pasted", async () => {
  putOnPath();
  const cache = process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache");
  const env = { PATH: `${folder}:${process.env.PATH}`, HOME: folder, XDG_CACHE_HOME: cache, HARNESS_DRY_RUN: "true" };
  mkdirSync(join(folder, ".local/share/bash-completion/completions"), { recursive: true });
  mkdirSync(join(folder, ".config/fish/completions"), { recursive: true });
  const locks = JSON.stringify(resolve("dist/workloads/locks/set-nx.js"));
  writeFileSync(join(folder, "my-lock.ts"), `import locks from ${locks};\nexport default locks["set-nx"];\n`);
  cpSync("test/fixtures/converge/apps/notes.mjs", join(folder, "notes.replicas.mjs"));
  // Some examples read the latest result, so create one with a short run without faults.
  const run = await harness([
    "lock",
    "--faults",
    "none",
    "--duration",
    "1s",
    "--rounds",
    "1",
    "--job-time",
    "5ms",
    "--quiet",
  ]);
  expect(run.stderr).toBe("");
  expect(run.exitCode).toBe(0);
  const { stdout } = await harness(["--help-all"]);
  const commands = [...stdout.split("Examples:")[0].matchAll(/^ {2}harness ([a-z]+) {2,}\S/gm)].map(
    ([, name = ""]) => name,
  );
  expect(commands).toContain("completion");
  for (const name of commands) {
    const help = (await harness([name, "--help-all"])).stdout;
    const examples = [...help.split("\nExamples:\n")[1]!.matchAll(/^ {2}(harness .*)$/gm)].map(([, line = ""]) => line);
    expect(examples.length).toBeGreaterThanOrEqual(2);
    // Examples run with HARNESS_DRY_RUN, which only plans a run. Full runs are tested elsewhere.
    for (const example of needOthers.has(name) ? [] : examples) {
      if (name === "proxy") {
        await listensUntilStopped(example, { ...env, HARNESS_PORT: "0" });
        continue;
      }
      // `replay --real` needs a counterexample from an earlier search.
      if (example.endsWith("--real")) continue;
      const cwd = await folderFor(example, env);
      const { exitCode, stderr } = await execa("sh", ["-c", example], { cwd, env, reject: false, input: "" });
      const wrong = stderr.replaceAll(/^(Wrote|This is the first) .*\n?/gm, "");
      expect(`${example}: ${exitCode} ${wrong}`).toMatch(name === "doctor" ? /: (0|69) / : /: 0 $/);
    }
  }
}, 900_000);

/**
 * Chooses an example's working folder. Examples that store results get their own, so that the shared `latest` is
 * unchanged.
 */
async function folderFor(example: string, env: Record<string, string>): Promise<string> {
  if (example.includes("--resume")) return await folderWithMatrix(env);
  if (example.includes("--defect")) return await folderWithTwoDefects();
  if (example.includes("../base")) return folderBesideBuild();
  return example.includes("compare") ? folderToCompare() : folder;
}

/** Creates a project with a latest result and a base result to compare it with. */
function folderToCompare(): string {
  const cwd = mkdtempSync(join(folder, "compare-"));
  const results = join(folder, "harness-results");
  cpSync(results, join(cwd, "harness-results"), { recursive: true, verbatimSymlinks: true });
  cpSync(join(results, "latest"), join(cwd, "base"), { recursive: true, dereference: true });
  return cwd;
}

async function folderWithMatrix(env: Record<string, string>): Promise<string> {
  const cwd = join(folder, "matrix");
  mkdirSync(cwd, { recursive: true });
  const command = "harness matrix --lock set-nx --scenario flush --quiet";
  const { exitCode } = await execa("sh", ["-c", command], {
    cwd,
    reject: false,
    env: { ...env, HARNESS_DRY_RUN: "false" },
  });
  // A busy machine may give UNKNOWN (2), which still leaves a matrix to resume.
  expect([0, 2]).toContain(exitCode);
  return cwd;
}

async function folderWithTwoDefects(): Promise<string> {
  const cwd = join(folder, "defects");
  mkdirSync(cwd);
  const lock = resolve("test/fixtures/locks/symptoms.mjs");
  const call = 'withLock(name, ttlMs, work, "counter, fails open")';
  const { exitCode } = await harness(["lock", "--lock", lock, "--call", call, "--virtual", "--seed", "1"], cwd);
  expect(exitCode).toBe(1);
  return cwd;
}

/** Creates two built sibling checkouts, `base` and `head`, and returns the path of `head`. */
function folderBesideBuild(): string {
  for (const name of ["base", "head"]) {
    mkdirSync(join(folder, "builds", name), { recursive: true });
    symlinkSync(resolve("dist"), join(folder, "builds", name, "dist"));
  }
  return join(folder, "builds", "head");
}

async function listensUntilStopped(example: string, env: Record<string, string>): Promise<void> {
  const child = execa("sh", ["-c", `exec ${example}`], { cwd: folder, env, reject: false });
  for await (const line of child.iterable({ from: "stdout" })) {
    expect(line).toMatch(/^http:\/\/127\.0\.0\.1:\d+$/);
    child.kill("SIGTERM");
  }
  const { exitCode, stderr } = await child;
  expect(`${example}: ${exitCode} ${stderr}`).toBe(`${example}: 0 Listening. Press Ctrl-C to stop.`);
}
