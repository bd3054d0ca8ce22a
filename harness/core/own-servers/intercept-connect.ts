import type { Socket } from "node:net";

/** Where a socket is told to connect, in whichever form its caller has said it. */
export interface Destination {
  host?: unknown;
  port?: unknown;
  path?: unknown;
}

/** What becomes of a connection. Undefined if it goes on as it is. A refusal makes its error in the next turn, when the socket fails. */
export type Diversion = { to: { host: string; port: number } } | { refuse(): Error } | undefined;
export type Interceptor = (socket: Socket, destination: Destination) => Diversion;

/**
 * Shows each connection of this process to the interceptor. All preloaded files share one patch of `Socket.connect`. It asks the latest
 * interceptor first, so the guard, which loads first, judges the address that is really dialled.
 * The guard's file holds the text of this function, so it may use nothing else of this module.
 */
export function interceptConnect(prototype: Socket, interceptor: Interceptor): void {
  const INTERCEPTORS = Symbol.for("holdfast.connect-interceptors");
  const interceptors: Interceptor[] = Reflect.get(prototype, INTERCEPTORS) ?? [];
  interceptors.unshift(interceptor);
  if (interceptors.length > 1) return;
  Object.defineProperty(prototype, INTERCEPTORS, { value: interceptors });

  function readDestination([first, second]: unknown[]): Destination {
    if (typeof first === "object") return Object(first);
    return typeof first === "string" && Number.isNaN(Number(first)) ? { path: first } : { port: first, host: second };
  }

  const { connect } = prototype;
  prototype.connect = function (this: Socket, ...given: unknown[]) {
    let args = given;
    for (const intercept of interceptors) {
      // `net.connect` passes on its arguments as one list.
      const destination = readDestination(args.flat());
      const diversion = intercept(this, destination);
      if (!diversion) continue;
      if ("refuse" in diversion) {
        setImmediate(() => this.destroy(diversion.refuse()));
        return Object.assign(this, { connecting: true });
      }
      args = [{ ...destination, ...diversion.to }, args.flat().find((arg) => typeof arg === "function")];
    }
    return Reflect.apply(connect, this, args);
  };
}
