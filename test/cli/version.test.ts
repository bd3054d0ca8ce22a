import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { readTestedCodeRevision } from "../../harness/commands/version.ts";

let folder: string;
let commits: string[];
const git = (cwd: string, ...args: string[]) =>
  execFileSync("git", ["-c", "user.name=t", "-c", "user.email=t@example.org", ...args], {
    cwd,
    encoding: "utf8",
  }).trim();

/** Creates a repository on the branch `feature`, and next to it a detached checkout of its first commit, as CI does. */
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-code-"));
  const head = join(folder, "head");
  mkdirSync(head);
  git(head, "init", "-q", "-b", "feature");
  writeFileSync(join(head, "lock.ts"), "1");
  git(head, "add", ".");
  git(head, "commit", "-qm", "one");
  git(head, "worktree", "add", "-q", "--detach", "../base");
  writeFileSync(join(head, "lock.ts"), "2");
  git(head, "commit", "-qam", "two");
  commits = [git(join(folder, "base"), "rev-parse", "HEAD"), git(head, "rev-parse", "HEAD")];
});

afterAll(() => rmSync(folder, { recursive: true, force: true }));

const facts = (argv: string[], environment = {}) =>
  readTestedCodeRevision(argv, { cwd: join(folder, "head"), environment });

test("a result records the Git branch and commit of the working directory, or of the module under test", () => {
  const [base, head] = commits;
  expect(facts(["lock", "--lock", "set-nx"])).toEqual({ commit: head, branch: "feature", dirty: false });
  expect(facts(["lock", "--lock", "../base/lock.ts(retries=3)"])).toEqual({ commit: base, branch: null, dirty: false });
});

test("a detached HEAD takes its branch name from CI variables only if the commit matches", () => {
  const ofPullRequest = { GITHUB_SHA: commits[0], GITHUB_REF_NAME: "42/merge" };
  expect(facts(["lock", "--lock=../base/lock.ts"], ofPullRequest)?.branch).toBe("#42");
  const ofAnother = { GITHUB_SHA: commits[1], GITHUB_REF_NAME: "42/merge" };
  expect(facts(["lock", "--lock=../base/lock.ts"], ofAnother)?.branch).toBeNull();
});

test("no branch or commit is recorded outside a Git repository", () => {
  expect(readTestedCodeRevision(["lock"], { cwd: folder, environment: {} })).toBeUndefined();
});
