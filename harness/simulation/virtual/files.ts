import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { dirname, isAbsolute, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { usesRealFileSystem, withRealFileSystem, withSimulatedFileSystem } from "../../core/disk.ts";
import { loadBuiltinQuietly } from "../../core/quiet-builtin.ts";
import { captureDeepStack } from "../../traffic/places/caller.ts";
import { confinement } from "../node/confinement.ts";
import { refuseCall, replace } from "../node/escapes.ts";
import { Overlay, TRUE_CWD } from "./overlay.ts";

// The simulated file system: each schedule reads from the real disk, and writes to memory. Only the synchronous
// functions of `node:fs` are replaced, because its asynchronous functions and streams are redirected to them (see
// `escapes.ts`).

const words = (text: string): ReadonlySet<string> => new Set(text.split(" "));
const READS = words("access exists lstat stat readFile readdir opendir readlink realpath read readv fstat");
const WITH_TWO_PATHS = words("copyFile cp link rename");
/** The `fs` operations that act on a symbolic link itself, without following it. */
const ON_LINKS = words("lstat readlink lchmod lchown lutimes unlink rm rmdir rename link symlink mkdir mkdtemp");
const ON_TREES = words("rm rename cp");
const OUTPUTS: Readonly<Record<string, number>> = { "/dev/stdout": 1, "/dev/stderr": 2 };
/** File descriptors from this value up belong to memfs, which allocates downwards from 2 ** 31. */
const MIN_MEMORY_DESCRIPTOR = 2 ** 30;
const ADVICE =
  "This call would use the real disk, and a simulation keeps its files in memory. Remove it from the simulation.";

/** The in-memory file changes of one simulated machine. */
export interface FileSpace {
  overlay: Overlay | undefined;
  /** The paths that this schedule has changed. */
  readonly changed: Set<string>;
}

let space: FileSpace = { overlay: undefined, changed: new Set() };

/** Switches to another machine's files. */
export function useFileSpace(next: FileSpace): void {
  space = next;
}

/** Forgets the files of an earlier run. */
export function resetFiles(): void {
  useFileSpace({ overlay: undefined, changed: new Set() });
}

/**
 * Refuses to import a file that the schedule has modified. Modules are compiled once from the real disk, so the change
 * would be ignored.
 */
export function refuseChangedModule(file: string): void {
  if (space.changed.has(file))
    refuseCall(
      `import or require of the changed file ${file}`,
      "Create the file before the simulation starts, or read it with fs.",
    );
}

const isSimulated = (): boolean => !usesRealFileSystem() && !confinement.isHarness();

const READ_BY_NODE = /\(node:fs:.*\n +at .*node:internal\/modules\//;

/**
 * Whether Node's own loader is opening a module, as for a shared package's lazy import. It needs a real file
 * descriptor: its original `readFileSync` calls the patched `openSync`, but then reads natively.
 */
const opensModule = (name: string): boolean => name === "open" && READ_BY_NODE.test(captureDeepStack());

/**
 * A handler for the synchronous `node:fs` call with the given name.
 * @param real the original function
 */
export type FileCalls = (name: string, args: unknown[], real: (...args: unknown[]) => unknown) => unknown;

/** Routes the `node:fs` calls of simulated code to `call`. */
export function simulateFiles(call: FileCalls = callInOverlay): void {
  const route = (owner: object, key: string, name: string) => {
    const real = Reflect.get(owner, key) as (...args: unknown[]) => unknown;
    replace(owner, key, (args, asCalled) =>
      isSimulated() && !opensModule(name)
        ? withRealFileSystem(() => call(name, anchorPaths(name, args), real))
        : asCalled(),
    );
  };
  route(fs.realpathSync, "native", "realpath");
  for (const [key, value] of Object.entries(fs))
    if (key.endsWith("Sync") && value && key !== "statfsSync") route(fs, key, key.slice(0, -"Sync".length));
  simulateStatfs();
  refuseOtherWriters();
  syncBuiltinESMExports();
}

/** Makes the paths of a call absolute, if the process has a working folder of its own. */
function anchorPaths(name: string, args: unknown[]): unknown[] {
  const cwd = process.cwd();
  if (cwd === TRUE_CWD) return args;
  if (name === "glob") return [args[0], { ...Object(args[1]), cwd: toAbsolute(Object(args[1]).cwd) ?? cwd }];
  const positions = name === "symlink" ? [1] : WITH_TWO_PATHS.has(name) ? [0, 1] : [0];
  // Use `join` rather than `resolve`, to keep a trailing slash, which matters in a `mkdtemp` prefix.
  const anchor = (path: unknown) =>
    typeof path === "string" && path !== "" ? (isAbsolute(path) ? path : join(cwd, path)) : (toAbsolute(path) ?? path);
  return args.map((argument, position) => (positions.includes(position) ? anchor(argument) : argument));
}

/** Makes `statfs` of an in-memory path report its nearest ancestor that exists on the real disk. */
function simulateStatfs(): void {
  const { statfsSync } = fs;
  replace(fs, "statfsSync", ([path, options], asCalled) => {
    if (!isSimulated() || !fs.existsSync(path as fs.PathLike)) return asCalled();
    let nearest = toAbsolute(path)!;
    while (!withRealFileSystem(() => fs.existsSync(nearest))) nearest = dirname(nearest);
    return statfsSync(nearest, options as fs.StatFsOptions);
  });
}

/** Blocks the Node APIs that write files without going through `node:fs`, and so would reach the real disk. */
function refuseOtherWriters(): void {
  const refuse = (owner: object | undefined, called: string, writes = (_args: unknown[]) => true) => {
    const name = called.replace(/.*\./, "");
    if (owner && name in owner)
      replace(owner, name, (args, real) => (isSimulated() && writes(args) ? refuseCall(called, ADVICE) : real()));
  };
  refuse(process.report, "process.report.writeReport");
  refuse(loadBuiltinQuietly("v8"), "v8.writeHeapSnapshot");
  refuse(loadBuiltinQuietly("trace_events"), "trace_events.createTracing");
  refuse(
    loadBuiltinQuietly("wasi"),
    "wasi.WASI",
    ([options]) => Object.keys(Object(options).preopens ?? {}).length > 0,
  );
  for (const name of ["dlopen", "DynamicLibrary"]) refuse(loadBuiltinQuietly("ffi"), `ffi.${name}`);
  for (const name of ["Database", "DatabaseSync"])
    refuse(loadBuiltinQuietly("sqlite"), `sqlite.${name}`, ([path]) => path !== ":memory:");
}

/**
 * Converts a `node:fs` path argument to an absolute path. Returns undefined for other values, which the called function
 * validates.
 */
function toAbsolute(path: unknown): string | undefined {
  if (path instanceof URL) return fileURLToPath(path);
  return path && (typeof path === "string" || path instanceof Uint8Array)
    ? resolve(Buffer.from(path).toString())
    : undefined;
}

/** Whether these `fs.open` flags allow writing, creating or truncating the file. */
function canWrite(flags: unknown): boolean {
  const { O_WRONLY, O_RDWR, O_CREAT, O_TRUNC } = fs.constants;
  return typeof flags === "number"
    ? (flags & (O_WRONLY | O_RDWR | O_CREAT | O_TRUNC)) !== 0
    : /[wa+]/.test(String(flags ?? "r"));
}

function isRead(name: string, [, second]: unknown[]): boolean {
  if (name === "open") return !canWrite(second);
  return name === "readFile" ? !canWrite(Object(second).flag) : READS.has(name) || name === "glob";
}

function inMemory(name: string, args: unknown[]): unknown {
  space.overlay ??= new Overlay();
  const { memory } = space.overlay;
  // Re-enable the simulated file system, because `cp` may call the user's filter callback.
  return withSimulatedFileSystem(() =>
    Reflect.apply(Reflect.get(memory, `${name}Sync`), memory, args.map(withoutUnsetOptions)),
  );
}

/** Removes undefined options such as `{ mode: undefined }`. Node would use their defaults, but memfs throws. */
function withoutUnsetOptions(argument: unknown): unknown {
  if (argument?.constructor !== Object) return argument;
  return Object.fromEntries(Object.entries(argument).filter(([, value]) => value !== undefined));
}

function toDescriptor(name: string, args: unknown[]): number | undefined {
  const [first] = args;
  return typeof first === "number" ? first : isRead(name, args) ? undefined : OUTPUTS[String(first)];
}

/** Whether a `node:fs` call targets a real file descriptor, such as stdout, rather than an in-memory file. */
export const isAboutRealDescriptor = (name: string, args: unknown[]): boolean =>
  (toDescriptor(name, args) ?? MIN_MEMORY_DESCRIPTOR) < MIN_MEMORY_DESCRIPTOR;

/**
 * Executes a `node:fs` call against the in-memory overlay. Call it within `withRealFileSystem`. It uses `real` only for
 * reads, and only as its final step.
 */
export function callInOverlay(name: string, args: unknown[], real: (...args: unknown[]) => unknown): unknown {
  const [first, second] = args;
  const reads = isRead(name, args);
  const descriptor = toDescriptor(name, args);
  if (descriptor !== undefined) {
    if (descriptor >= MIN_MEMORY_DESCRIPTOR) return inMemory(name, args);
    if (reads) return real(...args);
    if (descriptor === 1 || descriptor === 2)
      return name === "write" ? real(...args) : onOutput(name, descriptor, second);
    return name === "close" ? real(...args) : refuseCall(`fs.${name} on the descriptor ${descriptor}`, ADVICE);
  }
  // Reads can use the real disk until something is written. `open` always uses the overlay, so that its descriptor sees
  // later writes.
  if (reads && name !== "open" && !space.overlay) return real(...args);
  space.overlay ??= new Overlay();
  const { overlay, changed } = space;
  if (name === "glob" || !(`${name}Sync` in overlay.memory)) return refuseCall(`fs.${name}`, ADVICE);
  const path = toAbsolute(name === "symlink" ? second : first);
  if (path === undefined) return reads ? real(...args) : inMemory(name, args);
  const located = overlay.locate(path, !ON_LINKS.has(name));
  const staysOnDisk = name === "open" ? overlay.isOnlyOnDisk(located) : !overlay.covers(located);
  if (reads && staysOnDisk) return real(located === path ? first : located, ...args.slice(1));

  const isTree = ON_TREES.has(name) || (name !== "mkdir" && Object(second).recursive === true);
  if (name === "readdir" && !isTree) return overlay.list(located, second as never);
  const depth = isTree ? Number.POSITIVE_INFINITY : Number(name === "rmdir" || name === "opendir");
  overlay.copy(located, depth);
  const secondPath = WITH_TWO_PATHS.has(name) ? toAbsolute(second) : undefined;
  const target = secondPath === undefined ? located : overlay.locate(secondPath, !ON_LINKS.has(name));
  if (secondPath !== undefined) overlay.copy(target, depth);
  if (!reads) changed.add(target);

  // Work around memfs, which follows a symlink that is removed or renamed, and lets a rename overwrite a non-empty
  // directory.
  const isLink = overlay.stat(located)?.isSymbolicLink();
  if (name === "rm" && isLink) return inMemory("unlink", [first]);
  if (name === "rename" && (isLink || overlay.stat(target)?.isDirectory()))
    return refuseCall(`fs.rename ${isLink ? `of the link ${path}` : `onto the folder ${target}`}`);
  return inMemory(name, name === "open" ? [first, second ?? "r", args[2]] : args);
}

/**
 * Handles a `node:fs` call on stdout or stderr. Writes go to the patched `fs.writeSync`, which records them as the
 * process's output.
 */
function onOutput(name: string, descriptor: number, data: unknown): unknown {
  if (name === "open") return descriptor;
  if (name === "writev") return fs.writeSync(descriptor, Buffer.concat(data as Buffer[]));
  if (name === "writeFile" || name === "appendFile") fs.writeSync(descriptor, data as string);
  else if (!/^(close|fsync|fdatasync)$/.test(name)) refuseCall(`fs.${name} on the descriptor ${descriptor}`, ADVICE);
  return undefined;
}
