// WebSockets on the simulated network. One class implements both the browser's API and the EventEmitter API of the `ws`
// package.

import { randomBytes } from "node:crypto";
import { EventEmitter } from "node:events";
import { ABNORMAL_CLOSE, type Connection, type Frame } from "../replicas/runtime.ts";
import { EventWithFields } from "./events.ts";
import { type HttpClient, resolveUrl, withCookies } from "./fetch.ts";

const STATES = { CONNECTING: 0, OPEN: 1, CLOSING: 2, CLOSED: 3 };
const NO_STATUS_CODE = 1005;
const TOO_BIG_CODE = 1009;

export interface SocketOwner extends HttpClient {
  readonly sockets: Map<Connection, SocketEnd>;
}

type Handler = (event: Event) => void;
type Listener = Handler | { handleEvent: Handler };

const handlersOfObjects = new WeakMap<object, Handler>();
const toHandler = (listener: Listener): Handler =>
  typeof listener === "function"
    ? listener
    : handlersOfObjects.getOrInsertComputed(listener, () => (event: Event) => listener.handleEvent(event));

/** The client's or the server's end of a connection. */
export class SocketEnd extends EventEmitter {
  readyState = STATES.CONNECTING;
  binaryType = "nodebuffer";
  protocol = "";
  url = "";
  readonly bufferedAmount = 0;
  /** The `maxPayload` option of a `ws` server. */
  maxPayloadBytes = Number.POSITIVE_INFINITY;
  #hasOpened = false;
  readonly #owner: SocketOwner;
  readonly #connection: Connection;
  /** Keeps outgoing frames in order while a Blob is read asynchronously. Resolves once all queued frames are sent. */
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
    this[options?.once ? "once" : "on"](`event:${type}`, toHandler(listener));
    options?.signal?.addEventListener("abort", () => this.removeEventListener(type, listener));
  }

  removeEventListener(type: string, listener: Listener): void {
    if (listener) this.off(`event:${type}`, toHandler(listener));
  }

  dispatchEvent(event: Event): boolean {
    const self = { value: this, configurable: true };
    Object.defineProperties(event, { target: self, currentTarget: self });
    (Reflect.get(this, `on${event.type}`) as Handler | null)?.call(this, event);
    this.emit(`event:${event.type}`, event);
    return !event.defaultPrevented;
  }

  /** Sends a message. `rest` holds the optional options and callback that the `ws` package accepts. */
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

  /** Closes the WebSocket abruptly, without waiting for the peer's close frame. */
  terminate(): void {
    SocketEnd.prototype.close.call(this, ABNORMAL_CLOSE.code);
    setImmediate(() => this.receiveFrame(ABNORMAL_CLOSE));
  }

  /**
   * Opens the server's end of the WebSocket, and tells the client that its handshake was accepted with this
   * subprotocol.
   */
  acceptHandshake(protocol: string): void {
    if (this.readyState !== STATES.CONNECTING) return;
    this.readyState = STATES.OPEN;
    this.#hasOpened = true;
    this.protocol = protocol;
    this.#post({ type: "accept", protocol });
  }

  receiveFrame(frame: Frame): void {
    if (frame.type === "close") this.#receiveClose(frame);
    else if (frame.type === "accept" && this.readyState === STATES.CONNECTING) {
      this.readyState = STATES.OPEN;
      this.#hasOpened = true;
      this.protocol = frame.protocol;
      this.#fire("open", {}, []);
    } else if (this.readyState !== STATES.OPEN) return;
    else if (frame.type === "message") this.#receiveMessage(frame.data);
    else {
      if (frame.type === "ping") this.#post({ type: "pong" });
      this.emit(frame.type, Buffer.alloc(0));
    }
  }

  #receiveMessage(data: string | Uint8Array): void {
    const bytes = Buffer.from(data);
    if (bytes.length <= this.maxPayloadBytes) {
      this.#fire("message", { data: this.#toBinaryType(data) }, [bytes, typeof data !== "string"]);
      return;
    }
    const error = Object.assign(new RangeError("Max payload size exceeded"), {
      code: "WS_ERR_UNSUPPORTED_MESSAGE_LENGTH",
    });
    this.close(TOO_BIG_CODE);
    this.#fire("error", { error, message: error.message }, [error]);
  }

  #receiveClose(frame: Extract<Frame, { type: "close" }>): void {
    const { code, reason } = this.#hasOpened ? frame : ABNORMAL_CLOSE;
    const stateBefore = this.readyState;
    if (stateBefore === STATES.CLOSED) return;
    if (stateBefore !== STATES.CLOSING) this.#post(frame);
    this.readyState = STATES.CLOSED;
    this.#owner.sockets.delete(this.#connection);
    this.#owner.uplink.noteDisconnect();
    if (!this.#hasOpened) {
      const error = new Error("The WebSocket could not connect");
      this.#fire("error", { error, message: error.message }, [error]);
    }
    this.#fire("close", { code, reason, wasClean: code !== ABNORMAL_CLOSE.code }, [code, Buffer.from(reason)]);
  }

  #toBinaryType(data: string | Uint8Array): unknown {
    if (typeof data === "string") return data;
    if (this.binaryType === "blob") return new Blob([new Uint8Array(data)]);
    return this.binaryType === "arraybuffer" ? new Uint8Array(data).buffer : Buffer.from(data);
  }

  /**
   * Emits a WebSocket event through both APIs: `addEventListener` listeners get an event object with `fields`, and the
   * `ws` package's `on()` listeners get `args`.
   */
  #fire(type: string, fields: object, args: unknown[]): void {
    // Bypass any `dispatchEvent` override in the application's subclass, because a browser does not call overrides for
    // the events that it fires itself.
    SocketEnd.prototype.dispatchEvent.call(
      this,
      type === "message" ? new MessageEvent(type, fields) : new EventWithFields(type, fields),
    );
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

/**
 * Creates a device's `WebSocket` class.
 * @param flavor `standard` for the global class, or `ws` for the class of the `ws` package
 */
export function createWebSocketClass(owner: SocketOwner, flavor: "standard" | "ws"): object {
  class WebSocket extends SocketEnd {
    constructor(address: unknown, ...rest: unknown[]) {
      const url = resolveUrl(owner, address).href;
      const connection = owner.uplink.connect();
      super(owner, connection);
      this.url = url.replace(/^http/, "ws");
      this.binaryType = flavor === "ws" ? "nodebuffer" : "blob";
      const headers = new Headers({ ...Object(rest.at(-1)).headers, connection: "Upgrade", upgrade: "websocket" });
      // Send a random handshake key, as a real client does, because some servers use it as the client's id.
      headers.set("sec-websocket-key", randomBytes(16).toString("base64"));
      headers.set("sec-websocket-version", "13");
      if (owner.isBrowser) headers.set("origin", resolveUrl(owner, "/").origin);
      for (const protocol of [rest[0]].flat())
        if (typeof protocol === "string") headers.append("sec-websocket-protocol", protocol);
      const request = { method: "GET", url: url.replace(/^ws/, "http"), headers: [...headers], body: new Uint8Array() };
      owner.uplink.sendFrame(connection, { type: "open", request: withCookies(owner, request) });
    }

    override close(code?: number, reason?: string): void {
      const isAllowed = code === undefined || code === 1000 || (code >= 3000 && code <= 4999);
      if (flavor === "standard" && !isAllowed)
        throw new DOMException(
          `The close code must be 1000, or between 3000 and 4999, but is ${code}`,
          "InvalidAccessError",
        );
      super.close(code, reason);
    }
  }
  return Object.assign(WebSocket, STATES);
}
