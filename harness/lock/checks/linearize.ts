/**
 * An operation on one key. In this model a key is free, or one hold has it. Times are ns; `Infinity`: it never returned.
 *
 * | operation                            | possible when          | afterwards             |
 * | ------------------------------------ | ---------------------- | ---------------------- |
 * | `acquire` that was granted           | the key is free        | `hold` has it          |
 * | `release` that succeeded             | `hold` has the key     | the key is free        |
 * | `leave`: release, reports no loss    | always                 | `hold` lacks the key   |
 * | `expire`: the TTL is over            | `hold` has the key     | the key is free        |
 * | `extend` that succeeded              | `hold` has the key     | nothing changes        |
 * | `not-owner`: release or extend       | `hold` lacks the key   | nothing changes        |
 * | `refused`: acquire                   | some hold has the key  | nothing changes        |
 */
export interface ModelOperation<Source = unknown> {
  kind: "acquire" | "release" | "leave" | "extend" | "not-owner" | "refused" | "expire";
  /** The number of the hold. `refused` has none. */
  hold: number;
  calledNs: number;
  returnedNs: number;
  /** True: the operation took effect at some time after its call, or never. */
  optional?: boolean;
  source?: Source;
}

/** The state of a key: the hold that has it, or FREE. */
export const FREE = -1;

/** The state after the operation. Undefined: it is not possible in this state. */
export function apply(state: number, { kind, hold }: ModelOperation): number | undefined {
  switch (kind) {
    case "acquire":
      return state === FREE ? hold : undefined;
    case "release":
    case "expire":
      return state === hold ? FREE : undefined;
    case "leave":
      return state === hold ? FREE : state;
    case "extend":
      return state === hold ? state : undefined;
    case "not-owner":
      return state === hold ? undefined : state;
    case "refused":
      return state === FREE ? undefined : state;
  }
}

/** Does the operation leave every state as it is? */
function onlyReads({ kind }: ModelOperation): boolean {
  return kind === "extend" || kind === "not-owner" || kind === "refused";
}

/** The first operation whose answer no order of the operations explains. */
export interface Unexplained<Source> {
  operation: ModelOperation<Source>;
  /** The states that were possible just before it returned: numbers of holds, and FREE. */
  possible: readonly number[];
}

export type Verdict<Source> =
  | { linearizable: true }
  | { linearizable: false; unexplained: Unexplained<Source> }
  /** Too many orders are possible to look at all of them. */
  | { linearizable: "too many orders" };

/** One possible order of the operations so far. Lowe's paper calls it a configuration. */
interface Order {
  state: number;
  /**
   * Positions of the operations that have taken effect in this order, but have not returned yet, sorted. Optional
   * releases and expiries are left out. They can take effect only once anyway, because no hold comes back.
   */
  done: readonly number[];
  /** How many of the interchangeable acquires have taken effect. They do so in the order of their calls. */
  taken: number;
}

/** The search gives up if it has to follow more orders than this at once. */
export const MAX_ORDERS = 50_000;

/**
 * Is the history linearizable? It is if each operation can have taken effect at one moment between its call and its return, in
 * an order that the model of a key allows.
 *
 * The algorithm is just-in-time linearization (G. Lowe, "Testing for linearizability", 2017). It goes through the calls and
 * returns in the order of time, and follows all possible orders at once. When an operation returns, it must have taken effect:
 * orders in which this is impossible are dropped. If none is left, the history is not linearizable.
 *
 * Three things keep the number of orders small:
 * - An operation that changes nothing takes effect as soon as it is possible.
 * - Acquires without an answer, of which only the earliest end is known, are interchangeable. So only their number matters, and
 *   not which of them took effect.
 * - Such an acquire can explain nothing but a refusal. So it takes effect only right before one.
 */
export function linearize<Source>(
  operations: readonly ModelOperation<Source>[],
  maxOrders = MAX_ORDERS,
): Verdict<Source> {
  const search = new OrderSearch(operations, interchangeable(operations), maxOrders);
  for (const { position, returns } of momentsOf(operations)) {
    if (!returns) {
      search.call(position);
      continue;
    }
    const possible = search.states();
    const outcome = search.require(position);
    if (outcome === "too many") return { linearizable: "too many orders" };
    if (outcome === "impossible") {
      return { linearizable: false, unexplained: { operation: operations[position]!, possible } };
    }
  }
  return { linearizable: true };
}

/**
 * The positions of the interchangeable acquires, in the order of their calls. Each one may expire no earlier than those before
 * it: then it is never better to use a later one first.
 */
function interchangeable(operations: readonly ModelOperation[]): number[] {
  const usedHolds = new Set<number>();
  const expiresNs = new Map<number, number>();
  for (const { kind, hold, calledNs, optional } of operations) {
    const mayEnd = kind === "expire" || (kind === "release" && optional);
    if (mayEnd) expiresNs.set(hold, Math.min(calledNs, expiresNs.get(hold) ?? calledNs));
    else if (kind !== "acquire") usedHolds.add(hold);
  }
  const expiryOf = ({ hold }: ModelOperation) => expiresNs.get(hold) ?? Number.POSITIVE_INFINITY;
  let latestNs = Number.NEGATIVE_INFINITY;
  return operations
    .map((operation, position) => ({ operation, position }))
    .filter(({ operation: { kind, optional, hold } }) => kind === "acquire" && optional && !usedHolds.has(hold))
    .sort((a, b) => a.operation.calledNs - b.operation.calledNs || expiryOf(a.operation) - expiryOf(b.operation))
    .filter(({ operation }) => {
      if (expiryOf(operation) < latestNs) return false;
      latestNs = expiryOf(operation);
      return true;
    })
    .map(({ position }) => position);
}

interface Moment {
  atNs: number;
  position: number;
  returns: boolean;
}

/** All calls and returns in the order of time. At the same moment calls come first, so that both orders are tried. */
function momentsOf(operations: readonly ModelOperation[]): Moment[] {
  const moments: Moment[] = [];
  operations.forEach(({ calledNs, returnedNs, optional }, position) => {
    moments.push({ atNs: calledNs, position, returns: false });
    if (!optional && returnedNs < Number.POSITIVE_INFINITY) moments.push({ atNs: returnedNs, position, returns: true });
  });
  return moments.sort((a, b) => a.atNs - b.atNs || Number(a.returns) - Number(b.returns));
}

class OrderSearch {
  readonly #operations: readonly ModelOperation[];
  /** Positions of the interchangeable acquires, by call. */
  readonly #interchangeable: readonly number[];
  /** How many of the interchangeable acquires have been called. */
  #called = 0;
  /** Operations that were called and have not returned, without the interchangeable acquires. */
  #open: number[] = [];
  /** Holds whose acquire has taken effect in every order. */
  readonly #past = new Set<number>();
  /** How many of the interchangeable acquires are in `#past`. */
  #used = 0;
  #orders: Order[] = [{ state: FREE, done: [], taken: 0 }];

  readonly #maxOrders: number;

  constructor(operations: readonly ModelOperation[], interchangeableAcquires: readonly number[], maxOrders: number) {
    this.#operations = operations;
    this.#interchangeable = interchangeableAcquires;
    this.#maxOrders = maxOrders;
  }

  states(): number[] {
    return [...new Set(this.#orders.map(({ state }) => state))];
  }

  call(position: number): void {
    const operation = this.#operations[position]!;
    if (this.#interchangeable[this.#called] === position) {
      this.#called += 1;
      return;
    }
    this.#open.push(position);
    if (!onlyReads(operation)) return;
    this.#orders = this.#orders.map((order) =>
      apply(order.state, operation) === undefined ? order : withDone(order, position),
    );
  }

  /** The operation returns, so it must have taken effect. Orders in which this is impossible are dropped. */
  require(position: number): "possible" | "impossible" | "too many" {
    const outcome = this.#reach(position);
    if (outcome !== "possible") return outcome;
    const { kind, hold } = this.#operations[position]!;
    if (kind === "acquire") this.#past.add(hold);
    const taken = Math.min(...this.#orders.map((order) => order.taken));
    for (; this.#used < taken; this.#used += 1)
      this.#past.add(this.#operations[this.#interchangeable[this.#used]!]!.hold);
    this.#open = this.#open.filter((open) => open !== position && !this.#isOver(open));
    return outcome;
  }

  /** Continues each order until the operation has taken effect. */
  #reach(position: number): "possible" | "impossible" | "too many" {
    // Most operations have taken effect in every order when they return.
    if (this.#orders.every(({ done }) => done.includes(position))) {
      this.#orders = this.#orders.map((each) => withoutDone(each, position));
      if (this.#orders.length > 1) this.#orders = bestOf(this.#orders);
      return "possible";
    }
    const reached = new Map<string, Order>();
    const seen = new Set<string>();
    const left = [...this.#orders];
    for (let next = left.pop(); next; next = left.pop()) {
      const name = nameOf(next);
      if (seen.has(name)) continue;
      seen.add(name);
      if (seen.size > this.#maxOrders) return "too many";
      if (next.done.includes(position)) reached.set(name, next);
      else left.push(...this.#steps(next));
    }
    this.#orders = bestOf([...reached.values()].map((each) => withoutDone(each, position)));
    return this.#orders.length > 0 ? "possible" : "impossible";
  }

  /** An optional release or expiry of a hold that no order has any more can have no effect. */
  #isOver(position: number): boolean {
    const { hold, optional } = this.#operations[position]!;
    return optional === true && this.#past.has(hold) && !this.#orders.some(({ state }) => state === hold);
  }

  /** The orders in which one more operation has taken effect that changes the state. */
  #steps(order: Order): Order[] {
    const { state, done, taken } = order;
    const steps: Order[] = [];
    for (const position of this.#open) {
      const operation = this.#operations[position]!;
      if (onlyReads(operation) || done.includes(position)) continue;
      const after = apply(state, operation);
      if (after === undefined) continue;
      const isLeftOut = operation.optional && operation.kind !== "acquire";
      const next = isLeftOut ? order : withDone(order, position);
      steps.push(this.#read({ state: after, done: next.done, taken }));
    }
    if (state === FREE && taken < this.#called) {
      const { hold } = this.#operations[this.#interchangeable[taken]!]!;
      const next = this.#read({ state: hold, done, taken: taken + 1 });
      if (next.done.length > done.length) steps.push(next);
    }
    return steps;
  }

  /** Lets every open operation take effect that is possible now and changes nothing. */
  #read(order: Order): Order {
    return this.#open.reduce((reading, position) => {
      const operation = this.#operations[position]!;
      if (!onlyReads(operation) || reading.done.includes(position)) return reading;
      return apply(reading.state, operation) === undefined ? reading : withDone(reading, position);
    }, order);
  }
}

function withDone({ state, done, taken }: Order, position: number): Order {
  return { state, done: [...done, position].sort((a, b) => a - b), taken };
}

function withoutDone({ state, done, taken }: Order, position: number): Order {
  return { state, done: done.filter((each) => each !== position), taken };
}

/** If orders differ only in the number of interchangeable acquires that they used, the one with the fewest is kept. */
function bestOf(orders: readonly Order[]): Order[] {
  const best = new Map<string, Order>();
  for (const order of orders) {
    const name = `${order.state}|${order.done.join()}`;
    const other = best.get(name);
    if (!other || order.taken < other.taken) best.set(name, order);
  }
  return [...best.values()];
}

function nameOf({ state, done, taken }: Order): string {
  return `${state}|${taken}|${done.join()}`;
}
