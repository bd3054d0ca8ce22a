// Checks that a lock really locked during a benchmark. A command trace would distort the timings, so the audit uses
// Redis's counters: under load, each grant must cause as many writes as a single call does.
import { sleepUnlessAborted } from "../../core/waiting.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import { readInfoField } from "../../redis/server-info.ts";
import type { BenchmarkAudit } from "../../results/lock-schema.ts";
import type { LockCallCounts } from "./count-calls.ts";

export interface KeyspaceCounts {
  writes: number;
  /** Calls of commands such as DEL, even if they found nothing to remove. */
  removals: number;
  expiredKeys: number;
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
 * Measures the Redis writes of isolated lock calls. The returned function compares the calls under load with
 * that baseline.
 */
export async function startKeyspaceAudit(system: AuditedSystem): Promise<FinishKeyspaceAudit> {
  const read = async (): Promise<LockCallCounts & KeyspaceCounts> => ({
    ...(await system.countCalls()),
    ...(await system.readKeyspace()),
  });
  const perGrant: Omit<KeyspaceCounts, "expiredKeys">[] = [];
  let start = await read();
  for (let run = 0; run < CONTROL_RUNS; run += 1) {
    await system.sendSingleCalls();
    const before = start;
    start = await read();
    const grants = start.releases - before.releases;
    if (grants === 0) return async () => undefined;
    perGrant.push({
      writes: (start.writes - before.writes) / grants,
      removals: (start.removals - before.removals) / grants,
    });
  }
  const writesPerGrant = Math.floor(Math.min(...perGrant.map(({ writes }) => writes)));
  const removalsPerGrant = Math.floor(Math.min(...perGrant.map(({ removals }) => removals)));

  async function compare(): Promise<BenchmarkAudit> {
    const { releases, writes, removals, expiredKeys } = await read();
    const grants = releases - start.releases;
    const shortfall = Math.max(0, grants * writesPerGrant - (writes - start.writes));
    const unsentRemovals = Math.min(shortfall, Math.max(0, grants * removalsPerGrant - (removals - start.removals)));
    // A DEL is no write if its key has just expired. An expiry does not excuse a DEL that was never sent.
    const missingWrites = Math.max(unsentRemovals, shortfall - (expiredKeys - start.expiredKeys));
    // If only removals are missing, the keys were written, and stay.
    return { grants, writesPerGrant, missingWrites, leftoverKeys: shortfall === unsentRemovals ? shortfall : 0 };
  }

  return async () => {
    let audit = await compare();
    for (let unchanged = 0; unchanged < UNCHANGED_READINGS && audit.missingWrites > 0; unchanged += 1) {
      await sleepUnlessAborted(READ_EVERY_MS, system.signal);
      const before = audit;
      audit = await compare();
      if (audit.grants > before.grants || audit.missingWrites < before.missingWrites) unchanged = 0;
    }
    return audit.missingWrites > 0 ? audit : undefined;
  };
}

const REMOVAL_CALLS = /^cmdstat_(?:del|delex|delifeq|getdel|unlink|hdel|lrem|srem|zrem):calls=(\d+)/gm;

/**
 * Reads the servers' counters, which include the commands of scripts. Snapshots are off, so
 * `rdb_changes_since_last_save` is never reset.
 */
export async function readKeyspace(nodes: readonly RedisNodeHandle[]): Promise<KeyspaceCounts> {
  const counts: KeyspaceCounts = { writes: 0, removals: 0, expiredKeys: 0 };
  for (const { admin } of nodes) {
    const info = String(await admin.call("INFO", "ALL"));
    counts.writes += Number(readInfoField(info, "rdb_changes_since_last_save") ?? 0);
    counts.expiredKeys += Number(readInfoField(info, "expired_keys") ?? 0);
    for (const [, calls] of info.matchAll(REMOVAL_CALLS)) counts.removals += Number(calls);
  }
  return counts;
}
