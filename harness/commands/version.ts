import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { builtFile, packageRoot } from "../core/folders.ts";
import type { LockResult } from "../results/lock-schema.ts";

/** The version of Holdfast. `commit` and `dirty` are null if the build did not know them. */
export interface ToolFacts {
  version: string;
  commit: string | null;
  dirty: boolean | null;
}

/**
 * A name of this build. Agents and remote workers of another build do not take part in a run: they may draw other schedules from
 * the same seed, or judge differently.
 */
export function buildName(): string {
  const { version: number, commit, dirty } = toolFacts();
  return [number, commit?.slice(0, 12), dirty ? "changed" : undefined].filter(Boolean).join("-");
}

export function version(): string {
  const manifest = JSON.parse(readFileSync(join(packageRoot(), "package.json"), "utf8")) as { version: string };
  return manifest.version;
}

export function toolFacts(): ToolFacts {
  const root = packageRoot();
  // If the package is installed in the repository of a user, the commit of that repository must not be used.
  const commit = existsSync(join(root, ".git")) ? git(root, "rev-parse", "HEAD") : undefined;
  if (commit === undefined) return { version: version(), ...builtFrom() };
  const status = git(root, "status", "--porcelain", "--untracked-files=no");
  return { version: version(), commit, dirty: status === undefined ? null : status !== "" };
}

function builtFrom(): Omit<ToolFacts, "version"> {
  const file = builtFile("commit.json");
  return existsSync(file) ? JSON.parse(readFileSync(file, "utf8")) : { commit: null, dirty: null };
}

/**
 * The commit and branch of the code under test. They come from the repository of the first module on the command line,
 * or of the working directory. CI checks out a commit without a branch. Then the branch is the name that CI gives, such
 * as the number of the pull request, or a remote branch at this commit.
 */
export function codeFacts(
  argv: readonly string[],
  { cwd, environment }: { cwd: string; environment: NodeJS.ProcessEnv },
): LockResult["environment"]["code"] {
  const paths = argv.map((word) => resolve(cwd, word.replace(/^--[\w-]+=|\(.*$/g, "")));
  const own = paths.find((path) => /\.[cm]?[jt]s$/.test(path) && existsSync(path));
  const folder = own === undefined ? cwd : dirname(own);
  const commit = git(folder, "rev-parse", "HEAD");
  if (commit === undefined) return undefined;
  const branch = git(folder, "branch", "--show-current") || branchInCi(commit, environment) || branchAt(folder);
  const dirty = git(folder, "status", "--porcelain", "--untracked-files=no") !== "";
  return { commit, branch: branch || null, dirty };
}

function branchInCi(commit: string, environment: NodeJS.ProcessEnv): string | undefined {
  if (environment.CI_COMMIT_SHA === commit) return environment.CI_COMMIT_REF_NAME;
  return environment.GITHUB_SHA === commit ? environment.GITHUB_REF_NAME?.replace(/^(\d+)\/merge$/, "#$1") : undefined;
}

const branchAt = (folder: string): string | undefined =>
  git(folder, "for-each-ref", "--points-at=HEAD", "--format=%(refname:lstrip=3)", "refs/remotes")
    ?.split("\n")
    .find((name) => name !== "HEAD");

/** The output of a command of Git. Undefined: it failed. */
export function git(cwd: string, ...args: string[]): string | undefined {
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
