import { isBuiltIn } from "../../core/folders.ts";
import type { WorkerAssignment } from "../messages.ts";
import { type ConnectedProcess, type StartWorkerProcess, startWorkerProcess } from "./worker-process.ts";

/**
 * Reuses worker processes, because starting one takes more processor time than most rounds. A process returns to the pool only if it
 * ended its work normally and left nothing open.
 */
export interface WorkerPool {
  start: StartWorkerProcess;
  /** Ends the idle processes. */
  close(): void;
}

/** If more processes than this are idle, the oldest ones are ended. */
const MAX_IDLE = 64;

/** Whether a process that ran the worker `before` may run the worker `next`. */
type ReuseRule = (before: WorkerAssignment, next: WorkerAssignment) => boolean;

/** Keeps one lock library from disturbing another. */
const hasSameLock: ReuseRule = (before, next) => before.arm.lock.path === next.arm.lock.path;

/** A baseline with built-in workloads has run no code under test, so any lock can follow it. A host name is fixed at process start. */
export const wasBaseline: ReuseRule = ({ arm, plan }, next) =>
  arm.role === "control" && isBuiltIn(plan.job) && isBuiltIn(plan.queue) && !plan.hasOwnHosts && !next.plan.hasOwnHosts;

export function createWorkerPool(
  startProcess: StartWorkerProcess = startWorkerProcess,
  canReuse: ReuseRule = hasSameLock,
): WorkerPool {
  let idle: { assignment: WorkerAssignment; child: ConnectedProcess }[] = [];
  const leave = (child: ConnectedProcess) => {
    idle = idle.filter((entry) => entry.child !== child);
  };

  return {
    start(options) {
      const { assignment } = options;
      const waiting = idle.findLast((entry) => canReuse(entry.assignment, assignment));
      if (waiting) leave(waiting.child);
      if (!canReuse(assignment, assignment)) return startProcess({ ...options, reused: waiting?.child });
      return startProcess({
        ...options,
        reused: waiting?.child,
        recycle(child) {
          idle.push({ assignment, child });
          void child.exited.then(() => leave(child));
          for (const { child: oldest } of idle.slice(0, Math.max(0, idle.length - MAX_IDLE))) {
            leave(oldest);
            oldest.signal("SIGKILL");
          }
        },
      });
    },
    close() {
      for (const { child } of idle) child.signal("SIGKILL");
      idle = [];
    },
  };
}
