import { writeFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { knownScenarios } from "../../../workloads/matrix-cases/registry.ts";
import { storedRunOptions } from "../../commands/config/common-options.ts";
import { baseFolderOfOption } from "../../commands/config/config-file.ts";
import type { CommandIo } from "../../commands/io.ts";
import {
  findMatrixScenarios,
  listPlannedMatrixCells,
  listSelfTestExpectations,
  makeMatrixRerunFormatter,
  readFailOnOption,
  readMatrixPlan,
} from "../../commands/matrix/matrix.ts";
import { loadReporters, runReporters } from "../../commands/reporters.ts";
import { exitCodeOf } from "../../commands/run.ts";
import { findNewestRun, findRunFolder } from "../../commands/stored-run.ts";
import { findMatrixLocks } from "../../commands/workloads.ts";
import { flag } from "../../core/config/option.ts";
import { invalidOptionsError, UsageError } from "../../core/errors.ts";
import { explainIncompleteHistory, truncatedLineWarnings } from "../../history/read.ts";
import { assembleAppResult } from "../../jobs/result/assemble-result.ts";
import { replaceTimedTrials } from "../../jobs/result/merge-properties.ts";
import { assembleMatrixResult } from "../../lock/matrix/assemble-matrix.ts";
import { recheckMatrixCells } from "../../lock/matrix/judge-stored.ts";
import { lockOptions } from "../../lock/options.ts";
import { resolveCustomCheckFiles } from "../../lock/own-checks.ts";
import { recheckStoredRun } from "../../lock/result/recheck.ts";
import { type AppResult, isOnlyStepped } from "../../results/app-schema.ts";
import { acceptedFindingsOfResult, applyAcceptedFindings } from "../../results/known.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import type { MatrixResult } from "../../results/matrix-schema.ts";
import { readHistoryOfAnyVersion } from "../../results/migrate/history.ts";
import { PLAN_FILE, RESULT_FILE, readResult, serializeResult } from "../../results/store.ts";
import { readStoredPlan } from "../../results/stored-document.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { appPlanSchema } from "../../service/plan.ts";
import { defineCommand, runFolderArgument } from "../command.ts";

export const command = defineCommand({
  name: "check",
  positionals: [runFolderArgument],
  options: {
    write: flag({ group: "Output and configuration", summary: "Store the new result and its reports in the folder" }),
    check: { ...lockOptions.check, group: "Output and configuration" },
    ...sandboxOptions,
    ...storedRunOptions,
  },
  examples: [
    { command: "check", does: "checks the latest run; the exit code says whether it passed" },
    { command: "check harness-results/latest --write", does: "also replaces the stored result" },
  ],
  async run({ options: { values, origins }, positionals: [named], file }, io) {
    const folder = runToCheck(named, { out: values.out, io });
    if (values.write) refuseRunInParts(folder);
    const names = values.write ? values.reporter : values.reporter.filter((name) => name === "terminal");
    const reporters = await loadReporters(names, baseFolderOfOption(origins.reporter, { file, cwd: io.cwd }));
    const judged = await recheckAny(
      folder,
      await resolveCustomCheckFiles(values.check, baseFolderOfOption(origins.check, { file, cwd: io.cwd })),
      io,
    );
    const result = applyAcceptedFindings(judged, acceptedFindingsOfResult(readResult(folder)));
    if (values.write) writeFileSync(join(folder, RESULT_FILE), serializeResult(result));
    return exitCodeOf(result.status, await runReporters(result, { reporters, folder, json: values.json, io }));
  },
});

/**
 * The folder of the named run, or of the latest run. If the latest run has no history, such as a comparison, the newest
 * run with a history is used, and a message says so.
 */
function runToCheck(named: string | undefined, { out: folder, io }: { out: string; io: CommandIo }): string {
  const found = findRunFolder(named, { cwd: io.cwd, out: folder });
  const { kind } = readResult(found);
  const hasHistory = (one: string) => one === "lock" || one === "matrix" || one === "app";
  if (hasHistory(kind)) return found;
  const other = findNewestRun(resolve(io.cwd, folder), hasHistory);
  const what = `${basename(found)} is a run of kind ${kind}, which has no history to check`;
  if (named !== undefined || other === undefined) {
    const next = other === undefined ? "Run harness lock to record one" : `Name another, such as ${other}`;
    throw new UsageError(`${what}. ${next}.`, { code: "NO_HISTORY" });
  }
  io.stderr(`${what}. Checking ${basename(other)}, the newest run that has one.\n`);
  return other;
}

function refuseRunInParts(folder: string): void {
  const stored = readResult(folder);
  if (stored.kind !== "lock" || ((stored.parts?.done ?? 1) === 1 && !stored.sweep)) return;
  throw invalidOptionsError(
    `${basename(folder)} is a long run that was split into parts, and stores only one part's history. Overwriting the result would lose the other parts' measurements. Remove --write.`,
  );
}

/** Checks a run again from its history, or a matrix from the histories of its cells. */
async function recheckAny(
  folder: string,
  checks: readonly string[] | undefined,
  io: CommandIo,
): Promise<AppResult | LockResult | MatrixResult> {
  const stored = readResult(folder);
  if (checks && stored.kind !== "lock")
    throw invalidOptionsError(`--check applies only to lock runs, but this run is of kind ${stored.kind}.`);
  if (stored.kind === "matrix") return await recheckMatrix(folder, stored);
  if (stored.kind === "app") {
    if (isOnlyStepped(stored)) return stored;
    const plan = readStoredPlan(join(folder, PLAN_FILE), "app", (value) => appPlanSchema.parse(value));
    const history = await readHistoryOfAnyVersion(folder);
    const interrupted = stored.status === "interrupted" ? stored.statusReason : undefined;
    const gap = interrupted === undefined ? explainIncompleteHistory(history) : undefined;
    if (gap !== undefined)
      return {
        ...stored,
        status: "unknown",
        statusReason: `${gap}.`,
        findings: [],
        properties: [],
        limits: [],
        help: null,
      };
    const timed = assembleAppResult({ plan, armRounds: history.armRounds, meta: { ...stored, interrupted } });
    return replaceTimedTrials(stored, timed);
  }
  const { result, run } = await recheckStoredRun(folder, knownScenarios, checks);
  for (const warning of truncatedLineWarnings(run)) io.stderr(`${warning}\n`);
  return result;
}

/**
 * Checks all cells of a stored matrix again, and makes a new result. Facts that are not in the histories come from the
 * stored result.
 */
async function recheckMatrix(folder: string, stored: MatrixResult): Promise<MatrixResult> {
  const plan = readMatrixPlan(folder);
  const scenarios = findMatrixScenarios(plan.scenarios);
  const locks = await findMatrixLocks(plan.locks, ".");
  const cells = listPlannedMatrixCells(plan, { locks, scenarios });
  const expectations = listSelfTestExpectations(plan);
  const outcomes = await recheckMatrixCells(folder, cells);
  const { config } = stored;
  const failOn = readFailOnOption(config);
  const interrupted =
    stored.status === "interrupted" ? stored.statusReason.replace(/ \d+ cells are still .*$/, "") : undefined;
  return assembleMatrixResult({
    locks,
    scenarios,
    cells,
    outcomes,
    expectations,
    meta: { ...stored, failOn, replayOf: makeMatrixRerunFormatter(plan), interrupted },
  });
}
