import type { BenchmarkCrash, MemoryUse } from "../../results/lock-schema.ts";
import { describeCrash } from "../benchmark/crashes.ts";
import type { Levels } from "../leaks/count.ts";
import type { WorkerAssignment, WorkerExit } from "../messages.ts";
import { externalKillError } from "../messages.ts";
import { type ConnectedProcess, type StartWorkerProcess, startWorkerProcess } from "../run/worker-process.ts";

/** Runs each worker in the same process in every round, so that its code stays warm, and a leak shows. */
export class StandingWorkers {
  /** The processes that wait for their next round, by lock and worker. */
  private readonly idle = new Map<string, { arm: string; process: ConnectedProcess }>();
  private readonly keepsLock: boolean;
  private readonly onKilled: ((error: Error) => void) | undefined;
  private readonly crashes: BenchmarkCrash[] = [];

  /** @param onKilled called if another program kills a process between two rounds */
  constructor(keepsLock: boolean, onKilled?: (error: Error) => void) {
    this.keepsLock = keepsLock;
    this.onKilled = onKilled;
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
          if (this.idle.delete(key)) this.noteIdleExit(assignment, exit);
        };
      },
    });
  };

  /** Whether a lock's first workers all wait for their next round. */
  hasWorkers(arm: string, count: number): boolean {
    return Array.from({ length: count }, (_, index) => `${arm}\n${index + 1}`).every((key) => this.idle.has(key));
  }

  noteCrash(crash: BenchmarkCrash): void {
    this.crashes.push(crash);
  }

  /** The crashes that no history records, since the last call. */
  takeCrashes(): BenchmarkCrash[] {
    return this.crashes.splice(0);
  }

  private noteIdleExit({ arm, worker }: WorkerAssignment, exit: WorkerExit): void {
    const fromOutside = externalKillError(worker, exit);
    if (fromOutside) this.onKilled?.(fromOutside);
    else this.noteCrash({ arm: arm.name, benchmark: "between rounds", error: describeCrash({ ...exit }) });
  }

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
