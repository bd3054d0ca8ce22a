// What the calls of a schedule leave behind: items in Redis, commands that still recur, and errors that a process may
// remember.
import { memoizePerObject } from "../../core/collections.ts";
import { faultWindows, loadStartNs, type TimeSpan } from "../../history/fault-windows.ts";
import type { JobExecution } from "../../history/round-index.ts";
import { isDirectClientCommand } from "../../history/trace-events.ts";
import { listCommandsHitByFault } from "../checks/fault-hits.ts";
import type { LockRound } from "../checks/round.ts";
import { processOrRoundEndNs } from "../checks/taken-times.ts";
import { MAX_GAP_WITHIN_CALL_MS } from "./faults-at-commands.ts";
import type { StoredRedisItem } from "./keyspace-monitor.ts";

/** One use of the lock, from the call of acquire to the end of its last call. */
export interface AcquireReleaseCycle extends TimeSpan {
  execution: JobExecution;
  ending: "returned" | "threw" | "crashed";
}

/** A Redis item that outlived the acquire-release cycle that wrote it. */
export interface LeftoverRedisItem extends StoredRedisItem {
  sinceNs: number;
  ending: AcquireReleaseCycle["ending"];
  /** The command and key pattern, such as `RPUSH line:*`, which groups items written by the same code. */
  shape: string;
}

/**
 * State that a schedule left behind, named so that it is comparable across schedules. Times are relative to the start
 * of the load.
 */
export interface LingeringLockState {
  name: string;
  atMs: number;
  /**
   * The earliest time at which this leftover state existed and all faults had ended, so that the lock should work
   * again.
   */
  quietAtMs: number;
  outlastsLease: boolean;
}

/** The name of the state that a failed release may leave in its process. */
export const RELEASE_THREW = "release threw";

const SAME_CALL_NS = MAX_GAP_WITHIN_CALL_MS * 1e6;

export const listLockCycles = memoizePerObject((round: LockRound): AcquireReleaseCycle[] =>
  [...round.index.executions.values()].flatMap((execution): AcquireReleaseCycle[] => {
    const [acquire] = execution.acquires;
    if (!acquire?.invoke) return [];
    const end = acquire.end?.phase === "ok" ? execution.releases[0]?.end : acquire.end;
    const ending = end ? (end.error === undefined ? "returned" : "threw") : "crashed";
    return [
      { execution, ending, startNs: acquire.invoke.atNs, endNs: end?.atNs ?? processOrRoundEndNs(round, execution) },
    ];
  }),
);

/** Finds the worker's last-ending lock use among those that had started by `atNs`. */
export function findLatestLockCycle(round: LockRound, worker: unknown, atNs: number): AcquireReleaseCycle | undefined {
  let latest: AcquireReleaseCycle | undefined;
  for (const use of listLockCycles(round))
    if (use.execution.worker === worker && use.startNs <= atNs && use.endNs >= (latest?.endNs ?? 0)) latest = use;
  return latest;
}

/** When the round stopped waiting for jobs. State left by the workers' later shutdown is not the lock's fault. */
const findEndOfJobsNs = ({ index: { milestones } }: LockRound): number =>
  (milestones.get("drained") ?? milestones.get("gave-up"))?.atNs ?? 0;

export function listLeftoverRedisItems(round: LockRound, items: readonly StoredRedisItem[]): LeftoverRedisItem[] {
  return items.flatMap((item) => {
    const { atNs, detail } = item.written;
    const use = findLatestLockCycle(round, detail.worker, atNs);
    const sinceNs = Math.max(atNs, use?.endNs ?? 0);
    if (!use || item.endNs <= sinceNs + SAME_CALL_NS || sinceNs >= findEndOfJobsNs(round)) return [];
    const shape = `${detail.command} ${detail.physicalKey.replace(/[\w-]*\d[\w-]*/g, "*")}`;
    return [{ sinceNs, shape, ending: use.ending, ...item }];
  });
}

export const outlastsLease = ({ ttlMs }: LockRound, { sinceNs, endNs }: LeftoverRedisItem): boolean =>
  endNs - sinceNs > ttlMs * 1e6 + SAME_CALL_NS;

/** Lists the leftover keys, errors and recurring commands of a round, keeping the first of each kind. */
export function listLingeringLockState(
  round: LockRound,
  leftovers: readonly LeftoverRedisItem[],
): LingeringLockState[] {
  const faults = faultWindows(round.index);
  const healedNs = Math.max(
    0,
    ...faults.map(({ effects, startNs, endNs }) => (effects.clock || !Number.isFinite(endNs) ? startNs : endNs)),
  );
  const toMs = (atNs: number): number => Math.ceil((atNs - loadStartNs(round.index)) / 1e6);
  const found = new Map<string, LingeringLockState>();
  function add(name: string, atNs: number, isLasting = false): void {
    if (!found.has(name) && atNs < findEndOfJobsNs(round))
      found.set(name, { name, atMs: toMs(atNs), quietAtMs: toMs(Math.max(atNs, healedNs)), outlastsLease: isLasting });
  }
  for (const leftover of leftovers) {
    const isLasting = outlastsLease(round, leftover);
    add(
      `${leftover.shape} stays ${isLasting ? "beyond" : "within"} a lease after a call ${leftover.ending}`,
      leftover.sinceNs,
      isLasting,
    );
  }
  for (const { execution, ending, endNs } of listLockCycles(round))
    if (ending === "threw") add(execution.releases.length > 0 ? RELEASE_THREW : "acquire threw", endNs);
  for (const { atNs, detail } of faults.flatMap(listCommandsHitByFault)) {
    const isRenewal = round.holds.some(
      (hold) => hold.execution.worker === detail?.worker && hold.startNs < atNs && atNs < hold.endNs,
    );
    if (isRenewal) add(`a renewal was hit by ${detail?.name}`, atNs);
  }
  for (const event of round.trace) {
    if (!isDirectClientCommand(event) || event.atNs < healedNs) continue;
    const use = findLatestLockCycle(round, event.detail.worker, event.atNs);
    if (use && event.atNs > use.endNs + SAME_CALL_NS) add(`${event.detail.command} recurs`, use.endNs);
  }
  return [...found.values()];
}
