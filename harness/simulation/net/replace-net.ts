import net from "node:net";
import tls from "node:tls";
import { interceptConnect } from "../../core/intercept-connect.ts";
import { refuseCall, replace } from "../node/escapes.ts";
import { currentSimulation } from "../time/current-simulation.ts";
import { ServerHandle } from "./server-handle.ts";
import { findHandle, findSymbol, type OwnedSocket, SocketHandle } from "./sockets.ts";

// Patches `node:net` for virtual time. Node's own Socket and Server classes are kept, but get simulated handles and
// timers instead of native ones.

const LOOPBACK = "127.0.0.1";
const TIMER = findSymbol(new net.Socket(), "timeout");
const SET_HANDLE = findSymbol(net.Socket.prototype, "kReinitializeHandle");
const realClearTimeout = clearTimeout;

type Options = net.TcpNetConnectOpts & { path?: string };
type Done = (error?: Error) => void;
type Chunk = { chunk: string; encoding: BufferEncoding };

/** The internal members of `net.Socket` that are missing from Node's type declarations. */
interface Internals extends OwnedSocket {
  _pendingData: unknown;
  _peername: unknown;
  _onTimeout(): void;
  _reset(): unknown;
  _writeGeneric(isList: boolean, data: string | Chunk[], encoding: BufferEncoding, done: Done): void;
}

const prototype = net.Socket.prototype as Internals;

export function replaceNet(): void {
  replaceConnect();
  replaceWrite();
  replaceIdleTimer();
  replaceListen();
  replace(net, "_createServerHandle", () => refuseCall("net._createServerHandle"));
  // Native TLS needs a native handle, and would abort the process.
  replace(tls, "TLSSocket", ([socket], real) => (findHandle(Object(socket)) ? refuseCall("tls.TLSSocket") : real()));
}

/**
 * Resolves every host name to loopback. The simulated network routes by the original name, so the address does not
 * matter.
 */
const lookUpAnything: net.LookupFunction = (_host, _options, done) => process.nextTick(done, null, LOOPBACK, 4);

function replaceConnect(): void {
  const { resetAndDestroy } = prototype;
  interceptConnect(prototype, (socket, destination) => {
    const { host, port, path, lookup, autoSelectFamily } = destination as Options;
    if (socket.destroyed) Object.assign(socket, { _handle: null, _peername: null });
    const isNew = !(socket as Internals)._handle;
    if (!isNew && !findHandle(socket)) refuseCall("connect of a real socket");
    const handle = findHandle(socket) ?? new SocketHandle();
    if (isNew) Reflect.get(socket, SET_HANDLE).call(socket, handle);
    // Override `lookup` and `autoSelectFamily`, but pass on a value of the wrong type, so that Node throws its usual
    // error.
    const to = {
      path,
      lookup: lookup == null || typeof lookup === "function" ? lookUpAnything : lookup,
      autoSelectFamily: autoSelectFamily == null || autoSelectFamily === true ? false : autoSelectFamily,
    };
    const dial = () => {
      const { portsOfPaths } = currentSimulation().network;
      if (path) handle.dial("localhost", portsOfPaths.get(path) ?? Number.NaN);
      else handle.dial(host || "localhost", Number(port));
    };
    return { to, afterConnectCall: dial, isSimulated: true };
  });
  // Node's `resetAndDestroy` accepts only native handles, so reimplement it for simulated ones.
  prototype.resetAndDestroy = function (this: Internals) {
    if (!findHandle(this)) return resetAndDestroy.call(this);
    if (this.connecting) this.once("connect", () => this._reset());
    else this._reset();
    return this;
  };
}

/**
 * Routes socket writes to the simulated handle. Node's `_writeGeneric` cannot be reused, because it reads each write's
 * result from native memory.
 */
function replaceWrite(): void {
  const { _writeGeneric: write } = prototype;
  prototype._writeGeneric = function (isList, data, encoding, done) {
    const handle = findHandle(this);
    if (!handle || this.connecting) return write.call(this, isList, data, encoding, done);
    this._pendingData = null;
    this._unrefTimer();
    // Copy the bytes, because the sender may reuse its buffer before they are delivered.
    const bytes = isList
      ? Buffer.concat((data as Chunk[]).map((one) => Buffer.from(one.chunk, one.encoding)))
      : Buffer.from(data as string, encoding);
    handle.write(bytes, done);
  };
}

function replaceIdleTimer(): void {
  const { setTimeout: setRealTimeout, _destroy: destroy } = prototype;
  const stop = (socket: Internals) => {
    clearTimeout(Reflect.get(socket, TIMER));
    Reflect.set(socket, TIMER, null);
  };
  prototype.setTimeout = function (this: Internals, ms, listener) {
    stop(this);
    // Let Node validate the arguments and add the listener, then swap the real timer that it created for a virtual one.
    setRealTimeout.call(this, ms, listener);
    const realTimer = Reflect.get(this, TIMER) as (NodeJS.Timeout & { _idleTimeout: number }) | null;
    if (!realTimer) return this;
    const timer = setTimeout(() => this._onTimeout(), realTimer._idleTimeout).unref();
    realClearTimeout(realTimer);
    Reflect.set(this, TIMER, Object.assign(timer, { isOfNode: findHandle(this)?.isTimeoutOfNode ?? false }));
    return this;
  };
  prototype._destroy = function (this: Internals, error, done) {
    stop(this);
    destroy.call(this, error, done);
  };
}

interface ServerInternals extends net.Server {
  _handle: unknown;
  _listen2(address: string | null, port: number, family: number, backlog: number, fd?: number): void;
}

function replaceListen(): void {
  const server = net.Server.prototype as ServerInternals;
  const { listen, _listen2: listenOnHandle } = server;
  const isName = (host: unknown) => typeof host === "string" && host !== "" && !net.isIP(host);
  // A process may listen on its simulated host name, which DNS cannot resolve, so substitute loopback.
  server.listen = function (this: ServerInternals, ...args: unknown[]) {
    const [first, second] = args as [net.ListenOptions | undefined, unknown];
    if (isName(first?.host)) args[0] = { ...first, host: LOOPBACK };
    if (isName(second)) args[1] = LOOPBACK;
    return Reflect.apply(listen, this, args);
  };
  server._listen2 = function (given, port, family, backlog, fd) {
    if (this._handle || typeof fd === "number") refuseCall("listen of a real socket");
    const address = given ?? "::";
    this._handle = new ServerHandle(address, port);
    listenOnHandle.call(this, address, port, given ? family : 6, backlog);
  };
}
