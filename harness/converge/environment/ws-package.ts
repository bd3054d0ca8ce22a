// Replaces the `ws` package on devices, so that a server which uses it runs unchanged on simulated sockets.
import { EventEmitter } from "node:events";
import http from "node:http";
import type { Socket } from "node:net";
import { PassThrough } from "node:stream";
import type { HttpRequest } from "../replicas/runtime.ts";
import { createWebSocketClass, type SocketEnd, type SocketOwner } from "./web-socket.ts";

interface ServerOptions {
  server?: http.Server;
  port?: number;
  path?: string;
  maxPayload?: number;
  handleProtocols?(offered: Set<string>, request: http.IncomingMessage): string | false;
  verifyClient?(info: object, decide?: (isAllowed: boolean) => void): boolean;
}

/** Maps the stub TCP stream of each HTTP `upgrade` event to its simulated WebSocket. */
const upgrading = new WeakMap<object, SocketEnd>();

export const chooseProtocol = (offered: string | null | undefined): string => offered?.split(",")[0] ?? "";

/**
 * Emits `upgrade` on a Node HTTP server for a new WebSocket. If the application closes the stream, the connection is
 * rejected.
 */
export function emitUpgrade(server: http.Server, socket: SocketEnd, { url, method, headers }: HttpRequest): void {
  const { host, pathname, search } = new URL(url);
  const stream = Object.assign(new PassThrough(), { remoteAddress: "127.0.0.1" });
  stream.resume().on("close", () => socket.terminate());
  upgrading.set(stream, socket);
  // Socket.IO reads the client's address from this private member.
  Object.assign(socket, { _socket: stream });
  const request = Object.assign(new http.IncomingMessage(stream as unknown as Socket), {
    method,
    url: pathname + search,
    headers: { host, ...Object.fromEntries(headers) },
  });
  server.emit("upgrade", request, stream, Buffer.alloc(0));
}

class WebSocketServer extends EventEmitter {
  readonly clients = new Set<SocketEnd>();
  readonly options: ServerOptions;

  constructor(options: ServerOptions, onListening?: () => void) {
    super();
    this.options = options;
    const server = options.port === undefined ? options.server : http.createServer().listen(options.port, onListening);
    server?.on("listening", () => this.emit("listening"));
    server?.on("upgrade", (request, stream, head) =>
      this.handleUpgrade(request, stream, head, (socket) => this.emit("connection", socket, request)),
    );
  }

  shouldHandle({ url = "" }: http.IncomingMessage): boolean {
    return !this.options.path || url.split("?")[0] === this.options.path;
  }

  handleUpgrade(
    request: http.IncomingMessage,
    stream: object,
    _head: unknown,
    onAccepted: (socket: SocketEnd, request: http.IncomingMessage) => void,
  ): void {
    const socket = upgrading.get(stream)!;
    const decide = (isAllowed: boolean): void => {
      if (isAllowed && this.shouldHandle(request)) {
        socket.maxPayloadBytes = this.options.maxPayload || Number.POSITIVE_INFINITY;
        socket.acceptHandshake(this.#chooseProtocol(request));
        this.clients.add(socket.on("close", () => this.clients.delete(socket)));
        onAccepted(socket, request);
      } else socket.terminate();
    };
    const { verifyClient } = this.options;
    const info = { req: request, origin: request.headers.origin, secure: false };
    if (verifyClient?.length === 2) verifyClient(info, decide);
    else decide(verifyClient ? verifyClient(info) : true);
  }

  #chooseProtocol(request: http.IncomingMessage): string {
    const offered = request.headers["sec-websocket-protocol"];
    if (!offered || !this.options.handleProtocols) return chooseProtocol(offered);
    return this.options.handleProtocols(new Set(offered.split(/\s*,\s*/)), request) || "";
  }

  address(): object {
    return { address: "127.0.0.1", family: "IPv4", port: this.options.port };
  }

  close(done?: () => void): void {
    this.emit("close");
    done?.();
  }
}

export function createWsPackage(owner: SocketOwner): object {
  const WebSocket = createWebSocketClass(owner, "ws");
  return Object.assign(WebSocket, { WebSocket, WebSocketServer, Server: WebSocketServer });
}
