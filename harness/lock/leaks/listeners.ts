// Finds the event listeners that pile up on one emitter.
import { EventEmitter, getEventListeners } from "node:events";

type Emitter = EventEmitter | EventTarget;
type EventName = string | symbol;
type OnListener = (emitter: Emitter, event: EventName, listener: object) => void;

let onListener: OnListener | undefined;

/**
 * Patches the methods that add a listener. `once` and `prependOnceListener` call these. Call it before any library
 * loads, because ioredis copies EventEmitter's methods instead of inheriting them.
 * @param copies the prototypes that have already copied them
 */
export function interceptListeners(copies: readonly object[] = []): void {
  const intercept = (add: (...args: never[]) => unknown) =>
    function (this: Emitter, ...args: [EventName, object]): unknown {
      const result = Reflect.apply(add, this, args);
      onListener?.(this, ...args);
      return result;
    };
  const on = intercept(EventEmitter.prototype.on);
  const prependListener = intercept(EventEmitter.prototype.prependListener);
  for (const prototype of [EventEmitter.prototype, ...copies])
    Object.assign(prototype, { on, addListener: on, prependListener });
  Object.assign(EventTarget.prototype, { addEventListener: intercept(EventTarget.prototype.addEventListener) });
}

/** Passes each new listener of this process to `note`, or to nobody. Needs `interceptListeners`. */
export function watchListeners(note: OnListener | undefined): void {
  onListener = note;
}

/** Remembers the emitters that got listeners, without keeping them alive. */
export class ListenerCensus {
  private readonly eventsOf = new WeakMap<Emitter, Set<EventName>>();
  private readonly emitters = new Map<number, WeakRef<Emitter>>();
  private lastId = 0;

  add(emitter: Emitter, event: EventName): void {
    if (!this.eventsOf.has(emitter)) this.emitters.set(++this.lastId, new WeakRef(emitter));
    this.eventsOf.getOrInsertComputed(emitter, () => new Set()).add(event);
  }

  /**
   * The listeners of each emitter that has several. They are not summed, because the emitter of a single call is
   * garbage-collected with its listeners.
   */
  list(): { id: number; emitter: object; listeners: object[] }[] {
    return [...this.emitters].flatMap(([id, reference]) => {
      const emitter = reference.deref();
      if (!emitter) this.emitters.delete(id);
      const listeners = emitter ? this.listListeners(emitter) : [];
      return emitter && listeners.length > 1 ? { id, emitter, listeners } : [];
    });
  }

  private listListeners(emitter: Emitter): object[] {
    const events = this.eventsOf.get(emitter)!;
    return [...events].flatMap((event) => {
      const listeners = getEventListeners(emitter as EventEmitter, event);
      if (listeners.length === 0) events.delete(event);
      return listeners;
    });
  }
}
