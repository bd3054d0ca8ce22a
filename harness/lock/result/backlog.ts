import type { TimeSpan } from "../../history/fault-windows.ts";
import type { Backlog } from "../../results/lock-schema.ts";

/**
 * Measures how much the backlog of unstarted jobs grew under load. It compares the minimum in the last quarter with
 * that in the second quarter, so a pause after which the workers catch up does not count.
 * Example: 20 jobs arrive each second for 4 s, and 10 start. The minima are 10 and 30: the backlog grew by 20 while 40
 * jobs arrived.
 */
export function measureBacklog(arrivedNs: readonly number[], begunNs: readonly number[], load: TimeSpan): Backlog {
  const changes = [...arrivedNs.map((atNs) => ({ atNs, by: 1 })), ...begunNs.map((atNs) => ({ atNs, by: -1 }))].sort(
    (a, b) => a.atNs - b.atNs,
  );
  const quarterNs = (quarters: number) => load.startNs + (quarters * (load.endNs - load.startNs)) / 4;

  function lowestBetween(fromNs: number, toNs: number): number {
    let waiting = 0;
    let lowest = Number.POSITIVE_INFINITY;
    for (const { atNs, by } of changes) {
      if (atNs > toNs) break;
      if (atNs > fromNs) lowest = Math.min(lowest, waiting);
      waiting += by;
    }
    return Math.min(lowest, waiting);
  }

  return {
    grewBy: lowestBetween(quarterNs(3), quarterNs(4)) - lowestBetween(quarterNs(1), quarterNs(2)),
    arrived: arrivedNs.filter((atNs) => atNs > quarterNs(1) && atNs <= quarterNs(3)).length,
  };
}
