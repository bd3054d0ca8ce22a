import { duration } from "../../core/words.ts";
import { isUndone } from "./guarantee.ts";
import type { AppRecord, Attempt, Harm, Healing, Probe, PropertyFindings, Trial, WorkUnit } from "./record.ts";

/** The jobs of a trial's round. Rounds run in parallel, so filter by round before you filter by time. */
export function ledgerOfRound(
  { ledger, trials }: Pick<AppRecord, "ledger" | "trials">,
  { round }: Pick<Trial, "round">,
): WorkUnit[] {
  const ids = trials.filter((trial) => trial.round === round).map(({ id }) => id);
  return ledger.filter(({ trial }) => ids.includes(trial));
}

export const unitsOfProbe = ({ offeredNs, endNs }: Probe, ledger: readonly WorkUnit[]): WorkUnit[] =>
  ledger.filter((unit) => unit.offeredNs >= offeredNs && unit.offeredNs <= endNs);

/** The units of a probe that were refused, or not done by its end. */
export const failedUnits = (probe: Probe, ledger: readonly WorkUnit[]): WorkUnit[] =>
  unitsOfProbe(probe, ledger).filter(
    ({ accepted, owesEffect, effects }) =>
      accepted === false || (owesEffect && !effects.some(({ atNs }) => atNs <= probe.endNs)),
  );

/** Whether there was new work, and all work of the probe was accepted and done. */
export const isServed = (probe: Probe, ledger: readonly WorkUnit[]): boolean =>
  probe.resumedNs !== undefined && probe.silentLocks.length === 0 && failedUnits(probe, ledger).length === 0;

/** From the end of the faults until the old processes served the probe, in ms. null: they did not. Undefined if there was no probe. */
export function measureRecovery(
  { healedNs, attempts }: Healing,
  ledger: readonly WorkUnit[],
): number | null | undefined {
  const probe = attempts[0]?.probe;
  if (!probe) return undefined;
  return isServed(probe, ledger) ? Math.max(0, (probe.resumedNs! - healedNs) / 1e6 - probe.excusedMs) : null;
}

/** After each fault, new work is done in time, and no older work stays behind. */
export function judgeRecovery(record: AppRecord): PropertyFindings {
  const { trials, guarantee } = record;
  const harms: Harm[] = [];
  const inconclusiveReasons: string[] = [];
  for (const trial of trials) {
    // Report a fault that missed its job here only if the guarantee property does not report it.
    if (trial.fault !== null && trial.missed && !trial.tolerated && !(trial.aimed && guarantee))
      inconclusiveReasons.push(trial.missed);
    if (trial.late?.length) {
      const excuse = record.hasOwnBound ? undefined : "long timeout";
      harms.push({ property: "recovery", trial, kind: "slow", units: trial.late, excuse });
    }
    const found = trial.healing && judgeHealing(record, trial, trial.healing);
    if (found === undefined) continue;
    if (typeof found === "object" && !trial.wasStarved) harms.push(found);
    else if (!trial.tolerated) inconclusiveReasons.push(typeof found === "string" ? found : describeStarved(trial));
  }
  const probes = trials.filter(({ healing }) => healing?.attempts[0]?.probe).length;
  const claim = record.ledger[0]?.tick ? "app: recovery of ticks" : "app: recovery";
  return { name: "recovery", harms, inconclusiveReasons, claim, tested: { probes } };
}

const describeStarved = ({ fault }: Trial): string =>
  `Work did not resume in time after ${fault}, while this machine was overloaded. Run it on a quieter machine.`;

/** All old workers worked and lost some jobs, and the new ones lost some too. Then neither the processes nor the data are stuck. */
function keepsLosing({ attempts: [first, second] }: Healing, ledger: readonly WorkUnit[]): boolean {
  const [old, fresh] = [first?.probe, second?.probe];
  if (
    old?.resumedNs === undefined ||
    fresh?.resumedNs === undefined ||
    old.silentWorkers.length + first!.waiting.length > 0
  )
    return false;
  const failed = failedUnits(old, ledger);
  const ofNewWorkers = ledger.filter(({ offeredNs }) => offeredNs > old.endNs && offeredNs <= fresh.endNs);
  return failed.length > 0 && failed.every(isUndone) && ofNewWorkers.some(isUndone);
}

/** Returns the trial's recovery failure, or a text that says why it is inconclusive. */
function judgeHealing(record: AppRecord, trial: Trial, healing: Healing): Harm | string | undefined {
  const { hasOwnBound } = record;
  const ledger = ledgerOfRound(record, trial);
  const [first, ...later] = healing.attempts;
  if (!first) return undefined;
  const { probe } = first;
  const harm = (kind: Harm["kind"], excuse?: Harm["excuse"]): Harm => ({
    property: "recovery",
    trial,
    kind,
    units: probe ? failedUnits(probe, ledger) : [],
    excuse: trial.tolerated ? "tolerated" : excuse,
  });
  const works = (attempt: Attempt) => attempt.probe !== undefined && isServed(attempt.probe, ledger);
  const reachesAll = (attempt: Attempt) => works(attempt) && attempt.probe!.silentWorkers.length === 0;
  const isDrained = ({ waiting }: Attempt) => waiting.length === 0;

  const failed = [probe && !works(first) && works, !isDrained(first) && isDrained].filter(
    (one) => one !== undefined && one !== false,
  );
  const cures = failed.map((holds) => later.find(holds)?.after);
  // An inactive worker counts as stuck only if all workers become active after a restart.
  const isOneStuck = works(first) && !reachesAll(first) && later.some(reachesAll);
  if (!cures.includes("an hour") && !cures.includes("a longer wait") && keepsLosing(healing, ledger))
    return harm("keeps losing");
  if (cures.includes("new workers") || isOneStuck) return harm("stuck process");
  if (cures.includes(undefined)) {
    if (healing.stillStored && !failed.includes(works)) return healing.stillStored;
    if (healing.longTimeoutMs && !hasOwnBound && !failed.includes(works))
      return `Jobs were still waiting, and the program has a timeout of ${duration(healing.longTimeoutMs * 1e6)}. Use a shorter one for the test, or wait for it with --recover-within.`;
    return harm(later.some((one) => one.probe || !isDrained(one)) ? "stuck data" : "stuck");
  }
  if (cures.length > 0) return harm("stuck data", hasOwnBound ? undefined : "long timeout");
  return reachesAll(first) && measureRecovery(healing, ledger)! > healing.boundMs ? harm("slow") : undefined;
}
