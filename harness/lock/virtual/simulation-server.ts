import { appendFileSync, closeSync, openSync, writeFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import type { ArmRound } from "../../contracts/check.ts";
import type { HistoryEvent, HistoryHeader } from "../../contracts/history.ts";
import type { LockPlan, PlannedArm } from "../../contracts/lock-plan.ts";
import { HISTORY_FILE } from "../../history/journal.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { remembered } from "../../simulation/remembered.ts";
import type { LockRunMeta } from "../judge-run.ts";
import type { CellOutcome } from "../matrix/cells.ts";
import { judgeCell } from "../matrix/judge-cell.ts";
import type { JudgeOrder } from "../matrix/judge-process.ts";
import { scenarioNamed } from "../matrix/judge-stored.ts";
import { loadChecks } from "../own-checks.ts";
import { turnsOf } from "../run/run.ts";
import { type LoadWorkloads, loadCopies } from "./load-copies.ts";
import { hasModel } from "./queue.ts";
import { streamRound } from "./simulate.ts";
import type { StartProcess } from "./worker.ts";

/** The functions that this process calls in its parent. */
export interface SimulationListener {
  /** Reports how many rounds of arms are complete. */
  progress(done: number): void;
  /** True: events still happen. False: a simulation has ended. */
  pulse(isRunning: boolean): void;
  /** Nobody caught an error. The process cannot be used any more. */
  crashed(message: string): void;
}

export interface JudgedPart {
  result: LockResult;
  /** The events, as lines of a history. Only a part that failed has them. */
  lines?: string;
}

type CellOrder = Omit<JudgeOrder, "judge"> &
  Omit<NonNullable<JudgeOrder["judge"]>, "durationMs"> & {
    /** False: a cell that held gets no history. */
    writesAnyHistory: boolean;
  };

/** The functions that the command calls in the process of simulations. A simulated Redis is a `SimulatedServer`. */
export class SimulationServer {
  private readonly tellProgress: (done: number) => void;

  constructor(tellProgress: (done: number) => void) {
    this.tellProgress = tellProgress;
  }

  /** Carries out a plan with its trials, and writes the history into a file, one round after the other. */
  async run(plan: LockPlan, file: string, header: HistoryHeader): Promise<void> {
    const descriptor = openSync(file, "w");
    // Events are kept as text, because millions of objects keep the garbage collector busy. An interrupted round is not
    // written, because an incomplete history would cause false findings.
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
  async judge(plan: LockPlan, meta: LockRunMeta): Promise<JudgedPart> {
    const armRounds = await this.recordRounds(plan);
    const { resultOfRun } = await import("../judge-run.ts");
    const result = resultOfRun({ plan, armRounds }, meta, { scenarios: [], checks: await loadChecks(plan) });
    if (result.status !== "failed") return { result };
    return { result, lines: armRounds.flatMap((round) => round.events.map(lineOf)).join("") };
  }

  /** Carries out the plan of a cell, judges it, and writes its history. The outcome has no duration: this process has no true clock. */
  async runCell(plan: LockPlan, order: CellOrder): Promise<CellOutcome> {
    const { folder, header, writesAnyHistory } = order;
    const scenario = await scenarioNamed(order.scenario, order.scenarios);
    const armRounds = await this.recordRounds(plan);
    const outcome = judgeCell({ plan, scenario, armRounds, durationMs: 0 });
    if (outcome.verdict === "held" && !writesAnyHistory) return outcome;
    const file = join(folder, HISTORY_FILE);
    writeFileSync(file, lineOf(header));
    for (const { events } of armRounds) {
      for (let from = 0; from < events.length; from += LINES_A_PAGE)
        appendFileSync(
          file,
          events
            .slice(from, from + LINES_A_PAGE)
            .map(lineOf)
            .join(""),
        );
    }
    return outcome;
  }

  private async recordRounds(plan: LockPlan): Promise<ArmRound[]> {
    const armRounds: ArmRound[] = [];
    const events: HistoryEvent[] = [];
    await this.playRounds(
      plan,
      (event) => events.push(event),
      (arm, round) => armRounds.push({ arm, round, events: events.splice(0).sort((a, b) => a.atNs - b.atNs) }),
    );
    return armRounds;
  }

  private async playRounds(
    plan: LockPlan,
    onEvent: (event: HistoryEvent) => void,
    onRoundEnd: (arm: string, round: number) => void,
  ): Promise<void> {
    let lastNs = 0;
    for (const [done, turn] of turnsOf(plan).entries()) {
      const startProcess = await this.starterFor(turn.plan, turn.arm);
      await streamRound({ ...turn, seed: plan.seed, startNs: lastNs, startProcess }, (event) => {
        lastNs = Math.max(lastNs, event.atNs);
        onEvent(event);
      });
      onRoundEnd(turn.arm.name, turn.round.round);
      this.tellProgress(done + 1);
    }
  }

  private readonly copies = new Map<string, { loaded: LoadWorkloads[]; startProcess: StartProcess }>();

  /** Loads only the copies that are missing. The code of the others is already optimized. */
  private async starterFor({ workers, job, queue }: LockPlan, { lock }: PlannedArm): Promise<StartProcess> {
    const paths = { lock: lock.path, job: job.path, queue: hasModel(queue) ? undefined : queue.path };
    const { loaded, startProcess } = remembered(this.copies, JSON.stringify([paths, lock.options]), () => {
      const loaded: LoadWorkloads[] = [];
      return { loaded, startProcess: (worker: number) => loaded[worker - 1]!() };
    });
    const missing = workers - loaded.length;
    if (missing > 0) loaded.push(...(await loadCopies({ ...paths, workers: missing })));
    return startProcess;
  }
}

const lineOf = (entry: HistoryEvent | HistoryHeader): string => `${JSON.stringify(entry)}\n`;

const LINES_A_PAGE = 1_000;
