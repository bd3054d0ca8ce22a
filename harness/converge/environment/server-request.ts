// The `Request` that a simulated server's handler receives.
import type { HttpRequest } from "../replicas/runtime.ts";

/**
 * A `Request` that the simulation can abort. It overrides `signal`, because passing a signal to Node's `Request`
 * constructor takes longer than the rest of the request.
 */
export class ServerRequest extends Request {
  readonly #disconnect = new AbortController();

  static {
    // Define the `signal` getter at run time, because TypeScript declares `Request.signal` as a field, which a subclass
    // may not override with a getter.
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
