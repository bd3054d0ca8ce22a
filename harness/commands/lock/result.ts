// Builds the result of a lock run, for real runs, simulations and sweeps alike.
import { knownScenarios } from "../../../workloads/matrix-cases/registry.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { faultRegistry } from "../../faults/registry.ts";
import { readStoredHistory, type StoredHistory, truncatedLineWarnings } from "../../history/read.ts";
import {
  assembleLockResult,
  type LockRunMeta,
  resultOfRun,
  type SearchAndBenchmarkResults,
} from "../../lock/judge-run.ts";
import { loadCustomChecks } from "../../lock/own-checks.ts";
import { formatPlannedFaults, listPlanCaveats } from "../../lock/plan/make-lock-plan.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import type { RunFolder } from "../../results/store.ts";
import type { Warning } from "../../verdict/warnings.ts";
import type { LockRequest } from "./request.ts";

export function buildLockRunMetadata(
  { plan, config, replay, lacksRedis, tests, parts, virtual, warnings = [] }: LockRequest,
  storedPlan: { file: string; sha256: string },
): Pick<LockRunMeta, "config" | "replay" | "lacksRedis" | "tests" | "plan" | "repeatsRounds"> & {
  warnings: Warning[];
} {
  return {
    config,
    replay,
    lacksRedis,
    tests,
    repeatsRounds: parts !== undefined && !virtual,
    plan: { ...storedPlan, faultsText: formatPlannedFaults(plan, faultRegistry) },
    warnings: [...warnings, ...listPlanCaveats(plan)],
  };
}

export const makeUnfinishedLockResult = ({ plan }: LockRequest, meta: LockRunMeta): LockResult =>
  assembleLockResult({ plan, armRounds: [] }, {}, meta);

/** Checks the stored history, and makes the result. */
export async function judgeHistory(
  plan: LockPlan,
  folder: RunFolder,
  meta: LockRunMeta,
  phases: SearchAndBenchmarkResults = {},
): Promise<LockResult> {
  return await judgeStoredHistory(plan, await readStoredHistory(folder.path), meta, phases);
}

export async function judgeStoredHistory(
  plan: LockPlan,
  history: StoredHistory,
  meta: LockRunMeta,
  phases: SearchAndBenchmarkResults,
): Promise<LockResult> {
  const warnings = [...(meta.warnings ?? []), ...truncatedLineWarnings(history)];
  return resultOfRun(
    { plan, armRounds: history.armRounds },
    { ...meta, warnings },
    { ...phases, scenarios: knownScenarios, checks: await loadCustomChecks(plan) },
  );
}
