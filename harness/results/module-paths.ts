// A stored plan names the user's modules by their paths within the project, so that it replays in another checkout.
// In memory, a module's path is always absolute.
import { existsSync } from "node:fs";
import { basename, dirname, isAbsolute, relative, resolve, sep } from "node:path";

const isInside = (folder: string, path: string): boolean => relative(folder, path).split(sep)[0] !== "..";

/**
 * Makes the paths of a plan's modules relative to the project. Modules outside the project keep their absolute paths.
 */
export function withRelativeModulePaths<Plan>(plan: Plan, project: string, runFolder: string): Plan {
  // Results outside the project could not lead back to it.
  if (!isInside(project, runFolder)) return plan;
  return mapModulePaths(plan, (path) =>
    isAbsolute(path) && isInside(project, path) ? `./${relative(project, path)}` : path,
  );
}

/** Resolves the relative module paths of the plan that was read from `file`. */
export function withAbsoluteModulePaths<Plan>(plan: Plan, file: string): Plan {
  const above = listFoldersAbove(resolve(file));
  const results = above.find((folder) => basename(folder) === "harness-results");
  // A plan among a project's results belongs to that project. A copy belongs to the project in which the command runs.
  const projects = [...(results === undefined ? [] : [dirname(results)]), process.cwd(), ...above];
  return mapModulePaths(plan, (path) => {
    if (!path.startsWith("./")) return path;
    const places = projects.map((project) => resolve(project, path));
    return places.find((place) => existsSync(place.replace(/#[\w-]+$/, ""))) ?? places[0]!;
  });
}

/**
 * Finds a module that a stored plan names by its absolute path in another checkout: the longest end of that path that
 * exists in the working folder.
 */
export function findMovedModule(path: string): string | undefined {
  return listFoldersAbove(path)
    .map((folder) => resolve(relative(folder, path)))
    .findLast((place) => existsSync(place));
}

/** The ancestors of a path, beginning with its own folder. */
const listFoldersAbove = (path: string): string[] =>
  dirname(path) === path ? [] : [dirname(path), ...listFoldersAbove(dirname(path))];

/**
 * Changes the `path` of every `ModuleRef` in a plan. A module's `options` are the user's data, and stay as they are.
 */
function mapModulePaths<Value>(value: Value, change: (path: string) => string): Value {
  if (Array.isArray(value)) return value.map((item) => mapModulePaths(item, change)) as Value;
  if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) !== Object.prototype) return value;
  const fields = Object.entries(value).map(([key, field]) => {
    if (key === "path" && typeof field === "string" && "name" in value) return [key, change(field)];
    return [key, key === "options" ? field : mapModulePaths(field, change)];
  });
  return Object.fromEntries(fields) as Value;
}
