import { readSync, writeSync } from "node:fs";
import type { Duplex } from "node:stream";
import { fileURLToPath } from "node:url";
import { deserialize, serialize } from "node:v8";
import { withRealFileSystem } from "../../core/disk.ts";
import { HarnessError } from "../../core/errors.ts";
import { refuseCall } from "../node/escapes.ts";
import { callInOverlay, type FileCalls, isAboutRealDescriptor } from "../virtual/files.ts";

// Shares one in-memory file system among the processes of a real run. Each child sends its `node:fs` calls to the
// parent, and blocks until the reply arrives.

type Call = [name: string, args: unknown[]];

interface Answer {
  /** Set for a read-only call that the child should make on the real disk itself, with these arguments. */
  onDisk?: unknown[];
  value?: unknown;
  /** The buffer that a `read` filled, to be copied into the caller's buffer. */
  filled?: unknown;
  error?: { name: string; message: string };
}

const LENGTH_BYTES = 4;
const KINDS = ["File", "Directory", "SymbolicLink", "BlockDevice", "CharacterDevice", "FIFO", "Socket"].map(
  (kind) => `is${kind}`,
);

function frame(message: Call | Answer): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(LENGTH_BYTES), serialize(message)]);
  bytes.writeUInt32BE(bytes.length - LENGTH_BYTES);
  return bytes;
}

/** Serves the `node:fs` calls that one child process sends over `channel`. */
export function serveFiles(channel: Duplex): void {
  let length: number | undefined;
  channel.on("error", () => {});
  channel.on("readable", () => {
    for (;;) {
      const bytes = channel.read(length ?? LENGTH_BYTES) as Buffer | null;
      // Ignore a truncated frame, which a child leaves if it is killed while sending.
      if (!bytes || bytes.length < (length ?? LENGTH_BYTES)) return;
      if (length !== undefined) channel.write(frame(answer(deserialize(bytes))));
      length = length === undefined ? bytes.readUInt32BE() : undefined;
    }
  });
}

function answer([name, args]: Call): Answer {
  const result: Answer = {};
  try {
    const leave = (...own: unknown[]) => {
      result.onDisk = own;
    };
    result.value = pack(withRealFileSystem(() => callInOverlay(name, args, leave)));
    if (name === "read" || name === "readv") result.filled = args[1];
  } catch (error) {
    const { name, message } = error as Error;
    result.error = { ...(error instanceof HarnessError ? {} : (error as object)), name, message };
  }
  return result;
}

/**
 * Prepares a result for serialization. `Stats` and `Dirent` would lose methods such as `isFile`, so their file type is
 * sent as `kind`.
 */
function pack(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(pack);
  const entry = value as Record<string, () => boolean> | undefined;
  return entry?.isFile ? { ...entry, kind: KINDS.find((kind) => entry[kind]!()) } : value;
}

function unpack(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(unpack);
  if (!(value instanceof Object && "kind" in value)) return value;
  const { kind, ...fields } = value;
  return Object.assign(Object.create(Object.fromEntries(KINDS.map((one) => [one, () => one === kind]))), fields);
}

const bytesOf = (view: unknown): Uint8Array => {
  const { buffer, byteOffset, byteLength } = view as Uint8Array;
  return new Uint8Array(buffer, byteOffset, byteLength);
};

/** Returns `node:fs` handlers that forward each call synchronously to the parent process over `descriptor`. */
export function filesOfStage(descriptor: number): FileCalls {
  const read = (length: number) => {
    const bytes = Buffer.alloc(length);
    for (let at = 0; at < length;) {
      const count = readSync(descriptor, bytes, at, length - at, null);
      // The parent has closed the pipe, so the run is over.
      if (count === 0) process.exit(1);
      at += count;
    }
    return bytes;
  };
  const ask = (call: Call): Answer => {
    const bytes = frame(call);
    for (let at = 0; at < bytes.length;) at += writeSync(descriptor, bytes, at);
    return deserialize(read(read(LENGTH_BYTES).readUInt32BE()));
  };
  return (name, args, real) => {
    if (isAboutRealDescriptor(name, args)) return callInOverlay(name, args, real);
    if (name === "opendir" || (name === "cp" && Object(args[2]).filter))
      return refuseCall(
        name === "cp" ? "fs.cp with a filter" : "fs.opendirSync",
        "This call is supported only in virtual time.",
      );
    const { onDisk, value, filled, error } = ask([name, args.map(toPlain)]);
    if (error) throw Object.assign(new Error(), error);
    if (onDisk) return real(...onDisk);
    const buffers = [args[1]].flat();
    if (filled) for (const [index, one] of [filled].flat().entries()) bytesOf(buffers[index]).set(bytesOf(one));
    return unpack(value);
  };
}

/** Makes a `node:fs` argument serializable, by dropping option values such as abort signals and functions. */
function toPlain(arg: unknown): unknown {
  if (arg instanceof URL) return fileURLToPath(arg);
  if (Object(arg) !== arg || ArrayBuffer.isView(arg) || Array.isArray(arg) || arg instanceof Date) return arg;
  return Object.fromEntries(Object.entries(arg as object).filter(([, value]) => Object(value) !== value));
}
