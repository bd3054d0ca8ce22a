import { cpus } from "node:os";
import { sum } from "../../statistics/sums.ts";

/**
 * Starts measuring the machine's CPU utilization. The returned function gives the busy fraction so far, or undefined if
 * unavailable.
 */
export function watchCpuUtilization(): () => number | undefined {
  const before = readTimes();
  return () => {
    const after = readTimes();
    const allMs = after.allMs - before.allMs;
    return allMs > 0 ? 1 - (after.idleMs - before.idleMs) / allMs : undefined;
  };
}

function readTimes(): { idleMs: number; allMs: number } {
  const times = cpus().map((core) => core.times);
  return {
    idleMs: sum(times, ({ idle }) => idle),
    allMs: sum(times, ({ user, nice, sys, idle, irq }) => user + nice + sys + idle + irq),
  };
}
