// Decides what a sandbox mounts at each path. `mounts.ts` turns this into a script.
//
// A folder whose changes are thrown away gets one overlay. An overlay does not show the mounts below its folder, so
// those get layers of their own. In a user namespace, the kernel refuses to overlay a folder that has such mounts,
// because that would reveal what they hide. There, the overlay's lower layer is a copy of the folder's own files, and
// each subfolder gets a layer.
import { type Dirent, lstatSync, readFileSync, type Stats } from "node:fs";
import { join } from "node:path";
import { listFolder } from "../core/env-files.ts";
import { tryOr } from "../core/try-or.ts";
import { isWithin } from "./guard/files.ts";

export interface Mount {
  path: string;
  isWritable: boolean;
}

export type Placement =
  | { kind: "real" | "read-only" | "overlay"; path: string }
  /** `copied` entries are duplicated in the lower layer. The `mounted` ones only need a mount point there. */
  | { kind: "copy"; path: string; copied: string[]; mounted: string[] };

export interface LayoutRules {
  /** The existing paths that may really be changed. */
  real: readonly string[];
  /** The existing paths that stay real, but cannot be changed. */
  readOnly: readonly string[];
  /** The existing paths whose changes are thrown away. */
  layered: readonly string[];
  mounts: readonly Mount[];
  /** Whether an overlay may cover a folder that has mounts below it. Only the machine's root may do that. */
  canCoverMounts: boolean;
}

/** The kernel's own file systems hold no user data. */
export const OF_KERNEL = /^\/(proc|sys|dev)(\/|$)/;
/** Each mount takes about 3 ms. A folder that needs more, or has more entries to copy, is read-only instead. */
export const MAX_MOUNTS_PER_FOLDER = 64;
const MAX_COPIED_ENTRIES = 500;
/** The files of a copied folder are read-only beyond this total size, the largest first. */
const MAX_COPIED_BYTES = 32 * 2 ** 20;

export function listMounts(): Mount[] {
  const decode = (path: string) =>
    path.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
  return [...readFileSync("/proc/self/mountinfo", "utf8").matchAll(/^(?:\S+ ){4}(\S+) (r[ow])/gm)].map(
    ([, path, mode]) => ({ path: decode(path!), isWritable: mode === "rw" }),
  );
}

/** Undefined if the path is gone, or this user cannot reach it. */
export const statOf = (path: string): Stats | undefined => tryOr(() => lstatSync(path), undefined);
export const byDepth = (a: { path: string }, b: { path: string }): number => a.path.length - b.path.length;
const isBelow = (path: string, folder: string): boolean => path !== folder && isWithin(path, folder);

/** Returns the placements in the order in which they are mounted, so that the innermost rule decides for each path. */
export function planLayout(rules: LayoutRules): Placement[] {
  const placements: Placement[] = [
    ...rules.real.map((path) => ({ kind: "real" as const, path })),
    ...rules.readOnly
      .filter((path) => !rules.real.includes(path))
      .map((path) => ({ kind: "read-only" as const, path })),
  ];
  // A mount on the root folder would have no effect.
  const roots = rules.layered.flatMap((path) => (path === "/" ? listTopFolders() : [path]));
  for (const path of roots.toSorted((a, b) => a.length - b.length)) {
    const around = placements
      .filter((other) => isWithin(path, other.path))
      .toSorted(byDepth)
      .at(-1);
    if (around?.path === path || around?.kind === "overlay" || around?.kind === "copy") continue;
    const layers = planLayers(path, rules);
    placements.push(...(layers.length > MAX_MOUNTS_PER_FOLDER ? [{ kind: "read-only" as const, path }] : layers));
  }
  return placements.toSorted(byDepth);
}

const listTopFolders = (): string[] =>
  listFolder("/")
    .filter((entry) => entry.isDirectory() && !OF_KERNEL.test(`/${entry.name}`))
    .map(({ name }) => `/${name}`);

function planLayers(path: string, rules: LayoutRules): Placement[] {
  const stat = statOf(path);
  if (!stat || rules.real.includes(path) || rules.readOnly.includes(path)) return [];
  if (!stat.isDirectory()) return [{ kind: "read-only", path }];
  const below = [...new Set(rules.mounts.map((mount) => mount.path))].filter((other) => isBelow(other, path));
  if (below.length === 0 || rules.canCoverMounts) {
    // A mount inside another one, or inside a real folder, follows that one's rule.
    const around = [...below, ...rules.real, ...rules.readOnly].filter((outer) => isBelow(outer, path));
    const nearest = below.filter((inner) => !around.some((outer) => isBelow(inner, outer)));
    return [{ kind: "overlay", path }, ...nearest.flatMap((inner) => planLayers(inner, rules))];
  }
  const entries = listFolder(path);
  if (entries.length > MAX_COPIED_ENTRIES) return [{ kind: "read-only", path }];
  const { copied, mounted } = chooseCopies(path, entries);
  return [{ kind: "copy", path, copied, mounted }, ...mounted.flatMap((name) => planLayers(join(path, name), rules))];
}

function chooseCopies(folder: string, entries: readonly Dirent[]): { copied: string[]; mounted: string[] } {
  const stats = entries.flatMap(({ name }) => {
    const stat = statOf(join(folder, name));
    return stat ? [{ name, stat }] : [];
  });
  const [copied, mounted]: [string[], string[]] = [[], []];
  let bytes = 0;
  for (const { name, stat } of stats.toSorted((a, b) => a.stat.size - b.stat.size)) {
    bytes += stat.isFile() ? stat.size : 0;
    const isCopied = stat.isSymbolicLink() || (stat.isFile() && bytes <= MAX_COPIED_BYTES);
    (isCopied ? copied : mounted).push(name);
  }
  return { copied, mounted };
}
