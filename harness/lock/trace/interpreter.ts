import { createHash } from "node:crypto";
import type { CommandDetail } from "../../contracts/history.ts";
import type { ReadKey } from "./key-templates.ts";

/** A command from a line of MONITOR that concerns a lock. */
export interface TracedLine {
  /** The name of the lock. Absent: the command names no key (EXEC) or means all keys (FLUSHALL). */
  key?: string;
  detail: CommandDetail;
}

interface InterpreterOptions {
  node: number;
  readKey: ReadKey;
  /** Who sent a command: the trace itself (`own`, left out), a fault, or a client of the lock. */
  whose(client: string): "own" | "fault" | "client";
}

/** Longer texts of scripts are cut to this many characters. */
const SCRIPT_LENGTH = 64;
/** Longer arguments are cut to this many characters. The token may stand at the end of a long JSON value. */
export const ARGUMENT_LENGTH = 512;
const ON_ALL_KEYS = new Set(["FLUSHALL", "FLUSHDB"]);
const OF_TRANSACTIONS = new Set(["MULTI", "EXEC", "DISCARD", "UNWATCH"]);

/**
 * Finds the commands that concern locks among the lines of one node, which must come in their order. A command that a script
 * called also gets the arguments of the script.
 */
export function createInterpreter({ node, readKey, whose }: InterpreterOptions): (line: MonitorLine) => TracedLine[] {
  let script: { sender: "own" | "fault" | "client"; args: readonly string[] } | undefined;
  /** Clients that watch the key of a lock (WATCH). The transactions of all others are left out. */
  const watching = new Set<string>();

  return ({ serverMs, db, client, words }) => {
    const command = (words[0] ?? "").toUpperCase();
    const args = words.slice(1);
    const inner = client === "lua";
    const by = inner ? (script?.sender ?? "client") : whose(client);
    if (!inner) {
      script = isScript(command) ? { sender: by, args: scriptArguments(args).map(cut) } : undefined;
    }
    if (by === "own") return [];
    const detailOf = (physicalKey: string): CommandDetail => ({
      kind: "command",
      node,
      db,
      serverMs,
      command,
      physicalKey,
      args: isScript(command) ? args.map((arg, at) => (at === 0 ? nameOf(arg) : cut(arg))) : args.map(cut),
      client: by === "fault" ? "fault" : client,
      scriptArgs: inner && script ? script.args : undefined,
    });

    if (ON_ALL_KEYS.has(command)) return [{ detail: detailOf("") }];
    if (OF_TRANSACTIONS.has(command)) {
      if (!watching.has(client)) return [];
      if (command !== "MULTI") watching.delete(client);
      return [{ detail: detailOf("") }];
    }
    const traced: TracedLine[] = [];
    const physicalKeys = keysOf(command, args);
    for (const physicalKey of physicalKeys.length > 1 ? new Set(physicalKeys) : physicalKeys) {
      const key = readKey(db, physicalKey);
      if (key !== undefined) traced.push({ key, detail: detailOf(physicalKey) });
    }
    if (command === "WATCH" && traced.length > 0) watching.add(client);
    return traced;
  };
}

const cut = (text: string) => (text.length > ARGUMENT_LENGTH ? text.slice(0, ARGUMENT_LENGTH) : text);

/** A short name for a script: its beginning and its digest. Scripts that release and scripts that renew often begin alike. */
function nameOf(script: string): string {
  if (script.length <= SCRIPT_LENGTH) return script;
  const digest = createHash("sha1").update(script).digest("hex").slice(0, 8);
  return `${script.slice(0, SCRIPT_LENGTH - digest.length - 1)}#${digest}`;
}

const SCRIPTS = new Set(["EVAL", "EVALSHA", "EVAL_RO", "EVALSHA_RO", "FCALL", "FCALL_RO"]);
const ALL_ARGUMENTS = new Set(["DEL", "UNLINK", "EXISTS", "TOUCH", "MGET", "WATCH"]);
/** Their first two arguments are keys. */
const FROM_KEY_TO_KEY = new Set("RENAME RENAMENX COPY SMOVE LMOVE BLMOVE RPOPLPUSH BRPOPLPUSH".split(" "));
/** A channel of PUBLISH can have the name of a key. */
const ON_NO_KEY = new Set([
  ...["MULTI", "EXEC", "DISCARD", "UNWATCH", "FLUSHALL", "FLUSHDB", "PING", "ECHO", "SELECT"],
  ...["PUBLISH", "SPUBLISH", "SUBSCRIBE", "SSUBSCRIBE", "PSUBSCRIBE", "UNSUBSCRIBE", "SUNSUBSCRIBE", "PUNSUBSCRIBE"],
]);

/** The keys among the arguments of a command. For a command that is not known here, it is the first argument. */
export function keysOf(command: string, args: readonly string[]): readonly string[] {
  if (isScript(command)) return args.slice(2, 2 + Number(args[1] ?? 0));
  if (ALL_ARGUMENTS.has(command)) return args;
  if (FROM_KEY_TO_KEY.has(command)) return args.slice(0, 2);
  if (command === "MSET" || command === "MSETNX") return args.filter((_, position) => position % 2 === 0);
  return ON_NO_KEY.has(command) ? [] : args.slice(0, 1);
}

/** Does the command run a script? MONITOR shows the commands of the script after it. */
function isScript(command: string): boolean {
  return SCRIPTS.has(command);
}

/** The keys and arguments of a script, without its text and the number of keys. */
function scriptArguments(args: readonly string[]): readonly string[] {
  return args.slice(2);
}

/** A parsed line of MONITOR. */
interface MonitorLine {
  /** The server's time, ms since the epoch with its fraction. */
  serverMs: number;
  db: number;
  /** Address of the client; `lua` for a command that a script called. */
  client: string;
  /** Command and arguments, unescaped. */
  words: string[];
}

const HEAD = /^\+?(\d+\.\d+) \[(\d+) (.+?)\] (?=")/;

/**
 * Reads one line of MONITOR, without its line end: `1700000000.123456 [0 127.0.0.1:5000] "set" "k" "v"`. Undefined: the
 * line is no command, such as the `OK` at the start.
 */
export function parseMonitorLine(line: string): MonitorLine | undefined {
  const head = HEAD.exec(line);
  if (!head) return undefined;
  const [whole, seconds, db, client] = head as unknown as [string, string, string, string];
  const words = readWords(line.slice(whole.length));
  if (!words || words.length === 0) return undefined;
  return { serverMs: milliseconds(seconds), db: Number(db), client, words };
}

/** Converts seconds to ms by moving the decimal point in the text. A multiplication would lose the last digits. */
function milliseconds(seconds: string): number {
  const [whole, fraction = ""] = seconds.split(".") as [string, string?];
  const micro = fraction.padEnd(6, "0").slice(0, 6);
  return Number(`${whole}${micro.slice(0, 3)}.${micro.slice(3)}`);
}

/** Reads words in quotation marks with one space between them. Undefined: the line is not complete. */
function readWords(text: string): string[] | undefined {
  const words: string[] = [];
  let at = 0;
  while (at < text.length) {
    if (text[at] !== '"') return undefined;
    const end = closingQuote(text, at + 1);
    if (end < 0) return undefined;
    const raw = text.slice(at + 1, end);
    words.push(raw.includes("\\") ? unescaped(raw) : raw);
    at = end + 2;
  }
  return words;
}

function closingQuote(text: string, from: number): number {
  for (let at = from; at < text.length; at += 1) {
    if (text[at] === "\\") at += 1;
    else if (text[at] === '"') return at;
  }
  return -1;
}

const SHORT: Readonly<Record<string, number>> = { n: 10, r: 13, t: 9, a: 7, b: 8 };

/** Reverses `sdscatrepr` of Redis, which writes everything but printable ASCII byte by byte. */
function unescaped(raw: string): string {
  const bytes: number[] = [];
  for (let at = 0; at < raw.length; at += 1) {
    if (raw[at] !== "\\") {
      bytes.push(raw.charCodeAt(at));
      continue;
    }
    at += 1;
    const sign = raw[at] as string;
    if (sign === "x") {
      bytes.push(Number.parseInt(raw.slice(at + 1, at + 3), 16));
      at += 2;
    } else bytes.push(SHORT[sign] ?? sign.charCodeAt(0));
  }
  return Buffer.from(bytes).toString("utf8");
}
