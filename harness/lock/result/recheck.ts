import { join } from "node:path";
import type { ArmRound, CheckedRun } from "../../contracts/check.ts";
import { type LockPlan, parseLockPlan } from "../../contracts/lock-plan.ts";
import type { Scenario } from "../../contracts/scenario.ts";
import { UsageError } from "../../core/errors.ts";
import { explainIncompleteHistory, type StoredHistory } from "../../history/read.ts";
import { withAssertionResults } from "../../results/figures/judged-assertion.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import { readHistoryOfAnyVersion } from "../../results/migrate/history.ts";
import type { Result } from "../../results/result-schema.ts";
import { PLAN_FILE, readResult } from "../../results/store.ts";
import { readStoredPlan } from "../../results/stored-document.ts";
import { CHECK_ERROR_PREFIX } from "../judge.ts";
import { assembleLockResult, judgeRun, pickSearchAndBenchmarkResults } from "../judge-run.ts";
import { loadCustomChecks } from "../own-checks.ts";

export type StoredRun = CheckedRun & StoredHistory;

/** Reads a stored run, so that it can be checked again. It can also be an interrupted run. */
export async function readStoredRun(folder: string): Promise<StoredRun> {
  return { plan: readPlan(folder), ...(await readHistoryOfAnyVersion(folder)) };
}

interface Rechecked {
  run: StoredRun;
  result: LockResult;
}

/**
 * Checks a stored run again, and makes a new result. Facts that are not in the history come from the stored result.
 * @param moreChecks modules with checks, beside those that the run had
 */
export async function recheckStoredRun(
  folder: string,
  scenarios: readonly Scenario[],
  moreChecks: readonly string[] = [],
): Promise<Rechecked> {
  const stored = readResult(folder);
  if (stored.kind !== "lock") {
    throw new UsageError(
      `${folder} contains a run of type "${stored.kind}". Only lock runs have a history that can be checked again.`,
    );
  }
  const run = await readStoredRun(folder);
  const checks = await loadCustomChecks({ checks: [...new Set([...(run.plan.checks ?? []), ...moreChecks])] });
  const outcome = judgeRun(run, { ...pickSearchAndBenchmarkResults(stored), scenarios, checks });
  const interrupted = stored.status === "interrupted" ? reasonOfInterruption(stored.statusReason) : undefined;
  const { file, sha256, faultsText } = stored.plan;
  const { parts } = stored;
  const ofParts =
    parts && parts.done > 1
      ? [
          `This long run stores only the history of part ${parts.shown} of ${parts.done}, so the other parts cannot be rechecked`,
        ]
      : [];
  const ofSweep = stored.sweep
    ? ["A sweep stores the history of only one load level or setting, so the others cannot be rechecked"]
    : [];
  const doubts = [...ofParts, ...ofSweep, ...(stored.doubts ?? [])];
  const gap = interrupted === undefined ? explainIncompleteHistory(run) : undefined;
  // Discard the check results if the history is incomplete, because neither the findings nor the lock's capabilities
  // can be trusted.
  const result = assembleLockResult(run, gap === undefined ? outcome : {}, {
    ...stored,
    durationMs: lacksLength(stored) ? recordedMs(run.armRounds) : stored.durationMs,
    plan: { file, sha256, faultsText },
    warnings: stored.warnings.filter((warning) => !warning.startsWith(CHECK_ERROR_PREFIX)),
    unknown: gap === undefined ? doubts : [gap, ...doubts],
    interrupted,
  });
  const whole = { ...result, ...pickSearchAndBenchmarkResults(stored) };
  return { run, result: withAssertionResults(whole, stored.assertions ?? []) };
}

export function readPlan(folder: string): LockPlan {
  return readStoredPlan(join(folder, PLAN_FILE), "lock", parseLockPlan);
}

/**
 * Extracts why a run was interrupted from its stored status text, dropping the findings, which a recheck recomputes.
 */
function reasonOfInterruption(text: string): string {
  return text.replace(/ Until then: .*$/s, "");
}

/**
 * The time from the start of a run to its last event, in ms. For a killed run, nothing else is known about its length.
 */
function recordedMs(armRounds: readonly ArmRound[]): number {
  let lastNs = 0;
  for (const { events } of armRounds) for (const { atNs } of events) lastNs = Math.max(lastNs, atNs);
  return Math.round(lastNs / 1e6);
}

/** If a run was killed, its result does not say how long it took. This adds the time that its journals show. */
export async function withRecordedDuration<Any extends Result>(result: Any, folder: string): Promise<Any> {
  if (!lacksLength(result)) return result;
  try {
    const { armRounds } = await readHistoryOfAnyVersion(folder);
    return { ...result, durationMs: recordedMs(armRounds) };
  } catch {
    // There are no readable journals, so the length stays unknown.
    return result;
  }
}

const lacksLength = ({ kind, status, durationMs }: Pick<LockResult, "status" | "durationMs"> & { kind: string }) =>
  kind === "lock" && status === "interrupted" && durationMs === 0;
