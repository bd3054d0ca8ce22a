// Isolates the hooks that monitoring libraries install on Node's built-in objects. All simulated processes share those
// objects, but one process's hook must not affect another process or the next schedule.
import { type Channel, type ChannelListener, channel } from "node:diagnostics_channel";
import { currentProgram } from "./process-globals.ts";

let subscriptions: { to: Channel; given: ChannelListener; own: ChannelListener }[] = [];
let unwrap: (() => void) | undefined;

/** Isolates diagnostics channels, so that a subscriber receives only what its own simulated process publishes. */
export function separateChannels(): void {
  // Node switches a channel's prototype on its first subscription. Subscribe to a dummy channel to get that prototype
  // for patching.
  const sample = channel("holdfast:sample");
  sample.subscribe(() => {});
  const prototype: Channel = Object.getPrototypeOf(sample);
  const { subscribe, unsubscribe } = prototype;
  prototype.subscribe = function (this: Channel, given) {
    const program = currentProgram();
    if (!program || typeof given !== "function") return subscribe.call(this, given);
    const own: ChannelListener = (...args) => currentProgram() === program && given(...args);
    subscriptions.push({ to: this, given, own });
    subscribe.call(this, own);
  };
  prototype.unsubscribe = function (this: Channel, given) {
    const index = subscriptions.findIndex((entry) => entry.to === this && entry.given === given);
    return unsubscribe.call(this, index < 0 ? given : subscriptions.splice(index, 1)[0]!.own);
  };
}

/**
 * Removes the previous schedule's diagnostics subscribers, and undoes its patches to `console`,
 * `Function.prototype.toString`, `Request` and `Response`.
 */
export function resetInstrumentation(): void {
  for (const { to, own } of subscriptions) to.unsubscribe(own);
  subscriptions = [];
  if (!unwrap) {
    const [methods, showFunction] = [{ ...console }, Function.prototype.toString];
    const classes = { Request: { value: Request, writable: true }, Response: { value: Response, writable: true } };
    unwrap = () => {
      Object.defineProperties(globalThis, classes);
      Object.assign(console, methods);
      Function.prototype.toString = showFunction;
    };
  }
  unwrap();
}
