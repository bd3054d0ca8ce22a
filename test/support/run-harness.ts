import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa, execaSync } from "execa";
import { onTestFinished } from "vitest";
import { type LockResult, lockResultSchema } from "../../harness/results/lock-schema.ts";

export const bin = resolve("dist/harness/cli/bin.js");

/** Keeps a run of `harness lock` short, for tests that look only at its rounds. */
export const ROUNDS_ONLY = "--skip-tests=plain-handler,trials,search,leaks,benchmarks";

/** Creates a temporary folder that is removed when the test ends. */
export function folderForTest(): string {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-e2e-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** Starts `harness` with the given arguments in the folder `cwd`. */
export function startHarness(args: readonly string[], cwd: string) {
  // On a busy machine, an interrupted run needs more than execa's 5 s to print its results.
  return execa(process.execPath, [bin, ...args], { cwd, reject: false, forceKillAfterDelay: 60_000 });
}

export interface LockRun {
  exitCode: number | undefined;
  stderr: string;
  result: LockResult;
  folder: string;
}

/** Runs `harness lock --json` to completion and parses its output. */
export async function runLock(args: readonly string[]): Promise<LockRun> {
  const cwd = folderForTest();
  const { exitCode, stdout, stderr } = await startHarness(["lock", "--json", ...args], cwd);
  if (stdout === "") throw new Error(`harness lock ended with ${exitCode} and printed nothing: ${stderr}`);
  return { exitCode, stderr, result: lockResultSchema.parse(JSON.parse(stdout)), folder: latestRun(cwd) };
}

export function latestRun(cwd: string): string {
  return join(cwd, "harness-results", "latest");
}

export const armOf = ({ arms }: LockResult, name: string) => {
  const arm = arms.find((candidate) => candidate.name === name);
  if (!arm) throw new Error(`the result has no arm ${name}, only ${arms.map((each) => each.name).join(", ")}`);
  return arm;
};

/** Returns the command lines of the processes left over from a lock run of the given harness process. */
export function leftovers(harnessPid: number): string[] {
  return leftoversOf(`lock-${harnessPid}-`);
}

/** Returns the command lines of the processes left over from any run whose ID starts with `runIdStart`. */
export function leftoversOf(runIdStart: string): string[] {
  if (!existsSync("/proc")) {
    // On macOS, -E appends each process's environment to its command.
    const { stdout } = execaSync("ps", ["-AEww", "-o", "command="], { lines: true });
    return stdout.filter((line) => line.includes(`HOLDFAST_RUN_ID=${runIdStart}`));
  }
  return readdirSync("/proc")
    .filter((name) => /^\d+$/.test(name))
    .flatMap((pid) => {
      try {
        const marked = readFileSync(`/proc/${pid}/environ`, "utf8").includes(`HOLDFAST_RUN_ID=${runIdStart}`);
        return marked ? [readFileSync(`/proc/${pid}/cmdline`, "utf8").replaceAll("\0", " ")] : [];
      } catch {
        return [];
      }
    });
}

/** Polls until `fact` returns true. It has no timeout of its own, and relies on the test's. */
export async function until(fact: () => boolean): Promise<void> {
  while (!fact()) await new Promise((resolve_) => setTimeout(resolve_, 20));
}
