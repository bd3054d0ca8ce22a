import { plural } from "../../../reports/format.ts";
import { knownScenarios } from "../../../workloads/matrix-cases/registry.ts";
import type { LockUnderSearch } from "../../lock/explore/play.ts";
import { explainRealProcessFallback, stripRealProcessAdvice } from "../../lock/explore/unsimulated.ts";
import { listNotGuaranteed, markInconclusive } from "../../lock/judge.ts";
import { judgeRun } from "../../lock/judge-run.ts";
import { listUntestedFailureCases } from "../../lock/judge-trials.ts";
import { loadCustomChecks } from "../../lock/own-checks.ts";
import type { ExploreResult } from "../../results/explore-schema.ts";
import { warning } from "../../verdict/warnings.ts";
import type { CommandIo } from "../io.ts";
import {
  isRedisMissingError,
  planFallbackLockTrials,
  planUncontendedLockRun,
  runPlanOnRealProcesses,
} from "../lock/unsearched.ts";
import type { Run } from "../run.ts";
import { statusOfSearch, toStoredFinding } from "./status.ts";

/**
 * Tests a lock on real processes because it cannot be simulated, and returns the verdict. Undefined if no Redis is
 * available.
 */
export async function judgeLockOnRealProcesses(
  { subject, seed }: { subject: LockUnderSearch; seed: number },
  reason: string,
  run: Run<"explore">,
  io: CommandIo,
): Promise<Partial<ExploreResult> | undefined> {
  const plan = { ...planUncontendedLockRun(subject), trials: await planFallbackLockTrials(subject.lock, { seed }, 1) };
  io.progress.announce(`${stripRealProcessAdvice(reason)} Trials on real processes take up to two minutes.`);
  const played = await runPlanOnRealProcesses(plan, run, io).catch((error: unknown) => {
    if (!isRedisMissingError(error)) throw error;
  });
  if (!played) return undefined;
  const judged = judgeRun(played, { scenarios: knownScenarios, checks: await loadCustomChecks(plan) });
  const properties = markInconclusive(judged.properties, judged.doubts);
  return {
    ...statusOfSearch(properties, `${plural(plan.trials.length, "trial")} on real processes`),
    properties,
    leftOut: [...judged.leftOut, ...listUntestedFailureCases(plan), "leaks: the lock could not be simulated"],
    limits: listNotGuaranteed(judged.limits),
    findings: judged.findings.map(toStoredFinding),
    defects: [],
    realTrials: plan.trials.map(({ scenario }) => scenario),
    warnings: [
      explainRealProcessFallback(reason),
      ...judged.warnings.map(({ message }) => warning("lock: findings", message)),
    ],
  };
}
