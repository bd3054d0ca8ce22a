import type { FaultWindow } from "../../history/fault-windows.ts";
import { listCommandsHitByFault } from "./fault-hits.ts";
import type { LockRound } from "./round.ts";

/** A reply that is late by this share of the TTL may rightly make a lock give up its lease. */
const MAX_SHARE_OF_TTL = 0.3;
/** The proxy forwards a held reply just before it records the end of the hold. */
const FORWARDING_NS = 20e6;

/**
 * Whether a fault only changed the order of events, as a thread switch can: it held replies briefly, and each affected
 * call simply waited for its reply. Such a hold excuses no mistake, and a defect that it exposes needs no fault.
 */
export function onlyReordered(round: LockRound, fault: FaultWindow): boolean {
  const { effects, startNs, endNs, healed } = fault;
  if (!effects.holdsReplies || !healed?.detail?.hits || endNs - startNs > MAX_SHARE_OF_TTL * round.ttlMs * 1e6)
    return false;
  const calls = [...round.index.executions.values()].flatMap(({ acquires, releases }) => [...acquires, ...releases]);
  return listCommandsHitByFault(fault).every(({ atNs }) =>
    calls.every(({ invoke, end }) => {
      const gaveUp = end !== undefined && end.atNs > atNs && end.atNs < endNs - FORWARDING_NS;
      return !invoke || invoke.atNs > atNs || !gaveUp;
    }),
  );
}
