// The shell script that isolates the files of a mount namespace:
//
// 1. Every mount becomes read-only.
// 2. Overlays cover the project, the home folder and the temporary folder. Their upper layers are removed after the
// run.
// 3. The folders that the user or Holdfast may really change are mounted over that.
// 4. What the results folder already holds becomes read-only again.
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  statfsSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { release } from "node:os";
import { basename, dirname, join, relative } from "node:path";
import { shellLiteral as quote } from "../core/config/option.ts";
import { listFolder } from "../core/env-files.ts";
import { tryOr } from "../core/try-or.ts";
import { currentSandbox, SANDBOX_FILES, type SandboxSettings } from "./current.ts";
import { isWithin, resolveLinks } from "./guard/files.ts";
import { byDepth, listMounts, OF_KERNEL, type Placement, planLayout, statOf } from "./layout.ts";

const MEMORY = "/dev/shm";
/**
 * The magic numbers of ext4, XFS, Btrfs and F2FS. Other file systems are in memory, or may not work as an upper layer.
 */
const DISK_TYPES = [0xef53, 0x58465342, 0x9123683e, 0xf2f52010];
/**
 * The read-only view of the machine's files, in the folder of the layers. The mount of the sandbox's folder hides it.
 */
const ORIGINAL = "original";

/**
 * Whether an overlay can keep its changes in this folder. It copies a whole file when that changes, which could fill
 * the memory.
 */
export const isOnDisk = (folder: string): boolean => tryOr(() => DISK_TYPES.includes(statfsSync(folder).type), false);

export interface MountOptions {
  /** An empty folder for the layers. */
  store: string;
  /** The sockets that the user named. */
  sockets: readonly string[];
  /** The folders that stay real, but cannot be changed from inside. */
  readOnly: readonly string[];
  /** Whether the script runs as the machine's root, and not in a user namespace. */
  isMachineRoot: boolean;
}

/** Prepares the layers in `store`, and returns the script that mounts them. */
export function writeMountScript(settings: SandboxSettings, options: MountOptions): string {
  const { store, sockets, isMachineRoot } = options;
  const mounts = listMounts();
  const existing = (paths: readonly string[]) => [...new Set(paths)].filter((path) => existsSync(path));
  const real = existing([...settings.writable, ...sockets]);
  const layered = existing(settings.protected);
  const frozen = settings.frozen.filter((path) => !real.includes(path) && !layered.includes(path));
  // `mount --all` skips a path that is a mount point already.
  const isMounted = (path: string) => mounts.some((mount) => mount.path === path);
  const readOnly = existing([...options.readOnly, ...frozen.filter(isMounted)]);
  const placements = planLayout({ real, readOnly, layered, mounts, canCoverMounts: isMachineRoot });
  const steps = placements.map((placement, at) => ({ ...placement, line: prepare(placement, at, store) }));
  const stage = quote(join(settings.folder, SANDBOX_FILES.layers));
  const writableMounts = mounts.filter(({ path, isWritable }) => isWritable && !OF_KERNEL.test(path));
  mkdirSync(join(store, ORIGINAL));
  return [
    defineFunctions(isMachineRoot),
    isOnDisk(store)
      ? `mount -n --bind ${quote(store)} ${stage}`
      : `mount -n -t tmpfs -o mode=700 layers ${stage}; cp -RPp ${quote(store)}/. ${stage}`,
    `cd ${stage}`,
    // A bind mount copies the flags of its source, so these stay writable.
    ...placements.flatMap(({ kind, path }, at) =>
      kind === "real" ? `mount -nc --rbind ${quote(path)} real${at}` : [],
    ),
    ...new Set(writableMounts.map(({ path }) => `freeze ${quote(path)}`)),
    `mount -nc --rbind / ${ORIGINAL}`,
    // Shared memory ends with the sandbox, even after a crash.
    ...(existsSync(MEMORY) && !placements.some(({ path }) => isWithin(path, MEMORY))
      ? [`mount -n -t tmpfs memory ${MEMORY}`]
      : []),
    ...[...steps, ...freezeEntries(frozen, store)].toSorted(byDepth).map(({ line }) => line),
  ].join("\n");
}

function defineFunctions(isMachineRoot: boolean): string {
  // Without `volatile`, which Linux has since 5.10, the end of an overlay waits until its whole disk is synced.
  const isVolatile = release().localeCompare("5.10", "en", { numeric: true }) >= 0;
  const flags = `${isMachineRoot ? "" : ",userxattr"}${isVolatile ? ",volatile" : ""}`;
  // Other programs may remove a folder or a mount at any time, as they often do in the temporary folder. A path that
  // this user cannot reach needs no protection. Before Linux 5.11, only root can mount an overlay, and the folder is
  // then read-only.
  return `
    is_unmounted() { [ "$(mountpoint -q "$1" || echo $?)" = 32 ]; }
    freeze() { mount -n -o remount,bind,ro "$1" 2> /dev/null || [ ! -r "$1" ] || is_unmounted "$1"; }
    protect() {
      failure=$(mount -nc --rbind "${ORIGINAL}$1" "$1" 2>&1 && mount -n -o remount,bind,ro "$1" 2>&1) ||
        [ ! -r "${ORIGINAL}$1" ] || [ ! -e "$1" ] || { echo "$failure" >&2; false; }
    }
    overlay() {
      mount -nc -t overlay overlay -o "lowerdir=lower$2,upperdir=upper$2,workdir=work$2${flags}" "$1" 2> /dev/null || protect "$1"
    }`;
}

/**
 * Makes the files that one mount needs, and returns its line of the script.
 * @param at numbers the mount's files in the store
 */
function prepare(placement: Placement, at: number, store: string): string {
  const { path } = placement;
  const named = (name: string) => join(store, `${name}${at}`);
  if (placement.kind === "read-only") return `protect ${quote(path)}`;
  if (placement.kind === "real") {
    makeMountPoint(path, named("real"));
    return `mount -nc --move real${at} ${quote(path)}`;
  }
  for (const name of ["upper", "work"]) mkdirSync(named(name));
  chmodSync(named("upper"), (statOf(path)?.mode ?? 0o755) & 0o7777);
  symlinkSync(path, named("target"));
  if (placement.kind === "copy") copyEntries(placement, named("lower"));
  else symlinkSync(`${ORIGINAL}${path}`, named("lower"));
  return `overlay ${quote(path)} ${at}`;
}

function makeMountPoint(source: string, point: string): void {
  if (statOf(source)?.isDirectory()) mkdirSync(point);
  else writeFileSync(point, "");
}

function copyEntries({ path, copied, mounted }: Extract<Placement, { kind: "copy" }>, lower: string): void {
  mkdirSync(lower);
  for (const name of mounted) makeMountPoint(join(path, name), join(lower, name));
  for (const name of copied)
    try {
      cpSync(join(path, name), join(lower, name), { preserveTimestamps: true, verbatimSymlinks: true });
    } catch (error) {
      // The user's code could not read this file either.
      if (!/^(ENOENT|EACCES|EPERM)$/.test((error as NodeJS.ErrnoException).code ?? "")) throw error;
    }
}

/** A results folder may hold thousands of runs, so one process mounts them all. */
function freezeEntries(paths: readonly string[], store: string): { path: string; line: string }[] {
  const encode = (path: string) =>
    path.replace(/[ \t\n\\]/g, (one) => `\\${one.charCodeAt(0).toString(8).padStart(3, "0")}`);
  return [...Map.groupBy(paths, dirname)].map(([folder, entries], at) => {
    const table = entries.map((path) => `./${ORIGINAL}${encode(path)} ${encode(path)} none rbind,nofail\n`);
    writeFileSync(join(store, `fstab${at}`), table.join(""));
    // The slash sorts this after the folder's own mount, and before those of its entries.
    return { path: `${folder}/`, line: `mount -nc --all --fstab fstab${at}` };
  });
}

/** The files below this folder that the sandbox's processes have written or deleted, apart from packages and caches. */
export function listChangedFiles(
  folder: string,
  isIgnored = (name: string) => /^(\.|node_modules$|__pycache__$)/.test(name),
): string[] {
  const settings = currentSandbox();
  if (settings?.files !== "layered") return [];
  const layers = join(settings.folder, SANDBOX_FILES.layers);
  const real = resolveLinks(folder);
  const walk = (upper: string, lower: string): string[] =>
    listFolder(upper)
      .filter(({ name }) => !isIgnored(name))
      .flatMap((entry) => {
        const [changed, path] = [join(upper, entry.name), join(lower, entry.name)];
        return entry.isDirectory() ? walk(changed, path) : [path];
      });
  // A folder such as node_modules has a layer of its own if it is a mount, or lies beside one.
  const isOwnLayerIgnored = (target: string) => !settings.protected.includes(target) && isIgnored(basename(target));
  return readdirSync(layers)
    .filter((name) => name.startsWith("target"))
    .map((name) => ({ upper: join(layers, name.replace("target", "upper")), target: readlinkSync(join(layers, name)) }))
    .flatMap(({ upper, target }) => (isOwnLayerIgnored(target) ? [] : walk(upper, target)))
    .filter((path) => isWithin(path, real))
    .map((path) => relative(real, path));
}
