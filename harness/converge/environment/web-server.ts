// Passes requests and new sockets to what the definition's `server()` returned, or to a Node server on which it called
// `listen`.

import http from "node:http";
import https from "node:https";
import type { AddressInfo, Socket } from "node:net";
import { brotliDecompressSync, gunzipSync, inflateSync } from "node:zlib";
import { messageOf } from "../../core/errors.ts";
import { tryOr } from "../../core/try-or.ts";
import { BodyStream } from "../replicas/body-stream.ts";
import { refuseRun } from "../replicas/network-guard.ts";
import { findHeader, HANG_UP, type HttpRequest, type HttpResponse } from "../replicas/runtime.ts";
import { runningReplica } from "../replicas/time.ts";
import { MemorySocket } from "./memory-socket.ts";
import { ServerRequest } from "./server-request.ts";
import type { SocketEnd } from "./web-socket.ts";
import { chooseProtocol, emitUpgrade } from "./ws-package.ts";

const NO_HTTP_HANDLER =
  "A client calls fetch(), but the server handles no requests. Let server() return `{ fetch: (request) => Response.json({}) }` or a Node listener such as an Express app, or import a module that calls listen().";
const NO_SOCKET_HANDLER =
  "A client opens a WebSocket, but the server accepts none. Let server() return `{ websocket(socket, request) {} }`, or create a WebSocketServer of the `ws` package.";

export class WebServer {
  /** The value that the user's `server()` function returned, such as an Express app or a fetch handler. */
  private app: unknown;
  private readonly nodeServers: http.Server[] = [];

  setApp(app: unknown): void {
    // If the user's `server()` returned a module, as from `import("./server.js")`, use its `app` or default export.
    const { __esModule: isModule, app: named, default: unnamed } = Object(app);
    this.app = isModule ? (named ?? unnamed ?? app) : app;
    if (this.app instanceof http.Server || this.app instanceof https.Server) this.nodeServers.unshift(this.app);
    else if (typeof this.app === "function" && this.app.length >= 2)
      this.nodeServers.push(http.createServer(this.app as http.RequestListener));
  }

  /**
   * Simulates `listen()` on a Node HTTP server: registers the server for simulated requests and emits `listening`,
   * without opening a port.
   */
  listen(server: http.Server, args: unknown[]): void {
    const port = Number(Object(args[0]).port ?? args[0]);
    server.address = () => ({ address: "127.0.0.1", family: "IPv4", port });
    Object.defineProperty(server, "listening", { configurable: true, value: true });
    this.nodeServers.push(server);
    // Remove Node's connection tracking, which starts a real `setInterval` that would prevent the server's garbage
    // collection.
    for (const listener of server.listeners("listening"))
      if (listener.name === "setupConnectionsTracking") server.off("listening", listener as () => void);
    const onListening = args.at(-1);
    if (typeof onListening === "function") server.once("listening", onListening as () => void);
    process.nextTick(() => server.emit("listening"));
  }

  async serve(request: HttpRequest): Promise<HttpResponse> {
    const { app } = this;
    const handler: unknown = Object(app).fetch ?? (Object(app).length < 2 ? app : undefined);
    const started = await (typeof handler === "function"
      ? callWebHandler(handler.bind(app), request)
      : callNodeServer(this.findNodeServer("request", request) ?? refuseRun(NO_HTTP_HANDLER), request));
    if (!started) return HANG_UP;
    return await collectResponse(started);
  }

  accept(socket: SocketEnd, request: HttpRequest): void {
    const { websocket } = Object(this.app);
    if (typeof websocket === "function") {
      const handshake = new ServerRequest(request);
      socket.acceptHandshake(chooseProtocol(handshake.headers.get("sec-websocket-protocol")));
      websocket.call(this.app, socket, handshake);
    } else emitUpgrade(this.findNodeServer("upgrade", request) ?? refuseRun(NO_SOCKET_HANDLER), socket, request);
  }

  private findNodeServer(event: "request" | "upgrade", { url }: HttpRequest): http.Server | undefined {
    const servers = this.nodeServers.filter((server) => server.listenerCount(event) > 0);
    const port = Number(new URL(url).port);
    return servers.find((server) => (server.address() as AddressInfo | null)?.port === port) ?? servers[0];
  }
}

/** An HTTP response whose status and headers are known, but whose body may still be streaming. */
interface StartedResponse extends Omit<HttpResponse, "body" | "rest"> {
  content: BodyStream;
}

/**
 * Collects the chunks of the server's response that are written immediately, and returns the rest as a stream.
 */
function collectResponse({ content, ...head }: StartedResponse): Promise<HttpResponse> {
  const { time } = runningReplica()!;
  const chunks: Uint8Array[] = [];
  const decode = DECODERS[findHeader(head, "content-encoding") ?? ""];
  return new Promise((resolve) => {
    const beginStream = (): void => {
      const rest = new BodyStream(() => content.cancel());
      content.pipeTo(rest);
      resolve({ ...head, body: Buffer.concat(chunks), rest });
    };
    const event = decode ? undefined : time.afterMicrotasks(beginStream);
    content.pipeTo({
      write: (chunk) => chunks.push(chunk),
      end(isComplete) {
        if (event) time.cancel(event);
        const body = Buffer.concat(chunks);
        // Keep a body that fails to decompress. Cloudflare Workers code sets `Content-Encoding` on a plain body, for
        // the platform to compress.
        resolve(isComplete ? { ...head, body: decode ? tryOr(() => decode(body), body) : body } : HANG_UP);
      },
    });
  });
}

/** A compressed body is decoded before it is sent, so that counterexamples can show its content. */
const DECODERS: Readonly<Record<string, (body: Buffer) => Buffer>> = {
  gzip: gunzipSync,
  deflate: inflateSync,
  br: brotliDecompressSync,
};

/** Calls a handler that takes a `Request` and returns a `Response`. */
async function callWebHandler(handle: (request: Request) => unknown, request: HttpRequest): Promise<StartedResponse> {
  const received = new ServerRequest(request);
  const response = await handle(received);
  if (!(response instanceof Response)) {
    const route = `${request.method} ${new URL(request.url).pathname}`;
    refuseRun(`The server's fetch() must return a Response, but returned ${messageOf(response)} for ${route}.`);
  }
  const reader = response.body?.getReader();
  const content = new BodyStream(() => {
    ServerRequest.abort(received);
    reader?.cancel().catch(() => {});
  });
  const copyBody = async (): Promise<void> => {
    for (let next = await reader?.read(); next?.done === false; next = await reader?.read())
      content.write(Buffer.from(next.value));
    content.end(true);
  };
  copyBody().catch(() => content.end(false));
  return { status: response.status, headers: [...response.headers], content };
}

/**
 * Sends a request to a Node HTTP server over an in-memory socket, so that frameworks get real request and response
 * objects. Returns undefined if the server closes the connection without responding.
 */
function callNodeServer(
  server: http.Server,
  { url, method, headers, body }: HttpRequest,
): Promise<StartedResponse | undefined> {
  const [near, far] = [new MemorySocket(), new MemorySocket()];
  near.peer = far;
  far.peer = near;
  // An HTTPS server gets the connection as if its TLS handshake were over.
  const event: string = server instanceof https.Server ? "secureConnection" : "connection";
  server.emit(event, far);
  const { host, pathname, search } = new URL(url);
  const options: http.RequestOptions = {
    method,
    path: pathname + search,
    headers: { host, ...Object.fromEntries(headers), ...(body.length > 0 && { "content-length": body.length }) },
    createConnection: () => near as unknown as Socket,
  };
  return new Promise((resolve) => {
    const onResponse = (response: http.IncomingMessage): void => {
      const content = new BodyStream(() => near.destroy());
      // Overwrite the `Date` header with the simulated time, because Node's HTTP server takes it from the real clock.
      const received = Object.entries({ ...response.headersDistinct, date: [new Date().toUTCString()] });
      const pairs = received.flatMap(([name, values]) => values.map((value): [string, string] => [name, value]));
      response.on("data", (chunk: Buffer) => content.write(chunk)).on("error", () => content.end(false));
      response.on("end", () => content.end(true));
      resolve({ status: response.statusCode!, headers: pairs, content });
    };
    http
      .request(options, onResponse)
      .on("error", () => resolve(undefined))
      .end(body);
  });
}
