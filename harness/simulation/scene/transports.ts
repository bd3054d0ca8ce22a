import { EventEmitter } from "node:events";
import fs from "node:fs";
import Module from "node:module";
import type { Writable } from "node:stream";
import { fileURLToPath } from "node:url";
import workerThreads from "node:worker_threads";
import { replace } from "../node/escapes.ts";
import { Loader, type LoaderHost } from "./loader.ts";

// pino normally runs its transports in a worker thread, through the package thread-stream. This file runs them
// within the simulated process instead.

const PACKAGE = "thread-stream";
let host: LoaderHost | undefined;
let isWriting = false;

/**
 * Whether a pino transport is writing. Its output counts even after `process.exit`, because a real transport is flushed
 * on exit.
 */
export const isTransportWriting = (): boolean => isWriting;

/**
 * Returns a loader host that substitutes `TransportStream` for the thread-stream package, and patches Node's own loader
 * likewise.
 */
export function withTransports(given: LoaderHost): LoaderHost {
  if (!host) replace(Module, "_load", ([name], real) => (name === PACKAGE ? TransportStream : real()));
  host = given;
  // Copy descriptors rather than values, so that lazy module getters are not triggered.
  const modules = Object.getOwnPropertyDescriptors(given.provided);
  return { ...given, provided: Object.defineProperties({ [PACKAGE]: TransportStream }, modules) };
}

interface TransportOptions {
  filename: string;
  workerData?: object;
  workerOpts?: { autoEnd?: boolean };
}

type Build = (options: unknown) => Writable | Promise<Writable>;

class TransportStream extends EventEmitter {
  ready = false;
  closed = false;
  writableEnded = false;
  private readonly parentPort = Object.assign(new EventEmitter(), {
    postMessage: ({ code, name, args }: { code?: string; name: string; args?: unknown }) =>
      code === "EVENT" && this.emit(name, ...[args].flat()),
  });
  private destination: Writable | undefined;
  private readonly waiting: ((destination: Writable) => void)[] = [];

  constructor({ filename, workerData, workerOpts = {} }: TransportOptions) {
    super();
    // Keep pino from waiting for the transport's worker thread at exit, because there is no such thread.
    workerOpts.autoEnd = false;
    process.once("exit", () => {
      this.closed = true;
    });
    this.on("message", (message) => this.whenReady(() => this.parentPort.emit("message", message)));
    this.start(filename, structuredClone(workerData ?? {})).catch((error: unknown) => this.emit("error", error));
  }

  private async start(filename: string, options: object): Promise<void> {
    // Imitate a worker thread: start asynchronously, with a separate copy of each module.
    await undefined;
    const realImport = (url: string) => loader.load(toPath(url));
    const loader: Loader = new Loader({
      ...host!,
      isShared: () => false,
      provided: {
        [PACKAGE]: TransportStream,
        "real-require": { realImport, realRequire: (file: string) => loader.require(file, file) },
        fs: { ...fs, write: asTransport("write"), writeSync: asTransport("writeSync") },
        worker_threads: {
          ...workerThreads,
          isMainThread: false,
          parentPort: this.parentPort,
          workerData: { workerData: options },
        },
      },
    });
    let build = await realImport(filename);
    while (typeof build === "object") build = (build as { default?: unknown }).default;
    const destination = await (build as Build)(options);
    destination.on("error", (error) => this.emit("error", error));
    destination.on("close", () => {
      this.closed = true;
      this.emit("finish");
      this.emit("close");
    });
    this.destination = destination;
    this.ready = true;
    for (const act of this.waiting.splice(0)) act(destination);
    this.emit("ready");
  }

  private whenReady(act: (destination: Writable) => void): void {
    if (this.destination) act(this.destination);
    else this.waiting.push(act);
  }

  get writable(): boolean {
    return !this.writableEnded;
  }

  write(text: string): boolean {
    this.whenReady((destination) => destination.write(text));
    return true;
  }

  end(): void {
    if (!this.writableEnded) this.whenReady((destination) => destination.end());
    this.writableEnded = true;
  }

  /** Simulated writes are instantaneous, so a flush only has to wait one event loop turn. */
  flush(done?: () => void): void {
    if (done) this.whenReady(() => setImmediate(done));
  }

  flushSync(): void {}
  ref(): void {}
  unref(): void {}
}

const toPath = (url: string): string => (url.startsWith("file:") ? fileURLToPath(url) : url);

const asTransport =
  (name: "write" | "writeSync") =>
  (...args: unknown[]): unknown => {
    const before = isWriting;
    isWriting = true;
    try {
      return Reflect.apply(fs[name], fs, args);
    } finally {
      isWriting = before;
    }
  };
