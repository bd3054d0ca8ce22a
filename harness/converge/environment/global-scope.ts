// Gives each device its own global variables. All devices share one realm, because a `vm` context for each would take
// longer than a schedule. So a global that any device defines becomes an accessor on the real `globalThis`, which looks
// at the running device.
import { runningReplica } from "../replicas/time.ts";

/** The original values of the globals that devices override. Code that runs outside any device sees these. */
const threadGlobals: object = Object.create(null);
const separatedNames = new Set<PropertyKey>();

const findRunningScope = (): GlobalScope | undefined => Object(runningReplica()?.runtime).scope;

/**
 * Saves a global's original value before devices override it. Getters are evaluated lazily, because reading Node's
 * `localStorage` prints a warning.
 */
function keepThreadValue(name: PropertyKey): void {
  const { get } = Object.getOwnPropertyDescriptor(globalThis, name) ?? {};
  if (get === undefined) {
    if (name in globalThis) Reflect.set(threadGlobals, name, Reflect.get(globalThis, name));
    return;
  }
  defineLazily(threadGlobals, name, () => {
    // Node's lazy globals redefine themselves on first access, so restore our per-device accessor afterwards.
    const accessor = Object.getOwnPropertyDescriptor(globalThis, name)!;
    const value: unknown = get.call(globalThis);
    Object.defineProperty(globalThis, name, accessor);
    return value;
  });
}

/** Defines a property whose value is created on first use, separately for each object that inherits it. */
function defineLazily<Heir>(prototype: object, name: PropertyKey, create: (heir: Heir) => unknown): void {
  Object.defineProperty(prototype, name, {
    configurable: true,
    get() {
      this[name] = create(this);
      return this[name];
    },
    set(value) {
      Object.defineProperty(this, name, { value, configurable: true, enumerable: true, writable: true });
    },
  });
}

function separate(name: PropertyKey): void {
  if (separatedNames.has(name)) return;
  separatedNames.add(name);
  keepThreadValue(name);
  Object.defineProperty(globalThis, name, {
    configurable: true,
    get: () => Reflect.get(findRunningScope()?.variables ?? threadGlobals, name),
    set: (value) => Reflect.set(findRunningScope()?.variables ?? threadGlobals, name, value),
  });
}

const isFixed = (name: PropertyKey): boolean =>
  !separatedNames.has(name) && Object.getOwnPropertyDescriptor(globalThis, name)?.configurable === false;

const OWNER = Symbol("owner");

/**
 * The initial globals of one kind of device. Each value is created on first use, because most applications need few of
 * them.
 */
export class GlobalsTemplate<Owner> {
  private readonly prototype: object = Object.create(threadGlobals);

  constructor(factories: Readonly<Record<string, (owner: Owner) => unknown>>) {
    for (const [name, create] of Object.entries(factories)) {
      separate(name);
      defineLazily(this.prototype, name, (variables: { [OWNER]: Owner }) => create(variables[OWNER]));
    }
  }

  createScope(owner: Owner): GlobalScope {
    const variables = Object.create(this.prototype);
    variables[OWNER] = owner;
    return new GlobalScope(variables);
  }
}

export class GlobalScope {
  readonly variables: Record<PropertyKey, unknown>;
  /** The device's `globalThis` and `window`. */
  readonly global: Record<PropertyKey, unknown>;

  constructor(variables: Record<PropertyKey, unknown>) {
    this.variables = variables;
    this.global = new Proxy(variables, GLOBAL_HANDLER);
  }
}

const findHolder = (variables: object, name: PropertyKey): object =>
  separatedNames.has(name) ? variables : globalThis;

const GLOBAL_HANDLER: ProxyHandler<Record<PropertyKey, unknown>> = {
  get: (variables, name, global) =>
    name === "globalThis" || name === "global" ? global : Reflect.get(findHolder(variables, name), name),
  has: (variables, name) => name in findHolder(variables, name),
  set(variables, name, value) {
    if (!isFixed(name)) separate(name);
    return Reflect.set(findHolder(variables, name), name, value);
  },
  defineProperty(variables, name, descriptor) {
    if (!isFixed(name)) separate(name);
    return Reflect.defineProperty(variables, name, descriptor);
  },
  // Report inherited globals as own properties, because the Dexie library saves the descriptor of `Promise`, and
  // restores it after each transaction.
  getOwnPropertyDescriptor(variables, name) {
    const holder = findHolder(variables, name);
    if (!(name in holder)) return Reflect.getOwnPropertyDescriptor(variables, name);
    const value = Reflect.get(holder, name);
    return Reflect.getOwnPropertyDescriptor(variables, name) ?? { value, configurable: true, writable: true };
  },
};
