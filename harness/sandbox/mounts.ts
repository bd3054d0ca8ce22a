// The shell script that isolates the files of a mount namespace:
//
// 1. Every mount becomes read-only.
// 2. An overlay covers the project, the home folder and the temporary folder. Its upper layer is in memory, and ends with the namespace.
// 3. The folders that the user or Holdfast may really change are mounted over that.
import { existsSync, readdirSync, readFileSync, readlinkSync, type Stats, statSync } from "node:fs";
import { join, relative } from "node:path";
import { shellLiteral as quote } from "../core/config/option.ts";
import { listFolder } from "../core/env-files.ts";
import { currentSandbox, SANDBOX_FILES, type SandboxSettings } from "./current.ts";
import { isWithin, resolveLinks } from "./guard/files.ts";

/** The kernel's own file systems hold no user data. */
const OF_KERNEL = /^\/(proc|sys|dev)(\/|$)/;
const MEMORY = "/dev/shm";

interface Mount {
  path: string;
  isWritable: boolean;
}

function listMounts(): Mount[] {
  const decode = (path: string) =>
    path.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
  return [...readFileSync("/proc/self/mountinfo", "utf8").matchAll(/^(?:\S+ ){4}(\S+) (r[ow])/gm)].map(
    ([, path, mode]) => ({ path: decode(path!), isWritable: mode === "rw" }),
  );
}

/**
 * The folders to overlay in place of this one. An overlay would hide the mounts below it, such as a container's volume for
 * node_modules. So a folder that has some stays read-only, and its subfolders get the overlays.
 */
function splitAtMounts(folder: string, mounts: readonly Mount[]): string[] {
  if (OF_KERNEL.test(folder)) return [];
  if (!mounts.some(({ path }) => path !== folder && isWithin(path, folder))) return [folder];
  return listFolder(folder).flatMap((entry) =>
    entry.isDirectory() ? splitAtMounts(join(folder, entry.name), mounts) : [],
  );
}

const statOf = (path: string): Stats | undefined => statSync(path, { throwIfNoEntry: false });
const isFolder = (path: string): boolean => statOf(path)?.isDirectory() ?? false;

const byDepth = (a: { path: string }, b: { path: string }): number => a.path.length - b.path.length;

/** @param readOnly the folders that stay real, but cannot be changed from inside */
export function writeMountScript(
  settings: SandboxSettings,
  sockets: readonly string[],
  readOnly: readonly string[],
): string {
  const mounts = listMounts();
  const writable = [...settings.writable, ...sockets].filter((path) => existsSync(path));
  const real = [...new Set([...writable, ...readOnly])];
  const bind = (path: string) => {
    const name = `real${real.indexOf(path)}`;
    return `${isFolder(path) ? "mkdir" : ": >"} ${name}; mount -nc --rbind ${quote(path)} ${name}`;
  };
  const covered = [...new Set(settings.protected)].filter((path) => existsSync(path));
  // A folder needs no overlay of its own if the nearest rule around it is another overlay.
  const nearestAround = (path: string) =>
    [...real, ...covered]
      .filter((other) => other !== path && isWithin(path, other))
      .sort((a, b) => b.length - a.length)[0];
  const outermost = covered.filter((path) => !real.includes(path) && !covered.includes(nearestAround(path) ?? ""));
  const overlays = outermost.filter(isFolder).flatMap((folder) => splitAtMounts(folder, mounts));
  const steps = [
    // Move these mounts, so that a program that empties its temporary folder cannot reach the real files through it.
    ...real.map((path, at) => ({ path, line: `mount -nc --move real${at} ${quote(path)}` })),
    ...outermost
      .filter((path) => !isFolder(path) || !overlays.includes(path))
      .map((path) => ({ path, line: `protect ${quote(path)}` })),
    ...overlays.map((path, at) => ({
      path,
      line: `overlay ${quote(path)} ${at} ${((statOf(path)?.mode ?? 0) & 0o7777).toString(8)}`,
    })),
  ];
  const layers = quote(join(settings.folder, SANDBOX_FILES.layers));
  return [
    // Other programs may remove a folder or a mount at any time, as they often do in the temporary folder.
    `protect() {
      failure=$(mount -n --rbind "$1" "$1" 2>&1 && mount -n -o remount,bind,ro "$1" 2>&1) || [ ! -e "$1" ] || { echo "$failure" >&2; false; }
    }`,
    'is_unmounted() { [ "$(mountpoint -q "$1" || echo $?)" = 32 ]; }',
    // Before Linux 5.11, only root can mount an overlay. The folder is then read-only.
    `overlay() {
      mkdir -m "$3" "upper$2" "work$2" && ln -s "$1" "lower$2"
      mount -nc -t overlay overlay -o "lowerdir=lower$2,upperdir=upper$2,workdir=work$2$attributes" "$1" 2> /dev/null || protect "$1"
    }`,
    'attributes=$(grep -q " 4294967295$" /proc/self/uid_map || echo ,userxattr)',
    `mount -n -t tmpfs -o mode=755 layers ${layers}`,
    `cd ${layers}`,
    ...real.filter((path) => writable.includes(path)).map(bind),
    ...[
      ...new Set(mounts.filter(({ path, isWritable }) => isWritable && !OF_KERNEL.test(path)).map(({ path }) => path)),
    ].map(
      // A mount that this user cannot reach needs no protection.
      (path) =>
        `mount -n -o remount,bind,ro ${quote(path)} 2> /dev/null || [ ! -r ${quote(path)} ] || is_unmounted ${quote(path)}`,
    ),
    // A bind mount copies the flags of its source, so these are read-only.
    ...real.filter((path) => !writable.includes(path)).map(bind),
    // Shared memory ends with the sandbox, even after a crash.
    ...(existsSync(MEMORY) && ![...real, ...covered].some((path) => isWithin(path, MEMORY))
      ? [`mount -n -t tmpfs memory ${MEMORY}`]
      : []),
    ...steps.sort(byDepth).map(({ line }) => line),
  ].join("\n");
}

/** The files below this folder that the sandbox's processes have written or deleted, apart from packages and caches. */
export function listChangedFiles(folder: string): string[] {
  const settings = currentSandbox();
  if (settings?.files !== "layered") return [];
  const layers = join(settings.folder, SANDBOX_FILES.layers);
  const real = resolveLinks(folder);
  const walk = (upper: string, lower: string): string[] =>
    listFolder(upper)
      .filter(({ name }) => !/^(\.|node_modules$|__pycache__$)/.test(name))
      .flatMap((entry) => {
        const [changed, path] = [join(upper, entry.name), join(lower, entry.name)];
        return entry.isDirectory() ? walk(changed, path) : [path];
      });
  return readdirSync(layers)
    .filter((name) => name.startsWith("lower"))
    .flatMap((name) => walk(join(layers, name.replace("lower", "upper")), readlinkSync(join(layers, name))))
    .filter((path) => isWithin(path, real))
    .map((path) => relative(real, path));
}
