import type { HistoryEvent } from "../../contracts/history.ts";
import type { FaultWindow } from "../../history/fault-windows.ts";
import { findLastLeaseChange, type KeyLifetime } from "../../history/keys.ts";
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
 * A lock counts as having stopped renewing only after this multiple of its usual renewal interval, because timers can
 * be late or jittered.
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
