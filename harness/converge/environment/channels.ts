// Simulates `BroadcastChannel` and `MessageChannel` within one device. Node's own versions would bypass virtual time,
// and broadcast to all devices.
import { BrowserEventTarget, EventWithFields } from "./events.ts";

/** Returns a `BroadcastChannel` class for one device. */
export function createBroadcastChannel(): unknown {
  const channels = new Set<BroadcastChannel>();
  class BroadcastChannel extends BrowserEventTarget {
    readonly name: string;
    constructor(name: string) {
      super();
      this.name = name;
      channels.add(this);
    }
    postMessage(message: unknown): void {
      if (!channels.has(this)) throw new DOMException("The channel is closed", "InvalidStateError");
      for (const other of channels) {
        if (other === this || other.name !== this.name) continue;
        const data = structuredClone(message);
        setImmediate(() => channels.has(other) && other.dispatchEvent(new MessageEvent("message", { data })));
      }
    }
    close(): void {
      channels.delete(this);
    }
  }
  return BroadcastChannel;
}

export class MessagePort extends BrowserEventTarget {
  #peer: MessagePort | undefined;
  /** The messages that wait for `start()`. Undefined once the port has started. */
  #queue: Event[] | undefined = [];
  #onmessage: unknown = null;
  #isClosed = false;

  constructor(peer?: MessagePort) {
    super();
    this.#peer = peer;
    if (peer) peer.#peer = this;
  }

  get onmessage(): unknown {
    return this.#onmessage;
  }

  set onmessage(handler: unknown) {
    this.#onmessage = handler;
    this.start();
  }

  postMessage(message: unknown, options?: unknown[] | { transfer?: unknown[] }): void {
    const transferred = Array.isArray(options) ? options : (options?.transfer ?? []);
    const ports = transferred.filter((each) => each instanceof MessagePort);
    const data = ports.length > 0 ? cloneAroundPorts(message) : structuredClone(message);
    if (!this.#isClosed) this.#peer!.#receive(new EventWithFields("message", { data, ports }));
  }

  start(): void {
    const waiting = this.#queue ?? [];
    this.#queue = undefined;
    for (const event of waiting) this.#receive(event);
  }

  close(): void {
    this.#isClosed = true;
  }

  /** Adds a listener in Node's EventEmitter style. As in Node, this also starts message delivery. */
  on(type: string, listener: (data: unknown) => void, once = false): this {
    this.addEventListener(type, (event) => listener(Object(event).data), { once });
    this.start();
    return this;
  }

  once(type: string, listener: (data: unknown) => void): this {
    return this.on(type, listener, true);
  }

  /**
   * No-ops for compatibility with Node's MessagePort. A simulated device never exits for lack of work, so ports need
   * not keep it alive.
   */
  ref(): void {}
  unref(): void {}

  #receive(event: Event): void {
    if (this.#queue) this.#queue.push(event);
    else setImmediate(() => this.#isClosed || this.dispatchEvent(event));
  }
}

/**
 * Deep-copies a message, but passes simulated `MessagePort` objects by reference, because `structuredClone` does not
 * support them.
 */
function cloneAroundPorts(value: unknown): unknown {
  if (value instanceof MessagePort) return value;
  if (Array.isArray(value)) return value.map(cloneAroundPorts);
  if (value?.constructor !== Object) return structuredClone(value);
  return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, cloneAroundPorts(item)]));
}

export class MessageChannel {
  readonly port1 = new MessagePort();
  readonly port2 = new MessagePort(this.port1);
}
