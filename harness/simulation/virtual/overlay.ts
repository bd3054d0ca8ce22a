import fs from "node:fs";
import { createRequire } from "node:module";
import { devNull } from "node:os";
import { dirname, join, resolve } from "node:path";
import { tryOr } from "../../core/try-or.ts";
import { refuseCall, replace } from "../node/escapes.ts";

/** The real working directory, captured before `process.cwd` is patched to return each simulated process's own. */
export const TRUE_CWD = process.cwd();
const MAX_COPIED_BYTES = 64 * 2 ** 20;
const MAX_LINKS = 40;

/** Like `lstat`, but returns undefined if the path does not exist or passes through a regular file. */
function lstatIn(files: typeof fs, path: string): fs.Stats | undefined {
  return tryOr(() => files.lstatSync(path, { throwIfNoEntry: false }), undefined);
}

function makeMemory(): typeof fs {
  const made = createRequire(import.meta.url)("memfs").memfs({}, TRUE_CWD);
  const memory: typeof fs = made.fs;
  // Apply the umask, which memfs ignores. Some programs reject key or config files that are world-writable.
  replace(made.vol._core, "createNode", (args, create) => {
    args[0] = Number(args[0]) & ~process.umask();
    return create();
  });
  // Libraries such as `etag` ask whether a value is an instance of `fs.Stats`.
  Object.setPrototypeOf(memory.Stats.prototype, fs.Stats.prototype);
  return memory;
}

const canCopy = (stats: fs.Stats): boolean =>
  stats.isDirectory() || stats.isSymbolicLink() || (stats.isFile() && stats.size <= MAX_COPIED_BYTES);

/** A copy-on-write, in-memory layer over the real file system. Use it within `withRealFileSystem`. */
export class Overlay {
  /**
   * The in-memory file system. The memfs package is loaded lazily at this point, because most simulations write no
   * files.
   */
  readonly memory = makeMemory();
  /** The paths that were copied into memory. They hide the real files, even after the copy is deleted. */
  private readonly copied = new Set<string>();

  /** Whether the in-memory layer, rather than the real disk, is authoritative for this path. */
  covers(path: string): boolean {
    return this.copied.has(path) || this.stat(path) !== undefined;
  }

  stat(path: string): fs.Stats | undefined {
    return lstatIn(this.memory, path);
  }

  /** Whether the path is a real file that cannot be copied into memory, such as a device or a very large file. */
  isOnlyOnDisk(path: string): boolean {
    const stats = this.covers(path) ? undefined : lstatIn(fs, path);
    return stats !== undefined && !canCopy(stats);
  }

  /**
   * Resolves an absolute path's symbolic links, and copies the directories and links along it into memory.
   * @param follows whether to also resolve a link in the last component
   */
  locate(path: string, follows: boolean, links = 0): string {
    const parent = dirname(path);
    if (parent === path) return path;
    const folder = this.locate(parent, true, links);
    this.copy(folder);
    const entry = join(folder, path.slice(parent.length));
    if (!follows || links > MAX_LINKS) return entry;
    const stats = this.covers(entry) ? this.stat(entry) : lstatIn(fs, entry);
    if (!stats?.isSymbolicLink()) return entry;
    this.copy(entry);
    return this.locate(resolve(folder, this.memory.readlinkSync(entry)), true, links + 1);
  }

  /** Copies a path that `locate` has resolved from disk into memory, including directory contents down to `depth`. */
  copy(path: string, depth = 0): void {
    if (path === devNull) this.memory.writeFileSync(path, "");
    if (!this.covers(path)) this.copyEntry(path);
    if (depth === 0 || !this.stat(path)?.isDirectory() || !lstatIn(fs, path)?.isDirectory()) return;
    for (const name of fs.readdirSync(path)) this.copy(join(path, name), depth - 1);
  }

  private copyEntry(path: string): void {
    const { memory } = this;
    const stats = lstatIn(fs, path);
    if (!stats || !this.stat(dirname(path))?.isDirectory()) return;
    if (!canCopy(stats))
      refuseCall(
        `fs on ${path}`,
        "A simulation can change only folders, links and regular files of up to 64 MiB. Use another path.",
      );
    const mode = stats.mode & 0o777;
    if (stats.isSymbolicLink()) memory.symlinkSync(fs.readlinkSync(path), path);
    else {
      if (stats.isDirectory()) memory.mkdirSync(path);
      else memory.writeFileSync(path, fs.readFileSync(path));
      // A folder stays writable, because its entries are copied into it later.
      memory.chmodSync(path, stats.isDirectory() ? mode | 0o700 : mode);
      memory.utimesSync(path, stats.atime, stats.mtime);
    }
    this.copied.add(path);
  }

  /** Lists a directory that `locate` has resolved, merging its in-memory and on-disk entries. */
  list(folder: string, options: never): unknown[] {
    const nameOf = (entry: string | fs.Dirent) => String((entry as fs.Dirent).name ?? entry);
    const inMemory = this.memory.readdirSync(folder, options);
    const onDisk = lstatIn(fs, folder)?.isDirectory() ? fs.readdirSync(folder, options) : [];
    return [...inMemory, ...onDisk.filter((entry) => !this.covers(join(folder, nameOf(entry))))].sort((a, b) =>
      nameOf(a) < nameOf(b) ? -1 : 1,
    );
  }
}
