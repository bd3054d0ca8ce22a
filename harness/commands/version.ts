import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { packageRoot, resolveDistFile } from "../core/folders.ts";
import type { LockResult } from "../results/lock-schema.ts";

/** The version of Holdfast. `commit` and `dirty` are null if the build did not know them. */
export interface HoldfastVersionInfo {
  version: string;
  commit: string | null;
  dirty: boolean | null;
}

/**
 * Identifies this Holdfast build. Agents and remote workers must match it, because another build may generate or check
 * schedules differently.
 */
export function holdfastBuildId(): string {
  const { version: number, commit, dirty } = readHoldfastVersionInfo();
  return [number, commit?.slice(0, 12), dirty ? "changed" : undefined].filter(Boolean).join("-");
}

export function version(): string {
  const manifest = JSON.parse(readFileSync(join(packageRoot(), "package.json"), "utf8")) as { version: string };
  return manifest.version;
}

export function readHoldfastVersionInfo(): HoldfastVersionInfo {
  const root = packageRoot();
  // Require a .git in Holdfast's own root. Inside node_modules, Git would return the commit of the user's repository.
  const commit = existsSync(join(root, ".git")) ? tryRunGit(root, "rev-parse", "HEAD") : undefined;
  if (commit === undefined) return { version: version(), ...builtFrom() };
  const status = tryRunGit(root, "status", "--porcelain", "--untracked-files=no");
  return { version: version(), commit, dirty: status === undefined ? null : status !== "" };
}

function builtFrom(): Omit<HoldfastVersionInfo, "version"> {
  const file = resolveDistFile("commit.json");
  return existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : { commit: null, dirty: null };
}

/**
 * Reads the Git commit and branch of the first module on the command line, or else of the working directory. With a
 * detached HEAD, the branch name comes from CI variables (such as a pull request number) or from a remote branch at
 * that commit.
 */
export function readTestedCodeRevision(
  argv: readonly string[],
  { cwd, environment }: { cwd: string; environment: NodeJS.ProcessEnv },
): LockResult["environment"]["code"] {
  const paths = argv.map((word) => resolve(cwd, word.replace(/^--[\w-]+=|\(.*$/g, "")));
  const own = paths.find((path) => /\.[cm]?[jt]s$/.test(path) && existsSync(path));
  const folder = own === undefined ? cwd : dirname(own);
  const commit = tryRunGit(folder, "rev-parse", "HEAD");
  if (commit === undefined) return undefined;
  const branch = tryRunGit(folder, "branch", "--show-current") || branchInCi(commit, environment) || branchAt(folder);
  const dirty = tryRunGit(folder, "status", "--porcelain", "--untracked-files=no") !== "";
  return { commit, branch: branch || null, dirty };
}

function branchInCi(commit: string, environment: NodeJS.ProcessEnv): string | undefined {
  if (environment.CI_COMMIT_SHA === commit) return environment.CI_COMMIT_REF_NAME;
  return environment.GITHUB_SHA === commit ? environment.GITHUB_REF_NAME?.replace(/^(\d+)\/merge$/, "#$1") : undefined;
}

const branchAt = (folder: string): string | undefined =>
  tryRunGit(folder, "for-each-ref", "--points-at=HEAD", "--format=%(refname:lstrip=3)", "refs/remotes")
    ?.split("\n")
    .find((name) => name !== "HEAD");

/** The output of a command of Git. Undefined: it failed. */
export function tryRunGit(cwd: string, ...args: string[]): string | undefined {
  try {
    return execFileSync("git", args, {
      cwd,
      encoding: "utf8",
      stdio: ["ignore", "pipe", "ignore"],
      timeout: 2_000,
    }).trim();
  } catch {
    return undefined;
  }
}
