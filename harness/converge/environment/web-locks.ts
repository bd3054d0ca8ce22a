// `navigator.locks` for a device with one tab.

interface LockRequest {
  name: string;
  mode: string;
  isHeld: boolean;
  grant(): void;
  reject(reason: unknown): void;
}

const conflicts = (one: LockRequest, other: LockRequest): boolean =>
  one.name === other.name && (one.mode === "exclusive" || other.mode === "exclusive");

export class LockManager {
  /** All lock requests, both granted and waiting, in the order in which they get their locks. */
  #requests: LockRequest[] = [];

  request(name: string, ...args: unknown[]): Promise<unknown> {
    const work = args.pop() as (lock: object | null) => unknown;
    const { mode = "exclusive", ifAvailable, steal, signal } = Object(args[0]);
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const run = (lock: object | null): void => {
        Promise.resolve(lock)
          .then(work)
          .finally(() => this.#remove(request))
          .then(resolve, reject);
      };
      const request: LockRequest = { name, mode, isHeld: false, grant: () => run({ name, mode }), reject };
      if (ifAvailable && this.#requests.some((other) => conflicts(request, other))) return run(null);
      signal?.addEventListener("abort", () => request.isHeld || this.#abort(request, signal.reason));
      if (steal) this.#steal(request);
      else this.#requests.push(request);
      this.#grantWaiting();
    });
  }

  async query(): Promise<object> {
    const list = (isHeld: boolean): object[] =>
      this.#requests
        .filter((each) => each.isHeld === isHeld)
        .map(({ name, mode }) => ({ name, mode, clientId: "tab" }));
    return { held: list(true), pending: list(false) };
  }

  #steal(request: LockRequest): void {
    const holders = this.#requests.filter(({ name, isHeld }) => isHeld && name === request.name);
    this.#requests.unshift(request);
    for (const holder of holders) this.#abort(holder, new DOMException("The lock was stolen", "AbortError"));
  }

  #abort(request: LockRequest, reason: unknown): void {
    request.reject(reason);
    this.#remove(request);
  }

  #remove(request: LockRequest): void {
    this.#requests = this.#requests.filter((other) => other !== request);
    this.#grantWaiting();
  }

  #grantWaiting(): void {
    for (const [at, request] of this.#requests.entries()) {
      if (request.isHeld || this.#requests.slice(0, at).some((earlier) => conflicts(request, earlier))) continue;
      request.isHeld = true;
      request.grant();
    }
  }
}
