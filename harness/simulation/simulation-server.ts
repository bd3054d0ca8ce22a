import { closeSync, openSync, writeSync } from "node:fs";
import { parentPort, workerData } from "node:worker_threads";
import type { HistoryHeader } from "../contracts/history.ts";
import type { LockPlan, PlannedArm } from "../contracts/lock-plan.ts";
import { Channel, threadPort } from "../core/channel.ts";
import { turnsOf } from "../lock/run/run.ts";
import { loadCopies, type StartProcess } from "./load-copies.ts";
import { hasModel } from "./queue.ts";
import { streamRound } from "./simulate.ts";
import { showPulseIn } from "./virtual-time.ts";

/** What this thread tells the one that started it. */
export interface SimulationListener {
  /** So many rounds of arms are over. */
  progress(done: number): void;
}

/** Lets the thread that started this one call the functions of a `SimulationServer`. */
export function serveSimulations(): void {
  showPulseIn(workerData);
  const port = threadPort(parentPort as NonNullable<typeof parentPort>);
  const channel = new Channel<SimulationListener, SimulationServer>(
    port,
    new SimulationServer((done) => channel.notify("progress", done)),
  );
}

export class SimulationServer {
  private readonly tellProgress: (done: number) => void;

  constructor(tellProgress: (done: number) => void) {
    this.tellProgress = tellProgress;
  }

  /** Carries out a plan with its trials, and writes the history into a file, one round after the other. */
  async run(plan: LockPlan, file: string, header: HistoryHeader): Promise<void> {
    const descriptor = openSync(file, "w");
    let [startNs, lastNs] = [0, 0];
    try {
      writeSync(descriptor, `${JSON.stringify(header)}\n`);
      for (const [done, turn] of turnsOf(plan).entries()) {
        const copies = await this.copiesFor(turn.plan, turn.arm);
        const round = { ...turn, seed: plan.seed, startNs, startProcess: (worker: number) => copies[worker - 1]!() };
        // As text, since millions of objects keep the garbage collector busy. A round that is broken off is not written:
        // half of one would accuse the lock.
        const pages: string[] = [];
        let lines: string[] = [];
        await streamRound(round, (event) => {
          lastNs = Math.max(lastNs, event.atNs);
          lines.push(`${JSON.stringify(event)}\n`);
          if (lines.length < LINES_A_PAGE) return;
          pages.push(lines.join(""));
          lines = [];
        });
        for (const page of [...pages, lines.join("")]) writeSync(descriptor, page);
        startNs = lastNs;
        this.tellProgress(done + 1);
      }
    } finally {
      closeSync(descriptor);
    }
  }

  private readonly copies = new Map<string, StartProcess[]>();

  /** Loads only the copies that are missing. The code of the others is already optimized. */
  private async copiesFor({ workers, job, queue }: LockPlan, { lock }: PlannedArm): Promise<StartProcess[]> {
    const paths = { lock: lock.path, job: job.path, queue: hasModel(queue) ? undefined : queue.path };
    const name = JSON.stringify(paths);
    const loaded = this.copies.get(name) ?? [];
    this.copies.set(name, loaded);
    const missing = workers - loaded.length;
    if (missing > 0) loaded.push(...(await loadCopies({ ...paths, workers: missing })));
    return loaded;
  }
}

const LINES_A_PAGE = 1_000;
