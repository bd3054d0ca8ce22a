import http from "node:http";
import net from "node:net";
import { findSymbol } from "../net/sockets.ts";

/** Node's internal HTTP parser for one connection. Its callbacks are stored under numeric keys. */
interface Parser {
  constructor: { kOnMessageBegin: number };
  [callback: number]: () => void;
  /** The latest request whose headers have arrived. */
  incoming: http.IncomingMessage | null;
}

/** The connections of a server. Those in the middle of a request are active. */
interface Connections {
  active(): Parser[];
  expired(headersTimeoutMs: number, requestTimeoutMs: number): Parser[];
}

const beginsMs = new WeakMap<Parser, number>();

/** Puts Node's own server on the virtual clock. */
export function simulateHttpServers(): void {
  sendVirtualDates();
  Object.assign(http.Server.prototype, {
    listen(this: http.Server, ...args: unknown[]) {
      this.off("connection", timeRequests).on("connection", timeRequests).once("listening", expireInVirtualTime);
      return Reflect.apply(net.Server.prototype.listen, this, args);
    },
  });
}

/** The header formats that Node accepts: an object, a list of pairs, or a flat list of names and values. */
type GivenHeaders = object | unknown[] | null;

interface ResponseInternals extends http.ServerResponse {
  _header: string;
  _storeHeader(firstLine: string, headers: GivenHeaders): void;
}

/** Rewrites the automatic `Date` response header to virtual time, because Node takes it from the real clock. */
function sendVirtualDates(): void {
  const prototype = http.ServerResponse.prototype as ResponseInternals;
  const { _storeHeader: storeHeader } = prototype;
  prototype._storeHeader = function (firstLine, headers) {
    storeHeader.call(this, firstLine, headers);
    if (listNames(headers).some((name) => /^date$/i.test(String(name)))) return;
    this._header = this._header.replace(/\r\nDate: .*/, `\r\nDate: ${new Date().toUTCString()}`);
  };
}

function listNames(headers: GivenHeaders): unknown[] {
  if (!Array.isArray(headers)) return Object.keys(headers ?? {});
  return Array.isArray(headers[0]) ? headers.map(([name]) => name) : headers.filter((_, at) => at % 2 === 0);
}

function timeRequests({ parser }: { parser?: Parser }): void {
  if (!parser) return;
  const begin = () => void beginsMs.set(parser, performance.now());
  parser[parser.constructor.kOnMessageBegin] = begin;
  begin();
}

/** Enforces `headersTimeout` and `requestTimeout` in virtual time. Node's native implementation uses the real clock. */
function expireInVirtualTime(this: http.Server): void {
  const connections = Reflect.get(this, findSymbol(this, "http.server.connections")) as Connections;
  connections.expired = (headersTimeoutMs, requestTimeoutMs) =>
    connections.active().filter((parser) => {
      const isOver = (limitMs: number) => limitMs > 0 && performance.now() - beginsMs.get(parser)! > limitMs;
      const awaitsHeaders = parser.incoming?.complete ?? true;
      return isOver(requestTimeoutMs) || (awaitsHeaders && isOver(headersTimeoutMs));
    });
}
