import { isBridged } from "../../contracts/module-ref.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import type { WorkerAssignment } from "../messages.ts";
import { type ConnectedProcess, type StartWorkerProcess, startWorkerProcess } from "./worker-process.ts";

/**
 * Reuses worker processes, because starting one takes more processor time than most rounds. A process returns to the
 * pool only if it ended its work normally and left nothing open.
 */
export interface WorkerPool {
  start: StartWorkerProcess;
  /** Ends the oldest idle processes, until this many remain. */
  shrinkTo(count: number): void;
  /** Ends the idle processes. */
  close(): void;
}

/** If more processes than this are idle, the oldest ones are ended. */
const MAX_IDLE = 64;

/** Whether a process that ran the worker `before` may run the worker `next`. */
type ReuseRule = (before: WorkerAssignment, next: WorkerAssignment) => boolean;

/** Reuses a process only for the same lock, so that one lock library's state cannot affect another. */
const hasSameLock: ReuseRule = (before, next) => before.arm.lock.path === next.arm.lock.path;

/**
 * A user's module may keep state, so its process is never reused. A lock in another language keeps its state in a
 * process that ends with the round. A host name is fixed at process start.
 */
export const canReuseWorkerProcess: ReuseRule = ({ arm: { lock }, plan }, next) =>
  (isBuiltInWorkload(lock) || isBridged(lock)) &&
  isBuiltInWorkload(plan.job) &&
  isBuiltInWorkload(plan.queue) &&
  !plan.hasOwnHosts &&
  !next.plan.hasOwnHosts;

export function createWorkerPool(
  startProcess: StartWorkerProcess = startWorkerProcess,
  canReuse: ReuseRule = hasSameLock,
): WorkerPool {
  let idle: { assignment: WorkerAssignment; child: ConnectedProcess }[] = [];
  const leave = (child: ConnectedProcess) => {
    idle = idle.filter((entry) => entry.child !== child);
  };
  const shrinkTo = (count: number): void => {
    for (const { child } of idle.splice(0, Math.max(0, idle.length - count))) child.signal("SIGKILL");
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
          child.onExit = () => leave(child);
          shrinkTo(MAX_IDLE);
        },
      });
    },
    shrinkTo,
    close: () => shrinkTo(0),
  };
}
