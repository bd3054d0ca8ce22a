import { UnavailableError } from "../../core/errors.ts";
import { confinement } from "../node/confinement.ts";
import { refuseCall, replace } from "../node/escapes.ts";

// Restricts native addons, whose clocks, threads and sockets bypass the simulation. Known compute-only addons may run.
// Others fail to load, so that their packages fall back to JavaScript. If that breaks a process, the run restarts with
// the addon loaded, but every call to it is refused.

type Call = (...args: unknown[]) => unknown;

/** Matches the files of these packages, and of their builds for one platform, such as `@img/sharp-linux-x64`. */
const matchPackages = (names: string): RegExp =>
  new RegExp(String.raw`/node_modules/(${names.replaceAll(" ", "|")})(-(linux|darwin)[\w-]*)?/(?!.*node_modules)`);

const COMPUTING = matchPackages(
  "argon2 bcrypt sharp @img/sharp @node-rs/(argon2|bcrypt|crc32|xxhash) @napi-rs/snappy re2",
);
/** Addons that are only optional accelerators, so that no process fails without them. */
const OPTIONAL = matchPackages(
  "(@msgpackr-extract/)?msgpackr-extract (@cbor-extract/)?cbor-extract bufferutil utf-8-validate cpu-features ssh2 hiredis",
);

/**
 * Matches Prisma's query engine, which must not fail to load. Prisma loads it lazily, so the program would mistake the
 * failure for a database outage.
 */
const WITHOUT_FALLBACK = /query_engine[^/\\]*$/;

/** The native addons that must be allowed to load, because a process failed when they were blocked. */
export const neededAddons = new Set<string>();
let leftOut: string | undefined;

/** Returns and clears the last non-optional addon that was blocked from loading. */
export function takeBlockedAddon(): string | undefined {
  const file = leftOut;
  leftOut = undefined;
  return file;
}

export function confineAddons(): void {
  replace(process, "dlopen", ([module, path], load) => {
    const file = String(path);
    if (!COMPUTING.test(file) && !WITHOUT_FALLBACK.test(file) && !neededAddons.has(file)) {
      if (!OPTIONAL.test(file)) leftOut = file;
      throw new UnavailableError(
        `The native addon ${file} cannot be simulated, because it has its own clocks, threads and sockets.`,
      );
    }
    load();
    const loaded = module as { exports: unknown };
    loaded.exports = guardAddon(file, loaded.exports);
  });
}

/** Wraps a native addon's exports, so that calls are refused unless the addon is known to only compute. */
export function guardAddon(file: string, exports: unknown): unknown {
  const computes = COMPUTING.test(file);
  const guard = (native: Call, name: string) =>
    function (this: unknown, ...args: unknown[]) {
      if (!computes) refuseCall(`${name || "a function"} of the native addon ${file}`);
      if (namesFile(args[0])) refuseCall(`${name} of the native addon ${file} on a file`, "Give it a buffer.");
      return new.target ? Reflect.construct(native, args) : compute(native, this, args);
    };
  const copies = new Map<unknown, object>();
  // Deep-copy the exports to wrap their functions. A Proxy cannot override an addon's read-only properties.
  const copy = (value: unknown, name: string): unknown => {
    const isFunction = typeof value === "function";
    if (Object(value) !== value || ArrayBuffer.isView(value) || Array.isArray(value)) return value;
    if (copies.has(value)) return copies.get(value);
    const result = isFunction ? Object.assign(guard(value as Call, name), { prototype: value.prototype }) : {};
    copies.set(value, result);
    for (const key of listMembers(value as object))
      if (!Object.hasOwn(result, key)) Reflect.set(result, key, copy(Reflect.get(value as object, key), key));
    return result;
  };
  return copy(exports, "");
}

function listMembers(value: object | null): string[] {
  if (value === null || value === Object.prototype || value === Function.prototype) return [];
  const own = Object.getOwnPropertyNames(value).filter((key) => !/^(constructor|caller|arguments)$/.test(key));
  return [...own, ...listMembers(Object.getPrototypeOf(value))];
}

/** Whether sharp's options name an input or output file. Its native code would bypass the simulated file system. */
function namesFile(options: unknown): boolean {
  const { fileOut, input } = Object(options);
  return Boolean(fileOut || Object(input).file);
}

/** Calls a native function. If its result arrives later by promise or callback, virtual time is frozen until then. */
function compute(native: Call, self: unknown, args: unknown[]): unknown {
  const callback = args.at(-1);
  if (typeof callback !== "function") {
    const result = Reflect.apply(native, self, args);
    return result instanceof Promise ? confinement.awaitRealWork(result) : result;
  }
  const { promise: finished, resolve: finish } = Promise.withResolvers<unknown[]>();
  const result = Reflect.apply(native, self, [...args.slice(0, -1), (...values: unknown[]) => finish(values)]);
  void confinement.awaitRealWork(finished).then((values) => callback(...values));
  return result;
}
