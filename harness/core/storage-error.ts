import { closeSync, mkdirSync, openSync, statSync, writeSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, relative, resolve } from "node:path";
import { messageOf, UnavailableError } from "./errors.ts";

/** Human-readable descriptions of file system error codes. */
const REFUSALS: Readonly<Record<string, string>> = {
  ENOSPC: "there is no space left",
  EDQUOT: "the quota is used up",
  EFBIG: "the file would be too large",
  EROFS: "the file system is read-only",
  EACCES: "permission denied",
  EPERM: "permission denied",
  EMFILE: "this process has too many files open (ulimit -n)",
  ENFILE: "this machine has too many files open",
  ENOENT: "a folder in its path does not exist",
  ENOTDIR: "a component of its path is not a folder",
  EISDIR: "it is a folder",
  EIO: "the disk failed",
};

/** Errors that are always caused by the machine, and never by a program. */
const MACHINE_ERRORS = new Set(["ENOSPC", "EDQUOT", "EROFS", "EMFILE", "ENFILE", "EIO"]);

/** The code of a `StorageError`. An error from another process is recognised by it. */
export const STORAGE_ERROR_CODE = "STORAGE";

/** Something could not be written. Earlier files stay as they are. Exit code 69. */
export class StorageError extends UnavailableError {
  constructor(message: string, cause?: unknown) {
    super(message, { code: STORAGE_ERROR_CODE, cause });
  }
}

/** Matches Holdfast's temporary folders, so that a write error there suggests changing TMPDIR instead of --out. */
const TEMPORARY = /^holdfast-[0-9a-f]{12}([/\\]|$)/;

function otherFolder(path: string): string {
  const temporary = TEMPORARY.test(relative(tmpdir(), path));
  return temporary ? "another folder in the variable TMPDIR" : "another folder with --out";
}

function notWritten(path: string, cause: unknown, elsewhere = otherFolder(path)): StorageError {
  const code = codeOf(cause) ?? "";
  const advice =
    code === "ENOENT"
      ? `If your program removes it, for example with git clean, choose ${elsewhere}, outside the project.`
      : `Free some space, or choose ${elsewhere}. The data recorded so far is still readable.`;
  return new StorageError(
    `${path} could not be written: ${REFUSALS[code] ?? messageOf(cause)} (${code}). ${advice}`,
    cause,
  );
}

/**
 * Runs a write to `path`, and converts file system errors to `StorageError`.
 * @param elsewhere the alternative that the error suggests, such as `another file with --emit-test`
 */
export function withStorageErrors<Value>(path: string, act: () => Value, elsewhere?: string): Value {
  try {
    return act();
  } catch (error) {
    throw storageErrorOf(error, path, elsewhere);
  }
}

/** Makes a `StorageError` from an error of the file system. Other errors do not change. */
export function storageErrorOf(error: unknown, path: string, elsewhere?: string): unknown {
  if (error instanceof StorageError) return error;
  const code = codeOf(error);
  return code !== undefined && code in REFUSALS ? notWritten(path, error, elsewhere) : error;
}

/**
 * Finds a system resource error, such as a full disk, in an error's cause chain, and returns it as a `StorageError`.
 */
export function findSystemResourceError(error: unknown): StorageError | undefined {
  for (let cause = error; cause instanceof Error; cause = cause.cause) {
    if (cause instanceof StorageError) return cause;
    const { code = "", path } = cause as NodeJS.ErrnoException;
    if (MACHINE_ERRORS.has(code)) return notWritten(path ?? "A file", cause);
  }
  return undefined;
}

/** Writes the whole text. `writeSync` can write only a part of it before it fails, for example on a full disk. */
export function writeAllBytes(descriptor: number, text: string): void {
  let bytes = Buffer.from(text);
  while (bytes.length > 0) bytes = bytes.subarray(writeSync(descriptor, bytes));
}

/** Appends to a file. @throws StorageError */
export function appendTextToFile(path: string, text: string): void {
  withStorageErrors(path, () => {
    const descriptor = openSync(path, "a");
    try {
      writeAllBytes(descriptor, text);
    } finally {
      closeSync(descriptor);
    }
  });
}

/**
 * Makes a folder and the missing folders above it, one by one. Node's `mkdir` with `recursive` would try for ever if a
 * folder cannot be made, such as below /proc.
 */
export function makeFolders(path: string): void {
  const missing: string[] = [];
  for (let folder = resolve(path); !isFolder(folder); folder = dirname(folder)) missing.push(folder);
  for (const folder of missing.reverse()) {
    try {
      mkdirSync(folder);
    } catch (error) {
      // Another process may have created the folder concurrently.
      if (codeOf(error) !== "EEXIST" || !isFolder(folder)) throw error;
    }
  }
}

function isFolder(path: string): boolean {
  return dirname(path) === path || statSync(path, { throwIfNoEntry: false })?.isDirectory() === true;
}

function codeOf(error: unknown): string | undefined {
  return error instanceof Error ? (error as NodeJS.ErrnoException).code : undefined;
}
