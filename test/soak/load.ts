import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { loadavg } from "node:os";

const LOOK_EVERY_MS = 100;
const LOOKS_BEFORE_CHANGE = 20;

/** A shell busy loop that exits when its parent is gone, so that it cannot outlive a killed parent. */
const BUSY_LOOP = 'while kill -0 "$0" 2>/dev/null; do i=0; while [ $i -lt 20000 ]; do i=$((i+1)); done; done';

export interface Load {
  /** Mean number of runnable processes of the whole machine since the start. */
  meanRunnable(): number;
  stop(): void;
}

/**
 * Keeps the machine at `level` runnable processes, regardless of other load, by adding and removing busy loops. The
 * loops inherit this process's priority.
 */
export function keepLoaded(level: number | (() => number)): Load {
  const loops: ChildProcess[] = [];
  let total = 0;
  let looks = 0;
  let recent = 0;
  const timer = setInterval(() => {
    const running = runnable();
    total += running;
    recent += running;
    looks += 1;
    if (looks % LOOKS_BEFORE_CHANGE !== 0) return;
    const target = typeof level === "number" ? level : level();
    const missing = Math.round(target - recent / LOOKS_BEFORE_CHANGE);
    recent = 0;
    const wanted = Math.min(target, Math.max(0, loops.length + missing));
    while (loops.length > wanted) loops.pop()?.kill("SIGKILL");
    while (loops.length < wanted) {
      loops.push(spawn("sh", ["-c", BUSY_LOOP, String(process.pid)], { stdio: "ignore" }));
    }
  }, LOOK_EVERY_MS);
  return {
    meanRunnable: () => total / Math.max(1, looks),
    stop() {
      clearInterval(timer);
      for (const loop of loops.splice(0)) loop.kill("SIGKILL");
    },
  };
}

/**
 * Counts the runnable processes, excluding this one. Falls back to the one-minute load average if /proc/stat does not
 * exist.
 */
function runnable(): number {
  if (!existsSync("/proc/stat")) return loadavg()[0] ?? 0;
  return Number(/^procs_running (\d+)$/m.exec(readFileSync("/proc/stat", "utf8"))?.[1] ?? 1) - 1;
}
