// Browser-compatible `EventTarget` and `Event` classes for simulated devices.
import { setMaxListeners } from "node:events";

/** Like Node's `EventTarget`, but also calls handlers such as `ononline`, and has no limit on listeners. */
export class BrowserEventTarget extends EventTarget {
  readonly #handlers: object;

  /** @param handlers the object that has the `on...` properties. Default: the target itself */
  constructor(handlers?: object) {
    super();
    this.#handlers = handlers ?? this;
    setMaxListeners(0, this);
  }

  override dispatchEvent(event: Event): boolean {
    const handler = Reflect.get(this.#handlers, `on${event.type}`);
    if (typeof handler === "function")
      this.addEventListener(event.type, () => void handler.call(this, event), { once: true });
    return super.dispatchEvent(event);
  }
}

/** An `Event` that exposes its constructor's `fields` as properties, to simulate subclasses such as `StorageEvent`. */
export class EventWithFields extends Event {
  constructor(type: string, fields: object = {}) {
    super(type, fields);
    for (const [name, value] of Object.entries(fields)) if (!(name in this)) Reflect.set(this, name, value);
  }
}

export const createProgressEvent = (type: string, loaded: number, total: number): Event =>
  new EventWithFields(type, { loaded, total, lengthComputable: total > 0 });
