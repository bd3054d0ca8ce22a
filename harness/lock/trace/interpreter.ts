import { createHash } from "node:crypto";
import type { CommandDetail } from "../../contracts/history.ts";
import type { MonitorLine } from "../../redis/monitor-line.ts";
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
