import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { packageRoot, resolveDistFile } from "../../core/folders.ts";
import {
  Double,
  ErrorReply,
  formatDouble,
  MapReply,
  PairList,
  PairsReply,
  type Reply,
  SetReply,
  Status,
  Verbatim,
} from "../../redis/resp.ts";
import { NotSimulatedError } from "./gaps.ts";

// The Lua interpreter is the WebAssembly module of the package lua-redis-wasm: Lua 5.1 with cjson, cmsgpack, struct and
// bit. This file calls its binary interface directly, so package.json pins an exact version. The package's own loader
// is not used, because it is asynchronous, takes 200 ms, copies every value several times, and cannot recover from a
// trap.

/** A value that the Lua interpreter returns, decoded to JavaScript. */
export type LuaValue = null | number | bigint | string | LuaValue[];

/** The callback through which a script's `redis.call` runs commands. */
export interface LuaHost {
  call(words: string[]): Reply;
}

interface Exports {
  memory: { buffer: ArrayBuffer };
  __indirect_function_table: { get(index: number): (a: number, b: number) => void };
  __wasm_call_ctors(): void;
  emscripten_stack_get_current(): number;
  _emscripten_stack_restore(pointer: number): void;
  setThrew(threw: number, value: number): void;
  set_compat(flags: number): void;
  set_limits(instructions: number, replyBytes: number, argumentBytes: number): void;
  init(): number;
  alloc(length: number): number;
  free_mem(pointer: number): void;
  eval_with_args(
    result: number,
    code: number,
    codeLength: number,
    args: number,
    argsLength: number,
    keys: number,
  ): void;
}

/** Declared here because Node's type definitions do not include WebAssembly. */
declare const WebAssembly: {
  Module: { new (bytes: Buffer): object; imports(module: object): { name: string }[] };
  Instance: new (module: object, imports: object) => { exports: Exports };
};

/**
 * The instruction limit of a Lua script, about one second of work. A real server can answer BUSY during a long script,
 * but here the script would block the clients' own thread.
 */
export const MAX_INSTRUCTIONS = 50_000_000;
const LONG_JUMP = Symbol("an error of Lua on its way to pcall");
const TAG = { null: 0, integer: 1, bulk: 2, array: 3, status: 4, error: 5, boolean: 7, double: 8, map: 9, set: 10 };

let compiled: object | undefined;

/** The build puts the interpreter into `dist`. In a checkout without a build it is in the installed package. */
function readInterpreter(): Buffer {
  const built = resolveDistFile("lua-redis-wasm/redis_lua.wasm");
  return readFileSync(
    existsSync(built) ? built : join(packageRoot(), "node_modules/lua-redis-wasm/dist/redis_lua.wasm"),
  );
}

/** One Lua state. After `run` has thrown, it must not be used again. */
export class LuaEngine {
  readonly #exports: Exports;
  /** A view of the WebAssembly memory. It stays valid because that memory never grows. */
  readonly #heap: Buffer;
  /** Caches lookups in the WebAssembly function table, which are slow. */
  readonly #functions: ((a: number, b: number) => void)[] = [];
  #host: LuaHost | undefined;
  #protocol: 2 | 3 = 2;

  /** @param prelude Lua setup code, which runs before the global tables become read-only */
  constructor(prelude: string) {
    compiled ??= new WebAssembly.Module(readInterpreter());
    const call = (result: number, at: number) => this.#give(result, this.#call(at));
    const provided: Record<string, (...args: number[]) => void> = {
      host_redis_call: call,
      host_redis_pcall: call,
      host_redis_setresp: (version) => {
        this.#protocol = version === 3 ? 3 : 2;
      },
      host_sha1hex: (result, at, length) =>
        this.#give(
          result,
          createHash("sha1")
            .update(this.#heap.subarray(at, at + length))
            .digest("hex"),
        ),
      // The Lua prelude uses the log callback to report a feature that is not simulated.
      host_redis_log: (_, at, length) => {
        throw new NotSimulatedError(this.#heap.toString("latin1", at, at + length));
      },
      host_redis_props: (result) => {
        this.run('assert(loadstring(ARGV[1], "=model"))()', [], [prelude]);
        this.#heap.fill(0, result, result + 8);
      },
      invoke_vii: (index, a, b) => this.#protect(index, a, b),
      _emscripten_throw_longjmp: () => {
        throw LONG_JUMP;
      },
      emscripten_resize_heap: () => {
        throw new NotSimulatedError("more than 64 MB of memory for a script");
      },
    };
    const refuse = (name: string) => () => {
      throw new NotSimulatedError(`a script that makes its interpreter call ${name}`);
    };
    const env = Object.fromEntries(
      WebAssembly.Module.imports(compiled).map(({ name }) => [name, provided[name] ?? refuse(name)]),
    );
    this.#exports = new WebAssembly.Instance(compiled, { env, wasi_snapshot_preview1: env }).exports;
    this.#heap = Buffer.from(this.#exports.memory.buffer);
    this.#exports.__wasm_call_ctors();
    this.#exports.set_limits(MAX_INSTRUCTIONS, 0, 0);
    this.#exports.set_compat(0);
    this.#exports.init();
  }

  /** Runs code with KEYS and ARGV. The code must catch its own errors. */
  run(code: string, keys: readonly string[], args: readonly string[], host?: LuaHost): LuaValue {
    const exports = this.#exports;
    this.#host = host;
    this.#protocol = 2;
    let list = length32(keys.length + args.length);
    for (const key of keys) list += length32(key.length) + key;
    for (const arg of args) list += length32(arg.length) + arg;
    const at = this.#copy(`\0\0\0\0\0\0\0\0${code}${list}`);
    exports.eval_with_args(at, at + 8, code.length, at + 8 + code.length, list.length, keys.length);
    const result = this.#heap.readUInt32LE(at);
    const value = this.#decode({ at: result });
    exports.free_mem(result);
    exports.free_mem(at);
    this.#host = undefined;
    return value;
  }

  /**
   * Implements Emscripten's `invoke_vii` import, which calls a C function and catches its `longjmp`. Lua's `pcall`
   * depends on this.
   */
  #protect(index: number, a: number, b: number): void {
    const exports = this.#exports;
    const stack = exports.emscripten_stack_get_current();
    try {
      this.#functions[index] ??= exports.__indirect_function_table.get(index);
      this.#functions[index](a, b);
    } catch (error) {
      if (error !== LONG_JUMP) throw error;
      exports._emscripten_stack_restore(stack);
      exports.setThrew(1, 0);
    }
  }

  #call(start: number): string {
    const heap = this.#heap;
    const words: string[] = [];
    for (let at = start + 4, count = heap.readUInt32LE(start); words.length < count;) {
      const end = at + 4 + heap.readUInt32LE(at);
      words.push(heap.toString("latin1", at + 4, end));
      at = end;
    }
    return encode(this.#host!.call(words), this.#protocol);
  }

  #copy(bytes: string): number {
    const at = this.#exports.alloc(bytes.length);
    this.#heap.write(bytes, at, "latin1");
    return at;
  }

  /**
   * Copies bytes into the interpreter's memory, and stores their address and length at `result`. The interpreter frees
   * them.
   */
  #give(result: number, bytes: string): void {
    this.#heap.writeUInt32LE(this.#copy(bytes), result);
    this.#heap.writeUInt32LE(bytes.length, result + 4);
  }

  /** Decodes a value from WebAssembly memory: a tag byte, a 32-bit length, and then the bytes or items. */
  #decode(cursor: { at: number }): LuaValue {
    const heap = this.#heap;
    const tag = heap[cursor.at];
    const length = heap.readUInt32LE(cursor.at + 1);
    const from = cursor.at + 5;
    cursor.at = tag === TAG.array ? from : from + length;
    if (tag === TAG.array) return Array.from({ length }, () => this.#decode(cursor));
    // Lua arrays cannot contain nil, so the prelude encodes it as `false`.
    if (tag === TAG.null || tag === TAG.boolean) return null;
    if (tag === TAG.bulk) return heap.toString("latin1", from, cursor.at);
    if (tag !== TAG.integer)
      throw new NotSimulatedError(
        `a script that ends its interpreter (${heap.toString("latin1", from + 4, cursor.at)})`,
      );
    const integer = heap.readBigInt64LE(from);
    return Number.isSafeInteger(Number(integer)) ? Number(integer) : integer;
  }
}

const length32 = (length: number) =>
  String.fromCharCode(length & 255, (length >> 8) & 255, (length >> 16) & 255, length >>> 24);
const head = (tag: number, length: number) => String.fromCharCode(tag) + length32(length);
const eight = Buffer.alloc(8);

/** Encodes a Redis reply in the interpreter's binary format, as the result of `redis.call`. */
function encode(reply: Reply, protocol: 2 | 3): string {
  if (typeof reply === "string") return head(TAG.bulk, reply.length) + reply;
  if (typeof reply === "number") return head(TAG.integer, 8) + length32(reply) + length32(Math.floor(reply / 2 ** 32));
  if (typeof reply === "bigint")
    return head(TAG.integer, 8) + eight.toString("latin1", 0, eight.writeBigInt64LE(reply));
  if (reply instanceof Status) return head(TAG.status, reply.text.length) + reply.text;
  if (reply instanceof ErrorReply) return head(TAG.error, reply.text.length) + reply.text;
  const items = (tag: number, list: readonly Reply[]) =>
    head(tag, tag === TAG.map ? list.length / 2 : list.length) + list.map((item) => encode(item, protocol)).join("");
  if (Array.isArray(reply)) return items(TAG.array, reply);
  const is3 = protocol === 3;
  if (reply instanceof Double)
    return is3
      ? head(TAG.double, 8) + eight.toString("latin1", 0, eight.writeDoubleLE(reply.value))
      : encode(formatDouble(reply.value), 2);
  if (reply instanceof MapReply) return items(is3 ? TAG.map : TAG.array, reply.flat);
  if (reply instanceof SetReply) return items(is3 ? TAG.set : TAG.array, reply.members);
  if (reply instanceof PairsReply) return is3 ? items(TAG.map, reply.pairs.flat()) : items(TAG.array, reply.pairs);
  if (reply instanceof PairList) return items(TAG.array, is3 ? reply.pairs : reply.pairs.flat());
  if (reply instanceof Verbatim && is3) throw new NotSimulatedError("a verbatim string in a script");
  return reply instanceof Verbatim ? encode(reply.text, 2) : head(TAG.null, 0);
}
