import zlib from "node:zlib";

// Makes zlib streams, Blob streams and WebAssembly compilation synchronous. Node runs them on other threads or on the
// real event loop, for which virtual time does not wait.

type Call = (...args: unknown[]) => unknown;

interface ZlibHandle {
  init: Call;
  write: Call;
  writeSync: Call;
  close(): void;
  isClosed?: boolean;
  /** The callback that Node expects once the thread pool has finished a zlib `write`. */
  written?: () => void;
}

export function useSynchronousNativeWork(): void {
  useSynchronousZlibStreams();
  useSynchronousBlobStreams();
  useSynchronousWebAssembly();
}

function useSynchronousBlobStreams(): void {
  Blob.prototype.stream = function (this: Blob) {
    return new ReadableStream({
      type: "bytes",
      pull: async (controller) => {
        if (this.size > 0) controller.enqueue(await this.bytes());
        controller.close();
        controller.byobRequest?.respond(0);
      },
    });
  };
}

function useSynchronousZlibStreams(): void {
  for (const name of ["Gzip", "BrotliCompress", "BrotliDecompress", "ZstdCompress", "ZstdDecompress"]) {
    const { _handle: sample } = Reflect.construct(Reflect.get(zlib, name), []) as { _handle: ZlibHandle };
    const prototype = Object.getPrototypeOf(sample) as ZlibHandle;
    const { init, close } = prototype;
    sample.close();
    prototype.close = function () {
      this.isClosed = true;
      close.call(this);
    };
    prototype.init = function (...args) {
      this.written = args.find((arg) => typeof arg === "function") as () => void;
      return init.apply(this, args);
    };
    prototype.write = function (...args) {
      // Defer the write, because `fetch` misses a zlib error that is raised in the same event loop turn.
      setImmediate(() => {
        if (!this.isClosed) this.writeSync(...args);
        this.written!();
      });
    };
  }
}

interface Wasm {
  Module: new (bytes: unknown) => object;
  Instance: new (module: object, imports: unknown) => object;
  compile(bytes: unknown): Promise<object>;
  instantiate(source: unknown, imports: unknown): Promise<object>;
}

function useSynchronousWebAssembly(): void {
  const { WebAssembly: wasm } = globalThis as unknown as { WebAssembly: Wasm };
  wasm.compile = async (bytes) => new wasm.Module(bytes);
  wasm.instantiate = async (source, imports) => {
    if (source instanceof wasm.Module) return new wasm.Instance(source, imports);
    const module = new wasm.Module(source);
    return { module, instance: new wasm.Instance(module, imports) };
  };
}
