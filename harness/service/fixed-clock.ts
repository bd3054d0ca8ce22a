// Tells the programs whose clock libfaketime cannot move: it replaces functions of glibc, which these do not call.
import { closeSync, openSync, readSync } from "node:fs";
import { basename } from "node:path";
import { filterPidsWithTcpSockets, findExecutable } from "../core/supervisor/process-details.ts";

/** The loader's name and Go's note come right after the headers of an ELF file. */
const HEAD_BYTES = 8_192;
/** The type and the owner of the note with Go's build id. */
const GO_NOTE = "\x04\0\0\0Go\0\0";

/**
 * A part of a sentence: `worker is written in Go`. Undefined if the file shows no obstacle, as a script or a missing
 * file does not.
 */
export function explainFixedClock(file: string): string | undefined {
  const head = readHead(file);
  const name = basename(file);
  if (!head.startsWith("\x7fELF")) return undefined;
  if (head.includes(GO_NOTE)) return `${name} is a Go program, which reads the time directly from the kernel`;
  if (head.includes("/ld-musl")) return `${name} uses musl instead of glibc`;
  return isStatic(Buffer.from(head, "latin1"))
    ? `${name} is a static binary, which cannot load libfaketime`
    : undefined;
}

/**
 * Like `explainFixedClock`, for a running program. Only processes with a TCP socket count, so a helper such as esbuild
 * does not.
 */
export function explainFixedProcesses(pids: readonly number[]): string | undefined {
  const explain = (some: readonly number[]) =>
    some
      .flatMap(findExecutable)
      .filter((file) => !/\/((ba|da|z)?sh|make)$/.test(file))
      .map(explainFixedClock);
  const clients = filterPidsWithTcpSockets(pids);
  if (clients.length > 0) return explain(clients).find((reason) => reason !== undefined);
  const reasons = explain(pids);
  return reasons.includes(undefined) ? undefined : reasons[0];
}

const PT_INTERP = 3;

/** Whether no program header names a loader: elf(5). Only 64-bit little-endian files are read. */
function isStatic(head: Buffer): boolean {
  if (head.length < 64 || head[4] !== 2 || head[5] !== 1) return false;
  const start = Number(head.readBigUInt64LE(32));
  const size = head.readUInt16LE(54);
  const headers = Array.from({ length: head.readUInt16LE(56) }, (_, index) => start + index * size);
  return headers.every((at) => at + 4 <= head.length && head.readUInt32LE(at) !== PT_INTERP);
}

function readHead(file: string): string {
  let descriptor: number | undefined;
  try {
    descriptor = openSync(file, "r");
    const head = Buffer.alloc(HEAD_BYTES);
    return head.toString("latin1", 0, readSync(descriptor, head));
  } catch {
    return "";
  } finally {
    if (descriptor !== undefined) closeSync(descriptor);
  }
}
