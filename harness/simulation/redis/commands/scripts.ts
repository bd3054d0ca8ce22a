import { globMatcher } from "../../../redis/glob.ts";
import { ErrorReply, MapReply, type Reply, SetReply, Status } from "../../../redis/resp.ts";
import { Client } from "../client.ts";
import { NotSimulatedError } from "../gaps.ts";
import { compileScript, type Library, loadLibrary, ownerScript, runFunction, runScript, sha1 } from "../lua.ts";
import type { LuaHost } from "../lua-engine.ts";
import { fail, parseInteger } from "./command.ts";
import { okCommand } from "./connection.ts";
import type { ScriptRun, Server, ServerCall, ServerCommand } from "./server.ts";

/**
 * SCRIPT KILL never finds a running script, because the simulated server finishes each script before it reads the next
 * command.
 */
const kill: ServerCommand = { arity: 2, run: () => new ErrorReply("NOTBUSY No scripts in execution right now.") };

export const scriptCommands: Record<string, ServerCommand> = {
  eval: { arity: -3, run: (call) => evaluate(call, () => loadScript(call.server, call.key)) },
  eval_ro: { arity: -3, run: (call) => evaluate(call, () => loadScript(call.server, call.key)) },
  evalsha: { arity: -3, run: (call) => evaluate(call, () => storedScript(call)) },
  evalsha_ro: { arity: -3, run: (call) => evaluate(call, () => storedScript(call)) },
  "script load": { arity: 3, run: ({ args, server }) => sha1(loadScript(server, args[2]!)) },
  "script exists": {
    arity: -3,
    run: ({ args, server }) => args.slice(2).map((sha) => Number(server.scripts.has(sha.toLowerCase()))),
  },
  "script flush": okCommand(-2, ({ args, server }) => {
    if (args.length > 3 || !/^a?sync$/i.test(args[2] ?? "sync")) fail("SCRIPT FLUSH only support SYNC|ASYNC option");
    server.scripts.clear();
  }),
  "script kill": kill,
  fcall: { arity: -3, run: callFunction },
  fcall_ro: { arity: -3, run: callFunction },
  "function load": { arity: -3, run: loadFunctions },
  "function list": { arity: -2, run: listFunctions },
  "function delete": okCommand(3, ({ args, server }) => {
    if (!server.libraries.has(args[2]!)) fail("Library not found");
    server.setLibraries(new Map([...server.libraries].filter(([name]) => name !== args[2])));
  }),
  "function flush": okCommand(-2, ({ args, server }) => {
    if (args.length > 3) failSubcommand(args);
    if (!/^a?sync$/i.test(args[2] ?? "sync")) fail("FUNCTION FLUSH only supports SYNC|ASYNC option");
    server.setLibraries(new Map());
  }),
  "function dump": {
    arity: 2,
    run: ({ server }) => [DUMP_SIGN, ...[...server.libraries.values()].map(({ code }) => btoa(code))].join(" "),
  },
  "function restore": okCommand(-3, restoreFunctions),
  "function stats": {
    arity: 2,
    run({ server: { libraries } }) {
      const functions = [...libraries.values()].flatMap((library) => library.functions);
      const counts = MapReply.of({ libraries_count: libraries.size, functions_count: functions.length });
      return MapReply.of({ running_script: null, engines: MapReply.of({ LUA: counts }) });
    },
  },
  "function kill": kill,
};

const FLAGS = ["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];
/** The prefix of a simulated FUNCTION DUMP payload. The format is not compatible with real Redis. */
const DUMP_SIGN = "simulated-functions";

function failSubcommand(args: readonly string[]): never {
  fail(`unknown subcommand or wrong number of arguments for '${args[1]}'. Try FUNCTION HELP.`);
}

/** Splits a script's shebang line, such as `#!lua flags=no-writes`, into words. Returns undefined if there is none. */
function shebangOf(code: string): string[] | undefined {
  return /^#!(.*)\r?\n/.exec(code)?.[1]?.trim().split(/\s+/);
}

/** Parses the flags in a script's `#!lua` line. Returns undefined if there is no such line. */
function flagsOf(script: string): string[] | undefined {
  if (!script.startsWith("#!")) return undefined;
  const [engine, ...options] = shebangOf(script) ?? fail("Invalid script shebang");
  if (engine !== "lua") fail(`Unexpected engine in script shebang: #!${engine}`);
  return options
    .flatMap((option) =>
      option.startsWith("flags=") ? option.slice(6).split(",") : fail(`Unknown lua shebang option: ${option}`),
    )
    .filter((flag) => flag !== "" && (FLAGS.includes(flag) || fail(`Unexpected flag in script shebang: ${flag}`)));
}

function loadScript(server: Server, script: string): string {
  flagsOf(script);
  if (!ownerScript(script)) compileScript(script);
  server.scripts.set(sha1(script), script);
  return script;
}

function storedScript({ key, server }: ServerCall): string {
  const script = server.scripts.get(key.toLowerCase());
  if (script === undefined) throw new ErrorReply("NOSCRIPT No matching script. Please use EVAL.");
  return script;
}

function parseKeys(args: readonly string[], notInteger?: string): [keys: string[], argv: string[]] {
  const count = parseInteger(args[2], notInteger);
  if (count > args.length - 3) fail("Number of keys can't be greater than number of args");
  if (count < 0) fail("Number of keys can't be negative");
  return [args.slice(3, 3 + count), args.slice(3 + count)];
}

/**
 * Creates the `redis.call` backend for a script or function. A script that declares flags and may write is rejected up
 * front if the server currently refuses writes.
 */
function hostFor({ args, client, server }: ServerCall, flags: readonly string[] | undefined): LuaHost {
  const isReadOnlyCall = /_ro$/i.test(args[0]!);
  const mayWrite = flags !== undefined && !flags.includes("no-writes");
  if (mayWrite && isReadOnlyCall) fail("Can not execute a script with write flag using *_ro command.");
  // Ask whether the server would refuse a typical write. DEL represents `allow-oom` scripts, because it is allowed when
  // out of memory.
  const refusal = mayWrite ? server.refusalOf(flags.includes("allow-oom") ? "del" : "set") : undefined;
  if (refusal !== undefined) throw new ErrorReply(refusal);
  const isReadOnly = isReadOnlyCall || (flags !== undefined && !mayWrite);
  const run: ScriptRun = { client: SCRIPT_CLIENT, sender: client.name, isReadOnly, isAdmitted: mayWrite };
  SCRIPT_CLIENT.db = client.db;
  return { call: (words) => server.callFromScript(run, words) };
}

/** The pseudo-client that issues the commands of scripts. One is enough, because scripts never run concurrently. */
const SCRIPT_CLIENT = new Client(
  0,
  "lua",
  () => {},
  () => {},
);

function evaluate(call: ServerCall, find: () => string): Reply {
  // Redis rejects a SHA-1 of the wrong length before it parses the other arguments, so raise that error first.
  if (call.key.length !== 40 && /sha/i.test(call.args[0]!)) find();
  const [keys, argv] = parseKeys(call.args);
  const script = find();
  const host = hostFor(call, flagsOf(script));
  const reply = runOwnerScript(call, script, keys[0], argv, host);
  return reply === undefined ? runScript(script, keys, argv, host) : reply;
}

/**
 * A fast path that runs a lock's usual check-the-token script without Lua. Returns undefined for any other script, or
 * if a command would fail, because only the interpreter reports errors as Redis does.
 */
function runOwnerScript(
  { args, db, server }: ServerCall,
  script: string,
  key: string | undefined,
  [token, timeMs]: readonly string[],
  host: LuaHost,
): Reply | undefined {
  const known = ownerScript(script);
  if (!known || key === undefined || token === undefined || /_ro$/i.test(args[0]!)) return undefined;
  const { read, act, otherwise } = known;
  const expires = act.toLowerCase() === "pexpire";
  if (expires && !/^[1-9]\d{0,11}$/.test(timeMs ?? "")) return undefined;
  if (server.refusalOf("get") !== undefined || server.refusalOf(act.toLowerCase()) !== undefined) return undefined;
  if (typeof (db.get(key) ?? "") !== "string") return undefined;
  if (host.call([read, key]) !== token) return otherwise;
  return host.call(expires ? [act, key, timeMs!] : [act, key]);
}

const placeIn = (library: Library, name: string) =>
  library.functions.findIndex((one) => one.name.toLowerCase() === name.toLowerCase());

function callFunction(call: ServerCall): Reply {
  const library =
    [...call.server.libraries.values()].find((one) => placeIn(one, call.key) >= 0) ?? fail("Function not found");
  const place = placeIn(library, call.key);
  return runFunction(
    library,
    place,
    ...parseKeys(call.args, "Bad number of keys provided"),
    hostFor(call, library.functions[place]!.flags),
  );
}

const BAD_NAME =
  "Library names can only contain letters, numbers, or underscores(_) and must be at least one character long";

/**
 * Loads a function library into `libraries`, and returns its name. Pass a copy of the server's map, because an error
 * can leave the map partly changed.
 */
function addLibrary(libraries: Map<string, Library>, code: string, replaces: boolean): string {
  if (!code.startsWith("#!")) fail("Missing library metadata");
  const [engine, ...options] = shebangOf(code) ?? fail("Invalid library metadata");
  const names = options.map(
    (option) => /^name=(.*)/i.exec(option)?.[1] ?? fail(`Invalid metadata value given: ${option}`),
  );
  if (names.length > 1) fail("Invalid metadata value, name argument was given multiple times");
  const name = names[0]?.replace(/^(["'])(.*)\1$/, "$2") ?? fail("Library name was not given");
  if (!/^\w+$/.test(name)) fail(BAD_NAME);
  if (engine!.toLowerCase() !== "lua") fail(`Engine '${engine}' not found`);
  if (libraries.delete(name) && !replaces) fail(`Library '${name}' already exists`);
  const library: Library = { name, code, functions: [] };
  loadLibrary(library);
  if (library.functions.length === 0) fail("No functions registered");
  for (const [place, one] of library.functions.entries()) {
    const refuse = (reason: string) => fail(`Error registering functions: ERR ${reason}`);
    if (!one.flags.every((flag) => FLAGS.includes(flag))) refuse("unknown flag given");
    if (!/^\w+$/.test(one.name)) refuse(BAD_NAME);
    if (placeIn(library, one.name) !== place) refuse("Function already exists in the library");
  }
  for (const one of library.functions)
    if ([...libraries.values()].some((other) => placeIn(other, one.name) >= 0))
      fail(`Function ${one.name} already exists`);
  libraries.set(name, library);
  return name;
}

function loadFunctions({ args, server }: ServerCall): Reply {
  const options = args.slice(2, -1);
  for (const option of options) if (option.toUpperCase() !== "REPLACE") fail(`Unknown option given: ${option}`);
  const libraries = new Map(server.libraries);
  const name = addLibrary(libraries, args.at(-1)!, options.length > 0);
  server.setLibraries(libraries);
  return name;
}

function restoreFunctions({ args, server }: ServerCall): void {
  if (args.length > 4) failSubcommand(args);
  const policy = args[3]?.toUpperCase() ?? "APPEND";
  if (!["APPEND", "REPLACE", "FLUSH"].includes(policy))
    fail("Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
  const [sign, ...codes] = args[2]!.split(" ");
  if (sign !== DUMP_SIGN)
    throw new NotSimulatedError(
      "FUNCTION RESTORE of what a real Redis has dumped",
      "ERR DUMP payload version or checksum are wrong",
    );
  const libraries = new Map(policy === "FLUSH" ? [] : server.libraries);
  for (const code of codes) addLibrary(libraries, Buffer.from(code, "base64").toString("latin1"), policy === "REPLACE");
  server.setLibraries(libraries);
}

function listFunctions({ args, server }: ServerCall): Reply {
  let withCode = false;
  let pattern: string | undefined;
  for (let at = 2; at < args.length; at++) {
    const option = args[at]!.toUpperCase();
    if (option === "WITHCODE" && !withCode) withCode = true;
    else if (option === "LIBRARYNAME" && pattern === undefined)
      pattern = args[++at] ?? fail("library name argument was not given");
    else fail(`Unknown argument ${args[at]}`);
  }
  return [...server.libraries.values()]
    .filter(({ name }) => globMatcher(pattern?.toLowerCase() ?? "*")(name.toLowerCase()))
    .map(({ name, code, functions }) =>
      MapReply.of({
        library_name: name,
        engine: "LUA",
        functions: functions.map((one) =>
          MapReply.of({
            ...one,
            flags: new SetReply(FLAGS.filter((flag) => one.flags.includes(flag)).map((flag) => new Status(flag))),
          }),
        ),
        ...(withCode && { library_code: code }),
      }),
    );
}
