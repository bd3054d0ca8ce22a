import { closeSync, openSync, writeSync } from "node:fs";
import { parentPort, workerData } from "node:worker_threads";
import type { ArmRound } from "../contracts/check.ts";
import type { HistoryEvent, HistoryHeader } from "../contracts/history.ts";
import type { LockPlan, PlannedArm } from "../contracts/lock-plan.ts";
import { Channel, threadPort } from "../core/channel.ts";
import { styleOfFault } from "../lock/faults/registry.ts";
import type { LockRunMeta } from "../lock/result/assemble-result.ts";
import { turnsOf } from "../lock/run/run.ts";
import type { LockResult } from "../results/lock-schema.ts";
import { loadCopies, type StartProcess } from "./load-copies.ts";
import { hasModel } from "./queue.ts";
import { streamRound } from "./simulate.ts";
import { showPulseIn } from "./virtual-time.ts";

/** What this thread tells the one that started it. */
export interface SimulationListener {
  /** So many rounds of arms are over. */
  progress(done: number): void;
}

export interface JudgedPart {
  result: LockResult;
  /** The events, as lines of a history. Only a part that failed has them. */
  lines?: string;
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
    // As text, since millions of objects keep the garbage collector busy. A round that is broken off is not written:
    // half of one would accuse the lock.
    const pages: string[] = [];
    const lines: string[] = [];
    const endPage = () => pages.push(lines.splice(0).join(""));
    const onEvent = (event: HistoryEvent) => {
      if (lines.push(lineOf(event)) === LINES_A_PAGE) endPage();
    };
    try {
      writeSync(descriptor, lineOf(header));
      await this.playRounds(plan, onEvent, () => {
        endPage();
        for (const page of pages.splice(0)) writeSync(descriptor, page);
      });
    } finally {
      closeSync(descriptor);
    }
  }

  /** Carries out a plan without trials, and judges it. */
  async judge(plan: LockPlan, meta: Omit<LockRunMeta, "styleOf">): Promise<JudgedPart> {
    const armRounds: ArmRound[] = [];
    const events: HistoryEvent[] = [];
    await this.playRounds(
      plan,
      (event) => events.push(event),
      (arm, round) => armRounds.push({ arm, round, events: events.splice(0).sort((a, b) => a.atNs - b.atNs) }),
    );
    const { resultOfRun } = await import("../lock/judge-run.ts");
    const result = resultOfRun({ plan, armRounds }, { ...meta, styleOf: styleOfFault }, { scenarios: [] });
    if (result.status !== "failed") return { result };
    return { result, lines: armRounds.flatMap((round) => round.events.map(lineOf)).join("") };
  }

  private async playRounds(
    plan: LockPlan,
    onEvent: (event: HistoryEvent) => void,
    onRoundEnd: (arm: string, round: number) => void,
  ): Promise<void> {
    let lastNs = 0;
    for (const [done, turn] of turnsOf(plan).entries()) {
      const copies = await this.copiesFor(turn.plan, turn.arm);
      const startProcess = (worker: number) => copies[worker - 1]!();
      await streamRound({ ...turn, seed: plan.seed, startNs: lastNs, startProcess }, (event) => {
        lastNs = Math.max(lastNs, event.atNs);
        onEvent(event);
      });
      onRoundEnd(turn.arm.name, turn.round.round);
      this.tellProgress(done + 1);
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

const lineOf = (entry: HistoryEvent | HistoryHeader): string => `${JSON.stringify(entry)}\n`;

const LINES_A_PAGE = 1_000;
