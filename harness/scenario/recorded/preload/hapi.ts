// Forwards Hapi's `server.inject`, which has no hook. It assigns `_shot` to its request and response, so setters on Node's prototypes detect it, even in
// Jest.
import { type IncomingMessage, ServerResponse } from "node:http";
import { Readable } from "node:stream";
import { forward, note } from "./forward.ts";
import type { ForwardSettings } from "./settings.ts";

/** When its body is known, Hapi's request calls `next`, or from @hapi/shot 6.0.3 on resolves. That starts the application. */
type InjectedRequest = IncomingMessage & { prepare(next: () => void): Promise<void> | undefined };
type InjectedResponse = ServerResponse & { _shot: { payloadChunks: Buffer[] } };

export function forwardHapiInjections(settings: ForwardSettings): void {
  let request: InjectedRequest | undefined;
  onShotAssigned(Readable.prototype, (made) => (request = made as InjectedRequest));
  // The response is made just after its request.
  onShotAssigned(ServerResponse.prototype, (made) => {
    const [own, response] = [request, made as InjectedResponse];
    if (typeof own?.prepare !== "function") return;
    const { prepare } = own;
    note(settings, "forwarded", "Hapi's inject");
    provideResult(response);
    const send = () => forward(settings, own, response);
    // The promise never resolves, so that the application does not answer, too.
    own.prepare = () => new Promise((_, reject) => void prepare.call(own, send)?.then(send, reject));
  });
}

function onShotAssigned(prototype: object, onSet: (subject: object) => void): void {
  Object.defineProperty(prototype, "_shot", {
    configurable: true,
    set(this: object, value: unknown) {
      Object.defineProperty(this, "_shot", { value, writable: true, configurable: true, enumerable: true });
      onSet(this);
    },
  });
}

/** Tests read the handler's value from `result`. Hapi looks for it under a symbol that it does not export, so only its description is known. */
function provideResult(response: InjectedResponse): void {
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
