import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { builtFile } from "../../core/folders.ts";
import { NotSimulatedError } from "./commands/server.ts";
import {
  Double,
  ErrorReply,
  formatDouble,
  MapReply,
  PairsReply,
  type Reply,
  ScoredReply,
  SetReply,
  Status,
} from "./resp.ts";

/** Carries out a command that a script asks for. */
type CallFromScript = (args: string[]) => Reply;

/** What is used of the package lua-redis-wasm. */
interface LuaEngine {
  evalWithArgs(script: Buffer, keys: Buffer[], args: Buffer[]): LuaValue;
}
interface LuaPackage {
  LuaEngine: new (exports: unknown) => LuaEngine;
  load(options: { profile: string; redisProps: typeof REDIS_MEMBERS }): Promise<{
    /** The package does not document these two properties. So package.json names its exact version. */
    exports: unknown;
    handlers: { props(...args: unknown[]): unknown };
    create(host: Record<"redisCall" | "redisPcall", (args: Buffer[]) => LuaValue> & { log(): void }): LuaEngine;
  }>;
}
type LuaValue = null | number | bigint | boolean | Buffer | { ok: Buffer } | LuaError | LuaValue[];

interface LuaError {
  err: Buffer;
  code?: Buffer;
  /** Details of an error that ended the script. */
  meta?: { kind?: string; name?: string; line: number; sha: string };
}

/** The build puts the interpreter into `dist`. In a checkout without a build it is the installed package. */
function luaPackage(): string {
  const built = builtFile("lua-redis-wasm/index.node.mjs");
  return existsSync(built) ? pathToFileURL(built).href : "lua-redis-wasm";
}

/** The members of `redis` that the package lacks, as a server without users and without a debugger has them. */
const REDIS_MEMBERS = {
  REDIS_VERSION: { value: "7.0.15" },
  REDIS_VERSION_NUM: { value: 0x07_00_0f },
  replicate_commands: { returns: true },
  acl_check_cmd: { returns: true },
  breakpoint: { returns: false },
  debug: { returns: null },
};

/** Parts of a script that would act in another way than in Redis: flags, a choice of what is replicated, and RESP 3. */
const NOT_SIMULATED =
  /^#!lua +\S.*|redis\.set_repl\b|redis\.setresp *\( *3 *\)|return *\{ *(double|map|set|big_number|verbatim_string) *=/;

let engine: LuaEngine | undefined;
let callFromScript: CallFromScript | undefined;
/** An internal error during a script. It is kept here, and thrown again after the interpreter has returned. */
let failure: { error: unknown } | undefined;

/**
 * Loads the Lua interpreter, which every model of the process shares. WebAssembly is compiled in real time: call it
 * before virtual time starts.
 */
export async function loadLua(): Promise<void> {
  if (engine) return;
  const { load, LuaEngine } = (await import(luaPackage())) as LuaPackage;
  const module = await load({ profile: "redis-7.0", redisProps: REDIS_MEMBERS });
  const call = (args: Buffer[]): LuaValue => {
    try {
      return toLua(callFromScript!(args.map((arg) => arg.toString("latin1"))));
    } catch (error) {
      failure ??= { error };
      return { err: bytesOf("ERR the simulation ends here") };
    }
  };
  // The interpreter calls `props` while it starts. After that, all its tables are read-only.
  const { props } = module.handlers;
  module.handlers.props = (...args) => {
    new LuaEngine(module.exports).evalWithArgs(bytesOf(MAKE_CACHE), [], []);
    return props(...args);
  };
  engine = module.create({ redisCall: call, redisPcall: call, log: () => {} });
}

/**
 * The package hashes and compiles a script at each call, which takes longer than to run it. So compiled scripts are kept in a table. It stays
 * writable because only a function refers to it, and scripts see no new global variable.
 */
const CACHE = 'getmetatable("").compiled';
const MAKE_CACHE = `local scripts = {} ${CACHE} = function() return scripts end`;
/** A lock that writes its token into its script has a new script for each call. */
const MOST_COMPILED = 200;
const compiled = new Map<string, Buffer>();

/** A short script that calls the compiled one. A script with a syntax error stays as it is, so that the interpreter reports the error. */
function compile(lua: LuaEngine, script: string): Buffer {
  const [unknown] = NOT_SIMULATED.exec(script) ?? [];
  if (unknown !== undefined) throw new NotSimulatedError(`"${unknown}" in a script`);
  if (compiled.size === MOST_COMPILED) compiled.clear();
  const code = script.replace(/^#!lua\b/, "");
  const source = bytesOf(code.includes("string.format") ? `${LONG_INTEGERS} ${code}` : code);
  const place = `${CACHE}()[${compiled.size}]`;
  const store = bytesOf(`${place} = loadstring(ARGV[1], "@user_script") return ${place} and 1`);
  const short = lua.evalWithArgs(store, [], [source]) === 1 ? bytesOf(`return ${place}()`) : source;
  compiled.set(script, short);
  return short;
}

/**
 * In WebAssembly, `string.format` cannot print integers of more than 32 bits, such as times in ms. So scripts get this
 * replacement. It has no line break, so that the line numbers in errors stay right.
 */
const LONG_INTEGERS = `local string = setmetatable({ format = function(text, ...)
  local values, place = {...}, 0
  local changed = string.gsub(text, "%%([-+ #0]*%d*)(%.?%d*)(.)", function(flags, _, kind)
    if kind == "%" then return end
    place = place + 1
    local value = tonumber(values[place])
    if not value or math.abs(value) < 2^31 then return end
    if kind == "d" or kind == "i" or kind == "u" then
      values[place] = value - math.fmod(value, 1)
      return "%" .. flags .. ".0f"
    end
    if kind == "x" or kind == "X" then
      local high = value < 2^32 and "" or string.format("%" .. kind, math.floor(value / 2^32))
      values[place] = high .. string.format(high == "" and "%" .. kind or "%08" .. kind, value % 2^32)
      return "%" .. flags .. "s"
    end
  end)
  return string.format(changed, unpack(values, 1, select("#", ...)))
end }, { __index = string })`.replaceAll(/\s*\n\s*/g, " ");

/** What a script sent, what it got, and what it returned. */
interface ScriptRun {
  script: string;
  calls: { words: string[]; reply: Reply }[];
  result: Reply;
}

const MOST_RUNS = 500;
/** The latest run of each script, by its keys and arguments. */
const runs = new Map<string, ScriptRun>();

/**
 * Runs a script as Redis does: Lua 5.1, one script at a time. A lock often sends the same script with the same arguments, to five
 * servers or for each renewal. The script then sends the same commands as before, as long as it gets the same replies. So the
 * slow interpreter is needed only if a reply differs.
 */
export function runScript(script: string, keys: string[], argv: string[], call: CallFromScript): Reply {
  const name = JSON.stringify([script.length, keys, argv]);
  const before = runs.get(name);
  const calls: ScriptRun["calls"] = [];
  const send = (words: string[]): Reply => {
    const reply = call(words);
    calls.push({ words, reply });
    return reply;
  };
  if (before?.script === script && before.calls.every(({ words, reply }) => send(words) === reply))
    return before.result;
  // The commands that were just sent must not be carried out twice.
  let position = 0;
  const result = interpret(script, keys, argv, (words) =>
    position++ < calls.length ? calls[position - 1]!.reply : send(words),
  );
  if (runs.size === MOST_RUNS) runs.clear();
  if (!script.includes("random")) runs.set(name, { script, calls, result });
  return result;
}

function interpret(script: string, keys: string[], argv: string[], call: CallFromScript): Reply {
  if (!engine) throw new Error("Scripts need the Lua interpreter: await loadLua() before the model gets commands.");
  callFromScript = call;
  failure = undefined;
  const source = compiled.get(script) ?? compile(engine, script);
  const value = engine.evalWithArgs(source, keys.map(bytesOf), argv.map(bytesOf));
  const failed = failure as { error: unknown } | undefined;
  if (failed) throw failed.error;
  // An error names the script by its hash.
  if (value instanceof Object && "meta" in value && value.meta)
    value.meta.sha = createHash("sha1").update(bytesOf(script)).digest("hex");
  return fromLua(value);
}

const bytesOf = (text: string) => Buffer.from(text, "latin1");

/** Scripts see replies as RESP 2 has them. */
function toLua(reply: Reply): LuaValue {
  if (reply === null || typeof reply === "number" || typeof reply === "bigint") return reply;
  if (typeof reply === "string") return bytesOf(reply);
  if (Array.isArray(reply)) return reply.map(toLua);
  if (reply instanceof Status) return { ok: bytesOf(reply.text) };
  if (reply instanceof ErrorReply) return { err: bytesOf(reply.text) };
  if (reply instanceof Double) return bytesOf(formatDouble(reply.value));
  if (reply instanceof MapReply) return reply.flat.map(toLua);
  if (reply instanceof SetReply) return reply.members.map(toLua);
  if (reply instanceof PairsReply) return reply.pairs.map((pair) => pair.map(toLua));
  if (reply instanceof ScoredReply)
    return reply.members.flatMap(({ member, score }) => [bytesOf(member), bytesOf(formatDouble(score))]);
  return null;
}

const GREATEST_INTEGER = 2n ** 63n - 1n;

function fromLua(value: LuaValue): Reply {
  // A number that is too great becomes the greatest integer in WebAssembly, and the lowest in Redis on x86.
  if (value === GREATEST_INTEGER) return -value - 1n;
  if (value === null || typeof value === "number" || typeof value === "bigint") return value;
  if (typeof value === "boolean") return value ? 1 : null;
  if (Buffer.isBuffer(value)) return value.toString("latin1");
  if (Array.isArray(value)) return value.map(fromLua);
  if ("ok" in value) return new Status(value.ok.toString("latin1"));
  return new ErrorReply(errorText(value));
}

/** An error that ended a script names the script and the line; one that a script returned is passed on as it is. */
function errorText({ err, code, meta }: LuaError): string {
  const message = err.toString("latin1");
  if (!meta) return code ? `${code} ${message}` : message;
  if (/ near ('|<eof>)/.test(message)) return `ERR Error compiling script (new function): ${message}`;
  const told =
    meta.kind === "global-read"
      ? `user_script:${meta.line}: Script attempted to access nonexistent global variable '${meta.name}'`
      : meta.kind === "command-arg-type"
        ? "Lua redis lib command arguments must be strings or integers"
        : message;
  return `${code ?? "ERR"} ${told} script: ${meta.sha}, on @user_script:${meta.line}.`;
}

/**
 * Most locks release and renew by the same script: if the key holds the caller's token, delete the key, or give it a
 * new expiry. The model runs this script without the interpreter, which would take more time than the rest of a job.
 */
interface OwnerScript {
  /** `GET`, as the script spells it. */
  read: string;
  /** `DEL` or `PEXPIRE`, as the script spells it. */
  act: string;
  /** The reply when the key holds something else. */
  otherwise: Reply;
}

const PATTERN = new RegExp(
  String.raw`^ ?if redis\.call\((["'])(get|GET)\1, ?KEYS\[1\]\) == ARGV\[1\] then ` +
    String.raw`return redis\.call\((["'])(?:(del|DEL)\3, ?KEYS\[1\]|(pexpire|PEXPIRE)\3, ?KEYS\[1\], ?ARGV\[2\])\) ` +
    "(else return 0 )?end ?$",
);

const known = new Map<string, OwnerScript | undefined>();

/** Recognises an `OwnerScript`. Undefined for any other script. */
export function ownerScript(script: string): OwnerScript | undefined {
  if (!known.has(script)) known.set(script, parse(script));
  return known.get(script);
}

function parse(script: string): OwnerScript | undefined {
  const match = PATTERN.exec(script.replace(/\s+/g, " "));
  if (!match) return undefined;
  const [, , read, , del, pexpire, hasElse] = match;
  return { read: read!, act: (del ?? pexpire)!, otherwise: hasElse === undefined ? null : 0 };
}
