import type { HistoryEvent } from "../contracts/history.ts";
import { groupBy } from "../core/collections.ts";

/** All locks in a round whose keys have the same pattern. */
export interface SeenLock {
  /** The common pattern of their keys: `bull:invoices:*:lock`. */
  name: string;
  /** The library or queue whose locks have such names. null: not known. */
  of: string | null;
  /** The longest lease, in ms. null: the lock has no TTL. */
  leaseMs: number | null;
  granted: number;
  refused: number;
  extended: number;
  released: number;
  /** True: a copy deleted the lock without an atomic check of the token. */
  unguarded: boolean;
  /** True: a copy holds this lock while it does a job. Other keys with a TTL are markers, such as "job done". */
  ofJobs: boolean;
}

/** The pattern of a key. Numbers, and long words of digits and letters, are replaced by `*`. */
export function lockName(key: string): string {
  return key
    .split(/([:/.{}|]+)/)
    .map((part) => (/\d/.test(part) ? "*" : part))
    .join("");
}

/** The parts of a key: `lock:7` has `lock` and `7`. */
export const partsOf = (key: string): string[] => key.split(/[:/.{}|]+/);

/** The names that libraries and queues give to their locks. */
const OWNERS: readonly (readonly [RegExp, string])[] = [
  [/^bull:[^:]+:[^:]+:lock$/, "BullMQ or Bull"],
  [/^bq:[^:]+:/, "Bee-Queue"],
  [/^resque:/, "Resque"],
  [/^rq:/, "RQ"],
];

/**
 * An effect this soon after a release belongs to that lock, in ns: the output of a program is read later than its Redis commands. Not longer,
 * because the next job may follow at once, without a lock.
 */
const JUST_RELEASED_NS = 100e6;
/**
 * A lock of jobs is acquired for, and held during, at least this share of all effects. The share is small, because a
 * program may have several kinds of jobs, each with its own lock.
 */
const MIN_PART = 0.2;
/** A leader acquires its lock only once. This lock counts as a lock of jobs if it covers this share of all effects. */
export const LEADERS_PART = 0.9;

/** All locks that were acquired in these events. Those that were acquired most often come first. */
export function seenLocks(events: readonly HistoryEvent[]): SeenLock[] {
  const locks = new Map<string, SeenLock & { effects: number; heldUntilNs: Map<number, number> }>();
  let effects = 0;
  for (const { op, phase, key, detail, worker, atNs } of events) {
    if (op === "effect" && worker > 0) {
      effects += 1;
      for (const lock of locks.values()) {
        if ((lock.heldUntilNs.get(worker) ?? Number.NEGATIVE_INFINITY) + JUST_RELEASED_NS >= atNs) lock.effects += 1;
      }
    }
    if (key === undefined || (op !== "acquire" && op !== "extend" && op !== "release")) continue;
    const name = lockName(key);
    const lock = locks.get(name) ?? {
      name,
      of: OWNERS.find(([pattern]) => pattern.test(name))?.[1] ?? null,
      leaseMs: null,
      ofJobs: false,
      unguarded: false,
      granted: 0,
      refused: 0,
      extended: 0,
      released: 0,
      effects: 0,
      heldUntilNs: new Map(),
    };
    locks.set(name, lock);
    if (op === "acquire") lock[phase === "ok" ? "granted" : "refused"] += 1;
    else lock[op === "extend" ? "extended" : "released"] += 1;
    if (phase === "ok") lock.heldUntilNs.set(worker, op === "release" ? atNs : Number.POSITIVE_INFINITY);
    // A lock without a lease never expires. So a copy that deletes it unchecked still deletes its own lock.
    if (op === "release" && worker > 0 && lock.leaseMs !== null && detail?.checked === false) lock.unguarded = true;
    const leaseMs = detail?.leaseMs;
    if (typeof leaseMs === "number") lock.leaseMs = Math.max(lock.leaseMs ?? 0, leaseMs);
  }
  return [...locks.values()]
    .filter(({ granted }) => granted > 0)
    .sort((a, b) => b.granted - a.granted)
    .map(({ effects: during, heldUntilNs: _, ...lock }) => {
      const isForEach = Math.min(during, lock.granted) >= MIN_PART * effects;
      const isOfLeader = during >= LEADERS_PART * effects;
      return { ...lock, ofJobs: lock.released + lock.extended > 0 && (isForEach || isOfLeader) };
    });
}

/** Whether a key only says when a queue last looked for jobs of dead workers. BullMQ, Bull and Bee-Queue have such keys. */
export const isStalledCheckKey = (name: string): boolean => /:(stalled-check|stallBlock)$/.test(name);

export const effectsOf = (events: readonly HistoryEvent[]) => events.filter(({ op }) => op === "effect");

/** The effects of each job that had more than one, without those that do no harm. */
export function repeatedJobs(events: readonly HistoryEvent[]): HistoryEvent[][] {
  const byJob = groupBy(
    effectsOf(events).filter(({ outcome }) => outcome !== "fenced"),
    ({ job = "" }) => job,
  );
  return [...byJob.values()].filter(({ length }) => length > 1);
}

/** The time in which one copy had a lock. */
export interface SeenHold {
  key: string;
  worker: number;
  incarnation: number;
  grant: HistoryEvent;
  /** When the lease ends, with all renewals, in ns. */
  leaseEndNs: number;
  release?: HistoryEvent;
  /** True: another copy deleted the lock, and did not know whose it was. */
  isStolen?: boolean;
  /** The next hold of the key. */
  next?: SeenHold;
}

export const copyOf = ({ worker, incarnation = 1 }: Pick<HistoryEvent, "worker" | "incarnation">) =>
  `${worker}.${incarnation}`;

export function seenHolds(events: readonly HistoryEvent[]): SeenHold[] {
  const latest = new Map<string, SeenHold>();
  /** The last token with which each copy tried to get a lock, by its key. */
  const tried = new Map<string, string | undefined>();
  const holds: SeenHold[] = [];
  for (const event of events) {
    const { op, phase, key, worker, incarnation = 1, atNs, detail } = event;
    if (key === undefined) continue;
    const byCopy = `${copyOf(event)} ${key}`;
    if (op === "acquire") tried.set(byCopy, event.token);
    if (phase !== "ok") continue;
    const current = latest.get(key);
    const leaseEndNs = typeof detail?.leaseMs === "number" ? atNs + detail.leaseMs * 1e6 : Number.POSITIVE_INFINITY;
    if (op === "acquire") {
      const hold: SeenHold = { key, worker, incarnation, grant: event, leaseEndNs };
      if (current) current.next = hold;
      latest.set(key, hold);
      holds.push(hold);
    } else if (current && op === "extend") current.leaseEndNs = leaseEndNs;
    else if (current && op === "release" && !current.release) {
      current.release = event;
      // A copy that never tried to get the lock may release it on behalf of the other. A check does not help if all tokens are the same.
      const isForeign = worker > 0 && current.worker > 0 && worker !== current.worker && tried.has(byCopy);
      current.isStolen = isForeign && (detail?.checked === false || tried.get(byCopy) === current.grant.token);
    }
  }
  return holds;
}
