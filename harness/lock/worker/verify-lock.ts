import type { Lock, LockCapabilities } from "../../contracts/lock-adapter.ts";
import { messageOf } from "../../core/errors.ts";

/** A sample lock name, which is passed to a lock's `redisKeys()` to see which Redis keys it maps to. */
export const SAMPLE_LOCK_NAME = "holdfast-key-1";

/**
 * Checks that createLock returned a lock, before anything uses it. A lock without `close` gets one that does nothing.
 * @throws Error that names the missing member, or the wrong value
 */
export function validateLockInterface(lock: unknown, path: string): Lock {
  if (typeof lock !== "object" || lock === null) {
    const given = lock === undefined ? "nothing" : typeof lock === "function" ? "a function" : String(lock);
    throw new Error(`createLock() in ${path} returned ${given}; it must return a lock, or a promise of one`);
  }
  const made = lock as Partial<Lock>;
  if (made.close === undefined) Object.assign(made, { staysOpen: true, close: async () => {} });
  const functions = ["acquire", "release", "redisKeys", "close"] as const;
  const missing = functions.filter((name) => typeof made[name] !== "function");
  if (missing.length > 0) {
    throw new Error(`the lock created by ${path} lacks ${missing.map((name) => `\`${name}\``).join(", ")}`);
  }
  const { capabilities } = made;
  if (typeof capabilities !== "object" || capabilities === null) {
    throw new Error(`the lock created by ${path} has no \`capabilities\``);
  }
  const flaw = findCapabilityError(capabilities);
  if (flaw !== undefined) throw new Error(`the \`capabilities\` of ${path} say ${flaw}`);
  if (capabilities.renewal === "manual" && typeof made.extend !== "function") {
    throw new Error(`${path} declares manual renewal, but its lock has no \`extend\` method`);
  }
  refuseStrangeKeys(made as Lock, path);
  return made as Lock;
}

/**
 * What a lock can do. If it has `extend` and does not renew itself, its renewal is `manual`, even if it does not say
 * so.
 */
export function capabilitiesOfLock({ capabilities, extend }: Lock): LockCapabilities {
  const isManual = typeof extend === "function" && capabilities.renewal !== "auto";
  return isManual ? { ...capabilities, renewal: "manual" } : capabilities;
}

/** Checks the result of `redisKeys`, so that wrong keys are refused before the run begins. */
function refuseStrangeKeys(lock: Lock, path: string): void {
  const keys: unknown = called(() => lock.redisKeys(SAMPLE_LOCK_NAME), path);
  const refuse = (wanted: string): never => {
    throw new Error(`redisKeys of ${path} returned ${shown(keys)}; ${wanted}`);
  };
  if (!Array.isArray(keys) || !keys.every(isKey)) refuse("it must return a list of { node, db, key }");
  if ((keys as { node: number }[]).some(({ node }) => node < 1)) refuse("the first node has the number 1");
}

function called<Value>(call: () => Value, path: string): Value {
  try {
    return call();
  } catch (error) {
    throw new Error(`redisKeys of ${path} threw: ${messageOf(error)}`, { cause: error });
  }
}

function isKey(key: unknown): boolean {
  if (typeof key !== "object" || key === null) return false;
  const { node, db, key: text } = key as Record<string, unknown>;
  return Number.isInteger(node) && (db === undefined || Number.isInteger(db)) && typeof text === "string";
}

function shown(keys: unknown): string {
  if (keys === undefined) return "nothing";
  if (keys instanceof Promise) return "a promise";
  return (JSON.stringify(keys) ?? String(keys)).slice(0, 100);
}

/** The possible values of the members of LockCapabilities. */
const CHOICES: Readonly<Record<string, readonly string[]>> = {
  renewal: ["auto", "manual", "none"],
  lease: ["ttl", "connection", "never", "own"],
  fencing: ["atomic", "non-atomic", "none"],
  commandTimeout: ["full", "unsent", "none"],
};
const FLAGS = ["decides", "tellsLoss", "usesRedis", "oncePerKey", "keepsTtl", "sentinel", "cluster"];

/** Says what is wrong with capabilities: `renewal: "sometimes", and it must be ...`. Undefined if nothing is wrong. */
export function findCapabilityError(capabilities: object): string | undefined {
  const said = capabilities as Readonly<Record<string, unknown>>;
  const given = Object.keys(said).filter((name) => said[name] !== undefined);
  for (const name of given) {
    const wanted = wantedOf(name, said[name]);
    if (wanted !== undefined) return `${name}: ${valueText(said[name])}, and it must be ${wanted}`;
  }
  return undefined;
}

function wantedOf(name: string, value: unknown): string | undefined {
  const choices = CHOICES[name];
  if (choices) {
    return choices.includes(value as string) ? undefined : choices.map((choice) => `"${choice}"`).join(" or ");
  }
  if (FLAGS.includes(name)) return typeof value === "boolean" ? undefined : "true or false";
  if (name === "nodes" || name === "holders")
    return Number.isInteger(value) && (value as number) > 0 ? undefined : "a number from 1";
  if (name === "budgetMs") return typeof value === "number" && value > 0 ? undefined : "a number of ms above 0";
  if (name === "client") return typeof value === "string" ? undefined : 'a string such as "ioredis 6"';
  return undefined;
}

function valueText(value: unknown): string {
  return typeof value === "object" || typeof value === "string" ? JSON.stringify(value) : String(value);
}
