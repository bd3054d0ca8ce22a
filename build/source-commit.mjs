import { spawnSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

/**
 * The commit of the sources, for a package that has no repository around it. Git writes it into `build/commit` of an
 * archive.
 */
export function sourceCommit(root) {
  const git = (...args) => spawnSync("git", args, { cwd: root, encoding: "utf8" }).stdout?.trim();
  const commit = existsSync(join(root, ".git")) && git("rev-parse", "HEAD");
  // `npm install` may rewrite the lock file before it builds.
  const changed = ["status", "--porcelain", "--untracked-files=no", "--", ":!package-lock.json"];
  if (commit) return { commit, dirty: Boolean(git(...changed)) };
  const archived = /^[0-9a-f]{40}/.exec(readFileSync(join(root, "build/commit"), "utf8"))?.[0];
  return { commit: archived ?? null, dirty: null };
}
