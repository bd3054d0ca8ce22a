// Refuses changes to the user's files. It covers `node:fs` and `node:sqlite`; `processes.ts` refuses the code that
// could bypass it.
import fs from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { tryOr } from "../../core/try-or.ts";
import type { SandboxSettings } from "../current.ts";
import { isOwnCall, listCallers, realFs, recordRefusal } from "./report.ts";
import { guardSqlite } from "./sqlite.ts";

/** The functions that change files, with the positions of the paths that they change. */
const CHANGED_PATHS: Readonly<Record<string, readonly number[]>> = {
  open: [0],
  writeFile: [0],
  appendFile: [0],
  truncate: [0],
  mkdir: [0],
  mkdtemp: [0],
  mkdtempDisposable: [0],
  mkstemp: [0],
  rm: [0],
  rmdir: [0],
  unlink: [0],
  rename: [0, 1],
  copyFile: [1],
  cp: [1],
  link: [0, 1],
  symlink: [1],
  chmod: [0],
  lchmod: [0],
  chown: [0],
  lchown: [0],
  utimes: [0],
  lutimes: [0],
};
/** The functions that act on a symbolic link itself, and not on its target. */
const KEEPS_LINK = /^(rm|rmdir|unlink|rename|symlink|l(chmod|chown|utimes))$/;
const HOLDS_NO_DATA = [
  /^\/dev\/(null|zero|tty|std(out|err)|fd\/\d+|pts\/\d+)$/,
  /^\/proc\/(self|\d+)\//,
  // The run's PostgreSQL keeps its files in memory.
  /^\/dev\/shm\/holdfast-/,
  // Compilers and test runners need their caches, and can make them again.
  /\/node_modules\/\.(cache|vite|vite-temp)(\/|$)/,
  /\/__pycache__(\/|$)/,
];
export const holdsNoData = (path: string): boolean => HOLDS_NO_DATA.some((pattern) => pattern.test(path));
const { O_WRONLY, O_RDWR, O_CREAT, O_TRUNC } = fs.constants;

export const isWithin = (path: string, folder: string): boolean =>
  path === folder || path.startsWith(folder.endsWith("/") ? folder : `${folder}/`);

/** The real path of a file that may not exist yet. */
export const resolveLinks = (path: string): string =>
  tryOr(() => realFs.realpathSync.native(path), undefined) ??
  (dirname(path) === path ? path : join(resolveLinks(dirname(path)), basename(path)));

export type FileRules = Pick<SandboxSettings, "writable" | "protected" | "frozen">;

/** Whether a real path may be changed. The innermost rule decides. */
export function isWritable(path: string, settings: FileRules): boolean {
  const depth = (folders: readonly string[]) =>
    Math.max(-1, ...folders.filter((folder) => isWithin(path, folder)).map(({ length }) => length));
  return holdsNoData(path) || depth(settings.writable) > Math.max(depth(settings.protected), depth(settings.frozen));
}

const opensForWriting = (flags: unknown): boolean =>
  typeof flags === "number"
    ? (flags & (O_WRONLY | O_RDWR | O_CREAT | O_TRUNC)) !== 0
    : /^\w*[wa+]/.test(typeof flags === "string" ? flags : "");

/** Undefined for a file descriptor, whose `open` was checked. */
function readPath(given: unknown): string | undefined {
  if (given instanceof URL) return fileURLToPath(given);
  return typeof given === "string" || Buffer.isBuffer(given) ? resolve(String(given)) : undefined;
}

/** The errors of a read-only mount, and of an overlay that cannot copy another user's file. */
const REFUSED_BY_MOUNT = /^(EROFS|EOVERFLOW)$/;

/** With namespaces, the kernel refuses the writes. This records them, in case the program swallows the error. */
export function recordRefusedWrites(settings: SandboxSettings): void {
  function record(error: unknown, name: string, args: readonly unknown[]): void {
    if (!REFUSED_BY_MOUNT.test(String(Object(error).code))) return;
    const callers = listCallers();
    const paths = CHANGED_PATHS[name]!.flatMap((position) => readPath(args[position]) ?? []).map(resolveLinks);
    const target = paths.findLast((path) => !isWritable(path, settings));
    if (target && !isOwnCall(callers, settings)) recordRefusal({ action: "write", target }, callers, settings);
  }
  function wrap(
    owner: object,
    key: string,
    call: (run: (args: unknown[]) => unknown, args: unknown[]) => unknown,
  ): void {
    const real: unknown = Reflect.get(owner, key);
    if (typeof real !== "function") return;
    const apply = (_: unknown, self: unknown, args: unknown[]) =>
      // Most calls of `open` only read.
      key.startsWith("open") && !opensForWriting(args[1])
        ? Reflect.apply(real, self, args)
        : call((given) => Reflect.apply(real, self, given), args);
    Reflect.set(owner, key, new Proxy(real, { apply }));
  }
  for (const name of Object.keys(CHANGED_PATHS)) {
    const rethrow = (error: unknown, args: unknown[]): never => {
      record(error, name, args);
      throw error;
    };
    wrap(fs.promises, name, (run, args) => (run(args) as Promise<unknown>).catch((error) => rethrow(error, args)));
    wrap(fs, `${name}Sync`, (run, args) => {
      try {
        return run(args);
      } catch (error) {
        return rethrow(error, args);
      }
    });
    wrap(fs, name, (run, args) => {
      const done = args.at(-1);
      if (typeof done !== "function") return run(args);
      return run([
        ...args.slice(0, -1),
        (...results: unknown[]) => {
          record(results[0], name, args);
          done(...results);
        },
      ]);
    });
  }
}

export function guardFiles(settings: SandboxSettings): void {
  function findRefusal(name: string, args: readonly unknown[]): Error | undefined {
    if (name === "open" && !opensForWriting(args[1])) return undefined;
    for (const path of CHANGED_PATHS[name]!.flatMap((position) => readPath(args[position]) ?? [])) {
      const target = KEEPS_LINK.test(name) ? join(resolveLinks(dirname(path)), basename(path)) : resolveLinks(path);
      if (holdsNoData(path) || isWritable(target, settings)) continue;
      // Programs often make a folder that exists, or remove a file that does not. That changes nothing.
      const exists = tryOr(() => Boolean(realFs.lstatSync(target)), false);
      if (exists ? name === "mkdir" : /^(rm|rmdir|unlink)$/.test(name)) continue;
      const message = recordRefusal({ action: "write", target }, listCallers(), settings);
      return Object.assign(new Error(`EROFS: ${message}`), { code: "EROFS", syscall: name, path });
    }
    return undefined;
  }

  function guard(owner: object, key: string, name: string, fail: (error: Error, args: unknown[]) => unknown): void {
    const real: unknown = Reflect.get(owner, key);
    if (typeof real !== "function") return;
    const apply = (_: unknown, self: unknown, args: unknown[]) => {
      const refusal = findRefusal(name, args);
      return refusal ? fail(refusal, args) : Reflect.apply(real, self, args);
    };
    Reflect.set(owner, key, new Proxy(real, { apply }));
  }

  for (const name of Object.keys(CHANGED_PATHS)) {
    guard(fs, name, name, (error, args) => process.nextTick(args.at(-1) as () => void, error));
    guard(fs.promises, name, name, (error) => Promise.reject(error));
    guard(fs, `${name}Sync`, name, (error) => {
      throw error;
    });
  }
  guardSqlite((path) => findRefusal("writeFile", [path]));
}
