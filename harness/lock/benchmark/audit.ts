// Checks that a lock really locked during a benchmark. A command trace would distort the timings, so the audit uses
// Redis's counters: under load, each grant must cause as many writes as a single call does, and must leave no more keys
// behind.
import { sleepUnlessAborted } from "../../core/waiting.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import type { BenchmarkAudit } from "../../results/lock-schema.ts";
import { LOCK_NAME_ID } from "../plan/lock-name.ts";
import type { LockCallCounts } from "./count-calls.ts";

export interface KeyspaceCounts {
  writes: number;
  keys: number;
}

interface AuditedSystem {
  /** Has every worker acquire and release one key. */
  sendSingleCalls(): Promise<unknown>;
  countCalls(): Promise<LockCallCounts>;
  readKeyspace(): Promise<KeyspaceCounts>;
  signal: AbortSignal;
}

/**
 * Checks after a benchmark that the lock really wrote and deleted its keys. Resolves with the mismatch, or with
 * undefined if Redis's counters match the lock's calls.
 */
export type FinishKeyspaceAudit = () => Promise<BenchmarkAudit | undefined>;

/**
 * How many times to measure the Redis writes of an isolated lock call. Once is not enough, because the first calls may
 * include setup.
 */
const CONTROL_RUNS = 3;
/**
 * How many unchanged readings of Redis's counters confirm a mismatch with the lock's calls. The last releases may still
 * be in flight.
 */
const UNCHANGED_READINGS = 20;
const READ_EVERY_MS = 100;

/**
 * Measures the Redis writes and keys of isolated lock calls. The returned function compares the calls under load with
 * that baseline.
 */
export async function startKeyspaceAudit(system: AuditedSystem): Promise<FinishKeyspaceAudit> {
  const read = async (): Promise<LockCallCounts & KeyspaceCounts> => ({
    ...(await system.countCalls()),
    ...(await system.readKeyspace()),
  });
  const perGrant: KeyspaceCounts[] = [];
  let start = await read();
  for (let run = 0; run < CONTROL_RUNS; run += 1) {
    await system.sendSingleCalls();
    const before = start;
    start = await read();
    const grants = start.releases - before.releases;
    if (grants === 0) return async () => undefined;
    perGrant.push({ writes: (start.writes - before.writes) / grants, keys: (start.keys - before.keys) / grants });
  }
  const writesPerGrant = Math.floor(Math.min(...perGrant.map(({ writes }) => writes)));
  const keysPerGrant = Math.ceil(Math.max(0, ...perGrant.slice(1).map(({ keys }) => keys)));

  async function compare(): Promise<BenchmarkAudit> {
    const { releases, writes, keys } = await read();
    const grants = releases - start.releases;
    // Count the acquires without a release. Failed or in-flight calls may still have keys in Redis, which must not
    // count as leaked.
    const unreleased = (await system.countCalls()).acquires - releases;
    const explainedKeys = start.keys + grants * keysPerGrant + unreleased * writesPerGrant;
    return {
      grants,
      writesPerGrant,
      missingWrites: Math.max(0, grants * writesPerGrant - (writes - start.writes)),
      leftoverKeys: Math.max(0, keys - explainedKeys),
    };
  }

  return async () => {
    let audit = await compare();
    for (let unchanged = 0; unchanged < UNCHANGED_READINGS && isMismatch(audit); unchanged += 1) {
      await sleepUnlessAborted(READ_EVERY_MS, system.signal);
      const before = audit;
      audit = await compare();
      if (audit.grants > before.grants || audit.missingWrites < before.missingWrites) unchanged = 0;
    }
    return isMismatch(audit) ? audit : undefined;
  };
}

const isMismatch = ({ missingWrites, leftoverKeys }: BenchmarkAudit): boolean => missingWrites + leftoverKeys > 0;

const COUNT_KEYS = 'redis.call("SELECT", ARGV[1]) return #redis.call("KEYS", ARGV[2])';

/**
 * Reads the servers' total writes, and counts the keys that are named after a lock. Other keys, such as a counter for
 * each second, block nobody. A lock that hashes its names and skips a release still lacks that write. Snapshots are
 * off, so `rdb_changes_since_last_save` is never reset. Expirations do not count as writes.
 */
export async function readKeyspace(nodes: readonly RedisNodeHandle[]): Promise<KeyspaceCounts> {
  const counts: KeyspaceCounts = { writes: 0, keys: 0 };
  for (const { admin } of nodes) {
    const info = String(await admin.call("INFO"));
    counts.writes += Number(/^rdb_changes_since_last_save:(\d+)/m.exec(info)?.[1] ?? 0);
    for (const [, db = ""] of info.matchAll(/^db(\d+):keys=/gm))
      counts.keys += Number(await admin.call("EVAL", COUNT_KEYS, "0", db, `*${LOCK_NAME_ID}*`));
  }
  return counts;
}
