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
  /** The words that start the project's own copy of Holdfast. */
  harness: string;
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

// --no-install: if holdfast is missing in package.json, npx must not fetch another package named "harness".
const NPX = "npx --no-install harness";

const MANAGERS = [
  {
    name: "pnpm",
    lockFiles: ["pnpm-lock.yaml"],
    install: `${COREPACK} && pnpm install --frozen-lockfile`,
    harness: "pnpm exec harness",
  },
  { name: "yarn", lockFiles: ["yarn.lock"], install: `${COREPACK} && yarn install --frozen-lockfile`, harness: NPX },
  {
    name: "bun",
    lockFiles: ["bun.lock", "bun.lockb"],
    install: "npm install --global bun && bun install --frozen-lockfile",
    harness: NPX,
  },
  { name: "npm", lockFiles: ["package-lock.json", "npm-shrinkwrap.json"], install: "npm ci", harness: NPX },
] as const;

export function readProject(cwd: string): Project {
  const here = realpathSync(cwd);
  const root = tryRunGit(here, "rev-parse", "--show-toplevel") ?? here;
  const fromRoot = (path: string) => relative(root, path).replaceAll(sep, "/") || ".";
  const folders = listFoldersUpTo(root, here);
  const { name, install, harness, folder } = findManager(folders);
  const versionFile = folders.map(findVersionFile).find((file) => file !== undefined);
  return {
    root,
    folder: fromRoot(here),
    branch: findMainBranch(here),
    node:
      versionFile && pinsCurrentNode(versionFile)
        ? { "node-version-file": fromRoot(versionFile) }
        : { "node-version": process.versions.node.split(".")[0]! },
    install: { command: install, folder: fromRoot(folder) },
    harness,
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

interface Manager {
  name: string;
  install: string;
  harness: string;
  /** The folder with the lock file. */
  folder: string;
}

/**
 * Since version 2, Yarn has no node_modules by default, so npx finds nothing. Corepack's default is still version 1.
 */
function adaptToModernYarn(manager: Manager, here: string): Manager {
  const { name, folder } = manager;
  if (name !== "yarn" || !/^__metadata:/m.test(readFileSync(join(folder, "yarn.lock"), "utf8"))) return manager;
  const choose = readManifest(folder).packageManager ? [] : ["corepack install --global yarn@stable"];
  const { dependencies, devDependencies } = readManifest(here);
  const isOwn = here === folder || "holdfast" in { ...dependencies, ...devDependencies };
  return {
    ...manager,
    install: [COREPACK, ...choose, "yarn install --immutable"].join(" && "),
    harness: `yarn run ${isOwn ? "" : "--top-level "}--binaries-only harness`,
  };
}

/** The nearest lock file decides. Beside the lock files of several managers, the field `packageManager` does. */
function findManager(folders: readonly string[]): Manager {
  for (const folder of folders) {
    const used = MANAGERS.filter(({ lockFiles }) => lockFiles.some((file) => existsSync(join(folder, file))));
    const manager = used.find(({ name }) => readManifest(folder).packageManager?.startsWith(`${name}@`)) ?? used[0];
    if (manager) return adaptToModernYarn({ ...manager, folder }, folders[0]!);
  }
  return { name: "npm", install: "npm install", harness: NPX, folder: folders[0]! };
}

function findVersionFile(folder: string): string | undefined {
  const { volta, engines } = readManifest(folder);
  const names = [".nvmrc", ".node-version", ...((volta ?? engines) ? ["package.json"] : [])];
  return names.map((name) => join(folder, name)).find((file) => existsSync(file));
}

/** The major version that `engines` in package.json requires. */
const OLDEST_NODE = 26;

/**
 * Whether Holdfast runs on every Node that this file allows. `actions/setup-node` prefers a version that the runner
 * already has.
 */
function pinsCurrentNode(file: string): boolean {
  const { volta, engines } = readManifest(dirname(file));
  const pinned =
    basename(file) === "package.json" ? (Object(volta).node ?? Object(engines).node) : readFileSync(file, "utf8");
  return String(pinned)
    .split("||")
    .every((range) => Number(/^\s*[\^~>=v]*\s*(\d+)/.exec(range)?.[1]) >= OLDEST_NODE);
}

/** The user is likely on a branch of their own, so that one comes last. */
function findMainBranch(cwd: string): string {
  const ofRemote = tryRunGit(cwd, "symbolic-ref", "--short", "refs/remotes/origin/HEAD")?.replace(/^origin\//, "");
  const usual = () => ["main", "master"].find((name) => tryRunGit(cwd, "rev-parse", "--verify", `refs/heads/${name}`));
  return ofRemote || usual() || tryRunGit(cwd, "branch", "--show-current") || "main";
}
