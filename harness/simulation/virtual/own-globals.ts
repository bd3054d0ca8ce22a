import { currentSimulation } from "../time/current-simulation.ts";

type Globals = Map<PropertyKey, unknown>;

/** What the running process has added to `globalThis`. Holdfast's own processes add nothing. */
const currentGlobals = (): Globals | undefined => (currentSimulation().time.current as { globals?: Globals }).globals;

const separated = new Set<PropertyKey>();

/** Gives each simulated process its own value of a global variable. */
export function separateGlobal(name: PropertyKey): void {
  separated.add(name);
  Object.defineProperty(globalThis, name, {
    get: () => currentGlobals()?.get(name),
    set: (next) => currentGlobals()?.set(name, next),
    configurable: true,
  });
}

/**
 * The `globalThis` that the user's files see. A new property, such as a cached client, is visible only to the
 * simulated process that set it.
 */
export const ownGlobals: object = new Proxy(globalThis, {
  get: (target, name) => (name === "globalThis" || name === "global" ? target : Reflect.get(target, name)),
  has: (target, name) => (separated.has(name) ? (currentGlobals()?.has(name) ?? false) : name in target),
  set(target, name, value) {
    if (!(name in target)) separateGlobal(name);
    return Reflect.set(target, name, value);
  },
  defineProperty(target, name, descriptor) {
    // A proxy may not pretend that a property is non-configurable, so such a property stays shared.
    const isOwn =
      (separated.has(name) || !(name in target)) && "value" in descriptor && descriptor.configurable !== false;
    if (!isOwn) return Reflect.defineProperty(target, name, descriptor);
    separateGlobal(name);
    return Reflect.set(target, name, descriptor.value);
  },
  deleteProperty(target, name) {
    currentGlobals()?.delete(name);
    return separated.has(name) || Reflect.deleteProperty(target, name);
  },
});
