import { EventEmitter } from "node:events";
import http from "node:http";
import { syncBuiltinESMExports } from "node:module";
import workerThreads from "node:worker_threads";
import { UnavailableError } from "../../core/errors.ts";
import { refuseCall, replace } from "../escapes.ts";
import { bodyOf, pairsOf } from "../scene/http.ts";
import { withoutEncryption } from "../scene/tls.ts";
import { VirtualServer } from "../sockets.ts";

/** Makes HTTP, TLS, `MessageChannel` and WebAssembly work in virtual time, and refuses native addons. */
export function simulateNodeApis(): void {
  withoutEncryption();
  // Node's own parser, server and client, on simulated sockets. `node:http` may have loaded before they were replaced.
  Object.setPrototypeOf(http.Server.prototype, VirtualServer.prototype);
  Object.assign(http.Agent.prototype, {
    createConnection: (options: never) => process.getBuiltinModule("net").connect(options),
  });
  // The header `Date` comes from a true clock inside Node.
  Object.defineProperty(http.ServerResponse.prototype, "sendDate", { get: () => false, set() {} });
  Object.assign(globalThis, { fetch: simulatedFetch, MessageChannel: SimulatedChannel });
  Object.assign(workerThreads, { MessageChannel: SimulatedChannel });
  replace(globalThis, "BroadcastChannel", () => refuseCall("BroadcastChannel"));
  // Node does these on another thread.
  const { WebAssembly: wasm } = globalThis as unknown as { WebAssembly: Wasm };
  wasm.compile = async (bytes) => new wasm.Module(bytes);
  wasm.instantiate = async (source, imports) => {
    if (source instanceof wasm.Module) return new wasm.Instance(source, imports);
    const module = new wasm.Module(source);
    return { module, instance: new wasm.Instance(module, imports) };
  };
  // The caller may catch this, because many packages use native code only to be faster.
  replace(process, "dlopen", ([, file]) => {
    throw new UnavailableError(
      `The native addon ${file} cannot be simulated, because it has its own clocks, threads and sockets.`,
    );
  });
  syncBuiltinESMExports();
}

interface Wasm {
  Module: new (bytes: unknown) => object;
  Instance: new (module: object, imports: unknown) => object;
  compile(bytes: unknown): Promise<object>;
  instantiate(source: unknown, imports: unknown): Promise<object>;
}

/** Gives up the connections of an earlier run. None is kept alive, because all processes share these agents. */
export function resetAgents(): void {
  for (const module of [http, process.getBuiltinModule("https")])
    if (Object.keys(module.globalAgent.sockets).length > 0 || Reflect.get(module.globalAgent, "keepAlive"))
      Object.assign(module, { globalAgent: new module.Agent() });
}

const REDIRECTS = new Set([301, 302, 303, 307, 308]);
const WITHOUT_BODY = new Set([204, 205, 304]);

/** `fetch` on `node:http`. Node's own has one pool of connections and one timer for the whole thread. It gives the body at once, and not as a stream. */
async function simulatedFetch(input: string | URL | Request, init?: RequestInit, redirects = 0): Promise<Response> {
  const request = new Request(input, init);
  const { method, signal } = request;
  const body = request.body ? Buffer.from(await request.arrayBuffer()) : undefined;
  const url = new URL(request.url);
  signal.throwIfAborted();
  const { incoming, bytes } = await new Promise<{ incoming: http.IncomingMessage; bytes: Buffer }>(
    (resolve, reject) => {
      const failed = (cause: unknown) =>
        reject(signal.aborted ? signal.reason : new TypeError("fetch failed", { cause }));
      const port = url.port || (url.protocol === "https:" ? 443 : 80);
      const headers = { host: url.host, ...Object.fromEntries(request.headers) };
      const outgoing = http.request({ host: url.hostname, port, path: url.pathname + url.search, method, headers });
      outgoing.on("response", (incoming) => bodyOf(incoming).then((bytes) => resolve({ incoming, bytes }), failed));
      outgoing.on("error", failed).end(body);
      // A `Request` follows the signal of its caller only while something refers to it.
      signal.addEventListener("abort", () => outgoing.destroy(request.signal.reason));
    },
  );
  const {
    statusCode: status = 200,
    statusMessage: statusText = "",
    rawHeaders,
    headers: { location },
  } = incoming;
  if (REDIRECTS.has(status) && location && request.redirect === "follow" && redirects < 20) {
    const again = status >= 307 ? { method, body: body ?? null } : {};
    return await simulatedFetch(new URL(location, url), { headers: request.headers, signal, ...again }, redirects + 1);
  }
  const response = new Response(WITHOUT_BODY.has(status) ? null : bytes, {
    status,
    statusText,
    headers: pairsOf(rawHeaders),
  });
  return Object.defineProperty(response, "url", { value: url.href });
}

class SimulatedChannel {
  readonly port1 = new SimulatedPort();
  readonly port2 = new SimulatedPort();

  constructor() {
    this.port1.other = this.port2;
    this.port2.other = this.port1;
  }
}

class SimulatedPort extends EventEmitter {
  other: SimulatedPort | undefined;
  onmessage: ((event: { data: unknown }) => void) | undefined;

  postMessage(value: unknown): void {
    const [data, { other }] = [structuredClone(value), this];
    setImmediate(() => {
      other?.emit("message", data);
      other?.emit("event:message", { data });
      other?.onmessage?.({ data });
    });
  }

  addEventListener(type: string, listener: () => void): void {
    this.on(`event:${type}`, listener);
  }

  removeEventListener(type: string, listener: () => void): void {
    this.off(`event:${type}`, listener);
  }

  close(): void {
    this.other = undefined;
  }

  start(): void {}
  ref(): void {}
  unref(): void {}
}
