import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { makeFolders, withStorageErrors } from "../../core/storage-error.ts";
import { tryReadJsonFile } from "../../core/text-file.ts";
import { findingSchema } from "../../results/common-schema.ts";
import { faultTimeSpanSchema, matrixCellVerdictSchema } from "../../results/matrix-schema.ts";
import { PLAN_FILE, serializePlan } from "../../results/store.ts";
import type { LockScenarioCell, MatrixCellOutcome } from "./cells.ts";

/**
 * The subfolder of a `harness matrix` run that has one folder per lock-scenario test, with its plan, history and
 * outcome.
 */
export const MATRIX_CELLS_FOLDER = "cells";
const OUTCOME_FILE = "cell.json";

const outcomeSchema = z.object({
  schema: z.literal("harness.cell/1"),
  id: z.string(),
  seed: z.int(),
  verdict: matrixCellVerdictSchema,
  reason: z.string(),
  checks: z.array(z.string()),
  findings: z.array(findingSchema),
  isDefect: z.literal(true).optional(),
  faults: z.array(faultTimeSpanSchema).optional(),
  durationMs: z.number(),
});

export const matrixCellFolder = (folder: string, { id }: Pick<LockScenarioCell, "id">): string =>
  join(folder, MATRIX_CELLS_FOLDER, id);

/**
 * Writes without fsync, which would take longer than most simulated tests. A test whose outcome file is incomplete
 * simply runs again.
 */
const write = (file: string, text: string): void => withStorageErrors(file, () => writeFileSync(file, text));

/** Creates the folder for one lock-scenario test, and writes its plan there. */
export function writeMatrixCellPlan(folder: string, cell: LockScenarioCell, plan: LockPlan): void {
  const own = matrixCellFolder(folder, cell);
  withStorageErrors(own, () => makeFolders(own));
  write(join(own, PLAN_FILE), serializePlan(plan));
}

export function writeMatrixCellOutcome(folder: string, cell: LockScenarioCell, outcome: MatrixCellOutcome): void {
  const stored = { schema: "harness.cell/1", id: cell.id, seed: cell.seed, ...outcome };
  write(join(matrixCellFolder(folder, cell), OUTCOME_FILE), `${JSON.stringify(stored, null, 1)}\n`);
}

/** Reads the stored outcome of one lock-scenario test. Undefined if it has not run, or ran with another seed. */
export function readMatrixCellOutcome(folder: string, cell: LockScenarioCell): MatrixCellOutcome | undefined {
  const file = join(matrixCellFolder(folder, cell), OUTCOME_FILE);
  if (!existsSync(file)) return undefined;
  const parsed = outcomeSchema.safeParse(tryReadJsonFile(file));
  if (!parsed.success || parsed.data.seed !== cell.seed) return undefined;
  const { verdict, reason, checks, findings, isDefect, faults, durationMs } = parsed.data;
  return {
    verdict,
    reason,
    checks,
    findings: findings as MatrixCellOutcome["findings"],
    isDefect,
    durationMs,
    ...(faults === undefined ? {} : { faults }),
  };
}
