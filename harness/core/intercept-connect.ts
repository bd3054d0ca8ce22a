import type { Socket, TcpSocketConnectOpts } from "node:net";

/** The options of a `connect` call, whichever of its signatures the caller used. */
export interface ConnectDestination {
  host?: unknown;
  port?: unknown;
  path?: unknown;
  localAddress?: unknown;
}

/** What to do with a connection: override its options, or fail it asynchronously. Undefined leaves it unchanged. */
export type ConnectOverride =
  | {
      to?: Partial<TcpSocketConnectOpts>;
      afterConnectCall?(): void;
      /** True if the socket is not real, so that no further interceptor needs to see it. */
      isSimulated?: true;
    }
  | { refuse(): Error }
  | undefined;
export type ConnectInterceptor = (socket: Socket, destination: ConnectDestination) => ConnectOverride;

// The sandbox's guard has its own copy of this module, so the state is kept on the prototype.
const INTERCEPTORS = Symbol.for("holdfast.connect-interceptors");
const ORIGINAL = Symbol.for("holdfast.connect-original");

/** Node's own `connect`, which no interceptor sees. */
export const findOriginalConnect = (prototype: Socket): Socket["connect"] =>
  Reflect.get(prototype, ORIGINAL) ?? prototype.connect;

/**
 * Passes each new connection of this process to the interceptor, until the returned function is called. All
 * interceptors share one patch of `Socket.connect`. The latest runs first, so the guard, which loads first, checks the
 * final address.
 */
export function interceptConnect(prototype: Socket, interceptor: ConnectInterceptor): () => void {
  const interceptors: ConnectInterceptor[] = Reflect.get(prototype, INTERCEPTORS) ?? [];
  interceptors.unshift(interceptor);
  const remove = () =>
    void (interceptors.includes(interceptor) && interceptors.splice(interceptors.indexOf(interceptor), 1));
  if (INTERCEPTORS in prototype) return remove;
  Object.defineProperty(prototype, INTERCEPTORS, { value: interceptors });

  function readDestination([first, second]: unknown[]): ConnectDestination {
    if (typeof first === "object" && first !== null) return first;
    if (typeof first === "string" && !(Number(first) >= 0)) return { path: first };
    return { port: first, host: typeof second === "string" ? second : undefined };
  }

  const { connect } = prototype;
  Object.defineProperty(prototype, ORIGINAL, { value: connect });
  prototype.connect = function (this: Socket, ...given: unknown[]) {
    let args = given;
    const callbacks: (() => void)[] = [];
    for (const intercept of interceptors) {
      // Flatten the arguments, because `net.connect` passes them to `Socket.connect` as one array.
      const destination = readDestination(args.flat());
      const diversion = intercept(this, destination);
      if (!diversion) continue;
      if ("refuse" in diversion) {
        setImmediate(() => this.destroy(diversion.refuse()));
        return Object.assign(this, { connecting: true });
      }
      if (diversion.afterConnectCall) callbacks.push(diversion.afterConnectCall);
      if (diversion.to)
        args = [
          { ...destination, path: undefined, ...diversion.to },
          args.flat().find((arg) => typeof arg === "function"),
        ];
      if (diversion.isSimulated) break;
    }
    Reflect.apply(connect, this, args);
    for (const callback of callbacks) callback();
    return this;
  };
  return remove;
}
