import crypto from "node:crypto";
import dgram from "node:dgram";
import dns from "node:dns";
import fs from "node:fs";
import { isIP } from "node:net";
import { buffer } from "node:stream/consumers";
import zlib from "node:zlib";
import { UnavailableError } from "../../core/errors.ts";
import { parseStackTrace } from "../../core/stack-trace.ts";
import { sum } from "../../statistics/sums.ts";
import { findAddress } from "../net/names.ts";
import { confinement } from "./confinement.ts";
import { useSynchronousNativeWork } from "./native-work.ts";
import { makeKeyPair, makeSecretKey, makeWebKey } from "./seeded-keys.ts";
import { digest, isDeterministicSignature, sign, usesRandomPadding, verify } from "./web-crypto.ts";

type Call = (...args: unknown[]) => unknown;

/**
 * Patches every Node API that uses another thread, another process or the real network, so that it runs on this thread
 * or throws. Virtual time does not wait for such work, so every timeout would fire before the result arrived.
 */
export function closeEscapes(options?: EscapeOptions): void {
  usualAdvice = options?.advice ?? usualAdvice;
  for (const [path, pattern] of Object.entries(REFUSED)) refuse(path, pattern, options?.allowed);
  refuseWaits();
  dropUdpPackets();
  useSynchronousVariants();
  useSynchronousFilePromises();
  useSynchronousNativeWork();
  useSynchronousWebCrypto();
  awaitWebCrypto();
  useSeededKeys();
  lookUpLocalNames();
}

export interface EscapeOptions {
  /** Matches the APIs that are not blocked, such as `http.request`, because the caller simulates them itself. */
  allowed: RegExp;
  /** The advice to append to the error for a blocked API. */
  advice: string;
}

let usualAdvice = "Run it on real processes: without --virtual";

export const DNS_QUERIES = /^(lookup|resolve|reverse)/;

/**
 * The Node functions that cannot be simulated, by module. They include the `crypto` functions that generate primes, or
 * keys that `seeded-keys.ts` does not support, because OpenSSL's random source cannot be seeded.
 */
const REFUSED: Readonly<Record<string, RegExp>> = {
  globalThis: /^fetch$/,
  // A simulated process id may coincide with a real one, so `process.kill` could signal an unrelated process.
  process: /^(kill|execve)$/,
  child_process: /^(spawn|exec|fork|ChildProcess)/,
  worker_threads: /^Worker$/,
  // These locks, which are also `navigator.locks`, would be shared by all simulated processes.
  "worker_threads.locks": /^(request|query)$/,
  // These use the real timers of the event loop.
  util: /^(debounce|throttle)$/,
  net: /^BoundSocket$/,
  // A UDP socket cannot receive. `dropUdpPackets` handles the methods that send.
  "dgram.Socket.prototype": /^bind|Membership$/,
  tls: /^(connect|createServer)$/,
  http: /^(request|get|createServer)$/,
  https: /^(request|get|createServer)$/,
  http2: /^(connect|create.*Server)$/,
  dns: DNS_QUERIES,
  "dns.promises": DNS_QUERIES,
  "dns.Resolver.prototype": DNS_QUERIES,
  "dns.promises.Resolver.prototype": DNS_QUERIES,
  fs: /^(watch|watchFile|opendir|openAsBlob)$/,
  "fs.promises": /^(watch|opendir|glob)$/,
  crypto: /^generate/,
  "crypto.subtle": /^(?!importKey)/,
};

const isRefused = (path: string, name: string): boolean => REFUSED[path]?.test(name) ?? false;

function refuse(path: string, pattern: RegExp, allowed: RegExp | undefined): void {
  const [module = "", ...members] = path.split(".");
  const whole = process.getBuiltinModule(module) ?? globalThis;
  const owner: object = members.reduce<object>((outer, member) => Reflect.get(outer, member), whole);
  for (const name in owner) {
    const called = owner === globalThis ? name : `${path.replace(".prototype", "")}.${name}`;
    if (pattern.test(name) && !allowed?.test(called)) replace(owner, name, (_, real) => onlyForHarness(called, real));
  }
}

/**
 * Blocks `Atomics.wait` and `waitAsync`, which wait in real time, possibly forever. Calls from Node itself are allowed,
 * because module hooks need them.
 */
function refuseWaits(): void {
  for (const name of ["wait", "waitAsync"]) {
    replace(Atomics, name, (_, real) => {
      // Find the caller in the stack. Skip the first two frames, which are this function and the proxy that `replace`
      // created.
      const caller = new Error().stack?.split("\n")[3] ?? "node:";
      return caller.includes("node:") ? real() : onlyForHarness(`Atomics.${name}`, real);
    });
  }
}

/** Drops outgoing UDP packets, as a network may. Metrics clients such as StatsD send them, and expect no reply. */
function dropUdpPackets(): void {
  const instead = (name: "send" | "connect", act: (socket: dgram.Socket, args: unknown[]) => void): void => {
    const real = dgram.Socket.prototype[name];
    dgram.Socket.prototype[name] = function (this: dgram.Socket, ...args: unknown[]) {
      if (confinement.isHarness()) Reflect.apply(real, this, args);
      else act(this, args);
    };
  };
  instead("send", (_, args) => {
    const [message, , length] = args;
    const hasRange = typeof length === "number";
    const bytes = hasRange ? length : sum([message].flat(), (part) => Buffer.byteLength(part as Buffer));
    if (typeof args.at(-1) === "function") callBack(args, () => [bytes]);
  });
  instead("connect", (socket, args) => {
    if (typeof args.at(-1) === "function") socket.once("connect", args.at(-1) as () => void);
    process.nextTick(() => socket.emit("connect"));
  });
}

function onlyForHarness(called: string, real: () => unknown, advice = usualAdvice): unknown {
  return confinement.isHarness() ? real() : refuseCall(called, advice);
}

/** Ends the simulation, because its code calls something that cannot be simulated. */
export function refuseCall(called: string, advice = usualAdvice): never {
  // Capture a deeper stack, so that it reaches the calling package or file that the error message names.
  Error.stackTraceLimit += 20;
  const { stack = "" } = new Error();
  Error.stackTraceLimit -= 20;
  const error = new UnavailableError(`${callerIn(stack)} calls ${called}, which cannot be simulated. ${advice}`);
  // The simulation ends even if the caller catches the error.
  confinement.giveUp(error);
  throw error;
}

/** Returns the package or path of a stack's first caller outside this file, skipping Node's own modules. */
export function callerIn(stack: string): string {
  const files = parseStackTrace(stack).map(({ file }) => file);
  const file = files.find((one) => one !== files[0] && !/[/\\]dist[/\\](chunks|harness)[/\\]/.test(one));
  if (file === undefined) return "The code under test";
  const name = /.*\/node_modules\/((?:@[^/]+\/)?[^/]+)/.exec(file)?.[1];
  return name === undefined ? `The file ${file}` : `The package ${name}`;
}

/**
 * Wraps a function or class in a proxy that calls `instead`, whose `real` argument makes the original call. A proxy
 * preserves the properties that `promisify` needs.
 */
export function replace(owner: object, name: string, instead: (args: unknown[], real: () => unknown) => unknown): void {
  const value = new Proxy(Reflect.get(owner, name) as Call, {
    apply: (target, self, args) => instead(args, () => Reflect.apply(target, self, args)),
    construct: (target, args, newTarget) => instead(args, () => Reflect.construct(target, args, newTarget)) as object,
  });
  Object.defineProperty(owner, name, { configurable: true, writable: true, value });
}

/**
 * Runs `work` synchronously, and passes its results to the Node-style callback that ends `args`. The callback runs in a
 * microtask, so that its exceptions crash the right simulated process.
 */
function callBack(args: unknown[], work: (given: unknown[]) => unknown[]): void {
  const done = args.at(-1) as Call;
  new Promise<unknown[]>((resolve) => resolve(work(args.slice(0, -1)))).then((values) => done(null, ...values), done);
}

const syncVariantOf = (owner: object, name: string) => Reflect.get(owner, `${name}Sync`) as Call;
const hasSyncVariant = (owner: object, name: string) => syncVariantOf(owner, name) !== undefined;

/**
 * The `fs` functions that yield a byte count and a buffer, mapped to the property names that `FileHandle` uses for
 * those two results.
 */
const TRANSFERS: Readonly<Record<string, readonly [string, string]>> = {
  read: ["bytesRead", "buffer"],
  readv: ["bytesRead", "buffers"],
  write: ["bytesWritten", "buffer"],
  writev: ["bytesWritten", "buffers"],
};

function transfer(name: string, [fd, data, ...rest]: unknown[]): unknown[] {
  if (name !== "read" || ArrayBuffer.isView(data)) return [syncVariantOf(fs, name)(fd, data, ...rest), data];
  // `fs.read` accepts its buffer in an options object, or allocates one. `fs.readSync` needs it as an argument.
  const options = { buffer: Buffer.alloc(16_384), ...(data as object) };
  return transfer(name, [fd, options.buffer, options]);
}

/**
 * Replaces asynchronous functions by their synchronous forms, such as `fs.stat` by `fs.statSync`. This also covers file
 * streams. The synchronous form is looked up at each call, because the simulated file system may patch it later.
 */
export function useSynchronousVariants(appliesToCaller = (): boolean => true): void {
  const use = (owner: object, name: string, twin: Call) => {
    const work = (given: unknown[]) => (name in TRANSFERS ? transfer(name, given) : [twin(...given)]);
    replace(owner, name, (args, real) =>
      typeof args.at(-1) === "function" && appliesToCaller() ? callBack(args, work) : real(),
    );
  };
  for (const [path, owner] of Object.entries({ fs, zlib, crypto })) {
    for (const name of Object.keys(owner)) {
      // Skip `fs.exists`, whose callback has no error parameter. Node implements it with `fs.access`, which is replaced
      // here.
      if (hasSyncVariant(owner, name) && name !== "exists" && !isRefused(path, name))
        use(owner, name, (...args) => syncVariantOf(owner, name)(...args));
    }
  }
  use(fs.realpath, "native", (...args) => (fs.realpathSync.native as Call)(...args));
  for (const name of ["sign", "verify"] as const) use(crypto, name, crypto[name] as Call);
}

export function useSynchronousFilePromises(appliesToCaller = (): boolean => true): void {
  for (const name of Object.keys(fs.promises)) {
    if (!hasSyncVariant(fs, name) || isRefused("fs.promises", name)) continue;
    replace(fs.promises, name, (args, real) => (appliesToCaller() ? onFile(name, args) : real()));
  }
}

/** Implements `fs.promises[name]` with the function's synchronous equivalent. */
async function onFile(name: string, [file, ...rest]: unknown[]): Promise<unknown> {
  const [data] = rest;
  const isStream =
    data instanceof Object && !ArrayBuffer.isView(data) && (Symbol.asyncIterator in data || Symbol.iterator in data);
  if (isStream) rest[0] = await buffer(data as AsyncIterable<Buffer>);
  const value = syncVariantOf(fs, name)(file instanceof Object && "fd" in file ? file.fd : file, ...rest);
  return name === "open" ? fileHandle(value as number) : value;
}

/** Takes the place of Node's `FileHandle`, whose methods use the thread pool directly. */
function fileHandle(fd: number): object {
  const close = async () => {
    if (handle.fd === fd) fs.closeSync(fd);
    handle.fd = -1;
  };
  // Make streams close the file through the handle, which closes it only once. A second close could hit a reused
  // descriptor.
  const ofStream = { fd, fs: { ...fs, close: (_: number, done: Call) => close().then(done, done) } };
  const handle: Record<PropertyKey, unknown> = {
    fd,
    close,
    [Symbol.asyncDispose]: close,
    createReadStream: (options?: object) => fs.createReadStream("", { ...options, ...ofStream }),
    createWriteStream: (options?: object) => fs.createWriteStream("", { ...options, ...ofStream }),
    readLines: (options?: object) =>
      process.getBuiltinModule("readline").createInterface(fs.createReadStream("", { ...options, ...ofStream })),
  };
  for (const name of "appendFile readFile writeFile fchmod fchown fdatasync fstat fsync ftruncate futimes".split(" "))
    handle[name.replace(/^f/, "")] = (...args: unknown[]) => onFile(name, [handle, ...args]);
  for (const [name, [countName, dataName]] of Object.entries(TRANSFERS)) {
    handle[name] = async (...args: unknown[]) => {
      const [count, data] = transfer(name, [handle.fd, ...args]);
      return { [countName]: count, [dataName]: data };
    };
  }
  return handle;
}

function useSynchronousWebCrypto(): void {
  const { subtle } = crypto.webcrypto;
  replace(subtle, "digest", (args) => (digest as Call)(...args));
  replace(subtle, "verify", (args) => (verify as Call)(...args));
  replace(subtle, "sign", (args, real) =>
    isDeterministicSignature(args[0] as string)
      ? (sign as Call)(...args)
      : onlyForHarness(`crypto.subtle.sign with ${Object(args[0]).name ?? args[0]}`, real),
  );
}

/**
 * Freezes virtual time while these Web Crypto calls run on the thread pool. That is deterministic, because their
 * results depend only on their arguments.
 */
function awaitWebCrypto(): void {
  const { subtle } = crypto.webcrypto;
  const originals = Object.getPrototypeOf(subtle) as Record<string, () => Promise<unknown>>;
  for (const name of ["exportKey", "deriveBits", "deriveKey", "encrypt", "decrypt", "wrapKey", "unwrapKey"]) {
    replace(subtle, name, (args, real) =>
      usesRandomPadding(name, args)
        ? onlyForHarness(`crypto.subtle.${name} with RSA-OAEP`, real)
        : confinement.awaitRealWork(Reflect.apply(originals[name]!, subtle, args)),
    );
  }
}

function useSeededKeys(): void {
  const makePair = makeKeyPair as (...args: unknown[]) => ReturnType<typeof makeKeyPair>;
  const makeSecret = ([, options]: unknown[]) => makeSecretKey(Object(options).length);
  replace(crypto, "generateKeySync", makeSecret);
  replace(crypto, "generateKey", (args) => callBack(args, (given) => [makeSecret(given)]));
  replace(crypto, "generateKeyPairSync", (args, refused) => makePair(...args) ?? refused());
  replace(crypto, "generateKeyPair", (args, refused) => {
    const pair = makePair(...args.slice(0, -1));
    return pair ? callBack(args, () => [pair.publicKey, pair.privateKey]) : refused();
  });
  replace(crypto.webcrypto.subtle, "generateKey", (args, refused) => (makeWebKey as Call)(...args) ?? refused());
}

/**
 * Patches DNS lookups to resolve IP addresses, local names and stub hosts without a DNS server. Other lookups remain
 * blocked.
 */
function lookUpLocalNames(): void {
  const lookUp = ([host, options]: unknown[]) => {
    const address = findAddress(String(host));
    if (address === undefined) return undefined;
    const found = { address, family: isIP(address) };
    return (options as dns.LookupOptions | undefined)?.all ? [found] : found;
  };
  replace(dns.promises, "lookup", async (args, refused) => lookUp(args) ?? refused());
  replace(dns, "lookup", (args, refused) => {
    const found = lookUp(args);
    if (!found) return onlyForHarness("dns.lookup", refused, adviseOnHost(String(args[0])));
    return callBack(args, () => (Array.isArray(found) ? [found] : [found.address, found.family]));
  });
  // Answer ENODATA for known hosts. On a machine with a network, Nodemailer tries a `dns.Resolver` before the simulated
  // `dns.lookup`.
  for (const name of ["resolve4", "resolve6"])
    replace(dns.Resolver.prototype, name, (args) => {
      const host = String(args[0]);
      if (findAddress(host) === undefined) refuseCall(`dns.Resolver.${name} for ${host}`, adviseOnHost(host));
      callBack(args, () => {
        throw Object.assign(new Error(`${name} ENODATA ${host}`), { code: dns.NODATA, hostname: host });
      });
    });
}

const adviseOnHost = (host: string): string =>
  `A scenario can stub a mail server: services: { "${host}": "smtp" }. ${usualAdvice}`;
