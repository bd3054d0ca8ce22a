// Forwards Hapi's `server.inject`, which has no hook. It assigns `_shot` to its request and response, so setters on
// Node's prototypes detect it, even in Jest.
import { type IncomingMessage, ServerResponse } from "node:http";
import { Readable } from "node:stream";
import { forward, logForwarding } from "./forward.ts";
import type { ForwardSettings } from "./settings.ts";

/**
 * A request from Hapi's `server.inject`. Hapi handles it once `prepare` calls `next` or, since @hapi/shot 6.0.3,
 * resolves.
 */
type HapiInjectRequest = IncomingMessage & { prepare(next: () => void): Promise<void> | undefined };
type HapiInjectResponse = ServerResponse & { _shot: { payloadChunks: Buffer[] } };

export function forwardHapiInjections(settings: ForwardSettings): void {
  let request: HapiInjectRequest | undefined;
  onHapiInjectObjectCreated(Readable.prototype, (made) => (request = made as HapiInjectRequest));
  // Hapi creates each response right after its request, so pair it with the latest request.
  onHapiInjectObjectCreated(ServerResponse.prototype, (made) => {
    const [own, response] = [request, made as HapiInjectResponse];
    if (typeof own?.prepare !== "function") return;
    const { prepare } = own;
    logForwarding(settings, "forwarded", "Hapi's inject");
    defineResponseResult(response);
    const send = () => forward(settings, own, response);
    // Hapi waits for `prepare` before it handles a request. Never resolve it, so that only the service that we forward
    // to responds.
    own.prepare = () => new Promise((_, reject) => void prepare.call(own, send)?.then(send, reject));
  });
}

function onHapiInjectObjectCreated(prototype: object, onSet: (subject: object) => void): void {
  Object.defineProperty(prototype, "_shot", {
    configurable: true,
    set(this: object, value: unknown) {
      Object.defineProperty(this, "_shot", { value, writable: true, configurable: true, enumerable: true });
      onSet(this);
    },
  });
}

/**
 * Fills in `response.result`, which Hapi tests read. Hapi looks it up under a private symbol, so a proxy matches that
 * symbol's description.
 */
function defineResponseResult(response: HapiInjectResponse): void {
  const readResult = () => {
    const text = Buffer.concat(response._shot.payloadChunks).toString();
    return text && String(response.getHeader("content-type")).includes("json") ? JSON.parse(text) : undefined;
  };
  const get = (target: object, key: string | symbol, receiver: unknown) =>
    typeof key === "symbol" && key.description === "hapi-response"
      ? { result: readResult() }
      : Reflect.get(target, key, receiver);
  Object.setPrototypeOf(response, new Proxy(Object.getPrototypeOf(response), { get }));
}
