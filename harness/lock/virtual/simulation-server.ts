import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ArmRound } from "../../contracts/check.ts";
import type { HistoryEvent, HistoryHeader } from "../../contracts/history.ts";
import type { LockPlan, PlannedArm } from "../../contracts/lock-plan.ts";
import { collectGarbage } from "../../core/garbage.ts";
import { HISTORY_FILE } from "../../history/journal.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { sum } from "../../statistics/sums.ts";
import { readCallOption } from "../call/call.ts";
import { hostNameOf } from "../host-name.ts";
import type { LockRunMeta } from "../judge-run.ts";
import type { MatrixCellOutcome } from "../matrix/cells.ts";
import { judgeMatrixCell } from "../matrix/judge-cell.ts";
import type { HistoryCheckRequest } from "../matrix/judge-process.ts";
import { scenarioNamed } from "../matrix/judge-stored.ts";
import { loadCustomChecks } from "../own-checks.ts";
import { listArmRounds } from "../run/planned-rounds.ts";
import { type LoadWorkloads, loadModulesPerSimulatedProcess } from "./load-copies.ts";
import { usesSimulatedQueue } from "./queue.ts";
import { streamSimulatedRoundEvents } from "./simulate.ts";
import type { LoadWorkerModules } from "./worker.ts";

export interface LongRunPartResult {
  result: LockResult;
  /** The recorded events as NDJSON. Included only if this segment of a long simulation failed. */
  lines?: string;
}

type CellOrder = Omit<HistoryCheckRequest, "judge"> &
  Omit<NonNullable<HistoryCheckRequest["judge"]>, "durationMs"> & {
    /** True to store the recorded events even if the lock passed the scenario. */
    writesAnyHistory: boolean;
  };

/**
 * The RPC interface of the child process that runs lock simulations. Not to be confused with `SimulatedServer`, a
 * simulated Redis.
 */
export class LockSimulationRpcHandler {
  /**
   * Simulates one round of a lock or no-lock baseline, and writes its events to a file.
   * @param index the round's position in `listArmRounds(plan)`
   */
  async recordRound(plan: LockPlan, index: number, file: string): Promise<void> {
    // Events are kept as text, because millions of objects keep the garbage collector busy.
    const pages: string[] = [];
    const lines: string[] = [];
    const endPage = () => pages.push(lines.splice(0).join(""));
    await this.simulateRound(plan, index, (event) => {
      if (lines.push(lineOf(event)) === LINES_A_PAGE) endPage();
    });
    endPage();
    for (const page of pages) appendFileSync(file, page);
  }

  /** Simulates and checks one segment of a long run. Its plan must have no extra failure tests (trials). */
  async judge(plan: LockPlan, meta: LockRunMeta): Promise<LongRunPartResult> {
    // Collect the previous simulation's events now, while that is cheap. V8 would wait until the heap is several times
    // as large.
    collectGarbage();
    const armRounds = await this.recordRounds(plan);
    const { resultOfRun } = await import("../judge-run.ts");
    const result = resultOfRun({ plan, armRounds }, meta, { scenarios: [], checks: await loadCustomChecks(plan) });
    if (result.status !== "failed") return { result };
    return { result, lines: armRounds.flatMap((round) => round.events.map(lineOf)).join("") };
  }

  /**
   * Simulates one lock in one scenario, checks it, and writes its history. The outcome's duration is 0, because this
   * process has only a virtual clock.
   */
  async runCell(plan: LockPlan, order: CellOrder): Promise<MatrixCellOutcome> {
    const { folder, header, writesAnyHistory } = order;
    const scenario = await scenarioNamed(order.scenario, order.scenarios);
    const armRounds = await this.recordRounds(plan);
    const outcome = judgeMatrixCell({ plan, scenario, armRounds, durationMs: 0 });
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

  residentBytes(): number {
    return process.memoryUsage.rss();
  }

  private async recordRounds(plan: LockPlan): Promise<ArmRound[]> {
    const armRounds: ArmRound[] = [];
    for (const [index, { arm, round }] of listArmRounds(plan).entries()) {
      const events: HistoryEvent[] = [];
      await this.simulateRound(plan, index, (event) => events.push(event));
      armRounds.push({ arm: arm.name, round: round.round, events: events.sort((a, b) => a.atNs - b.atNs) });
    }
    return armRounds;
  }

  private async simulateRound(plan: LockPlan, index: number, onEvent: (event: HistoryEvent) => void): Promise<void> {
    const plannedRounds = listArmRounds(plan);
    const armRound = plannedRounds[index]!;
    // A round's start time depends only on the plan, so that any process can run any round.
    const startNs =
      sum(plannedRounds.slice(0, index), (before) => Math.ceil(before.plan.roundMs) + BETWEEN_ROUNDS_MS) * 1e6;
    const startProcess = await this.starterFor(armRound.plan, armRound.arm);
    await streamSimulatedRoundEvents({ ...armRound, seed: plan.seed, startNs, startProcess }, onEvent);
  }

  private readonly copies = new Map<string, { loaded: LoadWorkloads[]; startProcess: LoadWorkerModules }>();

  /** Loads module copies only for workers that have none yet, because V8 has already optimized the existing ones. */
  private async starterFor(plan: LockPlan, { lock }: PlannedArm): Promise<LoadWorkerModules> {
    const { workers, job, queue } = plan;
    const paths = {
      lock: lock.path,
      call: readCallOption(lock.options),
      job: job.path,
      queue: usesSimulatedQueue(plan) ? undefined : queue.path,
    };
    const { loaded, startProcess } = this.copies.getOrInsertComputed(
      JSON.stringify([paths, lock.options, plan.hasOwnHosts]),
      () => {
        const loaded: LoadWorkloads[] = [];
        return { loaded, startProcess: (worker: number) => loaded[worker - 1]!() };
      },
    );
    const missing = workers - loaded.length;
    const hosts = Array.from({ length: missing }, (_, index) => hostNameOf(plan, loaded.length + index + 1));
    if (missing > 0) loaded.push(...(await loadModulesPerSimulatedProcess({ ...paths, workers: missing }, hosts)));
    return startProcess;
  }
}

const lineOf = (entry: HistoryEvent | HistoryHeader): string => `${JSON.stringify(entry)}\n`;

const LINES_A_PAGE = 1_000;
const BETWEEN_ROUNDS_MS = 10_000;
