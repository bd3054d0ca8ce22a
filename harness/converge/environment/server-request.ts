// The `Request` that a simulated server's handler receives.
import type { HttpRequest } from "../replicas/sandbox.ts";

/** Has its own abort signal, because passing one to Node's constructor costs more than the rest of the request. */
export class ServerRequest extends Request {
  readonly #disconnect = new AbortController();

  static {
    // TypeScript declares `signal` as a field, which a class cannot override with a getter.
    Object.defineProperty(ServerRequest.prototype, "signal", {
      get(this: ServerRequest): AbortSignal {
        return this.#disconnect.signal;
      },
    });
  }

  constructor({ url, method, headers, body }: HttpRequest) {
    super(url, { method, headers, body: body.length > 0 ? body : null });
  }

  static abort(request: ServerRequest): void {
    request.#disconnect.abort();
  }
}
