// Forwards requests that tests send to an in-process server, as supertest does. Requests to mock servers are not
// forwarded.
import { subscribe } from "node:diagnostics_channel";
import http, { type IncomingMessage, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { LOOPBACK_HOST } from "../../../core/host-names.ts";
import { forward, logForwarding } from "./forward.ts";
import { ServerClassifier } from "./origins.ts";
import type { ForwardSettings } from "./settings.ts";

export function forwardInProcessServerRequests(settings: ForwardSettings): void {
  const origins = new ServerClassifier(settings.cwd);
  const clients = trackClientSockets(settings);
  const { emit } = http.Server.prototype;
  http.Server.prototype.emit = function (this: http.Server, name: string, ...args: unknown[]): boolean {
    const [request, response] = args as [IncomingMessage, ServerResponse];
    // Forward only requests that the test process sent to itself. A request from another process may be the service
    // calling one of the tests' mock servers.
    if (name !== "request" || ![...clients].some(({ localPort }) => localPort === request.socket?.remotePort))
      return Reflect.apply(emit, this, [name, ...args]);
    const { isApplication, source } = origins.judge(this);
    logForwarding(settings, isApplication ? "forwarded" : "mock", source);
    if (!isApplication) return Reflect.apply(emit, this, [name, ...args]);
    forward(settings, request, response);
    return true;
  };
}

/** Returns the open connections that this process has made. */
function trackClientSockets(settings: ForwardSettings): ReadonlySet<Socket> {
  const clients = new Set<Socket>();
  subscribe("net.client.socket", (message) => {
    const { socket } = message as { socket: Socket };
    clients.add(socket);
    socket.once("close", () => {
      clients.delete(socket);
      // If a host name has several addresses, Node reports one error for each. Use the first.
      const error = Object(socket.errored);
      const { code, address = "", port } = error.errors?.[0] ?? error;
      if (code === "ECONNREFUSED" && LOOPBACK_HOST.test(address))
        logForwarding(settings, "refused", `localhost:${port}`);
    });
  });
  return clients;
}
