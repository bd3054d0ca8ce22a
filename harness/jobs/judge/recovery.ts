import { formatMilliseconds } from "../../core/words.ts";
import { lacksEffect } from "./guarantee.ts";
import type {
  AppRecord,
  Failure,
  InvariantResult,
  JobRecord,
  Probe,
  Recovery,
  RecoveryCheck,
  Trial,
} from "./record.ts";

/**
 * Lists the jobs that ran on the same servers and workers (the same round) as a trial. Filtering by time is not enough,
 * because rounds run in parallel.
 */
export function listRoundJobs(
  { ledger, trials }: Pick<AppRecord, "ledger" | "trials">,
  { round }: Pick<Trial, "round">,
): JobRecord[] {
  const ids = trials.filter((trial) => trial.round === round).map(({ id }) => id);
  return ledger.filter(({ trial }) => ids.includes(trial));
}

export const listRecoveryCheckJobs = ({ offeredNs, endNs }: Probe, ledger: readonly JobRecord[]): JobRecord[] =>
  ledger.filter((unit) => unit.offeredNs >= offeredNs && unit.offeredNs <= endNs);

/** Lists the jobs of a recovery check that were rejected, or were not finished when the check ended. */
export const listFailedJobs = (probe: Probe, ledger: readonly JobRecord[]): JobRecord[] =>
  listRecoveryCheckJobs(probe, ledger).filter(
    ({ accepted, owesEffect, effects }) =>
      accepted === false || (owesEffect && !effects.some(({ atNs }) => atNs <= probe.endNs)),
  );

/**
 * Whether a recovery check succeeded: work resumed, and all jobs submitted for the check were accepted and finished.
 */
export const probePassed = (probe: Probe, ledger: readonly JobRecord[]): boolean =>
  probe.resumedNs !== undefined && probe.silentLocks.length === 0 && listFailedJobs(probe, ledger).length === 0;

/**
 * The recovery time in ms, from healing the faults until the original processes did new work. null if they never
 * recovered; undefined if that was not tested.
 */
export function measureRecovery(
  { healedNs, attempts }: Recovery,
  ledger: readonly JobRecord[],
): number | null | undefined {
  const probe = attempts[0]?.probe;
  if (!probe) return undefined;
  return probePassed(probe, ledger) ? Math.max(0, (probe.resumedNs! - healedNs) / 1e6 - probe.excusedMs) : null;
}

/** Checks recovery: after each fault, new jobs are done in time, and no older job remains stuck. */
export function judgeRecovery(record: AppRecord): InvariantResult {
  const { trials, guarantee } = record;
  const harms: Failure[] = [];
  const inconclusiveReasons: string[] = [];
  for (const trial of trials) {
    // If a fault never interrupted a job, recovery from it is untested. Report that here, unless the check for lost and
    // duplicated jobs already does.
    if (trial.fault !== null && trial.missed && !trial.tolerated && !(trial.aimed && guarantee))
      inconclusiveReasons.push(trial.missed);
    if (trial.late?.length) {
      const excuse = record.hasOwnBound ? undefined : "long timeout";
      harms.push({ property: "recovery", trial, kind: "slow", units: trial.late, isLate: true, excuse });
    }
    const found = trial.healing && judgeTrialRecovery(record, trial, trial.healing);
    if (found === undefined) continue;
    if (typeof found === "object" && !trial.wasStarved) harms.push(found);
    else if (!trial.tolerated) inconclusiveReasons.push(typeof found === "string" ? found : describeCpuOverload(trial));
  }
  const probes = trials.filter(({ healing }) => healing?.attempts[0]?.probe).length;
  const claim = record.ledger[0]?.tick ? "app: recovery of ticks" : "app: recovery";
  return { name: "recovery", harms, inconclusiveReasons, claim, tested: { probes } };
}

const describeCpuOverload = ({ fault }: Trial): string =>
  `Work did not resume in time after ${fault}, while this machine was overloaded. Rerun the test on a less busy machine.`;

/**
 * Whether both the original and the restarted workers ran, but lost some jobs. That is a different failure from stuck
 * processes or data.
 */
function keepsLosingJobs({ attempts: [first, second] }: Recovery, ledger: readonly JobRecord[]): boolean {
  const [old, fresh] = [first?.probe, second?.probe];
  if (
    old?.resumedNs === undefined ||
    fresh?.resumedNs === undefined ||
    old.silentWorkers.length + first!.waiting.length > 0
  )
    return false;
  const failed = listFailedJobs(old, ledger);
  const ofNewWorkers = ledger.filter(({ offeredNs }) => offeredNs > old.endNs && offeredNs <= fresh.endNs);
  return failed.length > 0 && failed.every(lacksEffect) && ofNewWorkers.some(lacksEffect);
}

/**
 * Checks recovery from one fault. Returns the failure, a message if the result is inconclusive, or undefined if the
 * program recovered.
 */
function judgeTrialRecovery(record: AppRecord, trial: Trial, healing: Recovery): Failure | string | undefined {
  const { hasOwnBound } = record;
  const ledger = listRoundJobs(record, trial);
  const [first, ...later] = healing.attempts;
  if (!first) return undefined;
  const { probe } = first;
  const harm = (kind: Failure["kind"], excuse?: Failure["excuse"]): Failure => ({
    property: "recovery",
    trial,
    kind,
    units: probe ? listFailedJobs(probe, ledger) : [],
    excuse: trial.tolerated ? "tolerated" : excuse,
  });
  const works = (attempt: RecoveryCheck) => attempt.probe !== undefined && probePassed(attempt.probe, ledger);
  const reachesAll = (attempt: RecoveryCheck) => works(attempt) && attempt.probe!.silentWorkers.length === 0;
  const isDrained = ({ waiting }: RecoveryCheck) => waiting.length === 0;

  const failed = [probe && !works(first) && works, !isDrained(first) && isDrained].filter(
    (one) => one !== undefined && one !== false,
  );
  const cures = failed.map((holds) => later.find(holds)?.after);
  // An inactive worker may simply have had no job. It counts as stuck only if restarting makes all workers active.
  const isOneStuck = works(first) && !reachesAll(first) && later.some(reachesAll);
  if (!cures.includes("an hour") && !cures.includes("a longer wait") && keepsLosingJobs(healing, ledger))
    return harm("keeps losing");
  if (cures.includes("new workers") || isOneStuck) return harm("stuck process");
  if (cures.includes(undefined)) {
    if (healing.stillStored && !failed.includes(works)) return healing.stillStored;
    if (healing.longTimeoutMs && !hasOwnBound && !failed.includes(works))
      return `Jobs were still waiting, and the program has a timeout of ${formatMilliseconds(healing.longTimeoutMs)}. Shorten that timeout for the test, or set --recover-within to a longer time.`;
    return harm(later.some((one) => one.probe || !isDrained(one)) ? "stuck data" : "stuck");
  }
  if (cures.length > 0) return harm("stuck data", hasOwnBound ? undefined : "long timeout");
  return reachesAll(first) && measureRecovery(healing, ledger)! > healing.boundMs ? harm("slow") : undefined;
}
