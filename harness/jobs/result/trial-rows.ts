import { faultAffectsWorker } from "../../history/fault-windows.ts";
import type { FaultOutcome, FaultTrialOutcome } from "../../results/app-schema.ts";
import { isWork, listAnswers, listWorkerEvents, sentNs } from "../../service/record/events.ts";
import { isMissing, isRepeated } from "../judge/guarantee.ts";
import type { Failure } from "../judge/record.ts";
import { listRoundJobs, measureRecovery } from "../judge/recovery.ts";
import type { RecordedTrial, RunRecord } from "../record/read-record.ts";

export function makeTrialRow(
  trial: RecordedTrial,
  { ledger, trials, guarantee }: RunRecord,
  harms: readonly Failure[],
): FaultTrialOutcome {
  const { id, round, fault, role, missed, sharesWith } = trial;
  const lead = trials[sharesWith ?? id]!;
  const units = ledger.filter((unit) => unit.trial === id);
  const ofRound = listRoundJobs({ ledger, trials }, trial);
  const own = harms.filter((harm) => harm.trial.id === id);
  const isStuck = harms.some((harm) => harm.trial.id === lead.id && harm.kind === "stuck process");
  return {
    id,
    round,
    fault,
    role,
    struck: missed === undefined,
    missed,
    sharesWith,
    offered: ofRound.filter(({ accepted }) => accepted !== undefined).length || ofRound.length,
    refused: ofRound.filter(({ accepted }) => accepted === false).length,
    lost: trial.isComplete ? units.filter(isMissing).length : 0,
    twice: units.filter(isRepeated).length,
    isUncounted: guarantee ? undefined : true,
    // Report no recovery if any worker stayed stuck, even if the other workers finished all new jobs.
    recoveredAfterMs: isStuck ? null : lead.healing && measureRecovery(lead.healing, ofRound),
    harm: own.some(({ excuse }) => !excuse) ? "violation" : own.length > 0 ? "limit" : undefined,
  };
}

/**
 * Summarises how the program behaved under each of a trial's faults: it crashed, returned errors, hung or continued.
 */
export function faultOutcomes(
  { faults, events: round }: RecordedTrial,
  { recoveredAfterMs }: FaultTrialOutcome,
): FaultOutcome[] {
  const overNs = round.marks("attempt")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  return faults.map((fault) => {
    const { id, name, target, startNs, endNs } = fault;
    const during = round.events.filter(({ atNs }) => atNs >= startNs && atNs < overNs);
    const own = during.filter(({ worker }) => faultAffectsWorker(fault, worker));
    const answers = listAnswers(own).filter((answer) => sentNs(answer) >= startNs);
    // Measure latency only for successful requests, because immediate failures would understate it.
    const tookMs = answers.flatMap(({ phase, detail }) => (phase === "ok" ? detail.tookMs : [])).sort((a, b) => a - b);
    const quantile = (share: number) => tookMs[Math.ceil(share * tookMs.length) - 1] ?? 0;
    const statuses = [...Map.groupBy(answers, ({ detail }) => String(detail.status))].map(([status, all]) => [
      status,
      all.length,
    ]);
    const hasPaused =
      endNs - startNs > 2e9 && !during.some((one) => isWork(one) && one.atNs > startNs + 1e9 && one.atNs < endNs);
    const hasErrors =
      listWorkerEvents(own, "error").length > 0 || listAnswers(own).some(({ detail }) => detail.status >= 500);
    const hasCrashed = listWorkerEvents(own, "crashed").some(({ detail }) => detail.code !== 0);
    return {
      round: round.round,
      id,
      name,
      target,
      recoveredAfterMs,
      did: hasCrashed
        ? "crashed"
        : hasErrors
          ? "returned errors"
          : hasPaused || recoveredAfterMs === null
            ? "hung"
            : "went on",
      requests:
        answers.length === 0
          ? undefined
          : { statuses: Object.fromEntries(statuses), p50Ms: quantile(0.5), p99Ms: quantile(0.99) },
    };
  });
}
