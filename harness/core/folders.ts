import { accessSync, constants, existsSync, lstatSync, mkdirSync, mkdtempSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";

/** The folder of this package. The running code can be the sources or the built files. */
export function packageRoot(from: string = dirname(fileURLToPath(import.meta.url))): string {
  const manifest = join(from, "package.json");
  if (existsSync(manifest) && nameIn(manifest) === "holdfast") return from;
  const above = dirname(from);
  if (above === from) throw new Error("Holdfast cannot find its own package.json. Reinstall the package.");
  return packageRoot(above);
}

/** Cached, because describing a counterexample looks it up for each stack frame of each message. */
let distFolder: string | undefined;

/** The path of a built file, such as `harness/core/supervisor/entry.js`. Child processes use built files. */
export function resolveDistFile(path: string): string {
  distFolder ??= join(packageRoot(), "dist");
  return join(distFolder, path);
}

function nameIn(manifest: string): unknown {
  return (JSON.parse(readFileSync(manifest, "utf8")) as { name?: unknown }).name;
}

/**
 * The folder for downloads that later runs use again: $HOLDFAST_CACHE, or $XDG_CACHE_HOME/holdfast, or
 * ~/.cache/holdfast. If nothing can be written there, it is a new temporary folder to which only this user can write.
 */
export function cacheFolder(env: NodeJS.ProcessEnv = process.env, temporary: string = tmpdir()): string {
  const lasting = persistentCacheFolder(env);
  if (lasting !== undefined) return lasting;
  const own = join(temporary, `holdfast-cache-${process.getuid?.() ?? "user"}`);
  // The cache contains executables, so never use a folder that another user can write to.
  return isWritable(own) && isOurs(own) ? own : mkdtempSync(join(temporary, "holdfast-cache-"));
}

/** Like `cacheFolder`, but returns undefined instead of a temporary folder. For files that are quick to make again. */
export function persistentCacheFolder(env: NodeJS.ProcessEnv = process.env): string | undefined {
  const wanted = wantedFolder(env);
  return wanted !== undefined && isWritable(wanted) ? wanted : undefined;
}

function wantedFolder(env: NodeJS.ProcessEnv): string | undefined {
  if (env.HOLDFAST_CACHE) return env.HOLDFAST_CACHE;
  if (env.XDG_CACHE_HOME?.startsWith("/")) return join(env.XDG_CACHE_HOME, "holdfast");
  return env.HOME ? join(env.HOME, ".cache/holdfast") : undefined;
}

function isWritable(folder: string): boolean {
  try {
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    accessSync(folder, constants.W_OK | constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

function isOurs(folder: string): boolean {
  const stat = lstatSync(folder);
  return stat.isDirectory() && stat.uid === process.getuid?.() && (stat.mode & 0o022) === 0;
}

/** Whether a lock, queue or job ships with Holdfast. */
export const isBuiltInWorkload = ({ path }: { path: string }): boolean => path.startsWith(resolveDistFile("workloads"));
