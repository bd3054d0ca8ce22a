import { createHash } from "node:crypto";
import { getOrCompute } from "../core/remembered.ts";
import { redactAndTruncate, redactSecrets } from "../core/secrets.ts";
import { replaceIdsWithWildcards } from "../core/words.ts";
import type { TimelineEntry } from "../results/simulation-schema.ts";

/** Commands by which a client opens and closes its connection. No fault is aimed at them. */
const HANDSHAKE = new Set(["HELLO", "CLIENT", "INFO", "SELECT", "AUTH", "QUIT"]);
/** Redis commands that take no key. */
const WITHOUT_KEY = new Set(["PING", "ECHO", "SCAN", "WAIT"]);

const hashes = new Map<string, string>();
const titles = new Map<string, string>();

/** Identifies a Lua script by the first six hex digits of its SHA-1, and remembers its title for display. */
function hashOf(script: string): string {
  return getOrCompute(hashes, script, () => {
    const hash = createHash("sha1").update(script, "latin1").digest("hex").slice(0, 6);
    titles.set(hash, titleOf(script));
    return hash;
  });
}

/** A Lua script's display title: its leading comment, or else the Redis commands that it calls. */
function titleOf(script: string): string {
  const comment = /^\s*--(?:\[\[)?\s*([^\n\]]+)/.exec(script)?.[1];
  const calls = [...script.matchAll(/redis\.p?call\(\s*["'](\w+)/g)].map(([, name = ""]) => name.toUpperCase());
  return redactAndTruncate(comment?.trim() ?? [...new Set(calls)].join(", "), 32);
}

/**
 * Normalizes a Redis command by removing ids and values: `GET user:*`. Undefined for a connection handshake command.
 */
export function normalizeRedisCommand([word = "", first = "", second = ""]: readonly string[]): string | undefined {
  const name = word.toUpperCase();
  if (HANDSHAKE.has(name)) return undefined;
  if (name.startsWith("EVALSHA")) return `EVAL ${first.slice(0, 6)}`;
  if (name.startsWith("EVAL")) return `EVAL ${hashOf(first)}`;
  if (name === "SCRIPT") hashOf(second);
  return first === "" || WITHOUT_KEY.has(name) ? name : `${name} ${replaceIdsWithWildcards(first)}`;
}

/**
 * Replaces a Lua script's hash with its title. This is a separate step, because a client may send EVALSHA long before
 * the script.
 */
export const withLuaScriptTitles = (text: string): string =>
  text.replace(/\bEVAL ([\da-f]{6})\b/, (whole, hash: string) =>
    titles.get(hash) ? `EVAL "${titles.get(hash)}"` : whole,
  );

export function abbreviateRedisCommand(words: readonly string[], kind: string): string {
  if (!kind.startsWith("EVAL ")) return [words[0]!.toUpperCase(), ...words.slice(1, 8).map(shownValue)].join(" ");
  // Omit long argument lists, which come from a library's scripts and mean nothing to the user.
  const args = words.length > 8 ? [] : words.slice(3);
  return [kind, ...args.map(shownValue)].join(" ");
}

/**
 * The number of bytes to scan for secrets before truncating a value for display, because only complete secrets are
 * recognized.
 */
const MAX_SECRET = 4_096;

/** Abbreviates a RESP reply for the timeline. */
export function abbreviateRedisReply(bytes: Buffer): string {
  const text = redactSecrets(bytes.toString("latin1", 0, MAX_SECRET)).slice(0, 400);
  if (/^([$*]-1|_)\r/.test(text)) return "nil";
  if (text[0] === "-") return redactAndTruncate(text.slice(1).trim(), 40);
  const values = text.split("\r\n").filter((line) => !/^([$*%~>=]-?\d+)?$/.test(line));
  const shown = values.map((line) => shownValue(line.replace(/^[+:,#]/, "")));
  return /^[*%~>]/.test(text) ? `[${redactAndTruncate(shown.join(" "), 40)}]` : shown.join(" ");
}

function shownValue(bytes: string): string {
  const text = redactSecrets(Buffer.from(bytes.slice(0, MAX_SECRET), "latin1").toString()).slice(0, 200);
  if (/[\p{Cc}\uFFFD]/u.test(text)) return `(${bytes.length} bytes)`;
  return /^[\da-f-]{24,}$/.test(text) ? `${text.slice(0, 6)}…` : redactAndTruncate(text, 32);
}

/** A timeline entry with internal fields, which are used to select the report's excerpt. */
export interface RecordedTimelineEntry extends TimelineEntry {
  /** The keys, channels, tables or hosts that the command accesses. */
  touches?: readonly string[] | undefined;
  /** The source location one stack frame above `place`. */
  caller?: string | undefined;
  /** True if this fault is displayed on its command's row instead of its own. */
  isWithCommand?: boolean | undefined;
  /** True for an output line that no property checks, and that may therefore differ between runs. */
  isUnread?: boolean | undefined;
}

/** The maximum timeline length. Beyond it, entries are dropped from the middle. */
export const MAX_TIMELINE_ENTRIES = 200_000;

/** A run's event log, used in reports and to check that two runs are identical. */
export class Timeline {
  readonly entries: RecordedTimelineEntry[] = [];
  /** A hash of each entry's unabridged content. */
  readonly hashes: string[] = [];
  /** Once closed, the timeline accepts only violation entries. */
  isClosed = false;
  private leftOut = 0;

  /** Appends an entry. @param whole the unabridged content, for the entry's hash */
  add(entry: RecordedTimelineEntry, whole = entry.text): RecordedTimelineEntry {
    if (this.isClosed && entry.kind !== "violation") return entry;
    if (this.entries.length >= MAX_TIMELINE_ENTRIES) this.shorten();
    this.entries.push(entry);
    this.hashes.push(createHash("sha1").update(`${entry.atMs} ${entry.process} ${whole}`).digest("base64"));
    return entry;
  }

  clear(): void {
    this.entries.length = 0;
    this.hashes.length = 0;
  }

  /** Replaces the third quarter of the timeline with one "omitted" entry. */
  private shorten(): void {
    const [from, count] = [MAX_TIMELINE_ENTRIES / 2, MAX_TIMELINE_ENTRIES / 4];
    const { atMs, process } = this.entries[from]!;
    this.leftOut += this.leftOut === 0 ? count : count - 1;
    const text = `${this.leftOut.toLocaleString("en")} entries from all processes are omitted`;
    this.entries.splice(from, count, { atMs, process, kind: "life", text });
    this.hashes.splice(from, count, text);
  }
}

/** Whether a timeline's statement is an UPDATE or an upsert that sets this field, such as `orders.attempts`. */
export function setsColumn(statement: string, field: string): boolean {
  const [table, column] = field.split(".").slice(-2).map(RegExp.escape);
  if (column === undefined) return false;
  const assignment = new RegExp(`\\b${table}\\b.*(\\bSET|,)\\s+(\\w+\\.)?${column}\\s*=`, "is");
  return assignment.test(statement.replaceAll('"', "").replaceAll(",", ", "));
}
