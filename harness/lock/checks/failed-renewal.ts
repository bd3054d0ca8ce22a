import type { Diagnosis } from "../../contracts/check.ts";
import type { HistoryEvent } from "../../contracts/history.ts";
import { formatNanoseconds } from "../../core/words.ts";
import { type FaultWindow, overlapsInterval } from "../../history/fault-windows.ts";
import { findLastLeaseChange, type KeyLifetime } from "../../history/keys.ts";
import { provenCause, workerName } from "./checker.ts";
import { listCommandsHitByFault } from "./fault-hits.ts";
import type { LockHold } from "./holds.ts";
import type { LockRound } from "./round.ts";

export interface FailedRenewal {
  fault: FaultWindow;
  error: HistoryEvent;
  key: KeyLifetime;
  /** True if the lock stopped renewing: the next renewal was due during the job, but was never sent. */
  hasStopped: boolean;
}

/**
 * A lock counts as having stopped renewing only after this multiple of its usual renewal interval, because timers can be late or
 * jittered.
 */
const LATEST_INTERVALS = 1.25;

/** A single renewal that got an error reply, after which the key expired during the job. No other fault was active. */
export function findFailedRenewal(round: LockRound, hold: LockHold): FailedRenewal | undefined {
  const key = round.decidingKeyOf(hold);
  if (round.renewal !== "auto" || key?.end?.how !== "expired" || key.endNs >= hold.endNs) return undefined;
  const leased = { startNs: findLastLeaseChange(key).atNs, endNs: key.endNs };
  const [fault, another] = round.faultsDuring(leased, hold.execution.worker);
  if (!fault?.effects.hitsOneCommand || another) return undefined;
  const error = listCommandsHitByFault(fault).find(
    ({ atNs }) => atNs > Math.max(leased.startNs, hold.startNs) && atNs < leased.endNs,
  );
  if (!error) return undefined;
  const intervalNs = error.atNs - leased.startNs;
  const next = round.renewalsOf(hold, 0).find((event) => round.timeOf(event) > error.atNs);
  const nextNs = next ? round.timeOf(next) : hold.endNs;
  // If the next renewal arrived before the key expired, the failed renewal did not cause the expiry.
  if (nextNs < key.endNs - 2 * round.errorNs - 1e6) return undefined;
  const dueNs = error.atNs + LATEST_INTERVALS * intervalNs;
  // A fault after the key's expiry may have kept the next renewal from reaching Redis.
  const isHindered = round
    .faultsDuring({ startNs: error.atNs, endNs: dueNs }, hold.execution.worker)
    .some(({ id }) => id !== fault.id);
  return { fault, error, key, hasStopped: nextNs > dueNs && !isHindered };
}

/** Diagnoses why a holder sent no renewal after `sinceNs`, although no fault was active. */
export function explainMissingRenewal(round: LockRound, hold: LockHold, sinceNs: number): Diagnosis {
  const { execution } = hold;
  const silence = `The lock sent no renewal for ${formatNanoseconds(hold.endNs - sinceNs)}.`;
  const own = round.holds.filter(
    (one) => one.execution.worker === execution.worker && one.execution.incarnation === execution.incarnation,
  );
  const lastNs = Math.max(0, ...own.flatMap((one) => round.renewalsOf(one).slice(-1).map(round.timeOf)));
  // Failed renewals are not traced, so a fault may have hit the first renewal even if the trace shows none.
  const fault = round
    .faultsDuring({ startNs: lastNs, endNs: hold.endNs }, execution.worker)
    .find(
      (one) =>
        (one.effects.link ?? one.effects.server) &&
        one.startNs < sinceNs &&
        lastNs < hold.endNs &&
        own.some((held) => overlapsInterval(one, held.startNs, held.endNs)),
    );
  const isEverRenewed = round.holds.some((one) => round.renewalsOf(one).length > 0);
  if (!fault) {
    const advice = isEverRenewed
      ? "Keep renewing until the release."
      : "Renew after a third of the TTL, until the release.";
    const hasSibling = own.some((one) => one !== hold && overlapsInterval(one, hold.startNs, hold.endNs));
    return provenCause(silence, hasSibling ? `${advice} Use a separate timer for each acquisition.` : advice);
  }
  return provenCause(
    `The process of ${workerName(execution)} held a lock during the fault ${fault.name}, and never renewed any key after that fault.`,
    `${isEverRenewed ? "" : "Check that the lock renews at all. "}One error must not end the renewals of later jobs.`,
  );
}
