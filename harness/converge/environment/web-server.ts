// Passes requests and new sockets to what the definition's `server()` returned, or to a Node server on which it called `listen`.
import http from "node:http";
import https from "node:https";
import type { AddressInfo, Socket } from "node:net";
import { Duplex } from "node:stream";
import { messageOf } from "../../core/errors.ts";
import { refuseRun } from "../replicas/network-guard.ts";
import type { HttpRequest, HttpResponse } from "../replicas/sandbox.ts";
import type { SocketEnd } from "./web-socket.ts";
import { chooseProtocol, emitUpgrade } from "./ws-package.ts";

const NO_HTTP_HANDLER =
  "A client calls fetch(), but the server handles no requests. Let server() return `{ fetch: (request) => Response.json({}) }` or a Node listener such as an Express app, or import a module that calls listen().";
const NO_SOCKET_HANDLER =
  "A client opens a WebSocket, but the server accepts none. Let server() return `{ websocket(socket, request) {} }`, or create a WebSocketServer of the `ws` package.";

export class WebServer {
  /** What `server()` returned. */
  private app: unknown;
  private readonly nodeServers: http.Server[] = [];

  setApp(app: unknown): void {
    // The result of `import("./server.js")` has the application as an export.
    const { __esModule: isModule, app: named, default: unnamed } = Object(app);
    this.app = isModule ? (named ?? unnamed ?? app) : app;
    if (this.app instanceof http.Server || this.app instanceof https.Server) this.nodeServers.unshift(this.app);
    else if (typeof this.app === "function" && this.app.length >= 2)
      this.nodeServers.push(http.createServer(this.app as http.RequestListener));
  }

  /** Takes the place of `server.listen()`, and opens no port. */
  listen(server: http.Server, args: unknown[]): void {
    const port = Number(Object(args[0]).port ?? args[0]);
    server.address = () => ({ address: "127.0.0.1", family: "IPv4", port });
    this.nodeServers.push(server);
    // This listener of Node starts a real interval, which would keep the server in memory.
    for (const listener of server.listeners("listening"))
      if (listener.name === "setupConnectionsTracking") server.off("listening", listener as () => void);
    const onListening = args.at(-1);
    if (typeof onListening === "function") server.once("listening", onListening as () => void);
    process.nextTick(() => server.emit("listening"));
  }

  async serve(request: HttpRequest): Promise<HttpResponse> {
    const { app } = this;
    const handler: unknown = Object(app).fetch ?? (Object(app).length < 2 ? app : undefined);
    if (typeof handler !== "function")
      return await callNodeServer(this.findNodeServer("request", request) ?? refuseRun(NO_HTTP_HANDLER), request);
    const response: unknown = await handler.call(app, toWebRequest(request));
    if (!(response instanceof Response)) {
      const route = `${request.method} ${new URL(request.url).pathname}`;
      refuseRun(`The server's fetch() must return a Response, but returned ${messageOf(response)} for ${route}.`);
    }
    refuseEventStream(response.headers.get("content-type"));
    return {
      status: response.status,
      headers: [...response.headers],
      body: new Uint8Array(await response.arrayBuffer()),
    };
  }

  accept(socket: SocketEnd, request: HttpRequest): void {
    const { websocket } = Object(this.app);
    if (typeof websocket === "function") {
      const handshake = toWebRequest(request);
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

/** A response is delivered when it is complete, so a client would never see these events, and might fail through no fault of its own. */
function refuseEventStream(contentType: string | null | undefined): void {
  if (contentType?.startsWith("text/event-stream"))
    refuseRun(
      "Server-sent events cannot be simulated. Replace the module that subscribes to them in `mocks`, and pull in `sync`.",
    );
}

const toWebRequest = ({ url, method, headers, body }: HttpRequest): Request =>
  new Request(url, { method, headers, body: body.length > 0 ? body : null });

/** One end of an in-memory connection, with the members of a socket that HTTP frameworks use. */
class MemorySocket extends Duplex {
  peer!: MemorySocket;
  readonly remoteAddress = "127.0.0.1";
  private idleTimer: NodeJS.Timeout | undefined;

  override _read(): void {}

  override _write(chunk: Buffer, _encoding: string, done: () => void): void {
    this.idleTimer?.refresh();
    process.nextTick(() => this.peer.push(chunk));
    done();
  }

  override _final(done: () => void): void {
    this.setTimeout(0);
    process.nextTick(() => this.peer.push(null));
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this._final(() => done(error));
  }

  /** A server may end a long poll through `response.setTimeout()`. */
  setTimeout(ms: number, onTimeout?: () => void): this {
    clearTimeout(this.idleTimer);
    this.idleTimer = ms > 0 ? setTimeout(() => this.emit("timeout"), ms) : undefined;
    if (onTimeout) this.once("timeout", onTimeout);
    return this;
  }

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }
}

/** Uses Node's own HTTP client and server, so that frameworks get real request and response objects. */
function callNodeServer(server: http.Server, { url, method, headers, body }: HttpRequest): Promise<HttpResponse> {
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
  return new Promise((resolve, reject) => {
    const onResponse = (response: http.IncomingMessage): void => {
      refuseEventStream(response.headers["content-type"]);
      const chunks: Buffer[] = [];
      // Node takes the `Date` header from the real clock.
      const received = Object.entries({ ...response.headersDistinct, date: [new Date().toUTCString()] });
      const pairs = received.flatMap(([name, values]) => values.map((value): [string, string] => [name, value]));
      response.on("data", (chunk: Buffer) => chunks.push(chunk)).on("error", reject);
      response.on("end", () => resolve({ status: response.statusCode!, headers: pairs, body: Buffer.concat(chunks) }));
    };
    http.request(options, onResponse).on("error", reject).end(body);
  });
}
