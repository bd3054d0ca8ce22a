import { formatCountWithNoun } from "../../core/words.ts";
import { UNSURE_MS } from "../../history/keys.ts";
import { keyPattern } from "../../redis/commands.ts";
import { hasRole, queueWith } from "../../service/queues/queues.ts";
import {
  type AppEvent,
  type CommandEvent,
  isLockEvent,
  type LockEvent,
  processOf,
} from "../../service/record/events.ts";
import type { Guess, UserAssumptions } from "./guess.ts";

/** Statistics for all locks whose keys have the same pattern. */
export interface LockStats {
  /** The locks' key pattern, such as `bull:invoices:*:lock`. */
  name: string;
  /** The library that is known to use this key pattern, or null. */
  of: string | null;
  /** The longest lease, in ms. null: the lock has no TTL. */
  leaseMs: number | null;
  granted: number;
  refused: number;
  extended: number;
  released: number;
  /** True if a worker deleted the lock without an atomic check of the token. */
  unguarded: boolean;
  /** True if a worker holds this lock while it does a job. */
  ofJobs: boolean;
  /** True for a leader-election lock: one worker holds it permanently, and does nearly all jobs. */
  isLeaderLock: boolean;
}

/** Splits a Redis key at its separators: `lock:7` gives `lock` and `7`. */
export const splitKey = (key: string): string[] => key.split(/[:/.{}|]+/);

export const hasLockLikeName = (key: string): boolean => /(?<![bc])lock|mutex|(?<!re)lease|semaphore|leader/i.test(key);

/**
 * A per-job lock must be acquired for at least this fraction of all completed jobs. The fraction is low, because each
 * job type may have its own lock.
 */
const MIN_ACQUIRES_PER_JOB_FOR_JOB_LOCK = 0.2;
/**
 * A lock counts as a leader-election lock if at least this fraction of all jobs were completed by a worker that was
 * holding it.
 */
const MIN_SHARE_OF_JOBS_DONE_BY_LEADER = 0.9;

interface LockUsageCounters extends Omit<LockStats, "ofJobs" | "isLeaderLock"> {
  releasedByHolder: number;
  extendedByHolder: number;
  /** The number of job side effects that workers produced while holding this lock. */
  covered: number;
  holders: Set<string>;
}

/**
 * The locks in these events, those that were acquired most often first. A key is a lock if its holders release or renew
 * it themselves, or if its name says so. Cache entries, counters and "done" markers are written in the same way, but
 * nobody holds them.
 */
export function inferLocks(events: readonly AppEvent[], stated?: UserAssumptions): LockStats[] {
  const locks = new Map<string, LockUsageCounters>();
  const holderOf = new Map<string, number>();
  let effects = 0;
  for (const event of events) {
    const { op, phase, worker } = event;
    const holder = `${event.round} ${processOf(event)}`;
    if (op === "effect") {
      effects += 1;
      for (const lock of locks.values()) if (worker === 0 || lock.holders.has(holder)) lock.covered += 1;
    }
    if (!isLockEvent(event) || (op === "release" && phase !== "ok")) continue;
    const { key, detail } = event;
    const name = keyPattern(key);
    const lock = locks.get(name) ?? emptyLockCounters(name);
    locks.set(name, lock);
    const isHolder = holderOf.get(key) === worker;
    if (op === "acquire" && phase !== "ok") lock.refused += 1;
    else if (op === "acquire") {
      lock.granted += 1;
      lock.holders.add(holder);
      holderOf.set(key, worker);
    } else if (op === "extend") {
      lock.extended += 1;
      if (isHolder) lock.extendedByHolder += 1;
    } else {
      lock.released += 1;
      lock.holders.delete(holder);
      if (isHolder) lock.releasedByHolder += 1;
      // Flag a delete without a token check, but only if the lock has a TTL. Otherwise it cannot have expired and
      // passed to another worker.
      if (worker > 0 && lock.leaseMs !== null && detail.checked === false) lock.unguarded = true;
    }
    if (typeof detail.leaseMs === "number") lock.leaseMs = Math.max(lock.leaseMs ?? 0, detail.leaseMs);
  }
  const all = [...locks.values()].filter(({ name, granted }) => granted > 0 && !hasRole("recheck", name));
  const isReleased = ({ releasedByHolder, released }: LockUsageCounters) =>
    releasedByHolder > 0 && 2 * releasedByHolder >= released;
  const isForEach = (lock: LockUsageCounters) =>
    isReleased(lock) &&
    2 * lock.releasedByHolder >= lock.granted &&
    lock.granted >= MIN_ACQUIRES_PER_JOB_FOR_JOB_LOCK * effects;
  const isHeld = (lock: LockUsageCounters) =>
    isReleased(lock) || hasLockLikeName(lock.name) || (lock.granted <= 2 && lock.extendedByHolder > lock.granted);
  const hasLeader = effects > 0 && !all.some(isForEach);
  return all
    .filter((lock) => isHeld(lock) || stated?.[lockAssumptionName(lock)])
    .map((counted) => {
      const { releasedByHolder: _, extendedByHolder: __, holders: ___, covered, ...lock } = counted;
      const belongsToLeader = hasLeader && lock.granted <= 2 && covered >= MIN_SHARE_OF_JOBS_DONE_BY_LEADER * effects;
      const ofJobs = stated?.[lockAssumptionName(lock)] ?? (belongsToLeader || isForEach(counted));
      return { ...lock, isLeaderLock: ofJobs && belongsToLeader, ofJobs };
    })
    .sort((a, b) => b.granted - a.granted);
}

export const lockAssumptionName = ({ name }: Pick<LockStats, "name">): string => `job-lock=${name}`;

/**
 * Explains why a key was or was not classified as a per-job lock. Only such locks are checked for deletion by other
 * workers.
 */
export function makeJobLockAssumption(lock: LockStats): Guess {
  const { name, granted, released, ofJobs } = lock;
  const counts = `It was acquired ${formatCountWithNoun(granted, "time")}, and released ${formatCountWithNoun(released, "time")}.`;
  const evidence = `${name} was ${ofJobs ? "" : "not "}treated as a job lock (one that its holder releases at least half of the time). ${counts}`;
  return { name: lockAssumptionName(lock), isAssumed: ofJobs, evidence };
}

const emptyLockCounters = (name: string): LockUsageCounters => ({
  name,
  of: queueWith("locks", name) ?? null,
  leaseMs: null,
  unguarded: false,
  granted: 0,
  refused: 0,
  extended: 0,
  released: 0,
  releasedByHolder: 0,
  extendedByHolder: 0,
  covered: 0,
  holders: new Set(),
});

export const commandsByJob = (events: readonly AppEvent[]): ReadonlyMap<string, CommandEvent[]> =>
  Map.groupBy(
    events.filter((event) => event.op === "trace"),
    ({ job }) => job,
  );

/**
 * How far the timestamp of a worker's log line may lag behind that of its Redis commands, because the two are read
 * through separate channels.
 */
export const MAX_STDOUT_LAG_NS = 500e6;

/** One period during which a process held a lock. */
export interface LockHold {
  key: string;
  worker: number;
  incarnation: number;
  grant: LockEvent;
  renewal?: LockEvent;
  /** When the lock expires, including all renewals, in ns since the run started. */
  leaseEndNs: number;
  release?: LockEvent;
  /** The holder's attempt to release the lock after it had expired, if there was one. */
  lateRelease?: LockEvent;
  /**
   * The holder's first GET of the lock's key after the lock had expired. This may be the token check that starts a
   * release.
   */
  lateRead?: LockEvent;
  /** True if another worker deleted the lock without verifying that it was the owner. */
  isStolen?: boolean;
  next?: LockHold;
}

export function listLockHolds(events: readonly AppEvent[]): LockHold[] {
  const latest = new Map<string, LockHold>();
  /** The last token with which each process tried to get a lock, by its key. */
  const tried = new Map<string, string | undefined>();
  const byToken = new Map<string, LockHold>();
  /**
   * Maps each hold that began within UNSURE_MS of an expiry to the previous holder. MONITOR cannot show whether Redis
   * granted such a lock.
   */
  const expiringHolders = new Map<LockHold, string>();
  const holds: LockHold[] = [];
  for (const event of events.filter(isLockEvent)) {
    const { op, phase, key, worker, incarnation = 1, atNs, detail } = event;
    const byProcess = `${processOf(event)} ${key}`;
    if (op === "acquire") tried.set(byProcess, event.token);
    const holder = processOf(detail.holder === 0 ? { worker: 0 } : event);
    const own = op === "release" && byToken.get(`${holder} ${key} ${event.token}`);
    if (own && phase === "fail") own.lateRelease ??= event;
    if (own && phase === "info") own.lateRead ??= event;
    if (phase !== "ok") continue;
    const current = latest.get(key);
    const leaseEndNs = typeof detail.leaseMs === "number" ? atNs + detail.leaseMs * 1e6 : Number.POSITIVE_INFINITY;
    if (op === "acquire") {
      const hold: LockHold = { key, worker, incarnation, grant: event, leaseEndNs };
      if (current) current.next = hold;
      if (current && !current.release && Math.abs(atNs - current.leaseEndNs) <= UNSURE_MS * 1e6)
        expiringHolders.set(hold, processOf(current));
      latest.set(key, hold);
      byToken.set(`${byProcess} ${event.token}`, hold);
      holds.push(hold);
    } else if (current && op === "extend") {
      current.leaseEndNs = leaseEndNs;
      current.renewal = event;
    } else if (current && op === "release" && !current.release) {
      current.release = event;
      // Another worker's delete is a bug only if that worker also competed for the lock, and either checked no token or
      // shares the holder's token.
      const isForeign = worker > 0 && current.worker > 0 && worker !== current.worker && tried.has(byProcess);
      const mayBeOwner = expiringHolders.has(current) && expiringHolders.get(current) !== processOf(event);
      current.isStolen =
        isForeign && !mayBeOwner && (detail.checked === false || tried.get(byProcess) === current.grant.token);
    }
  }
  return holds;
}
