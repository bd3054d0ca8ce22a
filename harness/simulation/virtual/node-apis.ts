import { EventEmitter } from "node:events";
import { syncBuiltinESMExports } from "node:module";
import workerThreads from "node:worker_threads";
import { closeProgramEscapes } from "../scene/program-escapes.ts";
import { withoutEncryption } from "../scene/tls.ts";
import { simulateInnerClocks } from "./clocks.ts";
import { simulateHttpClients } from "./http-client.ts";
import { simulateHttpServers } from "./http-server.ts";
import { separateChannels } from "./instrumentation.ts";

/**
 * Patches the extra Node APIs, such as HTTP and TLS, that whole programs need in virtual time, and lock libraries do
 * not.
 */
export function simulateNodeApis(): void {
  withoutEncryption();
  closeProgramEscapes();
  // Disable finalizers, which would run at a nondeterministic time in an arbitrary simulated process. The language
  // never guarantees that they run.
  FinalizationRegistry.prototype.register = () => {};
  simulateHttpServers();
  simulateHttpClients();
  simulateInnerClocks();
  separateChannels();
  for (const owner of [globalThis, workerThreads]) Object.assign(owner, { MessageChannel: SimulatedChannel });
  syncBuiltinESMExports();
}

class SimulatedChannel {
  readonly port1 = new SimulatedPort();
  readonly port2 = new SimulatedPort();

  constructor() {
    this.port1.other = this.port2;
    this.port2.other = this.port1;
  }
}

type Handler = (event: { data: unknown }) => void;

class SimulatedPort extends EventEmitter {
  other: SimulatedPort | undefined;
  /** The messages that arrived before the port had a listener. As in Node, they are delivered once it has one. */
  private readonly inbox: unknown[] = [];
  private handler: Handler | undefined;

  constructor() {
    super();
    this.on("newListener", () => this.deliverSoon());
  }

  get onmessage(): Handler | undefined {
    return this.handler;
  }

  set onmessage(handler: Handler | undefined) {
    this.handler = handler;
    this.deliverSoon();
  }

  postMessage(value: unknown): void {
    const [data, { other }] = [structuredClone(value), this];
    other?.inbox.push(data);
    setImmediate(() => other?.deliver());
  }

  private deliverSoon(): void {
    for (const _ of this.inbox) setImmediate(() => this.deliver());
  }

  private deliver(): void {
    const listens = this.handler || this.listenerCount("message") + this.listenerCount("event:message") > 0;
    if (!listens || this.inbox.length === 0) return;
    const data = this.inbox.shift();
    this.emit("message", data);
    this.emit("event:message", { data });
    this.handler?.({ data });
  }

  addEventListener(type: string, listener: () => void): void {
    this.on(`event:${type}`, listener);
  }

  removeEventListener(type: string, listener: () => void): void {
    this.off(`event:${type}`, listener);
  }

  close(): void {
    this.other = undefined;
  }

  start(): void {}
  ref(): void {}
  unref(): void {}
}
