import { cpus } from "node:os";
import { sum } from "../../statistics/sums.ts";

/** Gives a function that tells which share of the time the machine's processors were busy from now on. Undefined: the system does not say. */
export function watchProcessors(): () => number | undefined {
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
