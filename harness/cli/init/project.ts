// What a workflow must know of the project that it tests.

import { existsSync, readFileSync, realpathSync } from "node:fs";
import { basename, dirname, join, relative, resolve, sep } from "node:path";
import { readManifest } from "../../commands/manifest.ts";
import { tryRunGit } from "../../commands/version.ts";

export interface Project {
  /** The top of the repository. All other paths are relative to it. */
  root: string;
  /** Where the commands run. */
  folder: string;
  branch: string;
  /** The input of `actions/setup-node` that chooses the version. */
  node: Record<string, string>;
  install: { command: string; folder: string };
  build: string | undefined;
  /** Dependencies on local files that a fresh clone will not have. */
  missingPackages: MissingPackage[];
}

export interface MissingPackage {
  name: string;
  path: string;
  reason: "outside the repository" | "ignored by git";
}

/** Node has no Corepack from version 25 on. */
const COREPACK = "(command -v corepack || npm install --global corepack) && corepack enable";

const MANAGERS = [
  { name: "pnpm", lockFiles: ["pnpm-lock.yaml"], install: `${COREPACK} && pnpm install --frozen-lockfile` },
  { name: "yarn", lockFiles: ["yarn.lock"], install: `${COREPACK} && yarn install --frozen-lockfile` },
  {
    name: "bun",
    lockFiles: ["bun.lock", "bun.lockb"],
    install: "npm install --global bun && bun install --frozen-lockfile",
  },
  { name: "npm", lockFiles: ["package-lock.json", "npm-shrinkwrap.json"], install: "npm ci" },
] as const;

export function readProject(cwd: string): Project {
  const here = realpathSync(cwd);
  const root = tryRunGit(here, "rev-parse", "--show-toplevel") ?? here;
  const fromRoot = (path: string) => relative(root, path).replaceAll(sep, "/") || ".";
  const folders = listFoldersUpTo(root, here);
  const { name, install, folder } = findManager(folders);
  const versionFile = folders.map(findVersionFile).find((file) => file !== undefined);
  return {
    root,
    folder: fromRoot(here),
    branch: findMainBranch(here),
    node:
      versionFile && !pinsOlderNode(versionFile)
        ? { "node-version-file": fromRoot(versionFile) }
        : { "node-version": process.versions.node.split(".")[0]! },
    install: { command: install, folder: fromRoot(folder) },
    build: readManifest(here).scripts.build && `${name} run build`,
    missingPackages: [...new Set([here, folder])].flatMap((one) => findMissingPackages(one, root)),
  };
}

function findMissingPackages(folder: string, root: string): MissingPackage[] {
  const { dependencies, devDependencies } = readManifest(folder);
  return Object.entries({ ...dependencies, ...devDependencies }).flatMap(([name, source]): MissingPackage[] => {
    const path = /^(?:(?:git\+)?file:(?:\/\/)?|link:|(?=\.{0,2}\/|~\/))([^#]+)/.exec(source)?.[1];
    if (path === undefined) return [];
    const isOutside = path.startsWith("~/") || relative(root, resolve(folder, path)).split(sep)[0] === "..";
    if (isOutside) return [{ name, path, reason: "outside the repository" }];
    return tryRunGit(folder, "check-ignore", "--", path) ? [{ name, path, reason: "ignored by git" }] : [];
  });
}

const listFoldersUpTo = (root: string, folder: string): string[] =>
  relative(root, folder) === "" || dirname(folder) === folder
    ? [folder]
    : [folder, ...listFoldersUpTo(root, dirname(folder))];

/** The nearest lock file decides. Beside the lock files of several managers, the field `packageManager` does. */
function findManager(folders: readonly string[]): { name: string; install: string; folder: string } {
  for (const folder of folders) {
    const used = MANAGERS.filter(({ lockFiles }) => lockFiles.some((file) => existsSync(join(folder, file))));
    const manager = used.find(({ name }) => readManifest(folder).packageManager?.startsWith(`${name}@`)) ?? used[0];
    if (manager) return { ...manager, folder };
  }
  return { name: "npm", install: "npm install", folder: folders[0]! };
}

function findVersionFile(folder: string): string | undefined {
  const { volta, engines } = readManifest(folder);
  const names = [".nvmrc", ".node-version", ...((volta ?? engines) ? ["package.json"] : [])];
  return names.map((name) => join(folder, name)).find((file) => existsSync(file));
}

/** The major version that `engines` in package.json requires. */
const OLDEST_NODE = 26;

/** Whether `actions/setup-node` would install a Node on which Holdfast does not run. It takes the newest version that a range allows. */
function pinsOlderNode(file: string): boolean {
  const { volta, engines } = readManifest(dirname(file));
  const pinned =
    basename(file) === "package.json" ? (Object(volta).node ?? Object(engines).node) : readFileSync(file, "utf8");
  const newest = String(pinned).split("||").at(-1)!.trim();
  return Number(/^[\^~=v]*(\d+)/.exec(newest)?.[1]) < OLDEST_NODE;
}

/** The user is likely on a branch of their own, so that one comes last. */
function findMainBranch(cwd: string): string {
  const ofRemote = tryRunGit(cwd, "symbolic-ref", "--short", "refs/remotes/origin/HEAD")?.replace(/^origin\//, "");
  const usual = () => ["main", "master"].find((name) => tryRunGit(cwd, "rev-parse", "--verify", `refs/heads/${name}`));
  return ofRemote || usual() || tryRunGit(cwd, "branch", "--show-current") || "main";
}
