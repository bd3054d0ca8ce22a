import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import type { ArmRound } from "../../contracts/check.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { loadModule } from "../../core/load-module.ts";
import { HISTORY_FILE, JOURNALS_FOLDER, listJournalFiles, mergeJournals } from "../../history/journal.ts";
import { explainIncompleteHistory } from "../../history/read.ts";
import { readHistoryOfAnyVersion } from "../../results/migrate/history.ts";
import { whyMachineTooBusy } from "../checks/as-planned.ts";
import { readPlan } from "../result/recheck.ts";
import type { LockScenarioCell, MatrixCellOutcome } from "./cells.ts";
import { judgeMatrixCell } from "./judge-cell.ts";
import type { HistoryCheckRequest, JudgedMatrixCell } from "./judge-process.ts";
import { matrixCellFolder, readMatrixCellOutcome } from "./stored-cells.ts";

/**
 * Reruns the checks on the stored events of each lock-scenario test. Unfinished tests are omitted, and a test without
 * stored events keeps its outcome.
 */
export async function recheckMatrixCells(
  folder: string,
  cells: readonly LockScenarioCell[],
): Promise<Map<string, MatrixCellOutcome>> {
  const outcomes = new Map<string, MatrixCellOutcome>();
  for (const cell of cells) {
    const stored = readMatrixCellOutcome(folder, cell);
    if (!stored) continue;
    outcomes.set(cell.id, await recheckCell(matrixCellFolder(folder, cell), cell, stored));
  }
  return outcomes;
}

async function recheckCell(
  folder: string,
  cell: LockScenarioCell,
  stored: MatrixCellOutcome,
): Promise<MatrixCellOutcome> {
  if (!existsSync(join(folder, HISTORY_FILE))) return stored;
  const plan = readPlan(folder);
  const { durationMs } = stored;
  const history = await readHistoryOfAnyVersion(folder);
  const gap = explainIncompleteHistory(history);
  if (gap !== undefined) return { verdict: "unknown", reason: `${gap}.`, checks: [], findings: [], durationMs };
  const { armRounds } = history;
  // Keep the stored outcome if the run ended early, because the history does not record why.
  if (!armRounds.some(({ events }) => events.some(({ outcome }) => outcome === "healed"))) return stored;
  return judgeMatrixCell({ plan, scenario: cell.scenario, armRounds, durationMs });
}

/**
 * Merges the per-process event logs of one lock-scenario test into a history, and checks it.
 * @throws StorageError when the history cannot be written; the logs are then unchanged
 */
export async function judgeRecordedMatrixCell({
  folder,
  header,
  judge,
}: HistoryCheckRequest): Promise<JudgedMatrixCell | undefined> {
  await mergeJournals(listJournalFiles(folder), { to: join(folder, HISTORY_FILE), header });
  rmSync(join(folder, JOURNALS_FOLDER), { recursive: true, force: true });
  if (!judge) return undefined;
  const { scenarios, durationMs } = judge;
  const scenario = await scenarioNamed(judge.scenario, scenarios);
  const plan = readPlan(folder);
  const { armRounds } = await readHistoryOfAnyVersion(folder);
  const late = whyMachineTooBusy(armRounds, plan);
  const outcome = judgeMatrixCell({ plan, scenario, armRounds, durationMs });
  return {
    outcome,
    late: outcome.verdict === "unknown" ? late : undefined,
    sound: !mayHaveDamagedServers(armRounds),
  };
}

export async function scenarioNamed(name: string, path: string): Promise<Scenario> {
  const { scenarioRegistry } = await loadModule(path);
  const found = (scenarioRegistry as readonly Scenario[] | undefined)?.find((scenario) => scenario.name === name);
  if (!found) throw new Error(`${path} has no scenario named ${name}`);
  return found;
}

/** True if a fault could not be healed, or a server does not answer. */
function mayHaveDamagedServers(armRounds: readonly ArmRound[]): boolean {
  return armRounds.some(({ events }) =>
    events.some(
      ({ op, outcome, error, detail }) =>
        (op === "fault" && detail?.action === "heal" && error !== undefined) ||
        (op === "round" && outcome === "no-answer"),
    ),
  );
}
