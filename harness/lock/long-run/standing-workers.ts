import type { MemoryUse } from "../../results/lock-schema.ts";
import type { Levels } from "../leaks/count.ts";
import type { WorkerAssignment, WorkerExit } from "../messages.ts";
import { type ConnectedProcess, type StartWorkerProcess, startWorkerProcess } from "../run/worker-process.ts";

type IdleExitListener = (assignment: WorkerAssignment, exit: WorkerExit) => void;

/** Runs each worker of a long run in the same process in every round, so that a leak shows. */
export class StandingWorkers {
  /** The processes that wait for their next round, by lock and worker. */
  private readonly idle = new Map<string, { arm: string; process: ConnectedProcess }>();
  private readonly keepsLock: boolean;
  private readonly onIdleExit: IdleExitListener;

  /** @param onIdleExit called if a process ends between two rounds, where no journal records it */
  constructor(keepsLock: boolean, onIdleExit: IdleExitListener) {
    this.keepsLock = keepsLock;
    this.onIdleExit = onIdleExit;
  }

  readonly start: StartWorkerProcess = (options) => {
    const assignment = { ...options.assignment, longRun: { keepsLock: this.keepsLock } };
    const key = `${assignment.arm.name}\n${assignment.worker}`;
    const reused = this.idle.get(key)?.process;
    this.idle.delete(key);
    return startWorkerProcess({
      ...options,
      assignment,
      reused,
      recycle: (process) => {
        this.idle.set(key, { arm: assignment.arm.name, process });
        process.onExit = (exit) => {
          if (this.idle.delete(key)) this.onIdleExit(assignment, exit);
        };
      },
    });
  };

  /** The memory of a lock's largest idle worker. Undefined if none answers. */
  async readMemory(arm: string): Promise<Pick<MemoryUse, "workerHeapBytes" | "workerRssBytes"> | undefined> {
    const own = [...this.idle.values()].filter((worker) => worker.arm === arm);
    const answers = await Promise.all(own.map(({ process }) => process.readMemory().catch(() => undefined)));
    const usages = answers.filter((usage) => usage !== undefined);
    if (usages.length === 0) return undefined;
    return {
      workerHeapBytes: Math.max(...usages.map(({ heapUsed }) => heapUsed)),
      workerRssBytes: Math.max(...usages.map(({ rss }) => rss)),
    };
  }

  /** What each idle worker of a lock holds, by its process id. */
  async countResources(arm: string): Promise<Map<number | undefined, Levels>> {
    const counted = new Map<number | undefined, Levels>();
    for (const { process } of [...this.idle.values()].filter((worker) => worker.arm === arm)) {
      const levels = await process.countResources().catch(() => undefined);
      if (levels) counted.set(process.pid, levels);
    }
    return counted;
  }

  close(): void {
    const workers = [...this.idle.values()];
    this.idle.clear();
    for (const { process } of workers) process.signal("SIGKILL");
  }
}
