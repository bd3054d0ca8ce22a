// WebSockets on the simulated network. One class serves browsers and the `ws` package, whose sockets have both interfaces too.
import { randomBytes } from "node:crypto";
import { EventEmitter } from "node:events";
import { ABNORMAL_CLOSE, type Connection, type Frame } from "../replicas/sandbox.ts";
import { type HttpClient, resolveUrl, withCookies } from "./fetch.ts";

const STATES = { CONNECTING: 0, OPEN: 1, CLOSING: 2, CLOSED: 3 };
const NO_STATUS_CODE = 1005;

export interface SocketOwner extends HttpClient {
  readonly sockets: Map<Connection, SocketEnd>;
}

type Listener = (event: object) => void;

/** The client's or the server's end of a connection. */
export class SocketEnd extends EventEmitter {
  readyState = STATES.CONNECTING;
  binaryType = "nodebuffer";
  protocol = "";
  url = "";
  readonly bufferedAmount = 0;
  readonly #owner: SocketOwner;
  readonly #connection: Connection;
  /** Settles when the frames that wait for a Blob to be read have been sent. */
  #backlog: Promise<void> | undefined;

  constructor(owner: SocketOwner, connection: Connection) {
    super();
    Object.assign(this, STATES).setMaxListeners(0);
    this.#owner = owner;
    this.#connection = connection;
    owner.sockets.set(connection, this);
  }

  addEventListener(type: string, listener: Listener, options?: { once?: boolean; signal?: AbortSignal }): void {
    this.removeEventListener(type, listener);
    this[options?.once ? "once" : "on"](`event:${type}`, listener);
    options?.signal?.addEventListener("abort", () => this.removeEventListener(type, listener));
  }

  removeEventListener(type: string, listener: Listener): void {
    if (listener) this.off(`event:${type}`, listener);
  }

  /** `ws` also takes options and a callback. */
  send(data: unknown, ...rest: unknown[]): void {
    if (this.readyState === STATES.CONNECTING)
      throw new DOMException("The WebSocket is still in the CONNECTING state", "InvalidStateError");
    const isOpen = this.readyState === STATES.OPEN;
    const toFrame = (content: unknown): Frame => ({ type: "message", data: copyData(content, Object(rest[0]).binary) });
    if (isOpen) this.#post(data instanceof Blob ? data.arrayBuffer().then(toFrame) : toFrame(data));
    const done = rest.at(-1);
    if (typeof done === "function") process.nextTick(done, isOpen ? undefined : new Error("WebSocket is not open"));
  }

  ping(): void {
    if (this.readyState === STATES.OPEN) this.#post({ type: "ping" });
  }

  close(code = NO_STATUS_CODE, reason = ""): void {
    if (this.readyState >= STATES.CLOSING) return;
    this.readyState = STATES.CLOSING;
    this.#owner.uplink.noteDisconnect();
    this.#post({ type: "close", code, reason: String(reason) });
  }

  /** Closes this end without waiting for the other. */
  terminate(): void {
    this.close(ABNORMAL_CLOSE.code);
    setImmediate(() => this.receiveFrame(ABNORMAL_CLOSE));
  }

  /** Completes the handshake at the server. */
  acceptHandshake(protocol: string): void {
    if (this.readyState !== STATES.CONNECTING) return;
    this.readyState = STATES.OPEN;
    this.protocol = protocol;
    this.#post({ type: "accept", protocol });
  }

  receiveFrame(frame: Frame): void {
    if (frame.type === "close") this.#receiveClose(frame);
    else if (frame.type === "accept" && this.readyState === STATES.CONNECTING) {
      this.readyState = STATES.OPEN;
      this.protocol = frame.protocol;
      this.#fire("open", {}, []);
    } else if (this.readyState !== STATES.OPEN) return;
    else if (frame.type === "message") {
      const { data } = frame;
      this.#fire("message", { data: this.#toBinaryType(data) }, [Buffer.from(data), typeof data !== "string"]);
    } else {
      if (frame.type === "ping") this.#post({ type: "pong" });
      this.emit(frame.type, Buffer.alloc(0));
    }
  }

  #receiveClose(frame: Extract<Frame, { type: "close" }>): void {
    const { code, reason } = frame;
    const stateBefore = this.readyState;
    if (stateBefore === STATES.CLOSED) return;
    if (stateBefore !== STATES.CLOSING) this.#post(frame);
    this.readyState = STATES.CLOSED;
    this.#owner.sockets.delete(this.#connection);
    this.#owner.uplink.noteDisconnect();
    if (stateBefore === STATES.CONNECTING) {
      const error = new Error("The WebSocket could not connect");
      this.#fire("error", { error, message: error.message }, [error]);
    }
    this.#fire("close", { code, reason, wasClean: code !== ABNORMAL_CLOSE.code }, [code, Buffer.from(reason)]);
  }

  #toBinaryType(data: string | Uint8Array): unknown {
    if (typeof data === "string") return data;
    if (this.binaryType === "blob") return new Blob([data]);
    return this.binaryType === "arraybuffer" ? new Uint8Array(data).buffer : Buffer.from(data);
  }

  /** Calls a browser's listeners with an event that has `fields`, and the listeners of `ws` with `args`. */
  #fire(type: string, fields: object, args: unknown[]): void {
    const event = { type, target: this, currentTarget: this, ...fields };
    (Reflect.get(this, `on${type}`) as Listener | null)?.call(this, event);
    this.emit(`event:${type}`, event);
    if (this.listenerCount(type) > 0) this.emit(type, ...args);
  }

  #post(frame: Frame | Promise<Frame>): void {
    const send = (ready: Frame) => this.#owner.uplink.sendFrame(this.#connection, ready);
    if ("type" in frame && !this.#backlog) send(frame);
    else this.#backlog = Promise.all([frame, this.#backlog]).then(([ready]) => send(ready));
  }
}

function copyData(data: unknown, isBinary: boolean | undefined): string | Uint8Array {
  const view = data instanceof ArrayBuffer ? new Uint8Array(data) : data;
  if (!ArrayBuffer.isView(view)) return String(data);
  const bytes = Buffer.from(view.buffer, view.byteOffset, view.byteLength);
  return isBinary === false ? bytes.toString() : new Uint8Array(bytes);
}

/** @param binaryType how binary messages are delivered by default: `blob` in the standard, and `nodebuffer` in `ws` */
export function createWebSocketClass(owner: SocketOwner, binaryType: string): object {
  class WebSocket extends SocketEnd {
    constructor(address: unknown, ...rest: unknown[]) {
      const url = resolveUrl(owner, address).href;
      const connection = owner.uplink.connect();
      super(owner, connection);
      this.url = url.replace(/^http/, "ws");
      this.binaryType = binaryType;
      const headers = new Headers({ ...Object(rest.at(-1)).headers, connection: "Upgrade", upgrade: "websocket" });
      // Some servers identify a client by this key.
      headers.set("sec-websocket-key", randomBytes(16).toString("base64"));
      headers.set("sec-websocket-version", "13");
      if (owner.isBrowser) headers.set("origin", resolveUrl(owner, "/").origin);
      for (const protocol of [rest[0]].flat())
        if (typeof protocol === "string") headers.append("sec-websocket-protocol", protocol);
      const request = { method: "GET", url: url.replace(/^ws/, "http"), headers: [...headers], body: new Uint8Array() };
      owner.uplink.sendFrame(connection, { type: "open", request: withCookies(owner, request) });
    }
  }
  return Object.assign(WebSocket, STATES);
}
