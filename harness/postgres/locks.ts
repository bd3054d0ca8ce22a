// Queries with which a separate connection inspects the locks of other PostgreSQL backends.
import type { Backend } from "./backend.ts";

/**
 * Whether a backend is asleep waiting for a lock. It then holds none of PostgreSQL's internal locks, so it is safe to
 * suspend.
 */
export async function isWaiting(observer: Backend, pid: number): Promise<boolean> {
  const [row] = await observer.query(
    `select case when pg_blocking_pids(${pid}) <> '{}' then (select wait_event_type from pg_stat_get_activity(${pid})) end`,
  );
  return row![0] === "Lock";
}

/** Maps each backend to the backends that hold the lock that it wants, or are ahead of it in that lock's queue. */
export async function findBlockers(observer: Backend, pids: readonly number[]): Promise<Map<number, number[]>> {
  const [row] = await observer.query(`select ${pids.map((pid) => `pg_blocking_pids(${pid})`).join(", ")}`);
  return new Map(row!.map((list, index) => [pids[index]!, (list!.match(/\d+/g) ?? []).map(Number)]));
}

/** The table "Conflicting Lock Modes" of PostgreSQL's manual. */
const CONFLICTS: Readonly<Record<string, string>> = {
  AccessShareLock: ".......X",
  RowShareLock: "......XX",
  RowExclusiveLock: "....XXXX",
  ShareUpdateExclusiveLock: "...XXXXX",
  ShareLock: "..XX.XXX",
  ShareRowExclusiveLock: "..XXXXXX",
  ExclusiveLock: ".XXXXXXX",
  AccessExclusiveLock: "XXXXXXXX",
};
const MODES = Object.keys(CONFLICTS);

/** Maps each waiting backend to the backends that hold a conflicting lock, ignoring those that only wait for one. */
export async function findHolders(observer: Backend): Promise<Map<number, number[]>> {
  const pairs = await observer.query(`with l as (select pid, mode, granted,
    row(locktype, database, relation, page, tuple, virtualxid, transactionid, classid, objid, objsubid)::text object from pg_locks)
    select w.pid, w.mode, h.pid, h.mode from l w join l h using (object) where not w.granted and h.granted and h.pid <> w.pid`);
  const holders = new Map<number, number[]>();
  for (const [waiter, wanted, holder, held] of pairs)
    if (CONFLICTS[wanted!]?.[MODES.indexOf(held!)] === "X")
      holders.set(Number(waiter), [...(holders.get(Number(waiter)) ?? []), Number(holder)]);
  return holders;
}

export function isInCycle(pid: number, waitsFor: ReadonlyMap<number, readonly number[]>): boolean {
  const reached = new Set(waitsFor.get(pid));
  for (const other of reached) for (const next of waitsFor.get(other) ?? []) reached.add(next);
  return reached.has(pid);
}

export async function hasAdvisoryLock(observer: Backend, pid: number): Promise<boolean> {
  const rows = await observer.query(`select 1 from pg_locks where locktype = 'advisory' and granted and pid = ${pid}`);
  return rows.length > 0;
}
