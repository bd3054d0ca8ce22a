import { createHash } from "node:crypto";
import { findKeys, isWrite } from "../../../redis/commands.ts";
import type { Frame } from "./framers.ts";

/** A parsed Redis request, for faults to match against. Its keys and script text are computed lazily. */
export class Command {
  /** The command's name in upper case, such as `SET` or `EVALSHA`. */
  readonly name: string;
  /** The name and the arguments. */
  readonly words: readonly Buffer[];
  private readonly scripts: KnownScripts;

  constructor(frame: Buffer, scripts: KnownScripts) {
    this.words = requestArguments(frame);
    this.name = this.words[0]?.toString("latin1").toUpperCase() ?? "";
    this.scripts = scripts;
  }

  /** The keys among the arguments. The first argument counts as the key of an unknown command, such as a module's. */
  get keys(): string[] {
    return findKeys(this.name, this.words.slice(1)).map(String);
  }

  /**
   * Whether this is a write command, which a replica would reject. This cannot be known for scripts before they run.
   */
  get writes(): boolean {
    return isWrite(this.name, this.words[1]?.toString("latin1", 0, 32));
  }

  /** True if one of the arguments is this word, in any case: the NX of a SET. */
  hasWord(word: string): boolean {
    const wanted = word.toUpperCase();
    return this.words.some(
      (each, index) => index > 0 && each.length === wanted.length && each.toString("latin1").toUpperCase() === wanted,
    );
  }

  /** The Lua source of an EVAL, or of an EVALSHA whose script the proxy has seen earlier. */
  get scriptText(): string | undefined {
    const first = this.words[1]?.toString("latin1");
    if (first === undefined) return undefined;
    if (this.name === "EVAL" || this.name === "EVAL_RO") return first;
    if (this.name === "EVALSHA" || this.name === "EVALSHA_RO") return this.scripts.textOf(first);
    // FCALL carries no source code, so use the function's name.
    if (this.name === "FCALL" || this.name === "FCALL_RO") return first;
    return undefined;
  }
}

/**
 * A cache of the Lua scripts that the proxy has seen, by SHA1, for looking up EVALSHA calls. All connections share it,
 * because a script that one client loads may be run by others.
 */
export class KnownScripts {
  private readonly textBySha = new Map<string, string>();
  private readonly seen = new Set<string>();

  /** Remembers the script of an EVAL or a SCRIPT LOAD. */
  observe(words: readonly Buffer[]): void {
    const name = words[0]?.toString("latin1").toLowerCase();
    const isLoad = name === "script" && words[1]?.toString("latin1").toLowerCase() === "load";
    const script = isLoad ? words[2] : name === "eval" ? words[1] : undefined;
    if (!script || script.length > 64 * 1024) return;
    const text = script.toString("latin1");
    if (this.seen.has(text)) return;
    if (this.seen.size >= maxScripts) this.seen.clear();
    this.seen.add(text);
    this.textBySha.set(createHash("sha1").update(script).digest("hex"), text);
  }

  textOf(sha: string): string | undefined {
    return this.textBySha.get(sha.toLowerCase());
  }
}

const maxScripts = 10_000;

/** Re-encodes a RESP request with a different command name. */
export function renamedRequest(frame: Buffer, name: string): Buffer {
  const words = [Buffer.from(name), ...requestArguments(frame).slice(1)];
  const parts = words.flatMap((word) => [Buffer.from(`$${word.length}\r\n`), word, Buffer.from("\r\n")]);
  return Buffer.concat([Buffer.from(`*${words.length}\r\n`), ...parts]);
}

/**
 * Splits a RESP request into its command name and arguments, as slices of the frame. A truncated argument is omitted.
 */
export function requestArguments(frame: Buffer): Buffer[] {
  return frame[0] === asterisk ? bulkArguments(frame) : inlineArguments(frame);
}

function bulkArguments(frame: Buffer): Buffer[] {
  let { value: count, next } = lengthAt(frame, 1);
  const found: Buffer[] = [];
  while (count-- > 0 && next < frame.length) {
    const { value: length, next: start } = lengthAt(frame, next + 1);
    if (start + length > frame.length) break;
    found.push(frame.subarray(start, start + length));
    next = start + length + 2;
  }
  return found;
}

function lengthAt(frame: Buffer, from: number): { value: number; next: number } {
  const end = frame.indexOf("\r\n", from);
  if (end === -1) return { value: 0, next: frame.length };
  return { value: Number(frame.toString("latin1", from, end)), next: end + 2 };
}

/** Splits an inline command into words by Redis's quoting rules: "..." supports escapes, and '...' supports only \'. */
function inlineArguments(frame: Buffer): Buffer[] {
  const line = frame.toString("latin1", 0, frame.length).replace(/\r?\n$/, "");
  const words = line.match(/"(?:\\.|[^"\\])*"|'(?:\\'|[^'])*'|[^\s"']+/g) ?? [];
  return words.map((word) => Buffer.from(unquoted(word), "latin1"));
}

function unquoted(word: string): string {
  if (word.startsWith("'")) return word.slice(1, -1).replaceAll("\\'", "'");
  if (!word.startsWith('"')) return word;
  return word.slice(1, -1).replaceAll(/\\(x[0-9a-fA-F]{2}|.)/g, (_, code: string) => {
    if (code.length === 3) return String.fromCharCode(Number.parseInt(code.slice(1), 16));
    return { n: "\n", r: "\r", t: "\t", b: "\b", a: "\x07" }[code] ?? code;
  });
}

/**
 * Classifies a request by how it affects the replies on its connection. Almost every command is `plain`, and has one
 * reply. The other kinds change the number of replies, or which frames count as replies.
 */
export type CommandKind =
  | "plain"
  /** A request that Redis does not answer: an empty line or `*0`. */
  | "ignored"
  /** A command that may block before its single reply, such as BLPOP or XREAD. */
  | "blocking"
  | "client"
  | "multi"
  | "exec"
  | "discard"
  | "subscription"
  | "monitor"
  | "hello"
  | "reset"
  /** PSYNC and SYNC: what follows is a replication stream. */
  | "replication"
  /** EVAL and SCRIPT, whose Lua source the proxy caches to resolve later EVALSHA calls. */
  | "script";

/**
 * Classifies a request by its command name. This is a hot path, so ordinary commands are recognized without allocating
 * a string.
 */
export function commandKind(frame: Frame): CommandKind {
  const isInOneChunk = frame.earlierParts.length === 0;
  const bytes = isInOneChunk ? frame.chunk : frame.bytes;
  const start = isInOneChunk ? frame.start : 0;
  if (bytes[start] !== asterisk) return inlineKind(bytes, start);
  // Locate the command name in the RESP header: "*<count>" CRLF "$<length>" CRLF "<name>".
  let at = start + 1;
  if (bytes[at] === minus || (bytes[at] === zero && bytes[at + 1] === carriageReturn)) return "ignored";
  while (bytes[at] !== dollar) if (++at >= bytes.length) return "plain";
  at++;
  let length = 0;
  for (let byte = bytes[at]; byte !== carriageReturn && byte !== undefined; byte = bytes[++at]) {
    length = length * 10 + (byte - zero);
  }
  return kindOfName(bytes, at + 2, length);
}

function inlineKind(bytes: Buffer, start: number): CommandKind {
  let at = start;
  while (bytes[at] === blank) at++;
  const nameStart = at;
  for (let byte = bytes[at]; byte !== undefined && byte > blank; byte = bytes[++at]);
  return at === nameStart ? "ignored" : kindOfName(bytes, nameStart, at - nameStart);
}

function kindOfName(bytes: Buffer, start: number, length: number): CommandKind {
  const first = (bytes[start] ?? 0) | 0x20;
  if (length > 12 || isCandidate[length * 256 + first] !== 1) return "plain";
  return kinds.get(bytes.toString("latin1", start, start + length).toLowerCase()) ?? "plain";
}

const BLOCKING = "blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin xread xreadgroup".split(" ");

const kinds = new Map<string, CommandKind>([
  ...BLOCKING.map((name) => [name, "blocking"] as const),
  ["client", "client"],
  ["multi", "multi"],
  ["exec", "exec"],
  ["discard", "discard"],
  ["subscribe", "subscription"],
  ["psubscribe", "subscription"],
  ["ssubscribe", "subscription"],
  ["unsubscribe", "subscription"],
  ["punsubscribe", "subscription"],
  ["sunsubscribe", "subscription"],
  ["monitor", "monitor"],
  ["hello", "hello"],
  ["reset", "reset"],
  ["psync", "replication"],
  ["sync", "replication"],
  ["eval", "script"],
  ["script", "script"],
]);

/**
 * A lookup table that quickly rules out ordinary commands. It has a 1 at `length * 256 + first byte` for each name in
 * `kinds`.
 */
const isCandidate = new Uint8Array(13 * 256);
for (const name of kinds.keys()) isCandidate[name.length * 256 + name.charCodeAt(0)] = 1;

const asterisk = 0x2a;
const dollar = 0x24;
const minus = 0x2d;
const zero = 0x30;
const carriageReturn = 0x0d;
const blank = 0x20;
