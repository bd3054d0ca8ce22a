import { statSync } from "node:fs";
import { relative, resolve, sep } from "node:path";
import { UsageError } from "../../core/errors.ts";
import { findSimulation, isBuiltInSimulation } from "./find.ts";

const SIMULATION_FILE = /\.sim\.[cm]?[jt]sx?$/;
const SKIPPED = ["node_modules", "harness-results"];

const statAt = (path: string) => statSync(path, { throwIfNoEntry: false });

/** Whether an argument is a folder or a glob, rather than a file or the name of a built-in simulation. */
export function isFolderOrGlob(text: string, cwd: string): boolean {
  if (isBuiltInSimulation(text)) return false;
  const found = statAt(resolve(cwd, text)) ?? statAt(resolve(cwd, text.replace(/#[\w$]+$/, "")));
  return found ? found.isDirectory() : /[*?[{]/.test(text);
}

/**
 * Expands files, folders and globs to unique simulation names, in a deterministic order.
 * @throws UsageError if an argument matches no simulation
 */
export async function listSimulations(given: readonly string[], cwd: string): Promise<string[]> {
  const names = new Map<string, string>();
  for (const text of given)
    for (const one of isFolderOrGlob(text, cwd) ? await findFiles(text, cwd) : [text]) {
      const { name, file, member } = findSimulation(one, cwd);
      if (!names.has(`${file}#${member}`)) names.set(`${file}#${member}`, name);
    }
  return [...names.values()];
}

async function findFiles(text: string, cwd: string): Promise<string[]> {
  const { glob } = await import("tinyglobby");
  const isFolder = statAt(resolve(cwd, text)) !== undefined;
  const base = isFolder ? resolve(cwd, text) : cwd;
  const found = await glob(isFolder ? "**/*.sim.*" : [text, `${text.replace(/\/$/, "")}/**/*.sim.*`], {
    cwd: base,
    absolute: true,
    expandDirectories: false,
    ignore: SKIPPED.map((name) => `**/${name}/**`),
  });
  // Filter out skipped folders again, because the glob's `ignore` patterns do not apply to matches outside the base
  // folder.
  const isSkipped = (path: string) =>
    relative(base, path)
      .split(sep)
      .some((name) => SKIPPED.includes(name));
  const files = found.filter((path) => SIMULATION_FILE.test(path) && !isSkipped(path)).sort();
  if (files.length > 0) return files;
  const where = isFolder ? `in the folder ${base}` : `that matches "${text}" in ${cwd}`;
  throw new UsageError(
    `There is no simulation ${where}. Give simulation files names like orders.sim.ts, or pass their paths.`,
    {
      code: "NO_FILE",
    },
  );
}
