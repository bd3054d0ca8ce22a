// Decides whether the program, a fault or machine load caused each lock that expired while its holder was still
// working.
import type { Evidence } from "../../contracts/check.ts";
import { formatNanoseconds } from "../../core/words.ts";
import { type AppEvent, listEffects, listMarks, listWorkerEvents, processOf } from "../../service/record/events.ts";
import { adviseOnExpiry } from "../findings.ts";
import type { Guess, UserAssumptions } from "../infer/guess.ts";
import { MAX_STDOUT_LAG_NS } from "../infer/locks.ts";
import { findLeaseOverruns, type LeaseOverrun } from "../infer/overruns.ts";
import { blameExpiryOnCpuLoad } from "../infer/stalls.ts";
import { listLockEvents } from "./evidence.ts";
import type { ObservedRound } from "./read-round.ts";

export interface ExpiredLease {
  event: AppEvent;
  text: string;
  evidence: Evidence[];
  fix: string | undefined;
  /**
   * Why the lock expired. `aftermath`: the faults had healed, but a client may still have been reconnecting. `design`:
   * the key is probably meant to expire.
   */
  cause: "program" | "machine" | "aftermath" | "design";
  guess: Guess;
}

/**
 * Lists the locks that expired while in use, except those that a fault may explain and those released during shutdown.
 */
export function readExpiredLeases(round: ObservedRound, stated: UserAssumptions): ExpiredLease[] {
  const { events } = round;
  const faultFreeUntilNs = findFaultsBeginNs(events);
  const healedNs = listMarks(events, "healing")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  const overNs = (listMarks(events, "attempt")[0] ?? listMarks(events, "healed")[0])?.atNs ?? Number.POSITIVE_INFINITY;
  const stops = listWorkerEvents(events, "stopping");
  return findLeaseOverruns(events, stated).flatMap((overrun): ExpiredLease | [] => {
    const { hold, sign } = overrun;
    const isFaultFree = sign.atNs < faultFreeUntilNs;
    if (sign.atNs > overNs || !(isFaultFree || hold.grant.atNs > healedNs)) return [];
    if (stops.some((stop) => processOf(stop) === processOf(sign) && stop.atNs < sign.atNs)) return [];
    if (overrun.isInconclusive)
      return { event: sign, ...describeLockExpiry(overrun, round), cause: "design", guess: overrun.guess };
    const stall = blameExpiryOnCpuLoad(events, hold, sign, stated);
    if (stall && !isFaultFree) return [];
    const cause = stall ? "machine" : isFaultFree ? "program" : "aftermath";
    return { event: sign, ...describeLockExpiry(overrun, round), cause, guess: stall ?? overrun.guess };
  });
}

/**
 * Returns when Holdfast began delaying replies in preparation for a fault, which precedes the fault's own event.
 * Returns 0 for old logs without this time.
 */
function findFaultsBeginNs(events: readonly AppEvent[]): number {
  if (events[0]?.round === 1) return Number.POSITIVE_INFINITY;
  return listMarks(events, "faults-begin")[0]?.atNs ?? 0;
}

function describeLockExpiry(
  { hold, sign }: LeaseOverrun,
  round: ObservedRound,
): Pick<ExpiredLease, "text" | "evidence" | "fix"> {
  const { key, grant, leaseEndNs, next } = hold;
  const rival = next && next.grant.atNs < sign.atNs ? next.grant : undefined;
  const did = sign.op === "effect" ? `did job ${sign.job}` : "tried to release it";
  const text = [
    `the lock ${key} expired after ${formatNanoseconds(leaseEndNs - grant.atNs)}, while ${round.nameWorker(sign.worker)} was still working`,
    `It ${did} ${formatNanoseconds(sign.atNs - leaseEndNs)} later`,
    ...(rival ? [`Meanwhile, ${round.nameWorker(rival.worker)} had acquired the lock`] : []),
  ].join(". ");
  const effects = listEffects(round.events).filter(
    ({ atNs }) => atNs > leaseEndNs && atNs < sign.atNs + MAX_STDOUT_LAG_NS,
  );
  const acts = [sign, ...(rival ? [rival] : [])].flatMap(
    (holder) => effects.find((effect) => processOf(effect) === processOf(holder)) ?? [],
  );
  // In the timeline, show a token check after the lock's expiry as a failed release.
  const late: Evidence = { ...sign, phase: sign.op === "release" ? "fail" : sign.phase, note: "its lease has ended" };
  return {
    text,
    evidence: [...listLockEvents(hold), ...(rival ? [rival] : []), ...acts, late],
    fix: adviseOnExpiry(hold, round.events),
  };
}
