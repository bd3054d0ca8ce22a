import type { HistoryEvent } from "../../contracts/history.ts";
import type { FaultWindow } from "../../history/fault-windows.ts";
import { type Entry, lastLeaseOf } from "../../history/keys.ts";
import { hitsOf } from "./fault-hits.ts";
import type { Hold } from "./holds.ts";
import type { LockRound } from "./round.ts";

export interface FailedRenewal {
  fault: FaultWindow;
  error: HistoryEvent;
  key: Entry;
  /** True: the next renewal was due during the job, and did not come. */
  hasStopped: boolean;
}

/** A renewal may come this many intervals after the previous one, because timers are late or have jitter. */
const LATEST_INTERVALS = 1.25;

/** A single renewal that got an error reply, after which the key expired during the job. No other fault was active. */
export function findFailedRenewal(round: LockRound, hold: Hold): FailedRenewal | undefined {
  const key = round.decidingKeyOf(hold);
  if (round.renewal !== "auto" || key?.end?.how !== "expired" || key.endNs >= hold.endNs) return undefined;
  const leased = { startNs: lastLeaseOf(key).atNs, endNs: key.endNs };
  const [fault, another] = round.faultsDuring(leased, hold.execution.worker);
  if (!fault?.effects.hitsOneCommand || another) return undefined;
  const error = hitsOf(fault).find(({ atNs }) => atNs > Math.max(leased.startNs, hold.startNs) && atNs < leased.endNs);
  if (!error) return undefined;
  const intervalNs = error.atNs - leased.startNs;
  const next = round.renewalsOf(hold, 0).find((event) => round.timeOf(event) > error.atNs);
  const nextNs = next ? round.timeOf(next) : hold.endNs;
  // The key expired although a renewal came in time, so the error is not the reason.
  if (nextNs < key.endNs - 2 * round.errorNs - 1e6) return undefined;
  const dueNs = error.atNs + LATEST_INTERVALS * intervalNs;
  // A fault after the key's expiry may have kept the next renewal from reaching Redis.
  const isHindered = round
    .faultsDuring({ startNs: error.atNs, endNs: dueNs }, hold.execution.worker)
    .some(({ id }) => id !== fault.id);
  return { fault, error, key, hasStopped: nextNs > dueNs && !isHindered };
}
