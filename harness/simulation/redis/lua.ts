import { createHash } from "node:crypto";
import {
  BigNumber,
  BooleanReply,
  Double,
  ErrorReply,
  MapReply,
  type Reply,
  SetReply,
  Status,
  Verbatim,
} from "../../redis/resp.ts";
import { parseFloatOf } from "./commands/command.ts";
import { NotSimulatedError } from "./gaps.ts";
import { LuaEngine, type LuaHost, type LuaValue } from "./lua-engine.ts";
import { PRELUDE } from "./lua-prelude.ts";

/**
 * A Redis function library from FUNCTION LOAD. Each `Library` object is loaded separately, so copies share no Lua
 * variables.
 */
export interface Library {
  name: string;
  code: string;
  functions: { name: string; description: string | null; flags: string[] }[];
}

/** The one Lua interpreter that all simulated Redis servers in this process share. */
let engine: LuaEngine | undefined;
/** Maps each compiled script and function library to its slot number in the Lua interpreter. */
const slots = new Map<string | Library, number>();
/**
 * Bounds the script caches. A lock that interpolates its token into its Lua source sends a new script on every call.
 */
const MAX_COMPILED = 400;

/** Returns the shared Lua interpreter, and starts it on first use. */
export function loadLua(): LuaEngine {
  engine ??= new LuaEngine(PRELUDE);
  return engine;
}

/** Calls one of the Lua helper functions that `lua-prelude.ts` defines. */
function invoke(call: string, keys: readonly string[], args: readonly string[], host?: LuaHost): LuaValue {
  try {
    return loadLua().run(`return getmetatable("").model.${call}`, keys, args, host);
  } catch (error) {
    // Discard the interpreter: the exception unwound its C code without cleanup, so its state may be corrupt.
    engine = undefined;
    slots.clear();
    const isTrap = error instanceof Error && (error.name === "RuntimeError" || error.name === "RangeError");
    throw isTrap ? new NotSimulatedError(`a script that overruns its interpreter (${error.message})`) : error;
  }
}

function freeSlot(): number {
  if (slots.size === MAX_COMPILED) slots.clear();
  return slots.size;
}

/** Captures the `return` in Lua's `return redis.call(…)`. Strings and comments are matched too, only to skip them. */
const RETURNED_CALL =
  /(?:--)?\[(=*)\[.*?\]\1\]|--[^\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\b(return)(?=\s+(?:redis\.|server\.|r)call\b)/gs;

/**
 * Prepares a script for compilation, by removing its `#!` line and inserting `nil or` into `return redis.call(…)`. That
 * prevents a tail call, which would lose the line number for error messages.
 */
const sourceOf = (code: string) =>
  code.replace(/^#![^\n]*/, "").replace(RETURNED_CALL, (token, _, isReturn) => (isReturn ? "return nil or" : token));

/**
 * Compiles a Lua script unless it is cached, and returns its slot in the interpreter.
 * @throws ErrorReply for a syntax error
 */
export function compileScript(script: string): number {
  let slot = slots.get(script);
  if (slot !== undefined) return slot;
  slot = freeSlot();
  const error = invoke(`compile(${slot})`, [], [sourceOf(script)]);
  if (error !== null) throw new ErrorReply(`ERR Error compiling script (new function): ${error}`);
  slots.set(script, slot);
  return slot;
}

/** A recording of one script execution: its Redis commands, their replies, and its result. */
interface Transcript {
  script: string;
  calls: { words: string[]; reply: Reply }[];
  result: Reply;
}

/**
 * The last recorded execution of each Lua script with given keys and arguments, for memoization. Executions with long
 * arguments, many commands or random numbers are not kept.
 */
const transcripts = new Map<string, Transcript>();

/**
 * Runs a Lua script, with memoization. Locks often repeat a script with the same arguments, for each server or renewal.
 * The previous run's commands are then replayed, and the slow interpreter runs only if a reply differs.
 */
export function runScript(script: string, keys: readonly string[], argv: readonly string[], host: LuaHost): Reply {
  const name = JSON.stringify([script.length, keys, argv]);
  const before = transcripts.get(name);
  const calls: Transcript["calls"] = [];
  const send = (words: string[]): Reply => {
    const reply = host.call(words);
    calls.push({ words, reply });
    return reply;
  };
  if (before?.script === script && before.calls.every(({ words, reply }) => send(words) === reply))
    return before.result;
  // Feed the interpreter the replies of the commands that were already replayed, so that none executes twice.
  let position = 0;
  const call = (words: string[]) => (position++ < calls.length ? calls[position - 1]!.reply : send(words));
  const result = resultOf(invoke(`run(${compileScript(script)})`, keys, argv, { call }), () => sha1(script));
  if (transcripts.size === MAX_COMPILED) transcripts.clear();
  if (name.length < 1000 && calls.length < 20 && !script.includes("random"))
    transcripts.set(name, { script, calls, result });
  return result;
}

/** Runs the code of a library, and fills in its functions. @throws ErrorReply if the code fails */
export function loadLibrary(library: Library): number {
  const slot = freeSlot();
  const loaded = invoke(`load(${slot})`, [], [sourceOf(library.code)]);
  if (!Array.isArray(loaded)) throw new ErrorReply(`ERR Error compiling function: ${loaded}`);
  if (loaded[0] === "!") throw new ErrorReply(`ERR Error registering functions: ${loaded[1]}`);
  const functions = replyOf(loaded) as [string, string | null, string[]][];
  library.functions = functions.map(([name, description, flags]) => ({ name, description, flags }));
  slots.set(library, slot);
  return slot;
}

export function runFunction(
  library: Library,
  place: number,
  keys: readonly string[],
  argv: readonly string[],
  host: LuaHost,
): Reply {
  const slot = slots.get(library) ?? loadLibrary(library);
  return resultOf(invoke(`call(${slot}, ${place + 1})`, keys, argv, host), () => library.functions[place]!.name);
}

/**
 * Converts a script's result to a reply. An error that aborted the script gets the script's name and line, while an
 * error that the script returned is passed on unchanged.
 */
function resultOf(value: LuaValue, name: () => string): Reply {
  if (!Array.isArray(value) || value[0] !== "!") return replyOf(value);
  return new ErrorReply(value[2] ? `${value[1]} script: ${name()}, on @${value[2]}.` : `${value[1]} script: ${name()}`);
}

const oneLine = (text: string) => text.replace(/[\r\n]/g, " ");

function replyOf(value: LuaValue): Reply {
  if (!Array.isArray(value)) return value;
  const text = value[1] as string;
  switch (value[0]) {
    case "+":
      return new Status(oneLine(text));
    case "-":
      return new ErrorReply(text);
    case "#":
      return new BooleanReply(value[1] === 1);
    case ",":
      return new Double(parseFloatOf(text) ?? Number.NaN);
    case "(":
      return new BigNumber(oneLine(text));
    case "=":
      return new Verbatim(text);
  }
  const items = value.slice(1).map(replyOf);
  return value[0] === "%" ? new MapReply(items) : value[0] === "~" ? new SetReply(items) : items;
}

/** Memoizes a function of a script's source, in a cache of bounded size. */
function memoizeByScript<Result>(compute: (script: string) => Result): (script: string) => Result {
  const results = new Map<string, Result>();
  return (script) => {
    if (results.size > MAX_COMPILED) results.clear();
    if (!results.has(script)) results.set(script, compute(script));
    return results.get(script)!;
  };
}

export const sha1 = memoizeByScript((script) => createHash("sha1").update(script, "latin1").digest("hex"));

const OWNER_SCRIPT = new RegExp(
  String.raw`^ ?if redis\.call\((["'])(get|GET)\1, ?KEYS\[1\]\) == ARGV\[1\] then ` +
    String.raw`return redis\.call\((["'])(?:(del|DEL)\3, ?KEYS\[1\]|(pexpire|PEXPIRE)\3, ?KEYS\[1\], ?ARGV\[2\])\) ` +
    "(else return 0 )?end ?$",
);

/**
 * Recognizes the script with which most locks release or renew: if the key holds the caller's token, DEL or PEXPIRE it.
 * This lets the server skip the Lua interpreter, which would dominate a job's CPU time.
 * @returns the script's two command names and its reply on a token mismatch, or undefined for any other script
 */
export const ownerScript = memoizeByScript((script) => {
  const [, , read, , del, pexpire, hasElse] = OWNER_SCRIPT.exec(script.replace(/\s+/g, " ")) ?? [];
  return read === undefined ? undefined : { read, act: (del ?? pexpire)!, otherwise: hasElse ? 0 : null };
});
