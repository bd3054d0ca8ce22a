import type { Lock, PhysicalKey } from "../../contracts/lock-adapter.ts";

/** How the Redis key of a lock is made on a node: `before`, the name of the lock, `after`. */
export interface KeyTemplate {
  node: number;
  db: number;
  role: NonNullable<PhysicalKey["role"]>;
  before: string;
  after: string;
}

const PROBES = ["holdfast-key-1", "holdfast-other-key-23"] as const;

/**
 * Infers how a lock builds its Redis keys, from two sample names. Undefined if the keys do not contain the name, as
 * when it is hashed.
 */
export function inferKeyTemplates(lock: Pick<Lock, "redisKeys">): KeyTemplate[] | undefined {
  const [first, second] = PROBES.map((probe) =>
    lock
      .redisKeys(probe)
      // A counter that all locks share belongs to no single lock, and is not traced.
      .filter(({ role = "lock", key }) => role === "lock" || key.includes(probe))
      .map((key) => templateOf(key, probe)),
  );
  return isWhole(first) && JSON.stringify(first) === JSON.stringify(second) ? first : undefined;
}

function templateOf({ node, db, key, role = "lock" }: PhysicalKey, probe: string): KeyTemplate | undefined {
  const at = key.indexOf(probe);
  return at < 0 ? undefined : { node, db, role, before: key.slice(0, at), after: key.slice(at + probe.length) };
}

function isWhole(templates: readonly (KeyTemplate | undefined)[] | undefined): templates is KeyTemplate[] {
  return templates?.every((template) => template !== undefined) === true;
}

const MANY = 200;
const LONG = "holdfast-".padEnd(300, "k");
/**
 * Groups of lock names that a faulty lock may map to one key: they differ only in case, after 300 characters, or in
 * punctuation. The last group exposes locks that spread all names over a few keys.
 */
const SIMILAR_NAMES: readonly (readonly string[])[] = [
  ["holdfast-Key", "holdfast-key"],
  [`${LONG}1`, `${LONG}2`],
  ["holdfast:1", "holdfast/1", "holdfast 1", "holdfast_1", "holdfast1"],
  Array.from({ length: MANY }, (_, number) => `holdfast-${number}`),
];

/** Looks for two names that have the same Redis key. Undefined: none were found. */
export function findKeyCollision(lock: Pick<Lock, "redisKeys">): { names: [string, string]; key: string } | undefined {
  for (const names of SIMILAR_NAMES) {
    const seen = new Map<string, string>();
    for (const name of names) {
      const keys = keysFor(lock, name);
      if (keys.length === 0) continue;
      const spelled = JSON.stringify(keys.map(({ node, db, key }) => [node, db, key]));
      const other = seen.get(spelled);
      if (other !== undefined) return { names: [other, name], key: keys[0]!.key };
      seen.set(spelled, name);
    }
  }
  return undefined;
}

/** The Redis keys that a lock uses for a lock name. Empty if it rejects the name. */
function keysFor(lock: Pick<Lock, "redisKeys">, name: string): PhysicalKey[] {
  try {
    return lock.redisKeys(name).filter(({ role = "lock" }) => role === "lock");
  } catch {
    return [];
  }
}

/** Returns the name of the lock that a Redis key stands for. Undefined for other keys, such as a fencing counter. */
export type LockNameReader = (db: number, physicalKey: string) => string | undefined;

/** Creates a function that maps one node's Redis keys to lock names. The longest matching template wins. */
export function createLockNameReader(templates: readonly KeyTemplate[], node: number): LockNameReader {
  const own = templates
    .filter((template) => template.node === node)
    .sort((a, b) => lengthOf(b) - lengthOf(a) || Number(b.role === "lock") - Number(a.role === "lock"));
  return (db, physicalKey) => {
    // Fall back to any database's key template, because a lock may write to a different database than it declares.
    const fit =
      own.find((template) => template.db === db && fits(template, physicalKey)) ??
      own.find((template) => fits(template, physicalKey));
    return fit?.role === "lock"
      ? physicalKey.slice(fit.before.length, physicalKey.length - fit.after.length)
      : undefined;
  };
}

/** Creates a function that tells whether a Redis key is one that the lock declares as a counter. */
export const createCounterTest =
  (templates: readonly KeyTemplate[]) =>
  (physicalKey: string): boolean =>
    templates.some((template) => template.role === "counter" && fits(template, physicalKey));

const lengthOf = ({ before, after }: KeyTemplate) => before.length + after.length;

function fits({ before, after }: KeyTemplate, physicalKey: string): boolean {
  return (
    physicalKey.length > before.length + after.length && physicalKey.startsWith(before) && physicalKey.endsWith(after)
  );
}
