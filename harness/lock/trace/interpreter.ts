import { createHash } from "node:crypto";
import type { CommandDetail, TraceDetail } from "../../contracts/history.ts";
import { findKeys, isScript } from "../../redis/commands.ts";
import type { MonitorLine } from "../../redis/monitor-line.ts";
import { COMPANION_KEY_PREFIX } from "../plan/lock-name.ts";
import type { LockNameReader } from "./key-templates.ts";

/** One traced Redis command. A multi-key command produces one entry per key. */
export interface TracedRedisCommand {
  /** The name of the lock, if `redisKeys` declares the key. */
  key?: string | undefined;
  detail: CommandDetail;
}

/** Writes an event of the trace. `atNs` counts from the start of the run. */
export type TraceEventSink = (atNs: number, entry: { key?: string | undefined; detail: TraceDetail }) => void;

interface InterpreterOptions {
  node: number;
  readKey: LockNameReader;
  /**
   * Identifies a connection's owner: a worker's number, a fault, or the tracer itself (`own`, not recorded). Undefined
   * if unknown.
   */
  senderOf(client: string): number | "own" | "fault" | undefined;
  connectedNsOf?(client: string): number | undefined;
  timeErrorNs?: number;
}

/** Parses the worker number from a fault proxy client name such as `client:2`. */
export const parseWorkerNumber = (source: string | undefined): number | undefined =>
  source?.startsWith("client:") ? Number(source.slice("client:".length)) : undefined;

/** Longer texts of scripts are cut to this many characters. */
const SCRIPT_LENGTH = 64;
/**
 * Traced Redis arguments are truncated to this length. It is generous, because a lock's token may be at the end of a
 * long JSON value.
 */
export const MAX_ARGUMENT_LENGTH = 512;
const ON_ALL_KEYS = new Set(["FLUSHALL", "FLUSHDB", "SWAPDB"]);
const OF_TRANSACTIONS = new Set(["MULTI", "EXEC", "DISCARD", "UNWATCH"]);

/** Matches the built-in queues' keys, which the trace omits. The queue may share the lock's server. */
const OF_QUEUE = /^holdfast:[^:]+:(queue$|bull:)/;

/**
 * Creates a parser for one node's MONITOR lines, which must arrive in order. A command inside a script inherits the
 * script's sender and arguments.
 */
export function createMonitorInterpreter(options: InterpreterOptions): (line: MonitorLine) => TracedRedisCommand[] {
  const { node, readKey, senderOf, connectedNsOf, timeErrorNs } = options;
  let sender: ReturnType<typeof senderOf>;
  let connectedNs: number | undefined;
  let scriptArgs: readonly string[] | undefined;
  /** The clients with an active WATCH. Only their MULTI and EXEC commands are traced. */
  const watching = new Set<string>();

  return ({ serverMs, db, client, words }) => {
    const command = (words[0] ?? "").toUpperCase();
    const args = words.slice(1);
    const inner = client === "lua";
    const runsScript = isScript(command);
    if (!inner) {
      // Omit the commands of the handlers that share the workers, because the lock is not judged by them.
      sender = args.some((arg) => arg.includes(COMPANION_KEY_PREFIX)) ? "own" : senderOf(client);
      connectedNs = connectedNsOf?.(client);
      scriptArgs = runsScript ? args.slice(2).map(cut) : undefined;
    }
    if (sender === "own") return [];
    const detailOf = (physicalKey: string): CommandDetail => ({
      kind: "command",
      node,
      db,
      serverMs,
      command,
      physicalKey,
      args: runsScript ? args.map((arg, at) => (at === 0 ? nameOf(arg) : cut(arg))) : args.map(cut),
      client: sender === "fault" ? "fault" : client,
      worker: typeof sender === "number" ? sender : undefined,
      connectedNs,
      timeErrorNs,
      scriptArgs: inner ? scriptArgs : undefined,
    });

    if (ON_ALL_KEYS.has(command)) return [{ detail: detailOf("") }];
    if (OF_TRANSACTIONS.has(command)) {
      if (!watching.has(client)) return [];
      if (command !== "MULTI") watching.delete(client);
      return [{ detail: detailOf("") }];
    }
    const keys = findKeys(command, args);
    if (command === "WATCH") watching.add(client);
    // Trace a script even if it declares no keys, because it may build their names itself.
    if (runsScript && keys.length === 0) return [{ detail: detailOf("") }];
    return (keys.length > 1 ? [...new Set(keys)] : keys)
      .filter((physicalKey) => !OF_QUEUE.test(physicalKey))
      .map((physicalKey) => ({ key: readKey(db, physicalKey), detail: detailOf(physicalKey) }));
  };
}

const cut = (text: string) => (text.length > MAX_ARGUMENT_LENGTH ? text.slice(0, MAX_ARGUMENT_LENGTH) : text);

/**
 * A short name for a script: its beginning and its digest. Scripts that release and scripts that renew often begin
 * alike.
 */
function nameOf(script: string): string {
  if (script.length <= SCRIPT_LENGTH) return script;
  if (script !== named.script) {
    const digest = createHash("sha1").update(script).digest("hex").slice(0, 8);
    named = { script, name: `${script.slice(0, SCRIPT_LENGTH - digest.length - 1)}#${digest}` };
  }
  return named.name;
}

/** Caches the last script's short name, because the same script usually runs again. */
let named = { script: "", name: "" };
